//! Ties the client's thread, connections and calls to the process that created them.
//!
//! A forked child has no client thread, shares its parent's sockets and poller, and may inherit locked mutexes. So it
//! never uses or drops what it has inherited, and starts a thread of its own.
//!
//! A mutex around a `Local` must be locked only with the GIL. Python holds the GIL while it forks, so it is free then.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Once};

use tokio::runtime::{Builder, Handle};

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

/// The thread that drives every channel of this process, started by the first call.
pub fn runtime() -> std::io::Result<Handle> {
    static RUNTIME: Mutex<Option<Local<Handle>>> = Mutex::new(None);
    let mut started = RUNTIME.lock().expect("nobody panics while holding it");
    if let Some(handle) = started.as_ref().and_then(Local::get) {
        return Ok(handle.clone());
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let forever = move || runtime.block_on(std::future::pending::<()>());
    std::thread::Builder::new().name("pyetcd-client".into()).spawn(forever)?;
    *started = Some(Local::new(handle.clone()));
    Ok(handle)
}
