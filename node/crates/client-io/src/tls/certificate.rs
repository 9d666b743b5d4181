//! Parses the certificates in the node's certificate and CA files. The chains that clients send are verified by
//! `webpki` instead.

use x509_cert::certificate::{CertificateInner, Raw, Version};
use x509_cert::der::{Decode, Encode, Error, Reader, SliceReader};
use x509_cert::ext::pkix::BasicConstraints;
use x509_cert::name::Name;
use x509_cert::time::Time;

/// The fields of an X.509 certificate that the node needs.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The DER-encoded `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    /// Whether this is a CA certificate, which may sign others.
    pub is_authority: bool,
    pub subject: Name,
    pub issuer: Name,
    /// Start and end of the validity period, in seconds since 1970.
    pub validity: (i64, i64),
}

impl Certificate {
    /// Returns the certificate at the start of `encoded`, without what follows it. Malformed data is returned whole.
    #[must_use]
    pub fn first_in(encoded: &[u8]) -> &[u8] {
        SliceReader::new(encoded).and_then(|mut reader| reader.tlv_bytes()).unwrap_or(encoded)
    }

    /// Parses a DER-encoded certificate without verifying it.
    ///
    /// # Errors
    /// Fails if it is not a valid X.509 certificate.
    pub fn parse(encoded: &[u8]) -> Result<Self, Error> {
        // Parse with the `Raw` profile, because it tolerates the oversized serial numbers that some CAs
        // issue.
        let certificate = CertificateInner::<Raw>::from_der(encoded)?;
        let fields = certificate.tbs_certificate();
        let is_authority = match fields.get_extension::<BasicConstraints>()? {
            Some((_, constraints)) => constraints.ca,
            // Version 1 certificates have no extensions. Like OpenSSL, treat them as CAs only if they are self-issued.
            None => fields.version() == Version::V1 && fields.issuer() == fields.subject(),
        };
        let seconds = |time: Time| time.to_unix_duration().as_secs().cast_signed();
        Ok(Self {
            public_key: fields.subject_public_key_info().to_der()?,
            is_authority,
            subject: fields.subject().clone(),
            issuer: fields.issuer().clone(),
            validity: (seconds(fields.validity().not_before), seconds(fields.validity().not_after)),
        })
    }
}
