//! The output side of a connection: serving queued requests in order, accounting for the memory of responses, and
//! closing the connection.

use std::borrow::Cow;

use super::budget::{EVICTED, EVICTED_FOR_WATCHES, SocketReport};
use super::connection::flow::is_output_full;
use super::connection::output::UNSENT_LIMIT_EXCEEDED;
use super::connection::{
    Connection, FailedPart, Pause, PendingKind, PendingRequest, State, StatusResponse,
};
use super::limits::{OUTPUT_BYTES_MAX, SUSPENDED_STEPS_MAX};
use super::opcode::is_write;
use super::read::Header;
use super::read::streaming::Delivery;
use super::read::suspended::{Suspended, SuspendedRead};
use super::read::task::{Task, is_set_watches};
use super::{Action, Cause, Front};
use crate::error::ErrorCode;
use crate::machine::{Turn, put_errors};
use crate::ops;

impl Front {
    /// Takes the pending output of a connection. Pass the buffer to `recycle` after use.
    pub fn take_output(&mut self, id: u64) -> Vec<u8> {
        self.enforce_lease(id);
        self.enforce_budget();
        let Some(connection) = self.connections.get_mut(id) else { return Vec::new() };
        let out = connection.suspended.take_sendable(&mut connection.out);
        connection.traffic.sent_bytes += out.len() as u64;
        if out.len() > self.config.unsent_bytes_max {
            self.close_for_unsent_limit(id);
            return Vec::new();
        }
        if !out.is_empty() {
            self.metrics.bytes_sent += out.len() as u64;
            self.metrics.written_bytes.add(out.len() as i64);
        }
        out
    }

    /// Takes the pending output of the next connection that has any.
    pub fn take_reply(&mut self) -> Option<(u64, Vec<u8>)> {
        while let Some(id) = self.connections.next_dirty() {
            // Skip a connection whose output is empty. The caller of `feed` may already have collected its
            // responses.
            let out = self.take_output(id);
            if !out.is_empty() {
                return Some((id, out));
            }
        }
        None
    }

    /// Takes back an output buffer for reuse.
    pub fn recycle(&mut self, buffer: Vec<u8>) {
        self.connections.recycle(buffer);
    }

    /// Returns whether `take_reply` may have output.
    pub fn wants_replies(&self) -> bool {
        self.connections.has_dirty()
    }

    /// Returns whether `take_actions` has any socket operations to return.
    pub fn wants_actions(&self) -> bool {
        self.connections.has_actions()
    }

    /// Takes the pending socket operations, in order. The caller must write pending output before performing them.
    pub fn take_actions(&mut self) -> Vec<(u64, Action, Cow<'static, str>)> {
        self.connections.take_actions()
    }

    /// Serves a connection's queued requests in order. Stops at the first request that is waiting for a commit, a
    /// read barrier or the Python server.
    ///
    /// Also stops when the output buffer is full or the work limit is reached, unless a write is queued. The
    /// requests ahead of a write must be served before that write is applied.
    pub(super) fn serve_queued(&mut self, id: u64, now_us: i64) {
        if self.machine.is_unfinished() {
            return self.postpone(id);
        }
        self.serve_queued_now(id, now_us);
    }

    fn serve_queued_now(&mut self, id: u64, now_us: i64) {
        let mut may_pause = None;
        loop {
            let must_yield = self.turn.is_exhausted(&self.machine);
            let lacks_memory = self.admission().next_response_lacks_memory(id);
            let Some(connection) = self.connections.get(id) else { return };
            if connection.pause == Pause::Responses {
                return;
            }
            match connection.queue.front() {
                None => return self.close_if_drained(id),
                Some(PendingRequest { kind: PendingKind::Write | PendingKind::Driver, .. }) => {
                    return;
                }
                Some(PendingRequest { kind: PendingKind::Barrier(token, _), .. })
                    if !self.barriers.has_passed(*token) =>
                {
                    return;
                }
                Some(_) => {}
            }
            let bytes = || connection.queue.front().map_or(0, PendingRequest::response_bytes);
            let must_yield = must_yield || self.admission().must_defer(bytes);
            if (must_yield || is_output_full(connection) || !connection.suspended.is_empty())
                && *may_pause.get_or_insert_with(|| !connection.has_writes())
            {
                return self.connections.pause(id, Pause::Responses);
            }
            if lacks_memory && *may_pause.get_or_insert_with(|| !connection.has_writes()) {
                return self.wait_for_memory(id);
            }
            if let Some(pending) = self.connections.dequeue(id) {
                self.serve(id, &pending, now_us);
            }
        }
    }

