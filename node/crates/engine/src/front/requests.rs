//! What becomes of a frame: a session is asked for, a write is gathered, the rest is answered in
//! turn.

use super::auth_sets::{authenticate, decode_auth};
use super::batch::WriteHeader;
use super::clickhouse::is_extension;
use super::connections::{Answer, LocalRequest, PendingKind, PendingRequest, State};
use super::handshake::{ConnectRequest, ConnectResponse, is_foreign, passwords_agree};
use super::import::{TOKEN_SCHEME, with_token};
use super::local::Header;
use super::read_only::is_local;
use super::{Action, Config, Front};
use crate::auth::AuthId;
use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader};
use crate::machine::{STEPS_PER_PATH, asks_for_ttl};
use crate::ops;

/// Who answers an operation that a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    /// The log.
    Write,
    /// This node, from its state.
    Local,
    /// This node, once it knows what all others wrote.
    Sync,
    Auth,
    Sasl,
    Unknown,
}

const fn class_of(op: i32) -> Class {
    match op {
        ops::CREATE
        | ops::DELETE
        | ops::SET_DATA
        | ops::SET_ACL
        | ops::MULTI
        | ops::CREATE2
        | ops::RECONFIG
        | ops::CREATE_CONTAINER
        | ops::CREATE_TTL
        | ops::IMPORT
        | ops::CHECK_NOT_EXISTS..=ops::TRY_REMOVE
        | ops::CLOSE_SESSION => Class::Write,
        ops::EXISTS
        | ops::GET_DATA
        | ops::GET_ACL
        | ops::GET_ACL_AND_TYPE
        | ops::IMPORT_STATUS
        | ops::GET_CHILDREN
        | ops::GET_CHILDREN2
        | ops::PING
        | ops::CHECK_WATCHES
        | ops::REMOVE_WATCHES
        | ops::MULTI_READ
        | ops::SET_WATCHES
        | ops::SET_WATCHES2
        | ops::GET_EPHEMERALS
        | ops::GET_ALL_CHILDREN_NUMBER
        | ops::ADD_WATCH
        | ops::FILTERED_LIST
        | ops::LIST_WITH_STATS_AND_DATA
        | ops::LIST_RECURSIVE
        | ops::WHO_AM_I => Class::Local,
        ops::SYNC => Class::Sync,
        ops::AUTH => Class::Auth,
        ops::SASL => Class::Sasl,
        _ => Class::Unknown,
    }
}

/// What `linearizable_reads` is about: answers that tell what is in the tree.
const fn shows_state(op: i32) -> bool {
    matches!(
        op,
        ops::EXISTS
            | ops::GET_DATA
            | ops::GET_ACL
            | ops::GET_ACL_AND_TYPE
            | ops::GET_CHILDREN
            | ops::GET_CHILDREN2
            | ops::MULTI_READ
            | ops::GET_EPHEMERALS
            | ops::GET_ALL_CHILDREN_NUMBER
            | ops::FILTERED_LIST
            | ops::LIST_WITH_STATS_AND_DATA
            | ops::LIST_RECURSIVE
    )
}

impl Front {
    /// The first frame: a session is created or attached through the log, or the client is refused.
    pub(super) fn on_connect_request(&mut self, id: u64, frame: &[u8], now_us: i64) {
        if is_foreign(frame) {
            // The answer names protocol 0. A client that wanted compression connects again without; any other says so.
            return self.refuse_session(id, "asks for ClickHouse's protocol 10, 11 or 12");
        }
        let Ok(request) = ConnectRequest::decode(frame) else {
            self.metrics.handshakes_refused += 1;
            return self.end(id, Action::Close, "the first frame is no ConnectRequest");
        };
        if let Some(reason) = self.why_not_serve(&request) {
            self.metrics.handshakes_refused += 1;
            return self.end(id, Action::Close, reason);
        }
        if let Some(connection) = self.connections.get_mut(id) {
            connection.has_read_only = request.has_read_only;
        }
        if self.read_only() {
            if !self.serve_read_only(id, &request) {
                self.metrics.handshakes_refused += 1;
                self.end(id, Action::Close, "this member has no lease from a leader");
            }
            return;
        }
        if request.session == 0 && self.has_too_many_sessions(id) {
            self.metrics.handshakes_refused += 1;
            let reason = "its address has too many sessions for the ensemble's memory limit";
            return self.end(id, Action::Close, reason);
        }
        if request.session == 0 {
            let body = self.granted_timeout_ms(&request).to_be_bytes();
            return self.ask_for_session(id, 0, ops::CREATE_SESSION, &body, now_us);
        }
        if !self.is_owner(&request) {
            return self.refuse_session(id, "wrong password");
        }
        if request.last_zxid_seen > self.machine.last_zxid() {
            if let Some(connection) = self.connections.get_mut(id) {
                connection.state = State::Opening;
            }
            return self.wait_for_barrier(id, (0, ops::ATTACH_SESSION), frame, now_us);
        }
        self.take_up_session(id, &request, now_us);
    }

