//! The watches of this node's connections: one-shot, persistent and recursive.
//!
//! Each watched path has one list of watchers, sorted by connection, with a bit for each kind of watch. ZooKeeper
//! uses separate tables for data and child watches. With a single list, a deletion that fires both kinds visits
//! each connection only once.

pub mod fan_out;
pub mod index;
pub mod listing;
mod withheld;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;

use fan_out::EventCount;
use index::WatchIndex;
use withheld::Withheld;

use super::budget::ledger::Ledger;
use super::keyed_hash::{KeyedMap, KeyedState};
use super::limits::{
    LISTED_BYTES_PER_ROW, WATCH_RESERVE_PARTS, WATCHED_PATH_BYTES, WATCHER_BYTES,
    WATCHES_SWEPT_MAX, WATCHES_SWEPT_PER_ADD,
};
use crate::machine::EventKind;
use crate::meter::Meter;

/// A one-shot watch set by exists or getData.
pub const DATA: u8 = 1;
/// A one-shot watch set by getChildren.
pub const CHILD: u8 = 2;
/// A persistent watch, which fires for both data and child changes of its path.
pub const PERSISTENT: u8 = 4;
/// A persistent recursive watch, which fires for its path and all descendants, but never with child events.
pub const RECURSIVE: u8 = 8;
/// The kinds of watches that ZooKeeper keeps in its data watch table. The `wchs`, `wchc` and `wchp` commands
/// show only these.
pub const DATA_TABLE: u8 = DATA | PERSISTENT | RECURSIVE;
const CHILD_TABLE: u8 = CHILD | PERSISTENT;

/// Returns two bit masks of watch kinds: those that `event` fires on the changed path, and those that are removed
/// after firing.
const fn kinds_of(event: EventKind) -> (u8, u8) {
    match event {
        EventKind::Created | EventKind::DataChanged => (DATA_TABLE, DATA),
        EventKind::Deleted => (DATA_TABLE | CHILD_TABLE, DATA | CHILD),
        EventKind::ChildrenChanged => (CHILD_TABLE, CHILD),
    }
}

#[derive(Clone, Copy, Debug)]
struct Watcher {
    conn: u64,
    kinds: u8,
    withheld: Withheld,
}

#[derive(Debug)]
struct WatchedPath {
    path: Box<str>,
    /// The watchers of this path, sorted by connection so that lookups stay cheap when there are thousands.
    watchers: Vec<Watcher>,
    /// The number of connections that have a data watch on this path, including persistent and recursive ones.
    in_data_table: u32,
}

/// The watches of one connection.
#[derive(Debug, Default)]
struct ConnectionWatches {
    /// The IDs of the paths that this connection watches, sorted so that a listing can resume.
    paths: BTreeSet<u32>,
    /// The number of paths on which this connection has a data watch, including persistent and recursive ones.
    in_data_table: u32,
    /// The memory used by this connection's watches. Paths that other connections also watch are counted in
    /// full.
    bytes: usize,
    /// Whether the connection has had a watch outside its scope.
    may_have_withheld: bool,
}

/// All watches of this node's connections.
#[derive(Debug)]
pub struct Watches {
    paths: Vec<WatchedPath>,
    free: Vec<u32>,
    hash: KeyedState,
    by_path: WatchIndex,
    by_conn: KeyedMap<u64, ConnectionWatches>,
    /// Closed connections, each with the paths whose watches have not been removed yet.
    disconnected: Vec<(u64, BTreeSet<u32>)>,
    /// Maps a path length to the number of recursive watches on paths of that length. Firing an event skips
    /// ancestors of any other length, because hashing every ancestor of a deep path would take quadratic time.
    recursive_lengths: BTreeMap<usize, usize>,
    data_table_count: usize,
    child_table_count: usize,
    /// The number of connections that have a data watch, including persistent and recursive ones.
    data_conns: usize,
    /// The number of paths that have a data watch, including persistent and recursive ones.
    data_paths: usize,
    /// Memory used by all watched paths and their watchers.
    bytes: usize,
    bytes_max: usize,
    /// The number of watches rejected for lack of memory.
    rejected: u64,
    ledger: Ledger,
    /// The connections whose watches were evicted to free memory. They must be closed, or their clients would wait
    /// forever for events.
    evicted: Vec<u64>,
    /// The connections that receive the watch event that is currently being sent.
    recipients: Vec<u64>,
    write_events: EventCount,
}

