//! Tests for opening, moving, closing and expiring sessions.

use super::super::limits::EXPIRIES_PER_ROUND_MAX;
use super::*;

fn connect(node: &mut Node, request: &[u8]) -> (u64, Vec<u8>) {
    let conn = node.front.connect("10.0.0.7", node.now_us);
    let mut response = node.feed_raw(conn, request);
    response.extend(node.commit_raw().remove(&conn).unwrap_or_default());
    (conn, response)
}

#[test]
fn session_timeout_is_clamped_to_the_configured_range() {
    let mut node = Node::new();
    for (requested, granted) in [(0, 2000), (-5, 2000), (10_000, 10_000), (i32::MAX, 40_000)] {
        let (_, response) = connect(&mut node, &connect_request(0, [0; 16], requested));
        assert_eq!(connect_response(&response).0, granted);
    }
}

#[test]
fn session_timeout_is_renegotiated_on_reconnect() {
    let mut node = Node::new();
    let client = node.client();
    for (requested, granted) in [(5000, 5000), (1, 2000), (i32::MAX, 40_000)] {
        let request = connect_request(client.session, client.password, requested);
        let (_, response) = connect(&mut node, &request);
        assert_eq!(connect_response(&response), (granted, client.session, client.password));
        let kept = node.front.machine.session(client.session).map(|view| view.timeout_ms);
        assert_eq!(kept, Some(granted));
    }
}

#[test]
fn connect_response_omits_read_only_field_for_old_clients() {
    let mut node = Node::new();
    let long = connect_request(0, [0; 16], 5000);
    assert_eq!(connect(&mut node, &long).1.len(), 4 + 37);
    let short = framed(&long[4..long.len() - 1]);
    assert_eq!(short.len(), 4 + 44);
    assert_eq!(connect(&mut node, &short).1.len(), 4 + 36);
    let mut rejected = short;
    rejected[4 + 16 + 7] = 9;
    let (conn, response) = connect(&mut node, &rejected);
    assert_eq!(response.len(), 4 + 36);
    assert_eq!(connect_response(&response), (0, 0, [0; 16]));
    assert_eq!(node.actions(), [(conn, Action::Close)]);
}

#[test]
fn wrong_password_or_unknown_session_is_reported_as_expired() {
    let mut node = Node::new();
    let client = node.client();
    let mut wrong = client.password;
    wrong[15] ^= 1;
    for (session, password) in [(client.session, wrong), (999, client.password)] {
        let (conn, response) = connect(&mut node, &connect_request(session, password, 5000));
        assert_eq!(connect_response(&response), (0, 0, [0; 16]));
        assert_eq!(node.actions(), [(conn, Action::Close)]);
    }
    assert_eq!(statuses(&node.feed(client.conn, &ping())), [(PING_XID, OK)]);
}

/// After the ensemble is restored from a backup, a client may have seen a higher zxid than the ensemble has. Such a
/// client cannot resume its session, but may open a new one.
#[test]
fn client_ahead_of_the_ensemble_gets_session_expired() {
    let mut node = Node::new();
    let ahead = |client: Client| {
        let mut request = connect_request(client.session, client.password, 5000);
        request[8] = 1;
        request
    };
    let client = node.client();
    let wrong_password = Client { password: [3; 16], ..client };
    for (known, counted) in [(wrong_password, 0), (client, 1)] {
        let (conn, response) = connect(&mut node, &ahead(known));
        assert_eq!(connect_response(&response), (0, 0, [0; 16]));
        assert_eq!(node.actions().last(), Some(&(conn, Action::Close)));
        assert_eq!(node.front.metrics.clients_ahead, counted);
    }
    assert_eq!(
        statuses(&node.feed(client.conn, &ping())),
        [(PING_XID, OK)],
        "the existing connection is unaffected"
    );
    let new_client = Client { session: 0, password: [0; 16], ..client };
    let (_, response) = connect(&mut node, &ahead(new_client));
    assert_eq!(connect_response(&response).0, 5000);
}

#[test]
fn client_ahead_of_a_lagging_node_waits_for_it_to_catch_up() {
    let mut node = Node::new();
    let (writer, client) = (node.client(), node.client());
    node.feed(writer.conn, &create(1, "/seen", b""));
    let committed = node.front.take_entry(1).unwrap_or_default();
    let mut request = connect_request(client.session, client.password, 5000);
    request[8..16].copy_from_slice(&(node.front.machine().last_zxid() + 1).to_be_bytes());
    let conn = node.front.connect("10.0.0.7", node.now_us);
    assert_eq!(node.feed_raw(conn, &request), []);
    assert!(node.apply(&committed).contains_key(&writer.conn));
    assert_eq!(node.commit_raw(), BTreeMap::new(), "the barrier passes first");
    let response = node.commit_raw().remove(&conn).unwrap_or_default();
    assert_eq!(connect_response(&response), (5000, client.session, client.password));
}

