//! A fixed-bucket histogram. Unlike a summary, it can be aggregated across nodes.

use std::collections::VecDeque;

use pyo3::prelude::*;

/// Bucket bounds from 0.1 ms to 5 s, the useful range for fsync latency.
const DURATION_BOUNDS_US: [i64; 15] = [
    100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000,
    1_000_000, 2_000_000, 5_000_000,
];

/// Maximum number of operations that a histogram times at once. Further operations are not timed. The limit is needed
/// because some operations never finish, for example on a partitioned leader.
const TIMERS_MAX: usize = 1024;

#[pyclass(module = "raftkeeper._engine")]
#[derive(Default)]
pub struct Histogram {
    #[pyo3(get, set)]
    bounds: Vec<i64>,
    /// The number of values in each bucket. The last bucket counts the values above the highest bound.
    #[pyo3(get, set)]
    counts: Vec<u64>,
    #[pyo3(get, set)]
    count: u64,
    #[pyo3(get, set)]
    total: i64,
    #[pyo3(get, set)]
    last: i64,
    #[pyo3(get, set)]
    minimum: i64,
    #[pyo3(get, set)]
    maximum: i64,
    /// The operations being timed, as (operation number, start time).
    timers: VecDeque<(u64, i64)>,
}

#[pymethods]
impl Histogram {
    #[new]
    fn new(bounds: Vec<i64>) -> Self {
        let counts = vec![0; bounds.len() + 1];
        Self { bounds, counts, ..Self::default() }
    }

    #[staticmethod]
    fn for_durations() -> Self {
        Self::new(DURATION_BOUNDS_US.to_vec())
    }

    fn add(&mut self, value: i64) {
        let bucket = self.bounds.partition_point(|&bound| bound < value);
        self.counts[bucket] += 1;
        self.minimum = if self.count == 0 { value } else { self.minimum.min(value) };
        self.maximum = self.maximum.max(value);
        self.count += 1;
        self.total += value;
        self.last = value;
    }

    fn begin(&mut self, number: u64, now_us: i64) {
        // If too many timers are running, skip this measurement. Evicting the oldest timer instead would, under
        // sustained load, evict every timer before it ends, and nothing would be recorded.
        if self.timers.len() < TIMERS_MAX {
            self.timers.push_back((number, now_us));
        }
    }

    fn end(&mut self, number: u64, now_us: i64) {
        while let Some(&(first, started_us)) = self.timers.front()
            && first <= number
        {
            self.timers.pop_front();
            self.add(now_us - started_us);
        }
    }

    #[getter]
    fn average(&self) -> f64 {
        if self.count == 0 { 0.0 } else { self.total as f64 / self.count as f64 }
    }

    fn quantile(&self, share: f64) -> i64 {
        let wanted = share * self.count as f64;
        let mut seen = 0;
        for (&bound, &count) in self.bounds.iter().zip(&self.counts) {
            seen += count;
            if seen > 0 && seen as f64 >= wanted {
                return bound.min(self.maximum);
            }
        }
        self.maximum
    }
}
