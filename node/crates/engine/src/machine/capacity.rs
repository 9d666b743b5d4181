//! The replicated limit on the size of the state, and the memory alarm (docs/design/limits.md#the-memory-budget).
//!
//! The *state size* is an estimate of the tree's memory use. It depends only on the tree's content, so all members
//! compute the same value. A member's *capacity* is the largest state size that fits in its memory, and is
//! replicated by the leader.
//!
//! The alarm is raised when the state size reaches the smallest capacity, or when a member reports memory pressure.
//! While the alarm is active, requests that would grow the state are rejected, unless `reserve.rs` has room for them.
//!
//! The limit is enforced by the methods that modify the tree, so it applies to every operation automatically.

use crate::entry::Request;
use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader, Writer};
use crate::ops;
use crate::store::{Meta, NodeId};

use super::reserve::Purpose;
use super::stat::Kind;
use super::tree::{Tree, data_length};
use super::{Machine, digest, quota};

/// Estimated memory of a znode, excluding its name and data: its table slot, hash bucket, metadata and padding.
pub(super) const ZNODE_BYTES: u64 = 80;
/// Additional size of an ephemeral, container or TTL znode, for its entry in the index of such znodes.
const LISTED_BYTES: u64 = 16;
/// The number of bytes by which a single request may push the state past its size limit.
///
/// Without this allowance, writes would start failing just below the limit, and the alarm would never be raised.
/// The value is enough for any request of the default maximum size, unless the request has `auth` ACL entries that
/// expand.
const OVERSHOOT_BYTES_MAX: u64 = 4 << 20;
/// The ensemble allows one session per this many bytes of the state size limit. A session actually uses about a
/// tenth of this amount.
///
/// Sessions are limited separately from znodes, so that a client can still connect to a full ensemble and
/// delete data.
const LIMIT_BYTES_PER_SESSION: u64 = 2048;
/// The minimum session limit, which applies even if the state size limit is very small.
pub(super) const SESSIONS_MIN: u64 = 20_000;
/// The error for a write that is rejected for lack of memory. A full disk causes the same error. QUOTAEXCEEDED is not
/// used because ClickHouse and Java clients before 3.7 do not recognize it.
const REJECTED: ErrorCode = ErrorCode::SYSTEM_ERROR;

/// The largest state size that fits in one member's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    pub member: u32,
    pub state_bytes_max: u64,
    /// Whether the member's measured memory use is close to its limit, regardless of the state size.
    pub under_pressure: bool,
}

impl Capacity {
    /// Encodes the body of `SET_CAPACITIES`: (member u32, bytes u64, pressure bool) for each member.
    pub fn encode(capacities: &[Self]) -> Vec<u8> {
        let mut out = Vec::new();
        for capacity in capacities {
            out.put_u32(capacity.member);
            out.put_u64(capacity.state_bytes_max);
            out.put_bool(capacity.under_pressure);
        }
        out
    }

    pub(super) fn decode(body: &mut Reader<'_>) -> Result<Vec<Self>, Malformed> {
        let mut capacities = Vec::new();
        while !body.is_empty() {
            let (member, state_bytes_max) = (body.u32()?, body.u64()?);
            capacities.push(Self { member, state_bytes_max, under_pressure: body.bool()? });
        }
        Ok(capacities)
    }

    pub(super) fn digest(&self) -> u64 {
        digest::of_words(&[self.member.into(), self.state_bytes_max, self.under_pressure.into()])
    }
}

impl Machine {
    /// Returns each member's capacity: the largest state size that fits in its memory. Empty until a leader
    /// has replicated these values.
    pub fn capacities(&self) -> &[Capacity] {
        &self.capacities
    }

    /// Returns the state size in bytes.
    pub fn state_bytes(&self) -> u64 {
        self.tree.state_bytes()
    }

    /// Returns the state size limit, which is the smallest memory capacity of any voter, or `None` if there is no
    /// limit.
    pub fn state_limit_bytes(&self) -> Option<u64> {
        self.capacities.iter().map(|capacity| capacity.state_bytes_max).min()
    }

    /// Returns whether writes that grow the state are rejected.
    pub fn has_memory_alarm(&self) -> bool {
        let bytes = self.state_bytes();
        self.capacities.iter().any(|one| one.under_pressure || bytes >= one.state_bytes_max)
    }

    /// Returns how many requests were rejected for lack of memory since this state was loaded.
    pub const fn memory_rejections(&self) -> u64 {
        self.tree.memory_rejections
    }

    /// Returns how much of the reserve for small writes during the alarm is in use.
    pub fn reserve_used_bytes(&self) -> u64 {
        self.tree.reserve.used_bytes()
    }

    /// Compacts the store, doing about `steps` units of work. Returns whether work remains. Call only between requests.
    pub fn compact(&mut self, steps: usize) -> bool {
        self.reading.is_none() && self.tree.store.compact(steps)
    }

