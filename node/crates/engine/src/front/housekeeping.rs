//! What is not caused by a client: the session clock, collection, refusal of writes, snapshots.

use std::collections::BTreeMap;

use super::connections::{Answer, PendingKind, State};
use super::limits::{COLLECT_LOOKS_MAX, COLLECT_MAX, DECISIONS_BYTES_MAX};
use super::session_creators::SessionCreators;
use super::{Action, Front, Refusal};
use crate::entry::{BatchBuilder, BatchId, FORMAT, FORMAT_MAX, NoEntry, Rules, begin_entry};
use crate::error::ErrorCode;
use crate::jute::{Malformed, Writer, patch_i32};
use crate::machine::{ClusterIdentity, Damaged, NoSuccessor};
use crate::ops;

impl Front {
    /// The first entry of a new cluster.
    pub fn bootstrap_entry(
        &self,
        cluster_id: &[u8],
        secret: &[u8],
        first_session: i64,
        now_ms: i64,
    ) -> Vec<u8> {
        let mut body = Vec::with_capacity(64);
        body.put_buf(Some(cluster_id));
        body.put_buf(Some(secret));
        body.put_i64(first_session);
        let mut batch = BatchBuilder::default();
        let auth = batch.add_auth(&[], None).unwrap_or_default();
        batch.push(0, 0, 0, ops::BOOTSTRAP, auth, &body);
        let mut entry = begin_entry(now_ms, Rules::default(), batch.finished_bytes());
        batch.finish(BatchId::of_leader(self.config.origin), &mut entry);
        entry
    }

    /// Moves the session clock. On a leader, sessions past their deadline go into its next entry, as
    /// one request.
    pub fn tick(&mut self, now_us: i64) {
        self.observe(now_us);
        self.clock.advance(now_us);
        self.go_on_with_postponed(now_us);
        self.touch_waiting();
        self.watches.sweep();
        self.age_transfers();
        self.resume_overdue_waiters();
        self.machine.prune_history();
        self.end_late_handshakes();
        // While writes are refused no session may end: its client could not have kept it alive
        // through another node either, and the expiry could not be written.
        if self.refusing.is_some() || !self.machine.bootstrapped() {
            return;
        }
        // An entry has a longest size: those that are due now are found again by a later tick.
        if self.decisions.bytes() >= DECISIONS_BYTES_MAX {
            return;
        }
        // Members that do not lead do this too. Otherwise deadlines would pile up there.
        let mut expired = Vec::new();
        let Self { connections, machine, clock, .. } = self;
        let touched = |conn| connections.get(conn).map(|c| c.touched_us);
        clock.expired(touched, |session| machine.ephemerals_of(session), &mut expired);
        if expired.is_empty() || !self.leading {
            return;
        }
        let (mut body, mut count) = (Vec::with_capacity(4 + 24 * expired.len()), 0);
        body.put_i32(count);
        for session in expired {
            let Some(view) = self.machine.session(session) else { continue };
            self.touches.expiring.insert(session, view.owner);
            body.put_i64(session);
            body.put_u64(view.owner.0);
            body.put_u64(view.owner.1);
            count += 1;
        }
        patch_i32(&mut body, 0, count);
        self.decide(ops::EXPIRE_SESSIONS, &body);
    }

    fn end_late_handshakes(&mut self) {
        let now_us = self.clock.now_us();
        while let Some(&(_, id)) = self.handshakes.front().filter(|(due_us, _)| *due_us <= now_us) {
            self.handshakes.pop_front();
            if self.connections.get(id).is_some_and(|c| c.state == State::Handshake) {
                self.end(id, Action::Close, "it never asked for a session");
            }
        }
    }

