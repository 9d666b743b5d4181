//! Verifies client certificates against a trust store.
//!
//! The rules match OpenSSL's with partial chains enabled. They are also close to Java's, so a ZooKeeper trust store
//! can be reused:
//!
//! - A certificate that is itself in the trust store is accepted. Unless it is a CA, it cannot sign others.
//! - A certificate is accepted if its chain leads to a CA in the trust store. That CA need not be a root.
//!
//! `webpki` builds and verifies every chain, including those of version 1 certificates (see `version_1.rs`).

use std::fmt::Display;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use super::certificate::Certificate;
use super::config::InvalidTlsConfig;
use super::version_1::ClientCertificate;

/// A certificate that may sign others.
#[derive(Debug)]
struct Authority {
    validity: (i64, i64),
    anchor: TrustAnchor<'static>,
}

/// Verifies client certificates against one trust store.
#[derive(Debug)]
pub struct ClientVerifier {
    trusted: Vec<CertificateDer<'static>>,
    authorities: Vec<Authority>,
    algorithms: WebPkiSupportedAlgorithms,
    is_required: bool,
}

impl ClientVerifier {
    pub fn new(
        trusted: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
        is_required: bool,
    ) -> Result<Self, InvalidTlsConfig> {
        let invalid = |error: &dyn Display| {
            InvalidTlsConfig(format!("cannot parse a CA certificate: {error}"))
        };
        let mut authorities = Vec::new();
        for encoded in &trusted {
            let parsed = Certificate::parse(encoded).map_err(|error| invalid(&error))?;
            if !parsed.is_authority {
                continue;
            }
            let anchor = anchor_from_trusted_cert(encoded).map_err(|error| invalid(&error))?;
            authorities.push(Authority { validity: parsed.validity, anchor: anchor.to_owned() });
        }
        Ok(Self { trusted, authorities, algorithms, is_required })
    }

    /// Validates the certification path according to RFC 5280.
    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let valid = self.authorities.iter().filter(|authority| is_current(authority.validity, now));
        let anchors: Vec<TrustAnchor<'_>> = valid.map(|one| one.anchor.clone()).collect();
        let leaf = ClientCertificate::new(leaf);
        let adapted: Vec<_> = self.algorithms.all.iter().map(|&one| leaf.adapt(one)).collect();
        let algorithms: Vec<_> = adapted.iter().map(|one| one as _).collect();
        let leaf = EndEntityCert::try_from(&leaf.encoded).map_err(to_rustls_error)?;
        leaf.verify_for_usage(
            &algorithms,
            &anchors,
            intermediates,
            now,
            KeyUsage::client_auth(),
            None,
            None,
        )
        .map(|_| ())
        .map_err(to_rustls_error)
    }
}

impl ClientCertVerifier for ClientVerifier {
    /// Returns an empty list of acceptable CA names, so that a client presents whichever certificate it has.
    /// An OpenSSL server behaves the same way.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.trusted.contains(leaf) {
            self.verify_chain(leaf, intermediates, now)?;
        } else if !Certificate::parse(leaf).is_ok_and(|pinned| is_current(pinned.validity, now)) {
            return Err(CertificateError::Expired.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = ClientCertificate::new(leaf);
        verify_tls12_signature(message, &leaf.encoded, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = ClientCertificate::new(leaf);
        verify_tls13_signature(message, &leaf.encoded, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

const fn is_current((since, until): (i64, i64), now: UnixTime) -> bool {
    let now = now.as_secs().cast_signed();
    since <= now && now <= until
}

fn to_rustls_error(error: webpki::Error) -> Error {
    CertificateError::Other(rustls::OtherError(Arc::new(error))).into()
}