#[test]
fn connection_is_closed_if_its_first_frame_is_not_a_connect_request() {
    let mut node = Node::new();
    for frame in [ping(), framed(&[]), framed(&[0; 20]), framed(&[0; 27])] {
        let (conn, response) = connect(&mut node, &frame);
        assert_eq!((response.len(), node.actions()), (0, vec![(conn, Action::Close)]));
        assert_eq!(node.feed(conn, &ping()), [], "later input is ignored");
    }
}

#[test]
fn sessions_cannot_be_created_before_bootstrap() {
    let mut node = Node { front: Front::new(config()), index: 0, now_us: 1 };
    let (conn, response) = connect(&mut node, &connect_request(0, [0; 16], 5000));
    assert_eq!(response, []);
    assert_eq!(node.actions(), [(conn, Action::Close)]);
}

#[test]
fn requests_pipelined_after_the_handshake_wait_for_the_session() {
    let mut bytes = connect_request(0, [0; 16], 5000);
    let handshake = bytes.len();
    bytes.extend(create(1, "/a", b"x"));
    bytes.extend(get(2, "/a"));
    for cut in [handshake, handshake + 1, handshake + 9, bytes.len()] {
        let mut node = Node::new();
        let conn = node.front.connect("::1", 1);
        assert_eq!(node.feed_raw(conn, &bytes[..cut]), []);
        assert_eq!(node.feed_raw(conn, &bytes[cut..]), []);
        let responses = node.commit_raw().remove(&conn).unwrap_or_default();
        connect_response(&responses[..41]);
        assert_eq!(statuses(&replies(&responses[41..])), [(1, OK), (2, OK)]);
    }
}

#[test]
fn session_move_aborts_the_old_connection_and_its_writes() {
    let mut node = Node::new();
    let client = node.client();
    let new = node.front.connect("10.0.0.8", 1);
    node.feed(new, &connect_request(client.session, client.password, 5000));
    node.feed(client.conn, &create(1, "/late", b""));
    let written = node.commit_raw();
    assert_eq!(written.len(), 1, "the old connection gets no response");
    assert_eq!(connect_response(&written[&new]).1, client.session);
    assert_eq!(node.actions(), [(client.conn, Action::Abort)]);
    let moved = Client { conn: new, ..client };
    let absent = node.call(moved, &get(2, "/late"));
    assert_eq!(absent.error, ErrorCode::NO_NODE.0);
    node.front.disconnect(client.conn);
    node.tick(20);
    assert_eq!(node.call(moved, &create(3, "/new", b"")).error, OK);
}

#[test]
fn close_session_deletes_ephemerals_and_closes_the_connection() {
    let mut node = Node::new();
    let (client, watcher) = (node.client(), node.client());
    let open = (31, "world", "anyone");
    node.call(client, &create_with(1, "/e", b"", 1, open));
    node.feed(watcher.conn, &read(1, ops::EXISTS, "/e", true));
    let mut pipelined = request(2, ops::CLOSE_SESSION, &[]);
    pipelined.extend(get(3, "/e"));
    node.feed(client.conn, &pipelined);
    let mut responses = node.commit();
    assert_eq!(statuses(&responses.remove(&client.conn).unwrap_or_default()), [(2, OK)]);
    assert_eq!(statuses(&responses.remove(&watcher.conn).unwrap_or_default()), [(-1, OK)]);
    assert_eq!(node.actions(), [(client.conn, Action::Close)]);
    assert!(node.front.machine().session(client.session).is_none());
    let (_, response) = connect(&mut node, &connect_request(client.session, client.password, 5000));
    assert_eq!(connect_response(&response).0, 0);
}

#[test]
fn idle_sessions_are_expired_together_by_one_request() {
    let mut node = Node::new();
    node.tick(1);
    let clients = [node.client(), node.client(), node.client()];
    node.front.disconnect(clients[0].conn);
    for _ in 0..11 {
        node.tick(10);
        assert_eq!(node.feed(clients[2].conn, &ping()).len(), 1);
    }
    let zxid = node.front.machine().last_zxid();
    assert_eq!(node.commit(), BTreeMap::new());
    assert_eq!(node.front.machine().last_zxid(), zxid + 1);
    assert_eq!(node.actions(), [(clients[1].conn, Action::Close)]);
    let left: Vec<i64> = node.front.sessions().iter().map(|session| session.0).collect();
    assert_eq!(left, [clients[2].session]);
}

