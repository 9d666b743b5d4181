//! Quotas: the count and bytes of a subtree, kept in `/zookeeper/quota/<path>/zookeeper_stats`.
//!
//! A subtree has a quota while `/zookeeper/quota/<path>/zookeeper_limits` exists. Soft limits refuse
//! nothing; hard ones do in an entry whose leader enforces them. The statistics are data of a znode
//! whose version and times stay, as in ZooKeeper. A quota counts its whole subtree; before feature level 3 it
//! counted, as ZooKeeper's does, only what no other quota in there did.

use std::collections::BTreeSet;

use crate::error::ErrorCode;
use crate::store::{NodeId, Store};

use super::path;
use super::tree::Tree;

pub const LIMITS: &str = "zookeeper_limits";
pub const STATS: &str = "zookeeper_stats";
const UNLIMITED: i64 = -1;
/// Longer limits or statistics are as good as unreadable: they are read with every write below them, and
/// those that can be read have less than a hundred bytes.
const DATA_BYTES_MAX: usize = 1024;
/// When one entry has counted so many znodes for new statistics, it refuses further ones. That is some milliseconds
/// of work, and a multi of a megabyte could ask for thousands of counts. One subtree is counted however large it is.
const COUNTED_MAX: u64 = 100_000;
/// Quotas that count one znode; of more the nearest ones do. Each costs every write below it some microseconds, and
/// one client can make any number of them.
const AROUND_MAX: usize = 16;

/// Returns what the entry for a path with a quota adds to the state size.
pub(super) const fn state_bytes(path: &str) -> u64 {
    path.len() as u64 + 48
}

/// The paths that have a quota.
#[derive(Debug, Default)]
pub(super) struct Quotas {
    paths: BTreeSet<Box<str>>,
    /// State size of `paths`.
    pub state_bytes: u64,
    /// Znodes counted for new statistics in the entry under way.
    counted: u64,
    /// Whether quotas also count what is below another quota in their subtree, in that entry.
    counts_nested: bool,
}

impl Quotas {
    /// Another entry.
    pub const fn begin_entry(&mut self, counts_nested: bool) {
        self.counted = 0;
        self.counts_nested = counts_nested;
    }

    pub fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    pub fn count(&self) -> usize {
        self.paths.len()
    }

    /// A znode named `zookeeper_limits` came to be.
    pub fn add(&mut self, store: &Store, limits: NodeId) {
        if let Some(path) = limited_path(store, limits) {
            let bytes = state_bytes(&path);
            if self.paths.insert(path) {
                self.state_bytes += bytes;
            }
        }
    }

    /// It is about to go.
    pub fn remove(&mut self, store: &Store, limits: NodeId) {
        if let Some(path) = limited_path(store, limits)
            && self.paths.remove(&path)
        {
            self.state_bytes -= state_bytes(&path);
        }
    }

    /// The paths whose quotas count what happens at `path`, the nearest first.
    fn around<'a>(&self, path: &'a str) -> Vec<&'a str> {
        let most = if self.counts_nested { AROUND_MAX } else { 1 };
        let (mut around, mut at) = (Vec::new(), path);
        while !at.is_empty() && around.len() < most {
            if self.paths.contains(at) {
                around.push(at);
            }
            at = at.rsplit_once('/').map_or("", |(parent, _)| parent);
        }
        around
    }
}

/// `/a/b` for the znode `/zookeeper/quota/a/b/zookeeper_limits`.
fn limited_path(store: &Store, limits: NodeId) -> Option<Box<str>> {
    let mut bytes = Vec::new();
    store.push_path(limits, &mut bytes);
    let text = core::str::from_utf8(&bytes).ok()?;
    quoted_path(text.rsplit_once('/')?.0).map(Into::into)
}

/// The path that a znode under `/zookeeper/quota` stands for.
fn quoted_path(quota_path: &str) -> Option<&str> {
    quota_path.strip_prefix(path::QUOTA).filter(|rest| rest.starts_with('/'))
}

/// Refuses new statistics when this entry has counted enough. It is the same for all members, as the same
/// entries have counted the same.
pub(super) fn check_count(tree: &Tree, path: &str, name: &str) -> Result<(), ErrorCode> {
    let is_due = begins_count(&tree.quotas, name) && path.starts_with(path::QUOTA);
    if is_due && tree.quotas.counted >= COUNTED_MAX {
        return Err(ErrorCode::SYSTEM_ERROR);
    }
    Ok(())
}

/// Whether creating a znode of this name counts the subtree. New limits do so too: without limits the statistics were
/// not kept up to date.
fn begins_count(quotas: &Quotas, name: &str) -> bool {
    name == STATS || name == LIMITS && quotas.counts_nested
}