    /// Serves the requests queued ahead of a write that is about to be applied.
    pub(super) fn serve_before_write(&mut self, id: u64, now_us: i64) {
        while let Some(connection) = self.connections.get_mut(id) {
            if connection
                .queue
                .front()
                .is_none_or(|first| matches!(first.kind, PendingKind::Write | PendingKind::Driver))
            {
                return;
            }
            if let Some(pending) = self.connections.dequeue(id) {
                self.serve(id, &pending, now_us);
            }
        }
    }

    /// Serves the requests whose read barriers have completed.
    pub(super) fn run_passed(&mut self, now_us: i64) {
        if self.barriers.has_waiting() && !self.machine.is_unfinished() {
            self.barriers.settle(self.applied_index());
            while let Some(id) = self.barriers.next_passed() {
                self.serve_queued(id, now_us);
            }
        }
    }

    /// Serves a request that has reached the head of its queue.
    pub(super) fn serve(&mut self, id: u64, pending: &PendingRequest, now_us: i64) {
        match &pending.kind {
            PendingKind::Write | PendingKind::Driver => return,
            PendingKind::Barrier(_, local) if pending.op == ops::ATTACH_SESSION => {
                return self.resolve_client_ahead(id, &local.body, now_us);
            }
            PendingKind::Local(local) | PendingKind::Barrier(_, local) => {
                let PendingRequest { xid, op, start_us, .. } = *pending;
                return self.run_local(id, Header { xid, op, start_us }, &local.body, now_us);
            }
            PendingKind::Token(token) => {
                self.connections.write_sasl_response(id, pending.xid, token);
                if token.error != ErrorCode::OK {
                    self.close(id, Action::Close, "SASL authentication failed");
                }
            }
            PendingKind::StatusResponse(response) => self.write_status(id, pending.xid, *response),
        }
        self.record_response(id, pending.xid, pending.op, now_us - pending.start_us, now_us);
    }

    /// Writes a response that has only an error code.
    fn write_status(&mut self, id: u64, xid: i64, response: StatusResponse) {
        let zxid = if response.without_zxid { 0 } else { self.machine.last_zxid() };
        if let Some(connection) = self.connections.open_output(id) {
            let at = connection.begin_reply(xid, zxid);
            let mut error = response.error;
            if let Some(FailedPart { index, count }) = response.failed_part {
                put_errors(index as usize, error, count as usize, &mut connection.out);
                error = ErrorCode::OK;
            }
            connection.xid_width.end_reply(&mut connection.out, at, error);
        }
        if let Some(reason) = response.then_close {
            self.close(id, Action::Close, reason);
        }
    }

    /// Starts serving a read or watch operation. Responds if it finishes within the work limit of this call, and
    /// suspends it otherwise.
    pub(super) fn run_local(&mut self, id: u64, header: Header, body: &[u8], now_us: i64) {
        if is_set_watches(header.op) {
            self.hold_zxid_for_restored(id, body);
        }
        let mut turn = self.turn.remaining(&self.machine);
        let Some(connection) = self.connections.open_output(id) else { return };
        if is_output_full(connection) || !connection.suspended.is_empty() {
            // The read has to wait for earlier output, so start it without doing any work. Starting it pins the
            // current version of the tree, which hides later writes from the read.
            turn = self.machine.turn(0);
        }
        let xid_width = connection.xid_width;
        let at = connection.begin_reply(header.xid, self.machine.visible_zxid());
        let Some(mut executor) = self.read_executor(id) else { return };
        let mut task = Task::default();
        let outcome = executor.start(header.op, body, &mut task, turn);
        if outcome.is_ok() && !task.is_finished() {
            return self.suspend(id, header, body, task, at);
        }
        let error = outcome.err().unwrap_or(ErrorCode::OK);
        task.finish(header.op, error, xid_width, &mut executor.connection.out, at);
        self.after_response(id, header, body, error, now_us);
    }

