//! A state that is made of the files of another server: first the znodes of its snapshot, then what its log says.
//!
//! The readers of `crate::zookeeper_format` know the formats, and the rules of the server that wrote them. Here a znode is
//! put, changed or removed, and everything beside the tree follows. Our own digest is computed once at the end.

use std::collections::BTreeSet;

use crate::auth::AuthId;
use crate::entry::Request;
use crate::error::ErrorCode;
use crate::jute::Reader;
use crate::ops;
use crate::store::{Meta, NodeId, ROOT, Znode};

use super::acl_list::RawAcl;
use super::effects::Effects;
use super::path::CONFIG;
use super::sessions::{ClusterIdentity, FOREIGN, SessionView};
use super::tree::Tree;
use super::{CLUSTER_ID_BYTES, Machine, Published, SECRET_BYTES, Turn, acl, multi, quota};

/// What a znode adds to the digest of the server that it comes from. Such a digest is the sum over all znodes.
pub type ZnodeHash = fn(path: &[u8], data: Option<&[u8]>, meta: &Meta) -> u64;

/// Why something cannot be taken in.
pub type Refused = &'static str;

/// For sources that have no digest that could be computed here.
pub const fn no_hash(_: &[u8], _: Option<&[u8]>, _: &Meta) -> u64 {
    0
}

/// How our tree compares with the digests that the source wrote down. While a fuzzy snapshot is being put right they
/// differ; once they have been equal, they must stay so.
#[derive(Clone, Copy, Debug, Default)]
struct DigestCheck {
    is_off: bool,
    /// The snapshot says which digest there is behind this transaction.
    expected: Option<(i64, u64)>,
    were_equal: bool,
    differ: bool,
    /// How many were equal.
    compared: u64,
}

pub struct StateImport {
    machine: Machine,
    hash: ZnodeHash,
    digest: u64,
    check: DigestCheck,
    /// Znodes that have children here, and whose own record has yet to come.
    awaited: BTreeSet<NodeId>,
    /// Znodes whose ACL the snapshot does not know: the log must name it.
    without_acl: BTreeSet<NodeId>,
    /// The snapshot was finished after this transaction, so the log must reach it.
    needed: i64,
    /// The last transaction that is in the state.
    pub zxid: i64,
    /// Transactions of the log that were carried out.
    pub transactions: u64,
    /// Znodes in the tree before `finish` removed or added any.
    znodes_read: u64,
    /// Ephemeral znodes that `finish` removed because their session had ended.
    ephemerals_expired: u64,
}

impl StateImport {
    /// For the seed see `Machine::new`.
    pub fn new(seed: u64, hash: ZnodeHash, verify_digest: bool) -> Self {
        Self {
            machine: Machine { tree: Tree::bare(seed), ..Machine::new(seed) },
            hash,
            digest: 0,
            check: DigestCheck { is_off: !verify_digest, ..DigestCheck::default() },
            needed: 0,
            awaited: BTreeSet::from([ROOT]),
            without_acl: BTreeSet::new(),
            zxid: 0,
            transactions: 0,
            znodes_read: 0,
            ephemerals_expired: 0,
        }
    }

    /// The state of a server that has just begun, for a log without a snapshot.
    pub fn begin_empty(&mut self) {
        self.machine.tree = Tree::fresh(self.machine.seed);
        self.awaited.clear();
        let ids: Vec<NodeId> = self.machine.tree.store.ids().collect();
        self.digest = ids.into_iter().fold(0, |sum, id| sum.wrapping_add(self.hash_of(id)));
    }

    // ---- a snapshot

    /// The id of an access control list, which is encoded as on the wire. An empty one, or none, is open to all.
    pub fn acl(&mut self, list: &[u8]) -> Result<u32, Refused> {
        let mut reader = Reader::new(list);
        let raw = RawAcl::read(&mut reader).map_err(|_| "an ACL does not decode")?;
        let Some(encoded) = raw.encoded else { return Ok(acl::OPEN) };
        self.machine.tree.acls.intern(encoded).map_err(|_| "there are too many ACLs")
    }

