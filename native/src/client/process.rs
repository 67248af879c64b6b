//! Ties the client's thread, connections and calls to the process that created them.
//!
//! A forked child has no client thread, shares its parent's sockets and poller, and may inherit locked mutexes. So it
//! never uses or drops what it has inherited, and starts a thread of its own.
//!
//! A mutex around a `Local` must be locked only with the GIL. Python holds the GIL while it forks, so it is free then.

use std::sync::Mutex;

use tokio::runtime::{Builder, Handle};

pub use crate::forks::Local;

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
