//! `Server`, Python's interface to the wire, which serves incoming requests and sends outgoing ones.
//!
//! The wire runs on its own threads (`lanes`). The methods here run on the loop's thread: they exchange events and
//! commands through the `Queues`, and keep just enough state to return at once.
//!
//! The parts form layers. Each uses only those before it: `accounting`, `transport`, `handover`, `http2`, `calls`, and
//! then `incoming` and `outgoing`. `thread` runs them on a lane.

mod accounting;
mod calls;
mod clock;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod handover;
mod http2;
mod incoming;
mod known;
mod outgoing;
mod thread;
mod transport;

pub use accounting::limits::Limits;
pub use handover::lanes::usable_cores;
pub use handover::meta::{HttpRequest, HttpResponse, Meta};
pub use handover::queues::{
    CANCEL, FAILED, HALF_CLOSE, HTTP, MESSAGE, OPEN, PANICKED, REJECTED, RESPONSE, UNARY, WRITABLE,
};
pub use transport::tls::Tls;
pub use transport::tls::revocation_file::check_revocation_file;

use std::net::IpAddr;
use std::os::fd::{FromRawFd, OwnedFd};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode, Uri};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple};

use crate::dial::{ClientTls, Proxies, Target};
use crate::grpc::{self, MESSAGE_HEADER_BYTES};
use crate::wake::Wake;
use accounting::counts::{self, Counts};
use accounting::limits;
use accounting::refusals::Refusals;
use accounting::seats::Seats;
use accounting::usage::SMALL_BYTES;
use calls::methods::Methods;
use handover::backlog::Backlog;
use handover::body::{Body, SEND_MESSAGE_BYTES_MAX};
use handover::commands::{Command, Dial, Route};
use handover::ids::{LANES_MAX, is_dialled};
use handover::lanes::{Lane, Lanes};
use handover::meta::Slot;
use handover::queues::{Event, Payload, Queues};
use incoming::requests::header_map;
use known::{Known, KnownCalls, Slow, SlowClock};
use transport::door::{Door, Serves, SocketFile};

#[pyclass(frozen, module = "pyetcd._native")]
pub struct Server {
    lanes: Lanes,
    known: Mutex<KnownCalls>,
    limits: Limits,
    refusals: Arc<Refusals>,
    seats: Arc<Seats>,
    /// Unary calls that take longer are reported to Python.
    slow: Option<Duration>,
    /// The source address of outgoing connections. If None, the system chooses.
    local: Option<IpAddr>,
    proxies: Proxies,
}

impl Server {
    fn known(&self) -> MutexGuard<'_, KnownCalls> {
        // A panic leaves the table whole, and must not fail every later call.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Append an event to `told`, unless it is obsolete.
    fn hear<'py>(
        &self,
        py: Python<'py>,
        mut event: Event,
        known: &mut KnownCalls,
        told: &mut Vec<Bound<'py, PyTuple>>,
    ) -> PyResult<()> {
        let (kind, id, arrived, backlog) = (event.kind, event.call, event.arrived, event.backlog.clone());
        let begins = matches!(kind, UNARY | OPEN | HTTP);
        // Skip a call whose deadline has passed. The wire is about to end it.
        let is_late = begins
            && event.timeout_seconds.zip(arrived).is_some_and(|(most, since)| since.elapsed().as_secs_f64() >= most);
        // Skip events of calls that Python has finished or never received.
        let is_news = begins && !is_late
            || matches!(kind, REJECTED | PANICKED)
            || if event.ends { known.leave(id).is_some() } else { known.find(id).is_some() };
        if !is_news {
            return Ok(());
        }
        let meta = event.meta.take();
        told.push(event_tuple(py, event, meta.as_deref())?);
        if begins {
            let kept = told.last().filter(|_| kind == UNARY && self.slow.is_some());
            let event = kept.map(|tuple| tuple.clone().into_any().unbind());
            known.enter(Known { id, backlog, plain: kind == HTTP, arrived, event, meta });
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        Python::attach(|py| py.detach(|| self.lanes.stop(Duration::ZERO)));
    }
}

