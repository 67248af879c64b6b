//! The sending half of an HTTP/2 session: writes responses under flow control.
//!
//! Most responses go straight into the connection's write buffer. If the client's windows or a full socket hold one
//! back, it waits in its stream's `Flow`. Those bytes are counted, so Python can detect a slow reader and pause.
//!
//! The caller must wake the connection afterwards (`Connection::answer` does). Every method ignores closed streams.

use std::sync::Arc;

use bytes::BufMut;
use http::StatusCode;
use http::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, TRANSFER_ENCODING};

use super::flow::{End, Flow};
use super::frames::{self, END_HEADERS, END_STREAM, HEADER_BYTES, PAYLOAD_BYTES_MAX, Reason};
use super::hpack::Encoder;
use super::session::Session;
use crate::grpc::{Status, percent_encode};
use crate::server::accounting::seats::Charge;
use crate::server::handover::backlog::Backlog;
use crate::server::handover::body::Body;
use crate::server::handover::queues::Queues;

/// When the write buffer holds this much, responses wait in their flows.
const WRITE_BYTES_MAX: usize = 256 << 10;
/// The largest frame we send, even if the client allows more.
const FRAME_BYTES_MAX: usize = 64 << 10;
/// An unsent plain response is charged to the seat, because anybody may ask for one. Those above this size are data for
/// a client with a right to it, and must not cost it its connection.
const CHARGED_BYTES_MAX: usize = 1 << 20;
/// The WINDOW_UPDATE frames that each DATA frame of ours adds to the client's budget.
const UPDATES_PER_FRAME: u32 = 4;

impl Session {
    /// Answer a unary call with its message.
    pub fn reply(&mut self, id: u32, body: Body, queues: &Queues) {
        let Some(stream) = self.streams.get(&id) else { return };
        let window = self.send_window.min(self.initial_window + stream.credit);
        self.put_headers(id, false, |encoder, out| {
            encoder.status(200, out);
            encoder.grpc_content(out);
        });
        if let Body::Joined(bytes) = &body {
            // Most answers fit into one frame, and need no flow.
            if bytes.len() <= PAYLOAD_BYTES_MAX && bytes.len() as i64 <= window && self.has_room() {
                self.put_data(id, bytes);
                self.put_trailers(id, &Status::new(0, ""));
                return self.finish(id);
            }
        }
        self.begin_flow(id, Flow::default());
        self.push(id, body, queues);
        self.end(id, End::Status(Status::new(0, "")), queues);
    }

    /// End a call with a trailers-only response.
    pub fn fail(&mut self, id: u32, http_status: StatusCode, status: &Status) {
        if self.streams.contains_key(&id) {
            self.put_headers(id, true, |encoder, out| {
                encoder.status(http_status.as_u16(), out);
                encoder.grpc_content(out);
                put_status(encoder, out, status);
            });
            self.finish(id);
        }
    }

    /// Send the response headers of a streaming gRPC call.
    pub fn open(&mut self, id: u32, call: u64, backlog: Arc<Backlog>) {
        if self.streams.contains_key(&id) {
            self.put_headers(id, false, |encoder, out| {
                encoder.status(200, out);
                encoder.grpc_content(out);
            });
            self.begin_flow(id, Flow { call, backlog: Some(backlog), ..Flow::default() });
        }
    }

    /// Send the headers of a plain HTTP response whose body is streamed.
    pub fn open_plain(&mut self, id: u32, status: StatusCode, headers: &HeaderMap, call: u64, backlog: Arc<Backlog>) {
        if self.streams.contains_key(&id) {
            self.put_headers(id, false, |encoder, out| put_plain(encoder, out, status, headers));
            self.begin_flow(id, Flow { call, backlog: Some(backlog), is_plain: true, ..Flow::default() });
        }
    }

