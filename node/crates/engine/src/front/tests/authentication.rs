//! Tests for digest algorithms, required auth schemes and ensemble names.

use super::*;

/// The ACL ID that ZooKeeper derives from `roger:muscadet` with `digestAlg=SHA-256`.
const ROGER_SHA256: &str = "roger:GA3CzuS2TTn9HMUKiPzSu8F7HEJ9dKK3t5Hb2Wp0sIQ=";

fn requiring(schemes: &[&str]) -> Node {
    let required_schemes = schemes.iter().map(ToString::to_string).collect();
    Node::with(Config { required_schemes, ..config() })
}

#[test]
fn digest_acl_matches_only_with_the_configured_hash_algorithm() {
    for (name, expected) in [("SHA-256", OK), ("SHA1", ErrorCode::NO_AUTH.0)] {
        let digest_algorithm = DigestAlgorithm::from_name(name);
        let mut node = Node::with(Config { digest_algorithm, ..config() });
        let owner = node.client();
        node.call(owner, &create_with(1, "/secret", b"", 0, (31, "digest", ROGER_SHA256)));
        assert_eq!(node.call(owner, &auth("digest", b"roger:muscadet")).error, OK);
        assert_eq!(node.call(owner, &get(2, "/secret")).error, expected, "{name}");
    }
}

#[test]
fn required_auth_scheme_rejects_unauthenticated_client() {
    let mut node = requiring(&["digest", "x509"]);
    for frame in [get(1, "/"), create(1, "/a", b""), request(1, ops::CLOSE_SESSION, &[])] {
        let client = node.client();
        let responses = node.feed(client.conn, &[frame, get(2, "/")].concat());
        let rejected = ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH.0;
        assert_eq!(responses, [Reply { xid: 1, zxid: 0, error: rejected, body: Vec::new() }]);
        assert_eq!(node.actions(), [(client.conn, Action::Close)]);
        assert_eq!(node.commit_raw(), BTreeMap::new());
    }
}

#[test]
fn authenticating_with_any_one_of_the_required_schemes_is_sufficient() {
    let mut node = requiring(&["digest", "x509"]);
    let client = node.client();
    assert_eq!(node.call(client, &auth("ip", b"127.0.0.1")).error, OK);
    assert_eq!(node.call(client, &auth("digest", b"a:b")).error, OK);
    assert_eq!(node.call(client, &create(1, "/a", b"")).error, OK);
    let conn = node.front.connect("10.0.0.1", node.now_us);
    node.front.set_certificate(conn, &crate::front::ClientCertificate::new("CN=a", b"", false));
    let certified = node.open_session(conn);
    assert_eq!(node.call(certified, &get(1, "/a")).error, OK);
    let mut node = requiring(&["x509"]);
    let client = node.client();
    assert_eq!(node.call(client, &auth("digest", b"a:b")).error, OK);
    let rejected = ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH.0;
    assert_eq!(node.call(client, &get(1, "/")).error, rejected);
}

#[test]
fn ensemble_name_mismatch_closes_the_connection() {
    let mut node = Node::with(Config { ensemble_names: vec!["blue".into()], ..config() });
    let [matching, mismatched] = [node.client(), node.client()];
    assert_eq!(statuses(&node.feed(matching.conn, &auth("ensemble", b"blue"))), [(-4, OK)]);
    assert_eq!(statuses(&node.feed(matching.conn, &auth("ensemble", b""))), [(-4, OK)]);
    assert_eq!(node.feed(mismatched.conn, &auth("ensemble", b"green")), []);
    assert_eq!(node.actions(), [(mismatched.conn, Action::Close)]);
}