    /// Decides about a client that had seen a later zxid than this node when it connected. Everything that was
    /// committed at that moment is applied by now. If the client has still seen more, the data were replaced by older
    /// ones. What the client saw may be lost, so its session ends.
    pub(super) fn judge_client_ahead(&mut self, id: u64, frame: &[u8], now_us: i64) {
        let Ok(request) = ConnectRequest::decode(frame) else { return };
        if request.last_zxid_seen > self.machine.last_zxid() {
            self.metrics.clients_ahead += 1;
            return self
                .refuse_session(id, "its client has seen a zxid that was never reached here");
        }
        self.take_up_session(id, &request, now_us);
    }

    fn take_up_session(&mut self, id: u64, request: &ConnectRequest<'_>, now_us: i64) {
        let body = self.granted_timeout_ms(request).to_be_bytes();
        self.metrics.sessions_revalidated += 1;
        self.ask_for_session(id, request.session, ops::ATTACH_SESSION, &body, now_us);
    }

    /// Whether it is a session's own client that asks. This node may not have heard of the session yet:
    /// the log knows whether it lives.
    pub(super) fn is_owner(&self, request: &ConnectRequest<'_>) -> bool {
        let ours = self.machine.password(request.session);
        let old = self.machine.zookeeper_password(request.session, request.last_zxid_seen);
        passwords_agree(ours, request.password)
            || old.is_some_and(|old| passwords_agree(old, request.password))
    }

    /// The timeout is negotiated at every connect, for a session taken up again too.
    pub(super) fn granted_timeout_ms(&self, request: &ConnectRequest<'_>) -> i32 {
        let Config { min_session_timeout_ms, max_session_timeout_ms, .. } = self.config;
        request.timeout_ms.clamp(min_session_timeout_ms, max_session_timeout_ms)
    }

    fn why_not_serve(&self, request: &ConnectRequest<'_>) -> Option<String> {
        if !self.machine.bootstrapped() {
            return Some("the cluster is not bootstrapped".into());
        }
        if self.draining {
            return Some("the node is being drained".into());
        }
        if let Some(reason) = &self.refusing {
            return Some(format!("no sessions while writes are refused: {reason}"));
        }
        // With a leader the node can wait until it has what the client has seen; without one it cannot.
        (self.read_only() && request.last_zxid_seen > self.machine.last_zxid())
            .then(|| "the client has seen more than this member, which has no lease".into())
    }

    fn ask_for_session(&mut self, id: u64, session: i64, op: i32, body: &[u8], now_us: i64) {
        // Otherwise its expiry could get into the log behind the request that takes it up again.
        self.clock.touch(session);
        self.report_unattached(session, now_us);
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.state = State::Opening;
        connection.push(PendingRequest { xid: 0, op, start_us: now_us, kind: PendingKind::Write });
        self.outstanding += 1;
        let header = WriteHeader { conn: id, session, xid: 0, op, auth: connection.auth };
        self.batches.push(&mut self.auth_sets, header, body);
    }

    /// Tells the client that its session is gone, which makes it ask for a new one.
    pub(super) fn refuse_session(&mut self, id: u64, reason: &'static str) {
        if let Some(connection) = self.connections.get_mut(id) {
            Self::mark_dirty(&mut self.buffers, &mut self.dirty, connection);
            ConnectResponse::REFUSED.encode(connection.has_read_only, &mut connection.out);
        }
        self.metrics.handshakes_refused += 1;
        self.end(id, Action::Close, reason);
    }

