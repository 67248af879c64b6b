//! Parses and writes HTTP/2 frames (RFC 9113, sections 4 and 6).

use bytes::{BufMut, BytesMut};

/// The client's half of the connection preface.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub const HEADER_BYTES: usize = 9;
/// The largest payload that we accept. Every client must accept this size too.
pub const PAYLOAD_BYTES_MAX: usize = 16 << 10;

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const PRIORITY: u8 = 2;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PUSH_PROMISE: u8 = 5;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;

pub const END_STREAM: u8 = 1;
pub const ACK: u8 = 1;
pub const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const PRIORITIZED: u8 = 0x20;

/// Why a stream or a connection ends, section 7.
#[derive(Clone, Copy, Debug, PartialEq)]
#[repr(u32)]
pub enum Reason {
    NoError = 0,
    Protocol = 1,
    Internal = 2,
    FlowControl = 3,
    StreamClosed = 5,
    FrameSize = 6,
    RefusedStream = 7,
    Cancel = 8,
    Compression = 9,
    EnhanceYourCalm = 11,
}

/// A protocol violation: its error code, and a text for the client and the log.
#[derive(Debug, PartialEq)]
pub struct Fault(pub Reason, pub &'static str);

pub struct Frame<'a> {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The first frame of `bytes`, or None if it is incomplete.
    pub fn cut(bytes: &'a [u8]) -> Result<Option<Self>, Fault> {
        let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else { return Ok(None) };
        let [a, b, c, kind, flags, stream @ ..] = *header;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        if length > PAYLOAD_BYTES_MAX {
            return Err(Fault(Reason::FrameSize, "frame too large"));
        }
        let stream = u32::from_be_bytes(stream) & 0x7fff_ffff;
        Ok(rest.get(..length).map(|payload| Self { kind, flags, stream, payload }))
    }

    pub fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// The payload without padding and priority.
    pub fn content(&self) -> Result<&'a [u8], Fault> {
        let mut content = self.payload;
        let cut = |content: &'a [u8], front, back| {
            let end = content.len().checked_sub(back).ok_or(Fault(Reason::Protocol, "more padding than payload"))?;
            content.get(front..end).ok_or(Fault(Reason::Protocol, "a payload cut short"))
        };
        if self.has(PADDED) {
            let padding = content.first().copied().ok_or(Fault(Reason::FrameSize, "no length of the padding"))?;
            content = cut(content, 1, usize::from(padding))?;
        }
        if self.kind == HEADERS && self.has(PRIORITIZED) {
            content = cut(content, 5, 0)?;
        }
        Ok(content)
    }

    /// Whether this PRIORITY or HEADERS frame makes its stream depend on itself.
    pub fn depends_on_itself(&self) -> bool {
        let priority = match self.kind {
            PRIORITY => Some(self.payload),
            HEADERS if self.has(PRIORITIZED) => self.payload.get(usize::from(self.has(PADDED))..),
            _ => None,
        };
        priority.and_then(<[u8]>::first_chunk).is_some_and(|on| u32::from_be_bytes(*on) & 0x7fff_ffff == self.stream)
    }

    /// The payload as a 31-bit number.
    pub fn number(&self) -> Result<u32, Fault> {
        let number =
            self.payload.try_into().map_err(|_| Fault(Reason::FrameSize, "a payload of four bytes expected"))?;
        Ok(u32::from_be_bytes(number) & 0x7fff_ffff)
    }
}

/// Encode a frame header.
pub fn header(length: usize, kind: u8, flags: u8, stream: u32) -> [u8; HEADER_BYTES] {
    let [.., a, b, c] = length.to_be_bytes();
    let [d, e, f, g] = stream.to_be_bytes();
    [a, b, c, kind, flags, d, e, f, g]
}

pub fn put(out: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.put_slice(&header(payload.len(), kind, flags, stream));
    out.put_slice(payload);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(kind: u8, flags: u8, payload: &[u8]) -> Result<Vec<u8>, Fault> {
        Frame { kind, flags, stream: 1, payload }.content().map(<[u8]>::to_vec)
    }

    #[test]
    fn padding_and_priority_are_no_content() {
        assert_eq!(content(DATA, PADDED, &[2, 7, 0, 0]).unwrap(), [7]);
        assert_eq!(content(HEADERS, PADDED | PRIORITIZED, &[1, 0, 0, 0, 0, 0, 7, 0]).unwrap(), [7]);
        assert!(content(DATA, PADDED, &[3, 0, 0]).is_err());
        assert!(content(HEADERS, PRIORITIZED, &[0; 4]).is_err());
    }

    #[test]
    fn a_frame_is_cut_once_it_is_whole() {
        let mut out = BytesMut::new();
        put(&mut out, PING, ACK, 0, &[7; 8]);
        assert!(Frame::cut(&out[..out.len() - 1]).unwrap().is_none());
        let frame = Frame::cut(&out).unwrap().unwrap();
        assert_eq!((frame.kind, frame.flags, frame.payload), (PING, ACK, &[7; 8][..]));
    }
}
