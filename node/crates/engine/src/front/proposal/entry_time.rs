//! The time that a leader writes into its entries. It follows the wall clock, and does not go back.
//!
//! **The problem.** All times of znodes, and the ends of their TTLs, come from the entries. The wall clock can be
//! behind the newest entry: somebody has set it back, or the clock of the former leader was ahead.
//!
//! - If the wall clock were taken all the same, as in ZooKeeper, a znode could seem older than its parent.
//! - If time stood still until the clock has caught up, no TTL would end meanwhile.
//!
//! **The solution** is that time creeps: it goes on at half the speed until the clock has caught up. So it never goes
//! back, and a TTL lasts at most twice as long meanwhile.
//!
//! ```text
//! the wall clock was set back by 50 minutes, and shows 0 now
//!
//! wall clock            0    10    20    99   101
//! time of entries      50    55    60    99   101
//! ```
//!
//! If the two are more than an hour apart, one clock is wrong, and nobody knows which. Then the wall clock is taken.
//!
//! Source: NTP corrects a clock in the same two ways. It *slews* a small error and *steps* a large one (RFC 5905).

use crate::machine::BEHIND_MS_MAX;

/// How many times slower than the real one time passes while the wall clock is behind. With 2 the clock catches up in
/// twice the time that it was behind, and a TTL lasts at most twice as long meanwhile.
const SLOWDOWN: i64 = 2;

#[derive(Debug, Default)]
pub struct EntryTime {
    /// The time last given.
    last_ms: i64,
    /// The monotonic clock at that moment.
    at_us: i64,
    /// The `newest_ms` of the call before. Only a new one counts, so a time that was given up is not taken up again.
    newest_ms: i64,
}

impl EntryTime {
    /// Milliseconds since 1970. `newest_ms` is the time of the newest entry that is applied, of whatever
    /// leader; `now_us` is monotonic.
    pub fn now(&mut self, wall_ms: i64, newest_ms: i64, now_us: i64) -> i64 {
        let is_new = core::mem::replace(&mut self.newest_ms, newest_ms) != newest_ms;
        if is_new && newest_ms > self.last_ms {
            (self.last_ms, self.at_us) = (newest_ms, now_us);
        }
        // When they are further apart, one of the two clocks is wrong. The wall clock is taken, as the machine does.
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

    /// The times at these moments, each (minutes of the wall clock, minutes that have really passed).
    fn times(newest_ms: i64, moments: &[(i64, i64)]) -> Vec<i64> {
        let mut time = EntryTime::default();
        let each = moments.iter().map(|&(wall, real)| {
            time.now(START_MS + wall * MINUTE_MS, newest_ms, real * MINUTE_MS * 1000)
        });
        each.map(|time_ms| (time_ms - START_MS) / MINUTE_MS).collect()
    }

    #[test]
    fn a_clock_that_is_right_is_followed() {
        assert_eq!(times(0, &[(0, 0), (1, 1), (700, 700)]), [0, 1, 700]);
    }

    /// However often it is asked meanwhile.
    #[test]
    fn time_creeps_until_the_clock_has_caught_up() {
        let put_back = [(50, 0), (0, 0), (10, 10), (20, 20), (99, 99), (101, 101), (102, 102)];
        assert_eq!(times(0, &put_back), [50, 50, 55, 60, 99, 101, 102]);
        let mut time = EntryTime::default();
        assert_eq!(time.now(10_000, 0, 0), 10_000);
        for now_us in 1..=20_000 {
            time.now(now_us / 1000, 0, now_us);
        }
        assert_eq!(time.now(20, 0, 20_000), 10_010);
    }

    /// From what the log says, not from this node's own past.
    #[test]
    fn another_leaders_time_is_gone_on_with() {
        assert_eq!(times(START_MS + 30 * MINUTE_MS, &[(0, 500), (2, 502)]), [30, 31]);
    }

    /// A clock that was years ahead, once, does not count for years.
    #[test]
    fn what_is_far_ahead_is_given_up() {
        assert_eq!(times(START_MS + 61 * MINUTE_MS, &[(0, 0), (1, 1)]), [0, 1]);
    }
}
