//! Dispatches each client frame. A handshake becomes a proposal to create or attach a session, a write is added to a
//! batch, and other requests are served locally.

use super::auth::sasl::SaslStep;
use super::auth::sets::decode_auth;
use super::auth::superuser::is_superuser;
use super::config::Config;
use super::confinement::UNLISTED;
use super::connection::framing::{Frame, XidWidth};
use super::connection::handshake::{
    ConnectRequest, ConnectResponse, passwords_match, unsupported_extension,
};
use super::connection::{
    LocalRequest, PendingKind, PendingRequest, SaslResponse, State, StatusResponse,
};
use super::limits::SASL_TOKEN_BYTES_MAX;
use super::opcode::{Class, class_of, disabled, reads_tree};
use super::proposal::batch::WriteHeader;
use super::read::Header;
use super::read::clickhouse::{can_be_large, is_extension};
use super::session::abandoned::Resumption;
use super::session::is_local;
use super::{Action, Cause, Front};
use crate::error::ErrorCode;
use crate::jute::{Reader, Writer};
use crate::machine::{CONFIG_PATH, zookeeper_password};
use crate::ops;

/// What an importer sends as the unused password of a new session, to connect to a held ensemble. It is not a secret:
/// the session is useless unless it authenticates as a superuser.
const IMPORTER_PASSWORD: &[u8] = b"raftkeeperimport";
const HELD: &str = "the ensemble is held for a migration";

impl Front {
    /// Handles the handshake: proposes to create or attach a session, or rejects the client.
    pub(super) fn on_connect_request(&mut self, id: u64, frame: &[u8], now_us: i64) {
        if let Some(reason) = unsupported_extension(frame) {
            // Reject the client with a connect response that has protocol version 0. A ClickHouse client that asked
            // for compression then reconnects without compression. Other clients report a version mismatch.
            return self.reject_session(id, reason);
        }
        let Ok(request) = ConnectRequest::decode(frame) else {
            self.metrics.handshakes_rejected += 1;
            let reason = "the client's first frame is not a valid ConnectRequest";
            return self.close(id, Action::Close, reason);
        };
        // If the client is resuming a session and has the right password, extend the session before any further
        // checks. The client then has time to try another member if this one delays or rejects the reconnect.
        let is_owner = self.is_owner(&request);
        if is_owner && !self.is_barred(id, request.session) {
            self.sessions.touch_reconnecting(request.session, now_us, self.proposals.is_leading());
        }
        if let Some(reason) = self.rejection_reason(id, &request) {
            self.metrics.handshakes_rejected += 1;
            return self.close(id, Action::Close, reason);
        }
        if let Some(connection) = self.connections.get_mut(id) {
            connection.has_read_only = request.has_read_only;
            connection.xid_width = request.xid_width;
            connection.is_clickhouse_client = request.xid_width == XidWidth::Wide;
            if request.session != 0 {
                (connection.resumption, connection.has_resumed) = (Resumption::Expected, true);
            }
        }
        if self.read_only() {
            if !self.serve_read_only(id, &request) {
                self.metrics.handshakes_rejected += 1;
                self.close(id, Action::Close, "this member has lost contact with the leader");
            }
            return;
        }
        if request.session == 0
            && self.connections.get(id).is_some_and(|c| {
                self.sessions.is_over_share(&c.address, &self.machine, &self.config)
            })
        {
            self.metrics.handshakes_rejected += 1;
            self.record_rejection(id, Cause::Sessions, self.machine.sessions_max());
            let reason = "the ensemble is near its session limit, and this client address has too many sessions";
            return self.close(id, Action::Close, reason);
        }
        // The client gave up while it waited to be accepted. A new session would be of no use to it, and attaching
        // its session would disconnect it from the member that it has moved to.
        let has_given_up = self.connections.get(id).is_some_and(|c| c.has_eof);
        if has_given_up && (request.session == 0 || is_owner) {
            return self.close(id, Action::Close, "");
        }
        if request.session == 0 {
            return self.request_new_session(id, self.granted_timeout_ms(&request), now_us);
        }
        // Whether ZooKeeper's password is valid depends on the state of the session, and this member may be lagging.
        if !is_owner && !passwords_match(zookeeper_password(request.session), request.password) {
            return self.reject_session(id, "wrong password");
        }
        if !is_owner || request.last_zxid_seen > self.machine.last_zxid() {
            if let Some(connection) = self.connections.get_mut(id) {
                connection.state = State::Opening;
            }
            return self.wait_for_barrier(id, (0, ops::ATTACH_SESSION), frame, now_us);
        }
        self.reattach_session(id, &request, now_us);
    }

