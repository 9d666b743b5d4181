//! The table of access control lists: interned, counted and checked.
//!
//! A znode holds the id of a list. Lists are kept as the bytes they have on the wire, so reading
//! one is a copy. A list nobody uses any more is forgotten one request later (`sweep`), so that
//! the events of a deletion can still be checked against it.

use std::collections::btree_map::{BTreeMap, Entry};
use std::ops::Range;
use std::sync::Arc;

use crate::auth::AuthId;
use crate::error::ErrorCode;
use crate::jute::Writer;
use crate::meter::Meter;
use crate::store::{Version, Versions};

use super::acl_index::AclIndex;
use super::acl_list::{Entries, RawAcl, fix, is_world, matches};
use super::digest;

pub const READ: i32 = 1;
pub const WRITE: i32 = 2;
pub const CREATE: i32 = 4;
pub const DELETE: i32 = 8;
pub const ADMIN: i32 = 16;
const ALL: i32 = -1;

/// The id of `world:anyone` with every permission, which most znodes have.
pub const OPEN: u32 = 0;
/// `world:anyone` with all permissions, as a vector on the wire.
const OPEN_BYTES: &[u8] = b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";
/// `world:anyone` may read: the list of /zookeeper/config.
pub const READ_ONLY_BYTES: &[u8] = b"\0\0\0\x01\0\0\0\x01\0\0\0\x05world\0\0\0\x06anyone";

/// The most lists that there may be. Ids are below it too, so a higher id in a snapshot is damage.
const LISTS_MAX: usize = 1 << 24;
/// Memory of a list beside its own bytes: the counts of its `Arc`, and its entries in `ids` and `lists`, whose
/// blocks are partly empty.
const LIST_OVERHEAD_BYTES: usize = 16 + 36 + 84;
/// A list longer than this has an index: reading a few entries takes no longer.
const INDEXED_BYTES_MIN: usize = 256;
/// Steps of work for removing a list from the table.
const SWEEP_STEPS: usize = 50;

#[derive(Debug)]
struct List {
    encoded: Arc<[u8]>,
    /// Exists if the list is too long to be read at each check.
    index: Option<Box<AclIndex>>,
    digest: u64,
    uses: u64,
}

impl List {
    /// Returns its share of the state size: the list, its index, its copy during a snapshot, and table entries.
    fn state_bytes(&self) -> u64 {
        3 * self.encoded.len() as u64 + 128
    }

    fn bytes(&self) -> usize {
        self.encoded.len() + self.index.as_ref().map_or(0, |index| index.memory_bytes())
    }
}

