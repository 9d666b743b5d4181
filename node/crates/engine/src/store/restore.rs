//! Rebuilds a store from untrusted snapshot records, which may arrive in any order.
//!
//! **The problem.** A large store is far bigger than the CPU's caches, so the time to restore it depends on the number
//! of passes over the znodes, and on how many cache misses the CPU must wait for one after another.
//!
//! **The solution** visits each znode three times:
//!
//! 1. `restore` copies a record into the slot that it names, and accesses no other znode.
//! 2. `link_step` scans the slot table. It builds the sibling lists, the hash index and the free list.
//! 3. `traverse_step` follows the sibling lists from the root. This verifies that the znodes form a tree, and yields
//!    each znode's path without looking up its ancestors.
//!
//! Both passes prefetch a batch of znodes at a time, so that the cache misses overlap. They are incremental, so that a
//! member stays responsive while it installs a snapshot.

use core::hint::black_box;
use core::iter::successors;
use core::ops::Range;

use super::block::{self, Links};
use super::slots::{NIL, NODES_MAX, Slot};
use super::{Corrupt, NodeId, ROOT, Store, Znode};
use crate::jute::Reader;

/// The number of znodes that are prefetched together. A CPU core can wait for a few dozen cache misses concurrently.
const BATCH: u32 = 64;
/// The number of children that are prefetched with each znode of a batch.
const PREFETCHED_CHILDREN: usize = 4;

/// The progress of restoring the store from a snapshot.
#[derive(Default)]
pub(super) struct Restore {
    has_root: bool,
    stage: Stage,
}

/// The work that follows the last snapshot record, in order.
#[derive(Default)]
enum Stage {
    /// Allocates the buckets of the hash index.
    #[default]
    Reserve,
    /// Links the slots below this number, in descending order.
    Link(u32),
    Traverse(Traversal),
}

/// A depth-first traversal of the restored znodes.
#[derive(Default)]
struct Traversal {
    /// The znodes whose children are being visited, starting with the root.
    ancestors: Vec<Ancestor>,
    /// The path of the znode that was visited last.
    path: Vec<u8>,
    visited: u64,
    /// The scratch buffer of `prefetch_siblings`.
    prefetched: Vec<u32>,
}

/// A znode whose children are being visited.
struct Ancestor {
    id: u32,
    /// The length of the znode's path, or 0 for the root.
    path_bytes: usize,
    /// The first child, and the number of children visited so far.
    links: Links,
    /// The child that was visited last.
    last: u32,
    /// The child to visit next, or `NIL` once all have been visited.
    next: u32,
}

impl Store {
    /// Adds one length-prefixed record to a new store. Records may arrive in any order.
    ///
    /// # Errors
    /// Fails if the record is malformed or conflicts with another. Discard the store afterwards.
    pub fn restore(&mut self, record: &mut Reader) -> Result<(), Corrupt> {
        if self.restoring.is_none() {
            if self.slots.live() != 1 || self.num_children(ROOT) != 0 {
                return Err(Corrupt);
            }
            self.walk_abort();
            self.restoring = Some(Restore::default());
        }
        let record = block::parse_record(record).map_err(|_| Corrupt)?;
        self.scratch.clear();
        record.put_block(&mut self.scratch);
        let (id, parent, name) = (record.slot, record.parent, record.view.name);
        self.content_bytes += (name.len() + record.view.data.map_or(0, <[u8]>::len)) as u64;
        if id == ROOT.0 {
            return self.restore_root(parent, name);
        }
        if id >= NODES_MAX || !is_valid_name(name) || self.slots.get(id).is_live() {
            return Err(Corrupt);
        }
        let (block, tag) = (self.store_scratch(NIL), self.index.tag(parent, name));
        // A first child has no previous sibling, so its `prev` is NIL for now. `restore_step` later points it to
        // the last child.
        let prev = record.previous;
        self.slots.put(id, Slot { block, parent, next: NIL, prev, chain: NIL, tag });
        Ok(())
    }