    /// A znode of a snapshot. Its parent may come after it.
    pub fn put(&mut self, path: &str, data: Option<&[u8]>, meta: &Meta) -> Result<NodeId, Refused> {
        let path = if path == "/" { "" } else { path };
        let id = match self.find(path) {
            Some(id) if self.awaited.remove(&id) => {
                let tree = &mut self.machine.tree;
                tree.store.set_data(id, data, meta).map_err(|_| NO_ROOM)?;
                tree.know(id, meta, "");
                id
            }
            Some(_) => return Err("a znode comes twice"),
            None => {
                let (parent, name) = path.rsplit_once('/').ok_or(BAD_PATH)?;
                let parent = self.find_or_await(parent)?;
                self.link(parent, name, data, meta)?
            }
        };
        self.digest = self.digest.wrapping_add((self.hash)(path.as_bytes(), data, meta));
        self.follow_time(meta.mtime);
        Ok(id)
    }

    /// The snapshot does not know the ACL of this znode. The state is refused if the log does not, either.
    pub fn await_acl(&mut self, id: NodeId) {
        self.without_acl.insert(id);
    }

    pub fn put_session(&mut self, session: i64, timeout_ms: i32) {
        let view = SessionView { timeout_ms, former_timeout_ms: 0, owner: (FOREIGN, 0) };
        self.machine.sessions.put_in(session, view);
    }

    // ---- a log that holds results

    /// The znode of a path; "" is the root, and so is "/".
    pub fn find(&self, path: &str) -> Option<NodeId> {
        if path.is_empty() { Some(ROOT) } else { self.machine.tree.store.lookup(path) }
    }

