//! What the log brings back: events go out, then the reply, then the reads that waited behind it.

use super::connections::{Connection, Pause, PendingKind, PendingRequest, State};
use super::flow::has_enough;
use super::handshake::ConnectResponse;
use super::replies::{EVENT_HEADER_BYTES, begin_reply, end_reply, put_event};
use super::{Action, Front, Refusal};
use crate::entry::Request;
use crate::machine::{Effects, EventKind, STEPS_PER_EVENT};
use crate::ops;

impl Front {
    /// Sends an event to every connection that watches this path and may read it. Returns to how many. `acl`: that of
    /// the znode.
    pub(super) fn tell_watchers(
        &mut self,
        kind: EventKind,
        path: &str,
        acl: u32,
        zxid: i64,
    ) -> usize {
        let Self { machine, connections, watches, auth_sets, .. } = self;
        let may_hear = |id| {
            let connection = connections.get(id).filter(|c| c.state != State::Closed);
            connection.is_some_and(|c| machine.can_read(acl, auth_sets.ids(c.auth)))
        };
        let work = watches.fire(kind, path, may_hear, &mut self.reached);
        // The fixed charge for an event covers an ordinary search.
        machine.meter().charge((work.steps() as usize).saturating_sub(STEPS_PER_EVENT));
        if self.reached.is_empty() {
            return 0;
        }
        self.limit_fan_out(zxid);
        self.make_space_for_event(EVENT_HEADER_BYTES + path.len());
        let Self { connections, buffers, dirty, .. } = self;
        let mut sent: usize = 0;
        for &id in &self.reached {
            let connection = connections.get_mut(id).filter(|c| c.state != State::Closed);
            let Some(connection) = connection else { continue };
            Self::mark_dirty(buffers, dirty, connection);
            put_event(&mut connection.out, kind as i32, zxid, path);
            connection.write_events.add(zxid, 1);
            connection.metrics.sent += 1;
            sent += 1;
        }
        if sent > 0 {
            self.metrics.sent += sent as u64;
            self.metrics.events[kind as usize - 1].add(sent as i64);
        }
        self.settle();
        sent
    }

    /// Starts the clocks of sessions that were opened or attached, wherever that was.
    pub(super) fn follow_sessions(&mut self, effects: &Effects) {
        if let Some(opened) = &effects.session_opened {
            self.clock.open(opened.session, opened.timeout_ms);
        }
        if let Some(attached) = &effects.attached {
            // A connection at another member keeps its lease until that member applies this entry.
            let is_leased_elsewhere = self.lease.required
                && attached.previous_owner.is_some_and(|(origin, _)| origin != self.config.origin);
            self.clock.reopen(attached.session, attached.timeout_ms, is_leased_elsewhere);
            if let Some((origin, conn)) = attached.previous_owner
                && origin == self.config.origin
            {
                self.end(conn, Action::Abort, "its session moved to another connection");
            }
        }
    }

    pub(super) fn answer_write(
        &mut self,
        request: &Request<'_>,
        effects: &Effects,
        now_us: i64,
    ) -> Result<(), Refusal> {
        let id = request.conn;
        let Some(connection) = self.connections.get_mut(id) else { return Ok(()) };
        if connection.state == State::Closed {
            return Ok(());
        }
        let pending = connection.pop().filter(|pending| {
            pending.xid == request.xid && matches!(pending.kind, PendingKind::Write)
        });
        let Some(pending) = pending else {
            return Err(Refusal("a write came back that its connection does not wait for".into()));
        };
        self.outstanding -= 1;
        connection.write_bytes = connection.write_bytes.saturating_sub(request.body.len());
        self.metrics.quota_exceeded += u64::from(effects.over_quota);
        match request.op {
            // A rejected handshake would mean "session expired". A closed connection makes the client retry.
            ops::CREATE_SESSION if effects.session_opened.is_none() => {
                self.end(id, Action::Close, "too many sessions for the ensemble's memory limit");
            }
            ops::CREATE_SESSION | ops::ATTACH_SESSION => {
                self.open_session(id, effects, now_us);
                self.begin_lease(id, pending.start_us);
            }
            _ if effects.moved => {
                self.end(id, Action::Abort, "its session moved to another connection");
            }
            _ => {
                Self::mark_dirty(&mut self.buffers, &mut self.dirty, connection);
                let at = begin_reply(&mut connection.out, request.xid, effects.zxid);
                connection.out.extend_from_slice(&effects.body);
                end_reply(&mut connection.out, at, effects.error);
            }
        }
        self.account(id, pending.xid, pending.op, now_us - pending.start_us, now_us);
        if pending.op == ops::CLOSE_SESSION {
            match self.connections.get_mut(id).filter(|c| !c.suspended.is_empty()) {
                Some(connection) => {
                    // It still gets the responses to its earlier reads.
                    connection.state = State::Leaving;
                    self.clock.disconnect(connection.session, id);
                }
                None => self.end(id, Action::Close, ""),
            }
        }
        self.answer_waiting(id, now_us);
        Ok(())
    }

