//! Lets `webpki` verify X.509 version 1 client certificates. Before OpenSSL 3.2, `openssl x509 -req` issues such
//! certificates.
//!
//! `webpki` parses only version 3. A version 1 certificate differs only in that it has no extensions and no version
//! field, so `webpki` is given a copy with the version field added. The issuer's signature covers the original, not
//! the copy. Each signature algorithm is therefore wrapped so that it verifies the original bytes.
//!
//! This module makes no trust decisions. For both versions, `webpki` builds the certification path and checks
//! validity and constraints.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_cert::Version;
use x509_cert::der::asn1::ContextSpecific;
use x509_cert::der::{AnyRef, Decode, Encode, Error, Tag, TagMode, TagNumber, Tagged};

/// The signed fields of a version 1 certificate: serial number, signature algorithm, issuer, validity,
/// subject and public key (RFC 5280, section 4.1).
type Version1Fields<'a> = [AnyRef<'a>; 6];

/// A client certificate in a form that `webpki` can parse.
#[derive(Debug)]
pub struct ClientCertificate<'a> {
    pub encoded: CertificateDer<'a>,
    /// The original and converted bytes of a version 1 certificate. `None` if the certificate was not converted.
    conversion: Option<Conversion>,
}

/// The signed part of a certificate (`TBSCertificate`), before and after adding the version field.
#[derive(Debug)]
struct Conversion {
    original: Vec<u8>,
    converted: Vec<u8>,
}

impl<'a> ClientCertificate<'a> {
    /// Wraps a client certificate, converting it to version 3 if it is a well-formed version 1 certificate.
    /// Any other input is left unchanged for `webpki` to accept or reject.
    pub fn new(encoded: &'a [u8]) -> Self {
        Self::convert(encoded)
            .unwrap_or_else(|_| Self { encoded: encoded.into(), conversion: None })
    }

    /// Wraps a signature algorithm so that it checks signatures against this certificate's original, unconverted
    /// bytes.
    pub fn adapt(&self, inner: &'static dyn SignatureVerificationAlgorithm) -> Algorithm<'_> {
        Algorithm { inner, conversion: self.conversion.as_ref() }
    }

    fn convert(encoded: &[u8]) -> Result<Self, Error> {
        let [signed, algorithm, signature] = elements(AnyRef::from_der(encoded)?)?;
        let [serial_number, ..]: Version1Fields<'_> = elements(signed)?;
        serial_number.tag().assert_eq(Tag::Integer)?;
        let version = ContextSpecific {
            tag_number: TagNumber(0),
            tag_mode: TagMode::Explicit,
            value: Version::V3,
        };
        let fields = [&version.to_der()?, signed.value()].concat();
        let converted = AnyRef::new(Tag::Sequence, &fields)?;
        let conversion = Conversion { original: signed.to_der()?, converted: converted.to_der()? };
        let encoded = vec![converted, algorithm, signature].to_der()?.into();
        Ok(Self { encoded, conversion: Some(conversion) })
    }
}

/// A wrapper around a signature algorithm. When `webpki` asks it to verify the converted version 3 copy of a
/// certificate, it verifies the original version 1 bytes instead.
#[derive(Debug)]
pub struct Algorithm<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    conversion: Option<&'a Conversion>,
}

impl SignatureVerificationAlgorithm for Algorithm<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let signed = match self.conversion {
            Some(Conversion { original, converted }) if message == converted => original,
            _ => message,
        };
        self.inner.verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

/// Decodes a sequence of exactly `N` elements.
fn elements<const N: usize>(sequence: AnyRef<'_>) -> Result<[AnyRef<'_>; N], Error> {
    let elements: Vec<AnyRef<'_>> = sequence.decode_as()?;
    elements.try_into().map_err(|_| Tag::Sequence.length_error().into())
}