impl Watches {
    pub fn new(hash: KeyedState, bytes_max: usize) -> Self {
        Self {
            paths: Vec::new(),
            free: Vec::new(),
            hash,
            by_path: WatchIndex::new(),
            by_conn: KeyedMap::with_hasher(hash),
            disconnected: Vec::new(),
            recursive_lengths: BTreeMap::new(),
            data_table_count: 0,
            child_table_count: 0,
            data_conns: 0,
            data_paths: 0,
            bytes: 0,
            bytes_max,
            rejected: 0,
            ledger: Ledger::default(),
            evicted: Vec::new(),
            recipients: Vec::new(),
            write_events: EventCount::default(),
        }
    }

    /// Registers a new connection. `address` is the hash of its client address.
    pub fn connect(&mut self, conn: u64, address: u64) {
        self.ledger.open(conn, address);
    }

    /// Returns the number of watches rejected for lack of memory so far.
    pub const fn rejected(&self) -> u64 {
        self.rejected
    }

    /// Returns a connection whose watches were evicted to free memory for other clients. The caller must close it.
    pub fn next_evicted(&mut self) -> Option<u64> {
        self.evicted.pop()
    }

    /// Adds watches of `kinds` on `path` for `conn`. If there is no memory, increments `rejected` instead.
    pub fn add(&mut self, conn: u64, path: &str, kinds: u8) {
        if !self.disconnected.is_empty() {
            self.sweep_some(WATCHES_SWEPT_PER_ADD);
        }
        let more = watch_bytes(path);
        let unreserved = self.bytes_max - self.bytes_max / WATCH_RESERVE_PARTS;
        if self.bytes + more > unreserved
            && self.kinds(conn, path) == 0
            && !self.make_space(conn, more, unreserved)
        {
            self.rejected += 1;
            return;
        }
        let number = self.intern(path);
        let watchers = &mut self.paths[number as usize].watchers;
        let (before, after) = match watchers.binary_search_by_key(&conn, |watcher| watcher.conn) {
            Ok(at) => {
                let before = watchers[at].kinds;
                watchers[at].kinds |= kinds;
                (before, before | kinds)
            }
            Err(at) => {
                watchers.insert(at, Watcher { conn, kinds, withheld: [None; 2] });
                self.bytes += WATCHER_BYTES;
                let watching = self.by_conn.entry(conn).or_default();
                watching.paths.insert(number);
                watching.bytes += more;
                self.ledger.set(conn, watching.bytes);
                (0, kinds)
            }
        };
        self.count(conn, number, before, after);
    }

    /// Finds `more` bytes of memory for a new watch of `conn`, and returns whether it succeeded.
    ///
    /// Any connection may use the first `unreserved` bytes of watch memory. Beyond that, the largest consumers are
    /// refused. Other connections may use the remaining memory, and evict the largest consumers when it runs out.
    fn make_space(&mut self, conn: u64, more: usize, unreserved: usize) -> bool {
        let own = self.by_conn.get(&conn).map_or(0, |watching| watching.bytes);
        self.ledger.set(conn, own + more);
        // Watches of closed connections still use memory until they are swept, so free those first. Stop as soon as
        // the new watch fits, to keep this call short.
        let target = unreserved.max(self.bytes);
        let has_space = loop {
            while self.bytes + more > target && !self.disconnected.is_empty() {
                self.sweep_some(1);
            }
            if self.bytes + more <= target {
                break true;
            }
            if self.ledger.is_among_largest(conn) {
                break false;
            }
            if self.bytes + more <= self.bytes_max {
                break true;
            }
            let Some(largest) = self.ledger.largest() else { break false };
            self.evicted.push(largest);
            self.disconnect(largest);
        };
        self.ledger.set(conn, own);
        has_space
    }