    pub(super) fn on_request(&mut self, id: u64, frame: &[u8], now_us: i64) {
        let Ok((xid, op, body)) = split_header(frame) else {
            return self.end(id, Action::Close, "a frame without a request header");
        };
        if !matches!(op, ops::AUTH | ops::SASL) && !self.has_required_scheme(id) {
            return self.refuse_unauthenticated(id, xid, op, now_us);
        }
        if is_extension(op)
            && let Some(connection) = self.connections.get_mut(id)
        {
            connection.speaks_clickhouse = true;
        }
        if frame.len() > self.config.frame_bytes_max && frame.len() > self.request_bytes_max(op) {
            self.metrics.large_requests_refused += 1;
            return self.answer_later(id, xid, op, Answer::error(ErrorCode::BAD_ARGUMENTS), now_us);
        }
        match class_of(op) {
            Class::Local => self.on_local(id, xid, op, body, now_us),
            Class::Write => self.on_write(id, xid, op, body, now_us),
            Class::Sync => self.on_sync(id, xid, body, now_us),
            Class::Auth => self.on_auth(id, xid, body, now_us),
            Class::Sasl => self.on_sasl(id, xid, body, now_us),
            Class::Unknown => {
                let answer = Answer::error(ErrorCode::UNIMPLEMENTED);
                self.answer_later(id, xid, op, answer, now_us);
            }
        }
    }

    fn has_required_scheme(&self, id: u64) -> bool {
        let required = &self.config.required_schemes;
        required.is_empty()
            || self.connections.get(id).is_some_and(|connection| {
                let ids = self.auth_sets.ids(connection.auth);
                ids.iter().any(|who| required.iter().any(|scheme| **scheme == *who.scheme))
            })
    }

