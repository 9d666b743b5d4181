//! Quotas on the number of znodes and bytes in a subtree.
//!
//! A subtree has a quota while `/zookeeper/quota/<path>/zookeeper_limits` exists. Soft limits never reject a write.
//! Hard limits do, if the leader has enabled quota enforcement.
//!
//! As in ZooKeeper, usage is stored in the sibling znode `zookeeper_stats`, and updates do not change that znode's
//! version or timestamps. Unlike in ZooKeeper, a znode below nested quotas also counts toward the outer ones.

use core::ops::Bound;
use std::collections::BTreeMap;

use crate::error::ErrorCode;
use crate::store::{NodeId, Scan, Store, SubtreeSize};

use super::path;
use super::tree::Tree;
use super::work::{self, Turn};

pub const LIMITS: &str = "zookeeper_limits";
pub const STATS: &str = "zookeeper_stats";
const UNLIMITED: i64 = -1;
/// Maximum data size of a quota's limits or statistics znode. The data is parsed on every write in the subtree, so
/// larger data is treated as unparsable. Valid data is under 100 bytes.
const DATA_BYTES_MAX: usize = 1024;
/// The maximum number of nested quotas that apply to one znode. Beyond this, the outermost quotas are ignored. Each
/// quota adds a few microseconds to every write in its subtree, so unlimited nesting would let a client slow down
/// the ensemble.
const NESTING_MAX: usize = 16;
/// The number of quotas that the metrics cover, and the maximum length of their paths. Clients can create quotas, and
/// must not be able to make a scrape slow.
const REPORTED_MAX: usize = 1000;
const REPORTED_PATH_BYTES_MAX: usize = 256;

/// Returns the contribution of one quota path to the state size.
pub(super) const fn state_bytes(path: &str) -> u64 {
    path.len() as u64 + 48
}

/// The paths that have a quota.
#[derive(Debug, Default)]
pub(super) struct Quotas {
    /// Maps each path that has a quota to its number of `zookeeper_limits` znodes. The number is normally 1. It is
    /// 2 if the limits znode was recreated before its deleted predecessor was freed.
    paths: BTreeMap<Box<str>, u32>,
    /// The contribution of `paths` to the state size.
    pub state_bytes: u64,
    /// A quota recount or reset that the last operation started and `resume` has to finish.
    pending: Option<Pending>,
    /// Whether quota accounting is suspended, so that changes are not counted.
    pub is_paused: bool,
}

#[derive(Debug)]
enum Pending {
    /// Measure the subtree of a new quota.
    Count { subject: Box<str>, scan: Scan },
    /// Reset the statistics of all quotas in a removed subtree, in path order. `prefix` identifies the subtree, and
    /// `after` is the last path that was reset.
    Reset { prefix: Box<str>, after: Box<str> },
}

impl Quotas {
    pub fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    pub fn count(&self) -> usize {
        self.paths.len()
    }

    /// Registers a quota if `path` is a `zookeeper_limits` znode.
    pub fn add(&mut self, path: &str) {
        if let Some(subject) = subject_of(path, LIMITS) {
            *self.paths.entry(subject.into()).or_default() += 1;
            self.state_bytes += state_bytes(subject);
        }
    }

    /// Unregisters a quota if `path` is a `zookeeper_limits` znode.
    pub fn remove(&mut self, path: &str) {
        let Some(subject) = subject_of(path, LIMITS) else { return };
        let Some(count) = self.paths.get_mut(subject) else { return };
        *count -= 1;
        self.state_bytes -= state_bytes(subject);
        if *count == 0 {
            self.paths.remove(subject);
        }
    }

