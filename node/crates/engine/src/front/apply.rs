//! Applies committed entries incrementally.
//!
//! A single request can take half a second to apply, for example a 1 MB multi or closing a session with 400,000
//! ephemeral znodes. Raft must keep running meanwhile, so `apply` yields after `apply_steps_max` steps of work and is
//! called again.
//!
//! - Between requests the state is consistent, and other clients are served from it.
//! - While a request is partially applied, no client may observe the state. Connections with work to do are postponed
//!   and read barriers wait, but pings still get responses. `apply` also yields after finishing a request that spanned
//!   several calls, so that no client waits for two long requests in a row.

use core::cell::RefCell;
use std::collections::BTreeSet;

use super::activity::session_history::EndCause;
use super::auth::audit::STEPS_PER_LINE;
use super::confinement::access::may_watch;
use super::connection::State;
use super::connection::handshake::ConnectResponse;
use super::connection::output::EVENT_HEADER_BYTES;
use super::error::FatalError;
use super::limits::{
    APPLY_STEPS_MAX, EVENTS_PER_WATCHER_MIN, HISTORY_SHARE, OVERDUE_STEPS_MAX, STEPS_MAX,
    WRITE_EVENTS_MAX,
};
use super::{Action, Cause, Front};
use crate::auth::AuthId;
use crate::entry::{Batch, BatchId, Entry, Request};
use crate::jute::Malformed;
use crate::machine::{
    ApplyError, Effects, EventKind, Published, STEPS_PER_EVENT, STEPS_PER_EVENT_SENT, Turn, Verdict,
};
use crate::ops;

/// The position within a partially applied entry. The caller passes the same entry again on the next call.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// The number of batches that are fully applied.
    batches: usize,
    /// The number of applied requests in the current batch, or `None` until that batch has passed deduplication.
    requests: Option<usize>,
    /// Whether the current request has been executed and its watch events are being delivered.
    is_publishing: bool,
}

/// One step of memory compaction runs for every `ENTRY_BYTES_PER_STEP` bytes of applied log entries. This lets
/// compaction keep up with the fragmentation caused by heavy writes or log replay.
const ENTRY_BYTES_PER_STEP: usize = 4;

/// The work limit for one round of memory compaction, in steps of about 10 ns. This is about a millisecond.
const COMPACTION_STEPS_MAX: usize = 100_000;

/// The state that `Front::apply` carries from one call to the next.
pub struct ApplyState {
    /// The position in a partially applied entry.
    progress: Option<Progress>,
    /// The (index, zxid, digest) of the state before the current entry. `Front::digest` returns this value while
    /// the entry is only partially applied.
    digest_before: Option<(u64, i64, u64)>,
    /// The response and state changes produced by the request being applied. Its buffers are reused.
    effects: Effects,
    /// Connections to resume when the partially applied request is finished.
    postponed: BTreeSet<u64>,
    /// The number of work steps spent on long-running reads while they were blocking writes. Reset when writes
    /// resume.
    overdue_steps: u64,
    snapshot_backlog_bytes_max: usize,
}

impl Default for ApplyState {
    fn default() -> Self {
        Self {
            progress: None,
            digest_before: None,
            effects: Effects::default(),
            postponed: BTreeSet::new(),
            overdue_steps: 0,
            snapshot_backlog_bytes_max: usize::MAX,
        }
    }
}

impl ApplyState {
    /// Forgets a partially applied entry, because the state is about to be replaced.
    pub const fn discard_entry(&mut self) {
        (self.progress, self.digest_before) = (None, None);
    }
}

impl Front {
    /// Applies one committed entry, or as much of it as `Config::apply_steps_max` allows. An empty payload is a no-op
    /// entry.
    ///
    /// Returns whether the entry is fully applied. If not, the next call must pass the same entry.
    ///
    /// # Errors
    ///
    /// Fails if the entry is malformed, has an unsupported format or is not the next in the log. The entry may be
    /// partially applied, so the state must not be used afterwards.
    pub fn apply(&mut self, index: u64, payload: &[u8], now_us: i64) -> Result<bool, FatalError> {
        self.observe(now_us);
        self.begin_turn();
        let before = if self.is_entry_in_progress() {
            self.applying.digest_before
        } else {
            Some(self.digest())
        };
        let is_finished = if payload.is_empty() {
            self.machine.begin(index, None)?;
            true
        } else {
            self.apply_payload(index, payload, now_us)?
        };
        self.applying.digest_before = before.filter(|_| !is_finished);
        self.resume_postponed(now_us);
        self.run_passed(now_us);
        self.admit_new_sessions();
        self.resume_stopped();
        Ok(is_finished)
    }

