//! A histogram of fixed buckets: it is cheap to fill, and can be added up over nodes, unlike a summary.

use std::collections::VecDeque;

use pyo3::prelude::*;

/// 0.1 ms to 5 s: an fsync below 0.1 ms is as good as none, one above 5 s as bad as it gets.
const DURATION_BOUNDS_US: [i64; 15] = [
    100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000,
    1_000_000, 2_000_000, 5_000_000,
];

/// More steps than are ever under way. Steps that never end, as on a leader that is cut off, must not add up.
const BEGUN_MAX: usize = 64;

#[pyclass(module = "raftkeeper._engine")]
pub struct Histogram {
    #[pyo3(get, set)]
    bounds: Vec<i64>,
    /// How many values are at most each bound, and one more for all above.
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
    /// Steps that are being timed: number and start.
    begun: VecDeque<(u64, i64)>,
}

#[pymethods]
impl Histogram {
    #[new]
    fn new(bounds: Vec<i64>) -> Self {
        let counts = vec![0; bounds.len() + 1];
        Self {
            bounds,
            counts,
            count: 0,
            total: 0,
            last: 0,
            minimum: 0,
            maximum: 0,
            begun: VecDeque::new(),
        }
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
        if self.begun.len() == BEGUN_MAX {
            self.begun.pop_front();
        }
        self.begun.push_back((number, now_us));
    }

    fn end(&mut self, number: u64, now_us: i64) {
        while let Some(&(first, began_us)) = self.begun.front()
            && first <= number
        {
            self.begun.pop_front();
            self.add(now_us - began_us);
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
