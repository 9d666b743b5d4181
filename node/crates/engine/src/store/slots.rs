//! The slot table: one small fixed-size record per znode, linking it to its parent, siblings, hash chain and block. A
//! slot's number is the znode's `NodeId`.
//!
//! Free slots form a list through `next` and `prev`.

use core::hint::black_box;

use super::chunked::Chunked;

/// The null value for slot numbers and block handles.
pub(super) const NIL: u32 = u32::MAX;
/// Maximum number of znodes. This many znodes need at least 40 GB, far more than an ensemble holds in
/// practice. The limit also bounds the allocation that a corrupt slot number in a snapshot can cause.
pub(super) const NODES_MAX: u32 = 1 << 28;

pub(super) const CHUNK: usize = 1024;

#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    /// The handle of the znode's block. `NIL` for a free slot.
    pub block: u32,
    pub parent: u32,
    /// The next sibling, or `NIL` for the last.
    pub next: u32,
    /// The previous sibling. For a first child, this is the parent's last child instead.
    pub prev: u32,
    /// The next slot in the same bucket of the index.
    pub chain: u32,
    /// The cached hash of the znode's (parent, name). It lets bucket splits and most failed lookups avoid reading
    /// the name.
    pub tag: u32,
}

const FREE: Slot = Slot { block: NIL, parent: NIL, next: NIL, prev: NIL, chain: NIL, tag: 0 };

impl Slot {
    pub(super) const fn is_live(&self) -> bool {
        self.block != NIL
    }
}

pub(super) struct Slots {
    table: Chunked<Slot, CHUNK>,
    /// One past the highest slot number that has ever been used.
    end: u32,
    free: u32,
    live: u32,
    /// The first chunk of the slot table that may be unallocated. All lower-numbered chunks are allocated.
    absent_from: u32,
}

impl Slots {
    pub(super) const fn new() -> Self {
        Self { table: Chunked::new(), end: 0, free: NIL, live: 0, absent_from: 0 }
    }

    #[inline]
    pub(super) fn get(&self, slot: u32) -> Slot {
        self.table.get(slot).copied().unwrap_or(FREE)
    }

    #[inline]
    pub(super) fn edit(&mut self, slot: u32, change: impl FnOnce(&mut Slot)) {
        if let Some(entry) = self.table.get_mut(slot) {
            change(entry);
        }
    }

    /// Loads a slot into the CPU cache. The cache misses of consecutive calls overlap.
    #[inline]
    pub(super) fn prefetch(&self, slot: u32) {
        black_box(self.get(slot).chain);
    }

    /// Returns the sibling before a live znode, or NIL for a first child.
    pub(super) fn previous(&self, id: u32) -> u32 {
        let prev = self.get(id).prev;
        if self.get(prev).next == id { prev } else { NIL }
    }

    pub(super) const fn live(&self) -> u32 {
        self.live
    }

    pub(super) const fn end(&self) -> u32 {
        self.end
    }

    /// Stores `slot` under a free slot number, and returns that number.
    ///
    /// Returns `None` only if `NODES_MAX` slots are in use. This condition does not depend on memory layout, so all
    /// members reject the same request.
    pub(super) fn add(&mut self, slot: Slot) -> Option<u32> {
        if self.free == NIL {
            self.open_absent_chunk();
        }
        let id = if self.free != NIL {
            let id = self.free;
            self.free = self.get(id).next;
            id
        } else if self.end < NODES_MAX {
            self.end
        } else {
            return None;
        };
        self.put(id, slot);
        Some(id)
    }

    /// Allocates the first unallocated chunk of the slot table and adds its slots to the free list.
    fn open_absent_chunk(&mut self) {
        let chunks = self.end.div_ceil(CHUNK as u32);
        let is_absent = |chunk: &u32| self.table.get(chunk * CHUNK as u32).is_none();
        let Some(chunk) = (self.absent_from..chunks).find(is_absent) else {
            self.absent_from = chunks;
            return;
        };
        self.absent_from = chunk + 1;
        let first = chunk * CHUNK as u32;
        self.table.ensure(first, &FREE);
        for id in (first..first + CHUNK as u32).rev() {
            self.push_free(id);
        }
    }

    /// Pushes slot `id` onto the free list. The first free slot's `prev` link is never read, so `add` can pop a
    /// slot without updating the new first slot.
    pub(super) fn push_free(&mut self, id: u32) {
        let next = std::mem::replace(&mut self.free, id);
        self.edit(id, |slot| *slot = Slot { next, ..FREE });
        self.edit(next, |slot| slot.prev = id);
    }

    /// Frees the chunk that starts at slot `first` if all its slots are on the free list. Returns whether the chunk was
    /// freed.
    pub(super) fn release_chunk_if_free(&mut self, first: u32) -> bool {
        let ids = first..first + CHUNK as u32;
        let is_free = |id| self.table.get(id).is_some_and(|slot| slot.block == NIL);
        if ids.end > self.end || !ids.clone().all(is_free) {
            return false;
        }
        for id in ids {
            let Slot { prev, next, .. } = self.get(id);
            if id == self.free {
                self.free = next;
            } else {
                self.edit(prev, |slot| slot.next = next);
                self.edit(next, |slot| slot.prev = prev);
            }
        }
        self.table.release(first);
        self.absent_from = self.absent_from.min(first / CHUNK as u32);
        true
    }

    /// Fills slot `id` without updating the free list.
    ///
    /// A restore calls `push_free` afterwards for the unused slots of allocated chunks. Slots in unallocated chunks are
    /// added when the free list runs out.
    pub(super) fn put(&mut self, id: u32, slot: Slot) {
        self.table.ensure(id, &FREE);
        self.end = self.end.max(id + 1);
        self.live += 1;
        self.edit(id, |entry| *entry = slot);
    }

    pub(super) fn release(&mut self, id: u32) {
        self.push_free(id);
        self.live -= 1;
    }

    /// Returns the first slot at or after `from` that holds a znode, skipping unallocated chunks.
    pub(super) fn next_live(&self, from: u32) -> Option<u32> {
        let mut at = from;
        while at < self.end {
            match self.table.get(at) {
                Some(slot) if slot.is_live() => return Some(at),
                Some(_) => at += 1,
                None => at = (at / CHUNK as u32 + 1) * CHUNK as u32,
            }
        }
        None
    }

    /// Returns one past the highest slot below `end` that is in an allocated chunk, or 0 if there is none.
    pub(super) fn allocated_end(&self, mut end: u32) -> u32 {
        while end > 0 && self.table.get(end - 1).is_none() {
            end = (end - 1) / CHUNK as u32 * CHUNK as u32;
        }
        end
    }

    pub(super) const fn bytes(&self) -> usize {
        self.table.bytes()
    }
}
