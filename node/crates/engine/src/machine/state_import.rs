//! Builds a state from another server's files: first its snapshot, then its transaction log.
//!
//! The format readers (`crate::zookeeper_format` and `raftkeeper.migration.conversion`) know the source's formats and
//! rules. This module creates, updates and deletes znodes for them, and maintains the derived indexes. RaftKeeper's own
//! digest is computed once, at the end.

use std::collections::BTreeSet;

use crate::auth::AuthId;
use crate::entry::Request;
use crate::error::ErrorCode;
use crate::jute::Reader;
use crate::ops;
use crate::store::{Meta, NodeId, ROOT, Znode};

use super::acl_list::RawAcl;
use super::effects::Effects;
use super::fork::{ForkError, end_of_reserve};
use super::hold::count_contents;
use super::journal::{Changes, Journal};
use super::path::CONFIG;
use super::sessions::ClusterIdentity;
use super::tree::Tree;
use super::{CLUSTER_ID_BYTES, Machine, Published, SECRET_BYTES, Turn, acl, multi, quota};

/// Computes one znode's contribution to the source server's digest, which is a sum over all znodes.
pub type ZnodeHash = fn(path: &[u8], data: Option<&[u8]>, meta: &Meta) -> u64;

/// The reason why imported data is invalid.
pub type ImportError = &'static str;

/// A `ZnodeHash` that always returns 0, for source servers whose digest cannot be recomputed.
pub const fn no_hash(_: &[u8], _: Option<&[u8]>, _: &Meta) -> u64 {
    0
}

/// Tracks whether the imported tree matches the digests that the source server recorded.
///
/// Mismatches are expected while the log is replayed over a fuzzy snapshot. After the first match, every
/// later digest must match too.
#[derive(Clone, Copy, Debug, Default)]
struct DigestCheck {
    is_off: bool,
    /// The (zxid, digest) recorded in the snapshot.
    expected: Option<(i64, u64)>,
    has_matched: bool,
    mismatch: bool,
    /// Number of digests that matched.
    compared: u64,
    /// Number of non-ASCII names read. ZooKeeper hashes them in its JVM's default charset, which we cannot know
    /// (ZOOKEEPER-3915), so a mismatch then proves nothing.
    non_ascii_names: u64,
    /// Number of mismatches since the last match that were tolerated for that reason.
    inconclusive: u64,
}

pub struct StateImport {
    machine: Machine,
    hash: ZnodeHash,
    digest: u64,
    check: DigestCheck,
    /// Placeholder parents. If a child precedes its parent in the source snapshot, a placeholder stands in for the
    /// parent until the parent is read.
    placeholders: BTreeSet<NodeId>,
    /// Znodes whose ACL is missing from the source snapshot, and must therefore be set by a later log
    /// transaction.
    without_acl: BTreeSet<NodeId>,
    /// The zxid at which the source finished writing its snapshot. The replayed log must reach this zxid.
    required_zxid: i64,
    /// Zxid of the last imported transaction.
    pub zxid: i64,
    /// The zxid that the source's last leader took when it was elected. Clients see it, although it is not logged.
    pub election_zxid: i64,
    /// Number of log transactions replayed.
    pub transactions: u64,
    /// The number of znodes read from the source, counted before `finish` adds or removes any.
    znodes_read: u64,
    /// The number of ephemeral znodes that `finish` removed because their session had ended.
    ephemerals_expired: u64,
    /// `None` until `begin_journal`, and after the journal has overflowed.
    journal: Option<Journal>,
}

impl StateImport {
    /// Creates an empty import. See `Machine::new` for `seed`.
    pub fn new(seed: u64, hash: ZnodeHash, verify_digest: bool) -> Self {
        Self {
            machine: Machine { tree: Tree::bare(seed), ..Machine::new(seed) },
            hash,
            digest: 0,
            check: DigestCheck { is_off: !verify_digest, ..DigestCheck::default() },
            required_zxid: 0,
            placeholders: BTreeSet::from([ROOT]),
            without_acl: BTreeSet::new(),
            zxid: 0,
            election_zxid: 0,
            transactions: 0,
            znodes_read: 0,
            ephemerals_expired: 0,
            journal: None,
        }
    }

    /// Initializes the import with ZooKeeper's initial tree. Used when the source has a transaction log but
    /// no snapshot.
    pub fn begin_empty(&mut self) {
        self.machine.tree = Tree::fresh(self.machine.seed);
        self.placeholders.clear();
        let ids: Vec<NodeId> = self.machine.tree.store.ids().collect();
        self.digest = ids.into_iter().fold(0, |sum, id| sum.wrapping_add(self.hash_of(id)));
    }

