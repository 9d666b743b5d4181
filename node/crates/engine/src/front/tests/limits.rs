//! Tests that a limit throttles or rejects only the connection that reached it, and that the connection recovers
//! afterwards.

use super::super::limits::{BATCHES_WAITING_MAX, SMALL_BYTES};
use super::*;

#[test]
fn connection_is_paused_at_its_outstanding_request_limit() {
    let mut node = Node::with(Config { connection_outstanding_max: 4, ..config() });
    let client = node.client();
    let other = node.client();
    for xid in 0..4 {
        assert_eq!(node.actions(), []);
        node.feed(client.conn, &create(xid, "/a", b""));
    }
    assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
    node.feed(other.conn, &create(1, "/b", b""));
    assert_eq!(node.actions(), [], "other connections are still read");
    node.commit();
    assert_eq!(node.actions(), [(client.conn, Action::ResumeReading)]);
}

#[test]
fn requests_beyond_the_outstanding_limit_are_buffered() {
    let mut node = Node::with(Config { connection_outstanding_max: 4, ..config() });
    let client = node.client();
    node.call(client, &create(0, "/a", b""));
    let pairs = (0..50).flat_map(|xid| [set(2 * xid + 1, "/a", b"x"), get(2 * xid + 2, "/a")]);
    assert_eq!(node.feed(client.conn, &pairs.collect::<Vec<_>>().concat()), []);
    node.feed(client.conn, &ping());
    assert_eq!(node.feed(client.conn, &[]), [], "an empty feed makes no difference");
    assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
    let mut responses = Vec::new();
    while let Some(payload) = node.front.take_entry(1) {
        assert!(node.front.connections.outstanding() <= 4);
        responses.extend(replies(&node.apply(&payload)[&client.conn]));
    }
    assert_eq!(node.actions(), [(client.conn, Action::ResumeReading)]);
    let xids: Vec<i32> = responses.iter().map(|response| response.xid).collect();
    assert_eq!(xids, (1..=100).chain([PING_XID]).collect::<Vec<_>>());
    assert!(responses[..100].chunks(2).all(|pair| pair[0].zxid == pair[1].zxid));
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn global_outstanding_limit_pauses_connections() {
    let mut node = Node::with(Config { outstanding_max: 3, ..config() });
    let clients = [node.client(), node.client()];
    node.feed(clients[0].conn, &create(1, "/a", b""));
    node.feed(clients[0].conn, &create(2, "/b", b""));
    node.feed(clients[1].conn, &create(3, "/c", b""));
    node.feed(clients[0].conn, &ping());
    let stopped = clients.map(|client| (client.conn, Action::StopReading));
    assert_eq!(node.actions(), [stopped[1], stopped[0]]);
    node.commit();
    let released = clients.map(|client| (client.conn, Action::ResumeReading));
    assert_eq!(node.actions(), [released[1], released[0]]);
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn connection_is_paused_when_too_many_batches_wait_to_be_proposed() {
    let mut node = Node::with(Config { batch_bytes_max: 10_000, ..config() });
    let client = node.client();
    let mut sent = 0;
    while node.actions().is_empty() {
        node.feed(client.conn, &create(sent, "/a", &[0; 1000]));
        sent += 1;
        assert!(sent < 1000);
    }
    assert!(sent as usize <= (BATCHES_WAITING_MAX + 1) * 10);
    let payload = node.front.take_entry(1).unwrap_or_default();
    assert!(payload.len() < 12_000);
    assert_eq!(node.actions(), [(client.conn, Action::ResumeReading)]);
    node.apply(&payload);
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert!(responses.len() as i32 <= sent);
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn oversized_frame_closes_the_connection_with_a_reason() {
    let mut node = Node::with(Config { frame_bytes_max: 100, ..config() });
    let client = node.client();
    let fitting = request(1, 4711, &[0; 92]);
    assert_eq!(node.feed(client.conn, &fitting).len(), 1);
    let mut bytes = ping();
    bytes.extend(request(2, 4711, &[0; 93]));
    assert_eq!(statuses(&node.feed(client.conn, &bytes)), [(PING_XID, OK)]);
    let actions = node.front.take_actions();
    assert_eq!((actions[0].0, actions[0].1), (client.conn, Action::Close));
    assert!(actions[0].2.contains("101"), "{}", actions[0].2);
    assert_eq!(node.feed(client.conn, &ping()), []);
}

#[test]
fn connection_is_paused_if_it_sends_too_much_before_the_handshake_completes() {
    let mut node = Node::new();
    let conn = node.front.connect("::1", 1);
    node.feed_raw(conn, &connect_request(0, [0; 16], 5000));
    let pings = ping().repeat(SMALL_BYTES / 12 + 1);
    node.feed_raw(conn, &pings);
    assert_eq!(node.actions(), [(conn, Action::StopReading)]);
    let written = node.commit_raw().remove(&conn).unwrap_or_default();
    assert_eq!(written.len(), 41 + pings.len() / 12 * 20);
    assert_eq!(node.actions(), [(conn, Action::ResumeReading)]);
}

#[test]
fn many_large_responses_are_produced_incrementally() {
    let mut node = Node::new();
    let client = node.client();
    node.call(client, &create(0, "/big", &vec![7; 300_000]));
    let gets: Vec<u8> = (1..=20).flat_map(|xid| get(xid, "/big")).collect();
    let mut responses = node.feed(client.conn, &gets);
    assert_eq!(responses.len(), 4);
    assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
    responses.extend(node.feed(client.conn, &ping()));
    let mut rounds = 2;
    while node.actions() == [(client.conn, Action::StopReading)] {
        responses.extend(node.feed(client.conn, &[]));
        rounds += 1;
    }
    assert_eq!(rounds, 6);
    assert_eq!(node.front.connections.stopped().len(), 0);
    let xids: Vec<i32> = responses.iter().map(|response| response.xid).collect();
    assert_eq!(xids, (1..=20).chain([PING_XID]).collect::<Vec<_>>());
    assert_eq!(node.feed(client.conn, &ping()).len(), 1);
}

#[test]
fn rejected_writes_get_errors_in_request_order() {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &create(1, "/a", b""));
    let taken = node.front.take_entry(1).unwrap_or_default();
    let frames = [create(2, "/b", b""), ping(), create(3, "/c", b""), get(4, "/b")];
    node.feed(client.conn, &frames.concat());
    node.front.reject_writes("full");
    node.feed(client.conn, &request(5, ops::CLOSE_SESSION, &[]));
    assert_eq!(node.written(), BTreeMap::new());
    let rejected = ErrorCode::SYSTEM_ERROR.0;
    let responses = replies(&node.apply(&taken)[&client.conn]);
    let expected = [
        (1, OK),
        (2, rejected),
        (PING_XID, OK),
        (3, rejected),
        (4, ErrorCode::NO_NODE.0),
        (5, rejected),
    ];
    assert_eq!(statuses(&responses), expected);
    assert_eq!(statuses(&node.feed(client.conn, &create(6, "/d", b""))), [(6, rejected)]);
    assert_eq!(node.actions(), []);
    node.front.reject_writes("");
    assert_eq!(node.call(client, &create(7, "/d", b"")).error, OK);
}

#[test]
fn sessions_are_neither_created_nor_expired_while_writes_are_rejected() {
    let mut node = Node::new();
    let client = node.client();
    let opening = node.front.connect("::1", 1);
    node.feed(opening, &connect_request(0, [0; 16], 5000));
    node.front.reject_writes("full");
    let late = node.front.connect("::1", 1);
    node.feed(late, &connect_request(0, [0; 16], 5000));
    assert_eq!(node.actions(), [(opening, Action::Close), (late, Action::Close)]);
    node.front.disconnect(client.conn);
    for step in 0..300 {
        node.front.tick(step * 500_000);
    }
    assert!(!node.front.wants_batch());
    assert_eq!(node.front.sessions().len(), 1);
}

#[test]
fn container_removal_is_not_proposed_twice() {
    let mut node = Node::new();
    let client = node.client();
    let mut body = text("/box");
    body.put_buf(None);
    body.put_i32(1);
    body.put_i32(31);
    body.put_string("world");
    body.put_string("anyone");
    body.put_i32(4);
    node.call(client, &request(1, ops::CREATE_CONTAINER, &body));
    node.call(client, &create(2, "/box/c", b""));
    node.call(client, &delete(3, "/box/c"));
    assert!(!node.front.collect(10_000), "one call scans everything");
    let proposed = node.front.take_entry(5_000).unwrap_or_default();
    assert!(node.front.collect(10_000), "the scan waits until the removal is applied");
    assert!(!node.front.wants_batch());
    node.apply(&proposed);
    assert_eq!(node.call(client, &get(4, "/box")).error, ErrorCode::NO_NODE.0);
    assert!(!node.front.collect(10_000));
    assert!(!node.front.wants_batch());
}
