//! The list of a znode's children, and the walk over all that is below a znode.
//!
//! Siblings are linked both ways through their slots; the parent's block keeps the first child and
//! the count, and the first child's `prev` is the last one. So listing follows one chain, and
//! linking and unlinking touch three slots at the most.

use super::block::{self, Links};
use super::slots::{AWAITED, NIL};
use super::{Change, NodeId, Store};

/// The children of one znode, in the order of their creation.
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

/// A step of the walk over everything below a znode.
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

    /// The znode behind this one in the subtree of `top`, if parents come before their children; `None` behind the
    /// last.
    pub fn next_below(&self, top: NodeId, id: NodeId) -> Option<NodeId> {
        let mut step = Step::Enter(id.0);
        loop {
            step = self.at(None).next_step(top, step)?;
            if let Step::Enter(next) = step {
                return Some(NodeId(next));
            }
        }
    }

    pub(super) fn links(&self, id: u32) -> Links {
        self.meter.charge(1);
        let slot = self.slots.get(id);
        match slot.block {
            NIL => Links::NONE,
            AWAITED => Links { first: slot.next, count: slot.prev },
            handle => block::links(self.arena.get(handle)).unwrap_or(Links::NONE),
        }
    }

    /// Makes `id` the last child of `parent`.
    pub(super) fn link(&mut self, parent: u32, id: u32) {
        self.save_for_readers(parent);
        let links = self.links(parent);
        if links.first == NIL {
            self.slots.edit(id, |slot| (slot.prev, slot.next) = (id, NIL));
            self.set_links(parent, Links { first: id, count: 1 });
            return;
        }
        let last = self.slots.get(links.first).prev;
        self.save_for_readers(last);
        self.slots.edit(id, |slot| (slot.prev, slot.next) = (last, NIL));
        self.slots.edit(last, |slot| slot.next = id);
        self.slots.edit(links.first, |slot| slot.prev = id);
        self.set_links(parent, Links { count: links.count + 1, ..links });
    }

    /// Reverses `unlink`, which has already saved every znode that changes here. `next` is NIL for the last child.
    pub(super) fn link_before(&mut self, parent: u32, id: u32, next: u32) {
        if next == NIL {
            return self.link(parent, id);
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
        // The record of the next sibling refers to this znode.
        self.save_for_walk(slot.next);
        self.save_for_readers(slot.parent);
        let mut links = self.links(slot.parent);
        if links.first == id {
            links.first = slot.next;
        } else {
            self.save_for_readers(slot.prev);
            self.slots.edit(slot.prev, |before| before.next = slot.next);
        }
        // The last one's `next` is NIL, and its `prev` is then kept by the first.
        let after = if slot.next == NIL { links.first } else { slot.next };
        self.slots.edit(after, |found| found.prev = slot.prev);
        links.count = links.count.saturating_sub(1);
        self.set_links(slot.parent, links);
    }

    /// Rewrites the block of a znode that had no room for links yet.
    pub(super) fn set_links(&mut self, id: u32, links: Links) {
        let handle = self.slots.get(id).block;
        if handle == NIL {
            self.await_record(id, links);
        } else if handle == AWAITED {
            self.slots.edit(id, |slot| (slot.next, slot.prev) = (links.first, links.count));
        } else if block::links(self.arena.get(handle)).is_some() {
            block::set_links(self.arena.get_mut(handle), links);
        } else if links.count != 0 {
            self.rewrite(id, &Change { links: Some(links), ..Change::default() });
        }
    }
}