#[pymethods]
impl Server {
    #[new]
    #[pyo3(signature = (
        wake,
        methods,
        limits,
        *,
        slow_seconds = 0.0,
        duration_bounds = vec![],
        caller_header = String::new(),
        streamed_paths = vec![],
        local_address = None,
        threads = 1,
    ))]
    #[allow(clippy::too_many_arguments)]
    fn new(
        wake: &Wake,
        methods: Vec<(String, bool)>,
        limits: &Limits,
        slow_seconds: f64,
        duration_bounds: Vec<f64>,
        caller_header: String,
        streamed_paths: Vec<String>,
        local_address: Option<&str>,
        threads: usize,
    ) -> PyResult<Self> {
        let local = local_address.map(str::parse).transpose();
        let local = local.map_err(|_| bad("local_address", local_address.unwrap_or_default()))?;
        if !(1..=LANES_MAX).contains(&threads) {
            return Err(PyValueError::new_err(format!("threads must be between 1 and {LANES_MAX}")));
        }
        let bounds = counts::bounds(duration_bounds)?;
        let slow = limits::optional("slow_seconds", slow_seconds)?;
        let (refusals, seats) = (Arc::<Refusals>::default(), Seats::new(limits));
        let lane = |_| {
            let counts = Counts::new(methods.len(), bounds.clone(), caller_header.clone());
            Lane::new(Queues::new(wake.bell.clone(), limits), counts)
        };
        let lanes = Lanes::start((0..threads).map(lane).collect(), |lanes, number| {
            let methods = Methods::new(methods.clone());
            thread::spawn(
                lanes,
                number,
                limits.clone(),
                methods,
                refusals.clone(),
                seats.clone(),
                streamed_paths.clone(),
            )
        })?;
        let proxies = Proxies::from_environment();
        Ok(Self { lanes, known: Mutex::default(), limits: limits.clone(), refusals, seats, slow, local, proxies })
    }

    /// Bytes of gRPC messages received and sent, without their framing.
    fn message_bytes(&self) -> (u64, u64) {
        counts::bytes(&self.lanes.counts())
    }

    /// The calls of each method; the stub names the fields.
    fn call_counts<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        counts::methods(&self.lanes.counts()).into_iter().map(|totals| totals.into_tuple(py)).collect()
    }

    /// The unary calls and streams started, by the value of the caller header.
    fn caller_counts(&self) -> Vec<(String, u64, u64)> {
        counts::callers(&self.lanes.counts())
    }

    /// The wire's own refusals: reason, count and the latest client's address.
    fn refusals(&self) -> Vec<(String, u64, String)> {
        self.refusals.rows()
    }

    /// The same for the waits that it has imposed.
    fn waits(&self) -> Vec<(String, u64, String)> {
        self.seats.waits.rows()
    }

    /// For how long the client of a stream has taken none of its unsent bytes.
    fn stalled_seconds(&self, call: u64) -> f64 {
        let known = self.known();
        let backlog = known.find(call).and_then(|known| known.backlog.as_ref());
        backlog.map_or(f64::INFINITY, |backlog| backlog.stalled().as_secs_f64())
    }

    /// The bytes of requests in progress, and of unsent responses.
    fn held_bytes(&self) -> (usize, usize) {
        self.seats.totals.bytes()
    }

    /// The bytes of the responses that the connection of this call has not taken yet.
    #[allow(clippy::unused_self, reason = "the simulator replaces the server, and not the metadata")]
    #[pyo3(signature = (meta, only_small = false))]
    fn unsent_bytes(&self, meta: &Meta, only_small: bool) -> usize {
        let gauges = meta.seat().map(|seat| &seat.usage.responses);
        gauges.map_or(0, |gauges| if only_small { gauges.small.own() } else { gauges.own() })
    }

    /// The connections that hold most; the stub names the fields.
    fn heaviest<'py>(&self, py: Python<'py>, most: usize) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        self.seats.heaviest(most).into_iter().map(|stats| stats.into_tuple(py)).collect()
    }

    /// The names in the certificates of open connections, each with its earliest end.
    fn certificates(&self) -> Vec<(String, i64)> {
        self.seats.certificates()
    }

    /// Take over a socket that listens.
    #[pyo3(signature = (descriptor, tls = None, also_plain = false, grpc = true, http = true, removes_file = false))]
    fn listen(
        &self,
        descriptor: i32,
        tls: Option<&Bound<'_, Tls>>,
        also_plain: bool,
        grpc: bool,
        http: bool,
        removes_file: bool,
    ) -> PyResult<()> {
        if descriptor < 0 {
            return Err(PyValueError::new_err("a descriptor is not negative"));
        }
        // SAFETY: the caller gives the descriptor away.
        let socket = socket2::Socket::from(unsafe { OwnedFd::from_raw_fd(descriptor) });
        socket.set_nonblocking(true)?;
        let address = socket.local_addr()?;
        let file = address.as_pathname().filter(|_| removes_file).and_then(SocketFile::at);
        let unix = address.is_unix();
        let tls = tls.map(|tls| tls.get().current.clone());
        self.lanes.command(Command::Open(Door { socket, unix, file, tls, also_plain, serves: Serves { grpc, http } }));
        Ok(())
    }

    /// Up to `max_events` of `(kind, call, method, payload, meta)`. A shorter list means that the queue is empty.
    fn drain<'py>(&self, py: Python<'py>, max_events: usize) -> PyResult<Bound<'py, PyList>> {
        let mut known = self.known();
        let mut tuples = Vec::new();
        for queues in self.lanes.queues_in_turn() {
            while tuples.len() < max_events {
                let events = queues.drain(max_events - tuples.len());
                if events.is_empty() {
                    break;
                }
                tuples.reserve(events.len());
                for event in events {
                    self.hear(py, event, &mut known, &mut tuples)?;
                }
            }
        }
        PyList::new(py, tuples)
    }

    /// Finish unary calls with OK and this message. Dead calls are skipped. Returns which of them were slow.
    /// An invalid body fails its call, and its error is raised once the others have left.
    fn reply_many(&self, replies: &Bound<'_, PyAny>) -> PyResult<Vec<Slow>> {
        let mut commands = Vec::new();
        let mut clock = SlowClock::new(self.slow);
        let mut known = self.known();
        let mut invalid = None;
        let visited = each(replies, |pair| {
            let (call, body) = pair_of(pair)?;
            if let Some(known) = known.leave(call) {
                commands.push(match Body::message(&body) {
                    Ok(body) => Command::Reply { call, body: known.reply(body) },
                    Err(error) => {
                        invalid = Some(error);
                        Command::Finish { call, code: grpc::INTERNAL, message: "internal error: no message".into() }
                    }
                });
                clock.look(known);
            }
            clock.at += 1;
            Ok(())
        });
        drop(known);
        self.lanes.command_many(commands);
        visited.and(invalid.map_or(Ok(clock.slow), Err))
    }

    /// Begin the reply to a unary call, whose message has this size. `send_many` adds parts, and `finish_many` ends it.
    #[pyo3(signature = (call, message_bytes, answers_write = false))]
    fn reply_in_parts(&self, call: u64, message_bytes: usize, answers_write: bool) -> PyResult<()> {
        let bytes = sendable(message_bytes)?;
        let mut known = self.known();
        if known.find(call).is_some_and(|found| found.backlog.is_some()) {
            return Err(PyValueError::new_err("only a unary call is answered in parts, and only once"));
        }
        if let Some(found) = known.leave(call) {
            let backlog = Arc::new(Backlog::of_reply(answers_write));
            backlog.add(MESSAGE_HEADER_BYTES);
            known.enter(Known { backlog: Some(backlog.clone()), plain: true, ..found });
            self.lanes.command(Command::ReplyInParts { call, bytes, backlog });
        }
        Ok(())
    }

    /// Finish calls with `(call, gRPC code, message)` and return the slow unary ones. For a dialled call, code 0 ends
    /// only the request body, and the response is still to come.
    fn finish_many(&self, ends: &Bound<'_, PyAny>) -> PyResult<Vec<Slow>> {
        let mut commands = Vec::new();
        let mut clock = SlowClock::new(self.slow);
        let mut known = self.known();
        each(ends, |end| {
            let (call, code, message): (u64, u32, String) = end.extract()?;
            if is_dialled(call) && code == 0 {
                commands.push(Command::Finish { call, code, message });
            } else if let Some(known) = known.leave(call) {
                clock.look(known);
                commands.push(Command::Finish { call, code, message });
            }
            clock.at += 1;
            Ok(())
        })?;
        drop(known);
        self.lanes.command_many(commands);
        Ok(clock.slow)
    }

    /// Queue one message on each stream; returns each stream's unsent bytes (-1: the call is dead).
    fn send_many(&self, messages: &Bound<'_, PyAny>) -> PyResult<Vec<i64>> {
        let mut commands = Vec::new();
        let mut unsent = Vec::new();
        let known = self.known();
        each(messages, |pair| {
            let (call, data) = pair_of(pair)?;
            let Some(stream) = known.find(call) else {
                unsent.push(-1);
                return Ok(());
            };
            let body = if stream.plain { Body::raw(&data)? } else { message(&data)? };
            let now = self.grow(stream, body.len());
            unsent.push(now);
            if now >= 0 {
                commands.push(Command::Send { call, body: stream.part(body, now, &mut known.parts.borrow_mut()) });
            }
            Ok(())
        })?;
        drop(known);
        self.lanes.command_many(commands);
        Ok(unsent)
    }

    /// Queue a part of a stream's message, and return the stream's unsent bytes (-1: the call is dead). The first part
    /// comes with the size of the whole message, and the others with 0.
    fn send_part(&self, call: u64, data: &Bound<'_, PyAny>, message_bytes: usize) -> PyResult<i64> {
        let (body, bytes) = (Body::raw(data)?, sendable(message_bytes)?);
        let known = self.known();
        let Some(stream) = known.find(call) else { return Ok(-1) };
        let unsent = self.grow(stream, body.len() + if bytes > 0 { MESSAGE_HEADER_BYTES } else { 0 });
        if unsent >= 0 {
            let body = stream.part(body, unsent, &mut known.parts.borrow_mut());
            drop(known);
            let begin = (bytes > 0).then_some(Command::MessageInParts { call, bytes });
            self.lanes.command_many(begin.into_iter().chain([Command::Send { call, body }]).collect());
        }
        Ok(unsent)
    }

    /// Queue the same message on many streams, sharing its memory; returns their unsent bytes (-1: dead).
    fn send_fanout(&self, calls: Vec<u64>, body: &Bound<'_, PyAny>) -> PyResult<Vec<i64>> {
        let known = self.known();
        let body = message(body)?.counted(&self.seats.totals.responses, Some(&mut known.parts.borrow_mut()));
        let mut living = Vec::with_capacity(calls.len());
        let mut unsent = Vec::with_capacity(calls.len());
        for call in calls {
            let now = known.find(call).map_or(-1, |stream| self.grow(stream, body.len()));
            unsent.push(now);
            if now >= 0 {
                living.push(call);
            }
        }
        drop(known);
        for calls in self.lanes.split(living, |call| *call).into_iter().filter(|calls| !calls.is_empty()) {
            self.lanes.command(Command::Fanout { calls, body: body.clone() });
        }
        Ok(unsent)
    }

    /// Stop waking the wire's threads for a few commands, because more will follow before `release`.
    fn hold(&self) {
        self.lanes.queues().for_each(Queues::hold);
    }

    fn release(&self) {
        self.lanes.queues().for_each(Queues::release);
    }

    /// Answer a plain HTTP request. With end=False the body goes on: send_many writes raw parts, finish_many ends it.
    #[pyo3(signature = (call, status, headers, body, end = true))]
    fn http_reply(
        &self,
        call: u64,
        status: u16,
        headers: Vec<(String, String)>,
        body: &Bound<'_, PyAny>,
        end: bool,
    ) -> PyResult<()> {
        let status = StatusCode::from_u16(status).map_err(|error| PyValueError::new_err(error.to_string()))?;
        let headers = header_map(headers).map_err(PyValueError::new_err)?;
        let body = Body::raw(body)?;
        let mut known = self.known();
        let body = if end {
            known.leave(call).map(|known| known.reply(body))
        } else {
            known.find(call).is_some_and(|stream| self.grow(stream, body.len()) >= 0).then_some(body)
        };
        drop(known);
        if let Some(body) = body {
            self.lanes.command(Command::HttpReply { call, status, headers, body, end });
        }
        Ok(())
    }

    /// Acknowledge `count` bytes of a streamed request body, of which Python still holds `kept` in all.
    #[pyo3(signature = (call, count, kept = 0))]
    fn consumed(&self, call: u64, count: usize, kept: usize) {
        if self.known().find(call).is_some() {
            self.lanes.command(Command::Consumed { call, bytes: count, kept });
        }
    }

    /// Begin an HTTP/1.1 request; returns its call.
    #[pyo3(signature = (
        target,
        method,
        path,
        headers,
        body = None,
        *,
        tls = None,
        stream = false,
        upload = false,
        connect_timeout = 0.0,
        idle_timeout = 0.0,
        timeout = 0.0,
    ))]
    #[allow(clippy::too_many_arguments)]
    fn dial(
        &self,
        target: String,
        method: &str,
        path: &str,
        headers: Vec<(String, String)>,
        body: Option<&Bound<'_, PyAny>>,
        tls: Option<&Bound<'_, ClientTls>>,
        stream: bool,
        upload: bool,
        connect_timeout: f64,
        idle_timeout: f64,
        timeout: f64,
    ) -> PyResult<u64> {
        let mut tls_changes = tls.map(|tls| tls.get().current.subscribe());
        let tls = tls_changes.as_mut().map(|changes| changes.borrow_and_update().clone());
        // An invalid target is reported later, by a FAILED event.
        let proxy = tls.as_ref().and_then(|_| self.proxies.toward(&Target::parse(&target).ok()?));
        let body = body.map_or_else(|| Ok(Body::Joined(Bytes::new())), Body::raw)?;
        let backlog = upload.then(Arc::<Backlog>::default);
        let mut dial = Dial {
            call: 0,
            route: Route { target, tls, tls_changes, local: self.local, proxy },
            method: Method::from_bytes(method.as_bytes()).map_err(|_| bad("method", method))?,
            path: path.parse::<Uri>().map_err(|_| bad("path", path))?,
            headers: header_map(headers).map_err(PyValueError::new_err)?,
            body,
            streams_response: stream,
            upload: backlog.clone(),
            connect_timeout: limits::optional("connect_timeout", connect_timeout)?,
            idle_timeout: limits::optional("idle_timeout", idle_timeout)?,
            timeout: limits::optional("timeout", timeout)?,
        };
        let mut known = self.known();
        let id = known.next_dial();
        dial.call = id;
        let dialled = Known { id, backlog, plain: true, ..Known::default() };
        self.grow(&dialled, dial.body.len());
        known.enter(dialled);
        drop(known);
        self.lanes.command(Command::Dial(Box::new(dial)));
        Ok(id)
    }

    /// Abort a call. No further events are delivered for it.
    fn hang_up(&self, call: u64) {
        if self.known().leave(call).is_some() {
            self.lanes.command(Command::HangUp { call });
        }
    }

    fn connections(&self) -> usize {
        self.lanes.queues().map(|queues| queues.connections.load(Ordering::Relaxed)).sum()
    }

    fn stop_accepting(&self) {
        self.lanes.command(Command::StopAccepting);
    }

    /// Send GOAWAY on a call's connection, once that is `age_seconds` old. Its open calls go on.
    fn ask_to_reconnect(&self, call: u64, age_seconds: f64) -> PyResult<()> {
        let age = Duration::try_from_secs_f64(age_seconds).map_err(|error| PyValueError::new_err(error.to_string()))?;
        self.lanes.command(Command::AskToReconnect { call, age });
        Ok(())
    }

    /// Send GOAWAY on every present HTTP/2 connection. Their open calls go on.
    fn ask_all_to_reconnect(&self) {
        self.lanes.queues().for_each(|queues| queues.command(Command::AskAllToReconnect));
    }

    /// Ask every client to send new requests elsewhere. Requests in flight are still served.
    fn say_goodbye(&self) {
        for queues in self.lanes.queues() {
            queues.is_settled.store(false, Ordering::Relaxed);
            queues.command(Command::SayGoodbye);
        }
    }

    /// After `say_goodbye`: whether only streams remain and no new request can arrive.
    fn is_settled(&self) -> bool {
        self.lanes.queues().all(|queues| queues.is_settled.load(Ordering::Relaxed))
    }

    /// Send GOAWAY, give calls in flight `grace_seconds` to finish, then close all connections.
    fn shutdown(&self, py: Python<'_>, grace_seconds: f64) -> PyResult<()> {
        let grace = Duration::try_from_secs_f64(grace_seconds)
            .map_err(|_| PyValueError::new_err("grace_seconds must be 0 or more"))?;
        py.detach(|| self.lanes.stop(grace));
        Ok(())
    }
}

