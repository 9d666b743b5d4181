//! A slab allocator for znode blocks. Small blocks share pages of one size class; large ones are allocated separately.
//!
//! An empty page is reused for any class or returned to the system allocator. A block moves only when its znode is
//! rewritten or compaction drains its page.
//!
//! Blocks are addressed by u32 handles. A handle holds a page number and an offset in 8-byte units. If its top bit
//! is set, it holds an index into the table of large blocks instead.
//!
//! When page numbers run out, small blocks are stored in the large block table too. Fragmentation differs between
//! members, so failing the allocation would make their states diverge.

use core::hint::black_box;

use super::chunked::Chunked;
use super::slots::NIL;

const PAGE_BYTES: usize = 32 * 1024;
const UNIT_BYTES: usize = 8;
const UNIT_BITS: u32 = (PAGE_BYTES / UNIT_BYTES).ilog2();
/// The number of pages that a handle can address, 16 GiB in total.
const PAGES_MAX: u32 = 1 << (31 - UNIT_BITS);
const LARGE: u32 = 1 << 31;
/// The largest block that is stored in a shared page. Larger blocks are allocated separately, because too few would fit
/// in a page.
const SMALL_BYTES_MAX: usize = 4096;
/// Size classes are 8 bytes apart up to this size. Above it there are eight classes per power of two.
const FINE_BYTES_MAX: usize = 256;
const FINE_CLASSES: usize = FINE_BYTES_MAX / UNIT_BYTES;
const CLASSES: usize = class_of(SMALL_BYTES_MAX) + 1;
/// Maximum number of empty pages to keep for reuse, so that small fluctuations do not call the system allocator.
const SPARE_PAGES_MAX: usize = 16;
/// The sizes of large blocks are rounded up to a multiple of this value, so that they can grow a little in place.
const LARGE_STEP_BYTES: usize = 512;
/// Compaction starts only if free cells total more than this many bytes. Less is not worth reclaiming, because each
/// size class keeps one partly used page even after compaction.
const FRAGMENTED_BYTES_MIN: usize = CLASSES * PAGE_BYTES;
const NO_CELL: u16 = u16::MAX;

const fn class_of(bytes: usize) -> usize {
    if bytes <= FINE_BYTES_MAX {
        return bytes.saturating_sub(1) / UNIT_BYTES;
    }
    let last = bytes - 1;
    let power = last.ilog2();
    let eighth = (last >> (power - 3)) & 7;
    FINE_CLASSES + (power - FINE_BYTES_MAX.ilog2()) as usize * 8 + eighth
}

const fn class_bytes(class: usize) -> usize {
    if class < FINE_CLASSES {
        return (class + 1) * UNIT_BYTES;
    }
    let coarse = class - FINE_CLASSES;
    (9 + coarse % 8) << (FINE_BYTES_MAX.ilog2() as usize + coarse / 8 - 3)
}

/// Returns how many bytes of a page are usable when it is divided into cells of this size class.
const fn usable_bytes(class: usize) -> usize {
    PAGE_BYTES - PAGE_BYTES % class_bytes(class)
}

/// A page of equal-sized cells, each of which can hold one block. An entry with empty `bytes` is an
/// unallocated page, and its `next` field links to the next unallocated page.
#[derive(Clone)]
struct Page {
    bytes: Box<[u8]>,
    class: u16,
    live: u16,
    /// The offset of the first free cell, in 8-byte units. Each free cell stores the offset of the next in its first
    /// two bytes.
    free: u16,
    /// The offset, in 8-byte units, at which the never-used part of the page starts.
    unused: u16,
    /// The previous page in the list of this size class's pages that have free cells.
    prev: u32,
    next: u32,
    /// Whether compaction is emptying this page. If so, the page is in no list and receives no new blocks.
    is_draining: bool,
}

impl Page {
    fn absent() -> Self {
        let bytes = Box::default();
        Self {
            bytes,
            class: 0,
            live: 0,
            free: NO_CELL,
            unused: 0,
            prev: NIL,
            next: NIL,
            is_draining: false,
        }
    }

    const fn has_free_cell(&self) -> bool {
        let cell = class_bytes(self.class as usize);
        self.free != NO_CELL || self.unused as usize * UNIT_BYTES + cell <= PAGE_BYTES
    }

