//! The TLS configuration of the generator's connections.

use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, NamedGroup, RootCertStore};

pub struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Builds a configuration from the trusted CAs and an optional client certificate chain and key, all in PEM.
    ///
    /// # Errors
    ///
    /// Returns a message if a certificate or the key is missing or invalid.
    #[allow(deprecated, reason = "the server uses the ring provider too")]
    pub fn new(authorities: &[u8], identity: Option<(&[u8], &[u8])>) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(parse_certificates(authorities)?);
        if roots.is_empty() {
            return Err("the CA file contains no valid certificate".into());
        }
        // Prefer X25519, as the Java client does. The provider prefers P-384, which would make a handshake cost both
        // sides several times as much.
        let mut provider = ring::default_provider();
        provider.kx_groups.sort_by_key(|group| group.name() != NamedGroup::X25519);
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots);
        let mut config = match identity {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => {
                let key = PrivateKeyDer::from_pem_slice(key)
                    .map_err(|error| format!("invalid private key: {error}"))?;
                builder
                    .with_client_auth_cert(parse_certificates(chain)?, key)
                    .map_err(|error| format!("invalid client certificate: {error}"))?
            }
        };
        // Disable TLS session resumption, because each connection simulates a separate client.
        config.resumption = Resumption::disabled();
        Ok(Self(Arc::new(config)))
    }

    pub(crate) fn connect(&self, host: &str) -> io::Result<ClientConnection> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        ClientConnection::new(Arc::clone(&self.0), name).map_err(io::Error::other)
    }
}

fn parse_certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|error| format!("invalid certificate: {error}"))
}
