//! A hash index from (parent, name) to a znode's slot number. It uses linear hashing. Each slot stores the link to
//! the next slot in its bucket.
//!
//! The table grows by a few buckets at a time, so it never rehashes all at once. A bucket is one u32 and holds about
//! one znode. Compaction shrinks the table one bucket at a time.
//!
//! In a large store, each slot of a chain costs a cache miss. The spare bits of a bucket therefore hold a small Bloom
//! filter, with which most lookups of an absent name read no slot. Every create performs such a lookup.

use core::hint::black_box;

use super::chunked::Chunked;
use super::sip_hash::SipHash;
use super::slots::{NIL, NODES_MAX, Slots};

const CHUNK: usize = 4096;
/// The number of buckets in an empty store.
const BUCKETS_MIN: u32 = CHUNK as u32;

/// The number of buckets that are added together, so that the cache misses of splitting them overlap.
const SPLIT_BATCH: u32 = 32;

/// The first slot of a chain in the low 28 bits, and a Bloom filter of the chain's hashes in the high 4 bits.
///
/// Removing a slot leaves its filter bit set until the chain is empty or is split.
#[derive(Clone, Copy)]
struct Head(u32);

impl Head {
    const EMPTY: Self = Self(0);
    const SLOT_MASK: u32 = NODES_MAX - 1;

    /// Returns the filter bit for a hash. It depends on the two highest bits, which never select the bucket.
    const fn filter_bit(tag: u32) -> u32 {
        NODES_MAX << (tag >> 30)
    }

    const fn slot(self) -> u32 {
        if self.0 == Self::EMPTY.0 { NIL } else { self.0 & Self::SLOT_MASK }
    }

    const fn may_contain(self, tag: u32) -> bool {
        self.0 & Self::filter_bit(tag) != 0
    }

    const fn with_slot(self, slot: u32) -> Self {
        if slot == NIL { Self::EMPTY } else { Self(self.0 & !Self::SLOT_MASK | slot) }
    }

    const fn with_tag(self, tag: u32) -> Self {
        Self(self.0 | Self::filter_bit(tag))
    }
}

const _: () = assert!(NODES_MAX == 1 << 28, "`Head` needs four spare bits for its filter");

pub(super) struct Index {
    heads: Chunked<Head, CHUNK>,
    /// The largest power of two that does not exceed the number of buckets.
    base: u32,
    buckets: u32,
    hash: SipHash,
}

impl Index {
    pub(super) fn new(seed: u64) -> Self {
        let mut heads = Chunked::new();
        heads.ensure(0, &Head::EMPTY);
        Self { heads, base: BUCKETS_MIN, buckets: BUCKETS_MIN, hash: SipHash::new(seed) }
    }

    /// Hashes a znode's parent and name. Members use different seeds, so the hash must not affect anything that clients
    /// see.
    #[inline]
    pub(super) fn tag(&self, parent: u32, name: &[u8]) -> u32 {
        self.hash.hash(u64::from(parent), name) as u32
    }

    #[inline]
    const fn bucket(&self, tag: u32) -> u32 {
        let wide = tag & (self.base * 2 - 1);
        if wide < self.buckets { wide } else { tag & (self.base - 1) }
    }

    /// Returns the first slot in the hash chain for the hash `tag`. May return `NIL` if no slot has that hash.
    #[inline]
    pub(super) fn first(&self, tag: u32) -> u32 {
        let head = self.head(self.bucket(tag));
        if head.may_contain(tag) { head.slot() } else { NIL }
    }

    /// Loads the bucket for the hash `tag` into the CPU cache. The cache misses of consecutive calls overlap.
    #[inline]
    pub(super) fn prefetch(&self, tag: u32) {
        black_box(self.head(self.bucket(tag)));
    }

    /// Inserts a slot whose hash (`tag`) is already set. Adds buckets if there are now more znodes than buckets.
    #[inline]
    pub(super) fn insert(&mut self, slots: &mut Slots, slot: u32) {
        self.push(slots, slot);
        if slots.live() > self.buckets {
            self.grow(slots);
        }
    }