    /// Opens a read-only session if this node is serving in read-only mode and the client allows it. Returns
    /// whether the handshake was handled.
    ///
    /// As in ZooKeeper, a replicated session cannot be resumed. This node could neither keep it alive nor learn of
    /// its expiry, so its client would consider itself connected after it has lost its locks.
    fn serve_read_only(&mut self, id: u64, request: &ConnectRequest<'_>) -> bool {
        let is_replicated = request.session != 0 && !is_local(request.session);
        if !(self.config.read_only_mode && request.read_only) || is_replicated {
            return false;
        }
        if request.session != 0 && !self.is_owner(request) {
            self.reject_session(id, "wrong password");
            return true;
        }
        let session =
            if request.session == 0 { self.sessions.next_local_id() } else { request.session };
        let password = self.machine.password(session);
        let timeout_ms = self.granted_timeout_ms(request);

        let response = ConnectResponse { timeout_ms, session, password, read_only: true };
        self.connections.accept(id, &response);
        true
    }

    /// Resumes a handshake that was delayed because the client may have seen a later state than this node. Called
    /// once a read barrier has confirmed that the node is up to date.
    ///
    /// If the client's zxid is still ahead of this node's, the ensemble must have been restored to an older state.
    /// The client may have seen writes that are now lost, so it is told that its session has expired.
    pub(super) fn resolve_client_ahead(&mut self, id: u64, frame: &[u8], now_us: i64) {
        let Ok(request) = ConnectRequest::decode(frame) else { return };
        if request.last_zxid_seen > self.machine.last_zxid()
            || self.machine.has_seen_lost_writes(request.session, request.last_zxid_seen)
        {
            self.metrics.clients_ahead += 1;
            return self
                .reject_session(id, "client has seen a zxid that the ensemble has not reached");
        }
        if !self.is_owner(&request) {
            return self.reject_session(id, "the session was not migrated, or has expired");
        }
        self.reattach_session(id, &request, now_us);
    }

    fn reattach_session(&mut self, id: u64, request: &ConnectRequest<'_>, now_us: i64) {
        self.metrics.sessions_revalidated += 1;
        self.await_session(id, ops::ATTACH_SESSION, now_us);
        let timeout_ms = self.granted_timeout_ms(request);
        self.propose_session(id, request.session, ops::ATTACH_SESSION, timeout_ms);
    }

    fn request_new_session(&mut self, id: u64, timeout_ms: i32, now_us: i64) {
        self.await_session(id, ops::CREATE_SESSION, now_us);
        let Some(connection) = self.connections.get(id) else { return };
        let address = self.config.hash_address(&connection.address);
        if self.new_sessions.admit(id, address, timeout_ms, &self.connections) {
            self.propose_session(id, 0, ops::CREATE_SESSION, timeout_ms);
        }
    }

    /// Proposes queued session creation requests, up to the limit on such requests in flight.
    pub(super) fn admit_new_sessions(&mut self) {
        for (id, timeout_ms) in self.new_sessions.take_admitted(&self.connections) {
            if self.proposals.rejects_writes() {
                self.close(id, Action::Close, "cannot open a session while writes are rejected");
            } else {
                self.propose_session(id, 0, ops::CREATE_SESSION, timeout_ms);
            }
        }
    }

    /// Returns whether a connection has presented a valid session password and is waiting for its session to be
    /// attached.
    pub fn is_reconnecting(&self, id: u64) -> bool {
        let opening = self.connections.get(id).filter(|c| c.state == State::Opening);
        opening.and_then(|c| c.queue.front()).is_some_and(|first| first.op == ops::ATTACH_SESSION)
    }

    /// Returns whether the request has the correct password for its session. Does not check that the session
    /// exists, because this node may be lagging. That is checked when the request is applied.
    fn is_owner(&self, request: &ConnectRequest<'_>) -> bool {
        // Session passwords are derived from a secret that the bootstrap entry sets. Until that entry is applied,
        // there is no secret and anyone could compute a password, so reject all passwords.
        if request.session == 0 || !self.machine.bootstrapped() {
            return false;
        }
        passwords_match(self.machine.password(request.session), request.password)
            && !self.machine.has_seen_lost_writes(request.session, request.last_zxid_seen)
    }

