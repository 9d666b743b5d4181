//! Tests for SASL authentication. Tokens are not actually verified: each test injects the verification result.

use super::super::SaslStep;
use super::super::limits::{SASL_TOKEN_BYTES_MAX, SASL_TOKENS_PER_TURN, SMALL_BYTES};
use super::*;

fn open() -> Node {
    Node::with(Config { sasl_enabled: true, ..config() })
}

fn sasl(xid: i32, token: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_buf(Some(token));
    request(xid, ops::SASL, &body)
}

fn token(response: &Reply) -> Option<Vec<u8>> {
    Reader::new(&response.body).buf().unwrap_or_default().map(<[u8]>::to_vec)
}

fn done(name: &str, is_super: bool) -> SaslStep {
    SaslStep::Done { name: name.into(), is_super, token: Some(b"end".as_slice().into()) }
}

/// Takes the next token, responds with a challenge, and returns the connection.
fn next_login(node: &mut Node) -> Option<u64> {
    let (conn, _) = node.front.take_sasl_token()?;
    node.front.send_sasl_response(conn, SaslStep::Challenge(Box::default()), node.now_us);
    node.written();
    Some(conn)
}

#[test]
fn requests_after_sasl_authentication_use_the_new_identity() {
    let mut node = open();
    let client = node.client();
    let mine = create_with(2, "/mine", b"x", 0, (31, "auth", ""));
    assert_eq!(node.feed(client.conn, &[sasl(1, b"hello"), mine, get(3, "/mine")].concat()), []);
    assert!(node.front.wants_sasl_events() && !node.front.wants_batch());
    assert_eq!(node.front.take_sasl_token(), Some((client.conn, b"hello"[..].into())));
    node.front.send_sasl_response(client.conn, done("bob", false), node.now_us);
    let responses = replies(&node.written()[&client.conn]);
    assert_eq!(statuses(&responses), [(1, OK)]);
    assert_eq!((responses[0].zxid, token(&responses[0])), (0, Some(b"end".to_vec())));
    assert_eq!(statuses(&node.commit()[&client.conn]), [(2, OK), (3, OK)]);
    let anonymous = node.client();
    assert_eq!(node.call(anonymous, &get(1, "/mine")).error, ErrorCode::NO_AUTH.0);
}

#[test]
fn sasl_exchange_authenticates_only_after_the_last_token() {
    let mut node = Node::with(Config {
        sasl_enabled: true,
        required_schemes: vec!["sasl".into()],
        ..config()
    });
    let client = node.client();
    for xid in 1..3 {
        assert_eq!(node.feed(client.conn, &sasl(xid, b"")), []);
        let step = SaslStep::Challenge(b"more".as_slice().into());
        node.front.send_sasl_response(client.conn, step, node.now_us);
        let responses = replies(&node.written()[&client.conn]);
        assert_eq!(token(&responses[0]), Some(b"more".to_vec()));
    }
    node.feed(client.conn, &sasl(3, b""));
    node.front.send_sasl_response(client.conn, done("root", true), node.now_us);
    node.written();
    node.call(client, &create_with(4, "/a", b"", 0, (31, "digest", "a:b")));
    assert_eq!(node.call(client, &get(5, "/a")).error, OK, "a superuser bypasses ACLs");
}

#[test]
fn failed_sasl_authentication_closes_the_connection() {
    for (required, error) in [
        (vec![], ErrorCode::AUTH_FAILED),
        (vec!["sasl".to_owned()], ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH),
    ] {
        let mut node =
            Node::with(Config { sasl_enabled: true, required_schemes: required, ..config() });
        let client = node.client();
        node.feed(client.conn, &[sasl(1, b"x"), get(2, "/")].concat());
        node.front.send_sasl_response(client.conn, SaslStep::Failed, node.now_us);
        let responses = replies(&node.written()[&client.conn]);
        let body = (-1_i32).to_be_bytes().to_vec();
        assert_eq!(responses, [Reply { xid: 1, zxid: 0, error: error.0, body }]);
        assert_eq!(node.actions(), [(client.conn, Action::Close)]);
        assert_eq!(node.front.connections.outstanding(), 0);
    }
}

