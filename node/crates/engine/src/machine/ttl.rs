//! Finding and deleting empty containers and expired TTL znodes.

use core::ops::Bound;

use crate::error::ErrorCode;
use crate::jute::Reader;
use crate::ops;
use crate::store::{Meta, NodeId};

use super::create::Create;
use super::delete;
use super::effects::Effects;
use super::multi;
use super::stat::Kind;
use super::tree::Tree;

/// The progress of the scan for empty containers and expired TTL znodes. The scan visits all containers first, then
/// all TTL znodes. This state is not replicated.
#[derive(Clone, Copy, Debug, Default)]
pub enum Round {
    #[default]
    Start,
    Containers(NodeId),
    Ttls(Option<NodeId>),
}

/// Returns whether a request, or an operation in a multi, creates a TTL znode.
pub fn requests_ttl(op: i32, body: &[u8]) -> bool {
    match op {
        ops::CREATE | ops::CREATE2 | ops::CREATE_CONTAINER | ops::CREATE_TTL => {
            Create::read(op, &mut Reader::new(body)).is_ok_and(|create| create.requests_ttl())
        }
        ops::MULTI => multi::requests_ttl(body),
        _ => false,
    }
}

/// Returns (path, czxid) of the next container or TTL znode that may be deleted at `now_ms`.
///
/// Each znode examined decrements `budget`. Returns `None` if the scan is complete or `budget` is exhausted.
pub fn search(
    tree: &Tree,
    round: &mut Round,
    now_ms: i64,
    unused_ms: i64,
    budget: &mut usize,
) -> Option<(String, i64)> {
    while *budget > 0 {
        let (ids, after) = match *round {
            Round::Start => (&tree.containers, None),
            Round::Containers(id) => (&tree.containers, Some(id)),
            Round::Ttls(after) => (&tree.ttls, after),
        };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let next = ids.range((from, Bound::Unbounded)).next().copied();
        *round = match (*round, next) {
            (Round::Ttls(_), Some(_)) => Round::Ttls(next),
            (Round::Ttls(_), None) => {
                *round = Round::Start;
                return None;
            }
            (_, Some(id)) => Round::Containers(id),
            (_, None) => Round::Ttls(None),
        };
        let Some(id) = next else { continue };
        *budget -= 1;
        let meta = tree.store.meta(id);
        if is_collectable(tree, id, &meta, now_ms, unused_ms) {
            return Some((tree.path_of(id), meta.czxid));
        }
    }
    None
}

/// Returns whether a znode is a container or TTL znode that may be deleted. It must have no children.
///
/// A container may be deleted once its last child is gone. A container that never had children may be deleted after
/// `unused_ms` (0 disables this). A TTL znode may be deleted when it has not been modified for longer than its TTL.
fn is_collectable(tree: &Tree, id: NodeId, meta: &Meta, now_ms: i64, unused_ms: i64) -> bool {
    if tree.store.num_children(id) > 0 {
        return false;
    }
    let is_older = |age_ms: i64| age_ms != 0 && now_ms.saturating_sub(meta.mtime) > age_ms;
    match Kind::of(meta.owner) {
        Kind::Container => meta.creates != 0 || is_older(unused_ms),
        Kind::Ttl(ttl_ms) => is_older(ttl_ms),
        Kind::Persistent | Kind::Ephemeral(_) => false,
    }
}

/// Applies a `COLLECT` request, which deletes an empty container or expired TTL znode. Keeps the znode if it
/// has been recreated or no longer qualifies for deletion.
pub fn collect(
    tree: &mut Tree,
    body: &[u8],
    zxid: i64,
    time_ms: i64,
    effects: &mut Effects,
) -> Result<(), ErrorCode> {
    let mut reader = Reader::new(body);
    let (path, czxid) = (reader.string()?, reader.i64()?);
    let unused_ms = if reader.is_empty() { 0 } else { reader.i64()? };
    let id = tree.find(path)?;
    let meta = tree.store.meta(id);
    if meta.czxid != czxid || !is_collectable(tree, id, &meta, time_ms, unused_ms) {
        return Err(ErrorCode::BAD_VERSION);
    }
    delete::remove(tree, id, path, zxid, effects)
}
