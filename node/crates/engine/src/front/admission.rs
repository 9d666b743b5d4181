//! Decides whether the next request of a connection is accepted now or waits. Every request passes `obstacle`.
//!
//! Waiting is backpressure: the request stays in the input and the socket is not read. Small requests of connections
//! with little outstanding do not wait for other clients.
//!
//! Waiting for memory helps only while the clients that hold it make progress. So the memory of stalled clients
//! counts as free, and all waiters are accepted if no large transfer advances for `MEMORY_PROGRESS_US_MAX`. In both
//! cases `budget.rs` then closes the largest consumers.
//!
//! A few requests above `frame_bytes_max` can use up the memory for transfers, and free it only by running. So once
//! received, they go first and wait only for responses, not for each other.

use std::collections::VecDeque;

use super::Front;
use super::connections::{Connection, Pause, State};
use super::flow::{has_enough, is_busy};
use super::limits::{
    CONTENTION_US, MEMORY_PROGRESS_US_MAX, MEMORY_WAIT_PARTS, OUTPUT_BYTES_MAX, SCANNED_ZNODES_MAX,
    SHARE_OF_REQUESTS, SMALL_BYTES,
};
use super::requests::is_write;
use super::splitter::{Frame, LENGTH_BYTES};

/// What has to happen before the next request of a connection is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Earlier requests have to complete.
    Log,
    /// The client has to read its responses, or other connections have their turn.
    Feed,
    /// Transfers of other connections have to free memory.
    Memory,
}

/// The state behind admission decisions.
#[derive(Debug, Default)]
pub struct Admission {
    /// When a large transfer last advanced, or the first of the current waiters arrived.
    pub progress_us: i64,
    /// (connection, deadline) of those that wait for memory, in the order of resumption, each once.
    waiters: VecDeque<(u64, i64)>,
    /// The waiter that is being resumed although memory is short.
    exempt: Option<u64>,
    /// Only small responses are produced now. Larger ones wait for their connection's next feed.
    pub defers_large: bool,
    last_writer: i64,
    contended_until_us: i64,
}

impl Admission {
    /// Records that a write of `session` was applied, whichever member it came from.
    pub const fn note_writer(&mut self, session: i64, now_us: i64) {
        if session != 0 && session != self.last_writer {
            if self.last_writer != 0 {
                self.contended_until_us = now_us + CONTENTION_US;
            }
            self.last_writer = session;
        }
    }
}

impl Front {
    /// Returns why `frame` has to wait, if it does. A frame that arrives in parts is checked twice: before the rest is
    /// read, and when it is complete.
    pub(super) fn obstacle(&self, connection: &Connection, frame: &Frame<'_>) -> Option<Obstacle> {
        match connection.state {
            _ if connection.pause != Pause::Not => Some(Obstacle::Feed),
            _ if connection.waits_for_memory => Some(Obstacle::Memory),
            State::Handshake => None,
            State::Opening | State::Asking => Some(Obstacle::Log),
            _ if self.must_wait_for_log(connection, frame) => Some(Obstacle::Log),
            _ if self.has_worked_enough() || has_enough(connection) => Some(Obstacle::Feed),
            _ if self.must_defer(|| self.bytes_needed(connection, frame)) => Some(Obstacle::Feed),
            _ => self
                .lacks_memory(connection, self.is_oversized(frame) && frame.is_complete(), || {
                    self.bytes_needed(connection, frame)
                })
                .then_some(Obstacle::Memory),
        }
    }

    fn must_wait_for_log(&self, connection: &Connection, frame: &Frame<'_>) -> bool {
        let is_write = frame.request().is_some_and(|(op, _)| is_write(op));
        if connection.queue.is_empty() && !is_write {
            return false;
        }
        // Half as much again is reserved for connections with little outstanding.
        let share = self.config.held_bytes_max / SHARE_OF_REQUESTS;
        let is_small = connection.outstanding_bytes() + frame.length <= SMALL_BYTES;
        self.requests_bytes() >= share + if is_small { share / 2 } else { 0 }
            || is_busy(connection, &self.config)
            // In the queue it would use up the share that all writes need.
            || (!is_write && self.is_oversized(frame))
            || (is_write && self.must_delay_write(connection))
    }

    fn must_delay_write(&self, connection: &Connection) -> bool {
        // Earlier reads must not see this write. Once it is in the log, making them wait for the client costs memory.
        let reads = connection.queued_response_bytes;
        let has_large_reads = reads > SMALL_BYTES && reads > self.fair_share_bytes();
        // The log is first in, first out: whatever is in flight is ahead of every other client's next write.
        let is_contended = self.seen_us < self.admission.contended_until_us;
        has_large_reads
            || connection.scanned_znodes >= SCANNED_ZNODES_MAX
            || (is_contended && connection.write_bytes >= self.config.batch_bytes_max)
    }

