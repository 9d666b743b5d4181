//! Tests for the sessions that a draining member closes.

use super::*;

fn features() -> Vec<u8> {
    get(1, "/keeper/feature_flags")
}

fn filtered_list() -> Vec<u8> {
    request(2, ops::FILTERED_LIST, &[text("/"), vec![0, 0]].concat())
}

/// Returns a node and a client that has sent `requests`.
fn connected(requests: &[Vec<u8>], has_others: bool) -> (Node, Client) {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &requests.concat());
    node.commit_raw();
    node.front.require_leases(has_others, node.now_us);
    (node, client)
}

fn drain(node: &mut Node, conn: u64) {
    node.front.drain(9);
    assert!(!node.front.wants_batch(), "the socket is closed before the session");
    node.front.disconnect(conn);
}

/// Returns after how many ticks of 100 ms the only session is closed, or `None` if it lasts for 5 s.
fn ticks_until_closed(node: &mut Node) -> Option<usize> {
    (1..50).find(|_| {
        node.renew();
        node.tick(1);
        node.commit_raw();
        node.front.sessions().is_empty()
    })
}

#[test]
fn drain_closes_only_sessions_that_began_as_clickhouse_does() {
    for (requests, in_ensemble, alone) in [
        (vec![features(), filtered_list()], Some(1), Some(1)),
        (vec![auth("digest", b"a:b"), features(), filtered_list()], Some(1), Some(1)),
        (vec![features(), set(2, "/clickhouse/sessions/zookeeper/0", b"")], Some(1), Some(1)),
        (vec![features(), set(2, "/clickhouse/tables", b"")], Some(23), None),
        (vec![features()], Some(23), None),
        (vec![get(1, "/keeper/api_version")], Some(23), None),
        (vec![get(1, "/"), features(), filtered_list()], None, None),
        (vec![ping(), features()], None, None),
        (vec![], None, None),
    ] {
        for (has_others, expected) in [(true, in_ensemble), (false, alone)] {
            let (mut node, client) = connected(&requests, has_others);
            drain(&mut node, client.conn);
            assert_eq!(ticks_until_closed(&mut node), expected, "{requests:?}, {has_others}");
        }
    }
}

#[test]
fn disconnect_without_a_drain_leaves_the_session() {
    let (mut node, client) = connected(&[features(), filtered_list()], true);
    node.front.disconnect(client.conn);
    assert_eq!(ticks_until_closed(&mut node), None);
}

#[test]
fn resumed_session_survives_a_close_in_flight_and_later_drains() {
    let (mut node, client) = connected(&[features(), filtered_list()], true);
    drain(&mut node, client.conn);
    node.front.undrain();
    let conn = node.front.connect("127.0.0.1", node.now_us);
    node.feed_raw(conn, &connect_request(client.session, client.password, 10_000));
    assert_eq!(ticks_until_closed(&mut node), None);
    assert_eq!(node.feed(conn, &[features(), filtered_list()].concat()).len(), 2);
    drain(&mut node, conn);
    assert_eq!(ticks_until_closed(&mut node), None);
}