    // Methods for loading a snapshot.

    /// Interns an ACL in wire format and returns its ID. An empty or null ACL is treated as open.
    ///
    /// # Errors
    /// Fails if the ACL is malformed or the ACL table is full.
    pub fn acl(&mut self, list: &[u8]) -> Result<u32, ImportError> {
        let mut reader = Reader::new(list);
        let raw = RawAcl::read(&mut reader).map_err(|_| "malformed ACL")?;
        let Some(encoded) = raw.encoded else { return Ok(acl::OPEN) };
        self.machine.tree.acls.intern(encoded).map_err(|_| "too many distinct ACLs")
    }

    /// Adds a znode from the source snapshot. If the parent has not been read yet, a placeholder is created for it.
    ///
    /// # Errors
    /// Fails if the path is invalid or a duplicate, or the store is full.
    pub fn put(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<NodeId, ImportError> {
        let path = if path == "/" { "" } else { path };
        let id = match self.find(path) {
            Some(id) if self.placeholders.remove(&id) => {
                let tree = &mut self.machine.tree;
                tree.store.set_data(id, data, meta).map_err(|_| STORE_FULL)?;
                tree.register(id, meta, "");
                id
            }
            Some(_) => return Err("duplicate znode"),
            None => {
                let (parent, name) = path.rsplit_once('/').ok_or(BAD_PATH)?;
                let parent = self.find_or_add_placeholder(parent)?;
                self.link(parent, name, data, meta)?
            }
        };
        self.digest = self.digest.wrapping_add((self.hash)(path.as_bytes(), data, meta));
        self.advance_time(meta.mtime);
        Ok(id)
    }

    /// Marks a znode whose ACL is missing from the snapshot. `finish` fails unless a log transaction sets the ACL or
    /// deletes the znode.
    pub fn await_acl(&mut self, id: NodeId) {
        self.without_acl.insert(id);
    }

    pub fn put_session(&mut self, session: i64, timeout_ms: i32) {
        self.machine.sessions.insert_imported(session, timeout_ms);
        self.note(|journal, tree| {
            journal.change_session(session);
            // A fuzzy snapshot can have a session's znodes before the session.
            for id in tree.ephemerals.get(&session).into_iter().flatten() {
                journal.write(tree.path_of(*id));
            }
        });
    }

    // Methods for replaying a ZooKeeper transaction log.

    /// Looks up a znode. Both "" and "/" are the root.
    pub fn find(&self, path: &str) -> Option<NodeId> {
        if path.is_empty() { Some(ROOT) } else { self.machine.tree.store.lookup(path) }
    }

    pub fn read(&self, id: NodeId) -> Znode<'_> {
        let empty = Znode { name: b"", meta: Meta::default(), data: None, num_children: 0 };
        self.machine.tree.store.read(id).unwrap_or(empty)
    }