    /// Returns how many bytes a connection may buffer in one step, such that all can do so at the same time.
    pub fn fair_share_bytes(&self) -> usize {
        (self.free_bytes() / 4 / self.connections.len().max(1)).clamp(SMALL_BYTES, OUTPUT_BYTES_MAX)
    }

    /// Estimates the bytes that would be in transfer for the connection if `frame` were accepted.
    fn bytes_needed(&self, connection: &Connection, frame: &Frame<'_>) -> usize {
        match frame.request() {
            _ if !frame.is_complete() => frame.length,
            Some((op, body)) if connection.queue.is_empty() && !is_write(op) => {
                connection.unsent_bytes()
                    + self.machine.estimate_response(connection.session, op, body, 0)
            }
            _ => 0,
        }
    }

    /// Returns whether a response of this size has to wait for its connection's next feed.
    pub(super) fn must_defer(&self, bytes: impl FnOnce() -> usize) -> bool {
        self.admission.defers_large && bytes() > SMALL_BYTES
    }

    const fn is_oversized(&self, frame: &Frame<'_>) -> bool {
        frame.length > self.config.frame_bytes_max
    }

    /// Returns whether a connection waits with a received request above `frame_bytes_max`.
    fn holds_oversized(&self, id: u64) -> bool {
        self.connections.get(id).is_some_and(|connection| {
            let bytes = connection.receiving_bytes;
            bytes > LENGTH_BYTES + self.config.frame_bytes_max && connection.held.len() >= bytes
        })
    }

    /// Returns whether large transfers should wait. With `ignores_requests`, only responses count as in transfer.
    pub(super) fn is_congested(&self, ignores_requests: bool) -> bool {
        let (usage, admission) = (&self.budget.usage, &self.admission);
        let in_transfer = if ignores_requests { usage.responses } else { usage.in_transfer() };
        in_transfer.saturating_sub(usage.stalled) > self.free_bytes() + usage.stalled
            && (admission.waiters.is_empty()
                || self.seen_us - admission.progress_us < MEMORY_PROGRESS_US_MAX)
    }

    fn lacks_memory(
        &self,
        connection: &Connection,
        ignores_requests: bool,
        bytes: impl FnOnce() -> usize,
    ) -> bool {
        self.is_congested(ignores_requests)
            && self.admission.exempt != Some(connection.id)
            && bytes() > SMALL_BYTES
    }

    /// Returns whether the response to the first queued request of a connection should wait for memory.
    pub(super) fn next_response_lacks_memory(&self, id: u64) -> bool {
        self.connections.get(id).is_some_and(|connection| {
            self.lacks_memory(connection, false, || {
                let next = connection.queue.front();
                next.map_or(0, |next| connection.unsent_bytes() + next.response_bytes())
            })
        })
    }

    /// Accepts no request of this connection until memory is available or its deadline has passed.
    pub(super) fn wait_for_memory(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if !core::mem::replace(&mut connection.waits_for_memory, true) {
            let wait_us = i64::from(connection.timeout_ms) * 1000 / MEMORY_WAIT_PARTS;
            if self.admission.waiters.is_empty() {
                self.admission.progress_us = self.seen_us;
            }
            let waiter = (id, self.seen_us + wait_us);
            if self.holds_oversized(id) {
                self.admission.waiters.push_front(waiter);
            } else {
                self.admission.waiters.push_back(waiter);
            }
            self.metrics.memory_waits += 1;
        }
    }

    /// Moves waiters that are past their deadline to the front, and resumes them. Called by each tick.
    pub(super) fn resume_overdue_waiters(&mut self) {
        let waiters = self.admission.waiters.make_contiguous();
        waiters.sort_by_key(|&(_, deadline_us)| deadline_us > self.seen_us);
        self.begin_turn();
        self.read_stopped_again();
    }

    /// Resumes connections that wait for memory, as far as memory and the work limit of this turn allow.
    pub fn resume_memory_waiters(&mut self) {
        for _ in 0..self.admission.waiters.len() {
            let Some(&(id, deadline_us)) = self.admission.waiters.front() else { return };
            let is_overdue = deadline_us <= self.seen_us;
            let is_due = is_overdue || !self.is_congested(self.holds_oversized(id));
            if !is_due || self.has_worked_enough() || self.is_amid_request() {
                return;
            }
            self.admission.waiters.pop_front();
            let Some(connection) = self.connections.get_mut(id) else { continue };
            connection.waits_for_memory = false;
            self.admission.exempt = self.is_congested(false).then_some(id);
            self.answer_waiting(id, self.seen_us);
            self.consume_held(id, self.seen_us);
            self.admission.exempt = None;
            self.read_again(id);
        }
    }
}
