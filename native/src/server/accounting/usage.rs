//! Measures what each connection costs: the memory of its requests in progress and of its unsent responses.
//!
//! `gate` and Python make work wait by these figures. The bounds in `seats` lie far above them, and end
//! clients that do not wait.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use pyo3::prelude::*;
use pyo3::types::PyTuple;

/// A message up to this size is part of the fixed cost of its call. It is not counted, and never waits.
pub const FREE_BYTES: usize = 1 << 10;
/// Messages up to this size are counted apart from a connection's larger ones, so that they do not wait behind them.
pub const SMALL_BYTES: usize = 16 << 10;
/// A gauge that holds at most this much is light, and its connection never waits for memory. Any other is heavy.
pub const LIGHT_BYTES: usize = 64 << 10;

/// The client of a connection.
pub struct Peer {
    pub address: String,
    /// Tells connections apart.
    pub number: u64,
    /// The name in its verified certificate, or empty.
    pub common_name: String,
    /// When that certificate expires, in Unix time.
    pub certificate_end: Option<i64>,
    pub is_secure: bool,
}

impl Peer {
    /// Describe the client at `address`. Its number is a hash of the address, so that calls which Python derives from a
    /// request keep their connection. Clients of a Unix socket share one address, so a counter tells them apart.
    pub fn new(address: String) -> Self {
        static UNIX_CLIENTS: AtomicU64 = AtomicU64::new(0);
        let mut hasher = DefaultHasher::new();
        address.hash(&mut hasher);
        if address == "@" {
            UNIX_CLIENTS.fetch_add(1, Ordering::Relaxed).hash(&mut hasher);
        }
        // Compiled Python allocates for integers beyond 62 bits.
        let number = hasher.finish() >> 4;
        Self { address, number, common_name: String::new(), certificate_end: None, is_secure: false }
    }
}

/// The bytes of one kind that a connection holds, as a part of those of all connections.
#[derive(Default)]
pub struct Gauge {
    own: AtomicUsize,
    all: Arc<AtomicUsize>,
    heavy: Arc<AtomicUsize>,
}

impl Gauge {
    /// Create an empty gauge that adds to the same totals.
    fn sibling(&self) -> Arc<Self> {
        Arc::new(Self { own: AtomicUsize::new(0), all: self.all.clone(), heavy: self.heavy.clone() })
    }

    /// Whether this gauge may grow: it is light, or it holds no more than all connections leave free of `limit`. So one
    /// connection never takes all of the memory. The gauge counts as holding `at_least` bytes if it holds fewer.
    pub fn has_room(&self, at_least: usize, limit: usize) -> bool {
        let held = self.own().max(at_least);
        let free = limit.saturating_sub(self.all());
        held <= LIGHT_BYTES || held <= free
    }

    pub fn own(&self) -> usize {
        self.own.load(Ordering::Relaxed)
    }

    /// The bytes of all heavy gauges. Light ones are left out: they never wait, and would crowd out those that do.
    pub fn heavy(&self) -> usize {
        self.heavy.load(Ordering::Relaxed)
    }

    /// The bytes of all connections.
    pub fn all(&self) -> usize {
        self.all.load(Ordering::Relaxed)
    }

    /// Add `change` to this gauge and to the totals. The addition wraps around, so it can also subtract.
    fn wrapping_add(&self, change: usize) {
        let own_before = self.own.fetch_add(change, Ordering::Relaxed);
        let own_after = own_before.wrapping_add(change);
        let heavy_change = heavy_bytes(own_after).wrapping_sub(heavy_bytes(own_before));
        if heavy_change != 0 {
            self.heavy.fetch_add(heavy_change, Ordering::Relaxed);
        }
        self.all.fetch_add(change, Ordering::Relaxed);
    }
}

/// What a gauge that holds `own` bytes adds to `Gauge::heavy`.
fn heavy_bytes(own: usize) -> usize {
    if own > LIGHT_BYTES { own } else { 0 }
}

