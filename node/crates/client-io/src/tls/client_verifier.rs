//! Verifies client certificates against a trust store.
//!
//! The rules match OpenSSL's with partial chains enabled. They are also close to Java's, so a ZooKeeper trust store
//! can be reused:
//!
//! - A certificate that is itself in the trust store is accepted. Unless it is a CA, it cannot sign others.
//! - A certificate is accepted if its chain leads to a CA in the trust store. That CA need not be a root.
//!
//! `webpki` builds and verifies every chain, including those of version 1 certificates (see `version_1.rs`).
//! `path_rules.rs` adds the checks that it lacks.

use std::fmt::Display;
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::{Cert, EndEntityCert, KeyUsage, VerifiedPath, anchor_from_trusted_cert};

use super::certificate::Certificate;
use super::config::InvalidTlsConfig;
use super::path_rules;
use super::version_1::ClientCertificate;

/// A certificate in the trust store.
#[derive(Debug)]
struct Trusted {
    encoded: CertificateDer<'static>,
    parsed: Certificate,
}

/// Verifies client certificates against one trust store.
#[derive(Debug)]
pub struct ClientVerifier {
    trusted: Vec<Trusted>,
    /// The name, key and name constraints of each certificate in `trusted`. `check_path` rejects those that are not
    /// CAs.
    anchors: Vec<TrustAnchor<'static>>,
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
        let (mut anchors, mut store) = (Vec::new(), Vec::new());
        for encoded in trusted {
            let parsed = Certificate::parse(&encoded).map_err(|error| invalid(&error))?;
            let anchor = anchor_from_trusted_cert(&encoded).map_err(|error| invalid(&error))?;
            anchors.push(anchor.to_owned());
            store.push(Trusted { encoded, parsed });
        }
        Ok(Self { trusted: store, anchors, algorithms, is_required })
    }

    /// Validates the certification path according to RFC 5280.
    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let converted = ClientCertificate::new(leaf);
        let adapted: Vec<_> = self.algorithms.all.iter().map(|&one| converted.adapt(one)).collect();
        let algorithms: Vec<_> = adapted.iter().map(|one| one as _).collect();
        EndEntityCert::try_from(&converted.encoded)?
            .verify_for_usage(
                &algorithms,
                &self.anchors,
                intermediates,
                now,
                KeyUsage::client_auth(),
                None,
                Some(&|path| self.check_path(leaf, path, now)),
            )
            .map(|_| ())
    }

    /// Checks what `webpki` does not in a path that it has verified. Several trusted certificates can share one
    /// anchor, such as a CA and its renewal. It is enough that one of them passes.
    fn check_path(
        &self,
        leaf: &CertificateDer<'_>,
        path: &VerifiedPath<'_>,
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let intermediates: Vec<_> = path.intermediate_certificates().map(Cert::der).collect();
        let mut result = Err(webpki::Error::UnknownIssuer);
        let matching = self.anchors.iter().zip(&self.trusted);
        for (_, Trusted { encoded, parsed }) in matching.filter(|(one, _)| *one == path.anchor()) {
            result = result.or_else(|_| {
                if !parsed.is_authority {
                    return Err(webpki::Error::EndEntityUsedAsCa);
                }
                check_validity(parsed.validity, now)?;
                let whole = once(leaf).chain(&intermediates).chain(once(encoded));
                path_rules::check(&whole.map(AsRef::as_ref).collect::<Vec<_>>())
            });
        }
        result
    }

    /// Verifies a certificate that is itself in the trust store. If its CA is there too, the CA's rules still apply.
    fn verify_trusted(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let parsed = Certificate::parse(leaf).map_err(|_| webpki::Error::BadDer)?;
        check_validity(parsed.validity, now)?;
        path_rules::check(&[leaf])?;
        let may_have_chain = !intermediates.is_empty()
            || self.trusted.iter().any(|one| one.parsed.subject == parsed.issuer);
        if parsed.subject == parsed.issuer || !may_have_chain {
            return Ok(());
        }
        match self.verify_chain(leaf, intermediates, now) {
            Err(webpki::Error::UnknownIssuer) => Ok(()),
            result => result,
        }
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
        let result = if self.trusted.iter().any(|one| one.encoded == *leaf) {
            self.verify_trusted(leaf, intermediates, now)
        } else {
            self.verify_chain(leaf, intermediates, now)
        };
        result.map(|()| ClientCertVerified::assertion()).map_err(to_rustls_error)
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

fn check_validity((since, until): (i64, i64), time: UnixTime) -> Result<(), webpki::Error> {
    let at = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(seconds.unsigned_abs()));
    if time < at(since) {
        return Err(webpki::Error::CertNotValidYet { time, not_before: at(since) });
    }
    if time > at(until) {
        return Err(webpki::Error::CertExpired { time, not_after: at(until) });
    }
    Ok(())
}

fn to_rustls_error(error: webpki::Error) -> Error {
    CertificateError::Other(rustls::OtherError(Arc::new(error))).into()
}
