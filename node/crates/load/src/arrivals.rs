//! Schedules operations for an open-loop (fixed-rate) benchmark. Start times follow a Poisson process, and each
//! operation is assigned to a random connection.
//!
//! The schedule does not depend on the server's responses, which avoids coordinated omission. If the server stalls,
//! operations are still scheduled, and the stall shows up in their latency.

use std::time::{Duration, Instant};

use crate::random::Random;

/// Limits the time between two arrivals, so that a tiny rate cannot overflow the clock.
const GAP_S_MAX: f64 = 1e6;

pub struct Arrivals {
    rate: f64,
    connections: usize,
    random: Random,
    next: Instant,
}

impl Arrivals {
    pub fn new(rate: f64, connections: usize, random: Random, start: Instant) -> Self {
        let mut arrivals = Self { rate, connections, random, next: start };
        arrivals.advance();
        arrivals
    }

    /// Returns the time of the next arrival.
    pub fn next_time(&self) -> Instant {
        self.next
    }

    /// Returns the time and connection index of the next arrival, unless it is later than `limit`.
    pub fn pop_due(&mut self, limit: Instant) -> Option<(Instant, usize)> {
        let scheduled = self.next;
        (scheduled <= limit).then(|| {
            self.advance();
            (scheduled, (self.random.next_u64() % self.connections as u64) as usize)
        })
    }

    /// Estimates the number of arrivals between `from` and `until` that have not been returned yet.
    pub fn remaining(&self, from: Instant, until: Instant) -> u64 {
        (until.saturating_duration_since(self.next.max(from)).as_secs_f64() * self.rate) as u64
    }

    fn advance(&mut self) {
        let gap_s = self.random.exponential() / self.rate;
        self.next += Duration::from_secs_f64(gap_s.clamp(0.0, GAP_S_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrivals_are_poisson_distributed_and_spread_over_the_connections() {
        let start = Instant::now();
        let mut arrivals = Arrivals::new(1000.0, 4, Random::new(1, 0), start);
        let end = start + Duration::from_secs(100);
        let all: Vec<_> = std::iter::from_fn(|| arrivals.pop_due(end)).collect();
        assert!((99_000..101_000).contains(&all.len()), "{}", all.len());
        // In a Poisson process, 1/e of the gaps are longer than the mean.
        let mean = Duration::from_millis(1);
        let long_gaps = all.windows(2).filter(|pair| pair[1].0 - pair[0].0 > mean).count();
        assert!((36_000..37_600).contains(&long_gaps), "{long_gaps}");
        for connection in 0..4 {
            let share = all.iter().filter(|arrival| arrival.1 == connection).count();
            assert!((24_000..26_000).contains(&share), "{share}");
        }
        assert_eq!(arrivals.remaining(start, end), 0);
    }
}
