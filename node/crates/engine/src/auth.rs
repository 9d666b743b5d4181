//! Client identities, which are logged with each request for ACL checks.

/// One authenticated identity, such as `digest` / `user:hash` or `ip` / `127.0.0.1`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AuthId {
    pub scheme: Box<str>,
    pub id: Box<str>,
}

impl AuthId {
    /// Returns a marker identity that is added to every request received by a member with SASL enabled.
    ///
    /// It matches no client, but makes `sasl` entries valid in ACLs, as on a ZooKeeper with that provider. Carrying it
    /// in the log entry keeps the result deterministic when members are configured differently.
    pub fn sasl_marker() -> Self {
        Self { scheme: "sasl".into(), id: "".into() }
    }
}
