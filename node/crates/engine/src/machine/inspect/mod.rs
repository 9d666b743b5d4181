//! Bounded reads of the tree for the admin API. They check ACLs like client reads, but need no session.

mod child_cursor;
mod usage;

pub use child_cursor::ChildCursor;
pub use usage::{ChildListUsage, SubtreeUsage, Usage, UsageScan};

use super::acl_list::Entries;
use super::stat::{Kind, encode_stat};
use super::{Machine, acl, path};
use crate::auth::AuthId;
use crate::store::{NodeId, Znode};

/// The work limit for one inspection call, in `Meter` steps. A call that reaches the limit takes 1 to 3 ms,
/// depending on CPU cache hits.
const STEPS_MAX: u64 = 100_000;
/// The limit on the total size of the child names in one page. No more children are added once it is reached.
const PAGE_BYTES_MAX: usize = 256 * 1024;
/// The maximum number of ACL entries that are returned for one znode.
const ACL_ENTRIES_MAX: usize = 1000;

/// The reason why the tree cannot be inspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InspectError {
    NoNode,
    NoAuth,
    /// A write or a snapshot restore is in progress, so the state is inconsistent. The call can be retried.
    Busy,
}

/// The metadata of one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZnodeInfo {
    /// The `Stat` in wire format.
    pub stat: Vec<u8>,
    pub kind: Kind,
    /// The znode's ACL entries, as (permissions, scheme, ID).
    pub acl: Vec<(i32, String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildInfo {
    pub name: String,
    pub kind: Kind,
    /// The child's encoded `Stat`, or `None` if the caller may not read the child.
    pub stat: Option<Vec<u8>>,
}

/// The parameters for requesting one page of a znode's children.
#[derive(Clone, Copy, Debug)]
pub struct ChildQuery<'a> {
    /// The cursor that the previous page returned, or `None` for the first page.
    pub cursor: Option<ChildCursor>,
    pub limit: usize,
    /// A substring filter: only children whose names contain this text are listed.
    pub contains: &'a str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildPage {
    pub children: Vec<ChildInfo>,
    /// The total number of children, before filtering.
    pub total: u32,
    /// The cursor for requesting the next page, or `None` if this is the last page.
    pub cursor: Option<ChildCursor>,
}

impl Machine {
    /// Checks that the state is consistent and may be read.
    ///
    /// # Errors
    /// Returns `Busy` while a write or a snapshot is partially applied.
    pub const fn check_consistent(&self) -> Result<(), InspectError> {
        if self.is_unfinished() || self.reading.is_some() {
            return Err(InspectError::Busy);
        }
        Ok(())
    }

    /// Returns a znode's Stat and ACL. As in `getACL`, digests are masked unless `auth` has the ADMIN permission.
    ///
    /// # Errors
    /// Fails if the znode does not exist, `auth` has neither READ nor ADMIN, or a write or snapshot is partially
    /// applied.
    pub fn inspect_znode(&self, path: &str, auth: &[AuthId]) -> Result<ZnodeInfo, InspectError> {
        let (_, mut znode) = self.find_permitted(path, acl::READ | acl::ADMIN, auth)?;
        znode.data = self.own_config(path).or(znode.data);
        let is_admin = self.tree.acls.allows(znode.meta.acl, acl::ADMIN, auth);
        let mut encoded = Vec::new();
        self.tree.acls.put(None, znode.meta.acl, is_admin, &mut encoded);
        let entries = Entries::new(&encoded).take(ACL_ENTRIES_MAX);
        let acl = entries.map(|entry| (entry.perms, entry.scheme.into(), entry.id.into()));
        Ok(ZnodeInfo {
            stat: encode_stat(&znode),
            kind: Kind::of(znode.meta.owner),
            acl: acl.collect(),
        })
    }

    /// Returns a page of children in creation order. The page ends early if the work limit is reached.
    ///
    /// # Errors
    /// Fails if the znode does not exist, `auth` may not read it, or a write or snapshot is partially applied.
    pub fn inspect_children(
        &self,
        path: &str,
        auth: &[AuthId],
        query: ChildQuery<'_>,
    ) -> Result<ChildPage, InspectError> {
        let (parent, znode) = self.find_permitted(path, acl::READ, auth)?;
        let (store, turn) = (&self.tree.store, self.turn(STEPS_MAX));
        let config = self.tree.find(path::CONFIG).ok();
        let mut cursor = match query.cursor {
            Some(cursor) => cursor.revalidate(store, parent),
            None => ChildCursor::first(store, parent),
        };
        let (mut children, mut bytes) = (Vec::new(), 0);
        while let Some(current) = cursor
            && children.len() < query.limit
            && bytes < PAGE_BYTES_MAX
            && !self.is_over(turn)
        {
            cursor = current.next(store);
            let Some((id, mut child)) = current.child(store) else { continue };
            self.meter().charge_processing(child.name.len());
            let name = String::from_utf8_lossy(child.name);
            if !name.contains(query.contains) {
                continue;
            }
            if config == Some(id) {
                child.data = self.own_config(path::CONFIG).or(child.data);
            }
            bytes += name.len();
            let stat = self.can_read(child.meta.acl, auth).then(|| encode_stat(&child));
            children.push(ChildInfo { name: name.into(), kind: Kind::of(child.meta.owner), stat });
        }
        Ok(ChildPage { children, total: znode.num_children, cursor })
    }

    fn find_permitted(
        &self,
        path: &str,
        perms: i32,
        auth: &[AuthId],
    ) -> Result<(NodeId, Znode<'_>), InspectError> {
        self.check_consistent()?;
        let id = self.tree.find(path).map_err(|_| InspectError::NoNode)?;
        let znode = self.tree.store.read(id).ok_or(InspectError::NoNode)?;
        if !self.tree.acls.allows(znode.meta.acl, perms, auth) {
            return Err(InspectError::NoAuth);
        }
        Ok((id, znode))
    }
}
