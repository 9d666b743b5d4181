//! Containers and TTL znodes: finding those that may go, and deleting one that still may.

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

/// How far a search through all containers, and then all TTL znodes, has got. Local to this node.
#[derive(Clone, Copy, Debug, Default)]
pub enum Round {
    #[default]
    Begins,
    Containers(NodeId),
    Ttls(Option<NodeId>),
}

/// Whether a client's request is for a TTL znode, or a multi that would make one.
pub fn asks_for_ttl(op: i32, body: &[u8]) -> bool {
    match op {
        ops::CREATE | ops::CREATE2 | ops::CREATE_CONTAINER | ops::CREATE_TTL => {
            Create::read(op, &mut Reader::new(body)).is_ok_and(|create| create.asks_for_ttl())
        }
        ops::MULTI => multi::asks_for_ttl(body),
        _ => false,
    }
}

/// (path, czxid) of the next znode of the round that may be deleted at `now_ms`. `looks` is how many it may
/// look at: when none are left the round goes on with the next call. Otherwise `None` is its end.
pub fn search(
    tree: &Tree,
    round: &mut Round,
    now_ms: i64,
    unused_ms: i64,
    looks: &mut usize,
) -> Option<(String, i64)> {
    while *looks > 0 {
        let (ids, after) = match *round {
            Round::Begins => (&tree.containers, None),
            Round::Containers(id) => (&tree.containers, Some(id)),
            Round::Ttls(after) => (&tree.ttls, after),
        };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let next = ids.range((from, Bound::Unbounded)).next().copied();
        *round = match (*round, next) {
            (Round::Ttls(_), Some(_)) => Round::Ttls(next),
            (Round::Ttls(_), None) => {
                *round = Round::Begins;
                return None;
            }
            (_, Some(id)) => Round::Containers(id),
            (_, None) => Round::Ttls(None),
        };
        let Some(id) = next else { continue };
        *looks -= 1;
        let meta = tree.store.meta(id);
        if may_go(tree, id, &meta, now_ms, unused_ms) {
            return Some((tree.path_of(id), meta.czxid));
        }
    }
    None
}

/// Whether a znode without children may be deleted: a container that once had a child, or that has had none for longer
/// than `unused_ms` (0: never); a TTL znode that was not written to for longer than its TTL.
fn may_go(tree: &Tree, id: NodeId, meta: &Meta, now_ms: i64, unused_ms: i64) -> bool {
    if tree.store.num_children(id) > 0 {
        return false;
    }
    let is_older = |most_ms: i64| most_ms != 0 && now_ms.saturating_sub(meta.mtime) > most_ms;
    match Kind::of(meta.owner) {
        Kind::Container => meta.creates != 0 || is_older(unused_ms),
        Kind::Ttl(ttl_ms) => is_older(ttl_ms),
        Kind::Persistent | Kind::Ephemeral(_) => false,
    }
}

/// Carries out COLLECT: a znode found earlier is deleted if it is the same one and may still go.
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
    if meta.czxid != czxid || !may_go(tree, id, &meta, time_ms, unused_ms) {
        return Err(ErrorCode::BAD_VERSION);
    }
    delete::remove(tree, id, path, zxid, effects)
}
