//! Bounds what all connections of a server can take together: their number, and the memory that they hold.
//!
//! A seat is a connection's slot under the connection limit.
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
use super::usage::{ConnectionStats, Peer, Totals, Usage};
use crate::server::clock;

/// A connection keeps its seat for this long without a call, so that a burst of new ones does not displace itself.
const IDLE_MIN: Duration = Duration::from_millis(500);
/// A transfer counts as a call for this long after its last progress.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// How often a connection that waits for a seat looks for an idle one.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// `Seat::idle_since` while a call is open.
const BUSY: u64 = u64::MAX;
/// A seat's sums once its charges no longer count. It stays negative whatever is added or removed later.
const VACATED: isize = isize::MIN / 2;

/// What memory is held for.
#[derive(Clone, Copy)]
enum Kind {
    /// Unfinished or unanswered requests, and unread responses.
    Pending,
    /// Streams that have had an answer and stay open, such as watches.
    Established,
}

/// The charged bytes of each `Kind`.
#[derive(Default)]
struct Held {
    pending: AtomicIsize,
    established: AtomicIsize,
}

impl Held {
    fn of_kind(&self, kind: Kind) -> &AtomicIsize {
        match kind {
            Kind::Pending => &self.pending,
            Kind::Established => &self.established,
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

    /// Give a new connection a seat. If all are taken, evict an idle connection, or wait until there is one.
    pub async fn admit(self: &Arc<Self>) -> Ticket {
        let permit = loop {
            if self.permits.available_permits() == 0 {
                self.evict_idlest();
            }
            if let Ok(Ok(permit)) = timeout(POLL_INTERVAL, self.permits.clone().acquire_owned()).await {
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

    /// The figures of the `most` connections that hold most memory.
    pub fn heaviest(&self, most: usize) -> Vec<ConnectionStats> {
        let taken = self.taken();
        let mut seats: Vec<_> = taken.iter().filter_map(|(_, seat)| Some((&seat.usage, seat.peer.get()?))).collect();
        seats.sort_by_cached_key(|(usage, _)| Reverse(usage.weight()));
        seats.iter().take(most).map(|(usage, peer)| usage.stats(peer)).collect()
    }

    /// The names in the certificates of all connections, each with its earliest expiry.
    pub fn certificates(&self) -> Vec<(String, i64)> {
        let taken = self.taken();
        let mut expiries = BTreeMap::new();
        for peer in taken.iter().filter_map(|(_, seat)| seat.peer.get()) {
            if let Some(expiry) = peer.certificate_end {
                let earliest = expiries.entry(&peer.common_name).or_insert(expiry);
                *earliest = expiry.min(*earliest);
            }
        }
        expiries.into_iter().map(|(name, expiry)| (name.clone(), expiry)).collect()
    }

    /// Close the connection that has been idle for longest, among those that may be evicted.
    fn evict_idlest(&self) {
        let Some(cutoff) = self.now().checked_sub(IDLE_MIN.as_nanos() as u64) else { return };
        let taken = self.taken();
        let candidates = taken.iter().map(|(_, seat)| seat).filter(|seat| self.may_evict(seat, cutoff));
        if let Some(seat) = candidates.min_by_key(|seat| seat.idle_since()) {
            seat.evict("a connection made way for a new one");
        }
    }

    /// Whether the connection has been idle since `cutoff`. With `calls_make_way`, it only has to be that old.
    fn may_evict(&self, seat: &Seat, cutoff: u64) -> bool {
        if self.calls_make_way { seat.admitted <= cutoff } else { seat.idle_since() <= cutoff }
    }

    /// Close the connection that holds most memory, if the total is still exceeded.
    fn evict_heaviest(&self) {
        let taken = self.taken();
        // Another lane may have freed memory while we waited for the lock.
        if self.held.total() <= self.held_max {
            return;
        }
        // Nearly every connection has a little pending, and must not pay for another one's streams.
        let streams_dominate = self.held.pending() <= self.held_max / 8;
        let weight = if streams_dominate { Held::total } else { Held::pending };
        if let Some((_, seat)) = taken.iter().max_by_key(|(_, seat)| weight(&seat.held)) {
            seat.evict("the connection that held most memory");
        }
    }
}

/// One connection's slot, with the memory that is charged to it.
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
    fn idle_since(&self) -> u64 {
        self.idle_since.load(Ordering::Relaxed)
    }

    /// Count that this client had to wait.
    pub fn note_wait(&self, reason: &'static str) {
        self.all.waits.note(reason, self.peer.get().map_or("", |peer| &peer.address));
    }

    pub fn note_busy(&self) {
        self.idle_since.store(BUSY, Ordering::Relaxed);
    }

    pub fn note_idle(&self) {
        self.idle_since.store(self.all.now(), Ordering::Relaxed);
    }

    /// Record that a transfer has made progress. The seat becomes idle after `STALLED_AFTER` without more.
    pub fn note_progress(&self) {
        self.idle_since.store(self.all.now() + STALLED_AFTER.as_nanos() as u64, Ordering::Relaxed);
    }

    /// Whether the connection must not make us hold more: it has too much pending memory, or has lost its seat.
    pub fn is_full(&self) -> bool {
        let pending = self.held.pending();
        let is_vacated = pending < 0;
        is_vacated || pending > self.all.held_max / 4
    }

    /// Whether the connection holds too much memory to begin more requests. Those that it has go on.
    pub fn refuses_new_requests(&self) -> bool {
        self.held.total() > self.all.held_max / 4 * 3
    }

    /// Ready with the reason once the connection must close.
    pub fn poll_evicted(&self, cx: &Context<'_>) -> Poll<&'static str> {
        self.waker.register(cx.waker());
        self.evicted_for.get().map_or(Poll::Pending, |reason| Poll::Ready(*reason))
    }

    /// Charge `bytes`, which may be negative. If that exceeds the server's total, evict the heaviest connection.
    fn add(&self, bytes: isize, kind: Kind) {
        let before = self.held.of_kind(kind).fetch_add(bytes, Ordering::Relaxed);
        let is_vacated = before < 0;
        if is_vacated {
            return;
        }
        self.all.held.of_kind(kind).fetch_add(bytes, Ordering::Relaxed);
        if bytes > 0 && self.all.held.total() > self.all.held_max {
            self.all.evict_heaviest();
        }
    }

    /// Stop counting the connection's memory, and wake its task to close it.
    fn evict(&self, reason: &'static str) {
        self.vacate();
        self.evicted_for.get_or_init(|| reason);
        self.waker.wake();
    }

    /// Take the seat's charges out of the total. Python may drop the last of them much later.
    fn vacate(&self) {
        for kind in [Kind::Pending, Kind::Established] {
            let bytes = self.held.of_kind(kind).swap(VACATED, Ordering::Relaxed).max(0);
            self.all.held.of_kind(kind).fetch_sub(bytes, Ordering::Relaxed);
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

    /// Count this memory as that of an established stream from now on.
    pub fn establish(&self) {
        if !self.is_established.swap(true, Ordering::Relaxed) {
            self.seat.add(-(self.bytes as isize), Kind::Pending);
            self.seat.add(self.bytes as isize, Kind::Established);
        }
    }

    pub fn add(&mut self, bytes: usize) {
        self.set(self.bytes + bytes);
    }

    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            let kind = if *self.is_established.get_mut() { Kind::Established } else { Kind::Pending };
            self.seat.add(bytes as isize - self.bytes as isize, kind);
            self.bytes = bytes;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
