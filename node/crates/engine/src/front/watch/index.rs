//! A hash index of watched paths that grows incrementally.
//!
//! A standard hash map rehashes all keys when it grows, which stalls the member for 0.2 s at a million watches. This
//! table uses linear hashing, like the store's index: each insertion splits at most one bucket.

const NIL: u32 = u32::MAX;

#[derive(Clone, Copy, Debug)]
struct Link {
    hash: u32,
    next: u32,
}

/// A hash set of the IDs of watched paths. The IDs are small, dense integers. The set stores only the hash of each
/// path, so the caller must compare the paths themselves.
#[derive(Debug)]
pub struct WatchIndex {
    /// The ID of the first path in each bucket's chain. There is always at least one bucket.
    heads: Vec<u32>,
    /// The hash chain links, indexed by path ID.
    links: Vec<Link>,
    len: usize,
}

impl WatchIndex {
    pub fn new() -> Self {
        Self { heads: vec![NIL], links: Vec::new(), len: 0 }
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the IDs of the watched paths that have this hash.
    pub fn candidates(&self, hash: u32) -> impl Iterator<Item = u32> {
        self.chain(self.bucket(hash)).filter(move |&at| self.links[at as usize].hash == hash)
    }

    /// Adds the ID of a watched path, which must not be in the index.
    pub fn insert(&mut self, number: u32, hash: u32) {
        if self.links.len() <= number as usize {
            self.links.resize(number as usize + 1, Link { hash: 0, next: NIL });
        }
        self.links[number as usize].hash = hash;
        self.link(number);
        self.len += 1;
        if self.len > self.heads.len() {
            self.split();
        }
    }

    /// Removes the ID of a watched path, which must be in the index.
    pub fn remove(&mut self, number: u32) {
        let Link { hash, next } = self.links[number as usize];
        let bucket = self.bucket(hash);
        let previous = self.chain(bucket).take_while(|&at| at != number).last();
        match previous {
            Some(previous) => self.links[previous as usize].next = next,
            None => self.heads[bucket] = next,
        }
        self.len -= 1;
    }

    const fn bucket(&self, hash: u32) -> usize {
        let size = self.heads.len().next_power_of_two();
        let wide = hash as usize & (size - 1);
        if wide < self.heads.len() { wide } else { wide - size / 2 }
    }

    fn chain(&self, bucket: usize) -> impl Iterator<Item = u32> {
        let valid = |at: u32| (at != NIL).then_some(at);
        let next = move |&at: &u32| valid(self.links[at as usize].next);
        core::iter::successors(valid(self.heads[bucket]), next)
    }

    fn link(&mut self, number: u32) {
        let bucket = self.bucket(self.links[number as usize].hash);
        self.links[number as usize].next = core::mem::replace(&mut self.heads[bucket], number);
    }

    /// Adds a bucket, and moves the paths that now hash to it.
    fn split(&mut self) {
        let source = self.heads.len() - (1 << self.heads.len().ilog2());
        self.heads.push(NIL);
        let mut at = core::mem::replace(&mut self.heads[source], NIL);
        while at != NIL {
            let next = self.links[at as usize].next;
            self.link(at);
            at = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn insertion_rehashes_a_bounded_number_of_entries() {
        let mut index = WatchIndex::new();
        for number in 0..1100_u32 {
            let before = index.links.clone();
            index.insert(number, number.wrapping_mul(0x9E37_79B9) >> 8);
            let changed = before.iter().zip(&index.links).filter(|(old, new)| old.next != new.next);
            assert!(changed.count() <= 8, "at {number} entries");
        }
        assert!((0..index.heads.len()).all(|bucket| index.chain(bucket).count() <= 8));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

        #[test]
        fn index_matches_btree_map_model(steps in prop::collection::vec((0_u32..60, 0_u32..90), 0..200)) {
            let (mut index, mut model) = (WatchIndex::new(), BTreeMap::new());
            for (number, hash) in steps {
                if model.remove(&number).is_some() {
                    index.remove(number);
                } else {
                    model.insert(number, hash);
                    index.insert(number, hash);
                }
            }
            let found = (0..90).flat_map(|hash| index.candidates(hash).map(move |at| (at, hash)));
            let mut found: Vec<_> = found.collect();
            found.sort_unstable();
            prop_assert_eq!(index.is_empty(), model.is_empty());
            prop_assert_eq!(found, Vec::from_iter(model));
        }
    }
}
