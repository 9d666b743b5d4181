//! Estimates the load by path, client address, identity and operation, from a sample of requests.
//!
//! The totals outlive connections, so they include short sessions. Each operation of a multi counts separately.
//!
//! The sampling interval, or *gap*, is the number of requests between two samples. It grows with the number of
//! samples taken in the current second. A lightly loaded node samples every request, while a node serving a million
//! requests per second samples about 0.4%. Each sample is weighted by its gap. Gaps are randomized, so that a
//! client with a repeating request pattern cannot bias the sample.

use core::cmp::Reverse;
use core::hash::BuildHasher;

use super::busiest_sessions::BusiestSessions;
use super::{SECOND_US, changes_state, operation_path, operations, truncate};
use crate::auth::AuthId;
use crate::front::connection::Connection;
use crate::front::keyed_hash::KeyedState;
use crate::front::opcode::reads_tree;
use crate::machine::Machine;
use crate::ops;

/// The length of one measurement window. The reported estimates cover the current window and the previous
/// one.
const WINDOW_US: i64 = 10 * SECOND_US;
/// Controls how quickly sampling backs off. The maximum sampling interval grows by one request for every
/// `SAMPLES_PER_GAP_STEP` samples taken in the current second.
const SAMPLES_PER_GAP_STEP: u64 = 8;
const BUCKETS: usize = 128;
const NAMES_PER_BUCKET: usize = 4;
/// The number of operations of a multi that are all counted. The interval between the later ones that are counted
/// grows by one after each such number, which bounds the work for a huge multi.
const OPERATIONS_PER_STEP: u64 = 256;
/// The number of a client's identities that its load is attributed to.
const IDENTITIES_MAX: usize = 8;

/// The estimated load on one path, or of one address, identity or operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hot {
    pub name: String,
    pub reads: u64,
    pub writes: u64,
    /// The estimated traffic, in bytes: the size of the requests plus the size of the responses
    /// to reads.
    pub bytes: u64,
    /// The session that sent the most sampled requests.
    pub session: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotPaths {
    /// The length of the period that the estimates cover.
    pub window_ms: i64,
    pub paths: Vec<Hot>,
    /// The estimated load aggregated by parent path.
    pub parents: Vec<Hot>,
    pub addresses: Vec<Hot>,
    /// The load by `scheme:id`, or `anonymous`. A client with several identities counts toward each.
    pub identities: Vec<Hot>,
    pub operations: Vec<Hot>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Load {
    reads: u64,
    writes: u64,
    bytes: u64,
}

impl Load {
    /// Returns the load of `count` operations of `bytes` each.
    fn of(op: i32, count: u64, bytes: usize) -> Self {
        let writes = if changes_state(op) { count } else { 0 };
        Self { reads: count - writes, writes, bytes: count * bytes as u64 }
    }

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
    name: String,
    current: Load,
    previous: Load,
    current_sessions: BusiestSessions,
    previous_sessions: BusiestSessions,
}

impl Slot {
    const fn requests(&self) -> u64 {
        let load = self.current.plus(self.previous);
        load.reads + load.writes
    }
}

/// A fixed-size hash table of the load per name. When a bucket is full, a new name evicts the bucket's least
/// requested name, so the hottest names are retained.
#[derive(Debug, Default)]
struct Table {
    buckets: Vec<[Slot; NAMES_PER_BUCKET]>,
}

impl Table {
    fn add(&mut self, hash: KeyedState, name: &str, session: i64, load: Load) {
        self.buckets.resize_with(BUCKETS, Default::default);
        let bucket = &mut self.buckets[hash.hash_one(name) as usize % BUCKETS];
        let same_or_coldest =
            bucket.iter_mut().min_by_key(|slot| (slot.name != name, slot.requests()));
        let Some(slot) = same_or_coldest else { return };
        if slot.name != name {
            name.clone_into(&mut slot.name);
            (slot.current, slot.previous) = Default::default();
            (slot.current_sessions, slot.previous_sessions) = Default::default();
        }
        slot.current_sessions.add(session, load.reads + load.writes);
        slot.current = slot.current.plus(load);
    }

    fn start_window(&mut self) {
        for slot in self.buckets.as_flattened_mut() {
            slot.previous = core::mem::take(&mut slot.current);
            slot.previous_sessions = core::mem::take(&mut slot.current_sessions);
        }
    }

    fn hottest(&self, limit: usize) -> Vec<Hot> {
        let used = self.buckets.as_flattened().iter().filter(|slot| slot.requests() > 0);
        let mut slots: Vec<&Slot> = used.collect();
        slots.sort_unstable_by_key(|slot| (Reverse(slot.requests()), &slot.name));
        let describe = |slot: &Slot| {
            let Load { reads, writes, bytes } = slot.current.plus(slot.previous);
            let session = slot.current_sessions.busiest(&slot.previous_sessions);
            Hot { name: slot.name.clone(), reads, writes, bytes, session }
        };
        slots.into_iter().take(limit).map(describe).collect()
    }
}

#[derive(Debug, Default)]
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
    addresses: Table,
    identities: Table,
    operations: Table,
    /// A buffer for formatting an identity without allocating.
    identity: String,
}

