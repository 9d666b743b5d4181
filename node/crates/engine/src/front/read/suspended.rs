//! Tracks *suspended* reads, which did not finish within the work limit of one engine call
//! (docs/design/limits.md#metered-work).
//!
//! A suspended read pins the version of the state that it started on, so writes can continue. Its connection is paused,
//! and each `feed` call continues the read for a bounded time. Events and later responses are held back behind it:
//!
//! ```text
//! read 1: before, response | read 2: before, response | connection.out
//!         ▲ only this can be sent
//! ```
//!
//! A connection normally has at most one suspended read. It can have several if the client has pipelined a write
//! behind them, because those reads must all start before the write is applied.

use std::collections::VecDeque;

use super::streaming::Delivery;
use super::task::Task;
use super::{Header, ReadExecutor};
use crate::error::ErrorCode;
use crate::front::connection::Connection;
use crate::front::connection::framing::XidWidth;
use crate::machine::{Machine, Turn};
use crate::store::Version;

/// One connection's reads that did not finish within a single engine call, in request order.
#[derive(Debug, Default)]
pub struct Suspended {
    reads: VecDeque<SuspendedRead>,
    bytes: usize,
    /// The memory reserved for the request and expected response of the first suspended read. Without this
    /// reservation, many large reads could start at once and together exceed the memory budget.
    reserved_bytes: usize,
    /// The units of work spent on these reads while a write was waiting for them to finish.
    overdue_steps: u64,
}

#[derive(Debug)]
pub struct SuspendedRead {
    pub(super) header: Header,
    pub(super) xid_width: XidWidth,
    pub(super) body: Box<[u8]>,
    pub(super) task: Task,
    /// The version of the state that is retained for this read, or `None` once its result is complete.
    pub(super) version: Option<Version>,
    error: ErrorCode,
    pub(super) delivery: Delivery,
    /// The output that must be sent before `response`: earlier responses and watch events. For a streamed response,
    /// it also holds the part that is ready to send.
    pub(super) before: Vec<u8>,
    pub(super) response: Vec<u8>,
}

impl SuspendedRead {
    /// Continues the read until it is finished or the work limit `turn` is reached.
    pub fn resume(&mut self, executor: &mut ReadExecutor<'_>, turn: Turn) -> Result<(), ErrorCode> {
        let Self { task, body, response, version, .. } = self;
        executor.with_context(*version, turn, response, |context| context.resume(task, body))
    }

    /// Records the outcome of `resume`, and releases the retained version of the state if the read no longer needs it.
    pub fn end_turn(&mut self, outcome: Result<(), ErrorCode>, machine: &mut Machine) {
        if let Err(error) = outcome {
            (self.error, self.task) = (error, Task::default());
            if matches!(self.delivery, Delivery::Measuring { .. }) {
                self.delivery = Delivery::Buffered;
            }
            // The read has failed, so free its partial response now. Otherwise the unused data would count against
            // the memory budget and could cause a connection to be evicted.
            self.response.truncate(self.xid_width.reply_header_bytes());
            self.response.shrink_to_fit();
        }
        if let Some(version) = self.version.take_if(|_| !self.task.is_reading()) {
            machine.unpin(version);
        }
    }

    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    pub const fn delivery(&self) -> Delivery {
        self.delivery
    }

    /// Returns the memory used by this read. Buffers are measured by length rather than capacity, because the
    /// unused part of a large buffer occupies no physical memory.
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

    /// Takes the output that is ready to send, which is everything before the first unfinished response.
    /// `out` is the connection's output buffer.
    pub fn take_sendable(&mut self, out: &mut Vec<u8>) -> Vec<u8> {
        let Some(first) = self.reads.front_mut() else { return core::mem::take(out) };
        self.bytes -= first.before.len();
        core::mem::take(&mut first.before)
    }

    /// Returns the size of the output that precedes the first suspended read's response, or `None` if no read is
    /// suspended.
    pub fn sendable_bytes(&self) -> Option<usize> {
        self.reads.front().map(|first| first.before.len())
    }

    /// Returns the index of the read that retains `version` of the state. Returns `None` if there is no such read, or
    /// if this connection's reads have already blocked writes for `steps_max` units of work.
    pub fn find_pinning(&self, version: Version, steps_max: u64) -> Option<usize> {
        self.reads
            .iter()
            .position(|read| read.version == Some(version))
            .filter(|_| self.overdue_steps < steps_max)
    }

    /// Records that these reads have blocked writes for another `steps` units of work.
    pub const fn add_overdue_steps(&mut self, steps: u64) {
        self.overdue_steps += steps;
    }

    /// Reinserts a suspended read that was taken out with `remove`.
    pub fn restore(&mut self, index: usize, read: SuspendedRead) {
        if index == 0 && read.delivery != Delivery::Buffered {
            self.reserved_bytes = 0;
        }
        self.insert(index, read);
    }

    fn insert(&mut self, index: usize, read: SuspendedRead) {
        self.bytes += read.bytes();
        self.reads.insert(index, read);
    }

    pub fn remove(&mut self, index: usize) -> Option<SuspendedRead> {
        self.reads.remove(index).inspect(|read| self.bytes -= read.bytes())
    }
}

impl Connection {
    /// Suspends a request whose partial response starts at offset `at` in the connection's output.
    pub fn suspend(
        &mut self,
        header: Header,
        body: &[u8],
        task: Task,
        at: usize,
        machine: &mut Machine,
        free_bytes: usize,
    ) {
        if self.suspended.is_empty() {
            let expected = machine.estimate_response(self.session, header.op, body, 0);
            self.suspended.reserved_bytes = body.len() + expected.min(free_bytes / 4);
        }
        let response = self.out.split_off(at);
        let mut before = core::mem::take(&mut self.out);
        before.shrink_to_fit();
        let version = task.is_reading().then(|| machine.pin(self.id));
        let read = SuspendedRead {
            header,
            xid_width: self.xid_width,
            body: body.into(),
            task,
            version,
            error: ErrorCode::OK,
            delivery: Delivery::Buffered,
            before,
            response,
        };
        self.suspended.insert(self.suspended.reads.len(), read);
    }

    /// Discards the suspended reads of a closing connection, and any output that was queued after their responses.
    pub fn cancel_suspended(&mut self, machine: &mut Machine) {
        self.out = self.suspended.take_sendable(&mut self.out);
        for read in core::mem::take(&mut self.suspended).reads {
            if let Some(version) = read.version {
                machine.unpin(version);
            }
        }
    }

    /// Completes the first suspended read, so that its response and the output that follows it can be sent. Returns the
    /// read's request header, request body and error code.
    pub fn complete_first_suspended(&mut self) -> Option<(Header, Box<[u8]>, ErrorCode)> {
        let mut read = self.suspended.remove(0)?;
        if matches!(read.delivery, Delivery::Streaming { .. }) {
            read.response.extend_from_slice(read.task.events());
        } else {
            read.task.finish(read.header.op, read.error, read.xid_width, &mut read.response, 0);
        }
        self.suspended.reserved_bytes = 0;
        let mut output = read.response;
        output.splice(..0, read.before);
        output.extend(self.suspended.take_sendable(&mut self.out));
        output.shrink_to_fit();
        if let Some(next) = self.suspended.reads.front_mut() {
            self.suspended.bytes += output.len();
            next.before = output;
        } else {
            self.out = output;
        }
        Some((read.header, read.body, read.error))
    }
}
