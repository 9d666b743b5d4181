//! Tests of client certificate verification, with the kinds of trust store that ZooKeeper accepts.

use std::time::{Duration, SystemTime};

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;

use super::openssl::{AUTHORITY, CLIENT, TestCertificate};
use crate::tls::{ClientVerifier, subject_of};

const DAY: Duration = Duration::from_hours(24);

#[allow(deprecated)]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// Returns whether the certificate `own`, presented with the intermediates in `chain`, is accepted by the
/// trust store `trusted`. Validity is checked at the current time plus `later`.
fn is_accepted(
    trusted: &[&TestCertificate],
    own: &TestCertificate,
    chain: &[&TestCertificate],
    later: Duration,
) -> bool {
    let trusted = trusted.iter().map(|certificate| certificate.read()).collect();
    let algorithms = provider().signature_verification_algorithms;
    let Ok(verifier) = ClientVerifier::new(trusted, algorithms, true) else { return false };
    let chain: Vec<_> = chain.iter().map(|certificate| certificate.read()).collect();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let now = UnixTime::since_unix_epoch(now + later);
    verifier.verify_client_cert(&own.read(), &chain, now).is_ok()
}

/// Both X.509 v3 and v1 client certificates should be accepted. `openssl x509 -req` issues v1 certificates.
#[test]
fn certificate_signed_by_a_trusted_ca_is_accepted() {
    let (root, other) = (TestCertificate::root("/CN=root"), TestCertificate::root("/CN=root"));
    for extensions in [Some(CLIENT), None] {
        let client = root.sign("/CN=client", extensions);
        assert!(is_accepted(&[&other, &root], &client, &[], Duration::ZERO));
        assert!(
            !is_accepted(&[&other], &client, &[], Duration::ZERO),
            "a different CA with the same name"
        );
        assert!(!is_accepted(&[&root], &client, &[], 3 * DAY), "expired");
    }
}

#[test]
fn certificate_from_an_intermediate_ca_is_accepted_if_its_chain_is_trusted() {
    let root = TestCertificate::root("/CN=root");
    let intermediate = root.sign("/CN=middle", Some(AUTHORITY));
    for extensions in [Some(CLIENT), None] {
        let client = intermediate.sign("/CN=client", extensions);
        assert!(is_accepted(&[&intermediate], &client, &[], Duration::ZERO));
        assert!(is_accepted(&[&root], &client, &[&intermediate], Duration::ZERO));
        assert!(!is_accepted(&[&root], &client, &[], Duration::ZERO));
    }
}

#[test]
fn trusted_leaf_certificate_cannot_act_as_a_ca() {
    let root = TestCertificate::root("/CN=root");
    for extensions in [Some(CLIENT), None] {
        let member = root.sign("/CN=member", extensions);
        assert!(is_accepted(&[&member], &member, &[], Duration::ZERO));
        assert!(!is_accepted(&[&member], &member, &[], 3 * DAY), "expired");
        for leaf_extensions in [Some(CLIENT), None] {
            let signed = member.sign("/CN=other", leaf_extensions);
            assert!(!is_accepted(&[&member], &signed, &[], Duration::ZERO));
        }
    }
}

/// A certificate with an empty subject must yield no identity. Otherwise it would match the superuser subject,
/// which is empty when none is configured.
#[test]
fn certificate_without_a_subject_does_not_grant_an_identity() {
    let root = TestCertificate::root("/CN=root");
    assert_eq!(subject_of(&root.sign("/", Some(CLIENT)).read()), Ok(None));
    let named = subject_of(&root.sign("/CN=somebody", Some(CLIENT)).read());
    assert_eq!(named, Ok(Some("CN=somebody".into())));
}

/// A CA that is restricted to one organization must not be able to issue the superuser's certificate.
#[test]
fn ca_constraints_are_enforced_for_every_x509_version() {
    let root = TestCertificate::root("/CN=root");
    let names = "nameConstraints=critical,permitted;dirName:only\n[only]\nO=Tenant\n";
    let tenant = root.sign("/CN=tenant", Some(&format!("{AUTHORITY}{names}")));
    let last = root.sign("/CN=last", Some("basicConstraints=critical,CA:TRUE,pathlen:0\n"));
    let too_deep = last.sign("/CN=too deep", Some(AUTHORITY));
    let not_a_ca = root.sign("/CN=client", None);
    for extensions in [Some(CLIENT), None] {
        let admin = tenant.sign("/CN=admin", extensions);
        assert!(!is_accepted(&[&tenant], &admin, &[], Duration::ZERO));
        for issuer in [&tenant, &too_deep, &not_a_ca] {
            let admin = issuer.sign("/CN=admin", extensions);
            assert!(!is_accepted(&[&root], &admin, &[issuer, &last], Duration::ZERO));
        }
    }
}

/// X.509 v1 certificates are converted to v3 for verification. Despite the conversion, changing any byte of the
/// certificate must make verification fail.
#[test]
fn tampered_x509_v1_certificate_is_rejected() {
    let root = TestCertificate::root("/CN=root");
    let client = root.sign("/CN=client", None).read().to_vec();
    let algorithms = provider().signature_verification_algorithms;
    let verifier = ClientVerifier::new(vec![root.read()], algorithms, true);
    let accepts = |encoded: &[u8]| {
        let verifier = verifier.as_ref();
        verifier
            .is_ok_and(|one| one.verify_client_cert(&encoded.into(), &[], UnixTime::now()).is_ok())
    };
    assert!(accepts(&client));
    for at in 0..client.len() {
        let mut modified = client.clone();
        modified[at] ^= 1;
        assert!(!accepts(&modified), "byte {at}");
    }
}
