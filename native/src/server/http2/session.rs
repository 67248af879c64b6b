//! The receiving half of an HTTP/2 session: interprets the client's frames and detects protocol errors.
//!
//! The sending half is in `answers`. This module does no I/O; the driver passes in one frame at a time. ARCHITECTURE.md
//! explains why we do not use a library.
//!
//! Rules that hold here:
//! * Buffered input is bounded: one header block, and at most one incomplete message for each stream. All of it is
//!   charged to the connection's seat.
//! * Received bytes return to the connection's window at once, so no stream blocks the others. They return to the
//!   stream's window when its reader has taken them. `admission` delays that for a connection that holds too much.
//! * Unproductive frames are charged to a `Budget`. Cancelling a request is not unproductive.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use tokio::time::Instant;

use super::admission::Admission;
use super::budget::Budget;
use super::flow::Flow;
use super::frames::{self, ACK, END_HEADERS, END_STREAM, Fault, Frame, Reason};
use super::head::Head;
use super::hpack::{Decoder, Encoder};
use super::pings::Pings;
use super::reader::Reader;
use crate::server::accounting::gate::CONNECTION_WINDOW_BYTES;
use crate::server::accounting::limits::Limits;
use crate::server::accounting::seats::{Charge, Seat};
use crate::server::accounting::usage::{FREE_BYTES, Portion, SMALL_BYTES};
use crate::server::transport::io::Core;

/// Our receive window for one stream. A port that can narrow it has twice as much, which takes any usual request.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The protocol's default window, which applies until SETTINGS or WINDOW_UPDATE changes it.
const USUAL_WINDOW_BYTES: u32 = 65_535;
const WINDOW_BYTES_MAX: i64 = (1 << 31) - 1;
/// The limit on concurrent streams if none is configured. No honest client needs as many.
const STREAMS_MAX: usize = 200_000;
/// What an open stream is charged, and the steps in which the session's charge changes. Most requests cause none.
const STREAM_BYTES: usize = 1 << 10;
const CHARGE_STEP_BYTES: usize = 16 << 10;
/// A header block may decode to this many bytes, plus so many for each of its own. Referring to every entry of HPACK's
/// tables takes far less, and so does the shortest literal header. Only many references to one entry exceed it.
const DECODED_BYTES: (usize, usize) = (64 << 10, 12);
/// With more unsent bytes, new requests are refused.
const UNSENT_BYTES_MAX: usize = 1 << 30;
/// The most frames in one header block.
const BLOCK_FRAMES_MAX: u32 = 256;
/// Burst and rate per second of unproductive frames: empty DATA, SETTINGS, PING, PRIORITY and frames on closed streams.
const IDLE_FRAMES: (u32, u32) = (10_000, 1000);
/// The frames that may follow a request that we have ended: a message, the end of the body and a reset.
const LATE_FRAMES: u32 = 3;
/// DATA of this size on a closed stream is the rest of an upload. It costs its sender more than us.
const UPLOAD_BYTES_MIN: usize = 4 << 10;
/// A slow upload gets its bytes back this often. They are the client's only sign of life, because its keepalive ping
/// waits behind the upload.
const RETURN_INTERVAL: Duration = Duration::from_secs(1);
/// Enlarging all windows visits every stream, and is charged as one unproductive frame for this many of them. gRPC
/// clients do it several times as they measure the bandwidth, so it must stay affordable with `STREAMS_MAX` streams.
const STREAMS_PER_IDLE_FRAME: usize = 256;
/// The payloads of our keepalive ping and of the ping that follows GOAWAY.
const PING_ALIVE: [u8; 8] = *b"alive???";
const PING_GOODBYE: [u8; 8] = *b"goodbye!";

const SELF_DEPENDENT: Fault = Fault(Reason::Protocol, "a stream that depends on itself");
const WRONG_LENGTH: Fault = Fault(Reason::Protocol, "a body that contradicts its content-length");

