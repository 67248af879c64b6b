//! Bounds what all connections of a server can take together: their number, and the memory that they hold.
//!
//! The wire cannot know who is authenticated, so the bounds apply to everybody. At a bound, the one who causes it pays:
//! * When all seats are taken, the connection that has been without a call for longest makes way for a new one.
//!   A transfer that makes progress counts as a call.
//!   With `calls_make_way`, being busy only puts a connection last in that order.
//! * Memory that a client makes us keep is charged to its seat. One seat may hold a quarter of the total as pending
//!   memory, and three quarters with its established streams. When the total is exceeded, the connection with most
//!   pending memory is closed. Established streams count in that choice only if they take nearly all of the total.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use atomic_waker::AtomicWaker;
use slab::Slab;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::gate::Gate;
use super::limits::Limits;
use super::refusals::Refusals;
use super::usage::{Peer, Row, Totals, Usage};
use crate::server::clock;

/// A connection keeps its seat for this long without a call, so that a burst of new ones does not displace itself.
const IDLE_MIN: Duration = Duration::from_millis(500);
/// A transfer counts as a call for this long after its last progress.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// How often a connection that waits for a seat looks for an idle one.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// `Seat::idle_since` while a call is open.
const BUSY: u64 = u64::MAX;
/// A seat's sums once its charges no longer count. It stays negative whatever is added or removed later.
const VACATED: isize = isize::MIN / 2;

/// Charged bytes.
#[derive(Default)]
struct Held {
    /// Unfinished or unanswered requests, and unread responses.
    pending: AtomicIsize,
    /// Streams that have had an answer and stay open, such as watches.
    established: AtomicIsize,
}

impl Held {
    fn part(&self, is_established: bool) -> &AtomicIsize {
        if is_established {
            &self.established
        } else {
            &self.pending
        }
    }

    fn pending(&self) -> isize {
        self.pending.load(Ordering::Relaxed)
    }

    fn total(&self) -> isize {
        self.pending().saturating_add(self.established.load(Ordering::Relaxed))
    }
}

/// The connections of one server, on all its lanes.
pub struct Seats {
    permits: Arc<Semaphore>,
    taken: Mutex<Slab<Arc<Seat>>>,
    held: Held,
    held_max: isize,
    pub totals: Totals,
    pub gate: Gate,
    /// Why clients had to wait.
    pub waits: Refusals,
    calls_make_way: bool,
    opened: Instant,
}

impl Seats {
    pub fn new(limits: &Limits) -> Arc<Self> {
        let permits = match limits.connections {
            0 => Semaphore::MAX_PERMITS,
            most => most.min(Semaphore::MAX_PERMITS),
        };
        Arc::new(Self {
            permits: Arc::new(Semaphore::new(permits)),
            taken: Mutex::default(),
            held: Held::default(),
            held_max: limits.held_bytes.try_into().unwrap_or(isize::MAX),
            totals: Totals::default(),
            gate: Gate::default(),
            waits: Refusals::default(),
            calls_make_way: limits.calls_make_way,
            opened: Instant::now(),
        })
    }

    fn taken(&self) -> MutexGuard<'_, Slab<Arc<Seat>>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Nanoseconds since the server's start.
    fn now(&self) -> u64 {
        clock::now().saturating_duration_since(self.opened).as_nanos() as u64
    }

    /// Seat a new connection. This waits until one is free.
    pub async fn admit(self: &Arc<Self>) -> Ticket {
        let permit = loop {
            if self.permits.available_permits() == 0 {
                self.evict_idlest();
            }
            if let Ok(Ok(permit)) = timeout(LOOK_INTERVAL, self.permits.clone().acquire_owned()).await {
                break permit;
            }
        };
        let now = self.now();
        let seat = Arc::new(Seat {
            all: self.clone(),
            held: Held::default(),
            usage: Usage::new(&self.totals),
            peer: OnceLock::new(),
            admitted: now,
            idle_since: AtomicU64::new(now),
            evicted_for: OnceLock::new(),
            waker: AtomicWaker::new(),
        });
        let key = self.taken().insert(seat.clone());
        Ticket { seat, key, _permit: permit }
    }

    /// The rows of the `most` heaviest connections.
    pub fn heaviest(&self, most: usize) -> Vec<Row> {
        let taken = self.taken();
        let mut seats: Vec<_> = taken.iter().filter_map(|(_, seat)| Some((&seat.usage, seat.peer.get()?))).collect();
        seats.sort_by_cached_key(|(usage, _)| Reverse(usage.weight()));
        seats.iter().take(most).map(|(usage, peer)| usage.row(peer)).collect()
    }

    /// The names in the certificates of all connections, each with its earliest end.
    pub fn certificates(&self) -> Vec<(String, i64)> {
        let (taken, mut ends) = (self.taken(), BTreeMap::new());
        for peer in taken.iter().filter_map(|(_, seat)| seat.peer.get()) {
            if let Some(end) = peer.certificate_end {
                ends.entry(&peer.common_name).and_modify(|earliest| *earliest = end.min(*earliest)).or_insert(end);
            }
        }
        ends.into_iter().map(|(name, end)| (name.clone(), end)).collect()
    }

