//! Builds the server's TLS configuration from PEM data.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{Error as PemError, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{Acceptor, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{NamedGroup, ServerConfig, ServerConnection, version};

use super::certificate::Certificate;
use super::client_verifier::ClientVerifier;

/// Whether a client certificate is ignored, optional or required.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    Want,
    Need,
}

/// The error for an invalid certificate, private key or trust store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidTlsConfig(pub String);

/// The server's TLS configuration: its certificate and its client authentication policy.
///
/// rustls chooses P-384 for the key exchange whenever both sides support it, although most clients prefer X25519 and
/// have sent no P-384 key. That costs several times the CPU time, and a second `ClientHello`, whose signature
/// `HandshakeSlots` cannot pace. P-384 is therefore hidden from the clients that prefer another group.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    with_p384: Arc<ServerConfig>,
    without_p384: Arc<ServerConfig>,
}

impl TlsConfig {
    /// Builds a configuration from the PEM-encoded certificate chain, private key and trust store.
    ///
    /// # Errors
    /// Fails if any of them cannot be parsed, or the key is unsupported or does not match the certificate.
    pub fn new(
        certificate: &[u8],
        key: &[u8],
        trusted: Option<&[u8]>,
        client_auth: ClientAuth,
    ) -> Result<Self, InvalidTlsConfig> {
        let build = |provider| server_config(provider, certificate, key, trusted, client_auth);
        let mut without_p384 = provider();
        without_p384.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
        Ok(Self { with_p384: build(provider())?, without_p384: build(without_p384)? })
    }

    /// Creates the server-side TLS state for a new connection, whose unread input starts with `hello`.
    ///
    /// # Errors
    ///
    /// Returns an error if rustls rejects the configuration.
    pub fn accept(&self, hello: &[u8]) -> Result<ServerConnection, rustls::Error> {
        let config = match self.preferred_group(hello) {
            // A client whose preference is unknown may support nothing else.
            Some(NamedGroup::secp384r1) | None => &self.with_p384,
            Some(_) => &self.without_p384,
        };
        ServerConnection::new(Arc::clone(config))
    }

    /// Returns the first supported key exchange group of a `ClientHello`, or `None` if there is none or the message is
    /// incomplete or invalid. The handshake itself reports such errors.
    fn preferred_group(&self, mut hello: &[u8]) -> Option<NamedGroup> {
        let mut acceptor = Acceptor::default();
        acceptor.read_tls(&mut hello).ok()?;
        let accepted = acceptor.accept().ok()??;
        let supported = &self.with_p384.crypto_provider().kx_groups;
        let mut offered = accepted.client_hello().named_groups()?.iter().copied();
        offered.find(|&name| supported.iter().any(|group| group.name() == name))
    }
}

fn server_config(
    provider: CryptoProvider,
    certificate: &[u8],
    key: &[u8],
    trusted: Option<&[u8]>,
    client_auth: ClientAuth,
) -> Result<Arc<ServerConfig>, InvalidTlsConfig> {
    let provider = Arc::new(provider);
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])
        .map_err(|error| InvalidTlsConfig(error.to_string()))?;
    let builder = match (client_auth, trusted) {
        (ClientAuth::Want | ClientAuth::Need, Some(trusted)) => {
            let is_required = client_auth == ClientAuth::Need;
            let trusted = certificates(trusted, "the CA file")?;
            let algorithms = provider.signature_verification_algorithms;
            let verifier = ClientVerifier::new(trusted, algorithms, is_required)?;
            builder.with_client_cert_verifier(Arc::new(verifier))
        }
        _ => builder.with_no_client_auth(),
    };
    let certified_key = load_certificate(&provider, certificate, key)?;
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(certified_key)));
    // Disable session resumption, so that a client that is no longer trusted cannot reconnect with an old ticket.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// Returns the `ring` cryptography provider (see docs/design/consensus.md#client-threads-and-the-engine-lock). rustls
/// marks this provider as deprecated because it has no post-quantum key exchange.
#[allow(deprecated)]
fn provider() -> CryptoProvider {
    ring::default_provider()
}

fn load_certificate(
    provider: &CryptoProvider,
    certificate: &[u8],
    key: &[u8],
) -> Result<CertifiedKey, InvalidTlsConfig> {
    let chain = certificates(certificate, "the certificate file")?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| match error {
        PemError::NoItemsFound => {
            InvalidTlsConfig("the key file contains no unencrypted private key".into())
        }
        other => InvalidTlsConfig(format!("cannot parse the private key: {other}")),
    })?;
    let key = provider.key_provider.load_private_key(key).map_err(|_| {
        InvalidTlsConfig(
            "the private key is invalid or has an unsupported type: use RSA (2048 to 4096 bits), P-256, P-384 or Ed25519"
                .into(),
        )
    })?;
    let Some(Ok(leaf)) = chain.first().map(|leaf| Certificate::parse(leaf)) else {
        return Err(InvalidTlsConfig("cannot parse the certificate".into()));
    };
    if key.public_key().is_some_and(|public| *public != *leaf.public_key) {
        return Err(InvalidTlsConfig("the private key does not match the certificate".into()));
    }
    Ok(CertifiedKey::new(chain, key))
}

fn certificates(pem: &[u8], file: &str) -> Result<Vec<CertificateDer<'static>>, InvalidTlsConfig> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found =
        found.map_err(|error| InvalidTlsConfig(format!("{file} is not valid PEM: {error}")))?;
    if found.is_empty() {
        return Err(InvalidTlsConfig(format!("{file} contains no certificate")));
    }
    Ok(found)
}