    fn suspend(&mut self, id: u64, header: Header, body: &[u8], task: Task, at: usize) {
        let free_bytes = self.admission().free_bytes();
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.suspend(header, body, task, at, &mut self.machine, free_bytes);
        self.metrics.reads_suspended += 1;
        if connection.pause == Pause::None {
            self.connections.pause(id, Pause::Input);
        }
        self.enforce_budget();
    }

    /// Continues the suspended reads of a connection until the work limit is reached. Returns whether all are finished.
    pub(super) fn resume_suspended(&mut self, id: u64, now_us: i64) -> bool {
        let turn = self.turn.remaining(&self.machine).min(self.machine.turn(SUSPENDED_STEPS_MAX));
        loop {
            let Some(connection) = self.connections.get_mut(id) else { return true };
            let unsent_bytes = connection.unsent_bytes() - connection.out.len();
            let Some(sendable_bytes) = connection.suspended.sendable_bytes() else {
                connection.suspended = Suspended::default();
                return true;
            };
            // The client is waiting for this node to finish a read. Reset the connection's stall counter, so that
            // the client is not mistaken for a slow reader.
            connection.charge.clear_stall();
            if sendable_bytes + unsent_bytes >= OUTPUT_BYTES_MAX || !self.advance(id, 0, turn) {
                return false;
            }
            if let Some((header, body, error)) =
                self.connections.get_mut(id).and_then(Connection::complete_first_suspended)
            {
                self.connections.output(id);
                self.after_response(id, header, &body, error, now_us);
            }
        }
    }

    /// Continues one suspended read. Returns whether it is finished.
    pub(super) fn advance(&mut self, id: u64, index: usize, turn: Turn) -> bool {
        let read = self.connections.get_mut(id).and_then(|c| c.suspended.remove(index));
        let Some(mut read) = read else { return false };
        let outcome = self.run_suspended(id, &mut read, turn);
        read.end_turn(outcome, &mut self.machine);
        let is_finished = read.is_finished();
        if read.delivery() != Delivery::Buffered {
            self.budget.note_progress(self.turn.now_us());
        }
        let is_streamed = matches!(read.delivery(), Delivery::Streaming { .. });
        let connection =
            if is_streamed { self.connections.output(id) } else { self.connections.get_mut(id) };
        if let Some(connection) = connection {
            connection.suspended.restore(index, read);
        }
        if is_streamed && let Err(ErrorCode(code)) = outcome {
            let reason =
                format!("read failed with error {code} after part of the response was sent");
            self.close(id, Action::Abort, reason);
        }
        self.enforce_budget();
        is_finished
    }

    fn run_suspended(
        &mut self,
        id: u64,
        read: &mut SuspendedRead,
        turn: Turn,
    ) -> Result<(), ErrorCode> {
        read.resume(&mut self.read_executor(id).ok_or(ErrorCode::SYSTEM_ERROR)?, turn)?;
        let is_congested = self.admission().is_congested(false);
        self.read_executor(id).ok_or(ErrorCode::SYSTEM_ERROR)?.deliver(read, is_congested)
    }

    /// Updates the metrics for a completed response, and closes the connection if it has hit a limit.
    fn after_response(
        &mut self,
        id: u64,
        header: Header,
        body: &[u8],
        error: ErrorCode,
        now_us: i64,
    ) {
        self.record_if_slow(id, header.op, body, now_us - header.start_us);
        if self.connections.get(id).is_some_and(|c| c.out.len() > self.config.unsent_bytes_max) {
            self.close_for_unsent_limit(id);
        } else if error == ErrorCode::THROTTLED_OP && is_set_watches(header.op) {
            // There was not enough memory to restore the client's watches. Clients ignore an error response to
            // setWatches and would wait forever for events, so close the connection instead.
            self.close(
                id,
                Action::Abort,
                "not enough memory to restore watches: raise client.memory_bytes_max",
            );
        }
        self.record_response(id, header.xid, header.op, now_us - header.start_us, now_us);
    }

    fn close_for_unsent_limit(&mut self, id: u64) {
        self.record_rejection(id, Cause::UnsentResponses, self.config.unsent_bytes_max as u64);
        self.close(id, Action::Abort, UNSENT_LIMIT_EXCEEDED);
    }

