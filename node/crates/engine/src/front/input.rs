//! The input side of a connection: accepting it, splitting its bytes into frames, and backpressure.

use std::borrow::Cow;

use super::activity::traffic::Traffic;
use super::auth::certificate::ClientCertificate;
use super::auth::own_ids;
use super::budget::admission::WaitReason;
use super::connection::flow::can_resume_input;
use super::connection::framing::{BadLength, Frame, LENGTH_BYTES};
use super::connection::handshake::uncounted_bytes;
use super::connection::{Pause, State};
use super::limits::{STOPPED_CHECKED_MAX, THROTTLED_BYTES_MAX};
use super::session::abandoned::Resumption;
use super::{Action, Cause, Front};
use crate::ops;

impl Front {
    /// Registers a new connection from `address`, and returns its ID.
    pub fn connect(&mut self, address: &str, now_us: i64) -> u64 {
        let auth = self.auth.connect(address, &self.config);
        let touched_us = self.sessions.clock_us();
        let connection = self.connections.insert(address, auth, touched_us);
        connection.scope = self.auth.scope_of(connection, &self.config);
        connection.metrics.established_us = now_us;
        connection.traffic = Traffic::new(now_us);
        let id = connection.id;
        let address = self.config.hash_address(address);
        self.budget.connect(id, address);
        self.watches.connect(id, address);
        self.metrics.connections_accepted += 1;
        id
    }