    fn take_cell(&mut self) -> u16 {
        self.live += 1;
        if self.free == NO_CELL {
            let unit = self.unused;
            self.unused += (class_bytes(self.class as usize) / UNIT_BYTES) as u16;
            return unit;
        }
        let unit = self.free;
        let at = unit as usize * UNIT_BYTES;
        self.free = u16::from_le_bytes([self.bytes[at], self.bytes[at + 1]]);
        unit
    }

    fn free_cell(&mut self, unit: u16) {
        let at = unit as usize * UNIT_BYTES;
        self.bytes[at..at + 2].copy_from_slice(&self.free.to_le_bytes());
        self.free = unit;
        self.live -= 1;
    }
}

/// A separately allocated large block. In an unused table entry, `next` links to the next unused entry.
#[derive(Clone)]
struct Large {
    bytes: Box<[u8]>,
    next: u32,
}

pub(super) struct Arena {
    pages: Chunked<Page, 256>,
    pages_end: u32,
    pages_free: u32,
    /// For each size class, the first page that has a free cell.
    partial: [u32; CLASSES],
    /// For each size class, the total size of free cells, excluding pages that compaction is emptying.
    free_bytes: [usize; CLASSES],
    /// For each size class, the number of bytes that compaction still has to move. This much free space is reserved
    /// in the pages that remain.
    reserved_bytes: [usize; CLASSES],
    spare: Vec<Box<[u8]>>,
    held: usize,
    large: Chunked<Large, 256>,
    large_end: u32,
    large_free: u32,
    pages_max: u32,
}

impl Arena {
    pub(super) const fn new() -> Self {
        Self {
            pages: Chunked::new(),
            pages_end: 0,
            pages_free: NIL,
            partial: [NIL; CLASSES],
            free_bytes: [0; CLASSES],
            reserved_bytes: [0; CLASSES],
            spare: Vec::new(),
            held: 0,
            large: Chunked::new(),
            large_end: 0,
            large_free: NIL,
            pages_max: PAGES_MAX,
        }
    }

    /// Returns a slice that starts with the block's bytes. For a small block, the slice extends to the end of
    /// the block's page.
    #[inline]
    pub(super) fn get(&self, handle: u32) -> &[u8] {
        if handle & LARGE != 0 {
            return self.large.get(handle & !LARGE).map_or(&[], |large| &large.bytes);
        }
        let page = self.pages.get(handle >> UNIT_BITS);
        page.and_then(|page| page.bytes.get(unit_of(handle) * UNIT_BYTES..)).unwrap_or_default()
    }

    /// Loads the first three or four cache lines of a block into the CPU cache, which covers a typical znode. The cache
    /// misses of consecutive calls overlap.
    #[inline]
    pub(super) fn prefetch(&self, handle: u32) {
        let bytes = self.get(handle);
        let byte = |offset: usize| bytes.get(offset).copied().unwrap_or(0);
        black_box(byte(0) | byte(64) | byte(128) | byte(160));
    }

    /// Returns a mutable slice that starts with the block's bytes, for changing the block's fields in place.
    #[inline]
    pub(super) fn get_mut(&mut self, handle: u32) -> &mut [u8] {
        if handle & LARGE != 0 {
            let large = self.large.get_mut(handle & !LARGE);
            return large.map_or(&mut [], |large| &mut large.bytes);
        }
        let page = self.pages.get_mut(handle >> UNIT_BITS);
        let bytes = page.and_then(|page| page.bytes.get_mut(unit_of(handle) * UNIT_BYTES..));
        bytes.unwrap_or_default()
    }

    /// Stores an encoded znode (a block) and returns its handle.
    ///
    /// `old` is the handle of the block to replace, or `NIL`. If the new block fits, it overwrites the old one.
    /// Otherwise the old block is freed and a new one is allocated with `slack` spare bytes. The spare bytes let
    /// the znode's first update happen in place.
    pub(super) fn store(&mut self, old: u32, block: &[u8], slack: usize) -> u32 {
        let handle = if old != NIL && self.fits(old, block.len()) {
            old
        } else {
            if old != NIL {
                self.free(old);
            }
            self.allocate(block.len() + slack)
        };
        if let Some(cell) = self.get_mut(handle).get_mut(..block.len()) {
            cell.copy_from_slice(block);
        }
        handle
    }