/// A znode was created.
pub(super) fn on_create(tree: &mut Tree, path: &str, name: &str, bytes: i64) {
    if begins_count(&tree.quotas, name)
        && let Some((parent, _)) = path.rsplit_once('/')
        && let Some(subject) = quoted_path(parent)
    {
        let stats_path = [parent, "/", STATS].concat();
        if let Ok(stats) = tree.find(&stats_path) {
            let (count, bytes) = measure(&tree.store, subject);
            tree.quotas.counted = tree.quotas.counted.saturating_add(count as u64);
            rewrite(tree, stats, &stats_path, count, bytes);
        }
    }
    add(tree, path, 1, bytes);
}

/// Counts for all quotas anew, in a tree whose statistics are those of another server.
pub(super) fn count_all(tree: &mut Tree) {
    for subject in tree.quotas.paths.clone() {
        let stats_path = [path::QUOTA, &subject, "/", STATS].concat();
        if let Ok(stats) = tree.find(&stats_path) {
            let (count, bytes) = measure(&tree.store, &subject);
            rewrite(tree, stats, &stats_path, count, bytes);
        }
    }
}

/// Adds to the statistics of the quotas that `path` falls under.
pub(super) fn add(tree: &mut Tree, path: &str, count: i64, bytes: i64) {
    for subject in tree.quotas.around(path) {
        let stats_path = [path::QUOTA, subject, "/", STATS].concat();
        let Ok(stats) = tree.find(&stats_path) else { continue };
        let (old_count, old_bytes) = parse(tree.store.data(stats).unwrap_or_default());
        let (count, bytes) = (old_count.saturating_add(count), old_bytes.saturating_add(bytes));
        rewrite(tree, stats, &stats_path, count, bytes);
    }
}

/// Refuses what would take a quota that `path` falls under beyond a hard limit. What does not change
/// a number is not measured against its limit, however far beyond that it is.
pub(super) fn check(tree: &Tree, path: &str, count: i64, bytes: i64) -> Result<(), ErrorCode> {
    let exceeds = |more: i64, now: i64, max: i64| {
        more != 0 && max > UNLIMITED && now.saturating_add(more) > max
    };
    for subject in tree.quotas.around(path) {
        let read = |name: &str| {
            let id = tree.find(&[path::QUOTA, subject, "/", name].concat()).ok()?;
            Some(tree.store.data(id).unwrap_or_default())
        };
        let (Some(limits), Some(stats)) = (read(LIMITS), read(STATS)) else { continue };
        let (count_max, bytes_max) = parse_hard(limits);
        let (count_now, bytes_now) = parse(stats);
        if exceeds(count, count_now, count_max) || exceeds(bytes, bytes_now, bytes_max) {
            return Err(ErrorCode::QUOTA_EXCEEDED);
        }
    }
    Ok(())
}

/// A store without room for a few digits keeps the old statistics: a quota that is off by one is
/// better than a write that is refused for it.
fn rewrite(tree: &mut Tree, stats: NodeId, path: &str, count: i64, bytes: i64) {
    let meta = tree.store.meta(stats);
    let text = format!("count={count},bytes={bytes}");
    let _ = tree.write(stats, path, Some(text.as_bytes()), &meta);
}

/// Reads `count=N,bytes=M`: statistics, or soft limits.
fn parse(data: &[u8]) -> (i64, i64) {
    (parse_number(data, "count"), parse_number(data, "bytes"))
}

/// Reads `…;byteHardLimit=M;countHardLimit=N`. Returns count and bytes.
fn parse_hard(data: &[u8]) -> (i64, i64) {
    (parse_number(data, "countHardLimit"), parse_number(data, "byteHardLimit"))
}

/// A number that is missing, unreadable or too long is −1, which stands for unknown, or for no limit.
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

/// Znodes and bytes of a subtree, itself included.
pub(super) fn measure(store: &Store, path: &str) -> (i64, i64) {
    let (mut count, mut bytes) = (0, 0);
    let mut open: Vec<NodeId> = store.lookup(path).into_iter().collect();
    while let Some(id) = open.pop() {
        count += 1;
        bytes += store.data(id).map_or(0, <[u8]>::len) as i64;
        open.extend(store.children(id));
    }
    (count, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_are_read_leniently() {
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
    fn quotas_around_a_path_are_found() {
        let mut quotas = Quotas { paths: ["/a".into(), "/a/b".into()].into(), ..Quotas::default() };
        assert_eq!(quotas.around("/a/b/c"), ["/a/b"], "the nearest alone");
        quotas.begin_entry(true);
        assert_eq!(quotas.around("/a/b/c"), ["/a/b", "/a"]);
        assert_eq!(quotas.around("/a/bc"), ["/a"]);
        assert!(quotas.around("/b").is_empty() && quotas.around("/").is_empty());
        let deep = "/x".repeat(AROUND_MAX + 5);
        quotas.paths = (1..=AROUND_MAX + 5).map(|depth| deep[..2 * depth].into()).collect();
        assert_eq!(quotas.around(&deep).len(), AROUND_MAX);
    }
}
