//! The znode store, the indexes derived from it, and the undo log that rolls back a failed multi.
//!
//! The derived data consists of ACL use counts, ephemeral znodes by session, containers, TTL znodes, quotas
//! and cached child lists. Callers check permissions and versions, so a change fails here only for lack of
//! capacity.

use core::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::auth::AuthId;
use crate::error::ErrorCode;
use crate::store::{Detached, Meta, NodeId, ROOT, Store, SubtreeSize, Version, Znode};

use super::acl::{self, AclTable};
use super::acl_list::RawAcl;
use super::capacity::znode_bytes;
use super::digest;
use super::effects::reset;
use super::list_cache::ListCache;
use super::path;
use super::quota::{self, Quotas};
use super::reserve::Reserve;
use super::sequence::UsedCounter;
use super::stat::Kind;
use super::work::{Turn, WriteSize};

pub(super) const INCOMPLETE_TREE: &str = "the znodes do not form a complete tree";
pub(super) const UNKNOWN_ACL: &str = "a znode has an ACL that is not in the snapshot";

/// The number of bytes that an undo record for a data change adds to the size of a write.
///
/// The old data is charged in addition, up to `UNDO_DATA_BYTES_MAX` bytes. Larger data needs no further charge: the
/// store frees the original on overwrite, which offsets the copy in the undo log.
const UNDO_RECORD_BYTES: usize = 128;
const UNDO_DATA_BYTES_MAX: usize = 4096;

/// An undo log record, which reverses one change. The znode IDs in a record stay valid, because a multi frees
/// no znodes until it commits.
#[derive(Debug)]
enum Undo {
    Create { id: NodeId, parent: NodeId, parent_meta: Meta },
    Detach { detached: Detached, parent_meta: Meta },
    Data { id: NodeId, data: Option<Box<[u8]>>, meta: Meta },
}

pub struct Tree {
    pub store: Store,
    pub acls: AclTable,
    pub lists: RefCell<ListCache>,
    /// The ephemeral znodes of each session that has any.
    pub ephemerals: BTreeMap<i64, BTreeSet<NodeId>>,
    /// Total number of ephemeral znodes.
    pub ephemerals_count: usize,
    pub containers: BTreeSet<NodeId>,
    pub ttls: BTreeSet<NodeId>,
    pub(super) quotas: Quotas,
    /// The digest of all znodes; see `digest.rs`.
    pub(super) digest: u64,
    /// The maximum size to which the current request may grow the state (see `capacity.rs`).
    pub(super) ceiling_bytes: u64,
    pub(super) memory_rejections: u64,
    pub(super) reserve: Reserve,
    pub(super) fullest_counter: Option<UsedCounter>,
    undo: Vec<Undo>,
    /// The znodes whose original data has already been saved in the undo log of the current multi.
    overwritten: BTreeSet<NodeId>,
    pub(super) write_size: WriteSize,
    /// The digest at the start of the current multi, which a rollback restores.
    digest_before: u64,
    recording: bool,
}

impl Tree {
    /// Creates a tree that contains only the root znode, as the starting point for restoring a snapshot.
    pub fn bare(seed: u64) -> Self {
        Self {
            store: Store::new(seed),
            acls: AclTable::new(),
            lists: RefCell::default(),
            ephemerals: BTreeMap::new(),
            ephemerals_count: 0,
            containers: BTreeSet::new(),
            ttls: BTreeSet::new(),
            quotas: Quotas::default(),
            digest: 0,
            ceiling_bytes: u64::MAX,
            memory_rejections: 0,
            reserve: Reserve::default(),
            fullest_counter: None,
            undo: Vec::new(),
            overwritten: BTreeSet::new(),
            write_size: WriteSize::default(),
            digest_before: 0,
            recording: false,
        }
    }

    /// Creates ZooKeeper's initial tree. The system znodes have zero zxids and timestamps.
    pub fn fresh(seed: u64) -> Self {
        let mut tree = Self::bare(seed);
        let _ = tree.add_special();
        tree.digest = tree.compute_digest();
        tree
    }

