//! Point-in-time views of the store, for reads that span several engine calls (docs/design/limits.md#metered-work).
//!
//! A read that blocked writes until it finished would stall every writer, and a read that restarted after each write
//! might never finish. Instead, a long read pins the current version of the store. While any version is pinned, each
//! znode is copied before it changes. When no version is pinned, the overhead is one branch per change.

use std::collections::BTreeMap;

use super::block::{self, Links};
use super::children::Step;
use super::slots::NIL;
use super::versions::{Version, Versions};
use super::{ACCESS_STEPS, NodeId, ROOT, Store, Znode};

/// The cost of one lookup among the znode copies kept for older versions, in units of about 10 ns.
const SEARCH_STEPS: usize = 10;

#[derive(Default)]
pub(super) struct History {
    /// The store versions that reads in progress have pinned, each mapped to the ID of its reader.
    pins: BTreeMap<Version, u64>,
    last_version: u64,
    /// Copies of znodes from before they changed, by slot number. A `None` copy means that the slot held no
    /// znode at that version.
    znodes: Versions<u32, Option<Saved>>,
    /// Maps the (parent, name) of a deleted znode to its slot number, so that readers of older versions can still
    /// look it up.
    names: Versions<(u32, Box<[u8]>), u32>,
}

struct Saved {
    parent: u32,
    next: u32,
    block: Box<[u8]>,
}

impl Store {
    /// Retains the current version of the store for a reader, until `unpin` is called. `owner` is an opaque
    /// ID of the reader, which `oldest_pin` reports.
    pub fn pin(&mut self, owner: u64) -> Version {
        self.history.last_version += 1;
        let version = Version(self.history.last_version);
        self.history.pins.insert(version, owner);
        version
    }

    pub fn unpin(&mut self, version: Version) {
        self.history.pins.remove(&version);
    }

    pub fn oldest_pin(&self) -> Option<(Version, u64)> {
        self.history.pins.first_key_value().map(|(version, owner)| (*version, *owner))
    }

    #[inline]
    pub fn newest_pin(&self) -> Option<Version> {
        self.history.pins.last_key_value().map(|(version, _)| *version)
    }

    pub const fn history_bytes(&self) -> usize {
        self.history.znodes.bytes() + self.history.names.bytes()
    }

    /// Frees a bounded number of old znode copies that no reader needs. Returns whether it freed any.
    pub fn prune_history(&mut self) -> bool {
        let oldest = self.oldest_pin().map(|(version, _)| version);
        self.history.znodes.prune(oldest) | self.history.names.prune(oldest)
    }

    /// Returns a view of a version that was retained by `pin`, or of the current state for `None`.
    pub const fn at(&self, version: Option<Version>) -> StoreView<'_> {
        StoreView { store: self, version }
    }

    /// Copies a znode so that readers of older versions still see its old state. Call before changing its
    /// content, parent or next sibling.
    #[inline]
    pub(super) fn save_for_readers(&mut self, id: u32) {
        let Some(newest) = self.newest_pin() else { return };
        let slot = self.slots.get(id);
        let block = self.arena.get(slot.block);
        let block = &block[..block::parse(block).map_or(0, |view| view.length)];
        self.meter.charge(2 * SEARCH_STEPS);
        self.history.znodes.save(id, newest, block.len(), || {
            self.meter.charge_processing(block.len());
            Some(Saved { parent: slot.parent, next: slot.next, block: block.into() })
        });
    }

    /// Copies a znode and records its name, so that readers of older versions can still look it up. Call
    /// before removing the znode from the name index.
    pub(super) fn save_name_for_readers(&mut self, id: u32) {
        let Some(newest) = self.newest_pin() else { return };
        self.save_for_readers(id);
        let name: Box<[u8]> = self.name_bytes(NodeId(id)).into();
        let bytes = 2 * name.len();
        self.meter.charge(4 * SEARCH_STEPS);
        self.history.names.save((self.slots.get(id).parent, name), newest, bytes, || id);
    }

    /// Hides a newly created znode from readers of older versions, by recording that its slot was empty at
    /// those versions.
    pub(super) fn hide_from_readers(&mut self, id: u32) {
        if let Some(newest) = self.newest_pin() {
            self.history.znodes.save(id, newest, 0, || None);
        }
    }
}

