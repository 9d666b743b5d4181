//! Tests for the sessions that a draining member closes.

use super::clickhouse::{wide_handshake, widen};
use super::*;

pub(super) fn features() -> Vec<u8> {
    get(1, "/keeper/feature_flags")
}

pub(super) fn filtered_list() -> Vec<u8> {
    request(2, ops::FILTERED_LIST, &[text("/"), vec![0, 0]].concat())
}

/// Returns a node and a client that has sent `requests`.
fn connected(requests: &[Vec<u8>]) -> (Node, Client) {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &requests.concat());
    node.commit_raw();
    node.front.require_leases(true, node.now_us);
    (node, client)
}

fn drain(node: &mut Node, conn: u64) {
    node.front.drain(9);
    assert!(!node.front.wants_batch(), "the socket is closed before the session");
    node.front.disconnect(conn);
}

/// Returns whether the only session is closed within 5 s, which is less than its timeout.
fn is_closed(node: &mut Node) -> bool {
    (0..50).any(|_| {
        node.renew();
        node.tick(1);
        node.commit_raw();
        node.front.sessions().is_empty()
    })
}

#[test]
fn drain_closes_only_sessions_that_are_certainly_from_clickhouse() {
    let register = |root: &str| set(2, &format!("{root}/clickhouse/sessions/zookeeper/0"), b"");
    for (requests, expected) in [
        (vec![features(), filtered_list()], true),
        (vec![get(1, "/keeper/api_version"), filtered_list()], true),
        (vec![auth("digest", b"a:b"), features(), filtered_list()], true),
        (vec![features(), register("")], true),
        (vec![features(), get(2, "/a/b"), register("/a/b")], true),
        (vec![features(), get(2, "/clickhouse/sessions/zookeeper/0")], false),
        (vec![features(), set(2, "/clickhouse/tables", b"")], false),
        (vec![features()], false),
        (vec![get(1, "/keeper/api_version")], false),
        (vec![get(1, "/"), features(), filtered_list()], false),
        (vec![set(1, "/keeper/feature_flags", b""), filtered_list()], false),
        (vec![ping(), features()], false),
        (vec![register("")], false),
        (vec![], false),
    ] {
        let (mut node, client) = connected(&requests);
        drain(&mut node, client.conn);
        assert_eq!(is_closed(&mut node), expected, "{requests:?}");
    }
}

#[test]
fn drain_closes_a_session_with_64_bit_xids_after_its_first_request() {
    let mut node = Node::new();
    let conn = node.front.connect("127.0.0.1", node.now_us);
    for frame in [wide_handshake(), widen(&features())] {
        node.feed_raw(conn, &frame);
        node.commit_raw();
    }
    node.front.require_leases(true, node.now_us);
    drain(&mut node, conn);
    assert!(is_closed(&mut node));
}

#[test]
fn disconnect_without_a_drain_leaves_the_session() {
    let (mut node, client) = connected(&[features(), filtered_list()]);
    node.front.disconnect(client.conn);
    assert!(!is_closed(&mut node));
}

#[test]
fn resumed_session_survives_a_close_in_flight_and_later_drains() {
    let (mut node, client) = connected(&[features(), filtered_list()]);
    drain(&mut node, client.conn);
    node.front.undrain();
    let conn = node.front.connect("127.0.0.1", node.now_us);
    node.feed_raw(conn, &connect_request(client.session, client.password, 10_000));
    assert!(!is_closed(&mut node));
    assert_eq!(node.feed(conn, &[features(), filtered_list()].concat()).len(), 2);
    drain(&mut node, conn);
    assert!(!is_closed(&mut node));
}

#[test]
fn body_of_a_clients_own_close_request_names_no_connection() {
    let (mut node, client) = connected(&[]);
    node.renew();
    node.feed(client.conn, &request(1, ops::CLOSE_SESSION, &[0xff; 8]));
    node.commit_raw();
    assert!(node.front.sessions().is_empty());
}