    /// Answers what waited, up to the next write, a barrier that is not passed, or a change of the membership. It
    /// stops earlier when the answers are many, or took long to make, but only if no write waits behind them: what
    /// stands before a write has to be answered before that write is applied.
    pub(super) fn answer_waiting(&mut self, id: u64, now_us: i64) {
        if self.is_amid_request() {
            return self.postpone(id);
        }
        self.answer_some(id, now_us);
    }

    fn answer_some(&mut self, id: u64, now_us: i64) {
        let mut may_pause = None;
        loop {
            let worked = self.has_worked_enough();
            let lacks_memory = self.next_response_lacks_memory(id);
            let Some(connection) = self.connections.get(id) else { return };
            if connection.pause == Pause::Answers {
                return;
            }
            match connection.queue.front() {
                None => return self.close_when_answered(id),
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
            let worked = worked || self.must_defer(bytes);
            if (worked || has_enough(connection) || !connection.suspended.is_empty())
                && *may_pause.get_or_insert_with(|| !has_writes(connection))
            {
                return self.pause(id, Pause::Answers);
            }
            if lacks_memory && *may_pause.get_or_insert_with(|| !has_writes(connection)) {
                return self.wait_for_memory(id);
            }
            if let Some(pending) = self.connections.get_mut(id).and_then(Connection::pop) {
                self.outstanding -= 1;
                self.run(id, &pending, now_us);
            }
        }
    }

    /// The log granted a session, or not: the handshake ends.
    fn open_session(&mut self, id: u64, effects: &Effects, now_us: i64) {
        let opened = effects.session_opened.as_ref();
        let granted = opened
            .map(|o| (o.session, o.timeout_ms, o.password))
            .or_else(|| effects.attached.as_ref().map(|a| (a.session, a.timeout_ms, a.password)));
        let Some((session, timeout_ms, password)) = granted else {
            return self.refuse_session(id, "the session ended while it was being attached");
        };
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.state = State::Open;
        connection.session = session;
        connection.timeout_ms = timeout_ms;
        Self::mark_dirty(&mut self.buffers, &mut self.dirty, connection);
        let response = ConnectResponse { timeout_ms, session, password, read_only: false };
        response.encode(connection.has_read_only, &mut connection.out);
        self.clock.attach(session, id);
        self.consume_held(id, now_us);
        self.stop_when_full(id);
    }

    /// Closes the connections of sessions that have ended.
    pub(super) fn end_sessions(&mut self, request: &Request<'_>, effects: &Effects) {
        for &session in &effects.sessions_closed {
            if let Some(conn) = self.clock.conn(session) {
                self.end(conn, Action::Close, "its session expired");
            }
            self.clock.close(session);
            self.touches.expiring.remove(&session);
        }
        if request.op == ops::EXPIRE_SESSIONS {
            self.metrics.sessions_expired += effects.sessions_closed.len() as u64;
        }
    }

    /// Counts one response and charges its memory, which may close any connection.
    pub(super) fn account(&mut self, id: u64, xid: i32, op: i32, latency_us: i64, now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let Connection { metrics: own, .. } = connection;
        // The thread that answers may have read the clock before the one that took the request.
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
        if super::requests::is_write(op) {
            all.writes.add(latency_us);
            self.batches.clients.answer(&mut connection.answered_in);
        } else {
            all.reads.add(latency_us);
        }
        self.settle();
    }
}

fn has_writes(connection: &Connection) -> bool {
    connection.queue.iter().any(|pending| matches!(pending.kind, PendingKind::Write))
}