/// Read access to one version of the store. Every method adds its work to the store's `Meter`.
#[derive(Clone, Copy)]
pub struct StoreView<'a> {
    store: &'a Store,
    version: Option<Version>,
}

#[derive(Clone, Copy)]
struct Node<'a> {
    parent: u32,
    next: u32,
    block: &'a [u8],
}

impl<'a> StoreView<'a> {
    /// Returns the znode at a valid absolute path other than the root.
    pub fn lookup(self, path: &str) -> Option<NodeId> {
        let Some(version) = self.version else { return self.store.lookup(path) };
        path.split('/').skip(1).try_fold(ROOT, |parent, name| {
            let was_child = |id: &NodeId| {
                self.node(id.0).is_some_and(|node| {
                    node.parent == parent.0 && block::name(node.block) == name.as_bytes()
                })
            };
            self.store.child(parent, name).filter(was_child).or_else(|| {
                let key = (parent.0, name.as_bytes().into());
                self.store.history.names.get(key, version).map(|&id| NodeId(id)).filter(was_child)
            })
        })
    }

    #[inline]
    pub fn read(self, id: NodeId) -> Option<Znode<'a>> {
        let block = self.node(id.0)?.block;
        let block::View { name, meta, data, .. } = block::parse(block).ok()?;
        let num_children = block::links(block).map_or(0, |links| links.count);
        Some(Znode { name, meta, data, num_children })
    }

    /// Returns the name of a znode and its next sibling.
    #[inline]
    pub fn name_and_next(self, id: NodeId) -> (&'a [u8], Option<NodeId>) {
        self.node(id.0).map_or_default(|node| (block::name(node.block), link(node.next)))
    }

    pub fn first_child(self, id: NodeId) -> Option<NodeId> {
        link(block::links(self.node(id.0)?.block).unwrap_or(Links::NONE).first)
    }

    /// Returns the step after `last` in a depth-first traversal of the subtree at `top`, or `None` after `Leave(top)`.
    pub fn next_step(self, top: NodeId, last: Step) -> Option<Step> {
        let (next, left) = match last {
            Step::Enter(id) => (self.first_child(NodeId(id)), id),
            Step::Leave(id) if id == top.0 => return None,
            Step::Leave(id) => self.node(id).map(|node| (link(node.next), node.parent))?,
        };
        Some(next.map_or(Step::Leave(left), |next| Step::Enter(next.0)))
    }

    /// Appends the absolute path of a znode.
    pub fn push_path(self, id: NodeId, out: &mut Vec<u8>) {
        let names = || {
            core::iter::successors(self.node(id.0), |node| self.node(node.parent))
                .take_while(|node| node.parent != NIL)
                .map(|node| block::name(node.block))
        };
        let length = names().map(|name| 1 + name.len()).sum::<usize>().max(1);
        self.store.meter.charge_processing(length);
        let mut end = out.len() + length;
        out.resize(end, b'/');
        for name in names() {
            out[end - name.len()..end].copy_from_slice(name);
            end -= 1 + name.len();
        }
    }

    /// Returns whether a znode and its list of children are unchanged since the version that this view shows.
    pub fn is_current(self, id: NodeId) -> bool {
        self.version.is_none_or(|version| self.store.history.znodes.get(id.0, version).is_none())
    }

    /// Finds znodes that may have changed since this view's version. Returns the lowest such ID that is at least
    /// `from`.
    pub fn next_changed(self, from: NodeId) -> Option<NodeId> {
        self.version?;
        self.store.history.znodes.next_key(from.0).map(|&id| NodeId(id))
    }

    #[inline]
    fn node(self, id: u32) -> Option<Node<'a>> {
        let Store { meter, history, slots, arena, .. } = self.store;
        meter.charge(ACCESS_STEPS);
        if let Some(version) = self.version.filter(|_| history.znodes.bytes() > 0) {
            meter.charge(SEARCH_STEPS);
            if let Some(saved) = history.znodes.get(id, version) {
                let Saved { parent, next, block } = saved.as_ref()?;
                return Some(Node { parent: *parent, next: *next, block });
            }
        }
        let slot = slots.get(id);
        let (parent, next) = (slot.parent, slot.next);
        slot.is_live().then(|| Node { parent, next, block: arena.get(slot.block) })
    }
}

fn link(id: u32) -> Option<NodeId> {
    (id != NIL).then_some(NodeId(id))
}
