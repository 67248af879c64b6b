//! Counts the requests and connections that the wire refuses, or makes wait, without involving Python.
//!
//! Reasons are fixed strings, so clients cannot make the table grow.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

#[derive(Default)]
pub struct Refusals {
    by_reason: Mutex<BTreeMap<&'static str, (u64, String)>>,
}

impl Refusals {
    fn by_reason(&self) -> MutexGuard<'_, BTreeMap<&'static str, (u64, String)>> {
        self.by_reason.lock().expect("nobody panics while holding the refusals")
    }

    pub fn note(&self, reason: &'static str, peer: &str) {
        let mut by_reason = self.by_reason();
        let (count, last) = by_reason.entry(reason).or_default();
        *count += 1;
        peer.clone_into(last);
    }

    /// Each reason with its count and the address of the latest client.
    pub fn rows(&self) -> Vec<(String, u64, String)> {
        let by_reason = self.by_reason();
        by_reason.iter().map(|(reason, (count, peer))| ((*reason).to_owned(), *count, peer.clone())).collect()
    }
}
