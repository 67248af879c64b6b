//! Counts a stream's unsent bytes, so that Python can pause for a slow reader.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Unsent bytes of one stream, seen from both threads.
#[derive(Default)]
pub struct Backlog {
    unsent: AtomicUsize,
    full: AtomicBool,
    dead: AtomicBool,
}

impl Backlog {
    /// Python queued `bytes`. `full` is raised before the command is published, so that the wire, which lowers it, has
    /// these bytes still to send.
    pub fn add(&self, bytes: usize, limit: usize) -> usize {
        let unsent = self.unsent.fetch_add(bytes, Ordering::SeqCst) + bytes;
        if unsent > limit {
            self.full.store(true, Ordering::SeqCst);
        }
        unsent
    }

    /// Subtract sent bytes. Returns true if the stream was full and is writable again.
    pub fn sent(&self, bytes: usize, limit: usize) -> bool {
        let unsent = self.unsent.fetch_sub(bytes, Ordering::SeqCst) - bytes;
        unsent < limit && self.full.load(Ordering::SeqCst) && self.full.swap(false, Ordering::SeqCst)
    }

    pub fn kill(&self) {
        self.dead.store(true, Ordering::Release);
    }

    pub fn is_dead(&self) -> bool {
        self.dead.load(Ordering::Acquire)
    }
}
