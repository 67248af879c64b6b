//! The receiving half of an HTTP/2 session: interprets the client's frames and detects protocol errors.
//!
//! The sending half is in `answers`. This module does no I/O; the driver passes in one frame at a time. ARCHITECTURE.md
//! explains why we do not use a library.
//!
//! Rules that hold here:
//! * Buffered input is bounded: one header block, and at most one incomplete message for each stream. All of it is
//!   charged to the connection's seat.
//! * Received bytes return to the connection's window at once, so no stream blocks the others. They return to the
//!   stream's window when its reader has taken them. `admission` delays both for a connection that holds too much.
//! * Unproductive frames and rapid resets are charged to a `Budget`.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use tokio::time::Instant;

use super::admission::{Admission, NARROW_WINDOW_BYTES};
use super::budget::Budget;
use super::flow::Flow;
use super::frames::{self, Fault, Frame, Reason, ACK, END_HEADERS, END_STREAM};
use super::head::Head;
use super::hpack::{Decoder, Encoder};
use super::pings::Pings;
use super::reader::Reader;
use crate::server::accounting::limits::Limits;
use crate::server::accounting::seats::{Charge, Seat};
use crate::server::accounting::usage::Portion;
use crate::server::transport::io::Core;

/// Our receive windows for one stream and for the connection.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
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
/// The frames that may follow a request that we have ended early: a message, the end of the body and a reset.
const LATE_FRAMES: u32 = 3;
/// DATA of this size on a closed stream is the rest of an upload. It costs its sender more than us.
const UPLOAD_BYTES_MIN: usize = 4 << 10;
/// Enlarging all windows visits every stream, and is charged as one unproductive frame for this many of them. gRPC
/// clients do it several times as they measure the bandwidth, so it must stay affordable with `STREAMS_MAX` streams.
const STREAMS_PER_IDLE_FRAME: usize = 256;
/// Burst and rate per second of requests that are reset within `HASTE`, before any response.
const HASTY_RESETS: (u32, u32) = (4096, 1000);
const HASTE: Duration = Duration::from_secs(1);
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

/// How far a stream's receive window is open.
#[derive(Clone, Copy, PartialEq)]
enum Width {
    Narrow,
    /// Narrow until its message is admitted.
    Waiting,
    Wide,
}

/// The state of one open stream.
pub struct Stream {
    /// Consumes the body. Without a reader, body data is dropped.
    pub reader: Option<Reader>,
    /// The client may still send.
    pub is_read: bool,
    /// The remaining receive window, and the consumed bytes that no WINDOW_UPDATE has returned yet.
    window: u32,
    unreturned: u32,
    /// What the client was told. `window` is always wide, because a client may send before it has read our SETTINGS.
    width: Width,
    /// The size of the incomplete message in the reader.
    held_bytes: usize,
    /// The rest of the body according to its `content-length`, if that is checked.
    expected_bytes: Option<u64>,
    began: Instant,
    /// Our send window, relative to `Session::initial_window`.
    pub credit: i64,
    pub is_answered: bool,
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
    /// Streams that wait for the connection's window or for the socket.
    pub waiting: VecDeque<u32>,
    /// Our send limits: for the connection, for a new stream and for one frame.
    pub send_window: i64,
    pub initial_window: i64,
    pub frame_bytes_max: usize,
    /// The unsent bytes of all streams, and the time of our last DATA frame.
    pub unsent_bytes: usize,
    pub last_sent: Instant,
    held_bytes: usize,
    pub seat: Arc<Seat>,
    charge: Charge,
    responses: Portion,
    pub admission: Admission,
    first_width: Width,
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
    pub idle_frames: Budget,
    hasty_resets: Budget,
    /// The frames on closed streams that are not charged to `idle_frames`.
    excused_frames: u32,
    /// The final GOAWAY is sent, and new requests are ignored.
    is_leaving: bool,
}

