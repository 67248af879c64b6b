//! Tracks the calls being served and applies Python's commands to them. Outgoing requests are in `dials`.
//!
//! Rules that hold here:
//! * A call has one id for its whole life (see `ids`); a stale id finds nothing, so late commands are
//!   dropped without harm.
//! * A call Python knows of ends exactly once: by Python's own reply or finish, or by one CANCEL event.
//! * Everything here runs on the wire's thread and never blocks.

pub mod connection;
mod deadlines;
pub mod inflow;
mod last_resort;
pub mod methods;
pub mod outflow;

use std::cell::{Cell, RefCell, RefMut};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
use slab::Slab;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use crate::grpc::{self, MESSAGE_HEADER_BYTES, Status};
use crate::server::accounting::counts::Counts;
use crate::server::accounting::limits::Limits;
use crate::server::accounting::refusals::Refusals;
use crate::server::accounting::seats::{Charge, Seats};
use crate::server::accounting::usage::Portion;
use crate::server::clock;
use crate::server::handover::backlog::Backlog;
use crate::server::handover::body::{Body, SEND_MESSAGE_BYTES_MAX, message_header};
use crate::server::handover::ids::{served_id, slot_of};
use crate::server::handover::lanes::Lane;
use crate::server::handover::meta::{Description, Slot};
use crate::server::handover::panics;
use crate::server::handover::queues::{CANCEL, Event, HALF_CLOSE, MESSAGE, Payload, Queues};
use crate::server::http2::flow::End;
use crate::server::http2::frames::Reason;
use connection::Connection;
use deadlines::Deadlines;
use inflow::{Ahead, Inflow, Source};
use methods::Methods;
use outflow::Answer;

/// How often a shutdown checks whether any client still waits for a response.
const SETTLE_INTERVAL: Duration = Duration::from_millis(10);
const WRONG_SIZE: &str = "internal error: the reply does not have its announced size";

/// Where the answer of a call goes.
pub enum Sink {
    /// HTTP/2, nothing sent yet.
    H2,
    H2Open,
    /// HTTP/1.1, nothing sent yet.
    H1(tokio::sync::oneshot::Sender<Answer>),
    H1Open(outflow::SharedOut),
}

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Grpc,
    Http,
}

struct Call {
    id: u64,
    kind: Kind,
    method: u32,
    began: Instant,
    timeout: Option<Duration>,
    connection: Rc<Connection>,
    stream_id: u32,
    backlog: Option<Arc<Backlog>>,
    sink: Option<Sink>,
    reader: Option<AbortHandle>,
    /// Set if the request body is streamed.
    ahead: Option<Rc<Ahead>>,
    is_unary: bool,
    /// The client has finished sending. Always true for a unary call.
    read_to_end: bool,
    /// For what Python may keep of the request until it answers.
    charge: Option<Charge>,
    /// The same, for a unary call.
    request: Option<Portion>,
    /// Of a reply or a message in parts: the bytes that Python has yet to send.
    owed_bytes: Option<usize>,
    description: Option<Arc<Description>>,
}

impl Drop for Call {
    /// A panic drops the call that was being answered. Its client must not wait for ever.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.connection.abort(self.stream_id);
        }
    }
}

impl Call {
    /// The answer has begun, and goes on as a stream.
    fn establish(&mut self, sink: Sink) {
        (self.sink, self.request) = (Some(sink), None);
        if let Some(description) = self.description.take() {
            description.establish();
        }
    }

    fn took(&self) -> Duration {
        clock::now().saturating_duration_since(self.began)
    }
}

/// The arguments of `Wire::open`.
pub struct NewCall {
    pub kind: Kind,
    pub method: u32,
    /// False for a gRPC method in which either side streams.
    pub is_unary: bool,
    pub began: Instant,
    pub timeout: Option<Duration>,
    pub connection: Rc<Connection>,
    pub stream_id: u32,
    pub backlog: Option<Arc<Backlog>>,
    pub sink: Sink,
    /// The metadata, if the answer may be a stream.
    pub description: Option<Arc<Description>>,
}

