//! Which clients' certificates are believed.
//!
//! The rules are those of OpenSSL with partial chains, and about those of Java, because people move files from a
//! ZooKeeper's truststore:
//!
//! - A certificate that is in the file itself is believed.
//! - So is one that an authority in the file has signed, or an authority below that. The authority need not be a root.
//!
//! `webpki` builds and verifies every chain, including those of version 1 certificates (see `version_1.rs`).
//!
//! A certificate in the file that is no authority speaks for itself only, and cannot sign others.

use std::fmt::Display;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use super::certificate::Certificate;
use super::config::Unusable;
use super::version_1::ClientCertificate;

/// A certificate that may sign others.
#[derive(Debug)]
struct Authority {
    validity: (i64, i64),
    anchor: TrustAnchor<'static>,
}

/// Verifies against one file of trusted certificates.
#[derive(Debug)]
pub struct ClientVerifier {
    trusted: Vec<CertificateDer<'static>>,
    authorities: Vec<Authority>,
    algorithms: WebPkiSupportedAlgorithms,
    is_needed: bool,
}

impl ClientVerifier {
    pub fn new(
        trusted: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
        is_needed: bool,
    ) -> Result<Self, Unusable> {
        let unreadable = |why: &dyn Display| Unusable(format!("a CA cannot be read: {why}"));
        let mut authorities = Vec::new();
        for encoded in &trusted {
            let read = Certificate::parse(encoded).map_err(|why| unreadable(&why))?;
            if !read.is_authority {
                continue;
            }
            let anchor = anchor_from_trusted_cert(encoded).map_err(|why| unreadable(&why))?;
            authorities.push(Authority { validity: read.validity, anchor: anchor.to_owned() });
        }
        Ok(Self { trusted, authorities, algorithms, is_needed })
    }

    /// Follows the chain as RFC 5280 says.
    fn verify_chain(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let good = self.authorities.iter().filter(|authority| is_good(authority.validity, now));
        let anchors: Vec<TrustAnchor<'_>> = good.map(|one| one.anchor.clone()).collect();
        let own = ClientCertificate::new(own);
        let adapted: Vec<_> = self.algorithms.all.iter().map(|&one| own.adapt(one)).collect();
        let algorithms: Vec<_> = adapted.iter().map(|one| one as _).collect();
        let own = EndEntityCert::try_from(&own.encoded).map_err(refuse)?;
        own.verify_for_usage(
            &algorithms,
            &anchors,
            intermediates,
            now,
            KeyUsage::client_auth(),
            None,
            None,
        )
        .map(|_| ())
        .map_err(refuse)
    }
}

impl ClientCertVerifier for ClientVerifier {
    /// None are named: a client shows what it has, as with OpenSSL.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_needed
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.trusted.contains(own) {
            self.verify_chain(own, intermediates, now)?;
        } else if !Certificate::parse(own).is_ok_and(|pinned| is_good(pinned.validity, now)) {
            return Err(CertificateError::Expired.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let own = ClientCertificate::new(own);
        verify_tls12_signature(message, &own.encoded, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let own = ClientCertificate::new(own);
        verify_tls13_signature(message, &own.encoded, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

const fn is_good((since, until): (i64, i64), now: UnixTime) -> bool {
    let now = now.as_secs().cast_signed();
    since <= now && now <= until
}

fn refuse(why: webpki::Error) -> Error {
    CertificateError::Other(rustls::OtherError(Arc::new(why))).into()
}
