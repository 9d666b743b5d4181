//! Reads that did not finish in their first turn (ADR 16).
//!
//! A suspended read pins the version that it started on, so writes continue. Its connection is paused, and each feed
//! continues the read for one turn. Events and later responses are held back behind it:
//!
//! ```text
//! read 1: before, response | read 2: before, response | connection.out
//!         ▲ only this can be sent
//! ```
//!
//! A connection has more than one only if its own later write was applied before they finished.

use std::collections::VecDeque;

use super::connections::Pause;
use super::limits::{
    HISTORY_SHARE, OUTPUT_BYTES_MAX, OVERDUE_STEPS_MAX, STEPS_MAX, SUSPENDED_STEPS_MAX,
};
use super::local::Header;
use super::read_task::Task;
use super::replies::REPLY_HEADER_BYTES;
use super::streaming::Delivery;
use super::{Action, Front};
use crate::error::ErrorCode;
use crate::machine::Turn;
use crate::store::Version;

/// The suspended reads of one connection, in request order.
#[derive(Debug, Default)]
pub struct Suspended {
    reads: VecDeque<SuspendedRead>,
    bytes: usize,
    /// The expected size of the first request and its response. Charging it early makes other large reads wait,
    /// instead of all growing together until the budget is exceeded.
    reserved_bytes: usize,
    /// Steps for which writes have waited for these reads.
    overdue_steps: u64,
}

#[derive(Debug)]
pub(super) struct SuspendedRead {
    pub header: Header,
    pub body: Box<[u8]>,
    pub task: Task,
    /// `None` once the result is complete.
    pub version: Option<Version>,
    error: ErrorCode,
    pub delivery: Delivery,
    /// Output between the previous suspended response and this one, and the sendable part of a streamed response.
    pub before: Vec<u8>,
    pub response: Vec<u8>,
}

impl SuspendedRead {
    /// The spare capacity of a large buffer is not resident, so lengths are counted.
    fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.body.len()
            + self.task.memory_bytes()
            + self.before.len()
            + self.response.len()
    }
}

impl Suspended {
    pub fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.bytes.max(self.reserved_bytes)
    }

    /// Takes the output that precedes every suspended response. `out` is the connection's buffer.
    pub fn take_sendable(&mut self, out: &mut Vec<u8>) -> Vec<u8> {
        let Some(first) = self.reads.front_mut() else { return core::mem::take(out) };
        self.bytes -= first.before.len();
        core::mem::take(&mut first.before)
    }

    fn insert(&mut self, index: usize, read: SuspendedRead) {
        self.bytes += read.bytes();
        self.reads.insert(index, read);
    }

    fn remove(&mut self, index: usize) -> Option<SuspendedRead> {
        self.reads.remove(index).inspect(|read| self.bytes -= read.bytes())
    }
}

impl Front {
    /// Suspends a request whose partial response starts at `at` in the connection's output.
    pub(super) fn suspend(&mut self, id: u64, header: Header, body: &[u8], task: Task, at: usize) {
        let free_bytes = self.free_bytes();
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.suspended.is_empty() {
            let expected = self.machine.estimate_response(connection.session, header.op, body, 0);
            connection.suspended.reserved_bytes = body.len() + expected.min(free_bytes / 4);
        }
        let response = connection.out.split_off(at);
        let mut before = core::mem::take(&mut connection.out);
        before.shrink_to_fit();
        let version = task.is_reading().then(|| self.machine.pin(id));
        let read = SuspendedRead {
            header,
            body: body.into(),
            task,
            version,
            error: ErrorCode::OK,
            delivery: Delivery::Buffered,
            before,
            response,
        };
        connection.suspended.insert(connection.suspended.reads.len(), read);
        self.metrics.reads_suspended += 1;
        if connection.pause == Pause::Not {
            self.pause(id, Pause::Input);
        }
        self.settle();
    }

    /// Continues the suspended reads of a connection for one turn. Returns whether all are finished.
    pub(super) fn resume_suspended(&mut self, id: u64, now_us: i64) -> bool {
        let turn = self.read_turn().min(self.machine.turn(SUSPENDED_STEPS_MAX));
        loop {
            let Some(connection) = self.connections.get_mut(id) else { return true };
            let unsent_bytes = connection.unsent_bytes() - connection.out.len();
            let Some(first) = connection.suspended.reads.front() else {
                connection.suspended = Suspended::default();
                return true;
            };
            // The client is waiting for this node, not the reverse.
            connection.charge.stalled_periods = 0;
            if first.before.len() + unsent_bytes >= OUTPUT_BYTES_MAX || !self.advance(id, 0, turn) {
                return false;
            }
            self.complete_first(id, now_us);
        }
    }