    /// Returns the kinds of watches that `conn` has on `path`.
    pub fn kinds(&self, conn: u64, path: &str) -> u8 {
        self.find(path).map_or(0, |number| kinds_in(&self.paths[number as usize].watchers, conn))
    }

    /// Removes the watches of `kinds` that `conn` has on `path`. Returns false if it had none.
    pub fn remove(&mut self, conn: u64, path: &str, kinds: u8) -> bool {
        let had = self.kinds(conn, path) & kinds != 0;
        if let Some(number) = self.find(path).filter(|_| had) {
            self.clear(number, conn, kinds);
        }
        had
    }

    /// Collects the connections that must receive an event, without duplicates, and removes the one-shot watches
    /// that fired.
    ///
    /// A connection without read permission is skipped and keeps its watch. Removing the watch would reveal that
    /// the znode has changed.
    ///
    /// Returns the amount of work spent on the search, so that the caller can count it toward the work limit.
    pub fn fire(
        &mut self,
        event: EventKind,
        path: &str,
        may_read: impl Fn(u64) -> bool,
        recipients: &mut Vec<u64>,
    ) -> Meter {
        let work = Meter::default();
        recipients.clear();
        if self.by_path.is_empty() {
            return work;
        }
        let (fired, consumed) = kinds_of(event);
        if let Some(number) = self.find(path) {
            work.charge(self.paths[number as usize].watchers.len());
            self.fire_at(number, (fired, consumed), &may_read, recipients);
        }
        if !self.recursive_lengths.is_empty() && event != EventKind::ChildrenChanged {
            self.fire_at_ancestors(path, &may_read, recipients, &work);
        }
        work
    }

    fn fire_at(
        &mut self,
        number: u32,
        (fired, consumed): (u8, u8),
        may_read: &impl Fn(u64) -> bool,
        recipients: &mut Vec<u64>,
    ) {
        let mut watchers = core::mem::take(&mut self.paths[number as usize].watchers);
        watchers.retain_mut(|watcher| {
            if watcher.kinds & fired == 0 || !may_read(watcher.conn) {
                return true;
            }
            recipients.push(watcher.conn);
            let before = watcher.kinds;
            watcher.kinds &= !consumed;
            self.count(watcher.conn, number, before, watcher.kinds);
            watcher.kinds != 0
        });
        shrink(&mut watchers);
        let empty = watchers.is_empty();
        self.paths[number as usize].watchers = watchers;
        if empty {
            self.free_path(number);
        }
    }

    fn fire_at_ancestors(
        &self,
        path: &str,
        may_read: &impl Fn(u64) -> bool,
        recipients: &mut Vec<u64>,
        work: &Meter,
    ) {
        let own = recipients.len();
        let mut rest = path;
        while let Some(at) = rest.rfind('/') {
            if rest == "/" {
                break;
            }
            rest = if at == 0 { "/" } else { &rest[..at] };
            work.charge(1);
            if !self.recursive_lengths.contains_key(&rest.len()) {
                continue;
            }
            work.charge_processing(rest.len());
            if let Some(number) = self.find(rest) {
                let watchers = &self.paths[number as usize].watchers;
                work.charge(2 * watchers.len());
                let recursive = watchers.iter().filter(|watcher| watcher.kinds & RECURSIVE != 0);
                let conns = recursive.map(|watcher| watcher.conn);
                recipients.extend(conns.filter(|&conn| may_read(conn)));
            }
        }
        if recipients.len() > own {
            recipients.sort_unstable();
            recipients.dedup();
        }
    }