    /// Answers and closes as ZooKeeper does with `enforce.auth.enabled`. Its clients know this error, and give up.
    fn refuse_unauthenticated(&mut self, id: u64, xid: i32, op: i32, now_us: i64) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.state = State::Draining;
        }
        self.metrics.auth_failed += 1;
        let answer = Answer {
            error: ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH,
            without_zxid: true,
            then_close: Some("it has not authenticated by any of auth.required_schemes"),
        };
        self.answer_later(id, xid, op, answer, now_us);
    }

    fn on_local(&mut self, id: u64, xid: i32, op: i32, body: &[u8], now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if self.config.linearizable_reads && shows_state(op) && !connection.read_only {
            return self.wait_for_barrier(id, (xid, op), body, now_us);
        }
        if connection.queue.is_empty() {
            self.run_local(id, Header { xid, op, start_us: now_us }, body, now_us);
        } else {
            let response_bytes = self.machine.estimate_response(
                connection.session,
                op,
                body,
                connection.largest_write_bytes,
            );
            let kind = PendingKind::Local(LocalRequest { body: body.into(), response_bytes });
            connection.push(PendingRequest { xid, op, start_us: now_us, kind });
            self.outstanding += 1;
            self.metrics.reads_behind_writes += 1;
        }
    }

    fn on_sync(&mut self, id: u64, xid: i32, body: &[u8], now_us: i64) {
        if self.connections.get(id).is_some_and(|connection| connection.read_only) {
            return self.on_read_only_write(id, xid, ops::SYNC, now_us);
        }
        self.wait_for_barrier(id, (xid, ops::SYNC), body, now_us);
    }

    /// Only a session that nobody else knows can end here.
    fn on_read_only_write(&mut self, id: u64, xid: i32, op: i32, now_us: i64) {
        let mut answer = Answer::error(ErrorCode::NOT_READ_ONLY);
        if let Some(connection) = self.connections.get_mut(id)
            && op == ops::CLOSE_SESSION
            && is_local(connection.session)
        {
            connection.state = State::Draining;
            answer = Answer { then_close: Some(""), ..Answer::error(ErrorCode::OK) };
        }
        self.answer_later(id, xid, op, answer, now_us);
    }

    fn on_write(&mut self, id: u64, xid: i32, op: i32, body: &[u8], now_us: i64) {
        if self.connections.get(id).is_some_and(|connection| connection.read_only) {
            return self.on_read_only_write(id, xid, op, now_us);
        }
        if self.refusing.is_some() {
            let answer = Answer::error(ErrorCode::SYSTEM_ERROR);
            return self.answer_later(id, xid, op, answer, now_us);
        }
        if op == ops::IMPORT
            && let Some(error) = self.check_import(id)
        {
            return self.answer_later(id, xid, op, Answer::error(error), now_us);
        }
        if op == ops::RECONFIG && self.config.reconfig_enabled {
            return self.on_reconfig(id, xid, body, now_us);
        }
        if op == ops::RECONFIG {
            self.audit_reconfig(id, false);
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        if op == ops::CLOSE_SESSION {
            connection.state = State::Draining;
        }
        connection.push(PendingRequest { xid, op, start_us: now_us, kind: PendingKind::Write });
        self.outstanding += 1;
        connection.write_bytes += body.len();
        connection.scanned_znodes += self.machine.estimate_scan(op, body);
        connection.largest_write_bytes = connection.largest_write_bytes.max(body.len());
        let (session, auth) = (connection.session, connection.auth);
        let header = WriteHeader { conn: id, session, xid, op, auth };
        let pause_us = now_us - connection.metrics.last_response_us;
        let latency_us = connection.metrics.latency.last;
        self.batches.clients.ask(&mut connection.answered_in, pause_us, latency_us);
        let mut push = |op, body| {
            self.batches.push(&mut self.auth_sets, WriteHeader { op, ..header }, body);
        };
        match disabled(&self.config, op, body) {
            None => push(op, body),
            Some(_) if op == ops::MULTI => push(ops::MULTI_WITHOUT_TTL, body),
            Some(code) => push(ops::ERROR, &code.0.to_be_bytes()),
        }
    }

    /// An auth packet holds for every request after it; its answer waits for its turn.
    fn on_auth(&mut self, id: u64, xid: i32, body: &[u8], now_us: i64) {
        if !self.config.ensemble_names.is_empty()
            && let Ok(("ensemble", name)) = decode_auth(body)
        {
            return self.on_ensemble_name(id, xid, name.unwrap_or_default(), now_us);
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        let own = own_ids(self.auth_sets.ids(connection.auth), self.config.skip_acl);
        let bytes: usize = own.iter().map(|who| who.id.len()).sum();
        self.machine.meter().charge(own.len() * STEPS_PER_PATH);
        self.machine.meter().charge_processing(bytes + body.len());
        let mut answer = Answer::error(ErrorCode::OK);
        answer.without_zxid = true;
        let Config { digest_algorithm, super_digest, .. } = &self.config;
        let ids = match decode_auth(body) {
            Ok((TOKEN_SCHEME, token)) => with_token(&self.config, own, token.unwrap_or_default()),
            _ => authenticate(own, body, *digest_algorithm, super_digest),
        };
        if let Some(mut ids) = ids {
            if self.config.skip_acl {
                ids.push(super::auth_sets::super_id());
            }
            let before = core::mem::replace(&mut connection.auth, self.auth_sets.acquire(ids));
            self.auth_sets.release(before);
        } else {
            connection.state = State::Draining;
            answer.error = ErrorCode::AUTH_FAILED;
            answer.then_close = Some("authentication failed");
            self.metrics.auth_failed += 1;
        }
        self.answer_later(id, xid, ops::AUTH, answer, now_us);
    }

    /// The client says which ensemble it looks for. If it is another one, it gets no answer: one would end its session,
    /// and it is to try its next address.
    fn on_ensemble_name(&mut self, id: u64, xid: i32, name: &[u8], now_us: i64) {
        let names = &self.config.ensemble_names;
        if !name.is_empty() && !names.iter().any(|own| own.as_bytes() == name) {
            return self.end(id, Action::Close, "it looks for an ensemble of another name");
        }
        let mut answer = Answer::error(ErrorCode::OK);
        answer.without_zxid = true;
        self.answer_later(id, xid, ops::AUTH, answer, now_us);
    }

    fn answer_later(&mut self, id: u64, xid: i32, op: i32, answer: Answer, now_us: i64) {
        let kind = PendingKind::Answer(answer);
        self.answer_in_turn(id, PendingRequest { xid, op, start_us: now_us, kind });
    }
}

/// The ids a connection has for itself: without the one that `skip_acl` puts at the end.
pub(super) fn own_ids(ids: &[AuthId], skip_acl: bool) -> &[AuthId] {
    if skip_acl { &ids[..ids.len().saturating_sub(1)] } else { ids }
}

/// What counts as a write in the statistics.
pub(super) fn is_write(op: i32) -> bool {
    class_of(op) == Class::Write || matches!(op, ops::CREATE_SESSION | ops::ATTACH_SESSION)
}

/// The code that a request, or something in a multi, is to end with because of this node's configuration.
/// The other nodes may be configured otherwise, so the log gets the outcome instead of the request.
fn disabled(config: &Config, op: i32, body: &[u8]) -> Option<ErrorCode> {
    if op == ops::RECONFIG && !config.reconfig_enabled {
        return Some(ErrorCode::RECONFIG_DISABLED);
    }
    (!config.ttl_enabled && asks_for_ttl(op, body)).then_some(ErrorCode::UNIMPLEMENTED)
}

fn split_header(frame: &[u8]) -> Result<(i32, i32, &[u8]), Malformed> {
    let mut reader = Reader::new(frame);
    Ok((reader.i32()?, reader.i32()?, reader.rest()))
}
