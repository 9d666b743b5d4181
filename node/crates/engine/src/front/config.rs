//! The configuration of the engine's client-facing front end.

use std::hash::BuildHasher;

use super::auth::digest::DigestAlgorithm;
use super::auth::superuser::SuperuserToken;
use super::keyed_hash::KeyedState;
use crate::auth::AuthId;

/// The settings of the engine's client-facing front end, [`Front`](super::Front).
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// A random ID of this process. It is also the key of the engine's hash function, so it must be kept
    /// secret from clients.
    pub origin: u64,
    /// This node's member ID.
    pub member: u32,
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    pub frame_bytes_max: usize,
    /// The largest write that fits into the log. It is one of the bounds of `large_request_bytes_max`.
    pub large_write_bytes_max: usize,
    pub batch_bytes_max: usize,
    /// The number of outstanding requests at which the node stops reading from a connection.
    pub connection_outstanding_max: usize,
    /// The limit on outstanding requests across all connections.
    pub outstanding_max: usize,
    /// The limit on buffered output for one connection. A connection that exceeds it is aborted.
    pub unsent_bytes_max: usize,
    /// The memory budget for all clients together, excluding the tree. See the `budget` module.
    pub memory_bytes_max: usize,
    /// The hash algorithm of the `digest` scheme. `None` disables the scheme.
    pub digest_algorithm: Option<DigestAlgorithm>,
    pub super_digest: String,
    pub superuser_token: Option<SuperuserToken>,
    /// The settings that clients can observe, as JSON, for `IMPORT_STATUS`.
    pub public_settings: String,
    /// A client must authenticate with at least one of these schemes before it is served. Empty if authentication
    /// is optional.
    pub required_schemes: Vec<String>,
    /// The names accepted by the `ensemble` auth scheme. Empty to disable the scheme.
    pub ensemble_names: Vec<String>,
    pub skip_acl: bool,
    /// Whether SASL authentication is enabled.
    pub sasl_enabled: bool,
    pub reconfig_enabled: bool,
    pub ttl_enabled: bool,
    /// How long to keep a container znode that has never had a child. 0 keeps it indefinitely.
    pub container_unused_ms: i64,
    /// This node's availability zone, for clients that prefer a server in their zone. Empty if not configured.
    pub zone: String,
    /// Whether every read waits until this node has applied all previously committed writes.
    pub linearizable_reads: bool,
    /// Whether clients that opt in may read while this node has no leader.
    pub read_only_mode: bool,
    /// The amount of work after which `apply` yields to its caller. Measured in steps of about 10 ns (see
    /// `machine::work`), and must be at least 1.
    pub apply_steps_max: usize,
}

impl Config {
    /// Returns a keyed hash of a client address.
    pub(super) fn hash_address(&self, address: &str) -> u64 {
        KeyedState::new(self.origin).hash_one(address)
    }

    pub(super) fn hash_identity(&self, identity: &AuthId) -> u64 {
        KeyedState::new(self.origin).hash_one(identity)
    }
}
