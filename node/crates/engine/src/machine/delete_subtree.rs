//! ClickHouse Keeper's removeRecursive, which deletes a subtree atomically.
//!
//! The subtree is first measured and checked, over several calls if necessary, and then detached in one step. The
//! result does not depend on the order of the traversal.

use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader};
use crate::store::Scan;

use super::acl;
use super::context::Context;
use super::delete;
use super::effects::Effects;
use super::path;
use super::tree::Tree;
use super::work::Turn;

#[derive(Clone, Copy, Debug)]
pub struct DeleteSubtree<'a> {
    path: &'a str,
    /// Maximum number of znodes in the subtree, including its root. A larger subtree is not deleted.
    pub znodes_max: u32,
}

/// The saved state of a recursive delete that yielded before it was finished.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    scan: Scan,
    /// Whether the scan has found a znode whose children the client may not delete. The scan still continues,
    /// because a size limit error would take precedence over `NO_AUTH`.
    is_denied: bool,
}

impl<'a> DeleteSubtree<'a> {
    pub fn read(body: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self { path: body.path()?, znodes_max: body.u32()? })
    }

    /// Continues the recursive delete until the work limit `turn` is reached, always making some progress. Returns true
    /// if the delete is finished. Otherwise saves its state in `progress`.
    pub fn resume(
        &self,
        tree: &mut Tree,
        context: &Context<'_>,
        effects: &mut Effects,
        progress: &mut Option<Progress>,
        turn: Turn,
    ) -> Result<bool, ErrorCode> {
        if progress.is_none() {
            *progress = self.begin(tree, context)?;
        }
        let Some(Progress { mut scan, mut is_denied }) = progress.take() else { return Ok(true) };
        while !scan.is_finished() {
            // Deleting a znode requires the DELETE permission on its parent, so check that permission on every
            // znode that has children.
            if let Some(parent) = scan.step(&tree.store).filter(|znode| znode.num_children > 0) {
                is_denied |= !context.allows(&tree.acls, parent.meta.acl, acl::DELETE);
            }
            // Return NOT_EMPTY if the subtree exceeds either the server's size limit or the request's own limit.
            // This error makes the client fall back to smaller deletions.
            effects.too_large = tree.write_size.with_removal(scan.size).check().is_err();
            if effects.too_large || scan.size.znodes > u64::from(self.znodes_max) {
                return Err(ErrorCode::NOT_EMPTY);
            }
            if tree.is_over(turn) {
                *progress = Some(Progress { scan, is_denied });
                return Ok(false);
            }
        }
        if is_denied {
            return Err(ErrorCode::NO_AUTH);
        }
        tree.write_size = tree.write_size.with_removal(scan.size);
        delete::remove_subtree(tree, scan.top, self.path, scan.size, context.zxid, effects)?;
        Ok(true)
    }

    /// Validates the request and starts scanning the subtree. Returns `None` if the znode does not exist, which is not
    /// an error.
    fn begin(&self, tree: &Tree, context: &Context<'_>) -> Result<Option<Progress>, ErrorCode> {
        context.session?;
        let (parent_path, name) = path::split(self.path)?;
        if path::is_special(self.path) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let Ok(parent) = tree.find(parent_path) else { return Ok(None) };
        if !context.allows(&tree.acls, tree.store.meta(parent).acl, acl::DELETE)
            || context.is_barred_from(self.path)
        {
            return Err(ErrorCode::NO_AUTH);
        }
        // The invalid path "//a" splits into the parent "/" and the name "a", so it would match the znode "/a".
        // Treat it as missing, as `delete` does.
        let top = tree.child(parent, name).filter(|_| parent_path != "/");
        Ok(top.map(|top| Progress { scan: Scan::new(&tree.store, top), is_denied: false }))
    }
}