    /// Defers a connection's work until the request that is currently being applied has finished.
    pub(super) fn postpone(&mut self, id: u64) {
        self.applying.postponed.insert(id);
    }

    /// Resumes the postponed connections, unless a request is still partially applied.
    pub(super) fn resume_postponed(&mut self, now_us: i64) {
        if self.applying.postponed.is_empty() || self.machine.is_unfinished() {
            return;
        }
        let (count, turn) =
            (self.applying.postponed.len(), self.machine.turn(APPLY_STEPS_MAX as u64));
        for id in core::mem::take(&mut self.applying.postponed) {
            // Each connection has its own work limit, but a single read can exceed it by copying a megabyte. To
            // bound the total, defer large responses once all connections together have used up `APPLY_STEPS_MAX`.
            self.budget.defer_large(self.machine.is_over(turn));
            self.turn.begin_shared(&self.machine, count);
            self.resume(id, now_us);
            self.serve_queued(id, now_us);
            self.consume_buffered(id, now_us);
            self.stop_when_full(id);
        }
        self.budget.defer_large(false);
        self.resume_stopped();
    }

    /// Returns the index of the last fully applied entry.
    pub const fn applied_index(&self) -> u64 {
        self.machine.applied_index() - self.applying.progress.is_some() as u64
    }

    /// Returns whether an entry is partially applied, in which case the state corresponds to no log index.
    pub const fn is_entry_in_progress(&self) -> bool {
        self.applying.progress.is_some()
    }

    fn apply_payload(
        &mut self,
        index: u64,
        payload: &[u8],
        now_us: i64,
    ) -> Result<bool, FatalError> {
        let entry = Entry::decode(payload)?;
        let mut progress = match self.applying.progress.take() {
            Some(progress) if index == self.machine.applied_index() => progress,
            Some(_) => {
                let expected = self.machine.applied_index();
                return Err(ApplyError::OutOfOrder { expected, got: index }.into());
            }
            None => {
                self.machine.begin(index, Some(entry.time_ms))?;
                self.machine.set_rules(entry.rules);
                Progress::default()
            }
        };
        let mut left = if self.limit_history() { self.config.apply_steps_max } else { 0 };
        for batch in entry.batches.into_iter().skip(progress.batches) {
            if !self.apply_batch(batch, &mut progress, &mut left, now_us)? {
                self.applying.progress = Some(progress);
                return Ok(false);
            }
            progress = Progress { batches: progress.batches + 1, ..Progress::default() };
        }
        self.metrics.commits += 1;
        self.compact_after_entry(payload.len());
        Ok(true)
    }

    /// Continues applying a batch. Returns whether it is finished.
    fn apply_batch(
        &mut self,
        mut batch: Batch<'_>,
        progress: &mut Progress,
        left: &mut usize,
        now_us: i64,
    ) -> Result<bool, FatalError> {
        let finished = match progress.requests {
            Some(finished) => finished,
            None => match self.machine.admit(batch.id) {
                Verdict::Apply => 0,
                verdict => {
                    self.skip(batch.id, verdict);
                    return Ok(true);
                }
            },
        };
        for _ in 0..finished {
            batch.next_request()?;
        }
        progress.requests = Some(finished);
        while let Some(request) = batch.next_request()? {
            let auth = batch.auth_lists.get(request.auth as usize).ok_or(Malformed)?;
            if *left == 0
                || self.is_blocked_by_snapshot()
                || !self.apply_request(&request, batch.id.member, auth, progress, left, now_us)?
            {
                return Ok(false);
            }
            progress.requests = progress.requests.map(|finished| finished + 1);
        }
        Ok(true)
    }