    fn evict_idlest(&self) {
        let Some(latest) = self.now().checked_sub(IDLE_MIN.as_nanos() as u64) else { return };
        let taken = self.taken();
        let idle_since = |seat: &&Arc<Seat>| seat.idle_since.load(Ordering::Relaxed);
        let may_go = |seat: &&Arc<Seat>| if self.calls_make_way { seat.admitted } else { idle_since(seat) } <= latest;
        if let Some(seat) = taken.iter().map(|(_, seat)| seat).filter(may_go).min_by_key(idle_since) {
            seat.evict("a connection made way for a new one");
        }
    }

    fn evict_heaviest(&self) {
        let taken = self.taken();
        // Another lane may have made room while we waited for the lock.
        if self.held.total() > self.held_max {
            // Nearly every connection has a little pending, and must not pay for another one's streams.
            let weight = if self.held.pending() > self.held_max / 8 { Held::pending } else { Held::total };
            if let Some((_, seat)) = taken.iter().max_by_key(|(_, seat)| weight(&seat.held)) {
                seat.evict("the connection that held most memory");
            }
        }
    }
}

/// One connection's share.
pub struct Seat {
    pub all: Arc<Seats>,
    held: Held,
    pub usage: Usage,
    /// Set after the handshake.
    pub peer: OnceLock<Arc<Peer>>,
    admitted: u64,
    idle_since: AtomicU64,
    evicted_for: OnceLock<&'static str>,
    waker: AtomicWaker,
}

impl Seat {
    pub fn note_wait(&self, reason: &'static str) {
        self.all.waits.note(reason, self.peer.get().map_or("", |peer| &peer.address));
    }

    pub fn note_busy(&self) {
        self.idle_since.store(BUSY, Ordering::Relaxed);
    }

    pub fn note_idle(&self) {
        self.idle_since.store(self.all.now(), Ordering::Relaxed);
    }

    /// A transfer has made progress. The seat will be idle unless it makes more.
    pub fn note_progress(&self) {
        self.idle_since.store(self.all.now() + STALLED_AFTER.as_nanos() as u64, Ordering::Relaxed);
    }

    /// Whether the connection must not make us hold more.
    pub fn is_full(&self) -> bool {
        !(0..=self.all.held_max / 4).contains(&self.held.pending())
    }

    /// Whether the connection must not begin more requests. Those that it has go on.
    pub fn is_crowded(&self) -> bool {
        self.held.total() > self.all.held_max / 4 * 3
    }

    /// Ready with the reason once the connection must close.
    pub fn poll_evicted(&self, cx: &Context<'_>) -> Poll<&'static str> {
        self.waker.register(cx.waker());
        self.evicted_for.get().map_or(Poll::Pending, |reason| Poll::Ready(*reason))
    }

    fn add(&self, bytes: isize, is_established: bool) {
        if self.held.part(is_established).fetch_add(bytes, Ordering::Relaxed) >= 0 {
            self.all.held.part(is_established).fetch_add(bytes, Ordering::Relaxed);
            if bytes > 0 && self.all.held.total() > self.all.held_max {
                self.all.evict_heaviest();
            }
        }
    }

    fn evict(&self, reason: &'static str) {
        self.vacate();
        self.evicted_for.get_or_init(|| reason);
        self.waker.wake();
    }

    /// Take the seat's charges out of the total. Python may drop the last of them much later.
    fn vacate(&self) {
        for is_established in [false, true] {
            let bytes = self.held.part(is_established).swap(VACATED, Ordering::Relaxed).max(0);
            self.all.held.part(is_established).fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}

/// Keeps a seat taken.
pub struct Ticket {
    pub seat: Arc<Seat>,
    key: usize,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.seat.all.taken().remove(self.key);
        self.seat.vacate();
        // The waker would keep the runtime's descriptors open for as long as Python keeps a `Meta`.
        self.seat.waker.take();
    }
}

/// Memory that counts against a seat until this value is dropped.
pub struct Charge {
    seat: Arc<Seat>,
    bytes: usize,
    is_established: AtomicBool,
}

impl Charge {
    pub fn new(seat: &Arc<Seat>, bytes: usize) -> Self {
        let mut charge = Self { seat: seat.clone(), bytes: 0, is_established: AtomicBool::new(false) };
        charge.set(bytes);
        charge
    }

    pub fn seat(&self) -> &Arc<Seat> {
        &self.seat
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// From now on, this is the memory of established streams.
    pub fn establish(&self) {
        if !self.is_established.swap(true, Ordering::Relaxed) {
            self.seat.add(-(self.bytes as isize), false);
            self.seat.add(self.bytes as isize, true);
        }
    }

    pub fn add(&mut self, bytes: usize) {
        self.set(self.bytes + bytes);
    }

    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.seat.add(bytes as isize - self.bytes as isize, *self.is_established.get_mut());
            self.bytes = bytes;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
