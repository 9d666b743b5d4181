//! Committed entries are applied here, a turn's worth at a time.
//!
//! One client can ask for work of half a second: a multi of a megabyte, or the end of a session with 400,000 ephemeral
//! znodes. Consensus must go on meanwhile, so `apply` stops after `apply_steps_max` and is called again.
//!
//! - Between two requests the state is whole, and other clients are served from it.
//! - In the middle of a request nobody may see the state. Until it is finished, connections that have something to ask
//!   or to be answered are postponed, and barriers wait. Pings are answered. A turn ends with such a request, so
//!   that no client waits for two of them.

use super::audit::STEPS_PER_LINE;
use super::limits::APPLY_STEPS_MAX;
use super::{Front, Refusal};
use crate::auth::AuthId;
use crate::entry::{Batch, Entry, Request};
use crate::jute::Malformed;
use crate::machine::{CannotApply, Effects, Published, STEPS_PER_EVENT_SENT, Turn, Verdict};
use crate::ops;

/// How far the entry under way is applied. The entry itself comes again with the next call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// Batches that are finished.
    batches: usize,
    /// Requests that are finished of the next batch; `None` until that batch is admitted.
    requests: Option<usize>,
    /// The result of the next request is decided, and its events are being published.
    is_publishing: bool,
}

impl Front {
    /// Applies one committed entry. An empty payload is an entry without requests.
    ///
    /// Returns whether the entry is finished. If it is not, call this again with the same entry, and with no other.
    /// After an error the state must not be used any more: part of the entry may be applied.
    pub fn apply(&mut self, index: u64, payload: &[u8], now_us: i64) -> Result<bool, Refusal> {
        self.observe(now_us);
        self.begin_turn();
        let before = if self.is_amid_entry() { self.digest_before } else { Some(self.digest()) };
        let is_finished = if payload.is_empty() {
            self.begin(index, None)?;
            true
        } else {
            self.apply_payload(index, payload, now_us)?
        };
        self.digest_before = before.filter(|_| !is_finished);
        self.go_on_with_postponed(now_us);
        self.run_passed(now_us);
        self.read_stopped_again();
        Ok(is_finished)
    }

    /// Notes a connection that has something to do once the request under way is finished.
    pub(super) fn postpone(&mut self, id: u64) {
        self.postponed.insert(id);
    }

    /// Does what was postponed, unless a request is still under way.
    pub(super) fn go_on_with_postponed(&mut self, now_us: i64) {
        if self.postponed.is_empty() || self.is_amid_request() {
            return;
        }
        let (count, turn) = (self.postponed.len(), self.machine.turn(APPLY_STEPS_MAX as u64));
        for id in core::mem::take(&mut self.postponed) {
            // One step can copy a megabyte, so small shares alone do not bound the sum.
            self.admission.defers_large = self.machine.is_over(turn);
            self.begin_shared_turn(count);
            self.resume(id, now_us);
            self.answer_waiting(id, now_us);
            self.consume_held(id, now_us);
        }
        self.admission.defers_large = false;
        self.read_stopped_again();
    }

    /// The last entry that is applied whole.
    pub const fn applied_index(&self) -> u64 {
        self.machine.applied_index() - self.progress.is_some() as u64
    }

    /// An entry is applied in part. Its state belongs to no index.
    pub const fn is_amid_entry(&self) -> bool {
        self.progress.is_some()
    }

    /// A request is carried out in part. No client may see the state.
    pub(super) const fn is_amid_request(&self) -> bool {
        self.machine.is_unfinished()
    }

    fn apply_payload(&mut self, index: u64, payload: &[u8], now_us: i64) -> Result<bool, Refusal> {
        let entry = Entry::decode(payload)?;
        let mut progress = match self.progress.take() {
            Some(progress) if index == self.machine.applied_index() => progress,
            Some(_) => {
                let expected = self.machine.applied_index();
                return Err(CannotApply::NotNext { expected, got: index }.into());
            }
            None => {
                self.begin(index, Some(entry.time_ms))?;
                self.machine.follow(entry.rules);
                Progress::default()
            }
        };
        let mut left = if self.limit_history() { self.config.apply_steps_max } else { 0 };
        for batch in entry.batches.into_iter().skip(progress.batches) {
            if !self.apply_batch(batch, &mut progress, &mut left, now_us)? {
                self.progress = Some(progress);
                return Ok(false);
            }
            progress = Progress { batches: progress.batches + 1, ..Progress::default() };
        }
        self.metrics.commits += 1;
        self.compact_after_entry(payload.len());
        Ok(true)
    }

    fn begin(&mut self, index: u64, time_ms: Option<i64>) -> Result<(), Refusal> {
        Ok(self.machine.begin(index, time_ms)?)
    }

    /// Returns whether the batch is finished, as do the others below for what they apply.
    fn apply_batch(
        &mut self,
        mut batch: Batch<'_>,
        progress: &mut Progress,
        left: &mut usize,
        now_us: i64,
    ) -> Result<bool, Refusal> {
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
                || !self.apply_request(&request, auth, progress, left, now_us)?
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
        auth: &[AuthId],
        progress: &mut Progress,
        left: &mut usize,
        now_us: i64,
    ) -> Result<bool, Refusal> {
        let ours = request.origin == self.config.origin;
        let mut effects = core::mem::take(&mut self.effects);
        let has_begun = self.machine.is_unfinished();
        if !has_begun && ours && request.conn != 0 && self.barriers.has_waiting() {
            self.answer_ahead(request.conn, now_us);
        }
        let (before, turn) = (self.machine.steps(), self.machine.turn(*left as u64));
        progress.is_publishing =
            progress.is_publishing || self.machine.apply(request, auth, &mut effects, turn);
        let is_finished = progress.is_publishing && self.publish(request, auth, &mut effects, turn);
        // Reads have their own allowance in this turn.
        let used = self.machine.steps() - before;
        self.steps_before = self.steps_before.wrapping_add(used);
        if !is_finished {
            self.effects = effects;
            return Ok(false);
        }
        progress.is_publishing = false;
        self.metrics.writes_too_large += u64::from(effects.too_large);
        if let Some(audit) = self.audit.as_mut().filter(|_| ours) {
            audit.add_outcome(request, auth, &effects);
        }
        self.admission.note_writer(request.session, now_us);
        self.follow_sessions(&effects);
        self.count_sessions(auth, &effects);
        let mut outcome = Ok(());
        if ours && request.conn != 0 {
            outcome = self.answer_write(request, &effects, now_us);
        } else if ours && request.op == ops::COLLECT {
            self.collecting = self.collecting.saturating_sub(1);
        }
        self.end_sessions(request, &effects);
        effects.clear();
        self.effects = effects;
        let must_yield = has_begun || self.has_worked_enough();
        *left = if must_yield { 0 } else { left.saturating_sub(used as usize) };
        outcome.map(|()| true)
    }

    /// Delivers the events of a request until the turn is over. Returns whether the request is finished.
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
            let reached = self.tell_watchers(event.kind, path, event.acl, effects.zxid);
            self.machine.meter().charge(STEPS_PER_EVENT_SENT * reached);
            self.machine.meter().charge_copy(path.len() * reached);
            if let Some(audit) =
                self.audit.as_mut().filter(|_| request.origin == self.config.origin)
            {
                audit.add_change(request, auth, &event, path);
                self.machine.meter().charge(STEPS_PER_LINE);
            }
        }
    }
}

impl From<CannotApply> for Refusal {
    fn from(why: CannotApply) -> Self {
        Self(why.to_string().into())
    }
}
