//! The table of interned, reference-counted ACLs.
//!
//! A znode stores only the ID of its ACL. ACLs are kept in wire format, so `getACL` is a plain copy.
//!
//! An unused ACL stays in the table until `sweep` runs after the current request. The ACL of a deleted znode is
//! still needed to decide which watchers may see the deletion.

use std::collections::btree_map::{BTreeMap, Entry};
use std::ops::Range;
use std::sync::Arc;

use crate::auth::{AuthId, has_superuser};
use crate::error::ErrorCode;
use crate::jute::Writer;
use crate::meter::Meter;
use crate::store::{Version, Versions};

use super::acl_index::AclIndex;
use super::acl_list::{Entries, RawAcl, is_world, matches, normalize};
use super::digest;

pub const READ: i32 = 1;
pub const WRITE: i32 = 2;
pub const CREATE: i32 = 4;
pub const DELETE: i32 = 8;
pub const ADMIN: i32 = 16;
const ALL: i32 = -1;

/// ID of the ACL that grants all permissions to `world:anyone`. Most znodes have it.
pub const OPEN: u32 = 0;
/// The open ACL (all permissions for `world:anyone`) in wire format.
const OPEN_BYTES: &[u8] = b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";
/// The ACL of /zookeeper/config: read-only for `world:anyone`.
pub const READ_ONLY_BYTES: &[u8] = b"\0\0\0\x01\0\0\0\x01\0\0\0\x05world\0\0\0\x06anyone";

/// Maximum number of distinct ACLs. ACL IDs stay below this value, so a higher ID in a snapshot indicates corruption.
const LISTS_MAX: usize = 1 << 24;
/// The fixed memory overhead of one ACL: the `Arc` reference counts plus an entry in each of the table's two
/// B-trees, including spare capacity.
const LIST_OVERHEAD_BYTES: usize = 16 + 36 + 84;
/// The encoded size above which an ACL gets an index for permission checks. For shorter ACLs, a linear scan
/// is just as fast.
const INDEXED_BYTES_MIN: usize = 256;
/// The cost of removing an ACL from the table, counted toward the work limit of an engine call.
const SWEEP_STEPS: usize = 50;

#[derive(Debug)]
struct List {
    encoded: Arc<[u8]>,
    /// An index for permission checks, present if the ACL is too long to scan on every check.
    index: Option<Box<AclIndex>>,
    digest: u64,
    uses: u64,
}

impl List {
    /// Returns the number of bytes that this ACL adds to the replicated state size. The estimate covers the encoded
    /// ACL, its index, a copy made during snapshots, and its entries in the ACL table.
    fn state_bytes(&self) -> u64 {
        3 * self.encoded.len() as u64 + 128
    }

    fn bytes(&self) -> usize {
        self.encoded.len() + self.index.as_ref().map_or(0, |index| index.memory_bytes())
    }
}

/// All ACLs that are in use, by ID and by content.
#[derive(Debug)]
pub struct AclTable {
    /// The ACLs by ID. This is a map rather than a vector, because a snapshot can contain arbitrarily sparse
    /// IDs, which would make a vector huge.
    lists: BTreeMap<u32, List>,
    ids: BTreeMap<Arc<[u8]>, u32>,
    /// The ACL IDs that are available for reuse, as non-empty ranges. These are the gaps between the IDs in
    /// `lists`.
    free: Vec<Range<u32>>,
    /// ACLs whose use count reached zero. `sweep` removes those that are still unused.
    unused: Vec<u32>,
    /// Memory used by all ACLs and their indexes.
    lists_bytes: usize,
    /// The contribution of all ACLs in use to the state size.
    pub(super) used_bytes: u64,
    /// The total size of the ACLs that became unused during the current request, in the same units as `used_bytes`.
    pub(super) released_bytes: u64,
    /// ACLs that were removed from the table but may still be needed by a read in progress.
    retired: Versions<u32, List>,
    pub(super) meter: Meter,
    /// The maximum number of ACLs: `LISTS_MAX`, or less in a test.
    lists_max: usize,
    /// Number of permission lookups, for tests.
    #[cfg(test)]
    pub lookups: core::cell::Cell<usize>,
}

impl AclTable {
    pub fn new() -> Self {
        let mut table = Self {
            lists: BTreeMap::new(),
            ids: BTreeMap::new(),
            free: Vec::new(),
            unused: Vec::new(),
            lists_bytes: 0,
            used_bytes: 0,
            released_bytes: 0,
            retired: Versions::default(),
            meter: Meter::default(),
            lists_max: LISTS_MAX,
            #[cfg(test)]
            lookups: core::cell::Cell::default(),
        };
        table.insert(OPEN, OPEN_BYTES, 1);
        table
    }

