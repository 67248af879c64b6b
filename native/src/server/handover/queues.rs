//! The two queues between a lane's thread and the loop's: events up, commands down.
//!
//! Rules that hold here:
//! * Python is woken once per poll batch: events raise a flag, and the bell is rung when the wire's thread is about to
//!   sleep. It may never get to sleep, so a connection that has used up its turn rings too, and so do `RING_AFTER`
//!   events. A wake-up per request costs a third more.
//! * Commands wake the wire's thread once per batch. Between `hold` and `release`, several calls form one batch.
//! * Undrained events are bounded in number and bytes: at the bound, connections stop reading. The last event of a call
//!   is always accepted, since each call has only one.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use atomic_waker::AtomicWaker;
use bytes::Bytes;
use rustc_hash::FxHashSet;

use super::backlog::Backlog;
use super::commands::Command;
use super::meta::{Request, Response, Slot};
use crate::server::accounting::limits::Limits;
use crate::wake::Bell;

pub const UNARY: u8 = 0;
pub const OPEN: u8 = 1;
pub const MESSAGE: u8 = 2;
pub const HALF_CLOSE: u8 = 3;
pub const CANCEL: u8 = 4;
pub const WRITABLE: u8 = 5;
pub const HTTP: u8 = 6;
pub const RESPONSE: u8 = 7;
pub const FAILED: u8 = 8;
/// A rejected connection. This event has no call ID.
pub const REJECTED: u8 = 9;
/// The wire has survived a panic. This event has no call ID.
pub const PANICKED: u8 = 10;

const RING_AFTER: usize = 128;
/// So many held commands are worth a wake-up: the wire then works beside the loop.
const HELD_MAX: usize = 256;
/// Payload bytes of undrained events beyond which reading stops.
const PENDING_BYTES_MAX: usize = 64 << 20;

pub enum Payload {
    None,
    Bytes(Bytes),
    Http(Box<Request>),
    Response(Box<Response>),
}

impl Payload {
    pub fn len(&self) -> usize {
        match self {
            Self::None => 0,
            Self::Bytes(bytes) => bytes.len(),
            Self::Http(request) => request.body.bytes().len(),
            Self::Response(response) => response.body.len(),
        }
    }
}

pub struct Event {
    pub kind: u8,
    pub call: u64,
    pub method: u32,
    pub payload: Payload,
    pub meta: Option<Arc<Slot>>,
    pub timeout_seconds: Option<f64>,
    /// With UNARY and OPEN: the arrival time.
    pub arrived: Option<Instant>,
    /// With OPEN and HTTP: the counter that lets `send_many` return the unsent bytes at once.
    pub backlog: Option<Arc<Backlog>>,
    /// This is the call's last event.
    pub ends: bool,
}

impl Event {
    /// A further event of a call that Python already knows.
    pub fn more(kind: u8, call: u64, payload: Payload) -> Self {
        let (meta, timeout_seconds, arrived, backlog) = (None, None, None, None);
        Self { kind, call, method: 0, payload, meta, timeout_seconds, arrived, backlog, ends: false }
    }
}

#[derive(Default)]
struct Events {
    queue: VecDeque<Event>,
    unrung: usize,
    /// Calls whose CANCEL is in the queue.
    given_up: FxHashSet<u64>,
}

impl Events {
    /// Drop the opening events of calls that were cancelled before Python saw them, so that they have no effect.
    /// Returns their number and total size.
    fn forget_given_up(&mut self) -> (usize, usize) {
        let (mut count, mut bytes) = (0, 0);
        if !self.given_up.is_empty() {
            self.queue.retain(|event| {
                let goes = matches!(event.kind, UNARY | OPEN | HTTP) && self.given_up.contains(&event.call);
                if goes {
                    (count, bytes) = (count + 1, bytes + event.payload.len());
                }
                !goes
            });
            self.given_up.clear();
        }
        (count, bytes)
    }
}

#[derive(Default)]
struct Commands {
    queue: Vec<Command>,
    is_held: bool,
    /// The wire's thread has been woken for what is in the queue.
    is_announced: bool,
}

pub struct Queues {
    bell: Arc<Bell>,
    events: Mutex<Events>,
    pending: AtomicUsize,
    pending_bytes: AtomicUsize,
    pending_max: usize,
    /// A connection has stopped reading and must be woken after a drain.
    starved: AtomicBool,
    commands: Mutex<Commands>,
    pub pump: AtomicWaker,
    pub connections: AtomicUsize,
    /// After `SayGoodbye`: see `Wire::is_settled`.
    pub is_settled: AtomicBool,
}

