//! The configuration of the front end.

use std::hash::BuildHasher;

use super::auth::digest::DigestAlgorithm;
use super::auth::superuser::SuperuserToken;
use super::keyed_hash::KeyedState;

/// What the node was configured with.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch of its own")]
pub struct Config {
    /// Names this process of this node. It also keys the hashes, so it must be random and no client
    /// may know it.
    pub origin: u64,
    /// Which member of the ensemble it is.
    pub member: u32,
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    pub frame_bytes_max: usize,
    pub batch_bytes_max: usize,
    /// Requests of one connection that may wait for an answer before it is not read any more.
    pub connection_outstanding_max: usize,
    /// The same for all connections together.
    pub outstanding_max: usize,
    /// Bytes of answers that may be made for one connection at once; with more, it is cut off.
    pub unsent_bytes_max: usize,
    /// Memory that all clients together can make this node hold beside the tree; see `budget.rs`.
    pub memory_bytes_max: usize,
    /// The hash of scheme `digest`; `None` switches the scheme off.
    pub digest_algorithm: Option<DigestAlgorithm>,
    pub super_digest: String,
    pub superuser_token: Option<SuperuserToken>,
    /// Schemes of which a client must have an id before it is answered anything; empty for none.
    pub required_schemes: Vec<String>,
    /// What clients may call this ensemble by scheme `ensemble`; empty where there is no such scheme.
    pub ensemble_names: Vec<String>,
    pub skip_acl: bool,
    /// The driver can carry out logins by SASL.
    pub sasl_enabled: bool,
    pub reconfig_enabled: bool,
    pub ttl_enabled: bool,
    /// How long a container may stay that never had a child; 0 for ever.
    pub container_unused_ms: i64,
    /// The zone this node is in, for clients that prefer their own; empty if it was told none.
    pub zone: String,
    /// Every read waits until this node knows what all others wrote before.
    pub linearizable_reads: bool,
    /// Without a leader, clients that ask for it are served for reading.
    pub read_only_mode: bool,
    /// Steps of work (`machine::work`) after which `apply` returns, so that others have their turn; at least 1.
    pub apply_steps_max: usize,
}

impl Config {
    /// Returns a keyed hash of a client address.
    pub(super) fn hash_address(&self, address: &str) -> u64 {
        KeyedState::new(self.origin).hash_one(address)
    }
}
