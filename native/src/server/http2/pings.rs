//! Decides when a client's PING is acknowledged.
//!
//! gRPC clients size their windows by pinging after each response, unless a ping is still unacknowledged. With small
//! responses, these pings cost both sides as many system calls as the requests do, and the window never needs to grow.
//! So a ping that closely follows small responses is acknowledged up to `HOLD` later. The acknowledgement leaves at
//! once when enough bytes flow that the window could matter, or when the client pings again.
//!
//! This saves about 14 % of a member's CPU for Kubernetes' updates from 64 clients with a connection each.

use std::time::Duration;

use tokio::time::Instant;

pub type PingData = [u8; 8];

/// Far below any keepalive timeout.
const HOLD: Duration = Duration::from_millis(100);
/// Half of the smallest window in use. grpc-go enlarges a window when two thirds of it arrive during one ping.
const SMALL_BYTES: u64 = 32 << 10;

#[derive(Default)]
pub struct Pings {
    held: Option<(PingData, Instant)>,
    /// The bytes sent on the connection up to the last acknowledgement.
    acknowledged_at: u64,
}

impl Pings {
    /// Take a ping, and return the earlier one that must now be acknowledged. `answered` is the time of our last
    /// response, if there was one since the previous ping.
    pub fn arrived(&mut self, payload: PingData, now: Instant, answered: Option<Instant>) -> Option<PingData> {
        let measures = self.held.is_none() && answered.is_some_and(|at| now < at + HOLD);
        let due = if measures { now + HOLD } else { now };
        self.held.replace((payload, due)).map(|(earlier, _)| earlier)
    }

    pub fn deadline(&self) -> Option<Instant> {
        self.held.map(|(_, due)| due)
    }

    /// Return the ping that must be acknowledged now. `sent_bytes` counts over the life of the connection.
    pub fn due(&mut self, now: Instant, sent_bytes: u64) -> Option<PingData> {
        let is_busy = sent_bytes >= self.acknowledged_at + SMALL_BYTES;
        let (payload, _) = self.held.take_if(|(_, due)| now >= *due || is_busy)?;
        self.acknowledged_at = sent_bytes;
        Some(payload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: PingData = *b"first...";
    const SECOND: PingData = *b"second..";

    fn holding(now: Instant) -> Pings {
        let mut pings = Pings::default();
        assert_eq!(pings.arrived(FIRST, now, Some(now)), None);
        assert_eq!(pings.due(now, 100), None);
        pings
    }

    #[test]
    fn a_ping_after_silence_is_due_at_once() {
        let then = Instant::now();
        for answered in [None, Some(then)] {
            let mut pings = Pings::default();
            pings.arrived(FIRST, then + HOLD, answered);
            assert_eq!(pings.due(then + HOLD, 100), Some(FIRST));
            assert_eq!(pings.deadline(), None);
        }
    }

    #[test]
    fn time_or_traffic_ends_the_hold() {
        let now = Instant::now();
        assert_eq!(holding(now).due(now + HOLD, 100), Some(FIRST));
        assert_eq!(holding(now).due(now, SMALL_BYTES), Some(FIRST));
    }

    #[test]
    fn a_second_ping_releases_both_in_order() {
        let now = Instant::now();
        let mut pings = holding(now);
        assert_eq!(pings.arrived(SECOND, now, Some(now)), Some(FIRST));
        assert_eq!(pings.due(now, 100), Some(SECOND));
    }
}