/// Identifiers of SETTINGS, section 6.5.2.
mod setting {
    pub const HEADER_TABLE_SIZE: u16 = 1;
    pub const ENABLE_PUSH: u16 = 2;
    pub const MAX_CONCURRENT_STREAMS: u16 = 3;
    pub const INITIAL_WINDOW_SIZE: u16 = 4;
    pub const MAX_FRAME_SIZE: u16 = 5;
    pub const MAX_HEADER_LIST_SIZE: u16 = 6;
}

/// What the driver must do about a frame.
pub enum Step<'a> {
    Nothing,
    /// A request has begun. `ended` means that it has no body.
    Request {
        stream: u32,
        ended: bool,
    },
    /// Body data for the stream's reader. Return the reader with `read_on` unless the body has ended.
    Body {
        stream: u32,
        reader: Option<Reader>,
        data: &'a [u8],
        ended: bool,
    },
    /// A stream was reset. `refused` holds the reason if we reset it.
    Gone {
        stream: u32,
        refused: Option<&'static str>,
    },
    /// A new request was refused for this reason.
    TurnedAway(&'static str),
    Ping,
}

/// The state of one open stream.
pub struct Stream {
    /// Consumes the body. Without a reader, body data is dropped.
    pub reader: Option<Reader>,
    /// The client may still send.
    pub is_read: bool,
    /// Our receive window, relative to `Session::announced_window`, and the bytes that the reader has yet to take.
    granted: i64,
    untaken: i64,
    /// The size of the incomplete message in the reader.
    held_bytes: usize,
    /// The rest of the body according to its `content-length`, if that is checked.
    expected_bytes: Option<u64>,
    /// Our send window, relative to `Session::initial_window`.
    pub credit: i64,
    /// The request was HEAD: its answer has no body.
    pub is_bodiless: bool,
    /// The unsent part of the response.
    pub flow: Option<Box<Flow>>,
}

impl Stream {
    /// Count a piece of the body. Returns false if it contradicts the announced length.
    fn expects(&mut self, bytes: usize, ended: bool) -> bool {
        let Some(expected) = self.expected_bytes else { return true };
        self.expected_bytes = expected.checked_sub(bytes as u64);
        self.expected_bytes.is_some_and(|rest| rest == 0 || !ended)
    }
}

/// An incomplete header block.
struct HeaderBlock {
    stream: u32,
    ended: bool,
    bytes: Vec<u8>,
    frames: u32,
    since: Instant,
}

pub struct Session {
    pub core: Core,
    pub encoder: Encoder,
    pub streams: FxHashMap<u32, Stream>,
    /// Streams that wait for the connection's window or for the socket: those with little to send, and the others.
    pub waiting: [VecDeque<u32>; 2],
    pub large_go_first: bool,
    /// Our send limits: for the connection, for a new stream and for one frame.
    pub send_window: i64,
    pub initial_window: i64,
    pub frame_bytes_max: usize,
    /// The unsent bytes of all streams, and the time of our last DATA frame.
    pub unsent_bytes: usize,
    pub last_sent: Instant,
    /// The totals of DATA that we have sent, and that we have received.
    pub data_bytes: u64,
    pub body_bytes: u64,
    held_bytes: usize,
    pub seat: Arc<Seat>,
    charge: Charge,
    arriving: Portion,
    pub admission: Admission,
    /// The receive window of a new stream: while memory is plentiful, and by our last SETTINGS.
    pub wide_window: u32,
    announced_window: u32,
    unacknowledged_settings: u32,
    /// The number of streams whose answer has begun and is streamed, and their charge.
    pub established: usize,
    established_charge: Charge,
    /// We have sent headers or data since the client's last ping.
    pub spoke: bool,
    pub pings: Pings,
    decoder: Decoder,
    block: Option<HeaderBlock>,
    began: bool,
    /// The highest stream ID that the client has used, and the highest that we have processed.
    last_stream: u32,
    last_taken: u32,
    streams_max: usize,
    header_bytes_max: usize,
    unreturned: u32,
    returned_at: Instant,
    pub idle_frames: Budget,
    /// The final GOAWAY is sent, and new requests are ignored.
    is_leaving: bool,
}