    pub(super) fn free(&mut self, handle: u32) {
        if handle & LARGE != 0 {
            self.free_large(handle & !LARGE);
            return;
        }
        let id = handle >> UNIT_BITS;
        let Some(page) = self.pages.get_mut(id) else { return };
        let had_free_cell = page.has_free_cell();
        page.free_cell(unit_of(handle) as u16);
        let (empty, class) = (page.live == 0, page.class as usize);
        if page.is_draining {
            self.reserved_bytes[class] -= class_bytes(class);
            if empty {
                self.release_page(id);
            }
            return;
        }
        self.free_bytes[class] += class_bytes(class);
        if empty {
            self.free_bytes[class] -= usable_bytes(class);
        }
        match (had_free_cell, empty) {
            (true, true) => {
                self.unlink(id);
                self.release_page(id);
            }
            (false, true) => self.release_page(id),
            (false, false) => self.link(id, class),
            (true, false) => {}
        }
    }

    /// Returns whether free cells waste enough memory to justify a compaction pass.
    pub(super) fn is_fragmented(&self) -> bool {
        self.free_bytes.iter().sum::<usize>() > FRAGMENTED_BYTES_MIN.max(self.held / 8)
    }

    /// Returns the exclusive upper bound of the page numbers that have been used so far.
    pub(super) const fn pages_end(&self) -> u32 {
        self.pages_end
    }

    /// Starts emptying a partly used page, if the other pages of its size class have space for its blocks.
    pub(super) fn drain_if_redundant(&mut self, id: u32) {
        let Some(page) = self.pages.get_mut(id) else { return };
        let class = page.class as usize;
        let is_listed = page.live > 0 && !page.is_draining && page.has_free_cell();
        // Draining moves this page's live blocks to other pages of the same size class, so those pages must have
        // enough free space.
        if is_listed && self.free_bytes[class] >= self.reserved_bytes[class] + usable_bytes(class) {
            let live_bytes = page.live as usize * class_bytes(class);
            page.is_draining = true;
            self.free_bytes[class] -= usable_bytes(class) - live_bytes;
            self.reserved_bytes[class] += live_bytes;
            self.unlink(id);
        }
    }

    /// Moves a block out of a page that compaction is emptying. Returns its new handle and size, or `None` if
    /// the block does not need to move.
    pub(super) fn relocate(&mut self, handle: u32, scratch: &mut Vec<u8>) -> Option<(u32, usize)> {
        if handle & LARGE != 0 {
            return None;
        }
        let page = self.pages.get(handle >> UNIT_BITS).filter(|page| page.is_draining)?;
        let bytes = class_bytes(page.class as usize);
        scratch.clear();
        scratch.extend_from_slice(self.get(handle).get(..bytes)?);
        self.free(handle);
        Some((self.store(NIL, scratch, 0), bytes))
    }

    /// Returns the number of bytes that the arena has allocated.
    pub(super) const fn bytes(&self) -> usize {
        self.held + self.pages.bytes() + self.large.bytes()
    }

    /// Returns whether a block of `bytes` bytes fits in the cell at `handle` without wasting too much space.
    /// The allowed waste is a quarter of the cell or 16 bytes, whichever is larger.
    fn fits(&self, handle: u32, bytes: usize) -> bool {
        let capacity = if handle & LARGE == 0 {
            let page = self.pages.get(handle >> UNIT_BITS);
            page.map_or(0, |page| class_bytes(page.class as usize))
        } else {
            self.get(handle).len()
        };
        bytes <= capacity && capacity - bytes <= (capacity / 4).max(2 * UNIT_BYTES)
    }

    fn allocate(&mut self, bytes: usize) -> u32 {
        if bytes > SMALL_BYTES_MAX {
            return self.allocate_large(bytes);
        }
        let class = class_of(bytes);
        let Some(id) = self.page_with_free_cell(class) else { return self.allocate_large(bytes) };
        let Some(page) = self.pages.get_mut(id) else { return NIL };
        let unit = page.take_cell();
        self.free_bytes[class] -= class_bytes(class);
        if !page.has_free_cell() {
            self.unlink(id);
        }
        (id << UNIT_BITS) | u32::from(unit)
    }

    fn page_with_free_cell(&mut self, class: usize) -> Option<u32> {
        if self.partial[class] != NIL {
            return Some(self.partial[class]);
        }
        let id = if self.pages_free == NIL {
            if self.pages_end >= self.pages_max {
                return None;
            }
            self.pages.ensure(self.pages_end, &Page::absent());
            self.pages_end += 1;
            self.pages_end - 1
        } else {
            let id = self.pages_free;
            self.pages_free = self.pages.get(id).map_or(NIL, |page| page.next);
            id
        };
        let bytes = self.spare.pop().unwrap_or_else(|| {
            self.held += PAGE_BYTES;
            vec![0; PAGE_BYTES].into_boxed_slice()
        });
        if let Some(page) = self.pages.get_mut(id) {
            *page = Page { bytes, class: class as u16, ..Page::absent() };
        }
        self.free_bytes[class] += usable_bytes(class);
        self.link(id, class);
        Some(id)
    }