    /// Returns the number of distinct ACLs.
    pub fn count(&self) -> usize {
        self.ids.len()
    }

    pub fn memory_bytes(&self) -> usize {
        self.ids.len() * LIST_OVERHEAD_BYTES + self.lists_bytes
    }

    /// Returns the ACL in wire format.
    pub fn encoded(&self, id: u32) -> &[u8] {
        self.lists.get(&id).map_or(OPEN_BYTES, |list| &list.encoded)
    }

    /// Returns the hash of an ACL, which contributes to the tree digest.
    pub fn digest(&self, id: u32) -> u64 {
        self.lists.get(&id).map_or(0, |list| list.digest)
    }

    pub fn contains(&self, id: u32) -> bool {
        self.lists.contains_key(&id)
    }

    /// Validates the ACL of a request, expands `auth` entries, and returns its ID.
    pub fn validate_and_intern(
        &mut self,
        raw: RawAcl<'_>,
        auth: &[AuthId],
    ) -> Result<u32, ErrorCode> {
        let encoded = raw.encoded.ok_or(ErrorCode::INVALID_ACL)?;
        if encoded == OPEN_BYTES {
            return Ok(OPEN);
        }
        self.meter.charge(encoded.len() / 2);
        let normalized = normalize(encoded, auth)?;
        self.meter.charge(normalized.len() / 2);
        self.intern(&normalized)
    }

    /// Returns the ID of an encoded ACL, adding it to the table if necessary. If no znode starts using a new
    /// ACL, the next `sweep` removes it.
    ///
    /// Fails if the table already holds the maximum number of ACLs. The check uses the count because it is the same
    /// on all members, whereas the IDs are not.
    pub fn intern(&mut self, encoded: &[u8]) -> Result<u32, ErrorCode> {
        if let Some(&id) = self.ids.get(encoded) {
            return Ok(id);
        }
        if self.ids.len() >= self.lists_max {
            return Err(ErrorCode::SYSTEM_ERROR);
        }
        let id = self.free.last_mut().and_then(Range::next_back).unwrap_or(self.lists.len() as u32);
        self.free.pop_if(|gap| gap.start == gap.end);
        self.insert(id, encoded, 0);
        self.unused.push(id);
        Ok(id)
    }

    fn insert(&mut self, id: u32, encoded: &[u8], uses: u64) {
        let is_long = encoded.len() > INDEXED_BYTES_MIN;
        let list = List {
            encoded: encoded.into(),
            index: is_long.then(|| Box::new(AclIndex::new(encoded))),
            digest: digest::of_bytes(encoded),
            uses,
        };
        self.lists_bytes += list.bytes();
        self.ids.insert(Arc::clone(&list.encoded), id);
        self.lists.insert(id, list);
    }

    /// Adds an ACL from a snapshot under its original ID. Returns false if it is a duplicate or the ID is invalid.
    pub fn restore(&mut self, id: u32, encoded: &[u8]) -> bool {
        let is_possible = id != OPEN && (id as usize) < self.lists_max;
        let is_new = is_possible && !self.contains(id) && !self.ids.contains_key(encoded);
        if is_new {
            self.insert(id, encoded, 0);
        }
        is_new
    }

    /// Finishes a restore: computes the free IDs and removes unused ACLs.
    pub fn restore_end(&mut self) {
        let mut next = 0;
        for (&id, list) in &self.lists {
            if next < id {
                self.free.push(next..id);
            }
            if list.uses == 0 {
                self.unused.push(id);
            }
            next = id + 1;
        }
        self.sweep();
    }

    /// Returns the size of ACL `id` if it is used by exactly `uses` znodes, and 0 otherwise.
    ///
    /// Pass 0 to learn how much the state grows if a znode starts using the ACL. Pass 1 to learn how much the state
    /// shrinks if a znode stops using it.
    pub fn bytes_if_uses(&self, id: u32, uses: u64) -> u64 {
        let list = self.lists.get(&id);
        list.filter(|list| id != OPEN && list.uses == uses).map_or(0, List::state_bytes)
    }

    pub fn add_use(&mut self, id: u32) {
        if id != OPEN
            && let Some(list) = self.lists.get_mut(&id)
        {
            if list.uses == 0 {
                self.used_bytes += list.state_bytes();
            }
            list.uses += 1;
        }
    }

