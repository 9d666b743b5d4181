//! Claims about whose certificates are believed, with files that serve ZooKeeper's truststores.

use std::time::{Duration, SystemTime};

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;

use super::openssl::{AUTHORITY, CLIENT, Made};
use crate::tls::{ClientVerifier, subject_of};

const DAY: Duration = Duration::from_hours(24);

#[allow(deprecated)]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// Whether a client that shows `own`, and sends `chain` along, is believed where `trusted` is in the file.
fn is_believed(trusted: &[&Made], own: &Made, chain: &[&Made], later: Duration) -> bool {
    let trusted = trusted.iter().map(|made| made.read()).collect();
    let algorithms = provider().signature_verification_algorithms;
    let Ok(verifier) = ClientVerifier::new(trusted, algorithms, true) else { return false };
    let chain: Vec<_> = chain.iter().map(|made| made.read()).collect();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let now = UnixTime::since_unix_epoch(now + later);
    verifier.verify_client_cert(&own.read(), &chain, now).is_ok()
}

/// In the form of today, and in the old one without extensions that `openssl x509 -req` makes.
#[test]
fn authority_in_the_file_speaks_for_those_it_has_signed() {
    let (root, other) = (Made::root("/CN=root"), Made::root("/CN=root"));
    for extensions in [Some(CLIENT), None] {
        let client = root.sign("/CN=client", extensions);
        assert!(is_believed(&[&other, &root], &client, &[], Duration::ZERO));
        assert!(
            !is_believed(&[&other], &client, &[], Duration::ZERO),
            "a stranger of the same name"
        );
        assert!(!is_believed(&[&root], &client, &[], 3 * DAY), "out of date");
    }
}

/// An authority need not be a root, and may be sent by the client.
#[test]
fn chains_may_begin_in_the_middle() {
    let root = Made::root("/CN=root");
    let middle = root.sign("/CN=middle", Some(AUTHORITY));
    for extensions in [Some(CLIENT), None] {
        let client = middle.sign("/CN=client", extensions);
        assert!(is_believed(&[&middle], &client, &[], Duration::ZERO));
        assert!(is_believed(&[&root], &client, &[&middle], Duration::ZERO));
        assert!(!is_believed(&[&root], &client, &[], Duration::ZERO));
    }
}

/// The members' own certificates may be in the file. None of them can let others in.
#[test]
fn certificate_in_the_file_speaks_for_itself_only() {
    let root = Made::root("/CN=root");
    for extensions in [Some(CLIENT), None] {
        let member = root.sign("/CN=member", extensions);
        assert!(is_believed(&[&member], &member, &[], Duration::ZERO));
        assert!(!is_believed(&[&member], &member, &[], 3 * DAY), "out of date");
        for of_others in [Some(CLIENT), None] {
            let signed = member.sign("/CN=other", of_others);
            assert!(!is_believed(&[&member], &signed, &[], Duration::ZERO));
        }
    }
}

/// It must not be taken for the super user where none is configured.
#[test]
fn certificate_without_a_subject_names_nobody() {
    let root = Made::root("/CN=root");
    assert_eq!(subject_of(&root.sign("/", Some(CLIENT)).read()), Ok(None));
    let named = subject_of(&root.sign("/CN=somebody", Some(CLIENT)).read());
    assert_eq!(named, Ok(Some("CN=somebody".into())));
}

/// A CA that is restricted to one organization must not be able to issue the superuser's certificate.
#[test]
fn constraints_apply_to_every_certificate_version() {
    let root = Made::root("/CN=root");
    let names = "nameConstraints=critical,permitted;dirName:only\n[only]\nO=Tenant\n";
    let tenant = root.sign("/CN=tenant", Some(&format!("{AUTHORITY}{names}")));
    let last = root.sign("/CN=last", Some("basicConstraints=critical,CA:TRUE,pathlen:0\n"));
    let too_deep = last.sign("/CN=too deep", Some(AUTHORITY));
    let not_a_ca = root.sign("/CN=client", None);
    for extensions in [Some(CLIENT), None] {
        let admin = tenant.sign("/CN=admin", extensions);
        assert!(!is_believed(&[&tenant], &admin, &[], Duration::ZERO));
        for issuer in [&tenant, &too_deep, &not_a_ca] {
            let admin = issuer.sign("/CN=admin", extensions);
            assert!(!is_believed(&[&root], &admin, &[issuer, &last], Duration::ZERO));
        }
    }
}

/// The signature must still cover every byte after the conversion to version 3.
#[test]
fn modified_version_1_certificate_is_rejected() {
    let root = Made::root("/CN=root");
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