impl HotPathSampler {
    pub fn new(hash: KeyedState) -> Self {
        Self { hash, gap: 1, countdown: 1, ..Self::default() }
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
    pub fn sample(
        &mut self,
        machine: &Machine,
        client: &Connection,
        auth: &[AuthId],
        op: i32,
        body: &[u8],
    ) {
        let weight = self.gap;
        self.samples += 1;
        self.samples_this_second += 1;
        let gap_max = 1 + self.samples_this_second / SAMPLES_PER_GAP_STEP;
        self.gap = 1 + self.hash.hash_one(self.samples) % gap_max;
        self.countdown = self.gap;

        let (hash, session, mut total) = (self.hash, client.session, Load::default());
        for (index, (op, body)) in (0..).zip(operations(op, body)) {
            let step = 1 + index / OPERATIONS_PER_STEP;
            if step > 1 && !hash.hash_one((self.samples, index)).is_multiple_of(step) {
                continue;
            }
            let response_bytes =
                if reads_tree(op) { machine.estimate_response(session, op, body, 0) } else { 0 };
            let load = Load::of(op, weight * step, body.len() + response_bytes);
            total = total.plus(load);
            self.operations.add(hash, ops::name_of(op), session, load);
            let Some(path) = operation_path(op, body) else { continue };
            self.paths.add(hash, path, session, load);
            if let Some(slash) = path.rfind('/').filter(|_| path != "/") {
                self.parents.add(hash, &path[..slash.max(1)], session, load);
            }
        }
        self.addresses.add(hash, &client.address, session, total);
        // A client that is still authenticating is not anonymous.
        if !matches!(op, ops::AUTH | ops::SASL) {
            self.add_identities(auth, session, total);
        }
    }

    /// Records a handshake. Handshakes are not sampled, because each costs far more than recording it.
    #[cold]
    pub fn add_handshake(&mut self, address: &str, bytes: usize) {
        let load = Load::of(ops::CREATE_SESSION, 1, bytes);
        self.operations.add(self.hash, "connect", 0, load);
        self.addresses.add(self.hash, address, 0, load);
    }

    fn add_identities(&mut self, auth: &[AuthId], session: i64, load: Load) {
        let is_user = |id: &&AuthId| match &*id.scheme {
            "ip" => false,
            "sasl" => !id.id.is_empty(), // see `AuthId::sasl_marker`
            _ => true,
        };
        self.identity.clear();
        for id in auth.iter().filter(is_user).take(IDENTITIES_MAX) {
            self.identity.clear();
            self.identity.extend([&*id.scheme, ":", truncate(id.public_id().as_bytes())]);
            self.identities.add(self.hash, &self.identity, session, load);
        }
        if self.identity.is_empty() {
            self.identities.add(self.hash, "anonymous", session, load);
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
            self.addresses.start_window();
            self.identities.start_window();
            self.operations.start_window();
        }
    }

    pub fn hottest(&self, limit: usize, now_us: i64) -> HotPaths {
        let window_us = self.window_starts_us.map_or(0, |(previous_us, _)| now_us - previous_us);
        HotPaths {
            window_ms: window_us.max(SECOND_US) / 1000,
            paths: self.paths.hottest(limit),
            parents: self.parents.hottest(limit),
            addresses: self.addresses.hottest(limit),
            identities: self.identities.hottest(limit),
            operations: self.operations.hottest(limit),
        }
    }
}