impl Queues {
    pub fn new(bell: Arc<Bell>, limits: &Limits) -> Self {
        Self {
            bell,
            events: Mutex::default(),
            pending: AtomicUsize::new(0),
            pending_bytes: AtomicUsize::new(0),
            pending_max: limits.max_pending_events,
            starved: AtomicBool::new(false),
            commands: Mutex::default(),
            pump: AtomicWaker::new(),
            connections: AtomicUsize::new(0),
            is_settled: AtomicBool::new(false),
        }
    }

    fn events(&self) -> MutexGuard<'_, Events> {
        self.events.lock().expect("nobody panics while holding the events")
    }

    fn commands(&self) -> MutexGuard<'_, Commands> {
        self.commands.lock().expect("nobody panics while holding the commands")
    }

    // The wire's side.

    pub fn push(&self, event: Event) {
        self.pending.fetch_add(1, Ordering::Relaxed);
        self.pending_bytes.fetch_add(event.payload.len(), Ordering::Relaxed);
        let mut events = self.events();
        if event.kind == CANCEL {
            events.given_up.insert(event.call);
        }
        events.queue.push_back(event);
        events.unrung += 1;
        if events.unrung >= RING_AFTER {
            events.unrung = 0;
            drop(events);
            self.bell.ring();
        }
    }

    /// Queue an expendable event, or drop it if the queue is full.
    pub fn push_if_room(&self, event: Event) {
        if self.below(self.pending_max, PENDING_BYTES_MAX) {
            self.push(event);
        }
    }

    /// Subtract sent bytes from a call's backlog, and queue WRITABLE if it is no longer full. The loop's side drops that
    /// event if the call has ended.
    pub fn note_sent(&self, call: u64, backlog: &Backlog, bytes: usize) {
        if backlog.sent(bytes) {
            self.push(Event::more(WRITABLE, call, Payload::None));
        }
    }

    pub fn ring_if_news(&self) {
        let news = std::mem::take(&mut self.events().unrung);
        if news > 0 {
            self.bell.ring();
        }
    }

    /// Whether more may be read from sockets. After false, the pump is woken by the next drain that makes room.
    pub fn has_room(&self) -> bool {
        if self.below(self.pending_max, PENDING_BYTES_MAX) {
            return true;
        }
        self.starved.store(true, Ordering::SeqCst);
        self.below(self.pending_max, PENDING_BYTES_MAX)
    }

    fn below(&self, events: usize, bytes: usize) -> bool {
        self.pending.load(Ordering::SeqCst) < events && self.pending_bytes.load(Ordering::SeqCst) < bytes
    }

    pub fn take_commands(&self) -> Vec<Command> {
        let mut commands = self.commands();
        commands.is_announced = false;
        std::mem::take(&mut commands.queue)
    }

    // The loop's side.

    pub fn drain(&self, max: usize) -> VecDeque<Event> {
        let (taken, forgotten) = {
            let mut events = self.events();
            let forgotten = events.forget_given_up();
            let taken = if events.queue.len() <= max {
                std::mem::take(&mut events.queue)
            } else {
                events.queue.drain(..max).collect()
            };
            (taken, forgotten)
        };
        if taken.is_empty() && forgotten.0 == 0 {
            return taken;
        }
        let bytes: usize = taken.iter().map(|event| event.payload.len()).sum();
        self.pending.fetch_sub(taken.len() + forgotten.0, Ordering::SeqCst);
        self.pending_bytes.fetch_sub(bytes + forgotten.1, Ordering::SeqCst);
        let half_empty = self.below(self.pending_max.div_ceil(2), PENDING_BYTES_MAX / 2);
        if half_empty && self.starved.swap(false, Ordering::SeqCst) {
            self.pump.wake();
        }
        taken
    }

    pub fn command(&self, command: Command) {
        self.command_many(vec![command]);
    }

    pub fn command_many(&self, more: Vec<Command>) {
        if more.is_empty() {
            return;
        }
        let mut commands = self.commands();
        if commands.queue.is_empty() {
            commands.queue = more;
        } else {
            commands.queue.extend(more);
        }
        self.announce(commands);
    }

    pub fn hold(&self) {
        self.commands().is_held = true;
    }

    pub fn release(&self) {
        let mut commands = self.commands();
        commands.is_held = false;
        self.announce(commands);
    }

    fn announce(&self, mut commands: MutexGuard<'_, Commands>) {
        let least = if commands.is_held { HELD_MAX } else { 1 };
        if commands.queue.len() >= least && !commands.is_announced {
            commands.is_announced = true;
            drop(commands);
            self.pump.wake();
        }
    }
}
