//! Counts operations and records their latency.
//!
//! Throughput counts the responses that arrive during the measurement window. In an open loop, latency is recorded
//! for every operation scheduled during the window, even if it finishes later. Otherwise the slowest operations
//! would be left out.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::histogram::Histogram;
use crate::outbox::Step;

/// The resolution at which the longest period without any response is measured.
const SLOT: Duration = Duration::from_millis(10);

/// The results of a run. `raftkeeper.bench.results.Result` documents the fields.
#[derive(Default)]
pub struct Measurements {
    pub duration: Duration,
    pub completed: u64,
    pub requests: u64,
    pub offered: u64,
    pub unfinished: u64,
    pub dropped: u64,
    pub latency: Histogram,
    pub lag: Histogram,
    pub steps: BTreeMap<Step, Histogram>,
    pub errors: BTreeMap<i32, u64>,
    /// The index of each lost connection, and the error that ended it.
    pub lost_connections: Vec<(usize, String)>,
    pub cpu: Duration,
    /// For each 10 ms interval (`SLOT`) of the measurement window, whether any response arrived.
    slots: Vec<bool>,
}

impl Measurements {
    /// Adds the measurements of another thread of the same run.
    pub(crate) fn merge(&mut self, other: Self) {
        self.duration = self.duration.max(other.duration);
        self.completed += other.completed;
        self.requests += other.requests;
        self.offered += other.offered;
        self.unfinished += other.unfinished;
        self.dropped += other.dropped;
        self.latency.merge(&other.latency);
        self.lag.merge(&other.lag);
        for (step, histogram) in &other.steps {
            self.steps.entry(*step).or_default().merge(histogram);
        }
        for (code, count) in other.errors {
            *self.errors.entry(code).or_default() += count;
        }
        self.lost_connections.extend(other.lost_connections);
        self.cpu += other.cpu;
        self.slots.resize(self.slots.len().max(other.slots.len()), false);
        for (merged, has_response) in self.slots.iter_mut().zip(other.slots) {
            *merged |= has_response;
        }
    }

    /// Returns the longest period of the window without any response.
    pub fn longest_silence(&self) -> Duration {
        let inner = self.slots.split(|has_response| *has_response).map(<[bool]>::len).max();
        let trailing = slot_at(self.duration).saturating_sub(self.slots.len());
        SLOT * inner.unwrap_or(0).max(trailing) as u32
    }
}

fn slot_at(elapsed: Duration) -> usize {
    (elapsed.as_millis() / SLOT.as_millis()) as usize
}

/// Records the measurements of one thread. Only the measurement window, from `from` to `until`, counts toward
/// throughput and latency.
pub struct Recorder {
    pub from: Instant,
    pub until: Instant,
    is_open_loop: bool,
    /// The number of successful operations, including those outside the window.
    pub progress: u64,
    pub measurements: Measurements,
}

impl Recorder {
    pub fn new(from: Instant, until: Instant, is_open_loop: bool) -> Self {
        Self { from, until, is_open_loop, progress: 0, measurements: Measurements::default() }
    }

    pub fn offered(&mut self, scheduled: Instant, now: Instant) {
        if self.contains(scheduled) {
            self.measurements.offered += 1;
            if self.is_open_loop {
                self.measurements.lag.record(now - scheduled);
            }
        }
    }

    pub fn dropped(&mut self, scheduled: Instant) {
        self.measurements.dropped += u64::from(self.contains(scheduled));
    }

    pub fn response(&mut self, step: Step, sent: Instant, now: Instant, error: i32) {
        if error != 0 {
            *self.measurements.errors.entry(error).or_default() += 1;
        }
        if self.contains(now) {
            let Measurements { requests, steps, slots, .. } = &mut self.measurements;
            *requests += 1;
            steps.entry(step).or_default().record(now - sent);
            let slot = slot_at(now - self.from);
            slots.resize(slots.len().max(slot + 1), false);
            slots[slot] = true;
        }
    }

    pub fn succeeded(&mut self, scheduled: Instant, now: Instant) {
        self.progress += 1;
        self.measurements.completed += u64::from(self.contains(now));
        if self.contains(if self.is_open_loop { scheduled } else { now }) {
            self.measurements.latency.record(now - scheduled);
        }
    }

    pub fn unfinished(&mut self, scheduled: Instant, now: Instant) {
        if !self.is_open_loop {
            // In a closed loop, an operation starts only when an earlier one finishes, so a stall during the
            // warm-up leaves nothing to measure. Count the warm-up's unfinished operations too, so that such a
            // stall is reported.
            self.measurements.unfinished += 1;
        } else if self.contains(scheduled) {
            self.measurements.unfinished += 1;
            self.measurements.latency.record(now - scheduled);
        }
    }

    fn contains(&self, time: Instant) -> bool {
        self.from <= time && time < self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock() -> impl Fn(u64) -> Instant {
        let start = Instant::now();
        move |ms| start + Duration::from_millis(ms)
    }

    #[test]
    fn open_loop_latency_includes_late_and_unfinished_operations_but_not_the_warm_up() {
        let at = clock();
        let mut recorder = Recorder::new(at(100), at(200), true);
        recorder.succeeded(at(90), at(110));
        recorder.succeeded(at(190), at(490));
        recorder.unfinished(at(195), at(695));
        let measured = recorder.measurements;
        let latencies_ms: Vec<_> =
            measured.latency.buckets().map(|(ns, _)| ns / 1_000_000).collect();
        assert_eq!(latencies_ms, [300, 500]);
        assert_eq!((measured.completed, measured.unfinished), (1, 1));
    }

    #[test]
    fn longest_silence_considers_the_responses_of_all_threads() {
        let at = clock();
        let measure = |responses_ms: &[u64]| {
            let mut recorder = Recorder::new(at(0), at(100), false);
            for ms in responses_ms {
                recorder.response(Step::Get, at(0), at(*ms), 0);
            }
            Measurements { duration: Duration::from_millis(100), ..recorder.measurements }
        };
        let mut merged = measure(&[5, 35]);
        assert_eq!(merged.longest_silence(), Duration::from_millis(60));
        merged.merge(measure(&[75]));
        assert_eq!(merged.longest_silence(), Duration::from_millis(30));
    }
}