    /// Returns the negotiated session timeout. It is renegotiated on every reconnect.
    fn granted_timeout_ms(&self, request: &ConnectRequest<'_>) -> i32 {
        let Config { min_session_timeout_ms, max_session_timeout_ms, .. } = self.config;
        request.timeout_ms.clamp(min_session_timeout_ms, max_session_timeout_ms)
    }

    fn rejection_reason(&mut self, id: u64, request: &ConnectRequest<'_>) -> Option<String> {
        if !self.machine.bootstrapped() {
            return Some("the cluster is not bootstrapped".into());
        }
        if self.machine.is_held() && (request.session != 0 || request.password != IMPORTER_PASSWORD)
        {
            return Some(HELD.into());
        }
        if self.is_barred(id, request.session) {
            return Some(UNLISTED.into());
        }
        if self.connections.is_draining() {
            return Some("the node is being drained".into());
        }
        if request.session == 0 && self.connections.get(id).is_some_and(|c| c.must_reconnect) {
            return Some(
                "too many connections to open a new session: reached client.connections_max".into(),
            );
        }
        // A connect request stays queued even if its client disconnects, so retries could exhaust memory while the
        // log is stalled. Reject new sessions once queued requests use three quarters of the memory budget, and
        // reconnects once they use all of it. Ordinary writes are paused at a much lower limit, so they do not
        // trigger this.
        let quarters = if request.session == 0 { 3 } else { 4 };
        if self.proposals.bytes() >= self.config.memory_bytes_max / 4 * quarters {
            self.record_rejection(id, Cause::ClientMemory, self.config.memory_bytes_max as u64);
            return Some("too many requests are waiting to be committed".into());
        }
        if let Some(reason) = self.proposals.rejection() {
            return Some(format!("cannot open a session while writes are rejected: {reason}"));
        }
        // In read-only mode, this node has no leader to catch up from. Reject a client that has seen a later zxid,
        // because it would read older data here than it has already seen.
        (self.read_only() && request.last_zxid_seen > self.machine.last_zxid())
            .then(|| "client has seen a later zxid than this member, which has lost contact with the leader".into())
    }

    /// Makes a connection wait until the request `op` has created or attached its session.
    fn await_session(&mut self, id: u64, op: i32, now_us: i64) {
        let pending = PendingRequest { xid: 0, op, start_us: now_us, kind: PendingKind::Write };
        if let Some(connection) = self.connections.enqueue(id, pending) {
            connection.state = State::Opening;
        }
    }

    fn propose_session(&mut self, id: u64, session: i64, op: i32, timeout_ms: i32) {
        let Some(connection) = self.connections.get(id) else { return };
        let header = WriteHeader {
            conn: id,
            session,
            xid: 0,
            op,
            auth: connection.auth,
            is_clickhouse: false,
        };
        self.proposals.push(self.auth.sets_mut(), header, &timeout_ms.to_be_bytes());
    }

    /// Rejects a handshake by reporting the session as expired, and closes the connection. The client then has to
    /// create a new session. A held ensemble sends no response, because the session may still be imported.
    pub(super) fn reject_session(&mut self, id: u64, reason: &'static str) {
        if !self.machine.is_held() {
            self.connections.write_connect_response(id, &ConnectResponse::EXPIRED);
        }
        self.metrics.handshakes_rejected += 1;
        self.close(id, Action::Close, reason);
    }

