//! Estimates the most requested paths from a sample of requests.
//!
//! The sampling interval, or *gap*, is the number of requests between two samples. It grows with the number of
//! samples taken in the current second. A lightly loaded node samples every request, while a node serving a million
//! requests per second samples about 0.4%. Each sample is weighted by its gap. Gaps are randomized, so that a
//! client with a repeating request pattern cannot bias the sample.

use core::cmp::Reverse;
use core::hash::BuildHasher;

use super::{SECOND_US, request_path};
use crate::front::keyed_hash::KeyedState;
use crate::front::opcode::{is_write, reads_tree};
use crate::machine::Machine;

/// The length of one measurement window. The reported estimates cover the current window and the previous
/// one.
const WINDOW_US: i64 = 10 * SECOND_US;
/// Controls how quickly sampling backs off. The maximum sampling interval grows by one request for every
/// `SAMPLES_PER_GAP_STEP` samples taken in the current second.
const SAMPLES_PER_GAP_STEP: u64 = 8;
const BUCKETS: usize = 128;
const PATHS_PER_BUCKET: usize = 4;

/// The estimated load on one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotPath {
    pub path: String,
    pub reads: u64,
    pub writes: u64,
    /// The estimated traffic on this path, in bytes: the size of the requests plus the size of the responses
    /// to reads.
    pub bytes: u64,
    /// The session that sent the most recently sampled request for this path.
    pub session: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotPaths {
    /// The length of the period that the estimates cover.
    pub window_ms: i64,
    pub paths: Vec<HotPath>,
    /// The estimated load aggregated by parent path.
    pub parents: Vec<HotPath>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Load {
    reads: u64,
    writes: u64,
    bytes: u64,
}

impl Load {
    const fn plus(self, other: Self) -> Self {
        Self {
            reads: self.reads + other.reads,
            writes: self.writes + other.writes,
            bytes: self.bytes + other.bytes,
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Slot {
    path: String,
    session: i64,
    current: Load,
    previous: Load,
}

impl Slot {
    const fn requests(&self) -> u64 {
        let load = self.current.plus(self.previous);
        load.reads + load.writes
    }
}

/// A fixed-size hash table of the load per path. When a bucket is full, a new path evicts the bucket's least
/// requested path, so the hottest paths are retained.
#[derive(Debug, Default)]
struct Table {
    buckets: Vec<[Slot; PATHS_PER_BUCKET]>,
}

impl Table {
    fn add(&mut self, hash: KeyedState, path: &str, session: i64, load: Load) {
        self.buckets.resize_with(BUCKETS, Default::default);
        let bucket = &mut self.buckets[hash.hash_one(path) as usize % BUCKETS];
        let same_or_coldest =
            bucket.iter_mut().min_by_key(|slot| (slot.path != path, slot.requests()));
        let Some(slot) = same_or_coldest else { return };
        if slot.path != path {
            path.clone_into(&mut slot.path);
            (slot.current, slot.previous) = Default::default();
        }
        slot.session = session;
        slot.current = slot.current.plus(load);
    }

    fn start_window(&mut self) {
        for slot in self.buckets.as_flattened_mut() {
            slot.previous = core::mem::take(&mut slot.current);
        }
    }

    fn hottest(&self, limit: usize) -> Vec<HotPath> {
        let used = self.buckets.as_flattened().iter().filter(|slot| slot.requests() > 0);
        let mut slots: Vec<&Slot> = used.collect();
        slots.sort_unstable_by_key(|slot| (Reverse(slot.requests()), &slot.path));
        let describe = |slot: &Slot| {
            let Load { reads, writes, bytes } = slot.current.plus(slot.previous);
            HotPath { path: slot.path.clone(), reads, writes, bytes, session: slot.session }
        };
        slots.into_iter().take(limit).map(describe).collect()
    }
}

#[derive(Debug)]
pub struct HotPathSampler {
    hash: KeyedState,
    /// The number of requests between the previous sample and the next one.
    gap: u64,
    /// The number of requests until the next sample.
    countdown: u64,
    samples: u64,
    samples_this_second: u64,
    second_start_us: i64,
    /// The start times of the previous and the current measurement window. `None` before the first tick.
    window_starts_us: Option<(i64, i64)>,
    paths: Table,
    parents: Table,
}

impl HotPathSampler {
    pub fn new(hash: KeyedState) -> Self {
        Self {
            hash,
            gap: 1,
            countdown: 1,
            samples: 0,
            samples_this_second: 0,
            second_start_us: 0,
            window_starts_us: None,
            paths: Table::default(),
            parents: Table::default(),
        }
    }

    /// Counts a request, and returns whether it is selected for sampling. If so, the caller must pass it to
    /// `sample`.
    pub const fn is_due(&mut self) -> bool {
        self.countdown = self.countdown.saturating_sub(1);
        self.countdown == 0
    }

    /// Records a sampled request, weighted by the number of requests since the previous sample. Then chooses
    /// how many requests to skip before the next sample.
    #[cold]
    pub fn sample(&mut self, machine: &Machine, session: i64, op: i32, body: &[u8]) {
        let weight = self.gap;
        self.samples += 1;
        self.samples_this_second += 1;
        let gap_max = 1 + self.samples_this_second / SAMPLES_PER_GAP_STEP;
        self.gap = 1 + self.hash.hash_one(self.samples) % gap_max;
        self.countdown = self.gap;

        let Some(path) = request_path(op, body) else { return };
        let load = if is_write(op) {
            Load { reads: 0, writes: weight, bytes: weight * body.len() as u64 }
        } else {
            let response_bytes =
                if reads_tree(op) { machine.estimate_response(session, op, body, 0) } else { 0 };
            Load { reads: weight, writes: 0, bytes: weight * (body.len() + response_bytes) as u64 }
        };
        self.paths.add(self.hash, path, session, load);
        if let Some(slash) = path.rfind('/').filter(|_| path != "/") {
            self.parents.add(self.hash, &path[..slash.max(1)], session, load);
        }
    }

    /// Resets the sampling interval once per second, and starts a new measurement window when the current one
    /// has ended.
    pub fn tick(&mut self, now_us: i64) {
        if now_us - self.second_start_us >= SECOND_US {
            (self.second_start_us, self.samples_this_second) = (now_us, 0);
            (self.gap, self.countdown) = (1, 1);
        }
        let (_, current_us) = *self.window_starts_us.get_or_insert((now_us, now_us));
        if now_us - current_us >= WINDOW_US {
            self.window_starts_us = Some((current_us, now_us));
            self.paths.start_window();
            self.parents.start_window();
        }
    }

    pub fn hottest(&self, limit: usize, now_us: i64) -> HotPaths {
        let window_us = self.window_starts_us.map_or(0, |(previous_us, _)| now_us - previous_us);
        HotPaths {
            window_ms: window_us.max(SECOND_US) / 1000,
            paths: self.paths.hottest(limit),
            parents: self.parents.hottest(limit),
        }
    }
}
