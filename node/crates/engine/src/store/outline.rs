//! Checks that snapshot records form a tree, and finds their paths, without building a store.
//!
//! Records arrive in any order, so a znode's ancestors may follow it. The caller therefore reads the records twice:
//!
//! 1. `add` keeps each znode's links, and its name if it can have children. That is 13 bytes for a leaf.
//! 2. `visit` checks a znode's links as `restore.rs` does, and returns the znode with its path.
//!
//! Unlike a restore, this does not compare the names of siblings. A changed name still changes the state's digest.

use super::arena::Arena;
use super::block;
use super::chunked::Chunked;
use super::restore::is_valid_name;
use super::slots::{CHUNK, NIL, NODES_MAX};
use super::{Corrupt, ROOT, Znode};
use crate::jute::{Reader, Writer};

/// The slot holds a znode.
const PRESENT: u8 = 1;
/// Another znode has been found to be this one's first child.
const HAS_CHILD: u8 = 2;
/// Another znode has been found to be this one's next sibling.
const HAS_NEXT: u8 = 4;
/// A traversal from the root reaches this znode.
const REACHABLE: u8 = 8;

#[derive(Clone, Copy)]
struct Entry {
    parent: u32,
    /// The previous sibling, or `NIL` for a first child.
    previous: u32,
    /// The handle of the length-prefixed name, or `NIL` if the znode's record says that it has no children.
    name: u32,
}

impl Entry {
    const ABSENT: Self = Self { parent: NIL, previous: NIL, name: NIL };

    /// Returns the znode from which a traversal reaches this one, and the flag that stands for that link.
    const fn predecessor(self) -> (u32, u8) {
        if self.previous == NIL { (self.parent, HAS_CHILD) } else { (self.previous, HAS_NEXT) }
    }
}

/// The links of all znodes of a snapshot and the names of their parents, by slot number.
pub struct Outline {
    entries: Chunked<Entry, CHUNK>,
    flags: Chunked<u8, CHUNK>,
    names: Arena,
    scratch: Vec<u8>,
    /// The name handles of the last visited znode's ancestors, innermost first.
    ancestors: Vec<u32>,
}

impl Default for Outline {
    fn default() -> Self {
        Self {
            entries: Chunked::new(),
            flags: Chunked::new(),
            names: Arena::new(),
            scratch: Vec::new(),
            ancestors: Vec::new(),
        }
    }
}

impl Outline {
    /// Reads one length-prefixed record for the first time.
    ///
    /// # Errors
    /// Fails if the record is malformed, or its slot is taken.
    pub fn add(&mut self, reader: &mut Reader) -> Result<(), Corrupt> {
        let record = block::parse_record(reader).map_err(|_| Corrupt)?;
        let (id, name) = (record.slot, record.view.name);
        let is_root = id == ROOT.0;
        let is_valid =
            if is_root { record.parent == NIL && name.is_empty() } else { is_valid_name(name) };
        if !is_valid || id >= NODES_MAX || self.has(id, PRESENT) {
            return Err(Corrupt);
        }
        let mut entry = Entry { parent: record.parent, previous: record.previous, name: NIL };
        if record.can_have_children() {
            self.scratch.clear();
            self.scratch.put_buf(Some(name));
            entry.name = self.names.store(NIL, &self.scratch, 0);
        }
        self.entries.ensure(id, &Entry::ABSENT);
        *self.entries.get_mut(id).ok_or(Corrupt)? = entry;
        self.flags.ensure(id, &0);
        // The root's link to a next sibling counts as taken, because it cannot have one.
        self.set(id, if is_root { PRESENT | REACHABLE | HAS_NEXT } else { PRESENT });
        Ok(())
    }

    /// Reads one record again after all have been added. Returns the path and the znode, whose `num_children` is 0.
    ///
    /// # Errors
    /// Fails unless a traversal from the root would reach the znode exactly once.
    pub fn visit<'a>(&mut self, reader: &mut Reader<'a>) -> Result<(&[u8], Znode<'a>), Corrupt> {
        let record = block::parse_record(reader).map_err(|_| Corrupt)?;
        let block::View { name, meta, data, .. } = record.view;
        self.check_reachable(record.slot)?;

        // This ends, because a reachable znode is not its own ancestor.
        self.ancestors.clear();
        let mut parent = self.entry(record.slot).parent;
        while parent != ROOT.0 && parent != NIL {
            let entry = self.entry(parent);
            self.ancestors.push(entry.name);
            parent = entry.parent;
        }
        let path = &mut self.scratch;
        path.clear();
        for &handle in self.ancestors.iter().rev() {
            let ancestor = Reader::new(self.names.get(handle)).buf().map_err(|_| Corrupt)?;
            path.push(b'/');
            path.extend_from_slice(ancestor.unwrap_or_default());
        }
        path.push(b'/');
        path.extend_from_slice(name);
        Ok((path, Znode { name, meta, data, num_children: 0 }))
    }

    /// Follows a znode's predecessors until one is known to be reachable, and marks them all as reachable.
    ///
    /// Each link may be taken once. That rejects two znodes with the same predecessor, and also ends a cycle.
    fn check_reachable(&mut self, id: u32) -> Result<(), Corrupt> {
        let mut at = id;
        while !self.has(at, REACHABLE) {
            let entry = self.entry(at);
            let (predecessor, link) = entry.predecessor();
            let is_cousin = link == HAS_NEXT && self.entry(predecessor).parent != entry.parent;
            if !self.has(predecessor, PRESENT) || self.has(predecessor, link) || is_cousin {
                return Err(Corrupt);
            }
            self.set(predecessor, link);
            at = predecessor;
        }
        at = id;
        while !self.has(at, REACHABLE) {
            self.set(at, REACHABLE);
            (at, _) = self.entry(at).predecessor();
        }
        Ok(())
    }

    fn entry(&self, id: u32) -> Entry {
        self.entries.get(id).copied().unwrap_or(Entry::ABSENT)
    }

    fn has(&self, id: u32, flag: u8) -> bool {
        self.flags.get(id).is_some_and(|flags| flags & flag != 0)
    }

    fn set(&mut self, id: u32, flag: u8) {
        if let Some(flags) = self.flags.get_mut(id) {
            *flags |= flag;
        }
    }
}
