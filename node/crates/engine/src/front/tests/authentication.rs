//! Claims about who a client has to be, as ZooKeeper's settings say it.

use super::*;

/// Of `roger:muscadet`, as a ZooKeeper with `digestAlg=SHA-256` writes it into an ACL.
const ROGER_SHA256: &str = "roger:GA3CzuS2TTn9HMUKiPzSu8F7HEJ9dKK3t5Hb2Wp0sIQ=";

fn requiring(schemes: &[&str]) -> Node {
    let required_schemes = schemes.iter().map(ToString::to_string).collect();
    Node::with(Config { required_schemes, ..config() })
}

/// An ACL that was copied from a ZooKeeper is open to its owner.
#[test]
fn owner_is_known_by_the_algorithm_that_made_the_acl() {
    for (name, expected) in [("SHA-256", OK), ("SHA1", ErrorCode::NO_AUTH.0)] {
        let digest_algorithm = DigestAlgorithm::from_name(name);
        let mut node = Node::with(Config { digest_algorithm, ..config() });
        let owner = node.client();
        node.ask(owner, &create_with(1, "/secret", b"", 0, (31, "digest", ROGER_SHA256)));
        assert_eq!(node.ask(owner, &auth("digest", b"roger:muscadet")).error, OK);
        assert_eq!(node.ask(owner, &get(2, "/secret")).error, expected, "{name}");
    }
}

/// Every request of a client that has not authenticated is refused, and its connection is closed.
#[test]
fn stranger_gets_nothing_where_a_scheme_is_required() {
    let mut node = requiring(&["digest", "x509"]);
    for frame in [get(1, "/"), create(1, "/a", b""), request(1, ops::CLOSE_SESSION, &[])] {
        let client = node.client();
        let answers = node.feed(client.conn, &[frame, get(2, "/")].concat());
        let rejected = ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH.0;
        assert_eq!(answers, [Reply { xid: 1, zxid: 0, error: rejected, body: Vec::new() }]);
        assert_eq!(node.actions(), [(client.conn, Action::Close)]);
        assert_eq!(node.commit_raw(), BTreeMap::new());
    }
}

/// One of the schemes is enough, and an address is none of them.
#[test]
fn any_required_scheme_lets_a_client_in() {
    let mut node = requiring(&["digest", "x509"]);
    let client = node.client();
    assert_eq!(node.ask(client, &auth("ip", b"127.0.0.1")).error, OK);
    assert_eq!(node.ask(client, &auth("digest", b"a:b")).error, OK);
    assert_eq!(node.ask(client, &create(1, "/a", b"")).error, OK);
    let conn = node.front.connect("10.0.0.1", node.now_us);
    node.front.set_certificate(conn, "CN=a", false);
    let certified = node.greet(conn);
    assert_eq!(node.ask(certified, &get(1, "/a")).error, OK);
    let mut node = requiring(&["x509"]);
    let client = node.client();
    assert_eq!(node.ask(client, &auth("digest", b"a:b")).error, OK);
    let rejected = ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH.0;
    assert_eq!(node.ask(client, &get(1, "/")).error, rejected);
}

/// By its address list a client may come to an ensemble that it does not look for. No answer sends it on to the next.
#[test]
fn client_of_another_ensemble_is_sent_on() {
    let mut node = Node::with(Config { ensemble_names: vec!["blue".into()], ..config() });
    let [known, stranger] = [node.client(), node.client()];
    assert_eq!(outline(&node.feed(known.conn, &auth("ensemble", b"blue"))), [(-4, OK)]);
    assert_eq!(outline(&node.feed(known.conn, &auth("ensemble", b""))), [(-4, OK)]);
    assert_eq!(node.feed(stranger.conn, &auth("ensemble", b"green")), []);
    assert_eq!(node.actions(), [(stranger.conn, Action::Close)]);
}