#[test]
fn mass_expiry_continues_between_ticks_with_one_round_in_flight() {
    let mut node = Node::new();
    node.tick(1);
    let count = 3 * EXPIRIES_PER_ROUND_MAX;
    for _ in 0..count {
        let client = node.client();
        node.front.disconnect(client.conn);
    }
    node.tick(101);
    let mut left = Vec::new();
    while let Some(entry) = node.front.take_entry(5000) {
        assert!(!node.front.wants_batch());
        node.apply(&entry);
        left.push(node.front.sessions.len() / EXPIRIES_PER_ROUND_MAX);
    }
    assert_eq!(left, [2, 1, 0]);
}

#[test]
fn session_does_not_expire_while_its_reconnect_is_in_flight() {
    let mut node = Node::new();
    node.tick(1);
    let client = node.client();
    node.front.disconnect(client.conn);
    node.tick(99);
    let new = node.front.connect("10.0.0.8", node.now_us);
    node.feed(new, &connect_request(client.session, client.password, 10_000));
    node.tick(20);
    let granted = node.commit_raw().remove(&new).unwrap_or_default();
    assert_eq!(connect_response(&granted).1, client.session);
    assert!(node.front.machine().session(client.session).is_some());
    node.tick(99);
    assert!(!node.front.wants_batch());
}

#[test]
fn restoring_a_snapshot_restarts_session_timeouts() {
    let mut node = Node::new();
    let client = node.client();
    node.tick(50);
    node.front.snapshot_begin().unwrap_or_default();
    let mut snapshot = Vec::new();
    loop {
        let before = snapshot.len();
        node.front.snapshot_next(1000, &mut snapshot);
        if snapshot.len() == before {
            break;
        }
    }
    let mut restored = Node::new();
    restored.front.restore_begin();
    assert_eq!(restored.front.restore_chunk(&snapshot), Ok(()));
    assert_eq!(restored.front.restore_end(), Ok(()));
    assert_eq!(restored.front.sessions(), [(client.session, 10_000, 10_000)]);
}

#[test]
fn connection_without_a_handshake_times_out() {
    let mut node = Node::new();
    node.tick(1);
    let idle = node.front.connect("10.0.0.1", 1);
    let client = node.client();
    node.tick(99);
    assert_eq!(node.actions(), []);
    node.feed(client.conn, &ping());
    node.tick(1);
    assert_eq!(node.actions(), [(idle, Action::Close)]);
}

#[test]
fn failed_auth_closes_the_connection_after_earlier_responses() {
    let mut node = Node::new();
    let client = node.client();
    let mut pipelined = create(1, "/a", b"");
    pipelined.extend(auth("nosuch", b""));
    pipelined.extend(create(2, "/b", b""));
    assert_eq!(node.feed(client.conn, &pipelined), []);
    assert_eq!(node.actions(), []);
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert_eq!(statuses(&responses), [(1, OK), (-4, ErrorCode::AUTH_FAILED.0)]);
    assert_eq!(node.actions(), [(client.conn, Action::Close)]);
    let other = node.client();
    let responses = node.feed(other.conn, &auth("digest", &[b'x'; 9000]));
    assert_eq!(statuses(&responses), [(-4, ErrorCode::AUTH_FAILED.0)]);
}

#[test]
fn super_digest_and_skip_acl_bypass_acls() {
    let closed = |xid| create_with(xid, "/closed", b"", 0, (31, "digest", "a:b"));
    let mut node =
        Node::with(Config { super_digest: DigestAlgorithm::SHA1.id_of("root:pw"), ..config() });
    let client = node.client();
    node.call(client, &closed(1));
    assert_eq!(node.call(client, &get(2, "/closed")).error, ErrorCode::NO_AUTH.0);
    node.call(client, &auth("digest", b"root:pw"));
    assert_eq!(node.call(client, &get(3, "/closed")).error, OK);
    assert_eq!(node.call(client, &set(4, "/closed", b"1")).error, OK);
    let mut node = Node::with(Config { skip_acl: true, ..config() });
    let client = node.client();
    node.call(client, &closed(1));
    assert_eq!(node.call(client, &get(2, "/closed")).error, OK);
    assert_eq!(node.call(client, &set(3, "/closed", b"1")).error, OK);
    node.call(client, &auth("digest", b"x:y"));
    let identity = node.call(client, &request(4, ops::WHO_AM_I, &[])).body;
    assert_eq!(Reader::new(&identity).i32(), Ok(2));
}
