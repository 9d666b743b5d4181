//! Describes a failed handshake in plain words. `rustls` and `webpki` print only the names of their error variants.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// Returns why a handshake failed. The text contains no time, so the event history can sum up its repeats.
pub fn describe_failure(error: &io::Error) -> String {
    let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else {
        return error.to_string();
    };
    match error {
        Error::NoCertificatesPresented => {
            "the client sent no certificate, but client.tls_client_auth requires one".into()
        }
        Error::InvalidCertificate(error) => {
            format!("the client's certificate {}", describe_certificate(error))
        }
        Error::AlertReceived(AlertDescription::UnknownCA) => {
            "the client does not trust the CA of this member's certificate".into()
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the client says that this member's certificate has expired".into()
        }
        Error::AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate,
        ) => "the client rejects this member's certificate; check its names, dates and CA".into(),
        Error::PeerIncompatible(detail) => {
            format!("the client offers no supported TLS version or algorithm ({detail:?})")
        }
        // OpenSSL sends its alert unencrypted if it rejects the server's certificate in TLS 1.3.
        Error::DecryptError => {
            "cannot decrypt the client's message; it may reject this member's certificate".into()
        }
        Error::InvalidMessage(_) => "the client sent something other than a TLS handshake".into(),
        _ => error.to_string(),
    }
}

/// Returns what is wrong with a certificate, as a phrase that follows its name.
fn describe_certificate(error: &CertificateError) -> String {
    use webpki::Error::{
        CaUsedAsEndEntity, CertExpired, CertNotValidYet, InvalidSignatureForPublicKey,
        RequiredEkuNotFoundContext, UnknownIssuer,
    };

    let CertificateError::Other(other) = error else {
        return format!("is malformed, or does not match the client's key ({error})");
    };
    match other.0.downcast_ref::<webpki::Error>() {
        Some(CertExpired { .. }) => "or its CA has expired".into(),
        Some(CertNotValidYet { .. }) => "or its CA is not valid yet; check the clocks".into(),
        // The signature is wrong if another CA has the name of a trusted one.
        Some(UnknownIssuer | InvalidSignatureForPublicKey) => {
            "is not signed by a CA in client.tls_ca".into()
        }
        Some(CaUsedAsEndEntity) => "is self-signed or a CA, and is not in client.tls_ca".into(),
        Some(RequiredEkuNotFoundContext(_)) => "lacks the extended key usage clientAuth".into(),
        _ => format!("or its chain is not valid for a TLS client ({})", other.0),
    }
}