    fn release_page(&mut self, id: u32) {
        let next = self.pages_free;
        let Some(page) = self.pages.get_mut(id) else { return };
        let bytes = std::mem::replace(page, Page { next, ..Page::absent() }).bytes;
        self.pages_free = id;
        if self.spare.len() < SPARE_PAGES_MAX {
            self.spare.push(bytes);
        } else {
            self.held -= PAGE_BYTES;
        }
    }

    fn link(&mut self, id: u32, class: usize) {
        let next = std::mem::replace(&mut self.partial[class], id);
        if let Some(page) = self.pages.get_mut(id) {
            (page.prev, page.next) = (NIL, next);
        }
        if let Some(after) = self.pages.get_mut(next) {
            after.prev = id;
        }
    }

    fn unlink(&mut self, id: u32) {
        let Some(page) = self.pages.get(id) else { return };
        let (prev, next, class) = (page.prev, page.next, page.class as usize);
        match self.pages.get_mut(prev) {
            Some(before) => before.next = next,
            None => self.partial[class] = next,
        }
        if let Some(after) = self.pages.get_mut(next) {
            after.prev = prev;
        }
    }

    fn allocate_large(&mut self, bytes: usize) -> u32 {
        let bytes = vec![0; bytes.next_multiple_of(LARGE_STEP_BYTES)].into_boxed_slice();
        self.held += bytes.len();
        let id = if self.large_free == NIL {
            self.large_end += 1;
            self.large_end - 1
        } else {
            let id = self.large_free;
            self.large_free = self.large.get(id).map_or(NIL, |large| large.next);
            id
        };
        self.large.ensure(id, &Large { bytes: Box::default(), next: NIL });
        if let Some(large) = self.large.get_mut(id) {
            large.bytes = bytes;
        }
        LARGE | id
    }

    fn free_large(&mut self, id: u32) {
        let Some(large) = self.large.get_mut(id) else { return };
        self.held -= large.bytes.len();
        *large = Large { bytes: Box::default(), next: self.large_free };
        self.large_free = id;
    }
}

#[inline]
const fn unit_of(handle: u32) -> usize {
    (handle & ((1 << UNIT_BITS) - 1)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_up_to_a_size_class_wastes_at_most_one_eighth() {
        for bytes in 1..=SMALL_BYTES_MAX {
            let class = class_of(bytes);
            assert!(class_bytes(class) >= bytes);
            assert!(class == 0 || class_bytes(class - 1) < bytes);
            assert!(class_bytes(class) - bytes < UNIT_BYTES.max(bytes / 8 + 1));
            assert_eq!(class_bytes(class) % UNIT_BYTES, 0);
        }
    }

    #[test]
    fn arena_releases_or_reuses_pages_after_their_blocks_are_freed() {
        let mut arena = Arena::new();
        let small: Vec<u32> = (0..100_000).map(|_| arena.store(NIL, &[7; 96], 0)).collect();
        let full = arena.bytes();
        assert!(full > 9_600_000);
        for handle in small {
            arena.free(handle);
        }
        assert!(arena.bytes() < full / 10);
        let other: Vec<u32> = (0..48_000).map(|_| arena.store(NIL, &[7; 200], 0)).collect();
        assert!(arena.bytes() < full * 11 / 10);
        assert!(other.iter().all(|&handle| arena.get(handle)[..200] == [7; 200]));
    }

    #[test]
    fn allocation_succeeds_when_arena_pages_are_exhausted() {
        let mut arena = Arena { pages_max: 2, ..Arena::new() };
        let handles: Vec<u32> =
            (0..2000_u16).map(|n| arena.store(NIL, &n.to_le_bytes().repeat(50), 0)).collect();
        for (n, &handle) in (0..2000_u16).zip(&handles) {
            assert_eq!(arena.get(handle)[..100], n.to_le_bytes().repeat(50));
        }
        for handle in handles {
            arena.free(handle);
        }
        assert!(arena.bytes() < 200_000);
    }
}