    fn apply_request(
        &mut self,
        request: &Request<'_>,
        member: u32,
        auth: &[AuthId],
        progress: &mut Progress,
        left: &mut usize,
        now_us: i64,
    ) -> Result<bool, FatalError> {
        let ours = request.origin == self.config.origin;
        let mut effects = core::mem::take(&mut self.applying.effects);
        let has_begun = self.machine.is_unfinished();
        if !has_begun && ours && request.conn != 0 && self.barriers.has_waiting() {
            self.serve_before_write(request.conn, now_us);
        }
        let (before, turn) = (self.machine.steps(), self.machine.turn(*left as u64));
        let memory_rejections = self.machine.memory_rejections();
        if !progress.is_publishing && self.machine.apply(request, auth, &mut effects, turn) {
            progress.is_publishing = true;
            self.record_session_changes(request, member, auth, &effects);
        }
        // Every member rejects the write, but only the client's member logs it. A rejected session has its own cause.
        if self.machine.memory_rejections() != memory_rejections
            && ours
            && request.op != ops::CREATE_SESSION
        {
            let limit = self.machine.state_limit_bytes().unwrap_or(0);
            self.record_rejection(request.conn, Cause::StateMemory, limit);
        }
        let is_finished = progress.is_publishing && self.publish(request, auth, &mut effects, turn);
        // Reads and writes are metered by the same step counter. Exclude the steps of this write, so that they do
        // not count against the work limit for reads.
        let used = self.machine.steps() - before;
        self.turn.exclude(used);
        if !is_finished {
            self.applying.effects = effects;
            return Ok(false);
        }
        progress.is_publishing = false;
        self.metrics.writes_too_large += u64::from(effects.too_large);
        if let Some(audit) = self.auth.audit().filter(|_| ours) {
            audit.add_outcome(request, auth, &effects);
        }
        self.budget.note_writer(request.session, now_us);
        if request.conn != 0 {
            self.proposals.note_applied();
        }
        if let Some(previous) = self.sessions.follow(auth, &effects, &self.config) {
            self.close(previous, Action::Abort, "session moved to another connection");
        }
        let mut outcome = Ok(());
        if ours && request.conn != 0 {
            outcome = self.respond_to_write(request, &effects, now_us);
        } else if ours && request.op == ops::COLLECT {
            self.proposals.note_collected();
        }
        self.end_sessions(request, &effects);
        self.sessions.start_imported(&effects, &self.machine);
        // Do not wait for the next tick, so that a mass expiry proceeds as fast as the log allows.
        if ours && request.op == ops::EXPIRE_SESSIONS && self.proposals.note_expired() {
            self.expire_sessions();
        }
        effects.clear();
        self.applying.effects = effects;
        let must_yield = has_begun || self.turn.is_exhausted(&self.machine);
        *left = if must_yield { 0 } else { left.saturating_sub(used as usize) };
        outcome.map(|()| true)
    }

    /// Delivers the watch events of a request until this call's work limit is reached. Returns whether the request is
    /// finished.
    fn publish(
        &mut self,
        request: &Request<'_>,
        auth: &[AuthId],
        effects: &mut Effects,
        turn: Turn,
    ) -> bool {
        loop {
            let event = match self.machine.next_event(effects, turn) {
                Published::Event(event) => event,
                end => return end == Published::Finished,
            };
            let path = effects.path(&event);
            let recipients = self.notify_watchers(event.kind, path, event.acl, effects.zxid);
            self.machine.meter().charge(STEPS_PER_EVENT_SENT * recipients);
            self.machine.meter().charge_copy(path.len() * recipients);
            if let Some(audit) = self.auth.audit().filter(|_| request.origin == self.config.origin)
            {
                audit.add_change(request, auth, &event, path);
                self.machine.meter().charge(STEPS_PER_LINE);
            }
        }
    }

    /// Sends an event to every connection that watches `path`, has it in its scope, and has read permission under
    /// `acl`. Returns the number of events sent.
    pub(super) fn notify_watchers(
        &mut self,
        kind: EventKind,
        path: &str,
        acl: u32,
        zxid: i64,
    ) -> usize {
        let Self { machine, connections, watches, auth, .. } = self;
        let outside = RefCell::new(Vec::new());
        let may_read = |id| {
            let connection = connections.get(id).filter(|c| c.state != State::Closed);
            let reader = connection.filter(|c| machine.can_read(acl, auth.ids(c.auth)));
            let Some(reader) = reader else { return false };
            let is_in_scope = may_watch(&reader.scope, path);
            if !is_in_scope {
                outside.borrow_mut().push(id);
            }
            is_in_scope
        };
        let work = watches.select_recipients(kind, path, may_read);
        for id in outside.into_inner() {
            work.charge_processing(path.len());
            watches.withhold(id, path, Some(kind));
        }
        // Creating the event already charged `STEPS_PER_EVENT` to the work meter. Charge only the amount by which
        // selecting the recipients exceeded that.
        machine.meter().charge((work.steps() as usize).saturating_sub(STEPS_PER_EVENT));
        if self.watches.recipients().is_empty() {
            return 0;
        }
        self.limit_fan_out(zxid);
        self.make_space_for_event(EVENT_HEADER_BYTES + path.len());
        let sent = self.watches.send(kind, path, zxid, &mut self.connections);
        if sent > 0 {
            self.metrics.sent += sent as u64;
            self.metrics.events[kind as usize - 1].add(sent as i64);
        }
        self.enforce_budget();
        sent
    }