    /// Returns the paths whose quotas cover `path`, innermost first.
    fn enclosing<'a>(&self, path: &'a str) -> Vec<&'a str> {
        let (mut enclosing, mut at) = (Vec::new(), path);
        while !at.is_empty() && enclosing.len() < NESTING_MAX {
            // Looking up every ancestor of a deep path would be slow. Instead, find `closest`, the last quota path
            // that sorts at or before `at`. Any quota path that encloses `at` is also a prefix of `closest`, so
            // ancestors longer than their common prefix can be skipped.
            let mut before = self.paths.range::<str, _>((Bound::Unbounded, Bound::Included(at)));
            let Some((closest, _)) = before.next_back() else { break };
            if **closest == *at {
                enclosing.push(at);
            }
            let common = closest.bytes().zip(at.bytes()).take_while(|(a, b)| a == b).count();
            let slash = at.bytes().take(common + 1).rposition(|byte| byte == b'/');
            at = at.get(..slash.unwrap_or(0)).unwrap_or_default();
        }
        enclosing
    }
}

/// Returns the path that a quota applies to, given the path of one of its znodes. For example,
/// `/zookeeper/quota/a/b/<name>` yields `/a/b`.
fn subject_of<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    subject_path(path.strip_suffix(name)?.strip_suffix('/')?)
}

/// Returns whether the znode at `path` holds the limits or the statistics of a quota.
pub(super) fn is_definition(path: &str) -> bool {
    subject_of(path, LIMITS).or_else(|| subject_of(path, STATS)).is_some()
}

/// Returns whether the znode at `path` holds the statistics of a quota.
pub(super) fn is_stats(path: &str) -> bool {
    subject_of(path, STATS).is_some()
}

/// Returns the path that a znode under `/zookeeper/quota` refers to.
fn subject_path(quota_path: &str) -> Option<&str> {
    quota_path.strip_prefix(path::QUOTA).filter(|rest| rest.starts_with('/'))
}

/// Returns whether creating a znode with this name triggers a recount of a quota's usage. Besides the statistics
/// znode, this includes the limits znode, because usage is not tracked while the limits znode is missing.
fn begins_count(name: &str) -> bool {
    name == STATS || name == LIMITS
}

/// Updates the quotas after a znode was created.
pub(super) fn on_create(tree: &mut Tree, path: &str, name: &str, bytes: i64) {
    if begins_count(name)
        && let Some(subject) = subject_of(path, name)
        && tree.find(&stats_path(subject)).is_ok()
    {
        match tree.store.lookup(subject).map(|top| Scan::new(&tree.store, top)) {
            Some(scan) => {
                tree.quotas.pending = Some(Pending::Count { subject: subject.into(), scan });
            }
            None => set_stats(tree, subject, (0, 0)),
        }
    }
    add(tree, path, 1, bytes);
}

/// Updates the quotas after a subtree was detached.
pub(super) fn on_detach(tree: &mut Tree, path: &str, size: SubtreeSize) {
    tree.quotas.remove(path);
    if !tree.quotas.is_paused {
        add(tree, path, -(size.znodes as i64), -(size.data_bytes as i64));
    }
    if size.znodes > 1 {
        let prefix: Box<str> = [path, "/"].concat().into();
        tree.quotas.pending = Some(Pending::Reset { after: prefix.clone(), prefix });
    }
}

/// Continues the quota recount or reset that the last operation started, until the work limit `turn` is reached.
/// Returns whether it is finished. No other operation may run until then.
pub(super) fn resume(tree: &mut Tree, turn: Turn) -> bool {
    while tree.quotas.pending.is_some() && !tree.is_over(turn) {
        tree.quotas.pending = tree.quotas.pending.take().and_then(|pending| step(tree, pending));
    }
    tree.quotas.pending.is_none()
}

fn step(tree: &mut Tree, mut pending: Pending) -> Option<Pending> {
    match &mut pending {
        Pending::Count { subject, scan } if scan.is_finished() => {
            tree.write_size.znodes += scan.size.znodes;
            set_stats(tree, subject, (scan.size.znodes as i64, scan.size.data_bytes as i64));
            return None;
        }
        Pending::Count { scan, .. } => {
            scan.step(&tree.store);
        }
        Pending::Reset { prefix, after } => {
            let range = (Bound::Excluded(&**after), Bound::Unbounded);
            let next = tree.quotas.paths.range::<str, _>(range).next();
            after.clone_from(next.filter(|(subject, _)| subject.starts_with(&**prefix))?.0);
            tree.write_size.znodes += 1;
            set_stats(tree, after, (0, 0));
        }
    }
    Some(pending)
}