impl Server {
    /// Account for bytes queued on a stream, and return its unsent bytes; -1 when it is dead.
    ///
    /// Every sender pauses at a result above `stream_backlog_bytes`. A stream whose connection has no room gets such a
    /// result early, and is writable only when it is nearly empty.
    fn grow(&self, stream: &Known, bytes: usize) -> i64 {
        let Some(backlog) = stream.backlog.as_ref().filter(|backlog| !backlog.is_dead()) else { return -1 };
        let (limit, share) = (self.limits.stream_backlog_bytes, self.limits.read_ahead_bytes);
        let mut unsent = backlog.add(bytes);
        let seat = if share > 0 && unsent > SMALL_BYTES { stream.seat() } else { None };
        if let Some(seat) = seat.filter(|seat| !seat.usage.responses.large.has_room(unsent, share)) {
            seat.note_wait("memory to send ahead of a client");
            backlog.set_full(SMALL_BYTES.min(limit));
            unsent = unsent.max(limit + 1);
        } else if unsent > limit {
            backlog.set_full(limit);
        }
        i64::try_from(unsent).unwrap_or(i64::MAX)
    }
}

/// Frame a message for a stream. Raises ValueError if it is too large for gRPC.
fn message(data: &Bound<'_, PyAny>) -> PyResult<Body> {
    let body = Body::message(data)?;
    sendable(body.len() - MESSAGE_HEADER_BYTES)?;
    Ok(body)
}