    /// Creates any missing system znodes under `/zookeeper`, without updating the digest.
    pub(super) fn add_special(&mut self) -> Result<(), ErrorCode> {
        let readable = self.acls.intern(acl::READ_ONLY_BYTES)?;
        // ZooKeeper reports an ACL version (aversion) of -1 for /zookeeper/config, so do the same.
        let config = Meta { aversion: -1, acl: readable, ..Meta::default() };
        for (path, meta) in
            [(path::PROC, Meta::default()), (path::QUOTA, Meta::default()), (path::CONFIG, config)]
        {
            let (parent, name) = path::split(path)?;
            let parent = self.find(parent)?;
            if self.child(parent, name).is_none() {
                self.link(parent, name, Some(&[]), &meta)?;
            }
        }
        Ok(())
    }

    /// Looks up an unvalidated path. As in ZooKeeper, "" also means the root.
    pub fn find(&self, path: &str) -> Result<NodeId, ErrorCode> {
        self.find_at(None, path)
    }

    /// Looks up a path in the given version of the store, or in the current state if `version` is `None`.
    pub fn find_at(&self, version: Option<Version>, path: &str) -> Result<NodeId, ErrorCode> {
        if path.is_empty() || path == "/" {
            return Ok(ROOT);
        }
        if !path::can_exist(path) {
            return Err(ErrorCode::NO_NODE);
        }
        self.store.at(version).lookup(path).ok_or(ErrorCode::NO_NODE)
    }

    /// Looks up a child by name. An empty name matches nothing.
    pub fn child(&self, parent: NodeId, name: &str) -> Option<NodeId> {
        if name.is_empty() { None } else { self.store.child(parent, name) }
    }

    pub fn path_of(&self, id: NodeId) -> String {
        let mut path = Vec::new();
        self.store.push_path(id, &mut path);
        String::from_utf8(path).unwrap_or_default()
    }

    /// Validates and expands the ACL of a request, and returns its ID in the ACL table. An ACL that is not yet in
    /// the table counts toward the size limit of the write.
    pub fn intern_acl(&mut self, raw: RawAcl<'_>, auth: &[AuthId]) -> Result<u32, ErrorCode> {
        let count = self.acls.count();
        let id = self.acls.validate_and_intern(raw, auth)?;
        if self.acls.count() > count {
            self.write_size.bytes += self.acls.encoded(id).len();
        }
        Ok(id)
    }

    /// Creates a znode, increments its parent's child creation count, and sets the parent's pzxid to `meta.czxid`.
    pub fn create(
        &mut self,
        parent: NodeId,
        path: &str,
        data: Option<&[u8]>,
        meta: &Meta,
        is_sequential: bool,
    ) -> Result<NodeId, ErrorCode> {
        let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
        self.admit_znode(path, name, data, meta, is_sequential)?;
        let id = self.link(parent, name, data, meta)?;
        let parent_meta = self.store.meta(parent);
        if self.recording {
            self.undo.push(Undo::Create { id, parent, parent_meta });
        }
        let creates = parent_meta.creates.wrapping_add(1);
        let after = Meta { creates, pzxid: meta.czxid, ..parent_meta };
        self.store.set_meta(parent, &after);
        self.add_to_digest(self.digest_of(digest::of_bytes(path.as_bytes()), data, meta));
        self.digest_child_changes(path, &parent_meta, &after);
        if name == quota::STATS || !self.quotas.is_empty() {
            quota::on_create(self, path, name, data_length(data));
        }
        Ok(id)
    }

    /// Unlinks the subtree rooted at `top` without freeing its znodes. If the request commits, the caller must free
    /// each znode with `free_detached`.
    pub fn detach(
        &mut self,
        top: NodeId,
        path: &str,
        size: SubtreeSize,
        zxid: i64,
    ) -> Result<(), ErrorCode> {
        let detached = self.store.detach(top, size).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        let (parent, parent_meta) = (detached.parent, self.store.meta(detached.parent));
        if self.recording {
            self.undo.push(Undo::Detach { detached, parent_meta });
        }
        self.lists.get_mut().invalidate(parent);
        self.unregister(top, &self.store.meta(top));
        // If this request has already deleted another child, the parent's pzxid is up to date and need not be
        // written again.
        if parent_meta.pzxid != zxid {
            let after = Meta { pzxid: zxid, ..parent_meta };
            self.store.set_meta(parent, &after);
            self.digest_child_changes(path, &parent_meta, &after);
        }
        if !self.quotas.is_empty() {
            quota::on_detach(self, path, size);
        }
        Ok(())
    }