    /// Removes a bounded number of a closed connection's watches, and leaves the rest to `sweep`.
    ///
    /// Until the sweep, `fire` may still return the ID of the closed connection. This is harmless, because
    /// connection IDs are never reused.
    pub fn disconnect(&mut self, conn: u64) {
        self.ledger.set(conn, 0);
        if let Some(watching) = self.by_conn.remove(&conn) {
            self.data_conns -= usize::from(watching.in_data_table > 0);
            self.disconnected.push((conn, watching.paths));
            self.sweep();
        }
    }

    /// Removes up to `WATCHES_SWEPT_MAX` of the watches that closed connections have left behind.
    pub fn sweep(&mut self) {
        self.sweep_some(WATCHES_SWEPT_MAX);
    }

    fn sweep_some(&mut self, count: usize) {
        let mut left = count;
        while left > 0 {
            let Some((conn, numbers)) = self.disconnected.last_mut() else { return };
            let conn = *conn;
            if let Some(number) = numbers.pop_first() {
                left -= 1;
                self.clear(number, conn, u8::MAX);
            } else {
                self.disconnected.pop();
            }
        }
    }

    fn find(&self, path: &str) -> Option<u32> {
        self.find_hashed(path, self.hash.hash_one(path) as u32)
    }

    fn find_hashed(&self, path: &str, hash: u32) -> Option<u32> {
        self.by_path.candidates(hash).find(|&number| *self.paths[number as usize].path == *path)
    }

    fn intern(&mut self, path: &str) -> u32 {
        let hash = self.hash.hash_one(path) as u32;
        if let Some(number) = self.find_hashed(path, hash) {
            return number;
        }
        let entry =
            WatchedPath { path: path.into(), watchers: Vec::with_capacity(1), in_data_table: 0 };
        let number = if let Some(number) = self.free.pop() {
            self.paths[number as usize] = entry;
            number
        } else {
            self.paths.push(entry);
            self.paths.len() as u32 - 1
        };
        self.bytes += path.len() + WATCHED_PATH_BYTES;
        self.by_path.insert(number, hash);
        number
    }

    fn clear(&mut self, number: u32, conn: u64, kinds: u8) {
        let watchers = &mut self.paths[number as usize].watchers;
        let Ok(at) = watchers.binary_search_by_key(&conn, |watcher| watcher.conn) else {
            return;
        };
        let before = watchers[at].kinds;
        let after = before & !kinds;
        watchers[at].kinds = after;
        if after == 0 {
            watchers.remove(at);
            shrink(watchers);
        }
        let empty = watchers.is_empty();
        self.count(conn, number, before, after);
        if empty {
            self.free_path(number);
        }
    }

    fn free_path(&mut self, number: u32) {
        let entry = &mut self.paths[number as usize];
        self.by_path.remove(number);
        self.bytes -= entry.path.len() + WATCHED_PATH_BYTES;
        entry.path = Box::default();
        entry.watchers = Vec::new();
        self.free.push(number);
    }