    /// Counts a watch event toward the per-write limit, `WRITE_EVENTS_MAX`. If the limit is exceeded, closes the
    /// connections that have received many events from this write.
    fn limit_fan_out(&mut self, zxid: i64) {
        if !self.watches.count_events(zxid, self.watches.recipients().len()) {
            return;
        }
        for at in 0..self.watches.recipients().len() {
            let id = self.watches.recipients()[at];
            let Some(connection) = self.connections.get_mut(id) else { continue };
            if connection.write_events.add(zxid, 0) >= EVENTS_PER_WATCHER_MIN {
                self.metrics.connections_shed += 1;
                self.record_rejection(id, Cause::WatchEvents, WRITE_EVENTS_MAX as u64);
                self.close(id, Action::Abort, "a single write triggered too many watch events");
                self.watches.disconnect(id);
            }
        }
    }

    /// Frees enough memory to send a watch event of size `bytes` to every recipient. Call it before copying
    /// the event to their output buffers.
    fn make_space_for_event(&mut self, bytes: usize) {
        if self.watches.recipients().len().saturating_mul(bytes) <= self.admission().free_bytes() {
            return;
        }
        self.reserve_for_recipients(bytes);
        self.enforce_budget();
        self.reserve_for_recipients(0);
    }

    fn reserve_for_recipients(&mut self, bytes: usize) {
        for &id in self.watches.recipients() {
            if let Some(connection) = self.connections.get_mut(id) {
                connection.charge.reserve(bytes);
            }
        }
    }

    fn respond_to_write(
        &mut self,
        request: &Request<'_>,
        effects: &Effects,
        now_us: i64,
    ) -> Result<(), FatalError> {
        let id = request.conn;
        if self.connections.get(id).is_none_or(|c| c.state == State::Closed) {
            return Ok(());
        }
        let Some(pending) = self.connections.dequeue_write(request) else {
            return Err(FatalError(
                "applied a write that is not at the head of its connection's queue".into(),
            ));
        };
        if let Some(namespace) = &effects.over_quota {
            self.metrics.count_quota_exceeded(namespace);
            self.record_rejection(id, Cause::Quota, 0);
        }
        if effects.too_large {
            self.record_rejection(id, Cause::WriteSize, 0);
        }
        match request.op {
            // The session could not be created. A client would interpret an error response as "session expired", so
            // close the connection without responding. The client then retries.
            ops::CREATE_SESSION if effects.session_opened.is_none() => {
                self.record_rejection(id, Cause::Sessions, self.machine.sessions_max());
                self.close(
                    id,
                    Action::Close,
                    "cannot open a session: the ensemble has reached the session limit that its memory allows",
                );
            }
            ops::CREATE_SESSION | ops::ATTACH_SESSION => {
                self.open_session(id, effects, now_us);
                self.begin_lease(id, pending.start_us);
            }
            _ if effects.moved => {
                self.close(id, Action::Abort, "session moved to another connection");
            }
            _ => {
                let Some(connection) = self.connections.output(id) else { return Ok(()) };
                let at = connection.begin_reply(pending.xid, effects.zxid);
                connection.out.extend_from_slice(&effects.body);
                connection.xid_width.end_reply(&mut connection.out, at, effects.error);
            }
        }
        self.record_if_slow(id, pending.op, request.body, now_us - pending.start_us);
        self.record_response(id, pending.xid, pending.op, now_us - pending.start_us, now_us);
        if pending.op == ops::CLOSE_SESSION {
            match self.connections.get_mut(id).filter(|c| !c.suspended.is_empty()) {
                Some(connection) => {
                    // The session is closed, but some of the client's earlier reads are unfinished. Keep the
                    // connection open until their responses have been sent.
                    connection.state = State::Closing;
                    self.sessions.detach(connection);
                }
                None => self.close(id, Action::Close, ""),
            }
        }
        self.serve_queued(id, now_us);
        Ok(())
    }

    /// Completes a handshake once the request to create or attach its session has been applied.
    fn open_session(&mut self, id: u64, effects: &Effects, now_us: i64) {
        let opened = effects.session_opened.as_ref();
        let granted = opened
            .map(|o| (o.session, o.timeout_ms, o.password))
            .or_else(|| effects.attached.as_ref().map(|a| (a.session, a.timeout_ms, a.password)));
        let Some((session, timeout_ms, password)) = granted else {
            return self.reject_session(id, "session expired during the reconnect");
        };
        let response = ConnectResponse { timeout_ms, session, password, read_only: false };
        self.connections.accept(id, &response);
        self.sessions.attach(session, id);
        self.review_login(id);
        self.consume_buffered(id, now_us);
        self.stop_when_full(id);
    }