    /// Verifies and indexes about `znodes` more restored znodes. Returns true while work remains, and false once
    /// the store is ready for use.
    ///
    /// Across all calls, `visit` receives each znode once, with its path. The znode's `num_children` is not known
    /// yet, and is 0.
    ///
    /// # Errors
    /// Fails unless the records form one tree of `count` znodes, including the root.
    pub fn restore_step(
        &mut self,
        count: u64,
        znodes: u32,
        visit: impl FnMut(NodeId, &[u8], &Znode),
    ) -> Result<bool, Corrupt> {
        let restore = self.restoring.take().ok_or(Corrupt)?;
        if !restore.has_root || self.node_count() != count {
            return Err(Corrupt);
        }
        let stage = match restore.stage {
            Stage::Reserve if self.index.reserve(self.slots.live(), znodes) => Stage::Reserve,
            Stage::Reserve => Stage::Link(self.slots.end()),
            Stage::Link(0) => Stage::Traverse(Traversal::default()),
            Stage::Link(end) => Stage::Link(self.link_step(end, znodes)?),
            Stage::Traverse(mut traversal) => {
                if !self.traverse_step(&mut traversal, znodes, visit)? {
                    // The traversal has finished and must have visited every znode. If it missed any, their parent
                    // or sibling links form a cycle.
                    return if traversal.visited == count { Ok(false) } else { Err(Corrupt) };
                }
                Stage::Traverse(traversal)
            }
        };
        self.restoring = Some(Restore { stage, ..restore });
        Ok(true)
    }

    fn restore_root(&mut self, parent: u32, name: &[u8]) -> Result<(), Corrupt> {
        let restore = self.restoring.as_mut().ok_or(Corrupt)?;
        if parent != NIL || !name.is_empty() || restore.has_root {
            return Err(Corrupt);
        }
        restore.has_root = true;
        let old = self.slots.get(ROOT.0).block;
        let block = self.store_scratch(old);
        self.slots.edit(ROOT.0, |slot| slot.block = block);
        Ok(())
    }

    /// Links about `slots` of the slots below `end`, and returns the slot number below which work remains.
    fn link_step(&mut self, mut end: u32, slots: u32) -> Result<u32, Corrupt> {
        for _ in 0..slots.div_ceil(BATCH).max(1) {
            end = self.slots.allocated_end(end);
            let Some(last) = end.checked_sub(1) else { break };
            // Align each batch to a multiple of `BATCH`, so that it cannot extend into an unallocated chunk of the
            // slot table.
            let batch = last / BATCH * BATCH..end;
            end = batch.start;
            self.prefetch_links(batch.clone());
            for id in batch.rev().filter(|&id| id != ROOT.0) {
                let slot = self.slots.get(id);
                if slot.is_live() {
                    self.link_restored(id, slot)?;
                    self.index_restored(id, slot)?;
                } else {
                    self.slots.push_free(id);
                }
            }
        }
        Ok(end)
    }

    /// Loads the buckets and slots that linking `batch` accesses into the CPU cache.
    fn prefetch_links(&self, batch: Range<u32>) {
        // The loops that miss the cache are short and predictable, so that the CPU can run far ahead in them.
        let mut tags = [0; BATCH as usize];
        for (tag, id) in tags.iter_mut().zip(batch) {
            let slot = self.slots.get(id);
            self.slots.prefetch(slot.prev);
            *tag = slot.tag;
        }
        for tag in tags {
            self.index.prefetch(tag);
        }
        // Follow all hash chains together, one slot of each at a time.
        let mut chains = tags.map(|tag| self.index.first(tag));
        let mut count = chains.len();
        while count > 0 {
            let previous_count = core::mem::take(&mut count);
            for at in 0..previous_count {
                let id = chains[at];
                chains[count] = id;
                count += usize::from(id != NIL);
            }
            for id in &mut chains[..count] {
                let slot = self.slots.get(*id);
                black_box(slot.parent); // A slot can span two cache lines.
                *id = slot.chain;
            }
        }
    }

    /// Makes a znode the successor of its previous sibling, or the first child of its parent.
    ///
    /// A znode gets one incoming link, and no link is overwritten. The traversal therefore cannot reach it twice.
    fn link_restored(&mut self, id: u32, slot: Slot) -> Result<(), Corrupt> {
        if slot.prev == NIL {
            if !self.slots.get(slot.parent).is_live() || self.links(slot.parent).first != NIL {
                return Err(Corrupt);
            }
            self.set_links(slot.parent, Links { first: id, count: 1 });
        } else {
            let sibling = self.slots.get(slot.prev);
            if !sibling.is_live() || sibling.parent != slot.parent || sibling.next != NIL {
                return Err(Corrupt);
            }
            self.slots.edit(slot.prev, |sibling| sibling.next = id);
        }
        Ok(())
    }