    pub(super) fn on_request(&mut self, id: u64, frame: &Frame<'_>, now_us: i64) {
        let Ok((xid, op, body)) = frame.split() else {
            return self.close(id, Action::Close, "frame is too short for a request header");
        };
        if !matches!(op, ops::AUTH | ops::SASL) && !self.has_required_scheme(id) {
            return self.reject_unauthenticated(id, xid, op, now_us);
        }
        if self.machine.is_held()
            && !matches!(op, ops::AUTH | ops::SASL | ops::IMPORT_STATUS | ops::CLOSE_SESSION)
            && !self.is_superuser(id)
        {
            return self.close(id, Action::Close, HELD);
        }
        let mut may_be_large = op == ops::IMPORT;
        if let Some(connection) = self.connections.get_mut(id) {
            connection.is_clickhouse_client |= is_extension(op);
            may_be_large |= connection.is_clickhouse_client;
            connection.resumption = connection.resumption.after(op, body, connection.xid_width);
        }
        if frame.length > self.config.frame_bytes_max && !(may_be_large && can_be_large(op)) {
            self.metrics.large_requests_rejected += 1;
            self.record_large_request(id, self.config.frame_bytes_max);
            if !may_be_large {
                // A superuser's frame was read in case it is an import. ZooKeeper disconnects superusers too.
                let (length, max) = (frame.length, self.config.frame_bytes_max);
                let reason = format!("a request of {length} bytes exceeds the limit of {max}");
                return self.close(id, Action::Close, reason);
            }
            let response = StatusResponse::error(ErrorCode::BAD_ARGUMENTS);
            return self.queue_status(id, xid, op, response, now_us);
        }
        if !self.confine(id, (xid, op), body, now_us) {
            return;
        }
        match class_of(op) {
            Class::Local => self.on_local(id, xid, op, body, now_us),
            Class::Write => self.on_write(id, xid, op, body, now_us),
            Class::Sync => self.on_sync(id, xid, body, now_us),
            Class::Auth => self.on_auth(id, xid, body, now_us),
            Class::Sasl => self.on_sasl(id, xid, body, now_us),
            Class::Unknown => {
                let response = StatusResponse::error(ErrorCode::UNIMPLEMENTED);
                self.queue_status(id, xid, op, response, now_us);
            }
        }
    }

