//! A latency histogram with three significant digits, in bounded memory.

use std::time::Duration;

const SIGNIFICANT_DIGITS: u8 = 3;

#[derive(Clone)]
pub struct Histogram(hdrhistogram::Histogram<u64>);

impl Default for Histogram {
    #[expect(clippy::expect_used, reason = "the precision is a valid constant")]
    fn default() -> Self {
        Self(hdrhistogram::Histogram::new(SIGNIFICANT_DIGITS).expect("the precision is valid"))
    }
}

impl Histogram {
    pub fn record(&mut self, duration: Duration) {
        // The histogram grows on demand, so recording cannot fail.
        let _ = self.0.record(duration.as_nanos() as u64);
    }

    pub fn merge(&mut self, other: &Self) {
        let _ = self.0.add(&other.0);
    }

    /// Returns the upper bound in nanoseconds and the sample count of each non-empty bucket.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter_recorded().map(|bucket| (bucket.value_iterated_to(), bucket.count_at_value()))
    }
}
