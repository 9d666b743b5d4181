//! Finds the largest subtrees and child lists with an incremental depth-first scan.
//!
//! Writes continue between the steps of the scan, so the result is not a point-in-time view. A znode that
//! exists throughout the scan is normally counted exactly once. `ChildCursor` describes how the scan resumes
//! after a deletion.

use core::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{ChildCursor, InspectError, STEPS_MAX};
use crate::auth::AuthId;
use crate::machine::capacity::ZNODE_BYTES;
use crate::machine::{Machine, acl, stat};
use crate::store::{NodeId, Store, Znode};

/// The size of a `getChildren2` response with no children: the header, the child count and the Stat.
const EMPTY_LIST_BYTES: u64 = 16 + 4 + stat::BYTES as u64;
/// The size of the length prefix of each name in a response.
const NAME_PREFIX_BYTES: u64 = 4;
/// The limit on the total size of the paths in each result list. No more entries are added once it is
/// reached.
const LIST_BYTES_MAX: usize = 1 << 20;

/// The size of a znode and all its descendants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubtreeUsage {
    pub path: String,
    pub znodes: u64,
    pub data_bytes: u64,
    /// The estimated memory use of the subtree: its names and data, plus a fixed overhead per znode.
    pub total_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildListUsage {
    pub path: String,
    pub children: u64,
    /// The size of the response to a `getChildren2` request for this znode.
    pub response_bytes: u64,
}

/// The result of a usage scan. The lists of subtrees and of child lists are each sorted by size, largest
/// first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub total: SubtreeUsage,
    pub subtrees: Vec<SubtreeUsage>,
    pub child_lists: Vec<ChildListUsage>,
}

/// The running totals for one znode and its subtree during a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Tally {
    czxid: i64,
    id: NodeId,
    znodes: u64,
    data_bytes: u64,
    total_bytes: u64,
    children: u64,
    response_bytes: u64,
}

impl Tally {
    fn new(id: NodeId, znode: &Znode<'_>) -> Self {
        let data_bytes = znode.data.map_or(0, <[u8]>::len) as u64;
        Self {
            czxid: znode.meta.czxid,
            id,
            znodes: 1,
            data_bytes,
            total_bytes: ZNODE_BYTES + znode.name.len() as u64 + data_bytes,
            children: 0,
            response_bytes: EMPTY_LIST_BYTES,
        }
    }

    fn exists(&self, store: &Store) -> bool {
        store.read(self.id).is_some_and(|znode| znode.meta.czxid == self.czxid)
    }

    const fn subtree(&self, path: String) -> SubtreeUsage {
        let Self { znodes, data_bytes, total_bytes, .. } = *self;
        SubtreeUsage { path, znodes, data_bytes, total_bytes }
    }
}

/// An entry of the scan's stack: a znode whose children are being scanned.
#[derive(Debug)]
struct Frame {
    tally: Tally,
    next: Option<ChildCursor>,
    /// Whether ACLs allow the caller to see the path of this znode.
    is_visible: bool,
    /// Whether ACLs allow the caller to list this znode's children.
    is_listable: bool,
}

/// The largest znodes found so far, ranked by either subtree size or child list size.
#[derive(Debug, Default)]
struct Ranking {
    /// A min-heap of the largest znodes found so far.
    heap: BinaryHeap<Reverse<(u64, Tally)>>,
    /// The ranked znodes whose paths have not been looked up yet, smallest first. Filled when the scan ends.
    unnamed: Vec<Tally>,
    path_bytes: usize,
}

impl Ranking {
    fn offer(&mut self, size: u64, tally: Tally, limit: usize) {
        if self.heap.len() < limit {
            self.heap.push(Reverse((size, tally)));
        } else if let Some(mut smallest) = self.heap.peek_mut()
            && smallest.0.0 < size
        {
            *smallest = Reverse((size, tally));
        }
    }

    fn finish(&mut self) {
        self.unnamed.extend(core::iter::from_fn(|| self.heap.pop()).map(|entry| entry.0.1));
    }

    /// Pops the largest ranked znode that still exists, and returns it with its path.
    fn next_named(&mut self, machine: &Machine) -> Option<(String, Tally)> {
        if self.path_bytes > LIST_BYTES_MAX {
            return None;
        }
        let mut largest_first = core::iter::from_fn(|| self.unnamed.pop());
        let tally = largest_first.find(|tally| tally.exists(machine.store()))?;
        let path = machine.tree.path_of(tally.id);
        self.path_bytes += path.len();
        Some((path, tally))
    }
}