/// Bytes that count in a gauge until this value is dropped.
pub struct Portion {
    gauge: Arc<Gauge>,
    bytes: usize,
}

impl Portion {
    pub fn new(gauge: &Arc<Gauge>, bytes: usize) -> Self {
        let mut portion = Self { gauge: gauge.clone(), bytes: 0 };
        portion.set(bytes);
        portion
    }

    /// Stop counting, and return what was counted.
    pub fn release(&mut self) -> usize {
        let bytes = self.bytes;
        self.set(0);
        bytes
    }

    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.gauge.wrapping_add(bytes.wrapping_sub(self.bytes));
            self.bytes = bytes;
        }
    }
}

impl Drop for Portion {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A connection's small and large messages of one direction.
pub struct Gauges {
    pub small: Arc<Gauge>,
    pub large: Arc<Gauge>,
}

impl Gauges {
    /// The gauge that counts a message of this size.
    pub fn of_size(&self, bytes: usize) -> &Arc<Gauge> {
        if bytes > SMALL_BYTES { &self.large } else { &self.small }
    }

    pub fn own(&self) -> usize {
        self.small.own() + self.large.own()
    }
}

/// The sums of all connections. A message that many streams share is counted here alone.
#[derive(Default)]
pub struct Totals {
    pub requests: Gauge,
    pub arriving: Gauge,
    pub responses: Arc<Gauge>,
}

impl Totals {
    /// The bytes of requests and of responses.
    pub fn bytes(&self) -> (usize, usize) {
        (self.requests.all() + self.arriving.all(), self.responses.all())
    }
}

/// The figures of one connection.
pub struct Usage {
    /// Requests that are admitted or complete, and not answered.
    pub requests: Gauges,
    /// The received parts of incomplete requests.
    pub arriving: Arc<Gauge>,
    /// Responses that are not sent yet. The messages of streams count as large.
    pub responses: Gauges,
    /// The requests that may not be sent yet.
    pub waiting: AtomicUsize,
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
}

/// A copy of one connection's figures.
pub struct ConnectionStats {
    number: u64,
    address: String,
    received_bytes: u64,
    sent_bytes: u64,
    request_bytes: usize,
    response_bytes: usize,
    waiting_requests: usize,
}

impl ConnectionStats {
    /// Convert to the tuple that Python's `Server.heaviest` returns.
    pub fn into_tuple(self, py: Python<'_>) -> PyResult<Bound<'_, PyTuple>> {
        let fields = (
            self.number,
            self.address,
            self.received_bytes,
            self.sent_bytes,
            self.request_bytes,
            self.response_bytes,
            self.waiting_requests,
        );
        fields.into_pyobject(py)
    }
}

impl Usage {
    pub fn new(totals: &Totals) -> Self {
        let gauges = |all: &Gauge| Gauges { small: all.sibling(), large: all.sibling() };
        Self {
            requests: gauges(&totals.requests),
            arriving: totals.arriving.sibling(),
            responses: gauges(&totals.responses),
            waiting: AtomicUsize::new(0),
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
        }
    }

    pub fn request_bytes(&self) -> usize {
        self.requests.own() + self.arriving.own()
    }

    /// A sort key: the bytes that the connection holds, and then those that it has transferred.
    pub fn weight(&self) -> (usize, u64) {
        let transferred = self.received_bytes.load(Ordering::Relaxed) + self.sent_bytes.load(Ordering::Relaxed);
        let held = self.request_bytes() + self.responses.own();
        (held, transferred)
    }

    pub fn stats(&self, peer: &Peer) -> ConnectionStats {
        ConnectionStats {
            number: peer.number,
            address: peer.address.clone(),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            request_bytes: self.request_bytes(),
            response_bytes: self.responses.own(),
            waiting_requests: self.waiting.load(Ordering::Relaxed),
        }
    }
}
