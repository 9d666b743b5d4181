//! Client authentication. A connection gets its identities from its IP address, TLS certificate, auth packets and SASL.

pub mod audit;
pub mod certificate;
pub mod digest;
pub mod sasl;
pub mod sets;
pub mod superuser;

use audit::Audit;
use certificate::ClientCertificate;
use sasl::SaslExchanges;
use sets::{AuthSetId, AuthSets, authenticate, decode_auth, is_within_size_limit, super_id};

use super::config::Config;
use super::confinement::applications::{Applications, Scope};
use super::connection::Connection;
use super::keyed_hash::KeyedState;
use crate::auth::AuthId;
use crate::machine::STEPS_PER_PATH;
use crate::meter::Meter;
use superuser::{TOKEN_SCHEME, UNCONFINED_SCHEME, is_superuser, is_token, with_token};

/// The identities of all connections, their SASL exchanges, and the audit log of their writes.
pub struct Authenticator {
    sets: AuthSets,
    exchanges: SaslExchanges,
    /// `None` unless audit logging is enabled.
    audit: Option<Audit>,
    /// `None` without `auth.applications_file`.
    applications: Option<Applications>,
}

impl Authenticator {
    pub fn new(hash: KeyedState) -> Self {
        Self {
            sets: AuthSets::new(hash),
            exchanges: SaslExchanges::default(),
            audit: None,
            applications: None,
        }
    }

    pub fn set_applications(&mut self, applications: Applications) {
        self.applications = Some(applications);
    }

    /// Returns the part of the tree that a connection may use with its current identities.
    pub fn scope_of(&self, connection: &Connection, config: &Config) -> Scope {
        let ids = self.ids(connection.auth);
        match &self.applications {
            Some(applications) if !connection.is_unconfined && !is_superuser(config, ids) => {
                // The lines of a reserved subject name the pin, so they do not apply to its other certificates.
                let pin = connection.pin.as_deref();
                let logins = ids.iter().filter(|id| pin.is_none() || &*id.scheme != "x509");
                applications.scope_of(&connection.address, logins.chain(pin))
            }
            _ => Scope::Tree,
        }
    }

    /// Returns whether a connection's pin has been added or removed since it connected.
    pub fn has_outdated_pin(&self, connection: &Connection) -> bool {
        connection.pin.as_ref().is_some_and(|pin| self.is_pinned(pin) == self.lacks_pin(connection))
    }

    /// Returns whether a connection lacks the identity of its certificate, because no line pinned it when it connected.
    pub fn lacks_pin(&self, connection: &Connection) -> bool {
        connection.pin.is_some()
            && !self.ids(connection.auth).iter().any(|id| &*id.scheme == "x509")
    }

    fn is_pinned(&self, pin: &AuthId) -> bool {
        self.applications.as_ref().is_some_and(|applications| applications.has_login(pin))
    }

    pub fn ids(&self, set: AuthSetId) -> &[AuthId] {
        self.sets.ids(set)
    }

    pub const fn sets(&self) -> &AuthSets {
        &self.sets
    }

    /// Returns mutable access to the interned identity lists. Each queued write holds a reference to its client's
    /// list.
    pub const fn sets_mut(&mut self) -> &mut AuthSets {
        &mut self.sets
    }

    /// Returns the identities of a new connection from `address`.
    pub fn connect(&mut self, address: &str, config: &Config) -> AuthSetId {
        self.intern(vec![AuthId { scheme: "ip".into(), id: address.into() }], config)
    }

    pub fn disconnect(&mut self, connection: &Connection) {
        self.abort_sasl(connection.id);
        self.sets.release(connection.auth);
    }

    /// Returns whether a connection has authenticated with one of `Config::required_schemes`.
    ///
    /// Also returns true if the client has presented the node's superuser token. Other superusers must still use a
    /// required scheme.
    pub fn has_required_scheme(&self, connection: &Connection, config: &Config) -> bool {
        let (ids, required) = (self.ids(connection.auth), &config.required_schemes);
        ids.iter().any(|id| required.iter().any(|scheme| **scheme == *id.scheme))
            || connection.has_superuser_token
    }

    /// Adds the subject of a verified client certificate as an `x509` identity, unless it is reserved and no line pins
    /// the certificate. Returns false if the subject is too long.
    pub fn add_certificate(
        &mut self,
        connection: &mut Connection,
        certificate: &ClientCertificate,
        config: &Config,
    ) -> bool {
        connection.pin.clone_from(&certificate.pin);
        if certificate.pin.as_ref().is_some_and(|pin| !self.is_pinned(pin)) {
            return true;
        }
        let mut ids = own_ids(self.ids(connection.auth), config.skip_acl).to_vec();
        if certificate.is_super {
            ids.push(super_id());
        }
        ids.push(certificate.identity.clone());
        if !is_within_size_limit(&ids) {
            return false;
        }
        self.replace(connection, ids, config);
        true
    }

    /// Verifies an auth packet and adds the resulting identities to the connection. Returns false if authentication
    /// fails.
    pub fn add_credentials(
        &mut self,
        connection: &mut Connection,
        packet: &[u8],
        config: &Config,
        meter: &Meter,
    ) -> bool {
        let own = own_ids(self.ids(connection.auth), config.skip_acl);
        let bytes: usize = own.iter().map(|identity| identity.id.len()).sum();
        meter.charge(own.len() * STEPS_PER_PATH);
        meter.charge_processing(bytes + packet.len());
        let ids = match decode_auth(packet) {
            Ok((TOKEN_SCHEME, token)) => with_token(config, own, token.unwrap_or_default())
                .inspect(|_| connection.has_superuser_token = true),
            Ok((UNCONFINED_SCHEME, token)) => is_token(config, token.unwrap_or_default())
                .then(|| own.to_vec())
                .inspect(|_| connection.is_unconfined = true),
            _ => authenticate(own, packet, config.digest_algorithm, &config.super_digest),
        };
        let Some(ids) = ids else { return false };
        self.replace(connection, ids, config);
        true
    }

    fn replace(&mut self, connection: &mut Connection, ids: Vec<AuthId>, config: &Config) {
        let before = core::mem::replace(&mut connection.auth, self.intern(ids, config));
        self.sets.release(before);
        connection.scope = self.scope_of(connection, config);
    }

    fn intern(&mut self, mut ids: Vec<AuthId>, config: &Config) -> AuthSetId {
        if config.skip_acl {
            ids.push(super_id());
        }
        self.sets.acquire(ids)
    }
}

/// Returns the identities that a connection has actually authenticated as. This excludes the superuser identity
/// that `skip_acl` appends to every connection's `ids`.
pub fn own_ids(ids: &[AuthId], skip_acl: bool) -> &[AuthId] {
    if skip_acl { &ids[..ids.len().saturating_sub(1)] } else { ids }
}