impl Session {
    pub fn new(core: Core, limits: &Limits, seat: &Arc<Seat>) -> Self {
        let now = core.last_read;
        let wide_window = STREAM_WINDOW_BYTES * if limits.request_bytes > 0 { 2 } else { 1 };
        let mut session = Self {
            core,
            encoder: Encoder::default(),
            streams: FxHashMap::default(),
            waiting: Default::default(),
            large_go_first: false,
            send_window: i64::from(USUAL_WINDOW_BYTES),
            initial_window: i64::from(USUAL_WINDOW_BYTES),
            frame_bytes_max: frames::PAYLOAD_BYTES_MAX,
            unsent_bytes: 0,
            last_sent: now,
            data_bytes: 0,
            body_bytes: 0,
            held_bytes: 0,
            seat: seat.clone(),
            charge: Charge::new(seat, 0),
            arriving: Portion::new(&seat.usage.arriving, 0),
            admission: Admission::default(),
            wide_window,
            announced_window: wide_window,
            unacknowledged_settings: 0,
            established: 0,
            established_charge: Charge::new(seat, 0),
            spoke: false,
            pings: Pings::default(),
            decoder: Decoder::new(),
            block: None,
            began: false,
            last_stream: 0,
            last_taken: 0,
            streams_max: if limits.concurrent_streams == 0 { STREAMS_MAX } else { limits.concurrent_streams as usize },
            header_bytes_max: limits.header_bytes as usize,
            unreturned: 0,
            returned_at: now,
            idle_frames: Budget::new(IDLE_FRAMES.0, IDLE_FRAMES.1, now),
            is_leaving: false,
        };
        session.established_charge.establish();
        session.greet(limits);
        session
    }

    fn greet(&mut self, limits: &Limits) {
        let mut settings = vec![
            (setting::INITIAL_WINDOW_SIZE, self.wide_window),
            (setting::MAX_HEADER_LIST_SIZE, limits.header_bytes),
        ];
        if limits.concurrent_streams > 0 {
            settings.push((setting::MAX_CONCURRENT_STREAMS, limits.concurrent_streams));
        }
        self.put_settings(&settings);
        let more = CONNECTION_WINDOW_BYTES - USUAL_WINDOW_BYTES;
        self.put(frames::WINDOW_UPDATE, 0, 0, &more.to_be_bytes());
    }

    fn put_settings(&mut self, settings: &[(u16, u32)]) {
        let payload: Vec<u8> = settings
            .iter()
            .flat_map(|(name, value)| [&name.to_be_bytes()[..], &value.to_be_bytes()].concat())
            .collect();
        self.put(frames::SETTINGS, 0, 0, &payload);
        self.unacknowledged_settings += 1;
    }

    pub fn put(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        frames::put(self.core.out(), kind, flags, stream, payload);
    }

    /// When we began to wait for the first frame or for the rest of a header block, if we are waiting.
    pub fn unfinished_since(&self, started: Instant) -> Option<Instant> {
        if self.began { self.block.as_ref().map(|block| block.since) } else { Some(started) }
    }

    pub fn ask_for_life(&mut self) {
        self.put(frames::PING, 0, 0, &PING_ALIVE);
    }

    /// Send the first GOAWAY of a graceful shutdown. Requests already in flight are still served.
    pub fn say_goodbye(&mut self) {
        self.put_goodbye(u32::MAX >> 1, &Fault(Reason::NoError, ""));
        self.put(frames::PING, 0, 0, &PING_GOODBYE);
    }

    /// Send the final GOAWAY, after the client has acknowledged the first or timed out.
    pub fn leave(&mut self) {
        if !self.is_leaving {
            self.is_leaving = true;
            self.put_goodbye(self.last_taken, &Fault(Reason::NoError, ""));
        }
    }

    pub fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    pub fn has_left(&self) -> bool {
        self.is_leaving && self.streams.is_empty()
    }

    /// Send GOAWAY for a connection error.
    pub fn give_up(&mut self, fault: &Fault) {
        self.put_goodbye(self.last_taken, fault);
    }

