//! Child lists and subtree traversal.
//!
//! Siblings form a doubly linked list through their slots. The parent's block stores the first child and the count, and
//! the first child's `prev` points to the last. Linking or unlinking a child touches at most three slots.

use core::iter::successors;

use super::block::{self, Links};
use super::slots::NIL;
use super::{Change, NodeId, Store};

/// The size from which a child list is monitored: a quarter of what Java clients accept.
const LONG_LIST_BYTES: u64 = 256 * 1024;
/// The number of child lists that are monitored. One that is displaced returns when it next grows.
const LONG_LISTS_MAX: usize = 256;
/// The number of names at each end of a child list from which its size is estimated.
const SAMPLED_NAMES: usize = 16;
/// The size of the length prefix of a name in a response.
const NAME_PREFIX_BYTES: u64 = 4;

/// An iterator over a znode's children, in creation order.
#[derive(Clone)]
pub struct Children<'a> {
    store: &'a Store,
    next: u32,
    left: u32,
}

impl Iterator for Children<'_> {
    type Item = NodeId;

    fn next(&mut self) -> Option<NodeId> {
        self.left = self.left.checked_sub(1)?;
        let id = self.next;
        self.store.meter.charge(1);
        self.next = self.store.slots.get(id).next;
        Some(NodeId(id))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left as usize, Some(self.left as usize))
    }
}

impl ExactSizeIterator for Children<'_> {}

/// An event in a depth-first traversal: entering a znode before its children, or leaving it after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Enter(u32),
    Leave(u32),
}

impl Store {
    pub fn num_children(&self, id: NodeId) -> u32 {
        self.links(id.0).count
    }

    pub fn children(&self, id: NodeId) -> Children<'_> {
        let links = self.links(id.0);
        Children { store: self, next: links.first, left: links.count }
    }

    /// Returns the znode after `id` in a pre-order traversal of the subtree at `top`, or `None` at the end.
    pub fn next_below(&self, top: NodeId, id: NodeId) -> Option<NodeId> {
        let mut step = Step::Enter(id.0);
        loop {
            step = self.at(None).next_step(top, step)?;
            if let Step::Enter(next) = step {
                return Some(NodeId(next));
            }
        }
    }

    /// Returns the path of the znode with the longest child list, and the estimated size of that list in a response.
    /// Only lists that have been near `LONG_LIST_BYTES` or above are considered, so that no scan is needed.
    pub fn longest_child_list(&self) -> Option<(String, u64)> {
        let sizes = self.long_lists.iter().filter_map(|&id| Some((self.list_bytes(id)?, id)));
        let (bytes, id) = sizes.max()?;
        let mut path = Vec::new();
        self.push_path(NodeId(id), &mut path);
        let path = String::from_utf8(path).ok()?;
        // The znode may be in a detached subtree.
        (self.lookup(&path) == Some(NodeId(id))).then_some((path, bytes))
    }

    fn list_bytes(&self, id: u32) -> Option<u64> {
        let links = self.slots.get(id).is_live().then(|| self.links(id))?;
        let last = (links.count > 0).then(|| self.slots.get(links.first).prev)?;
        let names = SAMPLED_NAMES.min(links.count as usize);
        let oldest = self.children(NodeId(id)).take(names);
        let newest = successors(Some(last), |&id| Some(self.slots.get(id).prev)).take(names);
        let sampled = oldest.chain(newest.map(NodeId));
        let bytes: u64 = sampled.map(|id| NAME_PREFIX_BYTES + self.name_len(id.0)).sum();
        Some(bytes * u64::from(links.count) / (2 * names as u64))
    }

    /// Starts to monitor a child list if it is long, judging by the length of its newest name.
    pub(super) fn note_child_list(&mut self, parent: u32, children: u32, name_bytes: usize) {
        let bytes = u64::from(children) * (NAME_PREFIX_BYTES + name_bytes as u64);
        if bytes >= LONG_LIST_BYTES && !self.long_lists.contains(&parent) {
            if self.long_lists.len() == LONG_LISTS_MAX {
                self.long_lists.pop_first();
            }
            self.long_lists.insert(parent);
        }
    }

    pub(super) fn links(&self, id: u32) -> Links {
        self.meter.charge(1);
        match self.slots.get(id).block {
            NIL => Links::NONE,
            handle => block::links(self.arena.get(handle)).unwrap_or(Links::NONE),
        }
    }

    /// Makes `id` the last child of `parent`, and returns the number of children.
    pub(super) fn link(&mut self, parent: u32, id: u32) -> u32 {
        self.save_for_readers(parent);
        let links = self.links(parent);
        if links.first == NIL {
            self.slots.edit(id, |slot| (slot.prev, slot.next) = (id, NIL));
            self.set_links(parent, Links { first: id, count: 1 });
            return 1;
        }
        let last = self.slots.get(links.first).prev;
        self.save_for_readers(last);
        self.slots.edit(id, |slot| (slot.prev, slot.next) = (last, NIL));
        self.slots.edit(last, |slot| slot.next = id);
        self.slots.edit(links.first, |slot| slot.prev = id);
        self.set_links(parent, Links { count: links.count + 1, ..links });
        links.count + 1
    }

    /// Reinserts a child before its sibling `next`, reversing `unlink`. Pass `NIL` as `next` to reinsert it
    /// as the last child.
    ///
    /// Nothing is copied for readers of older versions, because `unlink` has already copied the affected
    /// znodes.
    pub(super) fn link_before(&mut self, parent: u32, id: u32, next: u32) {
        if next == NIL {
            self.link(parent, id);
            return;
        }
        let (mut links, prev) = (self.links(parent), self.slots.get(next).prev);
        self.slots.edit(id, |slot| (slot.prev, slot.next) = (prev, next));
        self.slots.edit(next, |slot| slot.prev = id);
        if links.first == next {
            links.first = id;
        } else {
            self.slots.edit(prev, |slot| slot.next = id);
        }
        self.set_links(parent, Links { count: links.count + 1, ..links });
    }

    pub(super) fn unlink(&mut self, id: u32) {
        let slot = self.slots.get(id);
        // Unlinking changes the next sibling's `prev` pointer. Save that sibling first, so that a snapshot in
        // progress still sees the old value.
        self.save_for_walk(slot.next);
        self.save_for_readers(slot.parent);
        let mut links = self.links(slot.parent);
        if links.first == id {
            links.first = slot.next;
        } else {
            self.save_for_readers(slot.prev);
            self.slots.edit(slot.prev, |before| before.next = slot.next);
        }
        // If this znode was the last child, update the first child's `prev`, which always points to the last child.
        let after = if slot.next == NIL { links.first } else { slot.next };
        self.slots.edit(after, |found| found.prev = slot.prev);
        links.count = links.count.saturating_sub(1);
        self.set_links(slot.parent, links);
    }

    /// Sets a znode's first child and child count. Re-encodes the znode if its block has no room for these fields
    /// yet.
    pub(super) fn set_links(&mut self, id: u32, links: Links) {
        let handle = self.slots.get(id).block;
        if handle == NIL {
            return;
        }
        if block::links(self.arena.get(handle)).is_some() {
            block::set_links(self.arena.get_mut(handle), links);
        } else if links.count != 0 {
            self.rewrite(id, &Change { links: Some(links), ..Change::default() });
        }
    }
}
