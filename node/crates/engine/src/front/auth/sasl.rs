//! SASL authentication: passes tokens between clients and the Python server (the driver), which implements the
//! mechanisms.
//!
//! The engine treats tokens as opaque. While the driver verifies a token, the connection accepts no further
//! requests, so all later requests run with the new identity. Like any other identity, a SASL identity is
//! replicated with each write, so all members make the same ACL decisions.

use std::collections::{BTreeMap, BTreeSet};

use super::sets::{is_within_size_limit, super_id};
use super::{Authenticator, own_ids};
use crate::auth::AuthId;
use crate::error::ErrorCode;
use crate::front::config::Config;
use crate::front::connection::{Connection, Connections, SaslResponse};
use crate::front::limits::AUTH_IDS_MAX;

const SCHEME: &str = "sasl";

/// The result of evaluating a client's SASL token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SaslStep {
    /// The exchange continues. Holds the challenge token to send to the client.
    Challenge(Box<[u8]>),
    /// The client has authenticated as `name`. `token` is an optional final token to send to it. If
    /// `is_super` is set, the client bypasses ACL checks.
    Done {
        name: String,
        is_super: bool,
        token: Option<Box<[u8]>>,
    },
    Failed,
}

/// The SASL exchanges in progress.
///
/// A client's token stays here until the Python server is ready to verify it. That way, the token can be
/// freed if the connection closes first.
#[derive(Debug, Default)]
pub struct SaslExchanges {
    /// The SASL exchanges in progress by connection, each with the token that is waiting to be verified.
    open: BTreeMap<u64, Option<Box<[u8]>>>,
    /// Connections that have sent a SASL token or have closed since the last call to `take_sasl_events`.
    changed: BTreeSet<u64>,
}

impl Authenticator {
    /// Stores a client's SASL token until the server collects it for verification.
    pub fn submit_sasl_token(&mut self, id: u64, token: &[u8]) {
        self.exchanges.open.insert(id, Some(token.into()));
        self.exchanges.changed.insert(id);
    }

    /// Aborts any SASL exchange in progress on a connection that is closing.
    pub fn abort_sasl(&mut self, id: u64) {
        if self.exchanges.open.remove(&id).is_some() {
            self.exchanges.changed.insert(id);
        }
    }

    /// Returns whether `take_sasl_events` has any events.
    pub fn wants_sasl_events(&self) -> bool {
        !self.exchanges.changed.is_empty()
    }

    /// Returns the SASL events since the last call, as (connection ID, remote address). The address is `Some` if
    /// the client has sent a new token, and `None` if the connection closed during the exchange.
    pub fn take_sasl_events(&mut self, connections: &Connections) -> Vec<(u64, Option<String>)> {
        let changed = core::mem::take(&mut self.exchanges.changed);
        let address = |id| {
            self.exchanges.open.get(&id)?;
            Some(connections.get(id)?.address.to_string())
        };
        changed.into_iter().map(|id| (id, address(id))).collect()
    }

    /// Takes a connection's pending SASL token. Returns `None` if there is none, for example because the connection has
    /// closed.
    pub fn take_sasl_token(&mut self, id: u64) -> Option<Box<[u8]>> {
        self.exchanges.open.get_mut(&id)?.take()
    }

    /// Applies the result of verifying a SASL token, and returns the response for the client.
    pub fn complete_sasl_step(
        &mut self,
        id: u64,
        step: SaslStep,
        connections: &mut Connections,
        config: &Config,
    ) -> SaslResponse {
        if !matches!(step, SaslStep::Challenge(_)) {
            self.exchanges.open.remove(&id);
        }
        match step {
            SaslStep::Challenge(token) => SaslResponse { token: Some(token), error: ErrorCode::OK },
            SaslStep::Done { name, is_super, token }
                if connections
                    .get_mut(id)
                    .is_some_and(|c| self.add_sasl_id(c, &name, is_super, config)) =>
            {
                SaslResponse { token, error: ErrorCode::OK }
            }
            SaslStep::Done { .. } | SaslStep::Failed => {
                let error = if config.required_schemes.iter().any(|scheme| scheme == SCHEME) {
                    ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH
                } else {
                    ErrorCode::AUTH_FAILED
                };
                SaslResponse { token: None, error }
            }
        }
    }

    /// Adds a `sasl` identity to a connection. Returns false if the connection would then exceed the limit on
    /// the number or total size of its identities.
    fn add_sasl_id(
        &mut self,
        connection: &mut Connection,
        name: &str,
        is_super: bool,
        config: &Config,
    ) -> bool {
        let mut ids = own_ids(self.ids(connection.auth), config.skip_acl).to_vec();
        let own = AuthId { scheme: SCHEME.into(), id: name.into() };
        for new in [Some(own), is_super.then(super_id)].into_iter().flatten() {
            if !ids.contains(&new) {
                ids.push(new);
            }
        }
        if ids.len() > AUTH_IDS_MAX || !is_within_size_limit(&ids) {
            return false;
        }
        self.replace(connection, ids, config);
        true
    }
}
