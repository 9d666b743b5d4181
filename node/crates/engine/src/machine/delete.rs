//! The delete operation and ClickHouse's tryRemove.

use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader};
use crate::store::{Meta, NodeId, SubtreeSize};

use super::acl;
use super::context::{Context, next_version};
use super::effects::{Effects, EventKind};
use super::path;
use super::tree::Tree;

#[derive(Clone, Copy, Debug)]
pub struct Delete<'a> {
    pub path: &'a str,
    pub version: i32,
}

impl<'a> Delete<'a> {
    pub fn read(body: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self { path: body.path()?, version: body.i32()? })
    }

    pub fn run(
        &self,
        tree: &mut Tree,
        context: &Context<'_>,
        effects: &mut Effects,
    ) -> Result<(), ErrorCode> {
        context.session?;
        let (parent_path, name) = path::split(self.path)?;
        if path::is_special(self.path) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let parent = tree.find(parent_path)?;
        if !context.allows(&tree.acls, tree.store.meta(parent).acl, acl::DELETE)
            || context.is_barred_from(self.path)
        {
            return Err(ErrorCode::NO_AUTH);
        }
        // The invalid path "//a" splits into the parent "/" and the name "a", so it would match the znode "/a".
        // Return NO_NODE instead.
        let id = tree.child(parent, name).filter(|_| parent_path != "/");
        let id = id.ok_or(ErrorCode::NO_NODE)?;
        next_version(tree.store.meta(id).version, self.version)?;
        if tree.store.num_children(id) > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }
        remove(tree, id, self.path, context.zxid, effects)
    }

    /// Runs ClickHouse's `tryRemove` operation. It succeeds without any effect if the znode is missing, has a
    /// different version or has children.
    pub fn run_if_possible(
        &self,
        tree: &mut Tree,
        context: &Context<'_>,
        effects: &mut Effects,
    ) -> Result<(), ErrorCode> {
        match self.run(tree, context, effects) {
            Err(ErrorCode::NO_NODE | ErrorCode::BAD_VERSION | ErrorCode::NOT_EMPTY) => Ok(()),
            outcome => outcome,
        }
    }
}

/// Deletes a leaf znode and records its watch events.
pub fn remove(
    tree: &mut Tree,
    id: NodeId,
    path: &str,
    zxid: i64,
    effects: &mut Effects,
) -> Result<(), ErrorCode> {
    let size = tree.store.leaf_size(id, path.len() as u64);
    remove_subtree(tree, id, path, size, zxid, effects)
}

/// Detaches a subtree and records the watch events for its root. `publish.rs` later frees the subtree and generates the
/// events for its descendants.
pub fn remove_subtree(
    tree: &mut Tree,
    id: NodeId,
    path: &str,
    size: SubtreeSize,
    zxid: i64,
    effects: &mut Effects,
) -> Result<(), ErrorCode> {
    let Meta { acl, owner, .. } = tree.store.meta(id);
    let parent_acl = tree.store.parent(id).map_or(acl::OPEN, |parent| tree.store.meta(parent).acl);
    tree.detach(id, path, size, zxid)?;
    effects.detached.push((effects.events.len(), id));
    let at = effects.add_path(path);
    effects.add_detailed_event(EventKind::Deleted, at, acl, owner);
    effects.add_parent_event(at, parent_acl);
    Ok(())
}
