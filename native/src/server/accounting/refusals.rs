//! Counts the requests and connections that the wire refuses, or makes wait, without involving Python.
//!
//! Reasons are fixed strings, so clients cannot make the table grow.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

/// The refusals for one reason.
#[derive(Default)]
struct Tally {
    count: u64,
    latest_peer: String,
}

#[derive(Default)]
pub struct Refusals {
    by_reason: Mutex<BTreeMap<&'static str, Tally>>,
}

impl Refusals {
    fn by_reason(&self) -> MutexGuard<'_, BTreeMap<&'static str, Tally>> {
        self.by_reason.lock().expect("nobody panics while holding the refusals")
    }

    /// Count one refusal of the client with the address `peer`.
    pub fn note(&self, reason: &'static str, peer: &str) {
        let mut by_reason = self.by_reason();
        let tally = by_reason.entry(reason).or_default();
        tally.count += 1;
        peer.clone_into(&mut tally.latest_peer);
    }

    /// Each reason with its count and the address of the latest client.
    pub fn rows(&self) -> Vec<(String, u64, String)> {
        let by_reason = self.by_reason();
        by_reason.iter().map(|(reason, tally)| ((*reason).to_owned(), tally.count, tally.latest_peer.clone())).collect()
    }
}