impl NewCall {
    pub fn plain(connection: Rc<Connection>, stream_id: u32, backlog: Arc<Backlog>, sink: Sink, meta: &Slot) -> Self {
        let (kind, backlog, began) = (Kind::Http, Some(backlog), clock::now());
        let description = Some(meta.description.clone());
        Self {
            kind,
            method: 0,
            is_unary: true,
            began,
            timeout: None,
            connection,
            stream_id,
            backlog,
            sink,
            description,
        }
    }
}

/// The state of one lane's thread.
pub struct Wire {
    pub lanes: Arc<[Lane]>,
    lane: usize,
    pub queues: Arc<Queues>,
    pub limits: Limits,
    pub methods: Methods,
    pub counts: Arc<Counts>,
    pub refusals: Arc<Refusals>,
    /// The paths of plain HTTP requests whose bodies are streamed to Python.
    pub streamed_paths: Vec<String>,
    deadlines: Deadlines,
    pub seats: Arc<Seats>,
    calls: RefCell<Slab<Call>>,
    generation: Cell<u64>,
    waiting: RefCell<Vec<Waker>>,
    connections: RefCell<Slab<Rc<Connection>>>,
    stopping: Cell<bool>,
}

impl Wire {
    pub fn new(
        lanes: Arc<[Lane]>,
        lane: usize,
        limits: Limits,
        methods: Methods,
        refusals: Arc<Refusals>,
        seats: Arc<Seats>,
        streamed_paths: Vec<String>,
    ) -> Rc<Self> {
        Rc::new(Self {
            queues: lanes[lane].queues.clone(),
            counts: lanes[lane].counts.clone(),
            lanes,
            lane,
            limits,
            methods,
            refusals,
            streamed_paths,
            deadlines: Deadlines::default(),
            seats,
            calls: RefCell::default(),
            generation: Cell::new(0),
            waiting: RefCell::default(),
            connections: RefCell::default(),
            stopping: Cell::new(false),
        })
    }

    // Connections.

    pub fn enter(self: &Rc<Self>, connection: &Rc<Connection>) -> Presence {
        self.queues.connections.fetch_add(1, Ordering::Relaxed);
        if self.stopping.get() {
            connection.stop();
        }
        let key = self.connections.borrow_mut().insert(connection.clone());
        Presence { wire: self.clone(), key }
    }

    fn leave(&self, key: usize) {
        let connection = self.connections.borrow_mut().remove(key);
        for call in connection.calls() {
            self.cancel(call);
        }
        self.queues.connections.fetch_sub(1, Ordering::Relaxed);
        // The shutdown may be waiting for the last one.
        self.queues.pump.wake();
    }

    /// Begin a graceful shutdown of every connection, and set `is_settled` once only streams remain.
    pub async fn settle(self: Rc<Self>) {
        self.say_goodbye();
        while !self.is_settled() {
            sleep(SETTLE_INTERVAL).await;
        }
        self.queues.is_settled.store(true, Ordering::Relaxed);
    }

    fn is_settled(&self) -> bool {
        let goes_on = |call: &Call| matches!(call.sink, Some(Sink::H1Open(_) | Sink::H2Open));
        let is_waited_for = |call: &Call| call.is_unary && !goes_on(call) || call.owed_bytes.is_some();
        !self.calls.borrow().iter().any(|(_, call)| is_waited_for(call))
            && self.connections.borrow().iter().all(|(_, connection)| connection.is_settled())
    }

    /// Begin a graceful shutdown of every connection, including future ones.
    pub fn say_goodbye(&self) {
        self.stopping.set(true);
        for (_, connection) in self.connections.borrow().iter() {
            connection.stop();
        }
    }

    /// Begin a graceful shutdown of a call's connection, once that is `age` old.
    pub fn ask_to_reconnect(&self, id: u64, age: Duration) {
        if let Some(call) = self.find(id) {
            call.connection.limit_age(age);
        }
    }