    /// Rejects a request from an unauthenticated client and closes the connection, as ZooKeeper does with
    /// `enforce.auth.enabled`. ZooKeeper clients treat the error as fatal.
    fn reject_unauthenticated(&mut self, id: u64, xid: i64, op: i32, now_us: i64) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.state = State::Draining;
        }
        self.metrics.auth_failed += 1;
        self.record_rejection(id, Cause::Unauthenticated, 0);
        let response = StatusResponse {
            error: ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH,
            without_zxid: true,
            then_close: Some("client did not authenticate with any of auth.required_schemes"),
            failed_part: None,
        };
        self.queue_status(id, xid, op, response, now_us);
    }

    fn on_local(&mut self, id: u64, xid: i64, op: i32, body: &[u8], now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if self.config.linearizable_reads && reads_tree(op) && !connection.read_only {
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
            self.connections.enqueue(id, PendingRequest { xid, op, start_us: now_us, kind });
            self.metrics.reads_behind_writes += 1;
        }
    }

    fn on_sync(&mut self, id: u64, xid: i64, body: &[u8], now_us: i64) {
        if self.connections.get(id).is_some_and(|connection| connection.read_only) {
            return self.on_read_only_write(id, xid, ops::SYNC, now_us);
        }
        self.wait_for_barrier(id, (xid, ops::SYNC), body, now_us);
    }

    fn has_required_scheme(&self, id: u64) -> bool {
        self.config.required_schemes.is_empty()
            || self
                .connections
                .get(id)
                .is_some_and(|c| self.auth.has_required_scheme(c, &self.config))
    }

    /// Queues a request to be served once the next read barrier completes.
    fn wait_for_barrier(&mut self, id: u64, (xid, op): (i64, i32), body: &[u8], now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let response_bytes = self.machine.estimate_response(
            connection.session,
            op,
            body,
            connection.largest_write_bytes,
        );
        let local = LocalRequest { body: body.into(), response_bytes };
        let kind = PendingKind::Barrier(self.barriers.join(id), local);
        self.connections.enqueue(id, PendingRequest { xid, op, start_us: now_us, kind });
    }

    /// Rejects a write on a read-only connection. `closeSession` is allowed, because a read-only session exists only
    /// on this node.
    fn on_read_only_write(&mut self, id: u64, xid: i64, op: i32, now_us: i64) {
        let mut response = StatusResponse::error(ErrorCode::NOT_READ_ONLY);
        if let Some(connection) = self.connections.get_mut(id)
            && op == ops::CLOSE_SESSION
        {
            connection.state = State::Draining;
            response =
                StatusResponse { then_close: Some(""), ..StatusResponse::error(ErrorCode::OK) };
        }
        self.queue_status(id, xid, op, response, now_us);
    }

    fn on_write(&mut self, id: u64, xid: i64, op: i32, body: &[u8], now_us: i64) {
        if self.connections.get(id).is_some_and(|connection| connection.read_only) {
            return self.on_read_only_write(id, xid, op, now_us);
        }
        if self.proposals.rejects_writes() {
            let response = StatusResponse::error(ErrorCode::SYSTEM_ERROR);
            return self.queue_status(id, xid, op, response, now_us);
        }
        if op == ops::IMPORT && !self.is_superuser(id) {
            self.metrics.auth_failed += 1;
            let response = StatusResponse::error(ErrorCode::NO_AUTH);
            return self.queue_status(id, xid, op, response, now_us);
        }
        if op == ops::RECONFIG && self.config.reconfig_enabled {
            return self.on_reconfig(id, xid, body, now_us);
        }
        if op == ops::RECONFIG {
            self.audit_reconfig(id, false);
        }
        let pending = PendingRequest { xid, op, start_us: now_us, kind: PendingKind::Write };
        let Some(connection) = self.connections.enqueue(id, pending) else { return };
        if op == ops::CLOSE_SESSION {
            connection.state = State::Draining;
        }
        connection.write_bytes += body.len();
        connection.traffic.writes += 1;
        connection.scanned_znodes += self.machine.estimate_scan(op, body);
        connection.largest_write_bytes = connection.largest_write_bytes.max(body.len());
        let (session, auth) = (connection.session, connection.auth);
        let is_clickhouse = connection.is_clickhouse_client;
        let header = WriteHeader { conn: id, session, xid: xid as i32, op, auth, is_clickhouse };
        let mut push = |op, body| {
            self.proposals.push(self.auth.sets_mut(), WriteHeader { op, ..header }, body);
        };
        match disabled(&self.config, op, body) {
            None => push(op, body),
            Some(_) if op == ops::MULTI => push(ops::MULTI_WITHOUT_TTL, body),
            Some(code) => push(ops::ERROR, &code.0.to_be_bytes()),
        }
    }

    pub(super) fn is_superuser(&self, id: u64) -> bool {
        self.connections.get(id).is_some_and(|c| is_superuser(&self.config, self.auth.ids(c.auth)))
    }

    /// Handles an auth packet. The new identities apply immediately to all later requests, but the response
    /// is sent only after the responses to earlier requests.
    fn on_auth(&mut self, id: u64, xid: i64, body: &[u8], now_us: i64) {
        if !self.config.ensemble_names.is_empty()
            && let Ok(("ensemble", name)) = decode_auth(body)
        {
            return self.on_ensemble_name(id, xid, name.unwrap_or_default(), now_us);
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        let mut response = StatusResponse::error(ErrorCode::OK);
        response.without_zxid = true;
        let before = connection.scope.clone();
        if !self.auth.add_credentials(connection, body, &self.config, self.machine.meter()) {
            connection.state = State::Draining;
            response.error = ErrorCode::AUTH_FAILED;
            response.then_close = Some("authentication failed");
            self.metrics.auth_failed += 1;
            self.record_rejection(id, Cause::Credentials, 0);
        }
        self.review_access(id, &before);
        self.queue_status(id, xid, ops::AUTH, response, now_us);
    }

    /// Checks the ensemble name that a client expects. On a mismatch, closes the connection without a response, so that
    /// the client tries the next server. An error response would make the client give up its session.
    fn on_ensemble_name(&mut self, id: u64, xid: i64, name: &[u8], now_us: i64) {
        let names = &self.config.ensemble_names;
        if !name.is_empty() && !names.iter().any(|own| own.as_bytes() == name) {
            self.record_rejection(id, Cause::EnsembleName, 0);
            return self.close(
                id,
                Action::Close,
                "the client sent an ensemble name that is not in auth.ensemble_names",
            );
        }
        let mut response = StatusResponse::error(ErrorCode::OK);
        response.without_zxid = true;
        self.queue_status(id, xid, ops::AUTH, response, now_us);
    }

    /// Queues a SASL token for verification outside the engine. As in ZooKeeper, the client gets a null token if SASL
    /// is disabled, and is disconnected if its token is malformed.
    fn on_sasl(&mut self, id: u64, xid: i64, body: &[u8], now_us: i64) {
        let Ok(Some(token)) = Reader::new(body).buf() else {
            return self.close(id, Action::Close, "SASL request has no token");
        };
        if token.len() > SASL_TOKEN_BYTES_MAX {
            self.metrics.auth_failed += 1;
            let length = token.len();
            let reason =
                format!("SASL token of {length} bytes exceeds the limit of {SASL_TOKEN_BYTES_MAX}");
            return self.close(id, Action::Close, reason);
        }
        if !self.config.sasl_enabled {
            let kind = PendingKind::Token(SaslResponse { token: None, error: ErrorCode::OK });
            let pending = PendingRequest { xid, op: ops::SASL, start_us: now_us, kind };
            return self.respond_in_order(id, pending);
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.state = State::AwaitingDriver;
        let address = self.config.hash_address(&connection.address);
        let kind = PendingKind::Driver;
        self.connections.enqueue(id, PendingRequest { xid, op: ops::SASL, start_us: now_us, kind });
        self.auth.submit_sasl_token(id, address, token, now_us);
    }

    /// Applies the result of verifying a connection's latest SASL token, and sends the response to the client.
    pub fn send_sasl_response(&mut self, id: u64, step: SaslStep, now_us: i64) {
        let before = self.connections.get(id).map_or_default(|c| c.scope.clone());
        let response = self.auth.complete_sasl_step(id, step, &mut self.connections, &self.config);
        self.metrics.auth_failed += u64::from(response.error != ErrorCode::OK);
        self.review_access(id, &before);
        let kind = PendingKind::Token(response);
        self.complete_driver_request(id, ops::SASL, (ops::SASL, kind), now_us);
    }

    /// Queues a `reconfig` request for processing outside the engine, if the client may write `/zookeeper/config`.
    ///
    /// Membership changes have their own log entries and bypass the state machine. The connection accepts no further
    /// requests until `complete_reconfig`.
    fn on_reconfig(&mut self, id: u64, xid: i64, body: &[u8], now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let mut kind = PendingKind::Driver;
        if self.machine.may_reconfigure(self.auth.ids(connection.auth)) {
            connection.state = State::AwaitingDriver;
            self.proposals.push_reconfig(id, body);
        } else {
            kind = PendingKind::StatusResponse(StatusResponse::error(ErrorCode::NO_AUTH));
        }
        let pending = PendingRequest { xid, op: ops::RECONFIG, start_us: now_us, kind };
        if matches!(pending.kind, PendingKind::StatusResponse(_)) {
            self.audit_reconfig(id, false);
            return self.respond_in_order(id, pending);
        }
        self.connections.enqueue(id, pending);
    }

    /// Completes a `reconfig` request. On success, the response is the current content of `/zookeeper/config`.
    pub fn complete_reconfig(&mut self, id: u64, error: i32, now_us: i64) {
        self.audit_reconfig(id, error == ErrorCode::OK.0);
        if error != ErrorCode::OK.0 {
            let kind = PendingKind::StatusResponse(StatusResponse::error(ErrorCode(error)));
            return self.complete_driver_request(id, ops::RECONFIG, (ops::RECONFIG, kind), now_us);
        }
        let mut body = Vec::new();
        body.put_string(CONFIG_PATH);
        body.put_bool(false);
        let kind = PendingKind::Local(LocalRequest { body: body.into(), response_bytes: 0 });
        self.complete_driver_request(id, ops::RECONFIG, (ops::GET_DATA, kind), now_us);
    }

    /// Completes a `reconfig` or SASL request that the Python server has processed. Replaces the queued request with
    /// `response` and resumes the connection.
    fn complete_driver_request(
        &mut self,
        id: u64,
        op: i32,
        response: (i32, PendingKind),
        now_us: i64,
    ) {
        self.observe(now_us);
        self.begin_turn();
        let Some(connection) = self.connections.get_mut(id) else { return };
        let request = connection.queue.back_mut().filter(|last| last.op == op);
        let Some(last) = request.filter(|_| connection.state == State::AwaitingDriver) else {
            return;
        };
        (last.op, last.kind) = response;
        connection.state = State::Open;
        self.serve_queued(id, now_us);
        self.consume_buffered(id, now_us);
        self.stop_when_full(id);
        self.resume_stopped();
    }

    fn audit_reconfig(&mut self, id: u64, succeeded: bool) {
        if let Some(connection) = self.connections.get(id) {
            self.auth.audit_reconfig(connection, succeeded);
        }
    }

    pub(super) fn queue_status(
        &mut self,
        id: u64,
        xid: i64,
        op: i32,
        response: StatusResponse,
        now_us: i64,
    ) {
        let kind = PendingKind::StatusResponse(response);
        self.respond_in_order(id, PendingRequest { xid, op, start_us: now_us, kind });
    }

    /// Responds immediately if the connection's queue is empty, and otherwise queues the response.
    fn respond_in_order(&mut self, id: u64, pending: PendingRequest) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.queue.is_empty() {
            self.serve(id, &pending, pending.start_us);
        } else {
            self.connections.enqueue(id, pending);
        }
    }
}
