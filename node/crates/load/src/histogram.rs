//! Latency histogram with three significant digits, in constant memory.

/// The largest latency that the histogram tracks, one hour. Larger latencies are recorded as this value.
const LATENCY_NS_MAX: u64 = 3_600_000_000_000;
const SIGNIFICANT_DIGITS: u8 = 3;

/// A latency histogram that records nanoseconds and reports microseconds.
pub struct Histogram(hdrhistogram::Histogram<u64>);

impl Histogram {
    pub fn new() -> Self {
        let inner = hdrhistogram::Histogram::new_with_max(LATENCY_NS_MAX, SIGNIFICANT_DIGITS);
        Self(inner.expect("the bounds are valid"))
    }

    pub fn record(&mut self, ns: u64) {
        self.0.saturating_record(ns);
    }

    pub fn merge(&mut self, other: &Self) {
        self.0.add(&other.0).expect("all histograms have the same bounds");
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    pub fn mean_us(&self) -> f64 {
        self.0.mean() / 1e3
    }

    pub fn max_us(&self) -> f64 {
        self.0.max() as f64 / 1e3
    }

    /// Returns the latency at `quantile`, which is between 0 and 1.
    pub fn percentile_us(&self, quantile: f64) -> f64 {
        self.0.value_at_quantile(quantile) as f64 / 1e3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_reports_percentiles_in_microseconds() {
        let mut histogram = Histogram::new();
        (1..=1000_u64).for_each(|us| histogram.record(us * 1000));
        assert!((histogram.percentile_us(0.5) - 500.0).abs() < 1.0);
        assert!((histogram.percentile_us(0.99) - 990.0).abs() < 1.0);
        assert!((histogram.max_us() - 1000.0).abs() < 1.0);
    }
}
