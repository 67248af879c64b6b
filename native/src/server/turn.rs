//! A cached clock that advances each time the wire's thread wakes up.
//!
//! Reading the clock costs 30 to 90 ns, each call needs it twice, and one wake-up handles dozens of calls. If the
//! thread never sleeps, the cache is refreshed after `USES_MAX` uses.

use std::cell::Cell;
use std::time::Instant;

const USES_MAX: u32 = 64;

thread_local! {
    static TURN: Cell<Option<(Instant, u32)>> = const { Cell::new(None) };
}

pub fn now() -> Instant {
    let (time, uses) = match TURN.get() {
        Some((time, uses)) if uses < USES_MAX => (time, uses + 1),
        // tokio's clock is the system's, except where the fuzz targets pause it.
        _ => (tokio::time::Instant::now().into_std(), 1),
    };
    TURN.set(Some((time, uses)));
    time
}

/// The thread is about to sleep.
pub fn over() {
    TURN.set(None);
}
