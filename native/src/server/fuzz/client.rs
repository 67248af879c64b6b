//! The client of a fuzzed connection. It sends whatever it is told to, and checks that what it receives is HTTP/2.

use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use rustc_hash::FxHashSet;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::{sleep, timeout};

use crate::server::http2::frames::{self, END_HEADERS, END_STREAM, HEADER_BYTES, PAYLOAD_BYTES_MAX, PREFACE};
use crate::server::http2::hpack::Decoder;

/// Virtual time passes only once no task has anything to do.
const MOMENT: Duration = Duration::from_millis(1);

/// Let the server do all that it can do now.
pub async fn settle() {
    sleep(MOMENT).await;
}

pub struct Client {
    pipe: DuplexStream,
    pub unsent: BytesMut,
    /// The beginning of a frame, and of a header block.
    received: BytesMut,
    block: Vec<u8>,
    decoder: Decoder,
    /// The streams on which the server has sent headers, and those that it has ended.
    answering: FxHashSet<u32>,
    ended: FxHashSet<u32>,
}

impl Client {
    pub fn new(pipe: DuplexStream) -> Self {
        let (received, block, answering, ended) = Default::default();
        Self { pipe, unsent: PREFACE.into(), received, block, decoder: Decoder::new(), answering, ended }
    }

    pub fn put(&mut self, kind: u8, flags: u8, stream: u8, payload: &[u8]) {
        frames::put(&mut self.unsent, kind, flags, stream.into(), payload);
    }

    /// Send a DATA frame of zeros, unless the server has stopped reading.
    pub async fn put_zeros(&mut self, stream: u8, length: usize) {
        if self.unsent.len() < PAYLOAD_BYTES_MAX {
            self.put(frames::DATA, 0, stream, &[0; PAYLOAD_BYTES_MAX][..length]);
        }
        self.send(usize::MAX).await;
    }

    /// Send up to `most` bytes, as far as the server takes them.
    pub async fn send(&mut self, most: usize) {
        let mut bytes = (&mut self.unsent).take(most);
        while let Ok(Ok(1..)) = timeout(MOMENT, self.pipe.write_buf(&mut bytes)).await {}
        settle().await;
    }

    /// Receive up to `most` bytes, as far as the server sends them.
    pub async fn receive(&mut self, mut most: usize) {
        loop {
            let mut room = (&mut self.received).limit(most);
            let Ok(Ok(length @ 1..)) = timeout(MOMENT, self.pipe.read_buf(&mut room)).await else { return };
            most -= length;
            while let Some(&[a, b, c, kind, flags, ref stream @ ..]) = self.received.first_chunk::<HEADER_BYTES>() {
                let (length, stream) = (u32::from_be_bytes([0, a, b, c]) as usize, u32::from_be_bytes(*stream));
                if self.received.len() < HEADER_BYTES + length {
                    break;
                }
                let frame = self.received.split_to(HEADER_BYTES + length);
                self.check(kind, flags, stream, &frame[HEADER_BYTES..]);
            }
        }
    }

    fn check(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        assert_eq!(kind == frames::CONTINUATION, !self.block.is_empty(), "a header block must not be interrupted");
        match kind {
            frames::HEADERS => _ = self.answering.insert(stream),
            frames::DATA => assert!(self.answering.contains(&stream), "data before headers"),
            frames::RST_STREAM => _ = self.ended.insert(stream),
            frames::CONTINUATION | frames::WINDOW_UPDATE => {}
            frames::SETTINGS | frames::PING | frames::GOAWAY => assert_eq!(stream, 0),
            _ => panic!("a frame of kind {kind}"),
        }
        if matches!(kind, frames::HEADERS | frames::DATA) {
            assert!(!self.ended.contains(&stream), "an answer after the end of its stream");
            if flags & END_STREAM != 0 {
                self.ended.insert(stream);
            }
        }
        if matches!(kind, frames::HEADERS | frames::CONTINUATION) {
            self.block.extend(payload);
            if flags & END_HEADERS != 0 {
                self.decoder.decode(&std::mem::take(&mut self.block), |_, _| {}).expect("a header block");
            }
        }
    }
}
