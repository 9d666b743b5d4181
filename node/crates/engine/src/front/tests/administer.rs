//! Tests for the administrator's actions: closing sessions and throttling clients.

use super::super::limits::{THROTTLED_BYTES_MAX, THROTTLES_MAX};
use super::super::{EndCause, ThrottleTarget, TooManyThrottles};
use super::forwarding::{batch_of, client_of};
use super::*;

fn gets(count: i32) -> Vec<u8> {
    (1..=count).flat_map(|xid| get(xid, "/")).collect()
}

/// Advances the clock by `ticks` of 100 ms, and returns the responses by connection.
fn run(node: &mut Node, ticks: usize) -> BTreeMap<u64, Vec<Reply>> {
    let mut responses: BTreeMap<u64, Vec<Reply>> = BTreeMap::new();
    for _ in 0..ticks {
        node.tick(1);
        for (conn, bytes) in node.written().into_iter().chain(node.commit_raw()) {
            responses.entry(conn).or_default().extend(replies(&bytes));
        }
    }
    responses
}

#[test]
fn admin_can_close_a_session_through_a_member_that_does_not_serve_it() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    follower.front.set_leader(false, follower.now_us);
    let client = client_of(&mut leader, &mut follower);
    leader.feed(client.conn, &create_with(1, "/lock", b"", 1, (31, "world", "anyone")));
    let entry = leader.front.take_entry(5000).unwrap_or_default();
    leader.apply(&entry);
    follower.apply(&entry);

    assert_eq!(follower.front.close_session(client.session), Ok(true));
    assert_eq!(follower.front.close_session(client.session), Ok(true));
    leader.feed(client.conn, &create(2, "/too-late", b""));
    let batches = [batch_of(&mut follower), batch_of(&mut leader)];
    let entry = leader.front.build_entry(5000, &[&batches[0], &batches[1]]).unwrap_or_default();
    for node in [&mut leader, &mut follower] {
        node.apply(&entry);
        assert_eq!(node.front.machine().zxids("/lock"), None);
        assert_eq!(node.front.machine().zxids("/too-late"), None);
        let ended = node.front.session_history().ended(None, 10);
        let causes: Vec<_> = ended.iter().map(|ended| (ended.session, ended.cause)).collect();
        assert_eq!(causes, [(client.session, EndCause::ClosedByAdmin)]);
        assert_eq!(node.front.close_session(client.session), Ok(false));
    }
    let reason = "session was closed by an administrator";
    assert_eq!(leader.front.take_actions(), [(client.conn, Action::Close, reason.into())]);
    assert_eq!(leader.front.digest(), follower.front.digest());
}

#[test]
fn closing_a_session_fails_while_writes_are_rejected() {
    let mut node = Node::new();
    let client = node.client();
    node.front.reject_writes("the disk is full");
    let error = "this member is rejecting writes: the disk is full";
    assert_eq!(node.front.close_session(client.session), Err(error.into()));
}

#[test]
fn throttling_delays_requests_but_keeps_their_order_and_the_session() {
    let mut node = Node::new();
    let client = node.client();
    assert_eq!(node.front.throttle(ThrottleTarget::Session(client.session), 10, 60_000), Ok(()));
    let mut responses = node.feed(client.conn, &gets(300));
    assert_eq!(responses.len(), 10);

    // Run for twice the session timeout. The pings wait behind the requests, but their arrival keeps the session.
    for _ in 0..8 {
        responses.extend(run(&mut node, 25).remove(&client.conn).unwrap_or_default());
        responses.extend(node.feed(client.conn, &ping()));
    }
    assert_eq!(statuses(&responses), (1..=210).map(|xid| (xid, OK)).collect::<Vec<_>>());
    assert!(node.front.machine().session(client.session).is_some());

    let other = node.client();
    assert_eq!(node.feed(other.conn, &gets(300)).len(), 300);
    assert!(node.front.unthrottle(&ThrottleTarget::Session(client.session)));
    assert_eq!(run(&mut node, 1)[&client.conn].len(), 90 + 8);
    assert_eq!(node.actions(), [], "the socket is read all the time");
}

/// Returns a node and a client with a 10 s session that is throttled to 10 requests per second.
fn throttled_client() -> (Node, Client) {
    let mut node = Node::new();
    node.tick(1);
    let client = node.client();
    assert_eq!(node.front.throttle(ThrottleTarget::Session(client.session), 10, 600_000), Ok(()));
    (node, client)
}

