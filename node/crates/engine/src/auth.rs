//! Who a connection is: the ids that its requests carry into the log.

/// One authenticated identity, such as `digest` / `user:hash` or `ip` / `127.0.0.1`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AuthId {
    pub scheme: Box<str>,
    pub id: Box<str>,
}

impl AuthId {
    /// Nobody's id. It stands in the auth list of each request that comes by a member where
    /// clients can log in by SASL. Anybody may put ids of scheme `sasl` into an ACL there, as at a ZooKeeper with that
    /// provider. Members need not be configured alike: what the machine makes of a request depends on the entry alone.
    pub fn knows_sasl() -> Self {
        Self { scheme: "sasl".into(), id: "".into() }
    }
}
