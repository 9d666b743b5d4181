//! The rules for a certification path that OpenSSL enforces and `webpki` does not.
//!
//! `webpki` knows a trust anchor only by its name, key and name constraints, and ignores key usages and key
//! identifiers everywhere. It would accept a chain that the peer and admin ports, which use OpenSSL, reject.
//! `node/tests/integration/test_client_certificates.py` compares the two.

use webpki::Error;
use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner};
use x509_cert::der::asn1::BitStringRef;
use x509_cert::der::oid::db::{rfc3280, rfc4519, rfc5280};
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{self, Decode};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, CrlDistributionPoints, ExtendedKeyUsage, KeyUsage,
    NameConstraints, SubjectAltName, SubjectKeyIdentifier,
};

type Fields = TbsCertificateInner<Raw>;

const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
/// The `sslClient` bit in the first byte of the Netscape certificate type.
const NETSCAPE_CLIENT: u8 = 0x80;

/// The extensions that may be critical.
const UNDERSTOOD: [ObjectIdentifier; 11] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
    rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_INHIBIT_ANY_POLICY,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_MAPPINGS,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
    NETSCAPE_TYPE,
];

/// The extensions that restrict a certificate even if they are not critical, and that are not evaluated here: IP
/// address blocks and AS numbers (RFC 3779), and proxy certificates (RFC 3820).
const UNSUPPORTED: [ObjectIdentifier; 3] = [
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.1.7"),
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.1.8"),
    ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.1.14"),
];

/// Checks a path of DER certificates, from the client's to the trusted one. A trusted client certificate is a path by
/// itself. Signatures and validity periods are not checked.
pub fn check(path: &[&[u8]]) -> Result<(), Error> {
    let path: der::Result<Vec<_>> =
        path.iter().map(|encoded| CertificateInner::<Raw>::from_der(encoded)).collect();
    let path = path.map_err(|_| Error::BadDer)?;
    let path: Vec<&Fields> = path.iter().map(CertificateInner::tbs_certificate).collect();
    let mut has_unchecked_name = false;
    for (depth, &fields) in path.iter().enumerate() {
        check_extensions(fields)?;
        check_usage(fields, depth)?;
        if let Some(issuer) = path.get(depth + 1) {
            check_issuer(fields, issuer)?;
        }
        if extension::<NameConstraints>(fields)?.is_some() && has_unchecked_name {
            return Err(Error::NameConstraintViolation);
        }
        has_unchecked_name |= has_name_in_subject(fields, depth)?;
    }
    Ok(())
}

fn check_extensions(fields: &Fields) -> Result<(), Error> {
    let is_unsupported = |one: &Extension| {
        UNSUPPORTED.contains(&one.extn_id) || (one.critical && !UNDERSTOOD.contains(&one.extn_id))
    };
    if extensions(fields).any(is_unsupported) {
        return Err(Error::UnsupportedCriticalExtension);
    }
    extension::<SubjectKeyIdentifier>(fields)?;
    extension::<AuthorityKeyIdentifier>(fields)?;
    extension::<CrlDistributionPoints>(fields)?;
    Ok(())
}

/// Checks that the certificate may be used at `depth`, which is 0 for the client's own.
fn check_usage(fields: &Fields, depth: usize) -> Result<(), Error> {
    let purposes = extension::<ExtendedKeyUsage>(fields)?;
    if purposes.is_some_and(|purposes| !purposes.0.contains(&rfc5280::ID_KP_CLIENT_AUTH)) {
        return Err(Error::ExtensionValueInvalid);
    }
    let usage = extension::<KeyUsage>(fields)?;
    let length_max = extension::<BasicConstraints>(fields)?.and_then(|one| one.path_len_constraint);
    if depth == 0 {
        let excludes_clients = |one: &Extension| {
            let bits = BitStringRef::from_der(one.extn_value.as_bytes());
            let first = bits.ok().and_then(|bits| bits.raw_bytes().first().copied());
            one.extn_id == NETSCAPE_TYPE && first.unwrap_or(0) & NETSCAPE_CLIENT == 0
        };
        if usage.is_some_and(|usage| !usage.digital_signature() && !usage.key_agreement())
            || extensions(fields).any(excludes_clients)
        {
            return Err(Error::ExtensionValueInvalid);
        }
    } else if usage.is_some_and(|usage| !usage.key_cert_sign()) {
        return Err(Error::EndEntityUsedAsCa);
    } else if length_max.is_some_and(|length_max| depth - 1 > usize::from(length_max)) {
        return Err(Error::PathLenConstraintViolated);
    }
    Ok(())
}

/// Checks that the certificate identifies `issuer`, and not itself, as its issuer.
fn check_issuer(fields: &Fields, issuer: &Fields) -> Result<(), Error> {
    let is_self_signed = fields.subject() == fields.issuer() && may_be_issuer(fields, fields)?;
    if is_self_signed || !may_be_issuer(fields, issuer)? {
        return Err(Error::UnknownIssuer);
    }
    Ok(())
}

/// Returns whether `candidate` matches the certificate's authority key identifier, if it has one.
fn may_be_issuer(fields: &Fields, candidate: &Fields) -> Result<bool, Error> {
    let Some(wanted) = extension::<AuthorityKeyIdentifier>(fields)? else { return Ok(true) };
    let keys = wanted.key_identifier.zip(extension::<SubjectKeyIdentifier>(candidate)?);
    let serial = wanted.authority_cert_serial_number;
    let is_other_name = |name: &GeneralName| matches!(name, GeneralName::DirectoryName(name) if name != candidate.issuer());
    Ok(keys.is_none_or(|(wanted, actual)| wanted == actual.0)
        && serial.is_none_or(|serial| serial.as_bytes() == candidate.serial_number().as_bytes())
        && !wanted.authority_cert_issuer.iter().flatten().any(is_other_name))
}

/// Returns whether the subject contains a name to which OpenSSL applies name constraints: an email address, or a
/// host name in a client certificate that has no DNS alternative name. `webpki` checks only alternative names.
fn has_name_in_subject(fields: &Fields, depth: usize) -> Result<bool, Error> {
    let names = extension::<SubjectAltName>(fields)?.map_or_default(|names| names.0);
    let uses_common_name =
        depth == 0 && !names.iter().any(|name| matches!(name, GeneralName::DnsName(_)));
    Ok(fields.subject().iter().any(|part| {
        part.oid == rfc3280::EMAIL_ADDRESS
            || (uses_common_name && part.oid == rfc4519::CN && part.value.value().contains(&b'.'))
    }))
}

fn extensions(fields: &Fields) -> impl Iterator<Item = &Extension> {
    fields.extensions().into_iter().flatten()
}

/// Decodes an extension. Fails if it is malformed or occurs twice.
fn extension<'a, T>(fields: &'a Fields) -> Result<Option<T>, Error>
where
    T: Decode<'a> + AssociatedOid,
{
    let found = fields.get_extension::<T>().map_err(|_| Error::MalformedExtensions)?;
    Ok(found.map(|(_, value)| value))
}