#[test]
fn oversized_sasl_user_name_fails_authentication() {
    let mut node = open();
    let client = node.client();
    node.feed(client.conn, &sasl(1, b"x"));
    node.front.send_sasl_response(client.conn, done(&"x".repeat(5_000), false), node.now_us);
    let responses = replies(&node.written()[&client.conn]);
    assert_eq!(statuses(&responses), [(1, ErrorCode::AUTH_FAILED.0)]);
}

/// This matches ZooKeeper with SASL disabled. Clients hang if they receive anything other than a null token.
#[test]
fn sasl_request_gets_a_null_token_when_sasl_is_disabled() {
    let mut node = Node::new();
    let client = node.client();
    let responses = node.feed(client.conn, &[sasl(1, b"x"), get(2, "/")].concat());
    assert_eq!(statuses(&responses), [(1, OK), (2, OK)]);
    assert_eq!((responses[0].zxid, token(&responses[0])), (0, None));
    assert!(!node.front.wants_sasl_events());
    node.feed(client.conn, &request(3, ops::SASL, &(-1_i32).to_be_bytes()));
    assert_eq!(node.actions(), [(client.conn, Action::Close)]);
}

#[test]
fn late_sasl_response_does_not_complete_a_reconfig() {
    let mut node = Node::with(Config {
        sasl_enabled: true,
        reconfig_enabled: true,
        skip_acl: true,
        ..config()
    });
    let client = node.client();
    node.feed(client.conn, &request(1, ops::RECONFIG, b"who joins"));
    node.front.send_sasl_response(client.conn, done("bob", false), node.now_us);
    assert_eq!(node.written(), BTreeMap::new());
    node.front.complete_reconfig(client.conn, OK, node.now_us);
    assert_eq!(node.written().len(), 1);
}

#[test]
fn sasl_acl_is_valid_only_when_sasl_is_enabled() {
    for (sasl_enabled, expected) in [(true, OK), (false, ErrorCode::INVALID_ACL.0)] {
        let mut node = Node::with(Config { sasl_enabled, ..config() });
        let client = node.client();
        let theirs = create_with(1, "/theirs", b"", 0, (31, "sasl", "bob"));
        assert_eq!(node.call(client, &theirs).error, expected);
        let mine = create_with(2, "/mine", b"", 0, (31, "auth", ""));
        assert_eq!(node.call(client, &mine).error, ErrorCode::INVALID_ACL.0);
    }
}

/// A token of exactly `SASL_TOKEN_BYTES_MAX` bytes, the largest Kerberos ticket, must be accepted. One more byte
/// must close the connection.
#[test]
fn oversized_sasl_token_closes_the_connection_without_being_queued() {
    let mut node = Node::with(Config { sasl_enabled: true, frame_bytes_max: 1 << 20, ..config() });
    let (largest, oversized) = (node.client().conn, node.client().conn);
    node.feed(largest, &sasl(1, &vec![1; SASL_TOKEN_BYTES_MAX]));
    node.feed(oversized, &sasl(1, &vec![1; SASL_TOKEN_BYTES_MAX + 1]));
    assert_eq!([(); 2].map(|()| next_login(&mut node)), [Some(largest), None]);
    assert!(node.actions().contains(&(oversized, Action::Close)));
}

/// The token must be freed whether the client or the server closes the connection. `take_sasl_events` must report
/// both closed connections.
#[test]
fn closing_a_connection_frees_its_queued_sasl_token() {
    let mut node = open();
    let (left, evicted) = (node.client().conn, node.client().conn);
    for conn in [left, evicted] {
        node.feed(conn, &sasl(1, &vec![1; 50_000]));
    }
    assert!(node.front.admission().used_bytes() >= 2 * 50_000, "waiting tokens are charged");
    node.front.take_sasl_events();
    node.front.disconnect(left);
    node.front.close(evicted, Action::Abort, "evicted");
    assert_eq!(node.front.take_sasl_events(), [left, evicted]);
    assert_eq!(node.front.take_sasl_token(), None);
    node.front.disconnect(evicted);
    assert!(node.front.admission().used_bytes() < 50_000);
}

