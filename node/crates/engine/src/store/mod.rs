//! Compact in-memory storage of znodes.
//!
//! | module | purpose |
//! |---|---|
//! | `mod` | reading and changing single znodes |
//! | `slots`, `chunked` | the slot table, which links a znode to its parent and siblings |
//! | `arena`, `block` | allocation and encoding of znode contents |
//! | `index`, `sip_hash` | looking up a child by name |
//! | `children` | child lists and traversal |
//! | `compaction` | freeing memory after deletes |
//! | `subtree` | measuring, detaching and freeing a subtree |
//! | `history`, `versions` | point-in-time views for long reads |
//! | `walk`, `restore` | writing a snapshot during updates, and loading one |
//! | `outline` | checking a snapshot's znodes without loading them |
//!
//! The store does not interpret ACLs, sessions or zxids. No call takes time
//! proportional to the number of znodes, and every access counts toward the engine's work limit. A stale
//! `NodeId` reads as an empty znode and never causes a panic.

mod arena;
mod block;
mod children;
mod chunked;
mod compaction;
mod history;
mod index;
mod outline;
mod restore;
mod sip_hash;
mod slots;
mod subtree;
#[cfg(test)]
pub(crate) mod tests;
mod versions;
mod walk;

pub use children::{Children, Step};
pub use history::StoreView;
pub use outline::Outline;
pub use subtree::{Detached, Scan, SubtreeSize};
pub use versions::{Version, Versions};

use std::collections::BTreeSet;

use crate::meter::Meter;

use arena::Arena;
use block::{Links, View};
use compaction::Compaction;
use history::History;
use index::Index;
use restore::Restore;
use slots::{NIL, Slot, Slots};
use walk::Walk;

/// A znode's slot number. It is stable while the znode exists, and may be reused afterwards.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct NodeId(pub u32);

pub const ROOT: NodeId = NodeId(0);

/// The largest scratch buffer that is kept for reuse.
const SCRATCH_BYTES_MAX: usize = 64 * 1024;

/// The cost of reading one znode, in units of about 10 ns.
const ACCESS_STEPS: usize = 2;
const CHANGE_STEPS: usize = 16;

/// The stored fields of a znode's `Stat`, and its ACL ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Meta {
    pub czxid: i64,
    pub mzxid: i64,
    pub pzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    /// Number of children ever created, which is the next sequence number. ZooKeeper stores the lower 32 bits as the
    /// cversion.
    pub creates: u64,
    pub aversion: i32,
    /// `ephemeralOwner` as ZooKeeper stores it: 0 for a persistent znode, the session ID for an ephemeral one,
    /// `i64::MIN` for a container, and `0xFF…` for a TTL znode.
    pub owner: i64,
    /// The ID of the znode's ACL in the ACL table. 0 is the open ACL (`world:anyone` with all permissions).
    pub acl: u32,
}

/// The error returned when a write to the store fails, either because the store is full or because the target znode
/// does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// The error returned when a snapshot's records are malformed or do not form a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Corrupt;

/// A borrowed view of one znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Znode<'a> {
    pub name: &'a [u8],
    pub meta: Meta,
    pub data: Option<&'a [u8]>,
    pub num_children: u32,
}

/// The fields of a znode that `Store::rewrite` replaces. `None` keeps the current value.
#[derive(Default)]
struct Change<'a> {
    links: Option<Links>,
    meta: Option<&'a Meta>,
    #[expect(clippy::option_option, reason = "null data is a value to change to")]
    data: Option<Option<&'a [u8]>>,
}

pub struct Store {
    slots: Slots,
    arena: Arena,
    index: Index,
    data_bytes: u64,
    content_bytes: u64,
    compaction: Compaction,
    /// The number of znodes in detached subtrees.
    detached: u32,
    meter: Meter,
    history: History,
    walk: Option<Walk>,
    restoring: Option<Restore>,
    scratch: Vec<u8>,
    /// Znodes whose child list was long when it last grew. Used only for monitoring, and never pruned.
    long_lists: BTreeSet<u32>,
}

impl Store {
    /// Creates a store that holds only the root.
    ///
    /// `seed` keys the hash index. It must be secret, so that clients cannot choose colliding names.
    pub fn new(seed: u64) -> Self {
        let mut store = Self {
            slots: Slots::new(),
            arena: Arena::new(),
            index: Index::new(seed),
            data_bytes: 1,
            content_bytes: 0,
            compaction: Compaction::default(),
            detached: 0,
            meter: Meter::default(),
            history: History::default(),
            walk: None,
            restoring: None,
            scratch: Vec::new(),
            long_lists: BTreeSet::new(),
        };
        block::encode(&mut store.scratch, Links::NONE, b"", &Meta::default(), Some(b""));
        let block = store.arena.store(NIL, &store.scratch, 0);
        let root = Slot { block, parent: NIL, next: NIL, prev: NIL, chain: NIL, tag: 0 };
        store.slots.put(ROOT.0, root);
        store
    }

