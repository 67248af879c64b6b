//! Measures what each connection costs: the memory of its requests in progress and of its unsent responses.
//!
//! `http2::admission` and Python make work wait by these figures. The bounds in `seats` lie far above them, and end
//! clients that do not wait.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::Arc;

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
pub struct Gauge {
    own: AtomicUsize,
    all: Arc<AtomicUsize>,
}

impl Gauge {
    pub fn own(&self) -> usize {
        self.own.load(Ordering::Relaxed)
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

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            let change = bytes.wrapping_sub(self.bytes);
            self.gauge.own.fetch_add(change, Ordering::Relaxed);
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

/// The sums of all connections.
#[derive(Default)]
pub struct Totals {
    requests: Arc<AtomicUsize>,
    responses: Arc<AtomicUsize>,
}

impl Totals {
    /// The bytes of requests and of responses.
    pub fn bytes(&self) -> (usize, usize) {
        (self.requests.load(Ordering::Relaxed), self.responses.load(Ordering::Relaxed))
    }
}

/// The figures of one connection.
pub struct Usage {
    pub requests: Arc<Gauge>,
    pub responses: Arc<Gauge>,
    /// The requests that may not be sent yet.
    pub waiting: AtomicUsize,
    pub received_bytes: AtomicU64,
    pub sent_bytes: AtomicU64,
}

/// A connection's row for Python; the stub names the fields.
pub type Row = (u64, String, u64, u64, usize, usize, usize);

impl Usage {
    pub fn new(totals: &Totals) -> Self {
        let gauge = |all: &Arc<AtomicUsize>| Arc::new(Gauge { own: AtomicUsize::new(0), all: all.clone() });
        let (waiting, received_bytes, sent_bytes) = Default::default();
        Self {
            requests: gauge(&totals.requests),
            responses: gauge(&totals.responses),
            waiting,
            received_bytes,
            sent_bytes,
        }
    }

    fn moved_bytes(&self) -> (u64, u64) {
        (self.received_bytes.load(Ordering::Relaxed), self.sent_bytes.load(Ordering::Relaxed))
    }

    /// Orders connections by what they hold, and then by what they have moved.
    pub fn weight(&self) -> (usize, u64) {
        let (received, sent) = self.moved_bytes();
        (self.requests.own() + self.responses.own(), received + sent)
    }

    pub fn row(&self, peer: &Peer) -> Row {
        let ((received, sent), waiting) = (self.moved_bytes(), self.waiting.load(Ordering::Relaxed));
        (peer.number, peer.address.clone(), received, sent, self.requests.own(), self.responses.own(), waiting)
    }
}
