//! What each new TLS connection starts with, made of PEM files.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{Error as PemError, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, ServerConnection, version};

use super::certificate::Certificate;
use super::client_verifier::ClientVerifier;

/// Whether clients are asked for a certificate, and whether they get in without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    Want,
    Need,
}

/// Why the files cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unusable(pub String);

/// A certificate that is shown, and what is asked of clients.
#[derive(Clone, Debug)]
pub struct TlsConfig(Arc<ServerConfig>);

impl TlsConfig {
    /// All three are PEM: the certificate with its chain, its key, and the certificates that are trusted.
    pub fn new(
        certificate: &[u8],
        key: &[u8],
        trusted: Option<&[u8]>,
        client_auth: ClientAuth,
    ) -> Result<Self, Unusable> {
        let provider = Arc::new(provider());
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&version::TLS13, &version::TLS12])
            .map_err(|why| Unusable(why.to_string()))?;
        let builder = match (client_auth, trusted) {
            (ClientAuth::Want | ClientAuth::Need, Some(trusted)) => {
                let is_needed = client_auth == ClientAuth::Need;
                let trusted = certificates(trusted, "the CA's file")?;
                let algorithms = provider.signature_verification_algorithms;
                let verifier = ClientVerifier::new(trusted, algorithms, is_needed)?;
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
            _ => builder.with_no_client_auth(),
        };
        let shown = load_certificate(&provider, certificate, key)?;
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
        // No session is resumed: whoever is not trusted any more must not come in by an old ticket.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Self(Arc::new(config)))
    }

    /// The server's side of a new connection.
    pub fn accept(&self) -> Result<ServerConnection, rustls::Error> {
        ServerConnection::new(Arc::clone(&self.0))
    }
}

/// See ADR 12 for the choice. It is deprecated because it has no key exchange that resists quantum computers.
#[allow(deprecated)]
fn provider() -> CryptoProvider {
    ring::default_provider()
}

fn load_certificate(
    provider: &CryptoProvider,
    certificate: &[u8],
    key: &[u8],
) -> Result<CertifiedKey, Unusable> {
    let chain = certificates(certificate, "the certificate's file")?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|why| match why {
        PemError::NoItemsFound => {
            Unusable("the key's file has no private key without a password".into())
        }
        other => Unusable(format!("the key cannot be read: {other}")),
    })?;
    let key = provider.key_provider.load_private_key(key).map_err(|_| {
        Unusable("the key is of no type that is supported: RSA of 2048 to 4096 bits, P-256, P-384, Ed25519".into())
    })?;
    let Some(Ok(own)) = chain.first().map(|own| Certificate::parse(own)) else {
        return Err(Unusable("the certificate cannot be read".into()));
    };
    if key.public_key().is_some_and(|public| *public != *own.public_key) {
        return Err(Unusable("the key does not belong to the certificate".into()));
    }
    Ok(CertifiedKey::new(chain, key))
}

fn certificates(pem: &[u8], file: &str) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.map_err(|why| Unusable(format!("{file} is no PEM file: {why}")))?;
    if found.is_empty() {
        return Err(Unusable(format!("{file} has no certificate in it")));
    }
    Ok(found)
}
