//! A token bucket that limits how many unproductive frames a client may send.

use std::time::Duration;

use tokio::time::Instant;

pub struct Budget {
    left: u32,
    most: u32,
    per_second: u32,
    filled: Instant,
}

impl Budget {
    pub fn new(most: u32, per_second: u32, now: Instant) -> Self {
        Self { left: most, most, per_second, filled: now }
    }

    /// Take one token. Returns false if none is left.
    pub fn spend(&mut self, now: Instant) -> bool {
        if self.left == 0 {
            let time = now.saturating_duration_since(self.filled).min(Duration::from_secs(3600));
            let more = time.as_millis() * u128::from(self.per_second) / 1000;
            self.left = u32::try_from(more).unwrap_or(u32::MAX).min(self.most);
            self.filled = now;
        }
        let has_some = self.left > 0;
        self.left = self.left.saturating_sub(1);
        has_some
    }

    /// Add tokens in return for useful traffic. They add up, because a client may cancel all its calls at once.
    pub fn earn(&mut self, more: u32) {
        self.left = self.left.saturating_add(more);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_spent_comes_back_with_time() {
        let now = Instant::now();
        let mut budget = Budget::new(3, 2, now);
        assert_eq!((0..5).filter(|_| budget.spend(now)).count(), 3);
        budget.earn(1);
        assert!(budget.spend(now));
        let later = now + Duration::from_secs(1);
        assert_eq!((0..5).filter(|_| budget.spend(later)).count(), 2);
    }
}