/// An incremental scan for the largest subtrees and child lists. It keeps its own stack, because a tree can be too deep
/// for recursion.
#[derive(Debug)]
pub struct UsageScan {
    auth: Vec<AuthId>,
    limit: usize,
    depth_max: usize,
    stack: Vec<Frame>,
    subtrees: Ranking,
    child_lists: Ranking,
    usage: Usage,
}

impl UsageScan {
    /// Starts a scan of the subtree at `path`. The scan finds the `limit` largest child lists and the `limit`
    /// largest subtrees. Only subtrees rooted at most `depth_max` levels below `path` are ranked.
    ///
    /// # Errors
    /// Fails if the znode does not exist, `auth` may not read it, or a write or snapshot is partially applied.
    pub fn new(
        machine: &Machine,
        path: &str,
        auth: Vec<AuthId>,
        limit: usize,
        depth_max: usize,
    ) -> Result<Self, InspectError> {
        let (id, znode) = machine.find_permitted(path, acl::READ, &auth)?;
        let next = ChildCursor::first(machine.store(), id);
        let top =
            Frame { tally: Tally::new(id, &znode), next, is_visible: true, is_listable: true };
        let total = SubtreeUsage { path: path.into(), ..SubtreeUsage::default() };
        Ok(Self {
            auth,
            limit,
            depth_max,
            stack: vec![top],
            subtrees: Ranking::default(),
            child_lists: Ranking::default(),
            usage: Usage { total, ..Usage::default() },
        })
    }

    /// Scans until the work limit is reached. Returns the result once the scan is complete.
    pub fn step(&mut self, machine: &Machine) -> Option<&Usage> {
        machine.check_consistent().ok()?;
        let turn = machine.turn(STEPS_MAX);
        self.revalidate_top(machine.store());
        while !machine.is_over(turn) {
            if !self.stack.is_empty() {
                self.advance(machine);
            } else if let Some((path, tally)) = self.subtrees.next_named(machine) {
                self.usage.subtrees.push(tally.subtree(path));
            } else if let Some((path, tally)) = self.child_lists.next_named(machine) {
                let Tally { children, response_bytes, .. } = tally;
                self.usage.child_lists.push(ChildListUsage { path, children, response_bytes });
            } else {
                return Some(&self.usage);
            }
        }
        None
    }

    /// Repairs the scan's position after intervening writes, which may have deleted the znode being scanned or its
    /// next child.
    fn revalidate_top(&mut self, store: &Store) {
        if let Some(Frame { tally, next, .. }) = self.stack.last_mut() {
            let cursor = next.filter(|_| tally.exists(store));
            *next = cursor.and_then(|cursor| cursor.revalidate(store, tally.id));
        }
    }

    /// Visits the next child of the znode at the top of the scan's stack. Pops that znode if it has no more
    /// children.
    fn advance(&mut self, machine: &Machine) {
        let store = machine.store();
        let Some(parent) = self.stack.last_mut() else { return };
        let Some(cursor) = parent.next else {
            if let Some(frame) = self.stack.pop() {
                self.count(frame.tally, frame.is_visible);
            }
            machine.meter().charge(1);
            return self.revalidate_top(store);
        };
        parent.next = cursor.next(store);
        let Some((id, znode)) = cursor.child(store) else { return };
        parent.tally.children += 1;
        parent.tally.response_bytes += NAME_PREFIX_BYTES + znode.name.len() as u64;
        let (tally, is_visible) = (Tally::new(id, &znode), parent.is_listable);
        if znode.num_children == 0 {
            return self.count(tally, is_visible);
        }
        let is_listable = is_visible && machine.can_read(znode.meta.acl, &self.auth);
        self.stack.push(Frame {
            tally,
            next: ChildCursor::first(store, id),
            is_visible,
            is_listable,
        });
    }

    /// Ranks a completely scanned subtree, and adds its totals to its parent at the top of the scan's stack.
    fn count(&mut self, tally: Tally, is_visible: bool) {
        if is_visible && tally.children > 0 {
            self.child_lists.offer(tally.response_bytes, tally, self.limit);
        }
        if is_visible && (1..=self.depth_max).contains(&self.stack.len()) {
            self.subtrees.offer(tally.total_bytes, tally, self.limit);
        }
        if let Some(Frame { tally: parent, .. }) = self.stack.last_mut() {
            parent.znodes += tally.znodes;
            parent.data_bytes += tally.data_bytes;
            parent.total_bytes += tally.total_bytes;
        } else {
            self.usage.total = tally.subtree(core::mem::take(&mut self.usage.total.path));
            self.subtrees.finish();
            self.child_lists.finish();
        }
    }
}
