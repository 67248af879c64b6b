//! Drives one HTTP/2 connection: its reads, writes, timers and keepalive policy.
//!
//! Each poll reads from the socket, handles every complete frame, and sends all output in one write. Responses from
//! Python go into the same buffer between polls, and wake the task.

use std::cell::{Cell, RefCell, RefMut};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

use super::requests::{self, Origin};
use crate::server::calls::Wire;
use crate::server::calls::connection::Connection;
use crate::server::handover::panics;
use crate::server::http2::frames::{Fault, Frame, HEADER_BYTES, PAYLOAD_BYTES_MAX, Reason};
use crate::server::http2::head::Head;
use crate::server::http2::session::{Session, Step};
use crate::server::transport::door::Serves;
use crate::server::transport::io::{Core, LINGER, READ_BYTES, TURN_BYTES, linger};

/// The bytes that one connection may make us decompress before it gives way to the others.
const WORK_BYTES_PER_POLL: usize = 2 << 20;
/// Reading stops at this many unwritten bytes, because the client is not reading its responses.
const UNWRITTEN_BYTES_MAX: usize = 1 << 20;
/// The excess pings we tolerate, and how often a client without calls may ping. Both values are grpc-go's.
const PING_STRIKES_MAX: u32 = 2;
const IDLE_PING_INTERVAL: Duration = Duration::from_secs(2 * 3600);
/// A graceful shutdown sends GOAWAY and a PING. We wait this long for the acknowledgement, or up to `FAREWELL_MAX` if
/// the client has open calls.
const FAREWELL: Duration = Duration::from_millis(500);
const FAREWELL_MAX: Duration = Duration::from_secs(3);

/// Scratch space for reading, shared by all connections of the thread.
struct Desk {
    /// The rest of the previous read, followed by the new one.
    input: Vec<u8>,
    head: Head,
}

thread_local! {
    static DESK: RefCell<Option<Box<Desk>>> = const { RefCell::new(None) };
}

impl Desk {
    fn take() -> Box<Self> {
        let desk = DESK.take();
        desk.unwrap_or_else(|| {
            Box::new(Self { input: vec![0; READ_BYTES + HEADER_BYTES + PAYLOAD_BYTES_MAX], head: Head::default() })
        })
    }
}

struct Driver {
    wire: Rc<Wire>,
    connection: Rc<Connection>,
    serves: Serves,
    /// Go would serve this connection with grpc-go's own server. Its net/http has no keepalive rules, and is stricter.
    follows_grpc_go: bool,
    /// The bytes of headers and messages that were decompressed in this poll.
    work: Cell<usize>,
    ping_sent: Option<Instant>,
    started: Instant,
    timer: Pin<Box<Sleep>>,
    /// During shutdown: when to check again for open calls, and when to stop waiting for the client.
    farewell: Option<Instant>,
    farewell_ends: Instant,
    ping_strikes: u32,
    last_ping: Option<Instant>,
}

/// Serve one connection whose first bytes were the HTTP/2 preface, to its end.
pub async fn serve(wire: Rc<Wire>, core: Core, connection: Rc<Connection>, serves: Serves) {
    let now = Instant::now();
    connection.begin_session(Session::new(core, &wire.limits, &connection.seat));
    let follows_grpc_go = serves.grpc && !(wire.limits.http_rules_over_tls && serves.http && connection.peer.is_secure);
    let mut driver = Driver {
        wire,
        connection: connection.clone(),
        serves,
        follows_grpc_go,
        work: Cell::new(0),
        ping_sent: None,
        started: now,
        timer: Box::pin(sleep_until(now)),
        farewell: None,
        farewell_ends: now,
        ping_strikes: 0,
        last_ping: None,
    };
    poll_fn(|cx| driver.poll(cx)).await;
    drop(driver);
    if !connection.hung_up.get() {
        linger(LINGER, |cx| connection.session().core.poll_goodbye(cx)).await;
    }
}

