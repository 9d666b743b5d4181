//! Logins by SASL: a client sends tokens, and the driver answers each, until it knows who the client is.
//!
//! What a token means is not known here. A token is handed out, and its connection takes nothing more until it is
//! answered. So whatever the client asks after its login is asked as the one who has logged in. From then on that id
//! travels with its requests, as every other id does, and all members judge them alike.

use std::collections::{BTreeMap, BTreeSet};

use super::auth_sets::{fits, super_id};
use super::connections::{PendingKind, PendingRequest, State, TokenAnswer};
use super::limits::{AUTH_IDS_MAX, SASL_TOKEN_BYTES_MAX};
use super::replies::{ERROR_AT, begin_reply, end_reply};
use super::requests::own_ids;
use super::{Action, Front};
use crate::auth::AuthId;
use crate::error::ErrorCode;
use crate::jute::{Reader, Writer, patch_i32};
use crate::ops;

const SCHEME: &str = "sasl";

/// What the driver makes of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginStep {
    /// The client is to answer this token.
    GoesOn(Box<[u8]>),
    /// The client is `name`, and gets the last token if there is one. `is_super` passes every ACL.
    Done {
        name: String,
        is_super: bool,
        token: Option<Box<[u8]>>,
    },
    Failed,
}

/// SASL exchanges in progress. A token stays here until the driver is ready to verify it, so that closing its
/// connection frees it.
#[derive(Debug, Default)]
pub struct Logins {
    /// By connection, with the token that the driver has not taken yet.
    open: BTreeMap<u64, Option<Box<[u8]>>>,
    /// Connections that have sent a token or closed since the last `take_sasl_events`.
    changed: BTreeSet<u64>,
}

impl Logins {
    /// Ends the exchange of a connection that is closing, if it has one.
    pub fn abandon(&mut self, id: u64) {
        if self.open.remove(&id).is_some() {
            self.changed.insert(id);
        }
    }
}

impl Front {
    /// Hands the token out. Where nobody can log in, the client gets a null token, as from ZooKeeper, and gives up or
    /// goes on as nobody. ZooKeeper hangs up on a client whose token cannot be read, too.
    pub(super) fn on_sasl(&mut self, id: u64, xid: i32, body: &[u8], now_us: i64) {
        let Ok(Some(token)) = Reader::new(body).buf() else {
            return self.end(id, Action::Close, "a request sasl without a token");
        };
        if token.len() > SASL_TOKEN_BYTES_MAX {
            self.metrics.auth_failed += 1;
            let length = token.len();
            let reason =
                format!("SASL token of {length} bytes exceeds the limit of {SASL_TOKEN_BYTES_MAX}");
            return self.end(id, Action::Close, reason);
        }
        if !self.config.sasl_enabled {
            let kind = PendingKind::Token(TokenAnswer { token: None, error: ErrorCode::OK });
            let pending = PendingRequest { xid, op: ops::SASL, start_us: now_us, kind };
            return self.answer_in_turn(id, pending);
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.state = State::Asking;
        let kind = PendingKind::Driver;
        connection.push(PendingRequest { xid, op: ops::SASL, start_us: now_us, kind });
        self.outstanding += 1;
        self.logins.open.insert(id, Some(token.into()));
        self.logins.changed.insert(id);
    }

    /// Returns whether `take_sasl_events` has any events.
    pub fn wants_logins(&self) -> bool {
        !self.logins.changed.is_empty()
    }

    /// Returns (connection, remote address) for each new token, and (connection, `None`) for each connection that
    /// closed during its exchange.
    pub fn take_sasl_events(&mut self) -> Vec<(u64, Option<String>)> {
        let changed = core::mem::take(&mut self.logins.changed);
        let address = |id| {
            self.logins.open.get(&id)?;
            Some(self.connections.get(id)?.address.to_string())
        };
        changed.into_iter().map(|id| (id, address(id))).collect()
    }

    /// Takes a connection's waiting token. Returns `None` if the connection has closed.
    pub fn take_sasl_token(&mut self, id: u64) -> Option<Box<[u8]>> {
        self.logins.open.get_mut(&id)?.take()
    }

    /// Answers the token that this connection sent last.
    pub fn send_sasl_response(&mut self, id: u64, step: LoginStep, now_us: i64) {
        if !matches!(step, LoginStep::GoesOn(_)) {
            self.logins.open.remove(&id);
        }
        let answer = match step {
            LoginStep::GoesOn(token) => TokenAnswer { token: Some(token), error: ErrorCode::OK },
            LoginStep::Done { name, is_super, token } if self.log_in(id, &name, is_super) => {
                TokenAnswer { token, error: ErrorCode::OK }
            }
            LoginStep::Done { .. } | LoginStep::Failed => {
                self.metrics.auth_failed += 1;
                let is_required = self.config.required_schemes.iter().any(|one| one == SCHEME);
                let error = if is_required {
                    ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH
                } else {
                    ErrorCode::AUTH_FAILED
                };
                TokenAnswer { token: None, error }
            }
        };
        let kind = PendingKind::Token(answer);
        self.answer_asked(id, ops::SASL, (ops::SASL, kind), now_us);
    }

    /// Adds the id to those of the connection; false if it would have too many.
    fn log_in(&mut self, id: u64, name: &str, is_super: bool) -> bool {
        let Some(connection) = self.connections.get_mut(id) else { return false };
        let skip_acl = self.config.skip_acl;
        let mut ids = own_ids(self.auth_sets.ids(connection.auth), skip_acl).to_vec();
        let own = AuthId { scheme: SCHEME.into(), id: name.into() };
        for new in [Some(own), is_super.then(super_id)].into_iter().flatten() {
            if !ids.contains(&new) {
                ids.push(new);
            }
        }
        if ids.len() > AUTH_IDS_MAX || !fits(&ids) {
            return false;
        }
        if skip_acl {
            ids.push(super_id());
        }
        let before = core::mem::replace(&mut connection.auth, self.auth_sets.acquire(ids));
        self.auth_sets.release(before);
        true
    }

    /// Writes a reply whose header has zxid 0, as in ZooKeeper.
    pub(super) fn write_token(&mut self, id: u64, xid: i32, answer: &TokenAnswer) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.state != State::Closed {
            Self::mark_dirty(&mut self.buffers, &mut self.dirty, connection);
            let at = begin_reply(&mut connection.out, xid, 0);
            connection.out.put_buf(answer.token.as_deref());
            end_reply(&mut connection.out, at, ErrorCode::OK);
            patch_i32(&mut connection.out, at + ERROR_AT, answer.error.0);
        }
        if answer.error != ErrorCode::OK {
            self.end(id, Action::Close, "its login failed");
        }
    }
}