    /// Gives a connection the identity of its verified certificate. Call it once, right after `connect`.
    pub fn set_certificate(&mut self, id: u64, certificate: &ClientCertificate) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if !self.auth.add_certificate(connection, certificate, &self.config) {
            self.close(
                id,
                Action::Close,
                "the client certificate's subject exceeds the size limit for identities",
            );
        }
    }

    /// Restricts a connection to resuming an existing session. Call it right after `connect`.
    pub fn require_reconnect(&mut self, id: u64) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.must_reconnect = true;
        }
    }

    /// Records that the client has already closed its end of the socket. Call it right after `connect`.
    pub fn note_eof(&mut self, id: u64) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.has_eof = true;
        }
    }

    /// Processes bytes read from a socket. Any immediate responses are then available from `take_output`.
    ///
    /// If the responses are large or slow to produce, the remaining input is deferred and one `Action::StopReading`
    /// is emitted. The caller must then call `feed` again, with or without new data. Input that is blocked by too
    /// many outstanding requests needs no such call, and resumes when those requests complete.
    pub fn feed(&mut self, id: u64, data: &[u8], now_us: i64) {
        self.feed_shared(id, data, now_us, 1);
    }

    /// Processes input like `feed`, but with the usual work limit divided by `sharers`, so that several
    /// connections can share it.
    pub fn feed_shared(&mut self, id: u64, data: &[u8], now_us: i64, sharers: usize) {
        self.observe(now_us);
        self.turn.begin_shared(&self.machine, sharers.max(1));
        // Extend the session even if `data` is empty. The caller passes empty data after the client has read its
        // responses, which also shows that the client is alive.
        if data.is_empty() {
            self.touch_waiting(id);
        } else {
            self.touch(id);
        }
        self.enforce_lease(id);
        let must_wait = self.machine.is_unfinished();
        let Some(mut connection) = self.connections.get_mut(id) else { return };
        self.metrics.bytes_received += data.len() as u64;
        connection.traffic.receive(data.len(), now_us);
        if connection.state == State::Closed {
            return;
        }
        if must_wait {
            if self.respond_to_ping(id, data, now_us) {
                return;
            }
            return self.postpone_input(id, data);
        }
        // Writing a response normally sets `dirty` and adds the connection to the list of those with pending
        // output. The caller of `feed` collects the output directly, so set `dirty` in advance to keep the
        // connection off that list.
        let was_dirty = core::mem::replace(&mut connection.dirty, true);
        if connection.pause != Pause::None {
            self.resume(id, now_us);
            let Some(again) = self.connections.get_mut(id) else { return };
            connection = again;
        }
        if connection.input.is_empty() {
            self.consume(id, Cow::Borrowed(data), now_us);
        } else if connection.is_throttled {
            self.buffer_throttled(id, data);
        } else {
            connection.buffer_input(data);
            self.consume_buffered(id, now_us);
        }
        let Some(connection) = self.connections.set_dirty(id, was_dirty) else { return };
        if connection.stopped {
            self.resume_reading(id);
        } else {
            self.stop_when_full(id);
        }
        self.resume_memory_waiters();
    }

    /// Responds immediately if `data` is exactly one ping and no earlier request is pending. Returns whether a
    /// response was written. A ping reads no state, so this is safe even while a write is partially applied.
    fn respond_to_ping(&mut self, id: u64, data: &[u8], now_us: i64) -> bool {
        let next = self.connections.get(id).filter(|c| {
            c.state == State::Open && !c.stopped && c.queue.is_empty() && c.input.is_empty()
        });
        let frame = next.and_then(|c| Frame::peek(data, data.len(), c.xid_width, 0).ok()?);
        let ping = frame.filter(|frame| {
            LENGTH_BYTES + frame.length == data.len() && frame.request() == Some((ops::PING, &[]))
        });
        ping.inspect(|frame| self.on_frame(id, frame, now_us)).is_some()
    }

    /// Buffers input until the partially applied request is finished.
    fn postpone_input(&mut self, id: u64, data: &[u8]) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.buffer_input(data);
        connection.is_blocked = !connection.input.is_empty();
        if !connection.stopped {
            self.connections.stop(id);
        }
        self.postpone(id);
        self.enforce_budget();
    }

    /// Buffers input behind a throttled request, or closes the connection if too much is waiting.
    #[cold]
    fn buffer_throttled(&mut self, id: u64, data: &[u8]) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.input.len() + data.len() > connection.receiving_bytes + THROTTLED_BYTES_MAX {
            self.metrics.connections_shed += 1;
            self.record_rejection(id, Cause::Throttle, THROTTLED_BYTES_MAX as u64);
            let reason = format!(
                "the client is throttled, and its waiting requests exceed {THROTTLED_BYTES_MAX} bytes"
            );
            return self.close(id, Action::Close, reason);
        }
        connection.buffer_input(data);
        self.enforce_budget();
    }

    /// Retries the requests that throttles have delayed.
    pub(super) fn resume_throttled(&mut self, now_us: i64) {
        for id in self.throttles.take_delayed() {
            if self.machine.is_unfinished() {
                self.postpone(id);
            } else {
                self.consume_buffered(id, now_us);
                self.stop_when_full(id);
            }
        }
    }

    /// Processes a connection's buffered input.
    pub(super) fn consume_buffered(&mut self, id: u64, now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.input.is_empty() || connection.input.len() < connection.receiving_bytes {
            connection.is_blocked = false;
            return;
        }
        connection.receiving_bytes = 0;
        let input = core::mem::take(&mut connection.input);
        self.consume(id, Cow::Owned(input), now_us);
    }

    /// Handles the frames in `input` until one is incomplete or has to wait, and buffers the rest.
    fn consume(&mut self, id: u64, input: Cow<'_, [u8]>, now_us: i64) {
        let mut rest = &*input;
        let (wait_reason, receiving_bytes) = loop {
            let connection = self.connections.get(id).filter(|c| takes_input(c.state));
            let Some(connection) = connection else {
                rest = &[];
                break (None, 0);
            };
            let uncounted =
                if connection.state == State::Handshake { uncounted_bytes(rest) } else { 0 };
            let peek = |max| Frame::peek(rest, max, connection.xid_width, uncounted);
            let mut max = self.config.frame_bytes_max;
            // A superuser must be able to import whatever a ClickHouse client could write.
            if connection.is_clickhouse_client || (peek(max).is_err() && self.is_superuser(id)) {
                max = self.config.large_request_bytes_max();
            }
            let frame = match peek(max) {
                Ok(Some(frame)) => frame,
                Ok(None) => break (None, 0),
                Err(BadLength(length)) => {
                    self.reject_frame(id, length, max);
                    continue;
                }
            };
            if let Some(wait_reason) = self.admission().wait_reason(connection, &frame) {
                // A complete frame that has to wait still occupies memory, so keep it counted against the budget.
                // Otherwise that memory would appear free, and more frames would be admitted.
                let bytes = if frame.is_complete() { LENGTH_BYTES + frame.length } else { 0 };
                break (Some(wait_reason), bytes);
            }
            if !frame.is_complete() {
                // Reserve memory for the declared frame length only if the client has a session, so that an
                // unauthenticated connection cannot exhaust the budget.
                let has_session = connection.state != State::Handshake;
                break (None, if has_session { LENGTH_BYTES + frame.length } else { 0 });
            }
            if !self.throttles.is_empty() && !self.passes_throttles(id, &frame, now_us) {
                break (Some(WaitReason::Throttle), LENGTH_BYTES + frame.length);
            }
            rest = &rest[LENGTH_BYTES + frame.length..];
            self.on_frame(id, &frame, now_us);
            self.enforce_budget();
        };
        let Some(connection) = self.connections.get(id) else { return };
        let is_paused = connection.pause != Pause::None;
        let was_waiting = connection.input.capacity() > 0
            || connection.is_blocked
            || connection.receiving_bytes > 0;
        // Store any unprocessed input for the next call. Usually there is nothing to store or clear. Avoid
        // `get_mut` in that case, because it triggers a recount of the connection's memory.
        if (was_waiting || !rest.is_empty())
            && let Some(connection) = self.connections.get_mut(id)
        {
            connection.input =
                if rest.len() == input.len() { input.into_owned() } else { rest.to_vec() };
            (connection.is_blocked, connection.receiving_bytes) =
                (wait_reason.is_some(), receiving_bytes);
            connection.is_throttled = wait_reason == Some(WaitReason::Throttle);
        }
        match wait_reason {
            Some(WaitReason::Feed) if !is_paused => self.connections.pause(id, Pause::Input),
            Some(WaitReason::Memory) => self.wait_for_memory(id),
            _ => {}
        }
        self.enforce_budget();
    }

    /// Closes a connection whose next frame has a negative length, or is longer than `max` bytes.
    #[cold]
    fn reject_frame(&mut self, id: u64, length: i32, max: usize) {
        // Without a session or with a negative length, this is another protocol, not a large request.
        if length > 0 && self.connections.get(id).is_some_and(|c| c.state != State::Handshake) {
            self.record_large_request(id, max);
        }
        self.metrics.large_requests_rejected += 1;
        let reason = format!("invalid frame length {length}: must be between 0 and {max} bytes");
        self.close(id, Action::Close, reason);
    }

    /// Records that a request exceeded `bytes_max`, which is the general limit or that of ClickHouse and imports.
    pub(super) fn record_large_request(&mut self, id: u64, bytes_max: usize) {
        let is_general = bytes_max == self.config.frame_bytes_max;
        let cause = if is_general { Cause::RequestSize } else { Cause::LargeRequestSize };
        self.record_rejection(id, cause, bytes_max as u64);
    }

    #[cold]
    fn passes_throttles(&mut self, id: u64, frame: &Frame<'_>, now_us: i64) -> bool {
        let request = self.connections.get_mut(id).zip(frame.request());
        request.is_none_or(|(connection, (op, _))| self.throttles.admit(connection, op, now_us))
    }

    fn on_frame(&mut self, id: u64, frame: &Frame<'_>, now_us: i64) {
        self.metrics.received += 1;
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.metrics.received += 1;
        connection.last_request_bytes = frame.length;
        if connection.state == State::Handshake {
            self.activity.hot_paths.add_handshake(&connection.address, frame.length);
            self.on_connect_request(id, frame.payload, now_us);
            self.check_lease(id);
        } else {
            connection.traffic.requests += 1;
            if self.activity.hot_paths.is_due()
                && let Some((op, body)) = frame.request()
            {
                let auth = own_ids(self.auth.ids(connection.auth), self.config.skip_acl);
                self.activity.hot_paths.sample(&self.machine, connection, auth, op, body);
            }
            self.on_request(id, frame, now_us);
        }
    }

    /// Removes a connection whose socket has closed, along with its watches. Its session remains until it times out.
    pub fn disconnect(&mut self, id: u64) {
        self.record_disconnect(id, "the socket was closed by the client or failed".into());
        if let Some(connection) = self.connections.get_mut(id) {
            connection.cancel_suspended(&mut self.machine);
            connection.charge.release();
        }
        self.measure_changed();
        let Some(connection) = self.connections.remove(id) else { return };
        self.watches.disconnect(id);
        self.sessions.disconnect(&connection, self.proposals.is_leading());
        self.new_sessions.disconnect(id);
        self.auth.disconnect(&connection);
        if self.connections.is_draining() && connection.resumption == Resumption::Never {
            self.abandoned.push((connection.session, id));
        }
        if self.connections.stopped().len() <= STOPPED_CHECKED_MAX {
            self.resume_stopped();
        } else {
            self.resume_memory_waiters();
        }
    }

    /// Returns whether the node-wide limit on outstanding requests or batches is reached.
    fn is_full(&self) -> bool {
        self.connections.outstanding() >= self.config.outstanding_max || self.proposals.is_full()
    }

    /// Continues the deferred work of a paused connection.
    pub(super) fn resume(&mut self, id: u64, now_us: i64) {
        let was_suspended = self.connections.get(id).is_some_and(|c| !c.suspended.is_empty());
        if was_suspended && (self.budget.defers_large() || !self.resume_suspended(id, now_us)) {
            return self.connections.stop(id);
        }
        let Some(pause) = self.connections.unpause(id) else { return };
        if pause == Pause::Responses || was_suspended {
            self.serve_queued(id, now_us);
        }
    }

    pub(super) fn stop_when_full(&mut self, id: u64) {
        self.connections.stop_when_full(id, &self.config, self.is_full());
    }

    fn resume_reading(&mut self, id: u64) {
        self.connections.resume_reading(id, &self.config, self.is_full());
    }

    /// Resumes reading from the connections that flow control had stopped, if they are below their limits
    /// again. Their buffered input is processed first.
    pub(super) fn resume_stopped(&mut self) {
        self.proposals.drop_completed(&self.config, &self.machine);
        self.resume_memory_waiters();
        if self.connections.stopped().is_empty() || self.machine.is_unfinished() {
            return;
        }
        for at in 0..self.connections.stopped().len() {
            let (id, full) = (self.connections.stopped()[at], self.is_full());
            let Some(connection) = self.connections.get(id) else { continue };
            if connection.is_blocked && can_resume_input(connection, &self.config, full) {
                self.consume_buffered(id, self.turn.now_us());
            }
        }
        self.connections.release_stopped(&self.config, self.is_full());
    }

    pub(super) fn wait_for_memory(&mut self, id: u64) {
        if let Some(connection) = self.connections.get_mut(id)
            && self.budget.wait_for_memory(connection, &self.config, self.turn.now_us())
        {
            self.metrics.memory_waits += 1;
        }
    }

    /// Resumes connections that are waiting for memory, until free memory runs out or this call reaches its work
    /// limit.
    pub fn resume_memory_waiters(&mut self) {
        for _ in 0..self.budget.waiter_count() {
            let Some(id) = self.admission().next_due_waiter() else { return };
            if self.turn.is_exhausted(&self.machine) || self.machine.is_unfinished() {
                return;
            }
            self.budget.remove_first_waiter();
            let Some(connection) = self.connections.get_mut(id) else { continue };
            connection.waits_for_memory = false;
            self.budget.exempt(self.admission().is_congested(false).then_some(id));
            self.serve_queued(id, self.turn.now_us());
            self.consume_buffered(id, self.turn.now_us());
            self.budget.exempt(None);
            self.resume_reading(id);
        }
    }
}

const fn takes_input(state: State) -> bool {
    !matches!(state, State::Draining | State::Closing | State::Closed)
}