    /// Records a response in the metrics and counts it against the memory budget. If the budget is then exceeded, this
    /// or any other connection may be closed.
    pub(super) fn record_response(
        &mut self,
        id: u64,
        xid: i64,
        op: i32,
        latency_us: i64,
        now_us: i64,
    ) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let Connection { metrics: own, .. } = connection;
        // Clamp the latency at 0. It can be negative, because the two timestamps are taken by different
        // threads.
        let latency_us = latency_us.max(0);
        own.sent += 1;
        own.last_op = op;
        own.last_response_us = now_us;
        own.last_zxid = self.machine.last_zxid();
        own.latency.add(latency_us);
        if xid >= 0 {
            own.last_cxid = xid;
        }
        let all = &mut self.metrics;
        all.sent += 1;
        all.all.add(latency_us);
        if is_write(op) {
            all.writes.add(latency_us);
        } else {
            all.reads.add(latency_us);
        }
        self.enforce_budget();
    }

    /// Starts the calls that `set_immediate_latency` will measure. Earlier latencies of 0, such as those of throttled
    /// requests that a tick has served, stay as they are: they may have been reported, and a count must never fall.
    pub fn begin_immediate_latency(&mut self) {
        self.set_immediate_latency(0);
    }

    /// Sets the latency of the requests that were received and completed in the same call, as most reads are. The
    /// engine has no clock, so it records them with a latency of 0 until the caller has measured it.
    pub fn set_immediate_latency(&mut self, latency_us: i64) {
        let metrics = &mut self.metrics;
        for latencies in [&mut metrics.reads, &mut metrics.writes] {
            let replaced = latencies.replace_zeros(latency_us);
            metrics.all.replace_zeros(replaced, latency_us);
        }
    }

    /// Counts `bytes` of output against the memory budget until `report_socket` confirms that the I/O thread has
    /// received them. Call this after `take_output` or `take_reply`.
    pub fn charge_in_transit(&mut self, id: u64, bytes: usize) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.charge.add_in_transit(bytes);
        }
    }

    /// Counts the buffers that an I/O thread holds for a connection against the memory budget. May close connections.
    ///
    /// Reports must arrive in order. Call `resume_memory_waiters` after each batch of reports.
    pub fn report_socket(&mut self, id: u64, report: SocketReport, now_us: i64) {
        self.observe(now_us);
        self.begin_turn();
        let Some(Connection { charge, .. }) = self.connections.get_mut(id) else { return };
        charge.record(report);
        self.enforce_budget();
    }

    /// Updates the memory usage of all changed connections, and closes the largest consumers while the budget is
    /// exceeded.
    pub(super) fn enforce_budget(&mut self) {
        while let Some(id) = self.watches.next_evicted() {
            self.evict(id, Cause::Watches, EVICTED_FOR_WATCHES);
        }
        self.measure_changed();
        while self.admission().used_bytes() > self.config.memory_bytes_max
            && let Some(id) = self.budget.largest_consumer()
        {
            self.evict(id, Cause::ClientMemory, EVICTED);
            self.measure_changed();
        }
    }

    fn evict(&mut self, id: u64, cause: Cause, reason: &'static str) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if !connection.charge.release() {
            return;
        }
        self.metrics.connections_shed += 1;
        self.record_rejection(id, cause, self.config.memory_bytes_max as u64);
        self.connections.abort_if_closed(id, reason);
        self.close(id, Action::Abort, reason);
    }

    pub(super) fn measure_changed(&mut self) {
        self.budget.measure_changed(&mut self.connections, self.auth.sets(), self.turn.now_us());
    }

    /// Closes a connection in state `Closing` once all of its responses have been produced.
    fn close_if_drained(&mut self, id: u64) {
        let Some(connection) = self.connections.get(id) else { return };
        if connection.state == State::Closing && connection.suspended.is_empty() {
            let has_closed_session = self.machine.session(connection.session).is_none();
            self.close(
                id,
                Action::Close,
                if has_closed_session { "" } else { self.connections.closing_reason() },
            );
        }
    }

    /// Asks the I/O thread to close a connection, and stops producing output for it.
    pub(super) fn close(&mut self, id: u64, action: Action, reason: impl Into<Cow<'static, str>>) {
        let reason = reason.into();
        self.record_disconnect(id, reason.clone());
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.cancel_suspended(&mut self.machine);
        if self.connections.close(id, action, reason) {
            self.auth.abort_sasl(id);
            self.metrics.connections_dropped += u64::from(action == Action::Abort);
        }
    }
}
