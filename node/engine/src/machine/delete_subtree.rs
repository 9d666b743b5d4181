//! removeRecursive of ClickHouse Keeper: a znode goes with all that is below it, or nothing goes.
//!
//! A subtree may have millions of znodes. So it is first looked at and then deleted a turn's worth at a time; nobody
//! reads the state in between. Nothing is deleted before all of it may be.

use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader};
use crate::store::NodeId;

use super::acl;
use super::context::Context;
use super::delete;
use super::effects::Effects;
use super::path;
use super::tree::Tree;
use super::work;

#[derive(Clone, Copy, Debug)]
pub struct DeleteSubtree<'a> {
    path: &'a str,
    /// With more znodes, the one at the top counted, nothing is deleted.
    znodes_max: u32,
}

/// How far one is that takes more than a turn.
#[derive(Clone, Copy, Debug)]
pub enum Progress {
    /// `seen` znodes may go; `next` is looked at next.
    Look { top: NodeId, next: NodeId, seen: u32 },
    /// All may go; the next one is at or below `at`.
    Delete { top: NodeId, at: NodeId },
}

impl<'a> DeleteSubtree<'a> {
    pub fn read(body: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self { path: body.path()?, znodes_max: body.u32()? })
    }

    /// Does as much as is `left` for this turn, and at least one step. Returns whether it is finished. If not,
    /// `progress` tells where to go on.
    pub fn resume(
        &self,
        tree: &mut Tree,
        context: &Context<'_>,
        effects: &mut Effects,
        progress: &mut Option<Progress>,
        left: &mut usize,
    ) -> Result<bool, ErrorCode> {
        let mut next = match progress.take() {
            Some(progress) => Some(progress),
            None => self.begin(tree, context)?,
        };
        while let Some(now) = next {
            next = match now {
                Progress::Look { top, next, seen } => {
                    *left = left.saturating_sub(work::ZNODE);
                    Some(self.look(tree, context, (top, next, seen))?)
                }
                Progress::Delete { top, at } => {
                    *left = left.saturating_sub(work::OPERATION);
                    delete_leaf(tree, context.zxid, effects, (top, at))?
                }
            };
            if *left == 0 {
                break;
            }
        }
        *progress = next;
        Ok(next.is_none())
    }

    /// `None` if there is nothing to delete, which is no error.
    fn begin(&self, tree: &Tree, context: &Context<'_>) -> Result<Option<Progress>, ErrorCode> {
        context.session?;
        let (parent_path, name) = path::split(self.path)?;
        if path::is_special(self.path) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let Ok(parent) = tree.find(parent_path) else { return Ok(None) };
        if !context.allows(&tree.acls, tree.store.meta(parent).acl, acl::DELETE) {
            return Err(ErrorCode::NO_AUTH);
        }
        // As in `delete`: "//a" names nothing.
        let top = tree.child(parent, name).filter(|_| parent_path != "/");
        Ok(top.map(|top| Progress::Look { top, next: top, seen: 0 }))
    }

    /// Judges one znode as if a client deleted them one by one: that takes DELETE on each that has children.
    fn look(
        &self,
        tree: &Tree,
        context: &Context<'_>,
        (top, id, seen): (NodeId, NodeId, u32),
    ) -> Result<Progress, ErrorCode> {
        if seen >= self.znodes_max {
            return Err(ErrorCode::NOT_EMPTY);
        }
        let (store, acls) = (&tree.store, &tree.acls);
        if store.num_children(id) > 0 && !context.allows(acls, store.meta(id).acl, acl::DELETE) {
            return Err(ErrorCode::NO_AUTH);
        }
        Ok(match store.next_below(top, id) {
            Some(next) => Progress::Look { top, next, seen: seen + 1 },
            None => Progress::Delete { top, at: top },
        })
    }
}

/// Deletes the first leaf at or below `at`; `None` when the top is gone.
fn delete_leaf(
    tree: &mut Tree,
    zxid: i64,
    effects: &mut Effects,
    (top, mut at): (NodeId, NodeId),
) -> Result<Option<Progress>, ErrorCode> {
    while let Some(child) = tree.store.children(at).next() {
        at = child;
    }
    let parent = tree.store.parent(at);
    let path = tree.path_of(at);
    delete::remove(tree, at, &path, zxid, effects)?;
    Ok(parent.filter(|_| at != top).map(|at| Progress::Delete { top, at }))
}
