//! TLS configuration and client certificate verification for the client port. Socket I/O is in `stream.rs`.

pub mod certificate;
mod client_verifier;
mod config;
mod failure;
mod path_rules;
mod subject;
mod version_1;

#[cfg(test)]
pub use client_verifier::ClientVerifier;
pub use config::{ClientAuth, InvalidTlsConfig, TlsConfig};
pub use failure::describe_failure;

use raftkeeper_engine::front::ClientCertificate;
use rustls::ServerConnection;
use webpki::EndEntityCert;

use crate::limits::SUBJECT_BYTES_MAX;

/// Returns the client's verified certificate, or `None` if the client presented no certificate or the
/// subject is empty.
///
/// # Errors
/// Returns the reason for rejecting the client if the subject is malformed or too long.
pub fn certificate_of_client(
    session: &ServerConnection,
    super_subject: &str,
) -> Result<Option<ClientCertificate>, &'static str> {
    let Some(encoded) = session.peer_certificates().and_then(<[_]>::first) else { return Ok(None) };
    let subject = subject_of(encoded)?;
    Ok(subject.map(|subject| ClientCertificate::new(&subject, encoded, subject == super_subject)))
}

/// Returns a certificate's subject, or `None` if it is empty.
pub fn subject_of(encoded: &[u8]) -> Result<Option<String>, &'static str> {
    let certificate = version_1::ClientCertificate::new(encoded);
    let subject = EndEntityCert::try_from(&certificate.encoded)
        .ok()
        .and_then(|parsed| subject::describe(parsed.subject()).ok())
        .ok_or("cannot parse the client certificate's subject")?;
    if subject.len() > SUBJECT_BYTES_MAX {
        return Err("the client certificate's subject is too long");
    }
    Ok(Some(subject).filter(|subject| !subject.is_empty()))
}