    /// Send a complete plain HTTP response.
    pub fn answer(&mut self, id: u32, status: StatusCode, mut headers: HeaderMap, body: Body, queues: &Queues) {
        let Some(stream) = self.streams.get(&id) else { return };
        headers.entry(CONTENT_LENGTH).or_insert_with(|| body.len().into());
        let is_whole = stream.is_bodiless || body.len() == 0;
        self.put_headers(id, is_whole, |encoder, out| put_plain(encoder, out, status, &headers));
        if is_whole {
            return self.finish(id);
        }
        let charged = body.len().min(CHARGED_BYTES_MAX);
        self.begin_flow(id, Flow { is_plain: true, ..Flow::default() });
        self.push(id, body, queues);
        self.end(id, End::Data, queues);
        if let Some(flow) = self.streams.get_mut(&id).and_then(|stream| stream.flow.as_mut()) {
            flow.charge = Some(Charge::new(&self.seat, charged));
        }
    }

    /// Send more of an answer, or queue it.
    pub fn push(&mut self, id: u32, body: Body, queues: &Queues) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(flow) = &mut stream.flow else { return };
        if stream.is_bodiless {
            // Count the dropped bytes as sent, so that the backlog does not grow.
            if let Some(backlog) = &flow.backlog {
                backlog.sent(body.len());
            }
            return;
        }
        flow.unsent_bytes += body.len();
        self.unsent_bytes += body.len();
        flow.queue.push_back(body);
        self.advance(id, queues);
    }

    pub fn end(&mut self, id: u32, end: End, queues: &Queues) {
        let flow = self.streams.get_mut(&id).and_then(|stream| stream.flow.as_mut());
        if let Some(flow) = flow {
            flow.end = Some(end);
            self.advance(id, queues);
        }
    }

    /// Drop the unsent rest of a response, and end its stream.
    ///
    /// grpc-go ignores trailers that follow half a message, but reports `REFUSED_STREAM` as Unavailable. That also lets
    /// it repeat the call, so a whole reply, which may answer a write, gets the trailers.
    pub fn break_off(&mut self, id: u32, status: &Status) {
        match self.streams.get(&id).and_then(|stream| stream.flow.as_ref()) {
            Some(flow) if flow.is_plain => self.reset(id, Reason::Cancel),
            Some(flow) if flow.backlog.as_ref().is_some_and(|backlog| !backlog.answers_write) => {
                self.reset(id, Reason::RefusedStream);
            }
            Some(_) => {
                self.put_trailers(id, status);
                self.finish(id);
            }
            None => {}
        }
    }

    /// Serve the waiting streams in turn while there is room. Small and large responses go first alternately. Returns
    /// whether anything was written.
    pub fn pump(&mut self, queues: &Queues) -> bool {
        let before = self.core.unwritten_bytes();
        self.large_go_first ^= self.has_room();
        for size in [self.large_go_first, !self.large_go_first].map(usize::from) {
            while self.has_room() {
                let Some(id) = self.waiting[size].pop_front() else { break };
                if let Some(flow) = self.streams.get_mut(&id).and_then(|stream| stream.flow.as_mut()) {
                    flow.is_queued = false;
                    self.advance(id, queues);
                }
            }
        }
        self.core.unwritten_bytes() > before
    }

    pub fn has_room(&self) -> bool {
        self.send_window > 0 && self.core.unwritten_bytes() < WRITE_BYTES_MAX
    }

    fn begin_flow(&mut self, id: u32, flow: Flow) {
        if let Some(stream) = self.streams.get_mut(&id) {
            self.established += usize::from(flow.backlog.is_some());
            stream.flow = Some(Box::new(flow));
        }
    }

    /// Send as much of a stream as flow control allows, and end the stream if its response is complete.
    fn advance(&mut self, id: u32, queues: &Queues) {
        loop {
            let has_room = self.has_room();
            let Some(stream) = self.streams.get_mut(&id) else { return };
            let Some(flow) = &mut stream.flow else { return };
            if flow.is_queued {
                return;
            }
            if !flow.next_chunk() {
                break;
            }
            // The frame that reopens this window also queues the stream again.
            let window = self.initial_window + stream.credit;
            if window <= 0 {
                return;
            }
            if !has_room {
                return self.queue(id);
            }
            let most = usize::try_from(window.min(self.send_window)).unwrap_or(usize::MAX);
            let length = flow.chunk.len().min(most).min(self.frame_bytes_max.min(FRAME_BYTES_MAX));
            let data = flow.chunk.split_to(length);
            stream.credit -= length as i64;
            flow.stalled_since = None;
            flow.unsent_bytes -= length;
            self.unsent_bytes -= length;
            if let Some(backlog) = &flow.backlog {
                queues.note_sent(flow.call, backlog, length);
            }
            self.put_data(id, &data);
        }
        let end = self.streams.get_mut(&id).and_then(|stream| stream.flow.as_mut()?.end.take());
        match end {
            None => return,
            Some(End::Status(status)) => self.put_trailers(id, &status),
            Some(End::Data) => self.put(frames::DATA, END_STREAM, id, &[]),
            Some(End::Reset) => return self.reset(id, Reason::Internal),
        }
        self.finish(id);
    }

    /// Write a DATA frame and charge it to the connection's window.
    fn put_data(&mut self, id: u32, data: &[u8]) {
        self.put(frames::DATA, 0, id, data);
        self.send_window -= data.len() as i64;
        self.data_bytes += data.len() as u64;
        self.last_sent = tokio::time::Instant::now();
        self.spoke = true;
        self.idle_frames.earn(UPDATES_PER_FRAME);
    }

    fn put_trailers(&mut self, id: u32, status: &Status) {
        self.put_headers(id, true, |encoder, out| {
            encoder.begin(out);
            put_status(encoder, out, status);
        });
    }

    /// Close a stream whose response is complete. If the client is still sending, RST_STREAM tells it to stop.
    fn finish(&mut self, id: u32) {
        if self.forget(id).is_some_and(|stream| stream.is_read) {
            self.put_reset(id, Reason::NoError);
        }
    }

    fn put_headers(&mut self, id: u32, ends: bool, write: impl FnOnce(&mut Encoder, &mut bytes::BytesMut)) {
        self.spoke = true;
        let out = self.core.out();
        let at = out.len();
        out.put_bytes(0, HEADER_BYTES);
        write(&mut self.encoder, out);
        let flags = if ends { END_STREAM } else { 0 };
        let length = out.len() - at - HEADER_BYTES;
        if length <= PAYLOAD_BYTES_MAX {
            let header = frames::header(length, frames::HEADERS, flags | END_HEADERS, id);
            return out[at..at + HEADER_BYTES].copy_from_slice(&header);
        }
        let block = out.split_off(at + HEADER_BYTES);
        out.truncate(at);
        let last = (length - 1) / PAYLOAD_BYTES_MAX;
        for (index, part) in block.chunks(PAYLOAD_BYTES_MAX).enumerate() {
            let (kind, flags) = if index == 0 { (frames::HEADERS, flags) } else { (frames::CONTINUATION, 0) };
            frames::put(out, kind, if index == last { flags | END_HEADERS } else { flags }, id, part);
        }
    }
}

fn put_status(encoder: &mut Encoder, out: &mut bytes::BytesMut, Status { code, message }: &Status) {
    if *code == 0 {
        encoder.grpc_ok(out);
    } else {
        encoder.header(b"grpc-status", code.to_string().as_bytes(), out);
    }
    if !message.is_empty() {
        encoder.header(b"grpc-message", percent_encode(message).as_bytes(), out);
    }
}

fn put_plain(encoder: &mut Encoder, out: &mut bytes::BytesMut, status: StatusCode, headers: &HeaderMap) {
    encoder.status(status.as_u16(), out);
    // HTTP/2 forbids the connection-specific headers of HTTP/1.1.
    for (name, value) in headers.iter().filter(|(name, _)| *name != CONNECTION && *name != TRANSFER_ENCODING) {
        encoder.header(name.as_str().as_bytes(), value.as_bytes(), out);
    }
}