    pub fn read(&self, id: NodeId) -> Znode<'_> {
        let empty = Znode { name: b"", meta: Meta::default(), data: None, num_children: 0 };
        self.machine.tree.store.read(id).unwrap_or(empty)
    }

    /// Creates a znode, and leaves its parent as it was.
    pub fn create(
        &mut self,
        parent: NodeId,
        name: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<(), Refused> {
        let id = self.link(parent, name, data, meta)?;
        self.digest = self.digest.wrapping_add(self.hash_of(id));
        Ok(())
    }

    pub fn set_data(
        &mut self,
        id: NodeId,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<(), Refused> {
        let was = self.hash_of(id);
        self.machine.tree.store.set_data(id, data, meta).map_err(|_| NO_ROOM)?;
        self.digest = self.digest.wrapping_sub(was).wrapping_add(self.hash_of(id));
        Ok(())
    }

    /// Changes everything but data and owner.
    pub fn set_meta(&mut self, id: NodeId, meta: &Meta) {
        let (was, before) = (self.hash_of(id), self.read(id).meta);
        let tree = &mut self.machine.tree;
        tree.acls.add_use(meta.acl);
        tree.store.set_meta(id, meta);
        tree.acls.drop_use(before.acl);
        self.digest = self.digest.wrapping_sub(was).wrapping_add(self.hash_of(id));
    }

    /// Changes the ACL, which is known from now on.
    pub fn set_acl(&mut self, id: NodeId, acl: u32, aversion: i32) {
        self.without_acl.remove(&id);
        let meta = self.read(id).meta;
        self.set_meta(id, &Meta { aversion, acl, ..meta });
    }

    /// Deletes a znode with everything below it, and stamps its parent. The parent is also stamped if the znode is gone
    /// already, but never with an older transaction than it has seen.
    pub fn delete(&mut self, path: &str, zxid: i64) {
        let parent = path.rsplit_once('/').and_then(|(parent, _)| self.find(parent));
        let Some(parent) = parent else { return };
        if let Some(id) = self.find(path).filter(|id| *id != ROOT) {
            self.remove(id);
        }
        let before = self.read(parent).meta;
        if zxid > before.pzxid {
            self.set_meta(parent, &Meta { pzxid: zxid, ..before });
        }
    }

    /// Ends a session, and deletes its ephemeral znodes.
    pub fn end_session(&mut self, session: i64, zxid: i64) {
        self.machine.sessions.take_out(session);
        let tree = &self.machine.tree;
        let owned = tree.ephemerals.get(&session).into_iter().flatten();
        let paths: Vec<String> = owned.map(|id| tree.path_of(*id)).collect();
        for path in paths {
            self.delete(&path, zxid);
        }
    }

    /// The time of the source goes on; ours will not be before it.
    pub fn follow_time(&mut self, time_ms: i64) {
        self.machine.time_ms = self.machine.time_ms.max(time_ms);
    }

    // ---- a log that holds requests

    /// Carries out a request as our own machine does, as the transaction `zxid` of that time. Returns how it ended.
    pub fn request(
        &mut self,
        request: &Request<'_>,
        auth: &[AuthId],
        zxid: i64,
        time_ms: i64,
    ) -> ErrorCode {
        let machine = &mut self.machine;
        (machine.zxid, machine.time_ms) = (zxid.wrapping_sub(1), time_ms);
        let mut effects = Effects::default();
        machine.apply(request, auth, &mut effects, Turn::UNLIMITED);
        while machine.next_event(&mut effects, Turn::UNLIMITED) != Published::Finished {}
        (self.zxid, self.transactions) = (zxid, self.transactions + 1);
        match request.op {
            ops::MULTI => multi::failure_in(&effects.body).unwrap_or(effects.error),
            _ => effects.error,
        }
    }

    // ---- the end

    /// The digest of the source, as the znodes are now.
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// The log must reach this transaction.
    pub fn need(&mut self, zxid: i64) {
        self.needed = self.needed.max(zxid);
    }

    /// The snapshot tells the digest behind the transaction `zxid`.
    pub fn expect_digest(&mut self, zxid: i64, digest: u64) -> Result<(), Refused> {
        self.need(zxid);
        self.check.expected = Some((zxid, digest));
        self.check_digest(None)
    }

    /// Compares our tree with what the source said after this transaction, if it did.
    pub fn check_digest(&mut self, told: Option<u64>) -> Result<(), Refused> {
        let check = &mut self.check;
        let of_snapshot = check.expected.filter(|(zxid, _)| *zxid == self.zxid);
        let Some(told) = of_snapshot.map(|(_, digest)| digest).or(told) else { return Ok(()) };
        if check.is_off {
            return Ok(());
        }
        check.differ = told != self.digest;
        if check.differ {
            return if check.were_equal { Err(DIFFERENT) } else { Ok(()) };
        }
        check.were_equal = true;
        check.compared += 1;
        Ok(())
    }

    /// Everything is in. Checks that it is a whole state, and makes it one of ours.
    pub fn finish(&mut self) -> Result<(), String> {
        if !self.awaited.is_empty() {
            return Err(format!(
                "missing znodes that have children: {}. Convert another member, or remove the \
                 orphans on the old server",
                self.list_paths(&self.awaited)
            ));
        }
        if !self.without_acl.is_empty() {
            return Err(format!(
                "znodes whose ACL is in neither the snapshot nor the log: {}. Convert another \
                 member, or delete and recreate them on the old server",
                self.list_paths(&self.without_acl)
            ));
        }
        if self.zxid < self.needed {
            return Err(
                "the log ends before the snapshot was finished, so a part of the state is missing"
                    .into(),
            );
        }
        if self.check.differ {
            return Err(DIFFERENT.into());
        }
        self.znodes_read = self.machine.tree.store.node_count();
        self.end_dead_sessions();
        self.ephemerals_expired = self.znodes_read - self.machine.tree.store.node_count();
        let machine = &mut self.machine;
        let tree = &mut machine.tree;
        tree.add_special().map_err(|_| NO_ROOM)?;
        // It names the members of the source.
        if let Some(config) = tree.store.lookup(CONFIG) {
            let meta = tree.store.meta(config);
            tree.store.set_data(config, Some(&[]), &meta).map_err(|_| NO_ROOM)?;
        }
        quota::count_all(tree);
        machine.tree.acls.sweep();
        machine.tree.digest = machine.tree.count_digest();
        (machine.zxid, machine.index) = (self.zxid, 1);
        machine.sessions.begin_after(ClusterIdentity {
            cluster_id: [0; CLUSTER_ID_BYTES],
            secret: [0; SECRET_BYTES],
        });
        Ok(())
    }

    /// Clients go on with the sessions that they had, unless they know more than what came along. After
    /// `Machine::fork_cluster`, which ends all sessions.
    pub fn keep_sessions(&mut self) {
        self.machine.sessions.keep_foreign(self.zxid);
    }

    pub const fn machine(&mut self) -> &mut Machine {
        &mut self.machine
    }

    /// What is in the state, by name, for the report.
    pub fn counts(&self) -> [(&'static str, u64); 12] {
        let (tree, count) = (&self.machine.tree, |number: usize| number as u64);
        let with_acl = tree.store.ids().filter(|id| tree.store.meta(*id).acl != acl::OPEN);
        [
            ("znodes", tree.store.node_count()),
            ("znodes_read", self.znodes_read),
            ("ephemerals_expired", self.ephemerals_expired),
            ("data_bytes", tree.store.data_bytes()),
            ("znodes_with_acl", count(with_acl.count())),
            ("containers", count(tree.containers.len())),
            ("ttl_znodes", count(tree.ttls.len())),
            ("quotas", count(tree.quotas.count())),
            ("sessions", count(self.machine.sessions.live.len())),
            ("ephemerals", count(tree.ephemerals_count)),
            ("transactions", self.transactions),
            ("digests_compared", self.check.compared),
        ]
    }

    /// Formats the first paths and the total count for an error message.
    fn list_paths(&self, ids: &BTreeSet<NodeId>) -> String {
        let first = ids.iter().take(LISTED_PATHS_MAX);
        let paths: Vec<String> = first.map(|id| self.machine.tree.path_of(*id)).collect();
        format!("{} ({} in total)", paths.join(", "), ids.len())
    }

    fn remove(&mut self, id: NodeId) {
        let mut open = vec![id];
        while let Some(&last) = open.last() {
            let below = open.len();
            open.extend(self.machine.tree.store.children(last));
            if open.len() > below {
                continue;
            }
            open.pop();
            self.digest = self.digest.wrapping_sub(self.hash_of(last));
            self.without_acl.remove(&last);
            let tree = &mut self.machine.tree;
            let meta = tree.store.meta(last);
            if let Some(parent) = tree.store.parent(last) {
                tree.unlink(last, parent, &meta);
            }
        }
    }

    /// Ephemeral znodes of sessions that are not there any more are deleted, as by a server that starts.
    fn end_dead_sessions(&mut self) {
        let owners = self.machine.tree.ephemerals.keys().copied();
        let dead: Vec<i64> = owners.filter(|id| self.machine.session(*id).is_none()).collect();
        for session in dead {
            self.end_session(session, self.zxid);
        }
    }

    fn hash_of(&self, id: NodeId) -> u64 {
        let (mut path, znode) = (Vec::new(), self.read(id));
        if id != ROOT {
            self.machine.tree.store.push_path(id, &mut path);
        }
        (self.hash)(&path, znode.data, &znode.meta)
    }

    fn link(
        &mut self,
        parent: NodeId,
        name: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<NodeId, Refused> {
        if name.is_empty() {
            return Err(BAD_PATH);
        }
        self.machine.tree.link(parent, name, data, meta).map_err(|_| NO_ROOM)
    }

    /// The znode of a path. If it is not there it is made, and must still come.
    fn find_or_await(&mut self, path: &str) -> Result<NodeId, Refused> {
        let mut at = ROOT;
        if let Some(id) = self.find(path) {
            return Ok(id);
        }
        for name in path.split('/').skip(1) {
            at = if let Some(id) = self.machine.tree.child(at, name) {
                id
            } else {
                let id = self.link(at, name, None, &Meta::default())?;
                self.awaited.insert(id);
                id
            };
        }
        Ok(at)
    }
}

/// Keeps an error message readable when a large part of the tree is affected.
const LISTED_PATHS_MAX: usize = 100;
const NO_ROOM: Refused = "there are more znodes than an ensemble may hold";
const DIFFERENT: Refused = "the tree is not what the server had: the digests differ";
const BAD_PATH: Refused = "a path is none";