    pub fn drop_use(&mut self, id: u32) {
        if id != OPEN
            && let Some(list) = self.lists.get_mut(&id)
        {
            if list.uses == 1 {
                self.used_bytes -= list.state_bytes();
                self.released_bytes += list.state_bytes();
            }
            list.uses = list.uses.saturating_sub(1);
            if list.uses == 0 {
                self.unused.push(id);
            }
        }
    }

    /// Removes all unused ACLs. Must not be called while a read in progress retains an older version of the store.
    pub fn sweep(&mut self) {
        while self.sweep_one(None) {}
    }

    /// Takes one ACL from the list of removal candidates, and removes it if it is still unused. Returns false
    /// if the list was empty.
    pub fn sweep_one(&mut self, newest_pin: Option<Version>) -> bool {
        let Some(id) = self.unused.pop() else { return false };
        self.meter.charge(SWEEP_STEPS);
        if let Entry::Occupied(entry) = self.lists.entry(id)
            && entry.get().uses == 0
        {
            let list = entry.remove();
            self.meter.charge_processing(list.encoded.len());
            self.ids.remove(&list.encoded);
            self.lists_bytes -= list.bytes();
            self.free.push(id..id + 1);
            if let Some(newest) = newest_pin {
                self.retired.save(id, newest, list.bytes(), || list);
            }
        }
        true
    }

    pub const fn history_bytes(&self) -> usize {
        self.retired.bytes()
    }

    /// Frees a bounded number of removed ACLs that no read in progress can still see. Returns whether it freed any.
    pub fn prune_history(&mut self, oldest_pin: Option<Version>) -> bool {
        self.retired.prune(oldest_pin)
    }

    /// Iterates over the ACLs in use, except the open ACL, for a snapshot.
    pub fn used(&self) -> impl Iterator<Item = (u32, &Arc<[u8]>)> {
        let used = self.lists.iter().skip(1).filter(|(_, list)| list.uses > 0);
        used.map(|(&id, list)| (id, &list.encoded))
    }

    /// Returns whether any identity in `auth` has one of the permissions in `perms`.
    pub fn allows(&self, id: u32, perms: i32, auth: &[AuthId]) -> bool {
        id == OPEN || self.granted(id, auth) & perms != 0
    }

    /// Returns the union of the permissions granted to the identities in `auth`.
    pub fn granted(&self, id: u32, auth: &[AuthId]) -> i32 {
        self.granted_at(None, id, auth)
    }

    /// Returns the permissions that ACL `id` grants to `auth` at the given `version` of the store. The version
    /// matters because ACL IDs are reused.
    pub fn granted_at(&self, version: Option<Version>, id: u32, auth: &[AuthId]) -> i32 {
        if id == OPEN || has_superuser(auth) {
            return ALL;
        }
        #[cfg(test)]
        self.lookups.set(self.lookups.get() + 1);
        let Some(list) = self.list_at(version, id) else { return ALL };
        if let Some(index) = &list.index {
            self.meter.charge(4 * index.sizes() + 10 * auth.len());
            return index.granted(&list.encoded, auth);
        }
        self.meter.charge(list.encoded.len() / 2 + auth.len());
        let entries = Entries::new(&list.encoded);
        let own = entries.filter(|entry| {
            is_world(entry) || auth.iter().any(|identity| matches(identity, entry))
        });
        own.fold(0, |all, entry| all | entry.perms)
    }

    fn list_at(&self, version: Option<Version>, id: u32) -> Option<&List> {
        let retired = version.and_then(|version| self.retired.get(id, version));
        retired.or_else(|| self.lists.get(&id))
    }