impl Session {
    pub fn new(core: Core, limits: &Limits, seat: &Arc<Seat>) -> Self {
        let now = core.last_read;
        let (idle, hasty) = (IDLE_FRAMES, HASTY_RESETS);
        let mut session = Self {
            core,
            encoder: Encoder::default(),
            streams: FxHashMap::default(),
            waiting: VecDeque::new(),
            send_window: i64::from(USUAL_WINDOW_BYTES),
            initial_window: i64::from(USUAL_WINDOW_BYTES),
            frame_bytes_max: frames::PAYLOAD_BYTES_MAX,
            unsent_bytes: 0,
            last_sent: now,
            held_bytes: 0,
            seat: seat.clone(),
            charge: Charge::new(seat, 0),
            responses: Portion::new(&seat.usage.responses, 0),
            admission: Admission::new(limits.request_bytes, &seat.usage.requests, now),
            first_width: if limits.request_bytes == 0 { Width::Wide } else { Width::Narrow },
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
            idle_frames: Budget::new(idle.0, idle.1, now),
            hasty_resets: Budget::new(hasty.0, hasty.1, now),
            excused_frames: 0,
            is_leaving: false,
        };
        session.established_charge.establish();
        session.greet(limits);
        session
    }

    fn greet(&mut self, limits: &Limits) {
        let window = if self.first_width == Width::Wide { STREAM_WINDOW_BYTES } else { NARROW_WINDOW_BYTES };
        let mut settings =
            vec![(setting::INITIAL_WINDOW_SIZE, window), (setting::MAX_HEADER_LIST_SIZE, limits.header_bytes)];
        if limits.concurrent_streams > 0 {
            settings.push((setting::MAX_CONCURRENT_STREAMS, limits.concurrent_streams));
        }
        let payload: Vec<u8> = settings
            .iter()
            .flat_map(|(name, value)| [&name.to_be_bytes()[..], &value.to_be_bytes()].concat())
            .collect();
        self.put(frames::SETTINGS, 0, 0, &payload);
        let more = CONNECTION_WINDOW_BYTES - USUAL_WINDOW_BYTES;
        self.put(frames::WINDOW_UPDATE, 0, 0, &more.to_be_bytes());
    }

    pub fn put(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        frames::put(self.core.out(), kind, flags, stream, payload);
    }