    /// Inserts a znode into the hash index. Fails if a sibling has the same name.
    fn index_restored(&mut self, id: u32, slot: Slot) -> Result<(), Corrupt> {
        let mut at = self.index.first(slot.tag);
        while at != NIL {
            let other = self.slots.get(at);
            let same_hash = other.tag == slot.tag && other.parent == slot.parent;
            if same_hash && self.name_bytes(NodeId(at)) == self.name_bytes(NodeId(id)) {
                return Err(Corrupt);
            }
            at = other.chain;
        }
        self.index.insert(&mut self.slots, id);
        Ok(())
    }

    /// Visits up to `znodes` znodes and completes their child lists. Returns whether the traversal continues.
    fn traverse_step(
        &mut self,
        traversal: &mut Traversal,
        znodes: u32,
        mut visit: impl FnMut(NodeId, &[u8], &Znode),
    ) -> Result<bool, Corrupt> {
        if traversal.visited == 0 {
            self.data_bytes = 0;
            self.enter(traversal, ROOT.0, &mut visit)?;
        }
        for _ in 0..znodes.max(1) {
            let Some(parent) = traversal.ancestors.last_mut() else { return Ok(false) };
            let id = parent.next;
            if id == NIL {
                self.slots.edit(parent.links.first, |first| first.prev = parent.last);
                self.set_links(parent.id, parent.links);
                let name_bytes = self.name_bytes(NodeId(parent.last)).len();
                self.note_child_list(parent.id, parent.links.count, name_bytes);
                traversal.ancestors.pop();
                continue;
            }
            if parent.links.count.is_multiple_of(BATCH) {
                self.prefetch_siblings(id, &mut traversal.prefetched);
            }
            parent.links.count += 1;
            (parent.last, parent.next) = (id, self.slots.get(id).next);
            traversal.path.truncate(parent.path_bytes);
            self.enter(traversal, id, &mut visit)?;
        }
        Ok(true)
    }

    /// Visits one znode, and schedules its children. `traversal.path` must hold the path of its parent.
    fn enter(
        &mut self,
        traversal: &mut Traversal,
        id: u32,
        visit: &mut impl FnMut(NodeId, &[u8], &Znode),
    ) -> Result<(), Corrupt> {
        let block = self.arena.get(self.slots.get(id).block);
        let block::View { name, meta, data, .. } = block::parse(block).map_err(|_| Corrupt)?;
        let path = &mut traversal.path;
        path.push(b'/');
        path.extend_from_slice(name);
        visit(NodeId(id), path, &Znode { name, meta, data, num_children: 0 });
        traversal.visited += 1;
        self.data_bytes += (path.len() + data.map_or(0, <[u8]>::len)) as u64;
        if let Some(Links { first, .. }) = block::links(block).filter(|links| links.first != NIL) {
            traversal.ancestors.push(Ancestor {
                id,
                path_bytes: if id == ROOT.0 { 0 } else { path.len() },
                links: Links { first, count: 0 },
                last: NIL,
                next: first,
            });
        }
        Ok(())
    }

    /// Loads a batch of siblings, starting with `first`, and the first few children of each into the CPU cache.
    ///
    /// Without the children, a tree of many small directories would wait for one cache miss per znode.
    fn prefetch_siblings(&self, first: u32, blocks: &mut Vec<u32>) {
        let blocks_from = |first: u32| {
            let slot = |id: u32| (id != NIL).then(|| self.slots.get(id));
            successors(slot(first), move |before| slot(before.next)).map(|slot| slot.block)
        };
        blocks.clear();
        blocks.extend(blocks_from(first).take(BATCH as usize));
        let siblings = blocks.len();
        for &block in &*blocks {
            self.arena.prefetch(block);
        }
        for at in 0..siblings {
            if let Some(links) = block::links(self.arena.get(blocks[at])) {
                blocks.extend(blocks_from(links.first).take(PREFETCHED_CHILDREN));
            }
        }
        for &block in &blocks[siblings..] {
            self.arena.prefetch(block);
        }
    }
}

#[expect(clippy::needless_bitwise_bool, reason = "a loop without branches can be vectorized")]
pub(super) fn is_valid_name(name: &[u8]) -> bool {
    // Fast path: almost all names are ASCII.
    let is_plain = name.iter().fold(true, |plain, &byte| plain & byte.is_ascii() & (byte != b'/'));
    !name.is_empty() && (is_plain || (!name.contains(&b'/') && str::from_utf8(name).is_ok()))
}
