//! Records which changes a takeover has yet to send to its target ensemble.
//!
//! During a takeover, the migration tool keeps its own copy of ZooKeeper's tree and sessions in a `StateImport`, and
//! applies each of ZooKeeper's transactions to it. Meanwhile it sends that copy to the RaftKeeper ensemble, in small
//! parts. The journal is the difference between the two: at first the whole tree, and later the recent changes.
//!
//! A list of all changes would grow for as long as the first copy takes. The journal holds only paths and session IDs,
//! and reads their values when they are sent, so a znode that changes a thousand times is sent once.
//!
//! A parent's path sorts before its children's. Deleting in descending order and then writing in ascending order is
//! therefore always valid, even if a subtree was deleted and created again.

use std::collections::{BTreeMap, BTreeSet};

use super::Machine;
use super::import::{self, EncodedRecord};
use super::path::{CONFIG, IMPORT_RECORD};
use super::stat::Kind;

/// Maximum number of unsent deletions and session changes, about 100 MB. Unsent writes are bounded by the tree.
const BACKLOG_MAX: usize = 1_000_000;

/// The changes to send next, in the order of the fields.
#[derive(Debug, Default)]
pub struct Changes {
    pub deleted: Vec<String>,
    /// (ID, timeout in ms), with a timeout of 0 for a session that has ended.
    pub sessions: Vec<(i64, i32)>,
    pub written: Vec<EncodedRecord>,
    /// Whether nothing is left to send after these changes.
    pub is_last: bool,
}

#[derive(Debug)]
pub(super) struct Journal {
    /// The znodes to write, each with whether its descendants have to be written too.
    written: BTreeMap<String, bool>,
    deleted: BTreeSet<String>,
    sessions: BTreeSet<i64>,
}

impl Journal {
    /// Creates the journal for an ensemble that lacks everything.
    pub fn new(machine: &Machine) -> Self {
        let sessions = machine.sessions.live.keys().copied().collect();
        Self { written: [("/".into(), true)].into(), deleted: BTreeSet::new(), sessions }
    }

    pub fn write(&mut self, path: String) {
        self.written.entry(path).or_default();
    }

    pub fn delete(&mut self, path: String) {
        self.written.remove(&path);
        if path != IMPORT_RECORD {
            self.deleted.insert(path);
        }
    }

    pub fn change_session(&mut self, session: i64) {
        self.sessions.insert(session);
    }

    pub fn is_full(&self) -> bool {
        self.deleted.len() + self.sessions.len() > BACKLOG_MAX
    }

    /// Removes and returns all deletions and session changes, and about `bytes_max` bytes of writes.
    pub fn take(&mut self, machine: &Machine, bytes_max: usize) -> Changes {
        let timeout_of = |id| (id, machine.session(id).map_or(0, |view| view.timeout_ms));
        let mut changes = Changes {
            deleted: core::mem::take(&mut self.deleted).into_iter().rev().collect(),
            sessions: core::mem::take(&mut self.sessions).into_iter().map(timeout_of).collect(),
            ..Changes::default()
        };
        let (tree, mut bytes) = (&machine.tree, 0);
        while bytes < bytes_max
            && let Some((path, has_descendants)) = self.written.pop_first()
        {
            let Ok(id) = tree.find(&path) else { continue };
            if has_descendants {
                let children = tree.store.children(id);
                self.written.extend(children.map(|child| (tree.path_of(child), true)));
            }
            // ZooKeeper can have ephemeral znodes whose session has ended. They are deleted before the release.
            let is_orphan = matches!(Kind::of(tree.store.meta(id).owner),
                Kind::Ephemeral(session) if machine.session(session).is_none());
            if !is_orphan && path != CONFIG && path != IMPORT_RECORD {
                let record = import::encode(tree, id, path);
                bytes += record.1.len();
                changes.written.push(record);
            }
        }
        changes.is_last = self.written.is_empty();
        changes
    }
}