    /// Begin a graceful shutdown of every present HTTP/2 connection.
    pub fn ask_all_to_reconnect(&self) {
        for (_, connection) in self.connections.borrow().iter() {
            connection.limit_age(Duration::ZERO);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.connections.borrow().is_empty()
    }

    // Back-pressure.

    /// Whether events may be added; if not, the waker is called once there is room.
    pub fn has_room(&self, waker: &Waker) -> bool {
        if self.queues.has_room() {
            return true;
        }
        self.waiting.borrow_mut().push(waker.clone());
        false
    }

    /// Wait until events may be added.
    pub async fn room(&self) {
        poll_fn(|cx| if self.has_room(cx.waker()) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    pub fn wake_waiting(&self) {
        if !self.waiting.borrow().is_empty() && self.queues.has_room() {
            for waker in self.waiting.take() {
                waker.wake();
            }
        }
    }

    // Calls.

    pub fn open(&self, call: NewCall) -> u64 {
        let generation = self.generation.get() + 1;
        self.generation.set(generation);
        let mut calls = self.calls.borrow_mut();
        let entry = calls.vacant_entry();
        let id = served_id(generation, entry.key(), self.lane);
        let NewCall { kind, method, is_unary, began, timeout, connection, stream_id, backlog, sink, description } =
            call;
        if let Some(timeout) = timeout {
            self.deadlines.note(began, timeout);
        }
        connection.add_call(stream_id, id);
        entry.insert(Call {
            id,
            kind,
            method,
            began,
            timeout,
            connection,
            stream_id,
            backlog,
            sink: Some(sink),
            reader: None,
            ahead: None,
            is_unary,
            read_to_end: is_unary,
            charge: None,
            request: None,
            owed_bytes: None,
            description,
        });
        id
    }

    /// Charge bytes that Python may keep until it answers this call. A stream that has an answer is charged no more.
    pub fn charge(&self, id: u64, bytes: usize) {
        if let Some(mut call) = self.find(id).filter(|call| !matches!(call.sink, Some(Sink::H2Open))) {
            let seat = call.connection.seat.clone();
            call.charge.get_or_insert_with(|| Charge::new(&seat, 0)).add(bytes);
            if call.is_unary {
                call.request = Some(Portion::new(seat.usage.requests.of_size(bytes), bytes));
            }
        }
    }

    /// Whether this request's body is streamed to Python. GET is excluded: it has no body and may ask for an upgrade.
    pub fn streams_body(&self, head: &Parts) -> bool {
        head.method != Method::GET && self.streamed_paths.iter().any(|path| path == head.uri.path())
    }

    /// Start streaming a request's body to Python.
    pub fn receive<S: Source + 'static>(self: &Rc<Self>, id: u64, body: S) {
        let Some(mut call) = self.find(id) else { return };
        let (wire, ahead) = (self.clone(), Rc::new(Ahead::new(Charge::new(&call.connection.seat, 0))));
        call.ahead = Some(ahead.clone());
        let reader = tokio::task::spawn_local(async move {
            if panics::contain_future(&wire.queues, pin!(forward_body(&wire, id, body, &ahead))).await.is_none() {
                wire.abort(id);
            }
        });
        call.reader = Some(reader.abort_handle());
    }

    /// The open call with this ID. The whole table stays borrowed until the result is dropped.
    fn find(&self, id: u64) -> Option<RefMut<'_, Call>> {
        let calls = self.calls.borrow_mut();
        RefMut::filter_map(calls, |calls| calls.get_mut(slot_of(id)).filter(|call| call.id == id)).ok()
    }

    /// Remove an open call and stop reading its body.
    fn take(&self, id: u64) -> Option<Call> {
        self.find(id)?;
        let call = self.calls.borrow_mut().remove(slot_of(id));
        call.connection.remove_call(call.stream_id);
        if call.ahead.as_ref().is_some_and(|ahead| !ahead.is_over()) {
            call.connection.unread.set(true);
        }
        if let Some(reader) = &call.reader {
            reader.abort();
        }
        Some(call)
    }

    /// Count a gRPC call that is over.
    fn count_end(&self, call: &Call, code: u32) {
        if call.kind == Kind::Grpc {
            if !call.read_to_end {
                self.counts.read_to_end(call.method);
            }
            self.counts.ended(call.method, code, call.took());
        }
    }

    /// Cancel a call whose client has reset it or disconnected.
    pub fn cancel(&self, id: u64) {
        if let Some(call) = self.take(id) {
            if let Some(backlog) = &call.backlog {
                backlog.kill();
            }
            let late = call.timeout.is_some_and(|timeout| call.took() >= timeout);
            self.count_end(&call, if late { grpc::DEADLINE_EXCEEDED } else { grpc::CANCELLED });
            self.tell_end(CANCEL, id, Payload::None);
        }
    }

    /// Record that the client has finished sending on a stream.
    pub fn half_close(&self, id: u64) {
        if let Some(mut call) = self.find(id) {
            call.read_to_end = true;
            if call.kind == Kind::Grpc {
                self.counts.read_to_end(call.method);
            }
        }
        self.tell(HALF_CLOSE, id, Payload::None);
    }

    pub fn tell(&self, kind: u8, call: u64, payload: Payload) {
        self.queues.push(Event::more(kind, call, payload));
    }

    /// Queue the last event of a call.
    pub fn tell_end(&self, kind: u8, call: u64, payload: Payload) {
        self.queues.push(Event { ends: true, ..Event::more(kind, call, payload) });
    }

    /// End a call with an error that the wire detected. Python gets a CANCEL event.
    pub fn refuse(self: &Rc<Self>, id: u64, status: Status) {
        if let Some(mut call) = self.take(id) {
            if let Some(backlog) = &call.backlog {
                backlog.kill();
            }
            self.tell_end(CANCEL, id, Payload::None);
            self.count_end(&call, status.code);
            if let Some(sink) = call.sink.take() {
                self.finish_sink(&call, sink, status);
            }
        }
    }

    /// End a call whose work has panicked.
    pub fn abort(&self, id: u64) {
        let place = self.find(id).map(|call| (call.connection.clone(), call.stream_id));
        if let Some((connection, stream)) = place {
            self.cancel(id);
            connection.abort(stream);
        }
    }

    /// End calls whose deadline has passed, even if their clients do not cancel them.
    pub async fn end_late_calls(self: Rc<Self>) {
        loop {
            self.deadlines.next().await;
            let now = clock::now();
            let (mut late, mut left) = (Vec::new(), Vec::new());
            for (_, call) in self.calls.borrow().iter() {
                match call.timeout.and_then(|timeout| call.began.checked_add(timeout)) {
                    Some(deadline) if deadline <= now => late.push(call.id),
                    deadline => left.extend(deadline),
                }
            }
            self.deadlines.set(left.into_iter().min());
            for call in late {
                let status = Status::new(grpc::DEADLINE_EXCEEDED, grpc::TOO_LATE);
                panics::contain(&self.queues, || self.refuse(call, status));
            }
        }
    }

    // Commands.

    pub fn reply(self: &Rc<Self>, id: u64, body: Body) {
        let Some(mut call) = self.take(id) else { return };
        if call.kind == Kind::Grpc {
            self.counts.sent(call.method, body.len() - MESSAGE_HEADER_BYTES);
        }
        self.count_end(&call, grpc::OK);
        let size = body.len() - MESSAGE_HEADER_BYTES;
        let status = match call.sink {
            Some(Sink::H2) if call.kind == Kind::Grpc && size <= SEND_MESSAGE_BYTES_MAX => {
                return call.connection.answer(|session| session.reply(call.stream_id, body, &self.queues));
            }
            Some(Sink::H2) if call.kind == Kind::Grpc => {
                let text =
                    format!("grpc: trying to send message larger than max ({size} vs. {SEND_MESSAGE_BYTES_MAX})");
                Status::new(grpc::RESOURCE_EXHAUSTED, text)
            }
            _ => Status::new(grpc::INTERNAL, "internal error: this call is not unary"),
        };
        if let Some(sink) = call.sink.take() {
            self.finish_sink(&call, sink, status);
        }
    }

    /// Begin the reply to a unary call with the header of its message. `send` adds the parts.
    pub fn reply_in_parts(&self, id: u64, bytes: u32, backlog: Arc<Backlog>) {
        let Some(mut call) = self.find(id) else { return };
        self.counts.sent(call.method, bytes as usize);
        (call.backlog, call.owed_bytes) = (Some(backlog.clone()), Some(bytes as usize));
        call.establish(Sink::H2Open);
        let (connection, stream_id) = (call.connection.clone(), call.stream_id);
        drop(call);
        let header = Body::Joined(Bytes::copy_from_slice(&message_header(bytes as usize)));
        connection.answer(|session| {
            session.open(stream_id, id, backlog);
            session.push(stream_id, header, &self.queues);
        });
    }

    /// Begin a message of a stream that has had one before. `send` adds the parts.
    pub fn message_in_parts(self: &Rc<Self>, id: u64, bytes: u32) {
        let Some(mut call) = self.find(id) else { return };
        if call.owed_bytes.is_some() || !matches!(call.sink, Some(Sink::H2Open)) {
            drop(call);
            return self.refuse(id, Status::new(grpc::INTERNAL, "internal error: a message in parts cannot begin now"));
        }
        self.counts.sent(call.method, bytes as usize);
        call.owed_bytes = Some(MESSAGE_HEADER_BYTES + bytes as usize);
        drop(call);
        self.send(id, Body::Joined(Bytes::copy_from_slice(&message_header(bytes as usize))));
    }

    pub fn finish(self: &Rc<Self>, id: u64, mut code: u32, mut message: String) {
        let Some(mut call) = self.take(id) else { return };
        self.limits.trip(message.as_bytes());
        if code == grpc::OK && call.owed_bytes.is_some_and(|owed| owed > 0) {
            (code, message) = (grpc::INTERNAL, WRONG_SIZE.into());
        }
        self.count_end(&call, code);
        if let Some(sink) = call.sink.take() {
            self.finish_sink(&call, sink, Status { code, message });
        }
    }

    fn finish_sink(self: &Rc<Self>, call: &Call, sink: Sink, status: Status) {
        let ended_well = status.code == 0;
        let is_half_sent = call.owed_bytes.is_some_and(|owed| owed > 0);
        match (sink, call.kind) {
            (Sink::H2, Kind::Grpc) => {
                call.connection.answer(|session| session.fail(call.stream_id, StatusCode::OK, &status));
            }
            (Sink::H2, Kind::Http) => {
                let (status, headers, body) = outflow::failure(&status.message);
                call.connection.answer(|session| session.answer(call.stream_id, status, headers, body, &self.queues));
            }
            // grpc-go would report trailers after half a message as an internal error. Its own server resets too.
            (Sink::H2Open, _) if is_half_sent && status.code == grpc::DEADLINE_EXCEEDED => {
                call.connection.answer(|session| session.reset(call.stream_id, Reason::Cancel));
            }
            // As after the last resort, its client sees Unavailable, and resumes a watch.
            (Sink::H2Open, _) if is_half_sent && !call.is_unary => {
                call.connection.answer(|session| session.reset(call.stream_id, Reason::RefusedStream));
            }
            (Sink::H2Open, kind) => {
                let end = match kind {
                    Kind::Grpc => End::Status(status),
                    Kind::Http if ended_well => End::Data,
                    Kind::Http => End::Reset,
                };
                call.connection.answer(|session| session.end(call.stream_id, end, &self.queues));
            }
            (Sink::H1(respond), _) => {
                let (status, headers, body) = outflow::failure(&status.message);
                // Sending fails only if the client has disconnected.
                let _ = respond.send(Answer::new(status, headers, outflow::whole(body)));
            }
            (Sink::H1Open(out), _) => outflow::end(&out, ended_well),
        }
    }

    /// Abort a call without an event: close its connection, or reset its HTTP/2 stream.
    pub fn hang_up(&self, id: u64) {
        let Some(mut call) = self.take(id) else { return };
        if let Some(backlog) = &call.backlog {
            backlog.kill();
        }
        self.count_end(&call, grpc::CANCELLED);
        match call.sink.take() {
            Some(Sink::H2 | Sink::H2Open) => {
                call.connection.answer(|session| session.reset(call.stream_id, Reason::Cancel));
            }
            Some(Sink::H1(_) | Sink::H1Open(_)) | None => call.connection.hang_up(),
        }
    }

    pub fn consumed(&self, id: u64, bytes: usize, kept: usize) {
        if let Some(call) = self.find(id)
            && let Some(ahead) = &call.ahead
        {
            ahead.consumed(bytes, kept);
        }
    }

    /// Send the next message or body part. A gRPC stream sends its headers with its first message.
    pub fn send(self: &Rc<Self>, id: u64, body: Body) {
        let Some(mut call) = self.find(id) else { return };
        if let Some(owed) = call.owed_bytes {
            let Some(left) = owed.checked_sub(body.len()) else {
                call.owed_bytes = None;
                drop(call);
                return self.refuse(id, Status::new(grpc::INTERNAL, WRONG_SIZE));
            };
            call.owed_bytes = (left > 0 || call.is_unary).then_some(left);
        } else if call.kind == Kind::Grpc {
            self.counts.sent(call.method, body.len() - MESSAGE_HEADER_BYTES);
        }
        let (connection, stream_id) = (call.connection.clone(), call.stream_id);
        match &call.sink {
            Some(Sink::H2) if call.kind == Kind::Grpc => {
                let Some(backlog) = call.backlog.clone() else {
                    drop(call);
                    return self.finish(id, grpc::INTERNAL, "internal error: this call is not a stream".into());
                };
                call.charge = None;
                call.establish(Sink::H2Open);
                drop(call);
                connection.answer(|session| {
                    session.open(stream_id, id, backlog);
                    session.push(stream_id, body, &self.queues);
                });
            }
            Some(Sink::H2Open) => {
                drop(call);
                connection.answer(|session| session.push(stream_id, body, &self.queues));
            }
            Some(Sink::H1Open(out)) => outflow::push(out, body),
            // A plain call is answered by http_reply first.
            Some(Sink::H1(_) | Sink::H2) | None => {}
        }
    }

    pub fn http_reply(self: &Rc<Self>, id: u64, status: StatusCode, headers: HeaderMap, body: Body, end: bool) {
        if end {
            let Some(mut call) = self.take(id) else { return };
            return match call.sink.take() {
                Some(Sink::H2) => {
                    call.connection
                        .answer(|session| session.answer(call.stream_id, status, headers, body, &self.queues));
                }
                Some(Sink::H1(respond)) => drop(respond.send(Answer::new(status, headers, outflow::whole(body)))),
                Some(Sink::H2Open | Sink::H1Open(_)) | None => {}
            };
        }
        let Some(mut call) = self.find(id) else { return };
        let (Some(sink), Some(backlog)) = (call.sink.take(), call.backlog.clone()) else { return };
        match sink {
            Sink::H1(respond) => {
                let (out, mut streamed) = outflow::stream(&self.queues, id, backlog);
                streamed.is_sent_when_copied = self.limits.response_bytes > 0;
                // The cancel finds nothing if Python has ended the response itself.
                let wire = self.clone();
                streamed.on_drop = Some(Box::new(move || wire.cancel(id)));
                call.establish(Sink::H1Open(out.clone()));
                drop(call);
                outflow::push(&out, body);
                // If the client is gone, dropping the body cancels the call.
                let answer = if status == StatusCode::SWITCHING_PROTOCOLS {
                    let body = outflow::whole(Body::Joined(Bytes::new()));
                    Answer { upgrade: Some(streamed), ..Answer::new(status, headers, body) }
                } else {
                    Answer::new(status, headers, streamed)
                };
                let _ = respond.send(answer);
            }
            Sink::H2 => {
                let (connection, stream_id) = (call.connection.clone(), call.stream_id);
                call.establish(Sink::H2Open);
                drop(call);
                connection.answer(|session| {
                    session.open_plain(stream_id, status, &headers, id, backlog);
                    session.push(stream_id, body, &self.queues);
                });
            }
            open @ (Sink::H1Open(_) | Sink::H2Open) => call.sink = Some(open),
        }
    }
}

/// Keeps a connection registered with the wire. Dropping it cancels the connection's calls.
pub struct Presence {
    wire: Rc<Wire>,
    key: usize,
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.wire.leave(self.key);
    }
}

/// Forward a request's body to Python until it ends.
async fn forward_body<S: Source>(wire: &Wire, call: u64, body: S, ahead: &Ahead) {
    let mut inflow = Inflow::new(body);
    loop {
        poll_fn(|cx| ahead.poll_room(cx)).await;
        wire.room().await;
        let end = match inflow.next().await {
            Ok(Some(data)) => {
                ahead.add(data.len());
                wire.tell(MESSAGE, call, Payload::Bytes(data));
                continue;
            }
            Ok(None) => Wire::half_close,
            Err(_) => Wire::cancel,
        };
        ahead.end();
        return end(wire, call);
    }
}