    /// Sets the maximum state size for the request that is about to run.
    pub(super) fn set_growth_ceiling(&mut self, request: &Request<'_>) {
        let (has_alarm, limit) =
            (self.has_memory_alarm(), self.state_limit_bytes().unwrap_or(u64::MAX));
        self.tree.acls.released_bytes = 0;
        self.tree.ceiling_bytes = if has_alarm {
            self.state_bytes()
        } else {
            self.tree.reserve.cancel_loans();
            limit.saturating_add(OVERSHOOT_BYTES_MAX)
        };
        // An import copies data in bulk, which is not what the reserve is for.
        let may_borrow = has_alarm && request.op != ops::IMPORT;
        self.tree.reserve.begin_request(may_borrow.then_some(request.session), limit);
    }

    /// Returns the maximum number of sessions that the ensemble allows.
    pub fn sessions_max(&self) -> u64 {
        (self.state_limit_bytes().unwrap_or(u64::MAX) / LIMIT_BYTES_PER_SESSION).max(SESSIONS_MIN)
    }

    /// Fails if the ensemble has reached its session limit.
    pub(super) fn admit_session(&mut self) -> Result<(), ErrorCode> {
        self.tree.reject_if(self.sessions.live.len() as u64 >= self.sessions_max())
    }
}

impl Tree {
    pub(super) fn state_bytes(&self) -> u64 {
        let listed = self.ephemerals_count + self.containers.len() + self.ttls.len();
        self.store.content_bytes()
            + self.store.node_count() * ZNODE_BYTES
            + listed as u64 * LISTED_BYTES
            + self.acls.used_bytes
            + self.quotas.state_bytes
    }

    /// Fails if adding this znode would grow the state beyond the limit for the current request.
    pub(super) fn admit_znode(
        &mut self,
        path: &str,
        name: &str,
        data: Option<&[u8]>,
        meta: &Meta,
        is_sequential: bool,
    ) -> Result<(), ErrorCode> {
        let quota = if name == quota::LIMITS { quota::state_bytes(path) } else { 0 };
        let bytes = znode_bytes(name.len(), data, meta) + self.acls.bytes_if_uses(meta.acl, 0);
        let is_ephemeral = matches!(Kind::of(meta.owner), Kind::Ephemeral(_));
        let purpose = Purpose::of_znode(is_ephemeral, is_sequential, data_length(data));
        self.admit_or_borrow(path, purpose, bytes + quota)
    }

    /// Fails if changing the length of a znode's data by `growth` would grow the state beyond the limit for the
    /// current request.
    pub(super) fn admit_data(&mut self, path: &str, growth: i64) -> Result<(), ErrorCode> {
        let bytes = growth.unsigned_abs();
        if growth > 0 {
            return self.admit_or_borrow(path, Purpose::of_growth(bytes), bytes);
        }
        self.ceiling_bytes = self.ceiling_bytes.saturating_sub(self.reserve.repay(path, bytes));
        Ok(())
    }

    fn admit_or_borrow(
        &mut self,
        path: &str,
        purpose: Purpose,
        bytes: u64,
    ) -> Result<(), ErrorCode> {
        if !self.reserve.lend(path, purpose, bytes) {
            return self.admit(bytes);
        }
        self.ceiling_bytes += bytes;
        Ok(())
    }

    /// Fails if replacing a znode's data, type and ACL would grow the state beyond the limit for the current
    /// request.
    pub(super) fn admit_replacement(
        &mut self,
        id: NodeId,
        data: Option<&[u8]>,
        meta: &Meta,
    ) -> Result<(), ErrorCode> {
        let before = self.store.meta(id);
        let mut added =
            znode_bytes(0, data, meta).saturating_sub(znode_bytes(0, self.store.data(id), &before));
        if meta.acl != before.acl {
            let acl_bytes = self.acls.bytes_if_uses(meta.acl, 0);
            added += acl_bytes.saturating_sub(self.acls.bytes_if_uses(before.acl, 1));
        }
        self.admit(added)
    }

    /// Fails if adding `bytes` would grow the state beyond the limit for the current request (see
    /// `set_growth_ceiling`).
    pub(super) fn admit(&mut self, bytes: u64) -> Result<(), ErrorCode> {
        // `state_bytes` excludes the ACLs that this request has stopped using, but their memory is not freed until
        // the request ends. Add them back.
        let after = || self.state_bytes() + self.acls.released_bytes + bytes;
        self.reject_if(bytes > 0 && after() > self.ceiling_bytes)?;
        self.reserve.note_growth(bytes);
        Ok(())
    }

    fn reject_if(&mut self, is_full: bool) -> Result<(), ErrorCode> {
        self.memory_rejections += u64::from(is_full);
        if is_full { Err(REJECTED) } else { Ok(()) }
    }
}

/// Returns a znode's share of the state size, without its ACL and quota.
pub(super) fn znode_bytes(name_bytes: usize, data: Option<&[u8]>, meta: &Meta) -> u64 {
    let listed = if meta.owner == 0 { 0 } else { LISTED_BYTES };
    ZNODE_BYTES + (name_bytes + data.map_or(0, <[u8]>::len)) as u64 + listed
}