/// Every list that some znode has.
#[derive(Debug)]
pub struct AclTable {
    /// A map, because the IDs in a snapshot can be arbitrarily sparse and must not decide how much is allocated.
    lists: BTreeMap<u32, List>,
    ids: BTreeMap<Arc<[u8]>, u32>,
    /// The gaps in `lists`. No range is empty.
    free: Vec<Range<u32>>,
    /// Lists that had no use at some moment; looked at again by `sweep`.
    unused: Vec<u32>,
    /// Memory of all lists, and of their indexes.
    lists_bytes: usize,
    /// State size of the lists in use.
    pub(super) used_bytes: u64,
    /// State size of the lists that lost their last use during the current request.
    pub(super) released_bytes: u64,
    /// Forgotten lists that pinned versions of the store may still refer to.
    retired: Versions<u32, List>,
    pub(super) meter: Meter,
    /// `LISTS_MAX`, or less in a test.
    lists_max: usize,
    /// How often a list was searched for the permissions of a requester.
    #[cfg(test)]
    pub looks: core::cell::Cell<usize>,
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
            looks: core::cell::Cell::default(),
        };
        table.put_in(OPEN, OPEN_BYTES, 1);
        table
    }

    /// How many different lists there are.
    pub fn count(&self) -> usize {
        self.ids.len()
    }

    /// Bytes of memory held.
    pub fn memory_bytes(&self) -> usize {
        self.ids.len() * LIST_OVERHEAD_BYTES + self.lists_bytes
    }

    /// The list as a vector on the wire.
    pub fn encoded(&self, id: u32) -> &[u8] {
        self.lists.get(&id).map_or(OPEN_BYTES, |list| &list.encoded)
    }

    /// The hash of what the list says, for the digest of the tree.
    pub fn digest(&self, id: u32) -> u64 {
        self.lists.get(&id).map_or(0, |list| list.digest)
    }

    pub fn contains(&self, id: u32) -> bool {
        self.lists.contains_key(&id)
    }

    /// Judges a list that a request brought, expands `auth`, and returns its id.
    pub fn fix_up(&mut self, raw: RawAcl<'_>, auth: &[AuthId]) -> Result<u32, ErrorCode> {
        let encoded = raw.encoded.ok_or(ErrorCode::INVALID_ACL)?;
        if encoded == OPEN_BYTES {
            return Ok(OPEN);
        }
        self.meter.charge(encoded.len() / 2);
        let fixed = fix(encoded, auth)?;
        self.meter.charge(fixed.len() / 2);
        self.intern(&fixed)
    }

    /// The id of a list in its wire form. It lives until the next `sweep` unless it is used. That there
    /// are too many is told from their number, which is the same on all nodes, not from their ids.
    pub fn intern(&mut self, encoded: &[u8]) -> Result<u32, ErrorCode> {
        if let Some(&id) = self.ids.get(encoded) {
            return Ok(id);
        }
        if self.ids.len() >= self.lists_max {
            return Err(ErrorCode::SYSTEM_ERROR);
        }
        let id = self.free.last_mut().and_then(Range::next_back).unwrap_or(self.lists.len() as u32);
        self.free.pop_if(|gap| gap.start == gap.end);
        self.put_in(id, encoded, 0);
        self.unused.push(id);
        Ok(id)
    }

    fn put_in(&mut self, id: u32, encoded: &[u8], uses: u64) {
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

    /// Puts a list of a snapshot under the id that its znodes know it by.
    pub fn restore(&mut self, id: u32, encoded: &[u8]) -> bool {
        let is_possible = id != OPEN && (id as usize) < self.lists_max;
        let is_new = is_possible && !self.contains(id) && !self.ids.contains_key(encoded);
        if is_new {
            self.put_in(id, encoded, 0);
        }
        is_new
    }

    /// After a restore: finds the free ids, and forgets what no znode turned out to use.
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

    /// Returns the state size of a list if exactly `uses` znodes use it, and 0 otherwise.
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

    /// Forgets all lists that went out of use. No version of the store may be pinned.
    pub fn sweep(&mut self) {
        while self.sweep_one(None) {}
    }

    /// Forgets one list that went out of use. Returns false if none was left.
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

    /// Frees a bounded number of lists that no reader needs. Returns whether it freed any.
    pub fn prune_history(&mut self, oldest_pin: Option<Version>) -> bool {
        self.retired.prune(oldest_pin)
    }

    /// Every list but the open one that some znode uses, for a snapshot.
    pub fn used(&self) -> impl Iterator<Item = (u32, &Arc<[u8]>)> {
        let used = self.lists.iter().skip(1).filter(|(_, list)| list.uses > 0);
        used.map(|(&id, list)| (id, &list.encoded))
    }

    /// Whether any of the ids has one of the permissions in `perms`.
    pub fn allows(&self, id: u32, perms: i32, auth: &[AuthId]) -> bool {
        id == OPEN || self.granted(id, auth) & perms != 0
    }

    /// The permissions of all these ids together.
    pub fn granted(&self, id: u32, auth: &[AuthId]) -> i32 {
        self.granted_at(None, id, auth)
    }

    /// Like `granted`, for the list that had this id at a pinned version.
    pub fn granted_at(&self, version: Option<Version>, id: u32, auth: &[AuthId]) -> i32 {
        if id == OPEN || auth.iter().any(|who| &*who.scheme == "super") {
            return ALL;
        }
        #[cfg(test)]
        self.looks.set(self.looks.get() + 1);
        let Some(list) = self.list_at(version, id) else { return ALL };
        if let Some(index) = &list.index {
            self.meter.charge(4 * index.sizes() + 10 * auth.len());
            return index.granted(&list.encoded, auth);
        }
        self.meter.charge(list.encoded.len() / 2 + auth.len());
        let entries = Entries::new(&list.encoded);
        let own =
            entries.filter(|entry| is_world(entry) || auth.iter().any(|who| matches(who, entry)));
        own.fold(0, |all, entry| all | entry.perms)
    }

    fn list_at(&self, version: Option<Version>, id: u32) -> Option<&List> {
        let retired = version.and_then(|version| self.retired.get(id, version));
        retired.or_else(|| self.lists.get(&id))
    }

    /// Appends the list for somebody who may see it; without `admin`, digests are blotted out.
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
mod tests {
    use super::*;
    use crate::jute::Reader;

    fn who(scheme: &str, id: &str) -> AuthId {
        AuthId { scheme: scheme.into(), id: id.into() }
    }

    fn encode(entries: &[(i32, &str, &str)]) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_i32(entries.len() as i32);
        for (perms, scheme, id) in entries {
            out.put_i32(*perms);
            out.put_string(scheme);
            out.put_string(id);
        }
        out
    }

    fn fixed(entries: &[(i32, &str, &str)], auth: &[AuthId]) -> Result<Vec<u8>, ErrorCode> {
        let bytes = encode(entries);
        let mut table = AclTable::new();
        let raw = RawAcl::read(&mut Reader::new(&bytes)).map_err(ErrorCode::from)?;
        table.fix_up(raw, auth).map(|id| table.encoded(id).to_vec())
    }

    #[test]
    fn the_open_list_is_number_zero() {
        let bytes = encode(&[(31, "world", "anyone")]);
        assert_eq!(bytes, OPEN_BYTES);
        let mut table = AclTable::new();
        let raw = RawAcl::read(&mut Reader::new(&bytes)).unwrap_or_else(|_| unreachable!());
        assert_eq!(table.fix_up(raw, &[]), Ok(OPEN));
    }

    #[test]
    fn lists_are_judged_and_expanded() {
        let auth = [who("ip", "127.0.0.1"), who("digest", "u:h"), who("digest", "v:h")];
        let invalid = Err(ErrorCode::INVALID_ACL);
        assert_eq!(fixed(&[], &auth), invalid);
        assert_eq!(fixed(&[(31, "world", "everyone")], &auth), invalid);
        assert_eq!(fixed(&[(31, "nosuch", "x")], &auth), invalid);
        assert_eq!(fixed(&[(31, "x509", "CN=a")], &auth), invalid);
        assert_eq!(fixed(&[(31, "super", "")], &auth), invalid);
        assert_eq!(fixed(&[(31, "", "")], &auth), invalid);
        assert_eq!(fixed(&[(31, "digest", "user")], &auth), invalid);
        assert_eq!(fixed(&[(31, "digest", "user:")], &auth), invalid);
        assert_eq!(fixed(&[(31, "ip", "1.2.3")], &auth), invalid);
        assert_eq!(fixed(&[(31, "auth", "")], &auth[..1]), invalid);
        let two = [(3, "digest", "u:h"), (3, "digest", "v:h")];
        assert_eq!(fixed(&[(3, "auth", "ignored")], &auth), Ok(encode(&two)));
        let twice = [(1, "world", "anyone"), (1, "world", "anyone"), (2, "ip", "10.0.0.0/8")];
        assert_eq!(fixed(&twice, &auth), Ok(encode(&twice[1..])));
        let certificate = [who("x509", "CN=a")];
        assert_eq!(fixed(&[(1, "x509", "CN=b")], &certificate), Ok(encode(&[(1, "x509", "CN=b")])));
    }

    #[test]
    fn a_list_that_grows_too_long_is_refused() {
        let names: Vec<String> = (0..4_000).map(|number| format!("user{number}:h")).collect();
        let list: Vec<_> = names.iter().map(|name| (1, "digest", name.as_str())).collect();
        assert_eq!(fixed(&list[..2_000], &[]), Ok(encode(&list[..2_000])));
        assert_eq!(fixed(&list, &[]), Err(ErrorCode::INVALID_ACL));
    }

    #[test]
    fn permission_needs_a_matching_entry_with_the_bit() {
        let mut table = AclTable::new();
        let list =
            [(READ, "world", "anyone"), (WRITE, "digest", "u:h"), (CREATE, "ip", "10.0.0.0/8")];
        let id = table.intern(&encode(&list)).unwrap_or(OPEN);
        assert!(table.allows(id, READ, &[]));
        assert!(!table.allows(id, WRITE, &[]));
        assert!(table.allows(id, WRITE, &[who("digest", "u:h")]));
        assert!(!table.allows(id, WRITE, &[who("digest", "u:other")]));
        assert!(table.allows(id, CREATE, &[who("ip", "10.9.9.9")]));
        assert!(!table.allows(id, CREATE, &[who("ip", "11.9.9.9")]));
        assert!(table.allows(id, ADMIN, &[who("super", "")]));
        assert!(table.allows(id, READ | ADMIN, &[]));
    }

    #[test]
    fn digests_are_masked_without_admin() {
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
    fn a_list_without_use_is_forgotten_a_request_later() {
        let mut table = AclTable::new();
        let bytes = encode(&[(1, "world", "anyone")]);
        let id = table.intern(&bytes).unwrap_or(OPEN);
        table.add_use(id);
        table.sweep();
        assert_eq!((table.count(), table.encoded(id)), (2, &*bytes));
        table.drop_use(id);
        assert_eq!(table.encoded(id), &*bytes, "events of this request may still ask");
        table.sweep();
        assert_eq!((table.count(), table.contains(id)), (1, false));
        assert_eq!(table.intern(&encode(&[(2, "world", "anyone")])), Ok(id), "it is used again");
    }

    /// A list may hold the ids of its requester many times, by `auth` with other permissions each.
    #[test]
    fn a_list_is_not_much_longer_than_what_asked_for_it() {
        let auth = [who("digest", &"u".repeat(4_000))];
        let list: Vec<_> = (1..=20).map(|perms| (perms, "auth", "")).collect();
        assert!(fixed(&list[..15], &auth).is_ok_and(|fixed| fixed.len() < 1 << 16));
        assert_eq!(fixed(&list, &auth), Err(ErrorCode::INVALID_ACL));
    }

    #[test]
    fn the_number_of_lists_is_bounded_as_the_ids_of_a_snapshot_are() {
        let list = |perms| encode(&[(perms, "world", "anyone")]);
        let bounded = || AclTable { lists_max: 4, ..AclTable::new() };
        let mut table = bounded();
        let ids = [1, 2, 3].map(|perms| table.intern(&list(perms)));
        assert_eq!(ids, [Ok(1), Ok(2), Ok(3)]);
        assert_eq!(table.intern(&list(4)), Err(ErrorCode::SYSTEM_ERROR));
        assert_eq!(table.intern(&list(2)), Ok(2), "one that is there costs nothing");
        assert_eq!(table.intern(&list(31)), Ok(OPEN));
        ids.into_iter().flatten().for_each(|id| table.add_use(id));
        let mut copy = bounded();
        assert!(table.used().all(|(id, encoded)| copy.restore(id, encoded)));
        assert!(!copy.restore(4, &list(4)));
        copy.restore_end();
        table.drop_use(3);
        table.sweep();
        assert_eq!(table.intern(&list(4)), Ok(3), "there is room again");
    }

    #[test]
    fn sparse_ids_are_restored_in_little_memory_and_gaps_are_reused() {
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
    fn lists_are_counted_in_memory_once() {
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