/// Recomputes the statistics of all quotas, after importing another server's tree.
pub(super) fn count_all(tree: &mut Tree) {
    for subject in tree.quotas.paths.clone().into_keys() {
        set_stats(tree, &subject, measure(&tree.store, &subject));
    }
}

fn stats_path(subject: &str) -> String {
    [path::QUOTA, subject, "/", STATS].concat()
}

fn set_stats(tree: &mut Tree, subject: &str, (count, bytes): (i64, i64)) {
    let path = stats_path(subject);
    if let Ok(stats) = tree.find(&path) {
        rewrite(tree, stats, &path, count, bytes);
    }
}

/// Adds `count` znodes and `bytes` bytes to the statistics of every quota that covers `path`.
pub(super) fn add(tree: &mut Tree, path: &str, count: i64, bytes: i64) {
    for subject in tree.quotas.enclosing(path) {
        let stats_path = stats_path(subject);
        let Ok(stats) = tree.find(&stats_path) else { continue };
        let (old_count, old_bytes) = parse(tree.store.data(stats).unwrap_or_default());
        let (count, bytes) = (old_count.saturating_add(count), old_bytes.saturating_add(bytes));
        rewrite(tree, stats, &stats_path, count, bytes);
    }
}

/// Fails if adding `count` znodes and `bytes` bytes at `path` would exceed a hard limit of an enclosing quota. If
/// `count` or `bytes` is 0, the corresponding limit is not checked, even if it is already exceeded.
pub(super) fn check(tree: &Tree, path: &str, count: i64, bytes: i64) -> Result<(), ErrorCode> {
    let exceeds = |more: i64, now: i64, max: i64| {
        more != 0 && max > UNLIMITED && now.saturating_add(more) > max
    };
    for subject in tree.quotas.enclosing(path) {
        let Some((limits, stats)) = read_definition(tree, subject) else { continue };
        let (count_max, bytes_max) = parse_hard(limits);
        let (count_now, bytes_now) = parse(stats);
        if exceeds(count, count_now, count_max) || exceeds(bytes, bytes_now, bytes_max) {
            return Err(ErrorCode::QUOTA_EXCEEDED);
        }
    }
    Ok(())
}

/// Implements `Machine::quota_totals`.
pub(super) fn totals(tree: &Tree) -> (BTreeMap<String, [i64; 4]>, usize) {
    let (mut totals, mut omitted) = (BTreeMap::new(), tree.quotas.count());
    let subjects = tree.quotas.paths.keys().take(REPORTED_MAX);
    for subject in subjects.filter(|subject| subject.len() <= REPORTED_PATH_BYTES_MAX) {
        omitted -= 1;
        let Some((limits, stats)) = read_definition(tree, subject) else { continue };
        let (soft, hard, used) = (parse(limits), parse_hard(limits), parse(stats));
        let limit = |hard: i64, soft: i64| if hard > UNLIMITED { hard } else { soft };
        let values = [limit(hard.0, soft.0), limit(hard.1, soft.1), used.0, used.1];
        let sums: &mut [i64; 4] = totals.entry(namespace(subject)).or_default();
        for (sum, value) in sums.iter_mut().zip(values) {
            *sum = sum.saturating_add(value);
        }
    }
    (totals, omitted)
}

/// Returns the label of a path in the quota metrics: the name of its top-level znode, truncated if it is very long.
pub(super) fn namespace(path: &str) -> String {
    path.chars().skip(1).take_while(|&one| one != '/').take(REPORTED_PATH_BYTES_MAX).collect()
}

/// Returns the data of a quota's limits and statistics znodes, if both exist.
fn read_definition<'a>(tree: &'a Tree, subject: &str) -> Option<(&'a [u8], &'a [u8])> {
    let read = |name: &str| {
        let id = tree.find(&[path::QUOTA, subject, "/", name].concat()).ok()?;
        Some(tree.store.data(id).unwrap_or_default())
    };
    read(LIMITS).zip(read(STATS))
}

