//! Requests that the leader issues itself: session expiries, removal of containers and TTL znodes, and updates of the
//! members' memory capacities.

use super::Proposals;
use crate::entry::BatchBuilder;
use crate::front::config::Config;
use crate::front::limits::{COLLECT_MAX, COLLECT_SCAN_MAX, DECISIONS_BYTES_MAX};
use crate::jute::Writer;
use crate::machine::Machine;
use crate::ops;

impl Proposals {
    /// Adds an internal request, such as a session expiry, to the leader's next entry. Unlike client writes, internal
    /// requests are not resent after a leader change.
    pub fn decide(&mut self, op: i32, body: &[u8]) {
        // Requests that the leader generates have no client, so they all share one empty list of identities.
        if self.decisions.is_empty() {
            self.decisions.add_auth(&[], None);
        }
        self.decisions.push(0, 0, 0, op, 0, body);
        self.expiring += usize::from(op == ops::EXPIRE_SESSIONS);
    }

    /// Scans part of the tree for empty containers and expired TTL znodes, and proposes their removal.
    /// Returns true if the scan is unfinished.
    pub fn collect(
        &mut self,
        config: &Config,
        machine: &mut Machine,
        wall_ms: i64,
        now_us: i64,
    ) -> bool {
        if !self.leading {
            return false;
        }
        if self.collecting > 0 || self.rejects_writes() {
            return true;
        }
        let time_ms = self.entry_time.now(wall_ms, machine.time_ms(), now_us);
        let unused_ms = config.container_unused_ms;
        let mut scan_budget = COLLECT_SCAN_MAX;
        while self.collecting < COLLECT_MAX && self.can_decide() {
            let next = machine.next_collectable(time_ms, unused_ms, &mut scan_budget);
            let Some((path, czxid)) = next else { return scan_budget == 0 };
            let mut body = Vec::with_capacity(path.len() + 20);
            body.put_string(&path);
            body.put_i64(czxid);
            if unused_ms != 0 {
                body.put_i64(unused_ms);
            }
            self.decide(ops::COLLECT, &body);
            self.collecting += 1;
        }
        true
    }

    /// Records that a `COLLECT` request proposed by this node was applied. Such a request removes an empty
    /// container or an expired TTL znode.
    pub const fn note_collected(&mut self) {
        self.collecting = self.collecting.saturating_sub(1);
    }

    /// Records that a round of session expiries proposed by this node was applied. Returns whether it was the last
    /// one in flight.
    pub const fn note_expired(&mut self) -> bool {
        self.expiring = self.expiring.saturating_sub(1);
        self.expiring == 0
    }

    /// Returns whether the leader can add another internal request, such as a session expiry, to its next
    /// entry. This requires that writes are being accepted and that the entry has space left.
    pub const fn can_decide(&self) -> bool {
        !self.rejects_writes() && self.decisions.bytes() < DECISIONS_BYTES_MAX
    }

    pub(super) fn discard_decisions(&mut self) {
        self.decisions = BatchBuilder::default();
        (self.collecting, self.expiring) = (0, 0);
    }
}
