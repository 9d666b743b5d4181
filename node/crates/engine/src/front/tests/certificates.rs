//! Tests for `x509` identities from client certificates.

use super::*;
use crate::front::{ClientCertificate, is_reserved_subject};

const SUBJECT: &str = "CN=reader,O=Example";

fn certified(node: &mut Node, is_super: bool) -> Client {
    let conn = node.front.connect("10.0.0.1", node.now_us);
    node.front.set_certificate(conn, &ClientCertificate::new(SUBJECT, b"", is_super));
    node.open_session(conn)
}

#[test]
fn x509_acl_grants_access_only_to_clients_with_that_certificate_subject() {
    let mut node = Node::new();
    let owner = certified(&mut node, false);
    let created = node.call(owner, &create_with(1, "/own", b"", 0, (31, "x509", SUBJECT)));
    assert_eq!(created.error, OK);
    let anonymous = node.client();
    assert_eq!(node.call(anonymous, &get(1, "/own")).error, ErrorCode::NO_AUTH.0);
    let again = certified(&mut node, false);
    assert_eq!(node.call(again, &get(1, "/own")).error, OK);
}

#[test]
fn x509_identity_is_kept_after_the_client_adds_digest_credentials() {
    let mut node = Node::new();
    let client = certified(&mut node, false);
    assert_eq!(node.call(client, &auth("digest", b"a:b")).error, OK);
    let identity = node.call(client, &request(2, ops::WHO_AM_I, &[])).body;
    assert_eq!(Reader::new(&identity).i32(), Ok(3));
    assert_eq!(node.call(client, &create_with(3, "/own", b"", 0, (31, "auth", ""))).error, OK);
    let other = certified(&mut node, false);
    assert_eq!(node.call(other, &get(1, "/own")).error, OK);
}

#[test]
fn certificate_with_a_superuser_subject_bypasses_acls() {
    let mut node = Node::new();
    let client = node.client();
    node.call(client, &create_with(1, "/closed", b"", 0, (31, "digest", "a:b")));
    let plain = certified(&mut node, false);
    assert_eq!(node.call(plain, &get(1, "/closed")).error, ErrorCode::NO_AUTH.0);
    let root = certified(&mut node, true);
    assert_eq!(node.call(root, &get(1, "/closed")).error, OK);
}

#[test]
fn oversized_certificate_subject_closes_the_connection() {
    let mut node = Node::new();
    let conn = node.front.connect("10.0.0.1", node.now_us);
    node.front.set_certificate(conn, &ClientCertificate::new(&"CN=x,".repeat(1_000), b"", false));
    assert_eq!(node.actions(), [(conn, Action::Close)]);
    assert_eq!(node.feed_raw(conn, &connect_request(0, [0; 16], 10_000)), []);
    assert_eq!(node.commit_raw(), BTreeMap::new());
}

#[test]
fn client_with_a_certificate_bypasses_acls_when_skip_acl_is_set() {
    let mut node = Node::with(Config { skip_acl: true, ..config() });
    let client = certified(&mut node, false);
    node.call(client, &create_with(1, "/closed", b"", 0, (31, "digest", "a:b")));
    node.call(client, &auth("digest", b"x:y"));
    assert_eq!(node.call(client, &get(2, "/closed")).error, OK);
    let identity = node.call(client, &request(3, ops::WHO_AM_I, &[])).body;
    assert_eq!(Reader::new(&identity).i32(), Ok(3));
}

#[test]
fn only_a_single_uid_that_ends_with_the_suffix_is_reserved() {
    for subject in ["UID=orders@raftkeeper", "UID=@raftkeeper", "UID=a+CN=b@raftkeeper"] {
        assert!(is_reserved_subject(subject), "{subject}");
    }
    for subject in ["CN=orders@raftkeeper", "UID=a,O=b@raftkeeper", "UID=a@raftkeeper.io", ""] {
        assert!(!is_reserved_subject(subject), "{subject}");
    }
}