    /// Puts some removable containers and outlived TTL nodes into the leader's next entry. Returns whether the
    /// round through all of them is unfinished, so that this is to be called again soon.
    pub fn collect(&mut self, wall_ms: i64) -> bool {
        if !self.leading {
            return false;
        }
        if self.collecting > 0 || self.refusing.is_some() {
            return true;
        }
        let now_ms = self.time_of_entry(wall_ms);
        let unused_ms = self.config.container_unused_ms;
        let mut looks = COLLECT_LOOKS_MAX;
        while self.collecting < COLLECT_MAX && self.decisions.bytes() < DECISIONS_BYTES_MAX {
            let next = self.machine.next_collectable(now_ms, unused_ms, &mut looks);
            let Some((path, czxid)) = next else { return looks == 0 };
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

    /// Puts a decision of the leader into its next entry. It is in no numbered batch, so a former leader never sends
    /// it again.
    pub(super) fn decide(&mut self, op: i32, body: &[u8]) {
        // No client has asked for it, so the one list of ids is empty.
        if self.decisions.is_empty() {
            self.decisions.add_auth(&[], None);
        }
        self.decisions.push(0, 0, 0, op, 0, body);
    }

    /// From now on writes are answered with SYSTEMERROR, gathered ones too; '' allows them again.
    pub fn reject_writes(&mut self, reason: &str) {
        self.begin_turn();
        self.refusing = (!reason.is_empty()).then(|| reason.into());
        if self.refusing.is_some() {
            self.refuse_gathered();
            self.read_stopped_again();
        }
    }

    /// Writes that were gathered and not taken will not reach the log. Their connections are told, each in its turn:
    /// behind writes that were taken, and before requests that waited for the refused ones.
    fn refuse_gathered(&mut self) {
        let mut refused: BTreeMap<u64, usize> = BTreeMap::new();
        self.batches.forget(&mut self.auth_sets, |conn| *refused.entry(conn).or_default() += 1);
        self.decisions = BatchBuilder::default();
        self.collecting = 0;
        for (id, count) in refused {
            self.refuse_last_writes(id, count);
            self.answer_waiting(id, self.seen_us);
        }
    }

    fn refuse_last_writes(&mut self, id: u64, count: usize) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.state == State::Opening {
            return self.end(id, Action::Close, "no sessions while writes are refused");
        }
        let writes = connection.queue.iter_mut().rev();
        for pending in writes.filter(|p| matches!(p.kind, PendingKind::Write)).take(count) {
            let mut answer = Answer::error(ErrorCode::SYSTEM_ERROR);
            if pending.op == ops::CLOSE_SESSION {
                // Nothing is taken from this connection any more, so it must not stay.
                answer.then_close = Some("its session could not be closed");
            }
            pending.kind = PendingKind::Answer(answer);
        }
    }

    /// Makes the state the beginning of another cluster. Before any client.
    pub fn fork_cluster(
        &mut self,
        cluster_id: &[u8],
        secret: &[u8],
        now_ms: i64,
    ) -> Result<(), Refusal> {
        let (Ok(cluster_id), Ok(secret)) = (cluster_id.try_into(), secret.try_into()) else {
            return Err(Refusal("a cluster has an id of 16 bytes and a secret of 32".into()));
        };
        Ok(self.machine.fork_cluster(ClusterIdentity { cluster_id, secret }, now_ms)?)
    }

    /// Index, zxid and digest of the state, as they were after the last entry that is applied whole.
    pub fn digest(&self) -> (u64, i64, u64) {
        let machine = &self.machine;
        let now = || (machine.applied_index(), machine.last_zxid(), machine.digest());
        self.digest_before.unwrap_or_else(now)
    }

    /// Freezes the state; returns its index and zxid.
    pub fn snapshot_begin(&mut self) -> Result<(u64, i64), Refusal> {
        if self.is_amid_entry() {
            let why = "an entry is applied in part: the state belongs to no index";
            return Err(Refusal(why.into()));
        }
        Ok(self.machine.snapshot_begin())
    }

    /// Appends the next piece; nothing at the end.
    pub fn snapshot_next(&mut self, bytes_max: usize, out: &mut Vec<u8>) {
        self.machine.snapshot_next(bytes_max, out);
    }

    pub fn snapshot_abort(&mut self) {
        self.machine.snapshot_abort();
    }

    /// Forgets all state. Connections cannot survive that: their watches would miss what changed.
    pub fn restore_begin(&mut self) {
        let ids: Vec<u64> = self.connections.iter().map(|connection| connection.id).collect();
        for id in ids {
            self.end(id, Action::Abort, "the node's state is being replaced");
        }
        self.clock.clear();
        self.creators = SessionCreators::default();
        (self.progress, self.digest_before) = (None, None);
        self.machine.restore_begin();
    }

    pub fn restore_chunk(&mut self, data: &[u8]) -> Result<(), Refusal> {
        self.machine.restore_chunk(data).map_err(Refusal::from)
    }

    /// After the last piece: does a part of what `restore_end` would do at once, for about so many znodes. Returns
    /// whether something is left.
    pub fn restore_step(&mut self, znodes: u32) -> Result<bool, Refusal> {
        self.machine.restore_step(znodes).map_err(Refusal::from)
    }

    /// Checks that all is there, and gives every session its full time.
    pub fn restore_end(&mut self) -> Result<(), Refusal> {
        self.machine.restore_end()?;
        for (session, view) in self.machine.sessions() {
            self.clock.restore(session, view.timeout_ms, view.former_timeout_ms);
        }
        Ok(())
    }
}

impl From<Damaged> for Refusal {
    fn from(damaged: Damaged) -> Self {
        let Damaged { offset, what } = damaged;
        Self(format!("the snapshot is damaged at byte {offset}: {what}").into())
    }
}

impl From<NoSuccessor> for Refusal {
    fn from(why: NoSuccessor) -> Self {
        match why {
            NoSuccessor::NotBegun => Self("there is no cluster in this state".into()),
            NoSuccessor::LastEpoch => Self("the highest epoch of zxids is in use".into()),
        }
    }
}

impl From<Malformed> for Refusal {
    fn from(_: Malformed) -> Self {
        Self("the payload of the log entry is malformed".into())
    }
}

impl From<NoEntry> for Refusal {
    fn from(why: NoEntry) -> Self {
        match why {
            NoEntry::Malformed => Malformed.into(),
            NoEntry::Format(format) => Self(
                format!(
                    "the log entry has format {format}, and this program reads formats {FORMAT} \
                     to {FORMAT_MAX}: start the version of RaftKeeper that wrote it"
                )
                .into(),
            ),
        }
    }
}
