//! Chooses the timestamps of log entries. Timestamps follow the wall clock, but do not go backward when the clock
//! is set back by an hour or less.
//!
//! Znode timestamps and TTL deadlines come from log entries. The wall clock can be behind the newest entry, because
//! the clock was set back or because the previous leader's clock was fast. ZooKeeper uses the wall clock
//! regardless, which can make a znode appear older than its parent. Freezing entry time until the clock catches up
//! would stop TTL znodes from expiring.
//!
//! Instead, entry time advances at half speed until the wall clock catches up, so a TTL lasts at most twice as long:
//!
//! ```text
//! the wall clock was set back by 50 minutes and now shows 0
//!
//! wall clock     0    10    20    99   101
//! entry time    50    55    60    99   101
//! ```
//!
//! If entry time is more than an hour ahead, it is reset to the wall clock. NTP makes the same distinction: it
//! slews a small error and steps a large one (RFC 5905).

use crate::machine::BEHIND_MS_MAX;

/// The factor by which entry time is slowed while the wall clock is behind. With a factor of 2, a wall clock that is
/// one minute behind catches up in two minutes.
const SLOWDOWN: i64 = 2;

#[derive(Debug, Default)]
pub struct EntryTime {
    /// The last timestamp returned.
    last_ms: i64,
    /// The monotonic clock reading at the time that `last_ms` was returned.
    at_us: i64,
    /// The `newest_ms` argument of the previous `now` call. Each value is considered only once, so a timestamp that
    /// was rejected as too far in the future is not adopted later.
    newest_ms: i64,
}

impl EntryTime {
    /// Returns the timestamp for the next entry, in milliseconds since the Unix epoch.
    ///
    /// `newest_ms` is the timestamp of the last applied entry, from any leader. `now_us` is the monotonic clock.
    pub fn now(&mut self, wall_ms: i64, newest_ms: i64, now_us: i64) -> i64 {
        let is_new = core::mem::replace(&mut self.newest_ms, newest_ms) != newest_ms;
        if is_new && newest_ms > self.last_ms {
            (self.last_ms, self.at_us) = (newest_ms, now_us);
        }
        // If the last entry's timestamp is more than `BEHIND_MS_MAX` ahead of the wall clock, one of the clocks is
        // wrong. Fall back to the wall clock then, as the state machine does.
        if (0..=BEHIND_MS_MAX).contains(&self.last_ms.saturating_sub(wall_ms)) {
            let passed_ms = (now_us - self.at_us).max(0) / (1000 * SLOWDOWN);
            self.last_ms += passed_ms;
            self.at_us += passed_ms * 1000 * SLOWDOWN;
        } else {
            (self.last_ms, self.at_us) = (wall_ms, now_us);
        }
        self.last_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;
    const START_MS: i64 = 50 * 365 * 24 * 60 * MINUTE_MS;

    /// Returns the entry timestamp chosen at each of the `moments`. A moment is (wall clock time, elapsed
    /// real time). Moments and results are in minutes.
    fn times(newest_ms: i64, moments: &[(i64, i64)]) -> Vec<i64> {
        let mut time = EntryTime::default();
        let each = moments.iter().map(|&(wall, real)| {
            time.now(START_MS + wall * MINUTE_MS, newest_ms, real * MINUTE_MS * 1000)
        });
        each.map(|time_ms| (time_ms - START_MS) / MINUTE_MS).collect()
    }

    #[test]
    fn entry_time_follows_a_correct_wall_clock() {
        assert_eq!(times(0, &[(0, 0), (1, 1), (700, 700)]), [0, 1, 700]);
    }

    #[test]
    fn entry_time_advances_at_half_speed_after_the_wall_clock_is_set_back() {
        let put_back = [(50, 0), (0, 0), (10, 10), (20, 20), (99, 99), (101, 101), (102, 102)];
        assert_eq!(times(0, &put_back), [50, 50, 55, 60, 99, 101, 102]);
        let mut time = EntryTime::default();
        assert_eq!(time.now(10_000, 0, 0), 10_000);
        for now_us in 1..=20_000 {
            time.now(now_us / 1000, 0, now_us);
        }
        assert_eq!(time.now(20, 0, 20_000), 10_010);
    }

    #[test]
    fn entry_time_continues_from_the_previous_leaders_timestamp() {
        assert_eq!(times(START_MS + 30 * MINUTE_MS, &[(0, 500), (2, 502)]), [30, 31]);
    }

    #[test]
    fn entry_time_ignores_a_timestamp_more_than_an_hour_ahead() {
        assert_eq!(times(START_MS + 61 * MINUTE_MS, &[(0, 0), (1, 1)]), [0, 1]);
    }
}