    /// Grows an empty index toward `count` buckets, by about `step` buckets. Returns whether it is still too small.
    pub(super) fn reserve(&mut self, count: u32, step: u32) -> bool {
        let buckets = count.clamp(self.buckets, self.buckets.saturating_add(step.max(BUCKETS_MIN)));
        for chunk in self.buckets / CHUNK as u32..buckets.div_ceil(CHUNK as u32) {
            self.heads.ensure(chunk * CHUNK as u32, &Head::EMPTY);
        }
        self.buckets = buckets;
        self.base = 1 << buckets.ilog2();
        buckets < count
    }

    pub(super) fn remove(&mut self, slots: &mut Slots, slot: u32) {
        let entry = slots.get(slot);
        let bucket = self.bucket(entry.tag);
        let head = self.head(bucket);
        let mut at = head.slot();
        if at == slot {
            self.set_head(bucket, head.with_slot(entry.chain));
            return;
        }
        while at != NIL {
            let chain = slots.get(at).chain;
            if chain == slot {
                slots.edit(at, |before| before.chain = entry.chain);
                return;
            }
            at = chain;
        }
    }

    /// Shrinks the index by one bucket if it has more than two buckets per znode. The last bucket is merged
    /// into the bucket that it was split from. Returns whether a bucket was removed.
    pub(super) fn shrink(&mut self, slots: &mut Slots) -> bool {
        if self.buckets <= BUCKETS_MIN.max(2 * slots.live()) {
            return false;
        }
        if self.buckets == self.base {
            self.base /= 2;
        }
        self.buckets -= 1;
        let removed = self.buckets;
        self.rehash(slots, removed);
        if (removed as usize).is_multiple_of(CHUNK) {
            self.heads.release(removed);
        }
        true
    }

    pub(super) const fn bytes(&self) -> usize {
        self.heads.bytes()
    }

    #[cfg(test)]
    pub(super) fn chain_of(&self, parent: u32, name: &[u8]) -> u32 {
        self.bucket(self.tag(parent, name))
    }

    /// Returns the length of the longest hash chain.
    #[cfg(test)]
    pub(super) fn longest_chain(&self, slots: &Slots) -> usize {
        let length = |bucket| {
            let first = Some(self.head(bucket).slot()).filter(|&slot| slot != NIL);
            let next = |&slot: &u32| Some(slots.get(slot).chain).filter(|&next| next != NIL);
            std::iter::successors(first, next).count()
        };
        (0..self.buckets).map(length).max().unwrap_or(0)
    }

    #[inline]
    fn head(&self, bucket: u32) -> Head {
        self.heads.get(bucket).copied().unwrap_or(Head::EMPTY)
    }

    #[inline]
    fn set_head(&mut self, bucket: u32, head: Head) {
        if let Some(entry) = self.heads.get_mut(bucket) {
            *entry = head;
        }
    }

    #[inline]
    fn push(&mut self, slots: &mut Slots, slot: u32) {
        let tag = slots.get(slot).tag;
        let bucket = self.bucket(tag);
        let head = self.head(bucket);
        slots.edit(slot, |pushed| pushed.chain = head.slot());
        self.set_head(bucket, head.with_slot(slot).with_tag(tag));
    }

    /// Moves each slot of a bucket's chain to the bucket that its hash now selects.
    fn rehash(&mut self, slots: &mut Slots, bucket: u32) {
        let mut at = self.head(bucket).slot();
        self.set_head(bucket, Head::EMPTY);
        while at != NIL {
            let next = slots.get(at).chain;
            self.push(slots, at);
            at = next;
        }
    }

    /// Adds `SPLIT_BATCH` buckets, after prefetching the first two slots of each chain that is split.
    fn grow(&mut self, slots: &mut Slots) {
        let old = self.buckets - self.base;
        let firsts = || (old..old + SPLIT_BATCH).map(|bucket| self.head(bucket).slot());
        firsts().for_each(|first| slots.prefetch(first));
        firsts().for_each(|first| slots.prefetch(slots.get(first).chain));
        for _ in 0..SPLIT_BATCH {
            self.split(slots);
        }
    }

    /// Adds one bucket and splits an existing bucket's chain between the two.
    fn split(&mut self, slots: &mut Slots) {
        let added = self.buckets;
        self.heads.ensure(added, &Head::EMPTY);
        self.buckets += 1;
        self.rehash(slots, added - self.base);
        if self.buckets == self.base * 2 {
            self.base *= 2;
        }
    }
}