    /// Appends the ACL for a `getACL` response. Password digests are masked unless `admin` is set.
    pub fn put(&self, version: Option<Version>, id: u32, admin: bool, out: &mut Vec<u8>) {
        let encoded = self.list_at(version, id).map_or(OPEN_BYTES, |list| &list.encoded);
        self.meter.charge_processing(encoded.len());
        if admin {
            out.extend_from_slice(encoded);
            return;
        }
        out.extend_from_slice(encoded.get(..4).unwrap_or_default());
        for entry in Entries::new(encoded) {
            out.put_i32(entry.perms);
            out.put_string(entry.scheme);
            match entry.id.split_once(':') {
                Some((user, _)) if entry.scheme == "digest" => {
                    out.put_i32(user.len() as i32 + 2);
                    out.extend_from_slice(user.as_bytes());
                    out.extend_from_slice(b":x");
                }
                _ => out.put_string(entry.id),
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::jute::Reader;
    use crate::machine::tests::{id as identity, put_acl};

    pub fn encode(entries: &[(i32, &str, &str)]) -> Vec<u8> {
        let mut out = Vec::new();
        put_acl(entries, &mut out);
        out
    }

    fn normalized(entries: &[(i32, &str, &str)], auth: &[AuthId]) -> Result<Vec<u8>, ErrorCode> {
        let bytes = encode(entries);
        let mut table = AclTable::new();
        let raw = RawAcl::read(&mut Reader::new(&bytes)).map_err(ErrorCode::from)?;
        table.validate_and_intern(raw, auth).map(|id| table.encoded(id).to_vec())
    }

    #[test]
    fn open_acl_is_interned_with_id_zero() {
        let bytes = encode(&[(31, "world", "anyone")]);
        assert_eq!(bytes, OPEN_BYTES);
        let mut table = AclTable::new();
        let raw = RawAcl::read(&mut Reader::new(&bytes)).unwrap_or_else(|_| unreachable!());
        assert_eq!(table.validate_and_intern(raw, &[]), Ok(OPEN));
    }

    #[test]
    fn acl_normalization_rejects_invalid_entries_and_expands_auth() {
        let auth =
            [identity("ip", "127.0.0.1"), identity("digest", "u:h"), identity("digest", "v:h")];
        let invalid = Err(ErrorCode::INVALID_ACL);
        assert_eq!(normalized(&[], &auth), invalid);
        assert_eq!(normalized(&[(31, "world", "everyone")], &auth), invalid);
        assert_eq!(normalized(&[(31, "nosuch", "x")], &auth), invalid);
        assert_eq!(normalized(&[(31, "x509", "CN=a")], &auth), invalid);
        assert_eq!(normalized(&[(31, "super", "")], &auth), invalid);
        assert_eq!(normalized(&[(31, "", "")], &auth), invalid);
        assert_eq!(normalized(&[(31, "digest", "user")], &auth), invalid);
        assert_eq!(normalized(&[(31, "digest", "user:")], &auth), invalid);
        assert_eq!(normalized(&[(31, "ip", "1.2.3")], &auth), invalid);
        assert_eq!(normalized(&[(31, "auth", "")], &auth[..1]), invalid);
        let two = [(3, "digest", "u:h"), (3, "digest", "v:h")];
        assert_eq!(normalized(&[(3, "auth", "ignored")], &auth), Ok(encode(&two)));
        let twice = [(1, "world", "anyone"), (1, "world", "anyone"), (2, "ip", "10.0.0.0/8")];
        assert_eq!(normalized(&twice, &auth), Ok(encode(&twice[1..])));
        let certificate = [identity("x509", "CN=a")];
        assert_eq!(
            normalized(&[(1, "x509", "CN=b")], &certificate),
            Ok(encode(&[(1, "x509", "CN=b")]))
        );
    }

    #[test]
    fn oversized_acl_is_rejected() {
        let names: Vec<String> = (0..4_000).map(|number| format!("user{number}:h")).collect();
        let list: Vec<_> = names.iter().map(|name| (1, "digest", name.as_str())).collect();
        assert_eq!(normalized(&list[..2_000], &[]), Ok(encode(&list[..2_000])));
        assert_eq!(normalized(&list, &[]), Err(ErrorCode::INVALID_ACL));
    }

    #[test]
    fn permission_requires_a_matching_acl_entry() {
        let mut table = AclTable::new();
        let list =
            [(READ, "world", "anyone"), (WRITE, "digest", "u:h"), (CREATE, "ip", "10.0.0.0/8")];
        let id = table.intern(&encode(&list)).unwrap_or(OPEN);
        assert!(table.allows(id, READ, &[]));
        assert!(!table.allows(id, WRITE, &[]));
        assert!(table.allows(id, WRITE, &[identity("digest", "u:h")]));
        assert!(!table.allows(id, WRITE, &[identity("digest", "u:other")]));
        assert!(table.allows(id, CREATE, &[identity("ip", "10.9.9.9")]));
        assert!(!table.allows(id, CREATE, &[identity("ip", "11.9.9.9")]));
        assert!(table.allows(id, ADMIN, &[identity("super", "")]));
        assert!(table.allows(id, READ | ADMIN, &[]));
    }

    #[test]
    fn password_hashes_in_an_acl_are_masked_without_admin_permission() {
        let mut table = AclTable::new();
        let list = encode(&[(31, "digest", "u:secret"), (1, "ip", "::1")]);
        let id = table.intern(&list).unwrap_or(OPEN);
        let mut out = Vec::new();
        table.put(None, id, false, &mut out);
        assert_eq!(out, encode(&[(31, "digest", "u:x"), (1, "ip", "::1")]));
        out.clear();
        table.put(None, id, true, &mut out);
        assert_eq!(out, encode(&[(31, "digest", "u:secret"), (1, "ip", "::1")]));
    }

    #[test]
    fn unused_acl_is_removed_by_the_next_garbage_collection() {
        let mut table = AclTable::new();
        let bytes = encode(&[(1, "world", "anyone")]);
        let id = table.intern(&bytes).unwrap_or(OPEN);
        table.add_use(id);
        table.sweep();
        assert_eq!((table.count(), table.encoded(id)), (2, &*bytes));
        table.drop_use(id);
        assert_eq!(table.encoded(id), &*bytes, "watch events of this request may still need it");
        table.sweep();
        assert_eq!((table.count(), table.contains(id)), (1, false));
        assert_eq!(table.intern(&encode(&[(2, "world", "anyone")])), Ok(id), "the ID is reused");
    }

    /// Each `auth` entry expands to all of the client's identities. The size limit must apply after this expansion,
    /// or a small request could store a huge ACL.
    #[test]
    fn acl_is_rejected_if_its_auth_entries_expand_beyond_the_size_limit() {
        let auth = [identity("digest", &"u".repeat(4_000))];
        let list: Vec<_> = (1..=20).map(|perms| (perms, "auth", "")).collect();
        assert!(normalized(&list[..15], &auth).is_ok_and(|normalized| normalized.len() < 1 << 16));
        assert_eq!(normalized(&list, &auth), Err(ErrorCode::INVALID_ACL));
    }

    #[test]
    fn acl_count_limit_applies_to_new_and_restored_acls() {
        let list = |perms| encode(&[(perms, "world", "anyone")]);
        let bounded = || AclTable { lists_max: 4, ..AclTable::new() };
        let mut table = bounded();
        let ids = [1, 2, 3].map(|perms| table.intern(&list(perms)));
        assert_eq!(ids, [Ok(1), Ok(2), Ok(3)]);
        assert_eq!(table.intern(&list(4)), Err(ErrorCode::SYSTEM_ERROR));
        assert_eq!(table.intern(&list(2)), Ok(2), "an existing ACL needs no new ID");
        assert_eq!(table.intern(&list(31)), Ok(OPEN));
        ids.into_iter().flatten().for_each(|id| table.add_use(id));
        let mut copy = bounded();
        assert!(table.used().all(|(id, encoded)| copy.restore(id, encoded)));
        assert!(!copy.restore(4, &list(4)));
        copy.restore_end();
        table.drop_use(3);
        table.sweep();
        assert_eq!(table.intern(&list(4)), Ok(3), "the freed ID is available");
    }

    #[test]
    fn restoring_acls_with_very_high_ids_uses_little_memory() {
        let list = |perms| encode(&[(perms, "world", "anyone")]);
        let top = LISTS_MAX as u32 - 1;
        let mut table = AclTable::new();
        for (id, perms) in [(top, 1), (top - 3, 2)] {
            assert!(table.restore(id, &list(perms)));
            table.add_use(id);
        }
        table.restore_end();
        assert!(table.memory_bytes() + table.free.capacity() < 1_000);
        let ids = [1, 3, 4, 5].map(|perms| table.intern(&list(perms)));
        assert_eq!(ids, [top, top - 1, top - 2, top - 4].map(Ok));
    }

    #[test]
    fn acl_memory_is_counted_until_the_acl_is_removed() {
        let mut table = AclTable::new();
        let (before, long) = (table.memory_bytes(), encode(&[(1, "digest", &"x".repeat(50_000))]));
        assert_eq!(table.intern(&long), Ok(1));
        let grown = table.memory_bytes() - before;
        assert!((50_000..51_000).contains(&grown), "{grown}");
        table.sweep();
        let mut copy = AclTable::new();
        assert!(copy.restore(1, &long));
        assert!(copy.memory_bytes() > before + 50_000 && table.memory_bytes() < before + 1_000);
    }
}