    /// Updates the watch counters after a connection's watches on a path have changed. Removes the path from the
    /// connection's set if it has no watches left there.
    fn count(&mut self, conn: u64, number: u32, before: u8, after: u8) {
        let data = |kinds: u8| (kinds & DATA_TABLE).count_ones() as usize;
        let child = |kinds: u8| (kinds & CHILD_TABLE).count_ones() as usize;
        let recursive = |kinds: u8| usize::from(kinds & RECURSIVE != 0);
        self.data_table_count = self.data_table_count + data(after) - data(before);
        self.child_table_count = self.child_table_count + child(after) - child(before);
        if recursive(before) != recursive(after) {
            let length = self.paths[number as usize].path.len();
            let count = self.recursive_lengths.entry(length).or_default();
            *count = *count + recursive(after) - recursive(before);
            if *count == 0 {
                self.recursive_lengths.remove(&length);
            }
        }
        self.bytes -= if after == 0 { WATCHER_BYTES } else { 0 };
        let (was, is) = (u32::from(data(before) > 0), u32::from(data(after) > 0));
        let path = &mut self.paths[number as usize];
        recount(&mut path.in_data_table, &mut self.data_paths, was, is);
        // A closed connection has already been removed from `by_conn`, so it has no counters left to update.
        let Some(watching) = self.by_conn.get_mut(&conn) else { return };
        recount(&mut watching.in_data_table, &mut self.data_conns, was, is);
        if after == 0 {
            watching.paths.remove(&number);
            watching.bytes -= watch_bytes(&path.path);
            self.ledger.set(conn, watching.bytes);
            if watching.paths.is_empty() {
                self.by_conn.remove(&conn);
            }
        }
    }

    /// Returns the memory used by all watches.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of watches as ZooKeeper counts them: the sum of its data watch and child watch tables.
    pub const fn watch_count(&self) -> usize {
        self.data_table_count + self.child_table_count
    }

    /// Returns the numbers of connections, paths and watches, counting only data, persistent and recursive watches.
    pub const fn data_counts(&self) -> (usize, usize, usize) {
        (self.data_conns, self.data_paths, self.data_table_count)
    }

    /// Returns one page of the paths on which a connection has data watches, and the path ID at which the
    /// next page starts (`None` after the last page).
    ///
    /// Examines up to `count` watched paths, starting at the path ID `from`. Stops early after
    /// `LISTED_BYTES_PER_ROW` bytes of paths.
    pub fn paths_of_connection(
        &self,
        conn: u64,
        from: u32,
        count: usize,
    ) -> (Vec<&str>, Option<u32>) {
        let (mut names, mut bytes) = (Vec::new(), 0);
        let Some(watching) = self.by_conn.get(&conn) else { return (names, None) };
        for (at, &number) in watching.paths.range(from..).enumerate() {
            if at == count || bytes > LISTED_BYTES_PER_ROW {
                return (names, Some(number));
            }
            let WatchedPath { path, watchers, .. } = &self.paths[number as usize];
            if kinds_in(watchers, conn) & DATA_TABLE != 0 {
                names.push(&**path);
                bytes += path.len();
            }
        }
        (names, None)
    }

    /// Returns the watched path with the ID `number` and the connections that have data watches on it. Returns `None`
    /// if `number` is past the last path.
    pub fn at(&self, number: u32) -> Option<(&str, impl Iterator<Item = u64>)> {
        let path = self.paths.get(number as usize)?;
        let watchers = path.watchers.iter().filter(|watcher| watcher.kinds & DATA_TABLE != 0);
        Some((&*path.path, watchers.map(|watcher| watcher.conn)))
    }
}

/// Frees the spare capacity of a watcher list, since that memory is not charged to any connection.
fn shrink(watchers: &mut Vec<Watcher>) {
    if watchers.capacity() > 4 * watchers.len() {
        watchers.shrink_to_fit();
    }
}

const fn watch_bytes(path: &str) -> usize {
    path.len() + WATCHED_PATH_BYTES + WATCHER_BYTES
}

/// Returns the kinds of watches that `conn` has in `watchers`.
fn kinds_in(watchers: &[Watcher], conn: u64) -> u8 {
    let found = watchers.binary_search_by_key(&conn, |watcher| watcher.conn);
    found.map_or(0, |at| watchers[at].kinds)
}

/// Updates the watch count `own` of one path or connection by `is - was`. Also maintains `all`, the number of paths
/// or connections with a nonzero count.
fn recount(own: &mut u32, all: &mut usize, was: u32, is: u32) {
    let before = *own;
    *own = before + is - was;
    *all = *all + usize::from(*own > 0) - usize::from(before > 0);
}

#[cfg(test)]
mod tests;