    /// Frees a leaf of a detached subtree, and returns its metadata. `path` is the leaf's path before it was detached.
    pub fn free_detached(&mut self, id: NodeId, path: &str) -> Meta {
        let Some(znode) = self.store.read(id) else { return Meta::default() };
        let meta = znode.meta;
        self.reserve.repay_deleted(path, znode_bytes(znode.name.len(), znode.data, &meta));
        self.subtract_from_digest(self.digest_of(
            digest::of_bytes(path.as_bytes()),
            znode.data,
            &meta,
        ));
        // Skip the subtree's root, because `detach` has already unregistered it.
        if self.store.parent(id).is_some() {
            self.quotas.remove(path);
            self.unregister(id, &meta);
        }
        self.store.free_detached(id);
        meta
    }

    /// Replaces a znode's data and metadata. The ACL must not change.
    pub fn set_data(
        &mut self,
        id: NodeId,
        path: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<(), ErrorCode> {
        let growth = self.data_growth(id, data);
        self.admit_data(path, growth)?;
        self.write(id, path, data, meta)?;
        self.charge_quota(path, growth);
        Ok(())
    }

    /// Replaces a znode's data and all of its metadata, including the type and the ACL. This change cannot be rolled
    /// back.
    pub fn replace(
        &mut self,
        id: NodeId,
        path: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<(), ErrorCode> {
        self.admit_replacement(id, data, meta)?;
        let (before, growth) = (self.store.meta(id), self.data_growth(id, data));
        self.write(id, path, data, meta)?;
        // If the ACL is unchanged, `unregister` could drop its last reference and free it before `register` runs.
        // Hold a temporary reference to prevent that.
        self.acls.add_use(meta.acl);
        self.unregister(id, &before);
        self.register(id, meta, "");
        self.acls.drop_use(meta.acl);
        self.charge_quota(path, growth);
        Ok(())
    }

    /// Returns by how many bytes a znode's data would grow if it were replaced with `data`. Negative if it would
    /// shrink.
    pub(super) fn data_growth(&self, id: NodeId, data: Option<&[u8]>) -> i64 {
        data_length(data) - data_length(self.store.data(id))
    }

    fn charge_quota(&mut self, path: &str, growth: i64) {
        if !self.quotas.is_empty() {
            quota::add(self, path, 0, growth);
        }
    }

    /// Copies the child creation count and the pzxid from `meta` to `parent`, and updates the digest.
    /// `child_path` is the path of one of the parent's children.
    pub fn set_child_changes(&mut self, parent: NodeId, child_path: &str, meta: &Meta) {
        let before = self.store.meta(parent);
        let after = Meta { creates: meta.creates, pzxid: meta.pzxid, ..before };
        self.store.set_meta(parent, &after);
        self.digest_child_changes(child_path, &before, &after);
    }

    /// Like `set_data`, but does not check the state size limit or update quotas. Used to write the quota
    /// statistics znodes.
    pub(super) fn write(
        &mut self,
        id: NodeId,
        path: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<(), ErrorCode> {
        let Some(before) = self.store.read(id) else { return Err(ErrorCode::SYSTEM_ERROR) };
        let hash = digest::of_bytes(path.as_bytes());
        let old = self.digest_of(hash, before.data, &before.meta);
        if self.recording && self.overwritten.insert(id) {
            let bytes = before.data.map_or(0, <[u8]>::len);
            self.store.meter().charge_processing(bytes);
            self.write_size.bytes += UNDO_RECORD_BYTES + bytes.min(UNDO_DATA_BYTES_MAX);
            let (data, meta) = (before.data.map(Into::into), before.meta);
            self.undo.push(Undo::Data { id, data, meta });
        }
        self.store.set_data(id, data, meta).map_err(|_| ErrorCode::SYSTEM_ERROR)?;
        self.subtract_from_digest(old);
        self.add_to_digest(self.digest_of(hash, data, meta));
        Ok(())
    }

    /// Replaces a znode's metadata after an ACL change. Adds nothing to the undo log, because a multi cannot contain
    /// setACL.
    pub fn set_acl(&mut self, id: NodeId, path: &str, meta: &Meta) -> Result<(), ErrorCode> {
        let before = self.store.meta(id);
        let added = self.acls.bytes_if_uses(meta.acl, 0);
        self.admit(added.saturating_sub(self.acls.bytes_if_uses(before.acl, 1)))?;
        let hash = digest::of_bytes(path.as_bytes());
        let of_stat = |meta: &Meta| digest::of_stat(hash, meta, self.acls.digest(meta.acl));
        let (old, new) = (of_stat(&before), of_stat(meta));
        self.subtract_from_digest(old);
        self.add_to_digest(new);
        self.acls.add_use(meta.acl);
        self.store.set_meta(id, meta);
        self.acls.drop_use(before.acl);
        Ok(())
    }

    /// Returns one znode's contribution to the digest. `path` is the hash of its path.
    fn digest_of(&self, path: u64, data: Option<&[u8]>, meta: &Meta) -> u64 {
        digest::of_znode(path, data, meta, self.acls.digest(meta.acl))
    }

    const fn add_to_digest(&mut self, part: u64) {
        self.digest = self.digest.wrapping_add(part);
    }

    const fn subtract_from_digest(&mut self, part: u64) {
        self.digest = self.digest.wrapping_sub(part);
    }

    /// Updates the tree digest after a change to the pzxid or child creation count of a parent znode. `path`
    /// is the path of its child.
    fn digest_child_changes(&mut self, path: &str, before: &Meta, after: &Meta) {
        let parent = path.rfind('/').and_then(|slash| path.get(..slash.max(1))).unwrap_or_default();
        let hash = digest::of_bytes(parent.as_bytes());
        self.subtract_from_digest(digest::of_child_changes(hash, before));
        self.add_to_digest(digest::of_child_changes(hash, after));
    }

    /// Recomputes the digest from all znodes.
    pub fn compute_digest(&self) -> u64 {
        let mut path = Vec::new();
        let parts = self.store.ids().map(|id| self.digest_at(id, &mut path));
        parts.fold(0, u64::wrapping_add)
    }

    /// Returns one znode's contribution to the digest, using `path` as a scratch buffer.
    fn digest_at(&self, id: NodeId, path: &mut Vec<u8>) -> u64 {
        path.clear();
        self.store.push_path(id, path);
        let hash = digest::of_bytes(path);
        self.store.read(id).map_or(0, |znode| self.digest_of(hash, znode.data, &znode.meta))
    }

    pub(super) fn link(
        &mut self,
        parent: NodeId,
        name: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<NodeId, ErrorCode> {
        let id =
            self.store.insert(parent, name, data, meta).map_err(|_| ErrorCode::SYSTEM_ERROR)?;
        self.lists.get_mut().invalidate(parent);
        self.register(id, meta, name);
        Ok(id)
    }

    /// Adds a stored znode to the derived indexes.
    pub(super) fn register(&mut self, id: NodeId, meta: &Meta, name: &str) {
        self.acls.add_use(meta.acl);
        self.register_kind(id, meta, name);
    }

    /// Records a znode that is ephemeral, is a container, has a TTL or defines a quota. Ignores any other znode.
    fn register_kind(&mut self, id: NodeId, meta: &Meta, name: &str) {
        match Kind::of(meta.owner) {
            Kind::Persistent => {}
            Kind::Ephemeral(session) => {
                self.ephemerals.entry(session).or_default().insert(id);
                self.ephemerals_count += 1;
            }
            Kind::Container => {
                self.containers.insert(id);
            }
            Kind::Ttl(_) => {
                self.ttls.insert(id);
            }
        }
        if name == quota::LIMITS {
            self.quotas.add(&self.path_of(id));
        }
    }

    pub(super) fn unlink(&mut self, id: NodeId, parent: NodeId, meta: &Meta) {
        if !self.quotas.is_empty() && self.store.name(id) == quota::LIMITS {
            self.quotas.remove(&self.path_of(id));
        }
        self.lists.get_mut().invalidate(parent);
        self.unregister(id, meta);
        self.store.remove(id);
    }

    /// Removes a znode from the derived indexes.
    fn unregister(&mut self, id: NodeId, meta: &Meta) {
        match Kind::of(meta.owner) {
            Kind::Persistent => {}
            Kind::Ephemeral(session) => {
                self.ephemerals_count -= 1;
                if let Some(owned) = self.ephemerals.get_mut(&session) {
                    owned.remove(&id);
                    if owned.is_empty() {
                        self.ephemerals.remove(&session);
                    }
                }
            }
            Kind::Container => {
                self.containers.remove(&id);
            }
            Kind::Ttl(_) => {
                self.ttls.remove(&id);
            }
        }
        self.lists.get_mut().invalidate(id);
        self.acls.drop_use(meta.acl);
    }

    /// Verifies about `znodes` restored znodes, and adds them to the digest and the derived indexes. `count` is the
    /// expected total. Returns whether work remains.
    pub fn restore_step(&mut self, count: u64, znodes: u32) -> Result<bool, &'static str> {
        let (mut special, mut has_unknown_acl) = (Vec::new(), false);
        let visit = |id, path: &[u8], znode: &Znode| {
            let (meta, is_limits) = (&znode.meta, znode.name == quota::LIMITS.as_bytes());
            if !self.acls.contains(meta.acl) {
                has_unknown_acl = true;
                return;
            }
            self.acls.add_use(meta.acl);
            let acl = self.acls.digest(meta.acl);
            let part = digest::of_znode(digest::of_bytes(path), znode.data, meta, acl);
            self.digest = self.digest.wrapping_add(part);
            if meta.owner != 0 || is_limits {
                special.push((id, *meta, if is_limits { quota::LIMITS } else { "" }));
            }
        };
        let more = self.store.restore_step(count, znodes, visit).map_err(|_| INCOMPLETE_TREE)?;
        if has_unknown_acl {
            return Err(UNKNOWN_ACL);
        }
        for (id, meta, name) in special {
            self.register_kind(id, &meta, name);
        }
        if !more {
            self.acls.restore_end();
        }
        Ok(more)
    }

    /// Starts recording changes in the undo log, until `commit` or `roll_back`.
    pub fn begin(&mut self) {
        self.digest_before = self.digest;
        self.recording = true;
    }

    pub fn commit(&mut self) {
        self.recording = false;
        self.overwritten.clear();
        reset(&mut self.undo);
    }

    /// Undoes the changes made since `begin`, newest first. Stops early at the work limit `turn`. Returns whether
    /// the rollback is complete.
    pub fn roll_back(&mut self, turn: Turn) -> Result<bool, ErrorCode> {
        self.digest = self.digest_before;
        self.reserve.roll_back();
        while let Some(undo) = self.undo.pop() {
            match undo {
                Undo::Create { id, parent, parent_meta } => {
                    let meta = self.store.meta(id);
                    self.unlink(id, parent, &meta);
                    self.store.set_meta(parent, &parent_meta);
                }
                Undo::Detach { detached, parent_meta } => {
                    self.store.reattach(detached);
                    self.store.set_meta(detached.parent, &parent_meta);
                    self.lists.get_mut().invalidate(detached.parent);
                    let top = detached.top;
                    let name =
                        if self.store.name(top) == quota::LIMITS { quota::LIMITS } else { "" };
                    self.register(top, &self.store.meta(top), name);
                }
                Undo::Data { id, data, meta } => {
                    self.store
                        .set_data(id, data.as_deref(), &meta)
                        .map_err(|_| ErrorCode::SYSTEM_ERROR)?;
                }
            }
            if self.is_over(turn) {
                return Ok(false);
            }
        }
        self.commit();
        Ok(true)
    }
}

/// Returns the length of znode data, counting null as zero.
pub(super) fn data_length(data: Option<&[u8]>) -> i64 {
    data.map_or(0, <[u8]>::len) as i64
}
