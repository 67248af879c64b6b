//! Schedules the scan for calls whose deadline has passed.
//!
//! Clients normally cancel such calls themselves, so a timer for each call would be wasted. We track only the earliest
//! deadline and scan all calls when it arrives.

use std::cell::Cell;
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::sleep_until;

/// The minimum time between two scans.
const INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub struct Deadlines {
    earliest: Cell<Option<Instant>>,
    moved: Notify,
}

impl Deadlines {
    pub fn note(&self, began: Instant, timeout: Duration) {
        let Some(deadline) = began.checked_add(timeout) else { return };
        if self.earliest.get().is_none_or(|earliest| deadline < earliest) {
            self.earliest.set(Some(deadline));
            self.moved.notify_one();
        }
    }

    pub fn set(&self, earliest: Option<Instant>) {
        self.earliest.set(earliest);
    }

    /// Wait for the earliest deadline.
    pub async fn next(&self) {
        let soonest = tokio::time::Instant::now().into_std() + INTERVAL;
        loop {
            let moved = self.moved.notified();
            match self.earliest.get() {
                None => moved.await,
                Some(earliest) => tokio::select! {
                    () = sleep_until(earliest.max(soonest).into()) => return,
                    () = moved => {}
                },
            }
        }
    }
}