    fn put_goodbye(&mut self, last_stream: u32, Fault(reason, text): &Fault) {
        let payload = [&last_stream.to_be_bytes()[..], &(*reason as u32).to_be_bytes(), text.as_bytes()].concat();
        self.put(frames::GOAWAY, 0, 0, &payload);
    }

    pub fn frame<'a>(&mut self, frame: &Frame<'a>, head: &mut Head) -> Result<Step<'a>, Fault> {
        if self.block.is_some() != (frame.kind == frames::CONTINUATION) {
            return Err(Fault(Reason::Protocol, "a header block must not be interrupted"));
        }
        if !self.began && (frame.kind != frames::SETTINGS || frame.has(ACK)) {
            return Err(Fault(Reason::Protocol, "SETTINGS must come first"));
        }
        self.began = true;
        match frame.kind {
            frames::DATA => return self.data(frame),
            frames::HEADERS => return self.headers(frame, head),
            frames::CONTINUATION => return self.continuation(frame, head),
            frames::RST_STREAM => return self.reset_by_client(frame),
            frames::WINDOW_UPDATE => return self.window_update(frame),
            frames::PUSH_PROMISE => return Err(Fault(Reason::Protocol, "a client must not push")),
            frames::SETTINGS => self.settings(frame)?,
            frames::PING => return self.ping(frame),
            frames::GOAWAY if frame.stream != 0 => return Err(Fault(Reason::Protocol, "GOAWAY on a stream")),
            frames::PRIORITY if frame.stream == 0 => return Err(Fault(Reason::Protocol, "PRIORITY on no stream")),
            frames::PRIORITY if frame.payload.len() != 5 => return Err(Fault(Reason::FrameSize, "PRIORITY")),
            frames::PRIORITY if frame.depends_on_itself() => return Err(SELF_DEPENDENT),
            // Frames that we do not know must be ignored.
            _ => {}
        }
        self.idle()
    }

    /// Charge one unproductive frame to the budget.
    fn idle<'a>(&mut self) -> Result<Step<'a>, Fault> {
        if self.idle_frames.spend(self.core.last_read) {
            Ok(Step::Nothing)
        } else {
            Err(Fault(Reason::EnhanceYourCalm, "too many frames that do nothing"))
        }
    }

    /// Refuse a request for lack of room. The client cannot foresee that, so it must not cost it the connection.
    fn turn_away<'a>(&mut self, stream: u32, why: &'static str) -> Step<'a> {
        self.put_reset(stream, Reason::RefusedStream);
        self.idle_frames.earn(LATE_FRAMES);
        Step::TurnedAway(why)
    }

    pub fn put_reset(&mut self, stream: u32, reason: Reason) {
        self.put(frames::RST_STREAM, 0, stream, &(reason as u32).to_be_bytes());
    }

    /// Reset a stream for a stream error.
    fn refuse<'a>(&mut self, stream: u32, Fault(reason, text): Fault) -> Result<Step<'a>, Fault> {
        self.put_reset(stream, reason);
        self.forget(stream);
        self.idle()?;
        Ok(Step::Gone { stream, refused: Some(text) })
    }

    /// Reset a stream and drop its unsent data.
    pub fn reset(&mut self, id: u32, reason: Reason) {
        if self.forget(id).is_some() {
            self.put_reset(id, reason);
        }
    }

    /// Schedule a stream for the next `pump`.
    pub fn queue(&mut self, id: u32) {
        let flow = self.streams.get_mut(&id).and_then(|stream| stream.flow.as_mut());
        if let Some(flow) = flow.filter(|flow| !flow.is_queued) {
            flow.is_queued = true;
            self.waiting[usize::from(flow.unsent_bytes > SMALL_BYTES)].push_back(id);
        }
    }

    /// Remove a stream and release its bytes from the totals.
    pub fn forget(&mut self, id: u32) -> Option<Stream> {
        let stream = self.streams.remove(&id)?;
        self.admission.end(id);
        self.held_bytes -= stream.held_bytes;
        self.unsent_bytes -= stream.flow.as_ref().map_or(0, |flow| flow.unsent_bytes);
        self.established -= usize::from(stream.flow.as_ref().is_some_and(|flow| flow.backlog.is_some()));
        Some(stream)
    }

    /// Attach a reader for the rest of a body. If the connection buffers too much, reset the stream and return false.
    pub fn read_on(&mut self, id: u32, reader: Reader) -> bool {
        let held = reader.held_bytes();
        if let Some(stream) = self.streams.get_mut(&id) {
            (stream.held_bytes, stream.reader) = (held, Some(reader));
            self.held_bytes += held;
            if stream.granted != 0 || held > 0 {
                self.open_window(id);
            }
        }
        if held > 0 && self.is_full() {
            self.reset(id, Reason::EnhanceYourCalm);
            return false;
        }
        true
    }

    /// Detach the reader of a stream. `read_on` attaches it again.
    pub fn take_reader(&mut self, id: u32) -> Option<Reader> {
        let stream = self.streams.get_mut(&id)?;
        self.held_bytes -= std::mem::take(&mut stream.held_bytes);
        stream.reader.take()
    }

    /// The streams that hold a part of a message.
    pub fn unfinished(&self) -> Vec<u32> {
        self.streams.iter().filter(|(_, stream)| stream.held_bytes > 0).map(|(id, _)| *id).collect()
    }

    /// Change the receive windows of all streams. Those that need not wait get back what they lose.
    pub fn announce_window(&mut self, bytes: u32) {
        self.announced_window = bytes;
        self.put_settings(&[(setting::INITIAL_WINDOW_SIZE, bytes)]);
        let used: Vec<u32> = self.streams.iter().filter(|(_, stream)| stream.granted != 0).map(|(id, _)| *id).collect();
        used.into_iter().for_each(|id| self.open_window(id));
    }

    /// Refill a stream's receive window if it is half used, unless its request must wait.
    pub fn open_window(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.is_read) else { return };
        let awaited = stream.reader.as_ref().and_then(Reader::awaited_bytes);
        let gated = awaited.filter(|bytes| self.admission.is_narrow() && *bytes > FREE_BYTES);
        if gated.is_some_and(|bytes| !self.admission.lets_in(id, bytes, &self.seat)) {
            return;
        }
        let left = i64::from(self.announced_window) + stream.granted + stream.untaken;
        let whole = if gated.is_some() || stream.granted > 0 { self.wide_window } else { self.announced_window };
        if left <= i64::from(whole / 2) {
            let more = i64::from(self.wide_window) - left;
            stream.granted += more;
            self.put(frames::WINDOW_UPDATE, 0, id, &(more as u32).to_be_bytes());
        }
    }

    /// Return what has been read to the connection's window. SETTINGS that narrow the streams must go out before.
    pub fn open_connection(&mut self) {
        let now = self.core.last_read;
        let is_overdue = self.unreturned as usize >= UPLOAD_BYTES_MIN && now >= self.returned_at + RETURN_INTERVAL;
        if is_overdue || self.unreturned >= CONNECTION_WINDOW_BYTES / 4 {
            self.returned_at = now;
            let more = std::mem::take(&mut self.unreturned);
            self.put(frames::WINDOW_UPDATE, 0, 0, &more.to_be_bytes());
        }
    }

    /// Reset the stream later if its body does not have this length.
    pub fn expect_bytes(&mut self, id: u32, length: Option<u64>) {
        if let Some(stream) = length.and_then(|_| self.streams.get_mut(&id)) {
            stream.expected_bytes = length;
        }
    }

    /// Charge the seat with what the session holds now.
    pub fn account(&mut self) {
        let block = self.block.as_ref().map_or(0, |block| block.bytes.len());
        let established = self.established * STREAM_BYTES;
        let pending = self.held_bytes + self.streams.len() * STREAM_BYTES - established + block;
        self.charge.set(pending - pending % CHARGE_STEP_BYTES);
        self.arriving.set(self.held_bytes);
        self.established_charge.set(established - established % CHARGE_STEP_BYTES);
    }

    pub fn is_full(&mut self) -> bool {
        self.account();
        self.seat.is_full()
    }

    fn is_known(&self, stream: u32) -> Result<(), Fault> {
        if stream == 0 || stream > self.last_stream {
            return Err(Fault(Reason::Protocol, "a frame of a stream that has not begun"));
        }
        Ok(())
    }

    fn data<'a>(&mut self, frame: &Frame<'a>) -> Result<Step<'a>, Fault> {
        self.is_known(frame.stream)?;
        let data = frame.content()?;
        let length = u32::try_from(frame.payload.len()).expect("a frame is short");
        self.unreturned += length;
        self.body_bytes += data.len() as u64;
        if self.unreturned > CONNECTION_WINDOW_BYTES {
            return Err(Fault(Reason::FlowControl, "more data than the connection's window has room for"));
        }
        let Some(stream) = self.streams.get_mut(&frame.stream) else {
            // This is no offence: the client may have sent it before it learned that the stream was closed. A request
            // that came after our GOAWAY gets no reset, so that the client repeats it elsewhere.
            if frame.stream <= self.last_taken {
                self.put_reset(frame.stream, Reason::StreamClosed);
            }
            return if data.len() < UPLOAD_BYTES_MIN { self.idle() } else { Ok(Step::Nothing) };
        };
        if !stream.is_read {
            return self.refuse(frame.stream, Fault(Reason::StreamClosed, "data behind the end of a request"));
        }
        stream.granted -= i64::from(length);
        // A client may send before it has read the SETTINGS that narrow its windows.
        if stream.granted < -i64::from(self.wide_window) {
            return self.refuse(frame.stream, Fault(Reason::FlowControl, "more data than the window has room for"));
        }
        let ended = frame.has(END_STREAM);
        if !stream.expects(data.len(), ended) {
            return self.refuse(frame.stream, WRONG_LENGTH);
        }
        stream.is_read = !ended;
        let reader = stream.reader.take();
        if reader.as_ref().is_some_and(Reader::returns) {
            stream.untaken += data.len() as i64;
        }
        self.held_bytes -= std::mem::take(&mut stream.held_bytes);
        if length == 0 && !ended {
            self.idle()?;
        } else {
            self.idle_frames.earn(1);
        }
        if reader.is_none() {
            self.open_window(frame.stream);
        }
        Ok(Step::Body { stream: frame.stream, reader, data, ended })
    }

    /// The reader has taken all that it held. Return these bytes to the stream's receive window.
    pub fn give_back(&mut self, id: u32, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.untaken -= bytes as i64;
            self.held_bytes -= std::mem::take(&mut stream.held_bytes);
            self.open_window(id);
        }
    }

    fn headers<'a>(&mut self, frame: &Frame<'a>, head: &mut Head) -> Result<Step<'a>, Fault> {
        if frame.stream.is_multiple_of(2) {
            return Err(Fault(Reason::Protocol, "a client's streams have odd numbers"));
        }
        let (content, ended) = (frame.content()?, frame.has(END_STREAM));
        if frame.depends_on_itself() {
            return Err(SELF_DEPENDENT);
        }
        if frame.has(END_HEADERS) {
            return self.block(frame.stream, ended, content, head);
        }
        let since = self.core.last_read;
        self.block = Some(HeaderBlock { stream: frame.stream, ended, bytes: content.to_vec(), frames: 1, since });
        Ok(Step::Nothing)
    }

    fn continuation<'a>(&mut self, frame: &Frame<'a>, head: &mut Head) -> Result<Step<'a>, Fault> {
        let Some(mut block) = self.block.take().filter(|block| block.stream == frame.stream) else {
            return Err(Fault(Reason::Protocol, "CONTINUATION of another stream"));
        };
        block.bytes.extend_from_slice(frame.payload);
        block.frames += 1;
        if block.bytes.len() > self.header_bytes_max || block.frames > BLOCK_FRAMES_MAX {
            return Err(Fault(Reason::EnhanceYourCalm, "headers without end"));
        }
        if frame.has(END_HEADERS) {
            return self.block(block.stream, block.ended, &block.bytes, head);
        }
        self.block = Some(block);
        Ok(Step::Nothing)
    }

    /// Handle a complete header block: either a new request or the trailers of an open one.
    fn block<'a>(&mut self, id: u32, ended: bool, bytes: &[u8], head: &mut Head) -> Result<Step<'a>, Fault> {
        head.clear(self.header_bytes_max.min(DECODED_BYTES.0 + DECODED_BYTES.1 * bytes.len()));
        let read = self.decoder.decode(bytes, |name, value| head.add(name, value));
        read.map_err(|_| Fault(Reason::Compression, "headers that cannot be read"))?;
        if let Some(stream) = self.streams.get_mut(&id) {
            if !stream.is_read {
                return Err(Fault(Reason::StreamClosed, "headers behind the end of a request"));
            }
            if !ended || !head.is_trailers() {
                return self.refuse(id, Fault(Reason::Protocol, "headers in the midst of a request"));
            }
            if !stream.expects(0, ended) {
                return self.refuse(id, WRONG_LENGTH);
            }
            stream.is_read = false;
            return Ok(Step::Body { stream: id, reader: self.take_reader(id), data: &[], ended });
        }
        if id <= self.last_stream {
            // Trailers may have been in flight when we closed the stream.
            return if head.is_trailers() {
                self.idle()
            } else {
                Err(Fault(Reason::Protocol, "a stream begins twice"))
            };
        }
        self.last_stream = id;
        if self.is_leaving {
            return self.idle();
        }
        self.last_taken = id;
        if self.streams.len() >= self.streams_max {
            return Ok(self.turn_away(id, "too many requests at once"));
        }
        if self.unsent_bytes > UNSENT_BYTES_MAX {
            return Ok(self.turn_away(id, "too many answers that were not taken"));
        }
        if self.is_full() || self.seat.refuses_new_requests() {
            return Ok(self.turn_away(id, "requests that hold too much memory"));
        }
        if !head.is_too_large() && !head.is_request() {
            return self.refuse(id, Fault(Reason::Protocol, "a malformed request"));
        }
        self.idle_frames.earn(LATE_FRAMES);
        let stream = Stream {
            reader: None,
            is_read: !ended,
            granted: 0,
            untaken: 0,
            held_bytes: 0,
            expected_bytes: None,
            credit: 0,
            is_bodiless: head.method == b"HEAD",
            flow: None,
        };
        self.streams.insert(id, stream);
        Ok(Step::Request { stream: id, ended })
    }

    fn reset_by_client<'a>(&mut self, frame: &Frame<'a>) -> Result<Step<'a>, Fault> {
        frame.number()?;
        // A busy proxy may cancel a request whose headers it has not sent yet. grpc-go overlooks that too.
        if frame.stream == 0 || self.last_stream == 0 {
            self.is_known(frame.stream)?;
        }
        if self.forget(frame.stream).is_none() {
            return self.idle();
        }
        Ok(Step::Gone { stream: frame.stream, refused: None })
    }

    fn ping<'a>(&mut self, frame: &Frame<'a>) -> Result<Step<'a>, Fault> {
        if frame.stream != 0 {
            return Err(Fault(Reason::Protocol, "PING on a stream"));
        }
        let payload = frame.payload.try_into().map_err(|_| Fault(Reason::FrameSize, "PING"))?;
        self.idle()?;
        if !frame.has(ACK) {
            let now = self.core.last_read;
            if let Some(earlier) = self.pings.arrived(payload, now, self.spoke.then_some(self.last_sent)) {
                self.put(frames::PING, ACK, 0, &earlier);
            }
            self.acknowledge_ping(now);
            return Ok(Step::Ping);
        }
        if frame.payload == PING_GOODBYE {
            self.leave();
        }
        self.note_ping_answer(payload);
        Ok(Step::Nothing)
    }

    /// Acknowledge the client's ping if that is due.
    pub fn acknowledge_ping(&mut self, now: Instant) {
        let sent_bytes = self.core.written_bytes + self.core.unwritten_bytes() as u64;
        if let Some(payload) = self.pings.due(now, sent_bytes) {
            self.put(frames::PING, ACK, 0, &payload);
        }
    }

    fn window_update<'a>(&mut self, frame: &Frame<'a>) -> Result<Step<'a>, Fault> {
        let more = i64::from(frame.number()?);
        if frame.stream == 0 {
            self.send_window += more;
            if more == 0 || self.send_window > WINDOW_BYTES_MAX {
                let reason = if more == 0 { Reason::Protocol } else { Reason::FlowControl };
                return Err(Fault(reason, "WINDOW_UPDATE"));
            }
            return self.idle();
        }
        self.is_known(frame.stream)?;
        let Some(stream) = self.streams.get_mut(&frame.stream) else { return self.idle() };
        stream.credit += more;
        if more == 0 || self.initial_window + stream.credit > WINDOW_BYTES_MAX {
            let reason = if more == 0 { Reason::Protocol } else { Reason::FlowControl };
            return self.refuse(frame.stream, Fault(reason, "WINDOW_UPDATE"));
        }
        self.queue(frame.stream);
        self.idle()
    }

    fn settings(&mut self, frame: &Frame<'_>) -> Result<(), Fault> {
        if frame.stream != 0 {
            return Err(Fault(Reason::Protocol, "SETTINGS on a stream"));
        }
        if !frame.payload.len().is_multiple_of(6) || frame.has(ACK) && !frame.payload.is_empty() {
            return Err(Fault(Reason::FrameSize, "SETTINGS"));
        }
        if frame.has(ACK) {
            self.unacknowledged_settings = self.unacknowledged_settings.saturating_sub(1);
            self.admission.is_unasked &= self.unacknowledged_settings > 0;
            return Ok(());
        }
        let window_before = self.initial_window;
        for entry in frame.payload.as_chunks::<6>().0 {
            let [a, b, value @ ..] = *entry.first_chunk::<6>().expect("six bytes");
            self.setting(u16::from_be_bytes([a, b]), u32::from_be_bytes(value))?;
        }
        if self.initial_window > window_before {
            self.resume_flows()?;
        }
        self.put(frames::SETTINGS, ACK, 0, &[]);
        Ok(())
    }

    /// Queue every stream that has unsent data, after the client has enlarged all their windows.
    fn resume_flows(&mut self) -> Result<(), Fault> {
        for _ in 0..self.streams.len() / STREAMS_PER_IDLE_FRAME {
            self.idle()?;
        }
        let has_unsent = |stream: &Stream| stream.flow.as_ref().is_some_and(|flow| flow.unsent_bytes > 0);
        let held: Vec<u32> = self.streams.iter().filter(|(_, stream)| has_unsent(stream)).map(|(id, _)| *id).collect();
        held.into_iter().for_each(|id| self.queue(id));
        Ok(())
    }

    fn setting(&mut self, name: u16, value: u32) -> Result<(), Fault> {
        match name {
            setting::HEADER_TABLE_SIZE => self.encoder.limit(value),
            setting::ENABLE_PUSH if value > 1 => return Err(Fault(Reason::Protocol, "ENABLE_PUSH")),
            setting::INITIAL_WINDOW_SIZE if i64::from(value) > WINDOW_BYTES_MAX => {
                return Err(Fault(Reason::FlowControl, "INITIAL_WINDOW_SIZE"));
            }
            setting::INITIAL_WINDOW_SIZE => self.initial_window = i64::from(value),
            setting::MAX_FRAME_SIZE if !(1 << 14..1 << 24).contains(&value) => {
                return Err(Fault(Reason::Protocol, "MAX_FRAME_SIZE"));
            }
            setting::MAX_FRAME_SIZE => self.frame_bytes_max = value as usize,
            _ => {}
        }
        Ok(())
    }
}
