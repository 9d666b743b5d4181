//! Keeps overwritten values for readers of earlier versions.
//!
//! A reader pins the version that it reads. When a value changes for the first time since the latest pin, the old
//! value is saved and tagged with the latest pinned version. A write therefore saves at most one copy, however many
//! readers there are.
//!
//! A reader of version `v` uses the oldest copy tagged `v` or later. If there is none, the value has not changed,
//! and the reader uses the current value.

use std::collections::{BTreeMap, VecDeque};

/// An identifier for the state of the store at the time of a `Store::pin` call. It is valid only in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub(super) u64);

/// Memory overhead of one saved value in `values` and `order`, excluding the heap data of its key and value.
const ENTRY_BYTES: usize = 160;
/// Maximum number of old values that one `prune` call frees. This keeps each call to about 0.5 ms.
const PRUNED_MAX: usize = 4096;

#[derive(Debug)]
pub struct Versions<K, V> {
    values: BTreeMap<(K, Version), V>,
    /// The keys in the order in which they were saved, each with the memory used by its entry.
    order: VecDeque<((K, Version), usize)>,
    bytes: usize,
}

impl<K, V> Default for Versions<K, V> {
    fn default() -> Self {
        Self { values: BTreeMap::new(), order: VecDeque::new(), bytes: 0 }
    }
}

impl<K: Ord + Clone, V> Versions<K, V> {
    /// Returns the value that `key` had at `version`, or `None` if it has not changed since.
    pub fn get(&self, key: K, version: Version) -> Option<&V> {
        let from = (key, version);
        let ((found, _), value) = self.values.range(&from..).next()?;
        (*found == from.0).then_some(value)
    }

    /// Returns the smallest key at or after `from` that has a saved value of any version.
    pub fn next_key(&self, from: K) -> Option<&K> {
        self.values.range((from, Version(0))..).next().map(|((key, _), _)| key)
    }

    /// Saves the old value of `key` before it changes. Does nothing if a copy already exists for `newest`, the most
    /// recently pinned version. `bytes` is the heap memory that the value owns.
    pub fn save(&mut self, key: K, newest: Version, bytes: usize, value: impl FnOnce() -> V) {
        if self.get(key.clone(), newest).is_none() {
            self.values.insert((key.clone(), newest), value());
            self.order.push_back(((key, newest), ENTRY_BYTES + bytes));
            self.bytes += ENTRY_BYTES + bytes;
        }
    }

    /// Drops a bounded number of values that no reader needs. Returns whether it dropped any.
    pub fn prune(&mut self, oldest: Option<Version>) -> bool {
        let before = self.bytes;
        for _ in 0..PRUNED_MAX {
            let Some((key, bytes)) = self.order.front() else {
                self.order = VecDeque::new();
                break;
            };
            if oldest.is_some_and(|oldest| key.1 >= oldest) {
                break;
            }
            self.values.remove(key);
            self.bytes -= bytes;
            self.order.pop_front();
        }
        self.bytes < before
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }
}