/// Updates a quota's statistics znode. If the store is full, the statistics stay stale rather than failing the client's
/// write.
fn rewrite(tree: &mut Tree, stats: NodeId, path: &str, count: i64, bytes: i64) {
    let meta = tree.store.meta(stats);
    tree.store.meter().charge(work::OPERATION);
    let text = format!("count={count},bytes={bytes}");
    let _ = tree.write(stats, path, Some(text.as_bytes()), &meta);
}

/// Parses `count=N,bytes=M`, the format of quota statistics and soft limits, into (count, bytes).
fn parse(data: &[u8]) -> (i64, i64) {
    (parse_number(data, "count"), parse_number(data, "bytes"))
}

/// Parses the hard limits of a quota, `…;byteHardLimit=M;countHardLimit=N`, into (count, bytes).
fn parse_hard(data: &[u8]) -> (i64, i64) {
    (parse_number(data, "countHardLimit"), parse_number(data, "byteHardLimit"))
}

/// Returns the value of the quota field `wanted`. Returns −1 (unknown or unlimited) if the field is missing or
/// unparsable.
fn parse_number(data: &[u8], wanted: &str) -> i64 {
    if data.len() > DATA_BYTES_MAX {
        return UNLIMITED;
    }
    let text = core::str::from_utf8(data).unwrap_or_default();
    let mut number = UNLIMITED;
    for pair in text.split([',', ';']) {
        let mut parts = pair.split('=');
        if parts.next() == Some(wanted) {
            number = parts.next().and_then(|value| value.parse().ok()).unwrap_or(UNLIMITED);
        }
    }
    number
}

/// Returns the number of znodes and data bytes in a subtree, including its root.
pub(super) fn measure(store: &Store, path: &str) -> (i64, i64) {
    let Some(top) = store.lookup(path) else { return (0, 0) };
    let mut scan = Scan::new(store, top);
    while !scan.is_finished() {
        scan.step(store);
    }
    (scan.size.znodes as i64, scan.size.data_bytes as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_or_invalid_quota_fields_are_parsed_as_unlimited() {
        assert_eq!(parse(b"count=3,bytes=17"), (3, 17));
        assert_eq!(parse(b"count=3,bytes=17=;byteHardLimit=1;countHardLimit=2"), (3, 17));
        assert_eq!(parse(b"count=,bytes=x"), (-1, -1));
        assert_eq!(parse(b"\xff"), (-1, -1));
        let padded = |length| format!("{:length$}", "count=3,bytes=17,");
        assert_eq!(parse(padded(DATA_BYTES_MAX).as_bytes()), (3, 17));
        assert_eq!(parse(padded(DATA_BYTES_MAX + 1).as_bytes()), (-1, -1));
        let limits = b"count=3,bytes=17=;byteHardLimit=1;countHardLimit=2";
        assert_eq!(parse_hard(limits), (2, 1));
        assert_eq!(parse_hard(b"count=3,bytes=17=;byteHardLimit=;countHardLimit=-1"), (-1, -1));
        assert_eq!(parse_hard(b"count=3,bytes=17"), (-1, -1));
    }

    #[test]
    fn quotas_that_cover_a_path_are_listed_innermost_first() {
        let mut quotas =
            Quotas { paths: [("/a".into(), 1), ("/a/b".into(), 1)].into(), ..Quotas::default() };
        assert_eq!(quotas.enclosing("/a/b/c"), ["/a/b", "/a"]);
        assert_eq!(quotas.enclosing("/a/bc"), ["/a"]);
        assert!(quotas.enclosing("/b").is_empty() && quotas.enclosing("/").is_empty());
        let deep = "/x".repeat(NESTING_MAX + 5);
        quotas.paths = (1..=NESTING_MAX + 5).map(|depth| (deep[..2 * depth].into(), 1)).collect();
        assert_eq!(quotas.enclosing(&deep).len(), NESTING_MAX);
    }
}