fn sendable(size: usize) -> PyResult<u32> {
    if size > SEND_MESSAGE_BYTES_MAX {
        let text = format!("grpc: trying to send message larger than max ({size} vs. {SEND_MESSAGE_BYTES_MAX})");
        return Err(PyValueError::new_err(text));
    }
    Ok(size as u32)
}

/// Visit the items of any iterable. Lists take a fast path without an iterator object.
fn each<'py>(items: &Bound<'py, PyAny>, mut visit: impl FnMut(&Bound<'py, PyAny>) -> PyResult<()>) -> PyResult<()> {
    if let Ok(list) = items.cast::<PyList>() {
        return list.iter().try_for_each(|item| visit(&item));
    }
    items.try_iter()?.try_for_each(|item| visit(&item?))
}

fn pair_of<'py>(pair: &Bound<'py, PyAny>) -> PyResult<(u64, Bound<'py, PyAny>)> {
    let pair = pair.cast::<PyTuple>()?;
    Ok((pair.get_item(0)?.extract()?, pair.get_item(1)?))
}

fn event_tuple<'py>(py: Python<'py>, event: Event, meta: Option<&Slot>) -> PyResult<Bound<'py, PyTuple>> {
    let payload = match event.payload {
        Payload::None => py.None().into_bound(py),
        Payload::Bytes(bytes) => PyBytes::new(py, &bytes).into_any(),
        Payload::Http(request) => Bound::new(py, HttpRequest::from(*request))?.into_any(),
        Payload::Response(response) => Bound::new(py, HttpResponse::from(*response))?.into_any(),
    };
    let meta = match meta {
        None => py.None().into_bound(py),
        Some(slot) => slot.object(py, event.timeout_seconds)?.into_any(),
    };
    (event.kind, event.call, event.method, payload, meta).into_pyobject(py)
}

fn bad(what: &str, value: &str) -> PyErr {
    PyValueError::new_err(format!("bad {what} {value:?}"))
}
