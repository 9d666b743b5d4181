//! Who may import znodes, and what a tool needs to know before it does (ADR 19).

use super::auth_sets::super_id;
use super::handshake::passwords_agree;
use super::local::Scene;
use super::requests::own_ids;
use super::{Config, Front};
use crate::auth::AuthId;
use crate::error::ErrorCode;
use crate::jute::Writer;

/// The scheme by which a client presents the node's superuser token.
pub(super) const TOKEN_SCHEME: &str = "token";

/// A secret that makes a client of this node a superuser, and the file in which the node has stored it.
#[derive(Clone)]
pub struct SuperuserToken {
    pub secret: [u8; 16],
    pub file: String,
}

impl core::fmt::Debug for SuperuserToken {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(formatter, "the token in {}", self.file)
    }
}

/// Returns the ids of a connection after it presented a token, or `None` if the token is wrong.
pub(super) fn with_token(config: &Config, own: &[AuthId], given: &[u8]) -> Option<Vec<AuthId>> {
    config.superuser_token.as_ref().filter(|token| passwords_agree(token.secret, given))?;
    let mut ids = own.to_vec();
    ids.extend(Some(super_id()).filter(|id| !own.contains(id)));
    Some(ids)
}

/// `skip_acl` lets every client pass ACLs, but does not make it a superuser.
fn is_superuser(config: &Config, ids: &[AuthId]) -> bool {
    own_ids(ids, config.skip_acl).contains(&super_id())
}

impl Front {
    /// Accepts this token from now on.
    pub fn set_superuser_token(&mut self, token: SuperuserToken) {
        self.config.superuser_token = Some(token);
    }

    /// Returns the error for an import by this connection, or `None` if it may enter the log.
    pub(super) fn check_import(&mut self, id: u64) -> Option<ErrorCode> {
        let ids = self.auth_sets.ids(self.connections.get(id)?.auth);
        if is_superuser(&self.config, ids) {
            return None;
        }
        self.metrics.auth_failed += 1;
        Some(ErrorCode::NO_AUTH)
    }
}

impl Scene<'_> {
    /// Writes the response to `IMPORT_STATUS`.
    pub(super) fn put_import_status(&mut self) {
        self.out.put_bool(is_superuser(self.config, self.viewer.auth));
        self.out.put_i32(i32::try_from(self.config.frame_bytes_max).unwrap_or(i32::MAX));
        self.out.put_string(self.config.superuser_token.as_ref().map_or("", |token| &token.file));
    }
}