#[test]
fn hung_client_expires_on_time_although_its_requests_are_throttled() {
    for frames in [gets(900), gets(50_000), set(1, "/", b"").repeat(5000)] {
        let (mut node, client) = throttled_client();
        node.feed(client.conn, &frames);
        for _ in 0..99 {
            run(&mut node, 1);
            while node.actions().contains(&(client.conn, Action::StopReading)) {
                node.feed(client.conn, &[]);
            }
        }
        assert!(node.front.machine().session(client.session).is_some());
        run(&mut node, 2);
        assert!(node.front.machine().session(client.session).is_none());
    }
}

#[test]
fn throttled_client_does_not_expire_while_it_waits_for_the_log() {
    let (mut node, client) = throttled_client();
    node.feed(client.conn, &set(1, "/", b"").repeat(5000));
    node.tick(300);
    node.commit_raw();
    assert!(node.front.machine().session(client.session).is_some());
}

#[test]
fn throttled_client_that_pings_only_when_idle_gets_its_responses_in_time() {
    let (mut node, client) = throttled_client();
    let at_once = node.feed(client.conn, &gets(900)).len();
    assert_eq!(at_once + run(&mut node, 49)[&client.conn].len(), 59);
    assert_eq!(run(&mut node, 1)[&client.conn].len(), 900 - 59);
    assert!(node.feed(client.conn, &gets(900)).len() <= 10, "the limit applies again");
}

#[test]
fn throttled_client_with_too_many_waiting_requests_is_disconnected_but_keeps_its_session() {
    let (mut node, client) = throttled_client();
    node.feed(client.conn, &gets(11));
    let frames = gets(1000);
    for _ in 0..THROTTLED_BYTES_MAX / frames.len() {
        node.feed(client.conn, &frames);
    }
    assert_eq!(node.actions(), []);
    node.feed(client.conn, &frames);
    assert_eq!(node.actions(), [(client.conn, Action::Close)]);
    assert_eq!(node.causes(), [Cause::Throttle]);
    node.front.disconnect(client.conn);
    run(&mut node, 50);
    let conn = node.front.connect("127.0.0.1", node.now_us);
    node.feed_raw(conn, &connect_request(client.session, client.password, 10_000));
    assert_eq!(connect_response(&node.commit_raw()[&conn]).1, client.session);
    assert_eq!(node.feed(conn, &gets(900)).len(), 10, "the limit still applies");
}

#[test]
fn pings_are_not_throttled() {
    let mut node = Node::new();
    let client = node.client();
    assert_eq!(node.front.throttle(ThrottleTarget::Session(client.session), 1, 60_000), Ok(()));
    assert_eq!(node.feed(client.conn, &[gets(1), ping(), ping()].concat()).len(), 3);
}

#[test]
fn connections_from_one_address_share_a_rate_limit_without_starvation() {
    let mut node = Node::new();
    assert_eq!(
        node.front.throttle(ThrottleTarget::Address("127.0.0.1".into()), 20, 60_000),
        Ok(())
    );
    let clients = [(); 3].map(|()| node.client());
    for client in clients {
        node.feed(client.conn, &gets(500));
    }
    let responses = run(&mut node, 49);
    let counts = clients.map(|client| responses[&client.conn].len());
    assert!(counts.iter().all(|&count| count >= 4), "{counts:?}");
    assert!((98..=108).contains(&counts.iter().sum::<usize>()), "{counts:?}");
}

#[test]
fn delayed_writes_proceed_when_the_throttle_expires() {
    let mut node = Node::new();
    let client = node.client();
    assert_eq!(node.front.throttle(ThrottleTarget::Session(client.session), 1, 500), Ok(()));
    node.feed(client.conn, &set(1, "/", b"").repeat(50));
    assert_eq!(run(&mut node, 4)[&client.conn].len(), 1);
    assert_eq!(node.front.throttles()[0].remaining_ms, 100);
    assert_eq!(run(&mut node, 1)[&client.conn].len(), 49);
    assert_eq!(node.front.throttles(), []);
}

#[test]
fn number_of_throttles_is_limited() {
    let mut node = Node::new();
    let mut throttle = |session| node.front.throttle(ThrottleTarget::Session(session), 1, 1000);
    assert!((0..THROTTLES_MAX as i64).all(|session| throttle(session).is_ok()));
    assert_eq!(throttle(-1), Err(TooManyThrottles));
    assert_eq!(throttle(0), Ok(()), "an existing throttle can be replaced");
}
