//! The state of one connection, shared by its task, its calls and the shutdown.

use std::cell::{Cell, OnceCell, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;

use http::HeaderValue;
use rustc_hash::FxHashMap;
use tokio::time::Instant;

use super::outflow::OutBody;
use crate::server::accounting::counts::Counts;
use crate::server::accounting::seats::Seat;
use crate::server::accounting::usage::{Peer, Portion};
use crate::server::handover::meta::{Content, Description, Slot};
use crate::server::http2::frames::Reason;
use crate::server::http2::head::Head;
use crate::server::http2::session::Session;
use crate::server::transport::io::Core;

/// Measures for how long a count of bytes has stood still, by looking at it now and then.
#[derive(Default)]
pub struct Standstill(Cell<Option<(u64, Instant)>>);

impl Standstill {
    /// `count` is None while it has no reason to grow.
    pub fn since(&self, count: Option<u64>, now: Instant) -> Instant {
        let since = self.0.get().filter(|(seen, _)| Some(*seen) == count).map_or(now, |(_, since)| since);
        self.0.set(count.map(|count| (count, since)));
        since
    }
}

pub struct Connection {
    pub peer: Arc<Peer>,
    pub seat: Arc<Seat>,
    /// The metadata of the last call, which the next call can usually reuse.
    slot: RefCell<Option<Arc<Slot>>>,
    /// Calls Python knows of, by HTTP/2 stream.
    open: RefCell<FxHashMap<u32, u64>>,
    /// During a transfer: the bytes that the connection had read and written when we last looked.
    moved_bytes: Cell<Option<u64>>,
    pub sending: Standstill,
    pub receiving: Standstill,
    /// The write buffer.
    unwritten: RefCell<Portion>,
    pub stopping: Cell<bool>,
    /// At this age, an HTTP/2 connection begins its graceful shutdown.
    pub age_max: Cell<Option<Duration>>,
    /// The connection must close at once.
    pub hung_up: Cell<bool>,
    /// The client was answered before it had sent the whole of a request.
    pub unread: Cell<bool>,
    /// Set while `answer` writes. If it stays set, a panic has left half a frame in the output.
    is_torn: Cell<bool>,
    waker: RefCell<Option<Waker>>,
    /// Set if the connection uses HTTP/2.
    session: OnceCell<RefCell<Session>>,
    /// After an HTTP/1.1 upgrade: the call that owns the connection, and its output.
    pub upgrade: RefCell<Option<(u64, OutBody)>>,
}

impl Connection {
    pub fn new(peer: Peer, seat: Arc<Seat>) -> Rc<Self> {
        Rc::new(Self {
            peer: seat.peer.get_or_init(|| Arc::new(peer)).clone(),
            sending: Standstill::default(),
            receiving: Standstill::default(),
            unwritten: RefCell::new(Portion::new(&seat.usage.responses.large, 0)),
            seat,
            slot: RefCell::default(),
            open: RefCell::default(),
            moved_bytes: Cell::new(None),
            stopping: Cell::new(false),
            age_max: Cell::new(None),
            hung_up: Cell::new(false),
            unread: Cell::new(false),
            is_torn: Cell::new(false),
            waker: RefCell::default(),
            session: OnceCell::new(),
            upgrade: RefCell::default(),
        })
    }

    /// The metadata of a request, or None if a header is invalid.
    pub fn slot_for(&self, head: &Head, counts: &Counts) -> Option<Arc<Slot>> {
        let mut last = self.slot.borrow_mut();
        if let Some(slot) = &*last
            && slot.came_as.1 == head.common
            && slot.came_as.0 == head.authority
        {
            return Some(slot.clone());
        }
        let headers = head.common_headers()?;
        let host = headers.get(http::header::HOST).map(HeaderValue::as_bytes).unwrap_or_default();
        let authority = String::from_utf8_lossy(if head.authority.is_empty() { host } else { &head.authority });
        let description = Description::new(&self.peer, &self.seat, &authority, &headers);
        let came_as = (head.authority.clone(), head.common.clone());
        let slot = Slot::new(description, counts.caller(&headers), Content::of(&headers), came_as);
        *last = Some(slot.clone());
        Some(slot)
    }

    pub fn add_call(&self, stream: u32, call: u64) {
        self.open.borrow_mut().insert(stream, call);
        self.seat.note_busy();
    }

    pub fn remove_call(&self, stream: u32) {
        let mut open = self.open.borrow_mut();
        open.remove(&stream);
        if open.is_empty() {
            self.seat.note_idle();
        }
    }

    /// Tell the seat about a transfer: a body that arrives before its call begins, or a response that outlasts it.
    pub fn note_transfer(&self, core: &Core, has_request: bool) {
        self.seat.usage.received_bytes.store(core.read_bytes, Ordering::Relaxed);
        self.seat.usage.sent_bytes.store(core.written_bytes, Ordering::Relaxed);
        self.unwritten.borrow_mut().set(core.unwritten_bytes());
        let moved_bytes = (has_request || core.has_unwritten()).then_some(core.read_bytes + core.written_bytes);
        if self.moved_bytes.replace(moved_bytes) != moved_bytes && self.open_calls() == 0 {
            match moved_bytes {
                Some(_) => self.seat.note_progress(),
                None => self.seat.note_idle(),
            }
        }
    }

    pub fn open_calls(&self) -> usize {
        self.open.borrow().len()
    }

    pub fn call_of(&self, stream: u32) -> Option<u64> {
        self.open.borrow().get(&stream).copied()
    }

    pub fn calls(&self) -> Vec<u64> {
        self.open.borrow().values().copied().collect()
    }

    pub fn begin_session(&self, session: Session) {
        let begun = self.session.set(RefCell::new(session));
        assert!(begun.is_ok(), "a connection begins to speak HTTP/2 once");
    }

    pub fn session(&self) -> RefMut<'_, Session> {
        self.http2().expect("only streams of HTTP/2 ask")
    }

    pub fn http2(&self) -> Option<RefMut<'_, Session>> {
        self.session.get().map(RefCell::borrow_mut)
    }

    /// Write to the HTTP/2 session, then wake the connection's task to send the output.
    pub fn answer(&self, write: impl FnOnce(&mut Session)) {
        let was_torn = self.is_torn.replace(true);
        write(&mut self.session());
        self.is_torn.set(was_torn);
        self.wake();
    }

    /// After a panic: reset the stream, or close the connection if it cannot go on.
    pub fn abort(&self, stream: u32) {
        match self.session.get().and_then(|session| session.try_borrow_mut().ok()) {
            Some(mut session) if !self.is_torn.get() => session.reset(stream, Reason::Internal),
            _ => self.hung_up.set(true),
        }
        self.wake();
    }

    /// Register the waker of the connection's task.
    pub fn wakes(&self, waker: &Waker) {
        self.waker.borrow_mut().get_or_insert_with(|| waker.clone()).clone_from(waker);
    }

    pub fn stop(&self) {
        self.stopping.set(true);
        self.wake();
    }

    /// Lower `age_max`. This does nothing to a connection that does not speak HTTP/2.
    pub fn limit_age(&self, age: Duration) {
        if self.session.get().is_some() && self.age_max.get().is_none_or(|age_max| age < age_max) {
            self.age_max.set(Some(age));
            self.wake();
        }
    }

    /// After `stop`: whether the connection has stopped accepting requests.
    pub fn is_settled(&self) -> bool {
        self.session.get().is_none_or(|session| session.borrow().is_leaving())
    }

    pub fn hang_up(&self) {
        self.hung_up.set(true);
        self.wake();
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.borrow_mut().take() {
            waker.wake();
        }
    }
}
