//! Verifies a snapshot without holding its znodes in memory, so that a backup fits beside a member
//! (docs/design/storage.md#verifying-a-backup).
//!
//! Everything except the znodes is restored as usual. The znodes are read twice (`store/outline.rs`), and their digest
//! is compared with the one that the member maintained while it applied the log.

use super::Machine;
use super::snapshot::{Corrupt, Frames, Restored, ZNODES};
use super::stat::Kind;
use super::tree::{INCOMPLETE_TREE, Tree, UNKNOWN_ACL};
use super::{digest, snapshot};
use crate::jute::Reader;
use crate::store::Outline;

/// Checks what a restore checks. Pass every chunk to `scan`, then every chunk to `check`, and then call `finish`.
///
/// Chunks may be split at any byte. Discard the verifier after an error.
pub struct SnapshotVerifier {
    /// The state without its znodes. The digest of its tree is that of the znodes checked so far.
    machine: Machine,
    restored: Restored,
    outline: Outline,
    scanned: Frames,
    checked: Frames,
    znodes: u64,
}

impl SnapshotVerifier {
    /// Creates a verifier. `seed` keys its hash tables.
    pub fn new(seed: u64) -> Self {
        Self {
            machine: Machine { tree: Tree::bare(seed), ..Machine::new(seed) },
            restored: Restored::default(),
            outline: Outline::default(),
            scanned: Frames::default(),
            checked: Frames::default(),
            znodes: 0,
        }
    }

    /// Reads the next chunk of the first pass.
    ///
    /// # Errors
    /// Fails if a frame or a record is malformed.
    pub fn scan(&mut self, chunk: &[u8]) -> Result<(), Corrupt> {
        self.scanned.split(chunk, |tag, payload| {
            if tag != ZNODES {
                return self.machine.restore_frame(&mut self.restored, tag, payload);
            }
            self.restored.check_order(tag)?;
            let mut records = Reader::new(payload);
            while !records.is_empty() {
                self.outline.add(&mut records).map_err(|_| snapshot::MALFORMED_ZNODE)?;
            }
            Ok(())
        })
    }

    /// Reads the next chunk of the second pass.
    ///
    /// # Errors
    /// Fails if the first pass was incomplete, or a znode lacks its place in the tree, its ACL or its session.
    pub fn check(&mut self, chunk: &[u8]) -> Result<(), Corrupt> {
        self.expected()?;
        let Machine { tree, sessions, .. } = &mut self.machine;
        self.checked.split(chunk, |tag, payload| {
            let mut records = Reader::new(payload);
            while tag == ZNODES && !records.is_empty() {
                let (path, znode) =
                    self.outline.visit(&mut records).map_err(|_| INCOMPLETE_TREE)?;
                let meta = &znode.meta;
                if !tree.acls.contains(meta.acl) {
                    return Err(UNKNOWN_ACL);
                }
                if let Kind::Ephemeral(session) = Kind::of(meta.owner) {
                    sessions.get(session).ok_or(snapshot::UNKNOWN_OWNER)?;
                }
                let acl = tree.acls.digest(meta.acl);
                let part = digest::of_znode(digest::of_bytes(path), znode.data, meta, acl);
                tree.digest = tree.digest.wrapping_add(part);
                self.znodes += 1;
            }
            Ok(())
        })
    }

    /// Compares the totals with the trailer. Returns the applied index, the zxid and the number of znodes.
    ///
    /// # Errors
    /// Fails if the snapshot is incomplete or inconsistent.
    pub fn finish(&self) -> Result<(u64, i64, u64), Corrupt> {
        let (znodes, digest) = self.expected()?;
        if self.znodes != znodes || znodes == 0 {
            return Err(self.checked.corrupt(INCOMPLETE_TREE));
        }
        self.machine.verify_totals(digest).map_err(|reason| self.checked.corrupt(reason))?;
        Ok((self.machine.applied_index(), self.machine.last_zxid(), znodes))
    }

    fn expected(&self) -> Result<(u64, u64), Corrupt> {
        self.restored.check_complete(&self.scanned).map_err(|reason| self.scanned.corrupt(reason))
    }
}
