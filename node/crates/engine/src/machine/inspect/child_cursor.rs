//! A pagination cursor for a znode's children that stays valid across writes.
//!
//! A user can pause for hours between pages, so the cursor does not pin a version of the tree as client reads do.
//! Instead, it stores the ID and czxid of the next child.
//!
//! If that child is deleted, the cursor restarts at the first child and skips all children with a lower czxid. This
//! works because siblings are stored in creation order.

use core::fmt;
use core::str::FromStr;

use crate::jute::Malformed;
use crate::store::{NodeId, Store, Znode};

/// The value of `skip_below` when no children need to be skipped.
const SKIP_NONE: i64 = i64::MIN;

/// A cursor that identifies the next child to visit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChildCursor {
    id: NodeId,
    /// The child's czxid, used to detect that the child was deleted and its ID reused by another znode.
    czxid: i64,
    /// After a restart from the first child, children with a lower czxid are skipped because they were already
    /// visited. The cursor restarts when the child that it points to is deleted.
    skip_below: i64,
}

impl ChildCursor {
    /// Returns the position of the first child, or `None` if there are no children.
    pub(super) fn first(store: &Store, parent: NodeId) -> Option<Self> {
        store.at(None).first_child(parent).map(|id| Self::at(store, id, SKIP_NONE))
    }

    /// Returns a valid cursor from which to resume after intervening writes. If the child that this cursor
    /// points to was deleted, the result restarts at the first child and skips those already visited.
    pub(super) fn revalidate(self, store: &Store, parent: NodeId) -> Option<Self> {
        if store.parent(self.id) == Some(parent) && store.meta(self.id).czxid == self.czxid {
            return Some(self);
        }
        let skip_below = self.skip_below.max(self.czxid);
        Self::first(store, parent).map(|first| Self { skip_below, ..first })
    }

    /// Returns the child at this position. Returns `None` if the cursor has restarted and this child was
    /// already visited.
    pub(super) fn child(self, store: &Store) -> Option<(NodeId, Znode<'_>)> {
        if self.is_skipping() { None } else { Some((self.id, store.read(self.id)?)) }
    }

    /// Returns the position of the next sibling, or `None` after the last child.
    pub(super) fn next(self, store: &Store) -> Option<Self> {
        let skip_below = if self.is_skipping() { self.skip_below } else { SKIP_NONE };
        store.at(None).name_and_next(self.id).1.map(|id| Self::at(store, id, skip_below))
    }

    fn at(store: &Store, id: NodeId, skip_below: i64) -> Self {
        Self { id, czxid: store.meta(id).czxid, skip_below }
    }

    const fn is_skipping(self) -> bool {
        self.czxid < self.skip_below
    }
}

impl fmt::Display for ChildCursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:x}-{:x}-{:x}", self.id.0, self.czxid, self.skip_below)
    }
}

impl FromStr for ChildCursor {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let mut fields = text.splitn(3, '-').map(|field| u64::from_str_radix(field, 16).ok());
        let mut next = || fields.next().flatten().ok_or(Malformed);
        let id = NodeId(next()?.try_into().map_err(|_| Malformed)?);
        Ok(Self { id, czxid: next()?.cast_signed(), skip_below: next()?.cast_signed() })
    }
}