    /// Discards the suspended reads of a closing connection, and the output behind them.
    pub(super) fn cancel_suspended(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.out = connection.suspended.take_sendable(&mut connection.out);
        for read in core::mem::take(&mut connection.suspended).reads {
            if let Some(version) = read.version {
                self.machine.unpin(version);
            }
        }
    }

    /// Keeps the saved old values within their share of memory. Returns whether writes may proceed in this turn.
    ///
    /// When the share is used up, the turn goes to the oldest read instead, so that writes do not starve it. A
    /// connection that delays writes for too long is closed, so that it does not starve them.
    pub(super) fn limit_history(&mut self) -> bool {
        let has_pruned = self.machine.prune_history();
        if self.machine.history_bytes() <= self.config.held_bytes_max / HISTORY_SHARE {
            self.overdue_steps = 0;
            return true;
        }
        let oldest = self.machine.store().oldest_pin().filter(|_| !has_pruned);
        let Some((version, id)) = oldest else { return false };
        let Some(connection) = self.connections.get(id) else { return false };
        let index =
            connection.suspended.reads.iter().position(|read| read.version == Some(version));
        // The allowance is shared, or the wait would grow with the number of connections. Once it is used up, each
        // connection still gets one turn, so that short reads survive.
        let steps_max =
            if self.overdue_steps < OVERDUE_STEPS_MAX { OVERDUE_STEPS_MAX } else { STEPS_MAX };
        if let Some(index) = index.filter(|_| connection.suspended.overdue_steps < steps_max) {
            let before = self.machine.steps();
            self.advance(id, index, self.read_turn());
            self.overdue_steps += self.machine.steps() - before;
            if let Some(connection) = self.connections.get_mut(id) {
                connection.suspended.overdue_steps += self.machine.steps() - before;
            }
        } else {
            self.metrics.reads_aborted += 1;
            self.end(
                id,
                Action::Abort,
                "its read delays writes: send smaller reads or raise client.held_bytes_max",
            );
        }
        false
    }

    /// Continues one suspended read. Returns whether it is finished.
    fn advance(&mut self, id: u64, index: usize, turn: Turn) -> bool {
        let read = self.connections.get_mut(id).and_then(|c| c.suspended.remove(index));
        let Some(mut read) = read else { return false };
        let SuspendedRead { task, body, response, version, .. } = &mut read;
        let outcome = self
            .in_scene(id, *version, turn, response, |scene| scene.resume(task, body))
            .and_then(|()| self.deliver(id, &mut read));
        if let Err(error) = outcome {
            (read.error, read.task) = (error, Task::default());
            if matches!(read.delivery, Delivery::Measuring { .. }) {
                read.delivery = Delivery::Buffered;
            }
            // The partial result must not be charged: it could get this or another connection evicted.
            read.response.truncate(REPLY_HEADER_BYTES);
            read.response.shrink_to_fit();
        }
        if let Some(version) = read.version.take_if(|_| !read.task.is_reading()) {
            self.machine.unpin(version);
        }
        let is_finished = read.task.is_finished();
        if read.delivery != Delivery::Buffered {
            self.admission.progress_us = self.seen_us;
        }
        let is_streamed = matches!(read.delivery, Delivery::Streaming { .. });
        if let Some(connection) = self.connections.get_mut(id) {
            if index == 0 && read.delivery != Delivery::Buffered {
                connection.suspended.reserved_bytes = 0;
            }
            connection.suspended.insert(index, read);
            if is_streamed {
                Self::mark_dirty(&mut self.buffers, &mut self.dirty, connection);
            }
        }
        if is_streamed && let Err(ErrorCode(code)) = outcome {
            let reason = format!("error {code} occurred after a part of the response was sent");
            self.end(id, Action::Abort, reason);
        }
        self.settle();
        is_finished
    }

    /// Makes the first suspended response sendable, with the output that follows it.
    fn complete_first(&mut self, id: u64, now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let Some(mut read) = connection.suspended.remove(0) else { return };
        if matches!(read.delivery, Delivery::Streaming { .. }) {
            read.response.extend_from_slice(read.task.events());
        } else {
            read.task.finish(read.header.op, read.error, &mut read.response, 0);
        }
        connection.suspended.reserved_bytes = 0;
        let mut output = read.response;
        output.splice(..0, read.before);
        output.extend(connection.suspended.take_sendable(&mut connection.out));
        output.shrink_to_fit();
        if let Some(next) = connection.suspended.reads.front_mut() {
            connection.suspended.bytes += output.len();
            next.before = output;
        } else {
            connection.out = output;
        }
        Self::mark_dirty(&mut self.buffers, &mut self.dirty, connection);
        self.after_response(id, read.header, read.error, now_us);
    }
}
