//! TLS of the client port: which certificate is shown, and whose are believed.
//!
//! Nothing here touches a socket: see `stream.rs`.

pub mod certificate;
mod client_verifier;
mod config;
mod subject;
mod version_1;

#[cfg(test)]
pub use client_verifier::ClientVerifier;
pub use config::{ClientAuth, TlsConfig, Unusable};

use rustls::ServerConnection;
use webpki::EndEntityCert;

use crate::limits::SUBJECT_BYTES_MAX;

/// The subject of the client's certificate, `None` when it showed none. An error is the reason why it must not come in.
///
/// A connection has a certificate only if the client was asked for one, and only after it was verified.
pub fn subject_of_client(session: &ServerConnection) -> Result<Option<String>, &'static str> {
    let shown = session.peer_certificates().and_then(<[_]>::first);
    shown.map_or(Ok(None), |encoded| subject_of(encoded))
}

/// `None` if the certificate has no subject: then it says nothing of who the client is.
pub fn subject_of(encoded: &[u8]) -> Result<Option<String>, &'static str> {
    let certificate = version_1::ClientCertificate::new(encoded);
    let subject = EndEntityCert::try_from(&certificate.encoded)
        .ok()
        .and_then(|parsed| subject::describe(parsed.subject()).ok())
        .ok_or("the subject of the certificate cannot be read")?;
    if subject.len() > SUBJECT_BYTES_MAX {
        return Err("the subject of the certificate is too long");
    }
    Ok(Some(subject).filter(|subject| !subject.is_empty()))
}