    /// Creates a znode without updating its parent.
    ///
    /// # Errors
    /// Fails if the name is empty or the store is full.
    pub fn create(
        &mut self,
        parent: NodeId,
        name: &str,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<(), ImportError> {
        let id = self.link(parent, name, data, meta)?;
        self.digest = self.digest.wrapping_add(self.hash_of(id));
        self.note(|journal, tree| journal.write(tree.path_of(id)));
        Ok(())
    }

    /// Replaces a znode's data and metadata.
    ///
    /// # Errors
    /// Fails if the store is full.
    pub fn set_data(
        &mut self,
        id: NodeId,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<(), ImportError> {
        let old = self.hash_of(id);
        self.machine.tree.store.set_data(id, data, meta).map_err(|_| STORE_FULL)?;
        self.digest = self.digest.wrapping_sub(old).wrapping_add(self.hash_of(id));
        self.note(|journal, tree| journal.write(tree.path_of(id)));
        Ok(())
    }

    /// Replaces a znode's metadata. The owner must not change.
    pub fn set_meta(&mut self, id: NodeId, meta: &Meta) {
        let (old, before) = (self.hash_of(id), self.read(id).meta);
        let tree = &mut self.machine.tree;
        tree.acls.add_use(meta.acl);
        tree.store.set_meta(id, meta);
        tree.acls.drop_use(before.acl);
        self.digest = self.digest.wrapping_sub(old).wrapping_add(self.hash_of(id));
        self.note(|journal, tree| journal.write(tree.path_of(id)));
    }

    /// Sets a znode's ACL and ACL version, and removes the znode from the set of znodes with a missing ACL.
    pub fn set_acl(&mut self, id: NodeId, acl: u32, aversion: i32) {
        self.without_acl.remove(&id);
        let meta = self.read(id).meta;
        self.set_meta(id, &Meta { aversion, acl, ..meta });
    }

    /// Deletes the subtree at `path`, and advances the parent's pzxid to `zxid`. The pzxid is advanced even
    /// if the subtree does not exist.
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
        self.machine.sessions.remove_imported(session);
        self.note(|journal, _| journal.change_session(session));
        let tree = &self.machine.tree;
        let owned = tree.ephemerals.get(&session).into_iter().flatten();
        let paths: Vec<String> = owned.map(|id| tree.path_of(*id)).collect();
        for path in paths {
            self.delete(&path, zxid);
        }
    }

    /// Advances the state machine's clock to `time_ms`, unless it is already later.
    pub fn advance_time(&mut self, time_ms: i64) {
        self.machine.time_ms = self.machine.time_ms.max(time_ms);
    }

    // Methods for replaying a log of client requests, as written by RaftKeeper 2.x.

    /// Applies a client request as transaction `zxid` and returns its error code.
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
            ops::MULTI => multi::first_error(&effects.body).unwrap_or(effects.error),
            _ => effects.error,
        }
    }

    // Methods for sending the state to a running ensemble while transactions are replayed.

    /// Marks every znode and session as unsent, and records changes from now on.
    pub fn begin_journal(&mut self) {
        self.journal = Some(Journal::new(&self.machine));
    }

    /// Returns the next unsent changes, or `None` if the journal has to begin again.
    pub fn take_changes(&mut self, bytes_max: usize) -> Option<Changes> {
        Some(self.journal.as_mut()?.take(&self.machine, bytes_max))
    }

    /// Returns the numbers of znodes and sessions that the ensemble has once all changes are sent.
    pub fn contents(&self) -> (u64, u64) {
        count_contents(&self.machine.tree, &self.machine.sessions)
    }

    fn note(&mut self, change: impl FnOnce(&mut Journal, &Tree)) {
        if let Some(journal) = &mut self.journal {
            change(journal, &self.machine.tree);
            self.journal.take_if(|journal| journal.is_full());
        }
    }

    // Methods for verifying the imported state.

    /// Returns the digest of the current tree, computed as the source server does.
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Makes `finish` fail unless the replayed transaction log reaches `zxid`.
    pub fn require_zxid(&mut self, zxid: i64) {
        self.required_zxid = self.required_zxid.max(zxid);
    }

    /// Records the tree digest found in the source snapshot. The digest is checked when the import reaches
    /// transaction `zxid`.
    ///
    /// # Errors
    /// Same as [`Self::check_digest`].
    pub fn expect_digest(&mut self, zxid: i64, digest: u64) -> Result<(), ImportError> {
        self.require_zxid(zxid);
        self.check.expected = Some((zxid, digest));
        self.check_digest(None)
    }

    /// Compares the tree with the digest that the source recorded for the current transaction, if any.
    ///
    /// # Errors
    /// Fails if the digest does not match. Mismatches before the first match are tolerated, because the source
    /// snapshot is fuzzy.
    pub fn check_digest(&mut self, recorded: Option<u64>) -> Result<(), ImportError> {
        let check = &mut self.check;
        let from_snapshot = check.expected.filter(|(zxid, _)| *zxid == self.zxid);
        let Some(recorded) = from_snapshot.map(|(_, digest)| digest).or(recorded) else {
            return Ok(());
        };
        if check.is_off {
            return Ok(());
        }
        if recorded != self.digest && check.non_ascii_names > 0 {
            check.mismatch = false;
            check.inconclusive += 1;
            return Ok(());
        }
        check.inconclusive = 0;
        check.mismatch = recorded != self.digest;
        if check.mismatch {
            return if check.has_matched { Err(DIGEST_MISMATCH) } else { Ok(()) };
        }
        check.non_ascii_names = 0; // the names so far cannot explain a later mismatch
        check.has_matched = true;
        check.compared += 1;
        Ok(())
    }

    /// Returns the number of the source's digests that matched.
    pub const fn digests_compared(&self) -> u64 {
        self.check.compared
    }

    /// Returns whether the last digest did not match, which non-ASCII names may explain.
    pub const fn is_digest_inconclusive(&self) -> bool {
        self.check.inconclusive > 0
    }

    /// Verifies that the imported state is complete.
    ///
    /// # Errors
    /// Fails if parents, ACLs or transactions are missing, or the digest does not match.
    pub fn verify(&self) -> Result<(), String> {
        if !self.placeholders.is_empty() {
            return Err(format!(
                "found orphaned znodes; these parents are missing: {}. Convert another \
                 member's data instead, or delete the orphans on the source server",
                self.list_paths(&self.placeholders)
            ));
        }
        if !self.without_acl.is_empty() {
            return Err(format!(
                "cannot find the ACLs of these znodes in the snapshot or log: {}. Convert \
                 another member's data instead, or delete and recreate these znodes on the \
                 source server",
                self.list_paths(&self.without_acl)
            ));
        }
        if self.zxid < self.required_zxid {
            return Err(
                "the log ends before the snapshot's last transaction, so the state is incomplete"
                    .into(),
            );
        }
        if self.check.mismatch {
            return Err(DIGEST_MISMATCH.into());
        }
        Ok(())
    }

    /// Verifies the imported state and converts it to RaftKeeper's representation.
    ///
    /// # Errors
    /// Same as [`Self::verify`].
    pub fn finish(&mut self) -> Result<(), String> {
        self.verify()?;
        self.znodes_read = self.machine.tree.store.node_count();
        self.end_dead_sessions();
        self.ephemerals_expired = self.znodes_read - self.machine.tree.store.node_count();
        let machine = &mut self.machine;
        let tree = &mut machine.tree;
        tree.add_special().map_err(|_| STORE_FULL)?;
        // Clear /zookeeper/config, because it lists the members of the source ensemble.
        if let Some(config) = tree.store.lookup(CONFIG) {
            let meta = tree.store.meta(config);
            tree.store.set_data(config, Some(&[]), &meta).map_err(|_| STORE_FULL)?;
        }
        quota::count_all(tree);
        machine.tree.acls.sweep();
        machine.tree.digest = machine.tree.compute_digest();
        (machine.zxid, machine.index) = (self.zxid.max(self.election_zxid), 1);
        machine.sessions.begin_after(ClusterIdentity {
            cluster_id: [0; CLUSTER_ID_BYTES],
            secret: [0; SECRET_BYTES],
        });
        Ok(())
    }

    /// Starts a new cluster in which clients can resume their imported sessions. A client is still refused if it has
    /// seen a transaction that was not imported. Returns the wait, as `Machine::fork_cluster` does.
    ///
    /// # Errors
    /// As for `Machine::fork_cluster`.
    pub fn fork_cluster(
        &mut self,
        identity: ClusterIdentity,
        now_ms: i64,
    ) -> Result<i64, ForkError> {
        self.machine.zxid = end_of_reserve(self.machine.zxid);
        let wait_ms = self.machine.fork_cluster(identity, now_ms)?;
        self.machine.sessions.allow_imported_resume(self.zxid.max(self.election_zxid));
        Ok(wait_ms)
    }

    pub const fn machine(&mut self) -> &mut Machine {
        &mut self.machine
    }

    /// Returns statistics of the imported state, such as its numbers of znodes and sessions, for the conversion report.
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

    /// Formats the paths of these znodes for an error message, listing at most `LISTED_PATHS_MAX` of them
    /// along with the total count.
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
            self.note(|journal, tree| journal.delete(tree.path_of(last)));
            let tree = &mut self.machine.tree;
            let meta = tree.store.meta(last);
            if let Some(parent) = tree.store.parent(last) {
                tree.unlink(last, parent, &meta);
            }
        }
    }

    /// Deletes ephemeral znodes whose session no longer exists, as ZooKeeper does at startup.
    pub fn end_dead_sessions(&mut self) {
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
    ) -> Result<NodeId, ImportError> {
        if name.is_empty() {
            return Err(BAD_PATH);
        }
        self.check.non_ascii_names += u64::from(!name.is_ascii());
        self.machine.tree.link(parent, name, data, meta).map_err(|_| STORE_FULL)
    }

    /// Looks up a znode, creating placeholders for it and any missing ancestors.
    fn find_or_add_placeholder(&mut self, path: &str) -> Result<NodeId, ImportError> {
        let mut at = ROOT;
        if let Some(id) = self.find(path) {
            return Ok(id);
        }
        for name in path.split('/').skip(1) {
            at = if let Some(id) = self.machine.tree.child(at, name) {
                id
            } else {
                let id = self.link(at, name, None, &Meta::default())?;
                self.placeholders.insert(id);
                id
            };
        }
        Ok(at)
    }
}

/// Maximum number of paths listed in an error message, to keep it readable when a large part of the tree is affected.
const LISTED_PATHS_MAX: usize = 100;
const STORE_FULL: ImportError = "the number of znodes exceeds the store's capacity";
/// The error for a tree that differs from the digest that its source recorded. A user may choose to ignore it.
pub const DIGEST_MISMATCH: ImportError =
    "digest mismatch: the imported tree differs from the source server's";
const BAD_PATH: ImportError = "invalid znode path";
