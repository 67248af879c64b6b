//! Counts a stream's unsent bytes, so that Python can pause for a slow reader.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// Unsent bytes of one stream, seen from both threads.
#[derive(Default)]
pub struct Backlog {
    unsent: AtomicUsize,
    /// The limit that a full stream has passed, or 0.
    passed: AtomicUsize,
    stalled_ms: AtomicU64,
    dead: AtomicBool,
    /// The stream answers a write, so its client must never be told that the call had no effect.
    pub answers_write: bool,
}

impl Backlog {
    pub fn of_reply(answers_write: bool) -> Self {
        Self { answers_write, ..Self::default() }
    }

    /// Python queued `bytes`. Returns the unsent bytes.
    pub fn add(&self, bytes: usize) -> usize {
        self.unsent.fetch_add(bytes, Ordering::SeqCst) + bytes
    }

    /// Call this before the command is published, so that the wire, which ends the state, has bytes still to send.
    pub fn set_full(&self, limit: usize) {
        self.passed.store(limit, Ordering::SeqCst);
    }

    /// Subtract sent bytes. Returns true if the stream was full and is writable again.
    pub fn sent(&self, bytes: usize) -> bool {
        self.note_stalled(Duration::ZERO);
        let unsent = self.unsent.fetch_sub(bytes, Ordering::SeqCst) - bytes;
        unsent < self.passed.load(Ordering::SeqCst) && self.passed.swap(0, Ordering::SeqCst) > 0
    }

    pub fn note_stalled(&self, time: Duration) {
        self.stalled_ms.store(time.as_millis() as u64, Ordering::Relaxed);
    }

    /// For how long the client has taken none of the unsent bytes.
    pub fn stalled(&self) -> Duration {
        Duration::from_millis(self.stalled_ms.load(Ordering::Relaxed))
    }

    pub fn kill(&self) {
        self.dead.store(true, Ordering::Release);
    }

    pub fn is_dead(&self) -> bool {
        self.dead.load(Ordering::Acquire)
    }
}
