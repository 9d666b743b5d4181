//! Client certificates, and the pins of those that the operator issues.
//!
//! An issued subject depends only on the application's name, so it cannot tell a removed certificate from its
//! successor. Such subjects are therefore *reserved*.
//!
//! Invariant: a connection has the identity of a reserved subject only while a line of `auth.applications_file` pins
//! its certificate. Nothing else, such as the CA that signed it, can grant that identity.

use core::fmt::Write as _;

use sha2::{Digest, Sha256};

use crate::auth::AuthId;

/// Returns whether a formatted subject has the form `UID=NAME@raftkeeper`.
pub fn is_reserved_subject(subject: &str) -> bool {
    subject.starts_with("UID=") && subject.ends_with("@raftkeeper") && !subject.contains(',')
}

/// A client's verified certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    pub(super) identity: AuthId,
    /// Whether the identity bypasses ACL checks.
    pub(super) is_super: bool,
    /// For a reserved subject, the identity of the lines that pin this certificate: `x509:SUBJECT sha256=HEX`. It is
    /// no certificate's subject, because a subject has a backslash before each `=` in a value.
    pub(super) pin: Option<Box<AuthId>>,
}

impl ClientCertificate {
    /// Describes the DER certificate `encoded`, which has the formatted `subject`.
    pub fn new(subject: &str, encoded: &[u8], is_super: bool) -> Self {
        let identity = |id: &str| AuthId { scheme: "x509".into(), id: id.into() };
        let pin = is_reserved_subject(subject).then(|| {
            let mut id = format!("{subject} sha256=");
            for byte in Sha256::digest(encoded) {
                // Writing to a String cannot fail.
                let _ = write!(id, "{byte:02x}");
            }
            Box::new(identity(&id))
        });
        Self { identity: identity(subject), is_super, pin }
    }
}