    /// When we began to wait for the first frame or for the rest of a header block, if we are waiting.
    pub fn unfinished_since(&self, started: Instant) -> Option<Instant> {
        if self.began {
            self.block.as_ref().map(|block| block.since)
        } else {
            Some(started)
        }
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

    /// Ignore a frame on a closed stream.
    fn late<'a>(&mut self) -> Result<Step<'a>, Fault> {
        let Some(left) = self.excused_frames.checked_sub(1) else { return self.idle() };
        self.excused_frames = left;
        Ok(Step::Nothing)
    }

    /// Refuse a request for lack of room. The client cannot foresee that, so it must not cost it the connection.
    fn turn_away<'a>(&mut self, stream: u32, why: &'static str) -> Step<'a> {
        self.cut_short(stream, Reason::RefusedStream);
        Step::TurnedAway(why)
    }

    /// Tell a client that has done no wrong to stop sending on a stream.
    pub fn cut_short(&mut self, stream: u32, reason: Reason) {
        self.put(frames::RST_STREAM, 0, stream, &(reason as u32).to_be_bytes());
        self.excused_frames = self.excused_frames.saturating_add(LATE_FRAMES);
    }

    /// Reset a stream for a stream error.
    fn refuse<'a>(&mut self, stream: u32, Fault(reason, text): Fault) -> Result<Step<'a>, Fault> {
        self.put(frames::RST_STREAM, 0, stream, &(reason as u32).to_be_bytes());
        self.forget(stream);
        self.idle()?;
        Ok(Step::Gone { stream, refused: Some(text) })
    }

    /// Reset a stream and drop its unsent data.
    pub fn reset(&mut self, id: u32, reason: Reason) {
        if self.forget(id).is_some() {
            self.put(frames::RST_STREAM, 0, id, &(reason as u32).to_be_bytes());
        }
    }

    /// Schedule a stream for the next `pump`.
    pub fn queue(&mut self, id: u32) {
        let flow = self.streams.get_mut(&id).and_then(|stream| stream.flow.as_mut());
        if let Some(flow) = flow.filter(|flow| !flow.is_queued) {
            flow.is_queued = true;
            self.waiting.push_back(id);
        }
    }

    /// Remove a stream and release its bytes from the totals.
    pub fn forget(&mut self, id: u32) -> Option<Stream> {
        let stream = self.streams.remove(&id)?;
        self.note_arrived(id);
        self.held_bytes -= stream.held_bytes;
        self.unsent_bytes -= stream.flow.as_ref().map_or(0, |flow| flow.unsent_bytes);
        self.established -= usize::from(stream.flow.as_ref().is_some_and(|flow| flow.backlog.is_some()));
        Some(stream)
    }

    /// Attach a reader for the rest of a body. If the connection buffers too much, reset the stream and return false.
    pub fn read_on(&mut self, id: u32, reader: Reader) -> bool {
        let held = reader.held_bytes();
        if let Some(stream) = self.streams.get_mut(&id) {
            let large = reader.awaited_bytes().filter(|bytes| *bytes > NARROW_WINDOW_BYTES as usize);
            if let (Some(bytes), Width::Narrow) = (large, stream.width) {
                stream.width = Width::Waiting;
                self.admission.ask(id, bytes);
            }
            (stream.held_bytes, stream.reader) = (held, Some(reader));
            self.held_bytes += held;
        }
        if held > 0 && self.is_full() {
            self.reset(id, Reason::EnhanceYourCalm);
            return false;
        }
        true
    }

    /// No more of this stream's message is awaited.
    pub fn note_arrived(&mut self, id: u32) {
        self.admission.end(id, self.core.last_read);
    }

    /// Open the receive windows that are due, as far as `admission` allows.
    pub fn admit(&mut self) {
        let is_due = |session: &Self| session.unreturned >= CONNECTION_WINDOW_BYTES / 2;
        if !is_due(self) && self.admission.is_idle() {
            return;
        }
        let now = Instant::now();
        if is_due(self) && self.admission.opens_connection(now) {
            let more = std::mem::take(&mut self.unreturned);
            self.put(frames::WINDOW_UPDATE, 0, 0, &more.to_be_bytes());
        }
        while let Some(id) = self.admission.admit(now) {
            self.widen(id);
        }
        self.admission.settle(is_due(self), now);
        self.seat.usage.waiting.store(self.admission.waiting(), Ordering::Relaxed);
    }

    fn widen(&mut self, id: u32) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.width = Width::Wide;
            self.put(frames::WINDOW_UPDATE, 0, id, &(STREAM_WINDOW_BYTES - NARROW_WINDOW_BYTES).to_be_bytes());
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
        self.responses.set(self.unsent_bytes);
        self.established_charge.set(established - established % CHARGE_STEP_BYTES);
    }

    pub fn is_full(&mut self) -> bool {
        self.account();
        self.seat.is_full()
    }

    pub fn patience(&self, limits: &Limits) -> Option<Instant> {
        limits.patience(self.unsent_bytes, self.last_sent)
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
        if self.unreturned > CONNECTION_WINDOW_BYTES {
            return Err(Fault(Reason::FlowControl, "more data than the connection's window has room for"));
        }
        let Some(stream) = self.streams.get_mut(&frame.stream) else {
            // This is no offence: the client may have sent it before it learned that the stream was closed. A request
            // that came after our GOAWAY gets no reset, so that the client repeats it elsewhere.
            if frame.stream <= self.last_taken {
                self.put(frames::RST_STREAM, 0, frame.stream, &(Reason::StreamClosed as u32).to_be_bytes());
            }
            return if data.len() < UPLOAD_BYTES_MIN { self.late() } else { Ok(Step::Nothing) };
        };
        if !stream.is_read {
            return self.refuse(frame.stream, Fault(Reason::StreamClosed, "data behind the end of a request"));
        }
        let Some(window) = stream.window.checked_sub(length) else {
            return self.refuse(frame.stream, Fault(Reason::FlowControl, "more data than the window has room for"));
        };
        stream.window = window;
        let ended = frame.has(END_STREAM);
        if !stream.expects(data.len(), ended) {
            return self.refuse(frame.stream, WRONG_LENGTH);
        }
        stream.is_read = !ended;
        let reader = stream.reader.take();
        self.held_bytes -= std::mem::take(&mut stream.held_bytes);
        if length == 0 && !ended {
            self.idle()?;
        } else {
            self.idle_frames.earn(1);
        }
        if !ended {
            // Padding counts against the window too, and no reader ever sees it.
            let later = if reader.as_ref().is_some_and(Reader::returns) { data.len() } else { 0 };
            self.give_back(frame.stream, frame.payload.len() - later);
        }
        Ok(Step::Body { stream: frame.stream, reader, data, ended })
    }

    /// Return consumed bytes to a stream's receive window.
    pub fn give_back(&mut self, id: u32, bytes: usize) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.is_read) else { return };
        stream.unreturned += u32::try_from(bytes).expect("no more than the window");
        if stream.width == Width::Narrow && stream.unreturned > NARROW_WINDOW_BYTES / 4 * 3 {
            self.widen(id);
        } else if stream.unreturned >= STREAM_WINDOW_BYTES / 2 {
            let more = std::mem::take(&mut stream.unreturned);
            stream.window += more;
            self.put(frames::WINDOW_UPDATE, 0, id, &more.to_be_bytes());
        }
    }

    fn headers<'a>(&mut self, frame: &Frame<'a>, head: &mut Head) -> Result<Step<'a>, Fault> {
        if frame.stream % 2 == 0 {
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
            self.held_bytes -= std::mem::take(&mut stream.held_bytes);
            return Ok(Step::Body { stream: id, reader: stream.reader.take(), data: &[], ended });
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
        if self.is_full() || self.seat.is_crowded() {
            return Ok(self.turn_away(id, "requests that hold too much memory"));
        }
        if !head.is_too_large() && !head.is_request() {
            return self.refuse(id, Fault(Reason::Protocol, "a malformed request"));
        }
        self.idle_frames.earn(1);
        let stream = Stream {
            reader: None,
            is_read: !ended,
            window: STREAM_WINDOW_BYTES,
            unreturned: 0,
            width: self.first_width,
            held_bytes: 0,
            expected_bytes: None,
            began: self.core.last_read,
            credit: 0,
            is_answered: false,
            is_bodiless: head.method == b"HEAD",
            flow: None,
        };
        self.streams.insert(id, stream);
        Ok(Step::Request { stream: id, ended })
    }

    fn reset_by_client<'a>(&mut self, frame: &Frame<'a>) -> Result<Step<'a>, Fault> {
        frame.number()?;
        self.is_known(frame.stream)?;
        let now = self.core.last_read;
        let Some(stream) = self.forget(frame.stream) else { return self.late() };
        let is_hasty = !stream.is_answered && now.saturating_duration_since(stream.began) < HASTE;
        if is_hasty && !self.hasty_resets.spend(now) {
            return Err(Fault(Reason::EnhanceYourCalm, "too many requests taken back at once"));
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
        if frame.payload.len() % 6 != 0 || frame.has(ACK) && !frame.payload.is_empty() {
            return Err(Fault(Reason::FrameSize, "SETTINGS"));
        }
        if frame.has(ACK) {
            return Ok(());
        }
        let window_before = self.initial_window;
        for entry in frame.payload.chunks_exact(6) {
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
