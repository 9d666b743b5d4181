//! Logins by SASL: a client sends tokens, and the driver answers each, until it knows who the client is.
//!
//! What a token means is not known here. A token is handed out, and its connection takes nothing more until it is
//! answered. So whatever the client asks after its login is asked as the one who has logged in. From then on that id
//! travels with its requests, as every other id does, and all members judge them alike.

use std::collections::{BTreeMap, BTreeSet};

use super::sets::{fits, super_id};
use super::{Authenticator, own_ids};
use crate::auth::AuthId;
use crate::error::ErrorCode;
use crate::front::config::Config;
use crate::front::connection::{Connection, Connections, TokenAnswer};
use crate::front::limits::AUTH_IDS_MAX;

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

impl Authenticator {
    /// Stores a client's token until the driver takes it.
    pub fn submit_login_token(&mut self, id: u64, token: &[u8]) {
        self.logins.open.insert(id, Some(token.into()));
        self.logins.changed.insert(id);
    }

    /// Ends the exchange of a connection that is closing, if it has one.
    pub fn abandon_login(&mut self, id: u64) {
        if self.logins.open.remove(&id).is_some() {
            self.logins.changed.insert(id);
        }
    }

    /// Returns whether `take_sasl_events` has any events.
    pub fn wants_logins(&self) -> bool {
        !self.logins.changed.is_empty()
    }

    /// Returns (connection, remote address) for each new token, and (connection, `None`) for each connection that
    /// closed during its exchange.
    pub fn take_sasl_events(&mut self, connections: &Connections) -> Vec<(u64, Option<String>)> {
        let changed = core::mem::take(&mut self.logins.changed);
        let address = |id| {
            self.logins.open.get(&id)?;
            Some(connections.get(id)?.address.to_string())
        };
        changed.into_iter().map(|id| (id, address(id))).collect()
    }

    /// Takes a connection's waiting token. Returns `None` if the connection has closed.
    pub fn take_sasl_token(&mut self, id: u64) -> Option<Box<[u8]>> {
        self.logins.open.get_mut(&id)?.take()
    }

    /// Applies the driver's verdict on a token, and returns the response for the client.
    pub fn complete_step(
        &mut self,
        id: u64,
        step: LoginStep,
        connections: &mut Connections,
        config: &Config,
    ) -> TokenAnswer {
        if !matches!(step, LoginStep::GoesOn(_)) {
            self.logins.open.remove(&id);
        }
        match step {
            LoginStep::GoesOn(token) => TokenAnswer { token: Some(token), error: ErrorCode::OK },
            LoginStep::Done { name, is_super, token }
                if connections
                    .get_mut(id)
                    .is_some_and(|c| self.add_sasl_id(c, &name, is_super, config)) =>
            {
                TokenAnswer { token, error: ErrorCode::OK }
            }
            LoginStep::Done { .. } | LoginStep::Failed => {
                let error = if config.required_schemes.iter().any(|scheme| scheme == SCHEME) {
                    ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH
                } else {
                    ErrorCode::AUTH_FAILED
                };
                TokenAnswer { token: None, error }
            }
        }
    }

    /// Adds a `sasl` identity. Returns false if the connection would have too many.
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
        if ids.len() > AUTH_IDS_MAX || !fits(&ids) {
            return false;
        }
        self.replace(connection, ids, config);
        true
    }
}
