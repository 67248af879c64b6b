//! Hides from a forked child what only its parent may use.

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

static FORKS: AtomicU64 = AtomicU64::new(0);

extern "C" fn count_fork() {
    FORKS.fetch_add(1, Ordering::Relaxed);
}

/// A value that a forked child cannot see, and leaks.
pub struct Local<T> {
    value: Option<T>,
    forks: u64,
}

impl<T> Local<T> {
    pub fn new(value: T) -> Self {
        static COUNTING: Once = Once::new();
        COUNTING.call_once(|| {
            // SAFETY: the handler only increments an atomic, which is allowed right after a fork.
            unsafe { libc::pthread_atfork(None, None, Some(count_fork)) };
        });
        Self { value: Some(value), forks: FORKS.load(Ordering::Relaxed) }
    }

    /// The value, or None in a forked child.
    pub fn get(&self) -> Option<&T> {
        self.value.as_ref().filter(|_| self.forks == FORKS.load(Ordering::Relaxed))
    }
}

impl<T> Drop for Local<T> {
    fn drop(&mut self) {
        if self.get().is_none() {
            std::mem::forget(self.value.take());
        }
    }
}
