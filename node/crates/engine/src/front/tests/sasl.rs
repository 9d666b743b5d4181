//! Logins by SASL: tokens are handed out, and the id counts from the answer on.

use super::super::SaslStep;
use super::super::limits::SASL_TOKEN_BYTES_MAX;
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

/// What the client asks behind its token is asked as the one who has logged in.
#[test]
fn requests_wait_for_the_login_before_them() {
    let mut node = open();
    let client = node.client();
    let mine = create_with(2, "/mine", b"x", 0, (31, "auth", ""));
    assert_eq!(node.feed(client.conn, &[sasl(1, b"hello"), mine, get(3, "/mine")].concat()), []);
    assert!(node.front.wants_sasl_events() && !node.front.wants_batch());
    assert_eq!(node.front.take_sasl_token(client.conn), Some(b"hello"[..].into()));
    node.front.send_sasl_response(client.conn, done("bob", false), node.now_us);
    let answers = replies(&node.written()[&client.conn]);
    assert_eq!(outline(&answers), [(1, OK)]);
    assert_eq!((answers[0].zxid, token(&answers[0])), (0, Some(b"end".to_vec())));
    assert_eq!(outline(&node.commit()[&client.conn]), [(2, OK), (3, OK)]);
    let stranger = node.client();
    assert_eq!(node.ask(stranger, &get(1, "/mine")).error, ErrorCode::NO_AUTH.0);
}

/// A login may take several tokens. The client is nobody before the last one.
#[test]
fn login_of_several_steps_ends_with_the_last() {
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
        let answers = replies(&node.written()[&client.conn]);
        assert_eq!(token(&answers[0]), Some(b"more".to_vec()));
    }
    node.feed(client.conn, &sasl(3, b""));
    node.front.send_sasl_response(client.conn, done("root", true), node.now_us);
    node.written();
    node.ask(client, &create_with(4, "/a", b"", 0, (31, "digest", "a:b")));
    assert_eq!(node.ask(client, &get(5, "/a")).error, OK, "it passes every ACL");
}

/// The client is told in the form that it reads, and its connection is closed.
#[test]
fn failed_login_ends_the_connection() {
    for (required, error) in [
        (vec![], ErrorCode::AUTH_FAILED),
        (vec!["sasl".to_owned()], ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH),
    ] {
        let mut node =
            Node::with(Config { sasl_enabled: true, required_schemes: required, ..config() });
        let client = node.client();
        node.feed(client.conn, &[sasl(1, b"x"), get(2, "/")].concat());
        node.front.send_sasl_response(client.conn, SaslStep::Failed, node.now_us);
        let answers = replies(&node.written()[&client.conn]);
        let body = (-1_i32).to_be_bytes().to_vec();
        assert_eq!(answers, [Reply { xid: 1, zxid: 0, error: error.0, body }]);
        assert_eq!(node.actions(), [(client.conn, Action::Close)]);
        assert_eq!(node.front.connections.outstanding(), 0);
    }
}

/// An id that does not fit in is as good as none.
#[test]
fn name_that_is_too_long_fails() {
    let mut node = open();
    let client = node.client();
    node.feed(client.conn, &sasl(1, b"x"));
    node.front.send_sasl_response(client.conn, done(&"x".repeat(5_000), false), node.now_us);
    let answers = replies(&node.written()[&client.conn]);
    assert_eq!(outline(&answers), [(1, ErrorCode::AUTH_FAILED.0)]);
}

/// As from a ZooKeeper without SASL: clients would wait for ever for another answer.
#[test]
fn token_is_answered_where_nobody_can_log_in() {
    let mut node = Node::new();
    let client = node.client();
    let answers = node.feed(client.conn, &[sasl(1, b"x"), get(2, "/")].concat());
    assert_eq!(outline(&answers), [(1, OK), (2, OK)]);
    assert_eq!((answers[0].zxid, token(&answers[0])), (0, None));
    assert!(!node.front.wants_sasl_events());
    node.feed(client.conn, &request(3, ops::SASL, &(-1_i32).to_be_bytes()));
    assert_eq!(node.actions(), [(client.conn, Action::Close)]);
}

/// The driver may answer late. A change of the membership is not mistaken for a login.
#[test]
fn answer_without_a_question_reaches_nobody() {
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

/// As at a ZooKeeper with that provider; and nobody owns what somebody without an id makes.
#[test]
fn anybody_may_name_an_id_of_sasl_where_it_is_known() {
    for (sasl_enabled, expected) in [(true, OK), (false, ErrorCode::INVALID_ACL.0)] {
        let mut node = Node::with(Config { sasl_enabled, ..config() });
        let client = node.client();
        let theirs = create_with(1, "/theirs", b"", 0, (31, "sasl", "bob"));
        assert_eq!(node.ask(client, &theirs).error, expected);
        let mine = create_with(2, "/mine", b"", 0, (31, "auth", ""));
        assert_eq!(node.ask(client, &mine).error, ErrorCode::INVALID_ACL.0);
    }
}

/// The largest Kerberos ticket is accepted; one more byte closes the connection.
#[test]
fn oversized_token_is_never_queued() {
    let mut node = Node::with(Config { sasl_enabled: true, frame_bytes_max: 1 << 20, ..config() });
    let (is_within_size_limit, oversized) = (node.client().conn, node.client().conn);
    node.feed(is_within_size_limit, &sasl(1, &vec![1; SASL_TOKEN_BYTES_MAX]));
    node.feed(oversized, &sasl(1, &vec![1; SASL_TOKEN_BYTES_MAX + 1]));
    assert!(
        matches!(node.front.take_sasl_events()[..], [(id, Some(_))] if id == is_within_size_limit)
    );
    assert!(node.actions().contains(&(oversized, Action::Close)));
}

/// The driver is notified, whichever side closes the connection.
#[test]
fn closing_a_connection_frees_its_token() {
    let mut node = open();
    let (left, evicted) = (node.client().conn, node.client().conn);
    for conn in [left, evicted] {
        node.feed(conn, &sasl(1, &vec![1; 50_000]));
    }
    assert!(node.front.admission().used_bytes() >= 2 * 50_000, "waiting tokens are charged");
    node.front.take_sasl_events();
    node.front.disconnect(left);
    node.front.close(evicted, Action::Abort, "evicted");
    assert_eq!(node.front.take_sasl_events(), [(left, None), (evicted, None)]);
    assert_eq!([left, evicted].map(|conn| node.front.take_sasl_token(conn)), [None, None]);
    node.front.disconnect(evicted);
    assert!(node.front.admission().used_bytes() < 50_000);
}