    /// Closes the connections of sessions that have ended.
    fn end_sessions(&mut self, request: &Request<'_>, effects: &Effects) {
        for &session in &effects.sessions_closed {
            if let Some(conn) = self.sessions.close(session) {
                let reason = match EndCause::of(request) {
                    EndCause::ClosedByAdmin => "session was closed by an administrator",
                    EndCause::Closed | EndCause::Expired => "session expired",
                };
                self.close(conn, Action::Close, reason);
            }
        }
        if request.op == ops::EXPIRE_SESSIONS {
            self.metrics.sessions_expired += effects.sessions_closed.len() as u64;
        }
    }

    /// Enforces the memory limit on the old znode versions that are kept for long-running reads. Returns
    /// whether writes may proceed in this call.
    ///
    /// At the limit, writes are paused and the engine works on the oldest read instead. Finishing that read frees
    /// the versions kept for it. If a connection's reads block writes for too long, the connection is closed.
    fn limit_history(&mut self) -> bool {
        let has_pruned = self.machine.prune_history();
        if self.machine.history_bytes() <= self.config.memory_bytes_max / HISTORY_SHARE {
            self.applying.overdue_steps = 0;
            return true;
        }
        let oldest = self.machine.store().oldest_pin().filter(|_| !has_pruned);
        let Some((version, id)) = oldest else { return false };
        let Some(connection) = self.connections.get(id) else { return false };

        // Writes are paused until the oldest read finishes, so limit the work spent on it. The limit per connection
        // is normally `OVERDUE_STEPS_MAX`. Once all connections together have used that many steps, it drops to
        // `STEPS_MAX`, which is still enough for a short read.
        let steps_max = if self.applying.overdue_steps < OVERDUE_STEPS_MAX {
            OVERDUE_STEPS_MAX
        } else {
            STEPS_MAX
        };
        if let Some(index) = connection.suspended.find_pinning(version, steps_max) {
            let before = self.machine.steps();
            self.advance(id, index, self.turn.remaining(&self.machine));
            self.applying.overdue_steps += self.machine.steps() - before;
            if let Some(connection) = self.connections.get_mut(id) {
                connection.suspended.add_overdue_steps(self.machine.steps() - before);
            }
        } else {
            self.metrics.reads_aborted += 1;
            self.record_rejection(id, Cause::LongRead, self.config.memory_bytes_max as u64);
            self.close(
                id,
                Action::Abort,
                "a large read blocked writes for too long; send smaller reads or raise client.memory_bytes_max",
            );
        }
        false
    }

    /// Handles a batch of writes that the state machine skipped. Duplicates are ignored. If the batch came from
    /// this node and was out of sequence or superseded, abandons all pending batches.
    fn skip(&mut self, id: BatchId, verdict: Verdict) {
        self.metrics.batches_skipped += 1;
        if !self.proposals.is_current(id, &self.config) {
            return;
        }
        match verdict {
            Verdict::Apply | Verdict::Repeated => {}
            Verdict::Gap => self.abandon_batches("an earlier batch of writes was lost"),
            Verdict::Superseded => {
                self.abandon_batches("another process is writing with the same member ID");
            }
        }
    }

    /// Compacts the tree's memory for a bounded time. Returns whether to call it again soon.
    pub fn compact(&mut self) -> bool {
        !self.machine.is_unfinished() && self.machine.compact(COMPACTION_STEPS_MAX)
    }

    fn compact_after_entry(&mut self, entry_bytes: usize) {
        self.machine.compact((entry_bytes / ENTRY_BYTES_PER_STEP).min(COMPACTION_STEPS_MAX));
    }

    /// Limits the memory for the old znode values that are saved while a snapshot is being written. Unlimited by
    /// default.
    pub const fn limit_snapshot_backlog(&mut self, bytes_max: usize) {
        self.applying.snapshot_backlog_bytes_max = bytes_max;
    }

    /// Returns whether `apply` is paused because the snapshot in progress holds too many copies of changed znodes.
    /// Applying resumes once `snapshot_next` has written out some of the copies.
    pub fn is_blocked_by_snapshot(&self) -> bool {
        self.machine.store().walk_backlog_bytes() > self.applying.snapshot_backlog_bytes_max
    }

    /// Returns the index, zxid and digest of the state as of the last fully applied entry.
    pub fn digest(&self) -> (u64, i64, u64) {
        let machine = &self.machine;
        let now = || (machine.applied_index(), machine.last_zxid(), machine.digest());
        self.applying.digest_before.unwrap_or_else(now)
    }
}
