//! Tests for losing the leader, read-only mode and draining.

use super::*;

fn read_only_node() -> Node {
    let mut node = Node::with(Config { read_only_mode: true, ..config() });
    node.tick(1);
    node
}

/// Builds a handshake with the given readOnly flag.
fn handshake_frame(session: i64, password: [u8; 16], read_only: bool) -> Vec<u8> {
    let mut frame = connect_request(session, password, 10_000);
    let last = frame.len() - 1;
    frame[last] = u8::from(read_only);
    frame
}

fn lose_leader(node: &mut Node, ticks: usize) {
    node.front.require_leases(true, node.now_us);
    node.tick(ticks);
}

#[test]
fn isolated_member_closes_connections_before_sessions_expire() {
    let mut node = read_only_node();
    let client = node.client();
    let long_timeout = node.front.connect("::1", 1);
    node.feed_raw(long_timeout, &connect_request(0, [0; 16], 40_000));
    node.commit_raw();
    node.feed(client.conn, &create(1, "/waits", b""));
    lose_leader(&mut node, 19);
    assert_eq!(node.actions(), []);
    node.front.require_leases(true, node.now_us);
    node.tick(1);
    assert_eq!(
        node.actions(),
        [(client.conn, Action::Abort), (long_timeout, Action::Abort)],
        "repeating require_leases does not renew"
    );
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn connections_stay_open_if_the_lease_is_renewed_in_time() {
    let mut node = read_only_node();
    let client = node.client();
    lose_leader(&mut node, 19);
    for _ in 0..60 {
        node.renew();
        node.tick(1);
    }
    assert_eq!(node.actions(), []);
    assert!(!node.front.read_only());
    assert_eq!(node.call(client, &create(1, "/a", b"")).error, OK);
}

#[test]
fn handshake_waits_for_a_leader_until_the_lease_expires() {
    let mut node = read_only_node();
    lose_leader(&mut node, 1);
    let [early, silent] = [1, 2].map(|_| node.front.connect("::1", 1));
    node.feed_raw(early, &handshake_frame(0, [0; 16], false));
    assert_eq!(node.actions(), []);
    node.tick(7);
    assert_eq!(node.actions(), [(early, Action::Abort)]);
    node.front.disconnect(silent);
    assert!(node.front.read_only());
    let late = node.front.connect("::1", 1);
    assert_eq!(node.feed_raw(late, &handshake_frame(0, [0; 16], false)), []);
    assert_eq!(node.actions(), [(late, Action::Close)]);
}

#[test]
fn read_only_connection_lasts_until_the_leader_returns() {
    let mut node = read_only_node();
    let writer = node.client();
    node.call(writer, &create(1, "/a", b"x"));
    lose_leader(&mut node, 100);
    node.actions();
    let conn = node.front.connect("::1", 1);
    let response = node.feed_raw(conn, &handshake_frame(0, [0; 16], true));
    let (timeout_ms, session, _) = connect_response(&response);
    assert_eq!((timeout_ms, session, response.last()), (10_000, -1, Some(&1)));
    let read = node.feed(conn, &get(1, "/a"));
    assert_eq!((statuses(&read), data_of(&read[0])), (vec![(1, OK)], b"x".to_vec()));
    let multi = [0, 0, 0, 13, 0, 0xFF, 0xFF, 0xFF, 0xFF];
    for (xid, op) in [(2, ops::SYNC), (3, ops::MULTI), (4, ops::DELETE), (5, ops::RECONFIG)] {
        let responses = node.feed(conn, &request(xid, op, &multi));
        assert_eq!(statuses(&responses), [(xid, ErrorCode::NOT_READ_ONLY.0)]);
    }
    assert!(!node.front.wants_batch() && !node.front.wants_barrier());
    assert_eq!(
        node.front.take_touches(node.now_us).len(),
        8,
        "read-only sessions are not reported"
    );
    node.renew();
    assert_eq!(node.actions(), [(conn, Action::Close)]);
    let again = node.front.connect("::1", 1);
    node.feed_raw(again, &handshake_frame(0, [0; 16], true));
    let response = node.commit_raw().remove(&again).unwrap_or_default();
    assert_eq!((connect_response(&response).1 > 0, response.last()), (true, Some(&0)));
}

#[test]
fn replicated_session_cannot_be_resumed_on_a_read_only_node() {
    let mut node = read_only_node();
    let client = node.client();
    lose_leader(&mut node, 50);
    node.actions();
    for password in [client.password, [1; 16]] {
        let conn = node.front.connect("::1", 1);
        let response = node.feed_raw(conn, &handshake_frame(client.session, password, true));
        assert_eq!(response, [], "neither connected nor expired, so the client keeps trying");
        assert_eq!(node.actions(), [(conn, Action::Close)]);
    }
    node.renew();
    let conn = node.front.connect("::1", node.now_us);
    node.feed_raw(conn, &handshake_frame(client.session, client.password, true));
    assert_eq!(connect_response(&node.commit_raw()[&conn]).1, client.session);
}

#[test]
fn read_only_session_can_be_resumed_and_closed_on_a_read_only_node() {
    let mut node = read_only_node();
    lose_leader(&mut node, 100);
    let [first, wrong_password, too_recent, second] =
        [(); 4].map(|()| node.front.connect("::1", 1));
    let (_, session, password) =
        connect_response(&node.feed_raw(first, &handshake_frame(0, [0; 16], true)));
    let response = node.feed_raw(wrong_password, &handshake_frame(session, [1; 16], true));
    assert_eq!(connect_response(&response), (0, 0, [0; 16]));
    let mut ahead = handshake_frame(session, password, true);
    ahead[8] = 1;
    assert_eq!(
        node.feed_raw(too_recent, &ahead),
        [],
        "a client that is ahead gets no response without a leader"
    );
    let response = node.feed_raw(second, &handshake_frame(session, password, true));
    assert_eq!(connect_response(&response).1, session);
    assert_eq!(statuses(&node.feed(second, &request(1, ops::CLOSE_SESSION, &[]))), [(1, OK)]);
    assert_eq!(
        node.actions(),
        [wrong_password, too_recent, second].map(|conn| (conn, Action::Close))
    );
}

#[test]
fn read_only_connections_require_read_only_mode_and_time_out_when_idle() {
    let mut node = Node::new();
    node.tick(1);
    lose_leader(&mut node, 100);
    let conn = node.front.connect("::1", 1);
    assert_eq!(node.feed_raw(conn, &handshake_frame(0, [0; 16], true)), []);
    assert_eq!(node.actions(), [(conn, Action::Close)]);
    let mut node = read_only_node();
    lose_leader(&mut node, 100);
    let conns = [1, 2].map(|_| node.front.connect("::1", 1));
    for conn in conns {
        node.feed_raw(conn, &handshake_frame(0, [0; 16], true));
    }
    node.tick(60);
    node.feed(conns[0], &ping());
    node.tick(41);
    assert_eq!(node.actions(), [(conns[1], Action::Close)]);
}

#[test]
fn drain_closes_each_connection_after_its_pending_responses_are_sent() {
    let mut node = Node::new();
    let (busy, idle, last) = (node.client(), node.client(), node.client());
    node.feed(busy.conn, &[create(1, "/a", b""), get(2, "/a")].concat());
    assert_eq!(node.front.drain(2), 2);
    assert_eq!(node.actions(), [(idle.conn, Action::Close)]);
    let late = node.front.connect("::1", 1);
    node.feed_raw(late, &connect_request(0, [0; 16], 5000));
    node.feed(busy.conn, &create(3, "/late", b""));
    assert_eq!(node.actions(), [(late, Action::Close)]);
    let responses = node.commit().remove(&busy.conn).unwrap_or_default();
    assert_eq!(statuses(&responses), [(1, OK), (2, OK)]);
    assert_eq!(node.actions(), [(busy.conn, Action::Close)]);
    assert_eq!(node.front.drain(5), 0);
    assert_eq!(node.actions(), [(last.conn, Action::Close)]);
    assert_eq!(node.front.sessions().len(), 3, "sessions survive the drain");
    node.front.undrain();
    node.client();
}

#[test]
fn load_shedding_closes_the_oldest_connections() {
    let mut node = Node::new();
    let gone = node.client();
    let (busy, idle) = (node.client(), node.client());
    node.front.disconnect(gone.conn);
    node.tick(1);
    let newest = node.client(); // reuses the first connection's table index
    node.feed(busy.conn, &create(1, "/a", b""));
    assert_eq!(node.front.shed(2), 2);
    assert_eq!(node.actions(), [(idle.conn, Action::Close)]);
    let responses = node.commit().remove(&busy.conn).unwrap_or_default();
    assert_eq!(statuses(&responses), [(1, OK)]);
    assert_eq!(node.actions(), [(busy.conn, Action::Close)]);
    assert_eq!(node.front.sessions().len(), 4, "sessions survive");
    assert_eq!(node.call(newest, &get(1, "/a")).error, OK);
    let late = node.client();
    assert_eq!(node.call(late, &get(1, "/a")).error, OK);
}

#[test]
fn load_shedding_skips_clients_that_would_lose_their_session() {
    let mut node = Node::new();
    let clickhouse = node.client();
    node.call(clickhouse, &get(1, "/keeper/feature_flags"));
    let hasty = node.front.connect("::1", node.now_us);
    node.feed_raw(hasty, &connect_request(0, [0; 16], 5_000));
    node.commit_raw();
    node.front.connect("::1", node.now_us); // has not sent a handshake
    let movable = node.client();
    assert_eq!(node.front.shed(10), 1);
    assert_eq!(node.actions(), [(movable.conn, Action::Close)]);
}

#[test]
fn imported_session_with_a_negative_id_is_not_mistaken_for_a_read_only_session() {
    let mut node = read_only_node();
    lose_leader(&mut node, 100);
    for server_id in [128_u8, 201, 255] {
        let session = i64::from_be_bytes([server_id, 1, 0x9b, 0x5a, 0x3c, 0x7e, 0, 1]);
        let conn = node.front.connect("::1", 1);
        let password = crate::machine::zookeeper_password(session);
        assert_eq!(node.feed_raw(conn, &handshake_frame(session, password, true)), []);
        assert_eq!(node.actions(), [(conn, Action::Close)]);
    }
}