impl Driver {
    fn session(&self) -> RefMut<'_, Session> {
        self.connection.session()
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.connection.hung_up.get() {
            return Poll::Ready(());
        }
        if self.connection.stopping.get() && self.farewell.is_none() {
            self.say_goodbye();
        }
        self.session().core.begin_turn();
        let mut over = self.read(cx);
        if let Err(fault) = &over {
            self.wire.refusals.note(fault.1, &self.connection.peer.address);
            self.session().give_up(fault);
        }
        if over == Ok(false) {
            self.admit(cx);
        }
        self.session().open_connection();
        over = over.map(|over| over | (self.connection.hung_up.get() || self.write(cx)));
        let mut session = self.session();
        session.account();
        self.connection.note_transfer(&session.core, !session.streams.is_empty());
        drop(session);
        if over != Ok(false) || self.poll_timer(cx) {
            // `poll_goodbye` flushes the remaining output.
            return Poll::Ready(());
        }
        if self.session().core.has_given_way() {
            self.wire.queues.ring_if_news();
        }
        // Register last: the responses above are already written and need no wake-up.
        self.connection.wakes(cx.waker());
        Poll::Pending
    }

    fn say_goodbye(&mut self) {
        let now = Instant::now();
        (self.farewell, self.farewell_ends) = (Some(now + FAREWELL), now + FAREWELL_MAX);
        self.session().say_goodbye();
    }

    /// When the connection reaches its `age_max`, unless its shutdown has begun.
    fn too_old_at(&self) -> Option<Instant> {
        self.started.checked_add(self.connection.age_max.get().filter(|_| self.farewell.is_none())?)
    }

    /// Let the requests go on whose turn has come.
    fn admit(&self, cx: &mut Context<'_>) {
        let arrived = self.session().admit(cx, self.wire.limits.request_bytes);
        for stream in arrived {
            let Some(reader) = self.session().take_reader(stream) else { continue };
            self.serve(stream, |origin| reader.read(origin, &[], true));
        }
    }

    /// Read and handle frames. Returns true when the connection has ended.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, Fault> {
        let mut desk = Desk::take();
        let read = self.read_at(&mut desk, cx);
        DESK.set(Some(desk));
        read
    }

    fn read_at(&mut self, desk: &mut Desk, cx: &mut Context<'_>) -> Result<bool, Fault> {
        let mut read_bytes = 0;
        self.work.set(0);
        while self.session().may_read(cx, self.wire.limits.request_bytes) {
            if read_bytes >= TURN_BYTES || self.work.get() >= WORK_BYTES_PER_POLL {
                self.session().core.give_way(cx);
                break;
            }
            if !self.wire.has_room(cx.waker()) || self.session().core.unwritten_bytes() >= UNWRITTEN_BYTES_MAX {
                return Ok(false);
            }
            let filled = match self.session().core.poll_more(cx, &mut desk.input) {
                Poll::Pending => return Ok(false),
                Poll::Ready(Ok(0) | Err(_)) => return Ok(true),
                Poll::Ready(Ok(filled)) => filled,
            };
            let used = self.frames(&desk.input[..filled], &mut desk.head, cx)?;
            read_bytes += used;
            self.session().core.keep(&desk.input[used..filled]);
        }
        Ok(false)
    }

    /// Handle complete frames while the poll's budget lasts and the event queue has room. Returns the bytes consumed.
    fn frames(&mut self, input: &[u8], head: &mut Head, cx: &mut Context<'_>) -> Result<usize, Fault> {
        let mut at = 0;
        while let Some(frame) = Frame::cut(&input[at..])? {
            if self.work.get() >= WORK_BYTES_PER_POLL || !self.wire.has_room(cx.waker()) {
                self.session().core.has_whole = true;
                break;
            }
            at += HEADER_BYTES + frame.payload.len();
            let step = self.session().frame(&frame, head)?;
            match step {
                Step::Nothing => {}
                Step::Request { stream, ended } => {
                    self.note_decoded(head);
                    self.serve(stream, |origin| {
                        requests::begin(origin, self.serves, self.follows_grpc_go, head, ended)
                    });
                }
                Step::Body { stream, reader: Some(reader), data, ended } => {
                    self.serve(stream, |origin| reader.read(origin, data, ended));
                }
                Step::Body { .. } => {}
                Step::Gone { stream, refused } => {
                    if let Some(why) = refused {
                        self.wire.refusals.note(why, &self.connection.peer.address);
                    }
                    if let Some(call) = self.connection.call_of(stream) {
                        self.wire.cancel(call);
                    }
                }
                Step::TurnedAway(why) => {
                    self.note_decoded(head);
                    self.wire.refusals.note(why, &self.connection.peer.address);
                }
                Step::Ping => self.note_ping()?,
            }
        }
        Ok(at)
    }

    fn note_decoded(&self, head: &Head) {
        self.work.set(self.work.get() + head.size.min(self.wire.limits.header_bytes as usize));
    }

    /// Work on one request. A panic ends only that.
    fn serve(&self, stream: u32, work: impl FnOnce(&Origin<'_>)) {
        let origin = Origin { wire: &self.wire, connection: &self.connection, stream, work: &self.work };
        if panics::contain(&self.wire.queues, || work(&origin)).is_none() {
            if let Some(call) = self.connection.call_of(stream) {
                self.wire.cancel(call);
            }
            self.connection.abort(stream);
        }
    }

    /// Flush the output and the waiting streams. Returns true if the connection has failed or finished shutting down.
    fn write(&mut self, cx: &mut Context<'_>) -> bool {
        let mut session = self.session();
        let now = session.core.last_read;
        loop {
            session.acknowledge_ping(now);
            let was_full = session.core.unwritten_bytes() >= UNWRITTEN_BYTES_MAX;
            if session.core.flush(cx).is_err() {
                return true;
            }
            if was_full && session.core.unwritten_bytes() < UNWRITTEN_BYTES_MAX {
                // Reading had stopped only because the buffer was full.
                cx.waker().wake_by_ref();
            }
            if session.core.has_unwritten() || !session.pump(&self.wire.queues) {
                return session.has_left() && !session.core.has_unwritten();
            }
        }
    }

    /// grpc-go's keepalive enforcement.
    fn note_ping(&mut self) -> Result<(), Fault> {
        let Some(min_time) = self.wire.limits.keepalive_min_time.filter(|_| self.follows_grpc_go) else {
            return Ok(());
        };
        let now = self.session().core.last_read;
        let last = self.last_ping.replace(now);
        if std::mem::take(&mut self.session().spoke) {
            self.ping_strikes = 0;
            return Ok(());
        }
        let allowed = if self.connection.open_calls() == 0 { IDLE_PING_INTERVAL } else { min_time };
        if last.is_some_and(|last| last + allowed > now) {
            self.ping_strikes += 1;
        }
        if self.ping_strikes > PING_STRIKES_MAX {
            return Err(Fault(Reason::EnhanceYourCalm, "too_many_pings"));
        }
        Ok(())
    }

    /// Handle due deadlines and arm the timer. Returns true if the connection must close.
    ///
    /// Deadlines usually move later, because every read postpones the next ping. The timer is therefore reset only for
    /// an earlier deadline, and we check again when it fires.
    fn poll_timer(&mut self, cx: &mut Context<'_>) -> bool {
        while let Some(deadline) = self.deadline() {
            if deadline < self.timer.deadline() || self.timer.is_elapsed() {
                self.timer.as_mut().reset(deadline);
            }
            if self.timer.as_mut().poll(cx).is_pending() {
                return false;
            }
            let now = Instant::now();
            if now < deadline {
                continue;
            }
            if self.session().pings.deadline() == Some(deadline) {
                self.session().acknowledge_ping(now);
                if self.write(cx) {
                    return true;
                }
                continue;
            }
            if self.session().admission.deadline == Some(deadline) {
                self.admit(cx);
                if self.write(cx) {
                    return true;
                }
                continue;
            }
            if self.too_old_at() == Some(deadline) {
                self.say_goodbye();
                if self.write(cx) {
                    return true;
                }
                continue;
            }
            match self.farewell {
                Some(farewell) if farewell == deadline => {
                    let mut session = self.session();
                    if session.streams.is_empty() || now >= self.farewell_ends {
                        session.leave();
                    }
                    drop(session);
                    if self.write(cx) {
                        return true;
                    }
                    self.farewell = Some(now + FAREWELL);
                }
                _ if self.ping_sent.is_none() && self.is_quiet_too_long(now) => {
                    self.ping_sent = Some(now);
                    self.session().ask_for_life();
                    if self.write(cx) {
                        return true;
                    }
                }
                _ => return true,
            }
        }
        false
    }

    /// The time of the next timeout or keepalive ping.
    fn deadline(&mut self) -> Option<Instant> {
        let session = self.connection.session();
        let last_read = session.core.last_read;
        if self.ping_sent.is_some_and(|sent| last_read > sent) {
            // Any received byte shows that the client is alive.
            self.ping_sent = None;
        }
        let limits = &self.wire.limits;
        let headers = session.unfinished_since(self.started).and_then(|since| Some(since + limits.header_timeout?));
        let ping = match self.ping_sent {
            Some(sent) => Some(sent + limits.keepalive_timeout),
            None => self.keepalive_interval().map(|interval| last_read + interval),
        };
        let farewell = self.farewell.filter(|_| !session.is_leaving());
        let others = [farewell, self.too_old_at(), session.pings.deadline(), session.admission.deadline];
        // A client whose socket is not read cannot answer in time.
        [headers, ping].into_iter().filter(|_| !session.admission.is_paused()).chain(others).flatten().min()
    }

    fn keepalive_interval(&self) -> Option<Duration> {
        self.wire.limits.keepalive_interval.filter(|_| self.follows_grpc_go)
    }

    fn is_quiet_too_long(&self, now: Instant) -> bool {
        self.keepalive_interval().is_some_and(|interval| now >= self.session().core.last_read + interval)
    }
}