#[test]
fn login_in_progress_goes_first_until_it_has_used_its_turn() {
    let mut node = open();
    let started = node.client().conn;
    node.feed(started, &sasl(1, b""));
    assert_eq!(next_login(&mut node), Some(started));
    for taken in 1..=SASL_TOKENS_PER_TURN {
        let newer = node.client().conn;
        node.feed(started, &sasl(1, b"more"));
        node.feed(newer, &sasl(1, b""));
        let expected = if taken < SASL_TOKENS_PER_TURN { started } else { newer };
        assert_eq!(next_login(&mut node), Some(expected));
    }
}

#[test]
fn closed_connections_do_not_hide_the_tokens_of_others() {
    let mut node = open();
    let [waiting, starting, continuing] = [(); 3].map(|()| node.client().conn);
    node.feed(continuing, &sasl(1, b""));
    next_login(&mut node);
    for conn in [waiting, starting, continuing] {
        node.feed(conn, &sasl(2, b""));
    }
    node.front.disconnect(starting);
    node.front.disconnect(continuing);
    assert_eq!([(); 2].map(|()| next_login(&mut node)), [Some(waiting), None]);
}

#[test]
fn sasl_logins_of_different_addresses_take_turns() {
    let mut node = open();
    let conns = ["10.0.0.1", "10.0.0.2", "10.0.0.2", "10.0.0.2"].map(|address| {
        let conn = node.front.connect(address, node.now_us);
        node.feed_raw(conn, &connect_request(0, [0; 16], 10_000));
        let entry = node.front.take_entry(1).unwrap_or_default();
        node.apply(&entry);
        node.feed(conn, &sasl(1, b""));
        conn
    });
    assert_eq!(conns.map(|_| next_login(&mut node)), [3, 0, 2, 1].map(|at| Some(conns[at])));
}

#[test]
fn only_a_token_that_waits_for_its_turn_is_a_login_backlog() {
    let mut node = open();
    let conn = node.client().conn;
    node.feed(conn, &sasl(1, b""));
    next_login(&mut node);
    node.tick(10);
    node.feed(conn, &sasl(2, b"more"));
    node.tick(4);
    assert_eq!(node.front.metrics.login_backlogs, 0);
    node.tick(1);
    assert_eq!(node.front.metrics.login_backlogs, 1);
    assert_eq!(node.causes(), [Cause::LoginBacklog]);
}

#[test]
fn token_that_has_waited_10_s_is_dropped_and_its_client_keeps_the_session() {
    let mut node = open();
    let [silent, unread, newer] = [(); 3].map(|()| node.client().conn);
    node.feed(silent, &sasl(1, b""));
    node.feed(unread, &[sasl(1, b""), set(2, "/", &[0; SMALL_BYTES])].concat());
    node.tick(99);
    node.feed(newer, &sasl(1, b""));
    assert_eq!(node.actions(), [(unread, Action::StopReading)]);
    node.tick(1);
    assert_eq!(node.actions(), [(silent, Action::Close), (unread, Action::Close)]);
    assert_eq!(node.written(), BTreeMap::new());
    assert_eq!([(); 2].map(|()| next_login(&mut node)), [Some(newer), None]);
    node.tick(40);
    assert!(!node.front.wants_batch(), "no expiry is proposed");
}

/// Only reading a socket shows that its client has given up.
#[test]
fn waiting_logins_are_still_read_at_the_limit_on_outstanding_requests() {
    let mut node = Node::with(Config { sasl_enabled: true, outstanding_max: 2, ..config() });
    for client in [(); 3].map(|()| node.client()) {
        node.feed(client.conn, &sasl(1, b""));
    }
    let opening = node.front.connect("::1", node.now_us);
    node.feed_raw(opening, &connect_request(0, [0; 16], 10_000));
    assert_eq!(node.actions(), []);
}
