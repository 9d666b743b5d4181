//! SASL authentication: passes tokens between clients and the Python server (the driver), which implements the
//! mechanisms.
//!
//! The engine treats tokens as opaque. While the driver verifies a token, the connection accepts no further
//! requests, so all later requests run with the new identity. Like any other identity, a SASL identity is
//! replicated with each write, so all members make the same ACL decisions.
//!
//! A login waits only with its first token, in a `LoginQueue`. Its later tokens go before all first tokens, so an
//! overloaded member finishes the logins that it has started. No token waits longer than `SASL_WAIT_US_MAX`.

use std::collections::BTreeMap;

use super::sets::{is_within_size_limit, super_id};
use super::{Authenticator, own_ids};
use crate::auth::AuthId;
use crate::error::ErrorCode;
use crate::fairness::LoginQueue;
use crate::front::config::Config;
use crate::front::connection::{Connection, Connections, SaslResponse};
use crate::front::limits::{AUTH_IDS_MAX, SASL_TOKENS_PER_TURN};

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
    open: BTreeMap<u64, Exchange>,
    /// The connections whose first token is waiting, by the hash of their address.
    starting: LoginQueue<u64>,
    /// The connections whose later token is waiting.
    continuing: LoginQueue<u64>,
    /// The connections that have closed during an exchange since the last call to `take_sasl_events`.
    closed: Vec<u64>,
    /// Whether a token has arrived since that call.
    has_new_token: bool,
}

#[derive(Debug, Default)]
struct Exchange {
    /// The token that is waiting to be verified.
    token: Option<Box<[u8]>>,
    /// When the latest token arrived.
    arrived_us: i64,
    tokens_taken: usize,
}

impl Authenticator {
    /// Stores a client's SASL token until the server collects it for verification. `address` is the hash of the
    /// client's address.
    pub fn submit_sasl_token(&mut self, id: u64, address: u64, token: &[u8], now_us: i64) {
        let exchanges = &mut self.exchanges;
        let exchange = exchanges.open.entry(id).or_default();
        (exchange.token, exchange.arrived_us) = (Some(token.into()), now_us);
        if exchange.tokens_taken.is_multiple_of(SASL_TOKENS_PER_TURN) {
            exchanges.starting.push(address, id);
        } else {
            exchanges.continuing.push(address, id);
        }
        exchanges.has_new_token = true;
    }

    /// Returns the connections whose token has been waiting for its turn since `since_us` or longer.
    pub fn sasl_waiting_since(&self, since_us: i64) -> impl Iterator<Item = u64> {
        self.exchanges
            .open
            .iter()
            .filter(move |(_, exchange)| {
                exchange.token.is_some() && exchange.arrived_us <= since_us
            })
            .map(|(&id, _)| id)
    }

    /// Aborts any SASL exchange in progress on a connection that is closing.
    pub fn abort_sasl(&mut self, id: u64) {
        if self.exchanges.open.remove(&id).is_some() {
            self.exchanges.starting.remove(id);
            self.exchanges.continuing.remove(id);
            self.exchanges.closed.push(id);
        }
    }

    /// Returns whether a token has arrived or an exchange has been aborted since the last call to `take_sasl_events`.
    pub const fn wants_sasl_events(&self) -> bool {
        self.exchanges.has_new_token || !self.exchanges.closed.is_empty()
    }

    /// Returns the connections that have closed during an exchange since the last call. The caller must then call
    /// `take_sasl_token` until it returns `None`.
    pub fn take_sasl_events(&mut self) -> Vec<u64> {
        self.exchanges.has_new_token = false;
        core::mem::take(&mut self.exchanges.closed)
    }

    /// Takes the token that is to be verified next, with its connection.
    pub fn take_sasl_token(&mut self) -> Option<(u64, Box<[u8]>)> {
        let exchanges = &mut self.exchanges;
        let (id, _) = exchanges.continuing.pop().or_else(|| exchanges.starting.pop())?;
        let exchange = exchanges.open.get_mut(&id)?;
        exchange.tokens_taken += 1;
        Some((id, exchange.token.take()?))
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
