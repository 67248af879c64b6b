//! Makes the heaviest connections wait before they send more, so that requests in progress stay within
//! `Limits::request_bytes`. A request that waits lies in its client's memory, not in ours.
//!
//! It uses flow control alone. Resets, pings and window updates are still read.
//!
//! Rules that hold here:
//! * A stream begins with a narrow window. A unary message that does not fit must be admitted, in the order of arrival.
//! * The connection's own window stays closed while its complete requests take too much. That holds small ones back.
//! * A connection that stays light never waits. The message that makes it heavy waits only while the limit is reached.
//!   A heavy one gets a quarter of the limit at most, and only while half of it is free.
//! * Every wait ends. An upload that stalls no longer counts against others, and requests that are not answered for long,
//!   such as those for a lock, only slow their connection down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use tokio::time::Instant;

use crate::server::accounting::usage::{Gauge, Portion};

/// The window that a stream begins with. It takes Kubernetes' ordinary objects.
pub const NARROW_WINDOW_BYTES: u32 = 32 << 10;
/// A connection is light while it holds at most this part of the limit.
const LIGHT_PART: usize = 128;
/// How often a connection that waits looks whether others have made room.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// Admitted messages count against other connections for this long after the last of them was admitted or has arrived.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// After this long without room, a connection may send once more.
const PATIENCE: Duration = Duration::from_secs(5);

/// The large messages of one connection that have not arrived yet, by stream and with their sizes.
pub struct Admission {
    limit: usize,
    gauge: Arc<Gauge>,
    waiting: BTreeMap<u32, usize>,
    admitted: FxHashMap<u32, usize>,
    admitted_bytes: usize,
    /// `admitted_bytes`, or 0 while they stall.
    reserved: Portion,
    last_progress: Instant,
    /// Since when the connection has waited without getting anything, and when it last looked.
    held_back: Option<(Instant, Instant)>,
}

impl Admission {
    /// A limit of 0 lets everything in.
    pub fn new(limit: usize, gauge: &Arc<Gauge>, now: Instant) -> Self {
        Self {
            limit: if limit == 0 { usize::MAX } else { limit },
            gauge: gauge.clone(),
            waiting: BTreeMap::new(),
            admitted: FxHashMap::default(),
            admitted_bytes: 0,
            reserved: Portion::new(gauge, 0),
            last_progress: now,
            held_back: None,
        }
    }

    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub fn ask(&mut self, stream: u32, bytes: usize) {
        self.waiting.insert(stream, bytes);
    }

    /// The stream's message has arrived, or never will.
    pub fn end(&mut self, stream: u32, now: Instant) {
        if self.waiting.is_empty() && self.admitted.is_empty() {
            return;
        }
        self.waiting.remove(&stream);
        if let Some(bytes) = self.admitted.remove(&stream) {
            self.reserve(self.admitted_bytes - bytes, now);
        }
    }

    fn reserve(&mut self, bytes: usize, now: Instant) {
        (self.admitted_bytes, self.last_progress) = (bytes, now);
        self.reserved.set(bytes);
    }

    /// The bytes of the connection's requests that have arrived and are not answered.
    fn unanswered_bytes(&self) -> usize {
        self.gauge.own() - self.reserved.bytes()
    }

    fn has_room(&self, bytes: usize) -> bool {
        let (own, all) = (self.unanswered_bytes() + self.admitted_bytes, self.gauge.all());
        let light = self.limit / LIGHT_PART;
        own + bytes <= light
            || own <= light && all < self.limit
            || own + bytes <= self.limit / 4 && all + bytes <= self.limit / 2
    }

    /// Whether the connection may go on: it has room, or has waited long enough for it.
    fn passes(&mut self, has_room: bool, now: Instant) -> bool {
        let since = self.held_back.map_or(now, |(since, _)| since);
        let passes = has_room || now >= since + PATIENCE;
        self.held_back = (!passes).then_some((since, now));
        passes
    }

    /// Whether the connection's window may open again.
    pub fn opens_connection(&mut self, now: Instant) -> bool {
        let has_room = self.unanswered_bytes() <= self.limit / LIGHT_PART || self.has_room(0);
        self.passes(has_room, now)
    }

    /// The next stream whose message may be sent.
    pub fn admit(&mut self, now: Instant) -> Option<u32> {
        let (&stream, &bytes) = self.waiting.first_key_value()?;
        if !self.passes(self.has_room(bytes), now) {
            return None;
        }
        self.waiting.remove(&stream);
        self.admitted.insert(stream, bytes);
        self.reserve(self.admitted_bytes + bytes, now);
        Some(stream)
    }

    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.held_back.is_none() && self.reserved.bytes() == 0
    }

    /// End a round of `opens_connection` and `admit`. `is_closed` tells whether the connection's window is still due.
    pub fn settle(&mut self, is_closed: bool, now: Instant) {
        if now >= self.last_progress + STALLED_AFTER {
            self.reserved.set(0);
        }
        if self.waiting.is_empty() && !is_closed {
            self.held_back = None;
        }
    }

    /// When the next round is due.
    pub fn deadline(&self) -> Option<Instant> {
        let stall = (self.reserved.bytes() > 0).then(|| self.last_progress + STALLED_AFTER);
        self.held_back.map(|(_, looked)| looked + LOOK_INTERVAL).or(stall)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::accounting::usage::{Totals, Usage};

    const LIMIT: usize = 1280;

    fn asking(totals: &Totals, sizes: &[usize], now: Instant) -> Admission {
        let mut admission = Admission::new(LIMIT, &Usage::new(totals).requests, now);
        (0..).zip(sizes).for_each(|(stream, bytes)| admission.ask(stream, *bytes));
        admission
    }

    fn admitted(admission: &mut Admission, now: Instant) -> Vec<u32> {
        let streams = std::iter::from_fn(|| admission.admit(now)).collect();
        admission.settle(false, now);
        streams
    }

    #[test]
    fn a_full_limit_holds_back_all_but_light_connections_until_its_upload_stalls() {
        let (totals, now) = (Totals::default(), Instant::now());
        let mut stalling = asking(&totals, &[2 * LIMIT, 100], now);
        assert_eq!(admitted(&mut stalling, now), [0]);
        let mut other = asking(&totals, &[100; 5], now);
        assert!(admitted(&mut other, now).is_empty());
        assert_eq!(admitted(&mut asking(&totals, &[5, 5, 5], now), now), [0, 1]);
        let later = now + STALLED_AFTER;
        assert!(admitted(&mut stalling, later).is_empty());
        assert_eq!(admitted(&mut other, later), [0, 1, 2]);
        other.end(1, later);
        assert_eq!(admitted(&mut other, later), [3]);
    }

    #[test]
    fn requests_that_are_never_answered_only_slow_their_connection_down() {
        let (totals, now) = (Totals::default(), Instant::now());
        let mut admission = asking(&totals, &[100, 100], now);
        let _unanswered = Portion::new(&admission.gauge, LIMIT);
        assert!(!admission.opens_connection(now));
        assert!(admitted(&mut admission, now).is_empty());
        assert_eq!(admitted(&mut admission, now + PATIENCE), [0]);
        assert!(admission.opens_connection(now + 2 * PATIENCE));
    }
}
