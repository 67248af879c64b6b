//! Measures what each connection costs: the memory of its requests in progress and of its unsent responses.
//!
//! `gate` and Python make work wait by these figures. The bounds in `seats` lie far above them, and end
//! clients that do not wait.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::Arc;

/// A message up to this size is part of the fixed cost of its call. It is not counted, and never waits.
pub const FREE_BYTES: usize = 1 << 10;
/// Messages up to this size are counted apart from a connection's larger ones, so that they do not wait behind them.
pub const SMALL_BYTES: usize = 16 << 10;
/// Whoever holds no more than this always has room.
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
    /// The number follows from the address, so that calls which Python derives from a request keep their connection.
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
    fn sibling(&self) -> Arc<Self> {
        Arc::new(Self { own: AtomicUsize::new(0), all: self.all.clone(), heavy: self.heavy.clone() })
    }

    /// Whether its owner, who holds `at_least`, holds no more than is still free. So some memory is left for others.
    pub fn has_room(&self, at_least: usize, limit: usize) -> bool {
        self.own().max(at_least) <= limit.saturating_sub(self.all()).max(LIGHT_BYTES)
    }

    pub fn own(&self) -> usize {
        self.own.load(Ordering::Relaxed)
    }

    /// The part of `all` whose owners are not light. The others never wait, and would crowd out those who do.
    pub fn heavy(&self) -> usize {
        self.heavy.load(Ordering::Relaxed)
    }

    pub fn all(&self) -> usize {
        self.all.load(Ordering::Relaxed)
    }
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
            let change = bytes.wrapping_sub(self.bytes);
            let before = self.gauge.own.fetch_add(change, Ordering::Relaxed);
            let [before, after] = [before, before.wrapping_add(change)].map(|own| own * usize::from(own > LIGHT_BYTES));
            if before != after {
                self.gauge.heavy.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
            }
            self.gauge.all.fetch_add(change, Ordering::Relaxed);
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
    pub fn of_size(&self, bytes: usize) -> &Arc<Gauge> {
        [&self.small, &self.large][usize::from(bytes > SMALL_BYTES)]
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
    /// The messages of streams count as large.
    pub responses: Gauges,
    /// The requests that may not be sent yet.
    pub waiting: AtomicUsize,
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
}

/// A connection's row for Python; the stub names the fields.
pub type Row = (u64, String, u64, u64, usize, usize, usize);

impl Usage {
    pub fn new(totals: &Totals) -> Self {
        let gauges = |all: &Gauge| Gauges { small: all.sibling(), large: all.sibling() };
        let (waiting, received_bytes, sent_bytes) = Default::default();
        Self {
            requests: gauges(&totals.requests),
            arriving: totals.arriving.sibling(),
            responses: gauges(&totals.responses),
            waiting,
            received_bytes,
            sent_bytes,
        }
    }

    pub fn request_bytes(&self) -> usize {
        self.requests.own() + self.arriving.own()
    }

    fn moved_bytes(&self) -> (u64, u64) {
        (self.received_bytes.load(Ordering::Relaxed), self.sent_bytes.load(Ordering::Relaxed))
    }

    /// Orders connections by what they hold, and then by what they have moved.
    pub fn weight(&self) -> (usize, u64) {
        let (received, sent) = self.moved_bytes();
        (self.request_bytes() + self.responses.own(), received + sent)
    }

    pub fn row(&self, peer: &Peer) -> Row {
        let ((received, sent), waiting) = (self.moved_bytes(), self.waiting.load(Ordering::Relaxed));
        (peer.number, peer.address.clone(), received, sent, self.request_bytes(), self.responses.own(), waiting)
    }
}