    /// Looks up a valid absolute path.
    pub fn lookup(&self, path: &str) -> Option<NodeId> {
        let names = path.as_bytes().strip_prefix(b"/")?;
        if names.is_empty() {
            return Some(ROOT);
        }
        let mut at = ROOT.0;
        for name in names.split(|&byte| byte == b'/') {
            at = self.find(at, name, self.index.tag(at, name))?;
        }
        Some(NodeId(at))
    }

    pub fn child(&self, parent: NodeId, name: &str) -> Option<NodeId> {
        let name = name.as_bytes();
        self.find(parent.0, name, self.index.tag(parent.0, name)).map(NodeId)
    }

    /// Returns a znode, or `None` if it does not exist.
    pub fn read(&self, id: NodeId) -> Option<Znode<'_>> {
        self.at(None).read(id)
    }

    pub fn meta(&self, id: NodeId) -> Meta {
        self.view(id.0).map_or_default(|view| view.meta)
    }

    /// Returns a znode's data. `None` means null, which differs from empty.
    pub fn data(&self, id: NodeId) -> Option<&[u8]> {
        self.view(id.0)?.data
    }

    pub fn name(&self, id: NodeId) -> &str {
        str::from_utf8(self.name_bytes(id)).unwrap_or_default()
    }

    /// Returns a znode's name without revalidating it as UTF-8.
    pub fn name_bytes(&self, id: NodeId) -> &[u8] {
        self.block(id.0).map_or_default(block::name)
    }

    pub fn parent(&self, id: NodeId) -> Option<NodeId> {
        self.meter.charge(1);
        let slot = self.slots.get(id.0);
        (slot.is_live() && slot.parent != NIL).then_some(NodeId(slot.parent))
    }

    /// Appends the absolute path of a znode to `out`.
    pub fn push_path(&self, id: NodeId, out: &mut Vec<u8>) {
        self.at(None).push_path(id, out);
    }

    /// Adds a child to `parent`. The caller must ensure that the name is unused, and update the parent's `Meta`.
    ///
    /// # Errors
    /// Fails if the store is full or `parent` does not exist.
    pub fn insert(
        &mut self,
        parent: NodeId,
        name: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<NodeId, Full> {
        if !self.slots.get(parent.0).is_live() {
            return Err(Full);
        }
        let tag = self.index.tag(parent.0, name.as_bytes());
        let slot = Slot { block: NIL, parent: parent.0, next: NIL, prev: NIL, chain: NIL, tag };
        let id = self.slots.add(slot).ok_or(Full)?;
        self.hide_from_readers(id);
        if let Some(walk) = &mut self.walk {
            walk.set_done(id);
        }
        self.scratch.clear();
        block::encode(&mut self.scratch, Links::NONE, name.as_bytes(), meta, data);
        let block = self.store_scratch(NIL);
        self.slots.edit(id, |slot| slot.block = block);
        self.index.insert(&mut self.slots, id);
        let children = self.link(parent.0, id);
        self.note_child_list(parent.0, children, name.len());
        self.data_bytes += self.path_len(id) + data.map_or(0, <[u8]>::len) as u64;
        self.content_bytes += (name.len() + data.map_or(0, <[u8]>::len)) as u64;
        Ok(NodeId(id))
    }

    /// Removes a leaf. Does nothing for the root or a znode with children.
    pub fn remove(&mut self, id: NodeId) {
        let size = self.leaf_size(id, self.path_len(id.0));
        if self.num_children(id) == 0 && self.detach(id, size).is_some() {
            self.free_detached(id);
        }
    }

    /// Replaces a znode's data and metadata, in place if they fit its current allocation.
    ///
    /// # Errors
    /// Fails if the znode does not exist.
    pub fn set_data(&mut self, id: NodeId, data: Option<&[u8]>, meta: &Meta) -> Result<(), Full> {
        let Some(view) = self.view(id.0) else { return Err(Full) };
        let (old, new) = (view.data.map_or(0, <[u8]>::len), data.map_or(0, <[u8]>::len));
        self.save_for_walk(id.0);
        self.save_for_readers(id.0);
        self.meter.charge_copy(old);
        self.rewrite(id.0, &Change { meta: Some(meta), data: Some(data), ..Change::default() });
        self.data_bytes = self.data_bytes.saturating_sub(old as u64) + new as u64;
        self.content_bytes = self.content_bytes + new as u64 - old as u64;
        Ok(())
    }

    pub fn set_meta(&mut self, id: NodeId, meta: &Meta) {
        let Some(view) = self.view(id.0) else { return };
        let old = view.meta;
        self.save_for_walk(id.0);
        self.save_for_readers(id.0);
        let (pzxid, creates) = (meta.pzxid, meta.creates);
        let handle = self.slots.get(id.0).block;
        // Fast path: if only `pzxid` and `creates` changed, update them in place. They change whenever a child is
        // added, so a parent's block stores them at a fixed offset.
        let only_child_changes =
            *meta == Meta { pzxid, creates, ..old } && creates >> 32 == old.creates >> 32;
        if only_child_changes && block::links(self.arena.get(handle)).is_some() {
            block::set_child_changes(self.arena.get_mut(handle), pzxid, creates as u32);
        } else {
            self.rewrite(id.0, &Change { meta: Some(meta), ..Change::default() });
        }
    }

    /// Returns the number of znodes, including the root.
    pub const fn node_count(&self) -> u64 {
        (self.slots.live() - self.detached) as u64
    }

    pub const fn meter(&self) -> &Meter {
        &self.meter
    }

    /// Returns the total size of all paths and data, like ZooKeeper's `approximate_data_size`.
    pub const fn data_bytes(&self) -> u64 {
        self.data_bytes
    }

    /// Returns the total size of all znode names and data. Unlike `memory_bytes`, this is the same on every member.
    pub const fn content_bytes(&self) -> u64 {
        self.content_bytes
    }

    /// Returns the number of bytes that the store has allocated.
    pub fn memory_bytes(&self) -> u64 {
        let walk = self.walk.as_ref().map_or(0, Walk::bytes);
        (self.slots.bytes() + self.arena.bytes() + self.index.bytes() + walk) as u64
    }

    /// Iterates over all znodes in slot order.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        let first = self.slots.next_live(0);
        std::iter::successors(first, |id| self.slots.next_live(id + 1)).map(NodeId)
    }

    /// Returns the length of the longest hash chain in the index.
    #[cfg(test)]
    pub(crate) fn longest_chain(&self) -> usize {
        self.index.longest_chain(&self.slots)
    }

    fn block(&self, id: u32) -> Option<&[u8]> {
        self.meter.charge(ACCESS_STEPS);
        let slot = self.slots.get(id);
        slot.is_live().then(|| self.arena.get(slot.block))
    }

    fn view(&self, id: u32) -> Option<View<'_>> {
        block::parse(self.block(id)?).ok()
    }

    fn name_len(&self, id: u32) -> u64 {
        self.name_bytes(NodeId(id)).len() as u64
    }

    fn data_len(&self, id: u32) -> u64 {
        self.data(NodeId(id)).map_or(0, <[u8]>::len) as u64
    }

    /// Returns the length of a znode's path, or 0 for the root.
    fn path_len(&self, id: u32) -> u64 {
        let (mut length, mut at) = (0, NodeId(id));
        while let Some(parent) = self.parent(at) {
            length += 1 + self.name_len(at.0);
            at = parent;
        }
        length
    }

    fn find(&self, parent: u32, name: &[u8], tag: u32) -> Option<u32> {
        self.meter.charge(2 * ACCESS_STEPS);
        self.meter.charge_processing(name.len());
        let mut at = self.index.first(tag);
        while at != NIL {
            let slot = self.slots.get(at);
            if slot.tag == tag
                && slot.parent == parent
                && block::name(self.arena.get(slot.block)) == name
            {
                return Some(at);
            }
            at = slot.chain;
        }
        None
    }

    /// Re-encodes a znode's block with the given changes.
    fn rewrite(&mut self, id: u32, change: &Change) {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        let links = change.links.unwrap_or_else(|| self.links(id));
        let Some(view) = self.view(id) else { return };
        let meta = change.meta.unwrap_or(&view.meta);
        let data = change.data.unwrap_or(view.data);
        block::encode(&mut scratch, links, view.name, meta, data);
        self.scratch = scratch;
        let handle = self.store_scratch(self.slots.get(id).block);
        self.slots.edit(id, |slot| slot.block = handle);
    }

    /// Copies the encoded znode from the `scratch` buffer into the arena, and returns its handle. Overwrites the
    /// block `old` if the znode fits in it.
    fn store_scratch(&mut self, old: u32) -> u32 {
        self.meter.charge(CHANGE_STEPS);
        self.meter.charge_copy(2 * self.scratch.len());
        let slack = block::update_slack(&self.scratch);
        let handle = self.arena.store(old, &self.scratch, slack);
        if self.scratch.capacity() > SCRATCH_BYTES_MAX {
            self.scratch = Vec::new();
        }
        handle
    }
}
