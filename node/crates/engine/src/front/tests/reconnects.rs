//! Tests that a reconnect with a valid password keeps its session alive and takes priority over new sessions.

use super::touches::Pair;
use super::*;
use crate::entry::Entry;
use crate::front::limits::{NEW_SESSIONS_IN_FLIGHT_MAX, REPORT_SESSIONS_MAX};

const LEADER: usize = 0;
const FOLLOWER: usize = 1;

/// Returns an ensemble and a client whose connection was lost 9 s ago, 1 s before its session expires.
fn pair_with_disconnected_client() -> (Pair, Client) {
    let mut pair = Pair::new();
    let client = pair.client(LEADER, 0, [0; 16]);
    pair.0[LEADER].front.disconnect(client.conn);
    pair.tick(90, true);
    (pair, client)
}

fn send_handshake(node: &mut Node, handshake: &[u8]) -> u64 {
    let conn = node.front.connect("::1", node.now_us);
    node.feed_raw(conn, handshake);
    conn
}

fn reconnect(node: &mut Node, client: Client) -> u64 {
    send_handshake(node, &connect_request(client.session, client.password, 10_000))
}

fn request_new_sessions(node: &mut Node, count: usize) -> Vec<u64> {
    (0..count).map(|_| send_handshake(node, &connect_request(0, [0; 16], 10_000))).collect()
}

/// Advances by `ticks`, commits any expiries, and returns whether the client's session still exists.
fn survives(pair: &mut Pair, client: Client, ticks: usize) -> bool {
    pair.tick(ticks, true);
    pair.commit();
    pair.sessions().contains(&client.session)
}

/// Returns the operations in the first batch of an entry.
fn operations(payload: &[u8]) -> Vec<i32> {
    let Ok(mut entry) = Entry::decode(payload) else { return Vec::new() };
    core::iter::from_fn(|| Some(entry.batches[0].next_request().ok()??.op)).collect()
}

#[test]
fn reconnect_extends_the_session_even_if_the_member_rejects_the_client() {
    let causes: [fn(&mut Front); 3] = [
        |front| assert_eq!(front.drain(0), 0),
        |front| front.reject_writes("the disk is full"),
        |front| front.suspend_leases(true),
    ];
    for (at, cause) in [LEADER, FOLLOWER].into_iter().flat_map(|at| causes.map(|f| (at, f))) {
        let (mut pair, client) = pair_with_disconnected_client();
        cause(&mut pair.0[at].front);
        let conn = reconnect(&mut pair.0[at], client);
        assert_eq!(pair.0[at].actions(), [(conn, Action::Close)]);
        pair.0[at].front.reject_writes("");
        assert!(survives(&mut pair, client, 95));
        assert!(!survives(&mut pair, client, 10));
    }
}

#[test]
fn reconnect_with_a_wrong_password_does_not_extend_the_session() {
    for at in [LEADER, FOLLOWER] {
        let (mut pair, client) = pair_with_disconnected_client();
        let conn = reconnect(&mut pair.0[at], Client { password: [7; 16], ..client });
        assert!(!pair.0[at].front.is_reconnecting(conn));
        assert!(!survives(&mut pair, client, 15));
    }
}

#[test]
fn handshake_of_a_closed_socket_extends_its_session_but_proposes_nothing() {
    let (mut pair, client) = pair_with_disconnected_client();
    let follower = &mut pair.0[FOLLOWER];
    for (session, password) in [(client.session, client.password), (0, [0; 16])] {
        let conn = follower.front.connect("::1", follower.now_us);
        follower.front.note_eof(conn);
        follower.feed_raw(conn, &connect_request(session, password, 10_000));
        assert_eq!(follower.actions(), [(conn, Action::Close)]);
        assert!(!follower.front.wants_batch());
    }
    assert!(survives(&mut pair, client, 95));
}

#[test]
fn reconnect_is_not_reported_to_the_leader_before_bootstrap() {
    let mut node = Node { front: Front::new(config()), index: 0, now_us: 1 };
    node.front.set_leader(false, 1);
    let password = node.front.machine().password(100);
    reconnect(&mut node, Client { conn: 0, session: 100, password });
    assert_eq!(node.front.take_touches(1).len(), 8);
}

#[test]
fn reconnect_extends_the_session_while_the_member_catches_up() {
    let (mut pair, client) = pair_with_disconnected_client();
    let mut handshake = connect_request(client.session, client.password, 10_000);
    let last_zxid_seen = pair.0[FOLLOWER].front.machine().last_zxid() + 1;
    handshake[8..16].copy_from_slice(&last_zxid_seen.to_be_bytes());
    let conn = send_handshake(&mut pair.0[FOLLOWER], &handshake);
    let follower = &pair.0[FOLLOWER].front;
    assert!(follower.wants_barrier() && follower.is_reconnecting(conn));
    assert!(follower.has_urgent_touches());
    assert!(survives(&mut pair, client, 95));
}

#[test]
fn failing_reconnects_extend_a_session_by_at_most_one_timeout() {
    let (mut pair, client) = pair_with_disconnected_client();
    pair.0[FOLLOWER].front.drain(0);
    for second in 10..=21 {
        reconnect(&mut pair.0[FOLLOWER], client);
        let exists = survives(&mut pair, client, 10);
        assert!(second == 20 || exists == (second < 20), "after {second} s");
    }
}

#[test]
fn login_backlog_postpones_an_expiry_even_if_its_first_report_is_lost() {
    for at in [LEADER, FOLLOWER] {
        let (mut pair, client) = pair_with_disconnected_client();
        pair.0[at].front.note_login_backlog(pair.0[at].now_us);
        assert_eq!(pair.0[at].front.has_urgent_touches(), at == FOLLOWER);
        pair.tick(2, false);
        assert!(survives(&mut pair, client, 47));
        assert!(!survives(&mut pair, client, 3));
    }
}

#[test]
fn login_backlogs_postpone_an_expiry_by_at_most_30_s() {
    let (mut pair, client) = pair_with_disconnected_client();
    for second in 10..=41 {
        pair.0[FOLLOWER].front.note_login_backlog(pair.0[FOLLOWER].now_us);
        let exists = survives(&mut pair, client, 10);
        assert!(second == 40 || exists == (second < 40), "after {second} s");
    }
}

#[test]
fn reconnect_is_reported_again_if_its_report_is_lost() {
    let (mut pair, client) = pair_with_disconnected_client();
    pair.0[FOLLOWER].front.drain(0);
    reconnect(&mut pair.0[FOLLOWER], client);
    pair.tick(2, false);
    assert!(survives(&mut pair, client, 90));
}

#[test]
fn reconnects_that_do_not_fit_in_one_activity_report_go_in_the_next() {
    let mut follower = Node::member(2);
    follower.front.set_leader(false, follower.now_us);
    for session in 1..=REPORT_SESSIONS_MAX as i64 + 3 {
        let client =
            Client { conn: 0, session, password: follower.front.machine().password(session) };
        reconnect(&mut follower, client);
        reconnect(&mut follower, client);
    }
    let records = [(); 3].map(|()| (follower.front.take_touches(follower.now_us).len() - 8) / 16);
    assert_eq!(records, [REPORT_SESSIONS_MAX, 3, 0]);
}

#[test]
fn reconnect_during_an_election_completes_under_the_new_leader() {
    let (mut pair, client) = pair_with_disconnected_client();
    pair.0[LEADER].front.set_leader(false, pair.0[LEADER].now_us);
    let conn = reconnect(&mut pair.0[LEADER], client);
    pair.0.iter_mut().for_each(|node| node.now_us += 100_000);
    pair.0[FOLLOWER].front.set_leader(true, pair.0[FOLLOWER].now_us);
    pair.tick(50, true);
    assert_eq!(connect_response(&pair.commit()[LEADER][&conn]).1, client.session);
}

#[test]
fn session_survives_an_abandoned_reconnect_that_commits_after_the_retry() {
    let (mut pair, client) = pair_with_disconnected_client();
    let abandoned = reconnect(&mut pair.0[FOLLOWER], client);
    pair.0[FOLLOWER].front.disconnect(abandoned);
    let retry = reconnect(&mut pair.0[LEADER], client);
    assert!(survives(&mut pair, client, 50));
    assert_eq!(pair.0[LEADER].actions(), [(retry, Action::Abort)]);
    assert_eq!(pair.client(LEADER, client.session, client.password).session, client.session);
}

#[test]
fn reconnect_overtakes_queued_writes_and_new_sessions() {
    let mut node = Node::with(Config { batch_bytes_max: 1000, ..config() });
    let [writer, moving] = [node.client(), node.client()];
    node.feed(writer.conn, &set(1, "/", &[0; 2000]));
    request_new_sessions(&mut node, 100);
    reconnect(&mut node, moving);
    let entries = [(); 2].map(|()| operations(&node.front.take_entry(1).unwrap_or_default()));
    assert_eq!(entries[0], [ops::SET_DATA], "this batch was already full");
    assert_eq!(entries[1][..2], [ops::ATTACH_SESSION, ops::CREATE_SESSION]);
}

#[test]
fn reconnect_overtakes_queued_writes_of_equal_size() {
    let mut node = Node::with(Config { batch_bytes_max: 1000, ..config() });
    let [moving, writers @ ..] = [(); 5].map(|()| node.client());
    for writer in writers {
        node.feed(writer.conn, &set(1, "/", &[0; 900]));
    }
    let next = |node: &mut Node| operations(&node.front.take_entry(1).unwrap_or_default());
    assert_eq!(next(&mut node), [ops::SET_DATA; 2]);
    // Send more reconnects than fit in one batch, so that some of them have to queue along with the remaining
    // writes.
    for _ in 0..40 {
        reconnect(&mut node, moving);
    }
    let later = [next(&mut node), next(&mut node)].concat();
    assert_eq!(later[..40], [ops::ATTACH_SESSION; 40]);
}

#[test]
fn retried_reconnect_does_not_overtake_the_abandoned_one() {
    let mut node = Node::with(Config { batch_bytes_max: 1000, ..config() });
    let [writer, moving] = [node.client(), node.client()];
    node.front.disconnect(moving.conn);
    node.feed(writer.conn, &set(1, "/", &[0; 2000]));
    let abandoned = reconnect(&mut node, moving);
    node.front.disconnect(abandoned);
    let full_entry = node.front.take_entry(1).unwrap_or_default();
    let retry = reconnect(&mut node, moving);
    node.apply(&full_entry);
    let responses = node.commit_raw();
    assert_eq!(node.actions(), []);
    assert_eq!(connect_response(&responses[&retry]).1, moving.session);
}

#[test]
fn reconnect_overtakes_new_sessions_that_exceed_the_in_flight_limit() {
    let mut node = Node::new();
    let moving = node.client();
    let conns = request_new_sessions(&mut node, NEW_SESSIONS_IN_FLIGHT_MAX + 3);
    reconnect(&mut node, moving);
    let entry = node.front.take_entry(1).unwrap_or_default();
    assert_eq!(operations(&entry)[NEW_SESSIONS_IN_FLIGHT_MAX..], [ops::ATTACH_SESSION]);
    let waiting = &conns[NEW_SESSIONS_IN_FLIGHT_MAX..];
    node.front.disconnect(waiting[0]);
    node.apply(&entry);
    assert_eq!(node.commit_raw().into_keys().collect::<Vec<_>>(), waiting[1..]);
    let sessions = node.front.sessions().len();
    assert_eq!(sessions, conns.len(), "the disconnected client has left no session");
}

#[test]
fn waiting_new_sessions_open_newest_first_with_addresses_taking_turns() {
    let mut node = Node::new();
    request_new_sessions(&mut node, NEW_SESSIONS_IN_FLIGHT_MAX);
    let [other, abandoned] = [(); 2].map(|()| node.front.connect("10.0.0.1", node.now_us));
    for conn in [other, abandoned] {
        node.feed_raw(conn, &connect_request(0, [0; 16], 10_000));
    }
    let crowd = request_new_sessions(&mut node, 3);
    node.front.disconnect(abandoned);
    let entry = node.front.take_entry(1).unwrap_or_default();
    node.apply(&entry);
    let responses = node.commit_raw();
    let expected = [crowd[2], other, crowd[1], crowd[0]];
    let sessions = expected.map(|conn| connect_response(&responses[&conn]).1);
    assert!(sessions.is_sorted(), "{sessions:?}");
}

#[test]
fn abandoned_handshakes_use_bounded_memory_and_new_sessions_are_rejected_first() {
    let memory_bytes_max = 64 * 1024;
    let mut node = Node::with(Config { frame_bytes_max: 4096, memory_bytes_max, ..config() });
    let client = node.client();
    let mut queued_bytes_after_retries = |session, password| {
        for _ in 0..10_000 {
            let conn = send_handshake(&mut node, &connect_request(session, password, 10_000));
            node.front.disconnect(conn);
        }
        node.front.proposals.bytes()
    };
    assert_eq!(queued_bytes_after_retries(0, [0; 16]) / 1024, 48);
    assert_eq!(queued_bytes_after_retries(client.session, client.password) / 1024, 64);
}

#[test]
fn waiting_new_sessions_are_closed_once_writes_are_rejected() {
    let mut node = Node::new();
    let conns = request_new_sessions(&mut node, NEW_SESSIONS_IN_FLIGHT_MAX + 3);
    node.front.reject_writes("the disk is full");
    node.tick(1);
    assert_eq!(node.actions().len(), conns.len());
    assert!(!node.front.wants_batch());
}

#[test]
fn connection_over_the_connection_limit_may_only_resume_a_session() {
    let mut node = Node::new();
    let client = node.client();
    node.front.disconnect(client.conn);
    let [new, resuming] =
        [(0, [0; 16]), (client.session, client.password)].map(|(id, password)| {
            let conn = node.front.connect("::1", node.now_us);
            node.front.require_reconnect(conn);
            assert_eq!(node.feed_raw(conn, &connect_request(id, password, 10_000)), []);
            conn
        });
    assert_eq!(node.actions(), [(new, Action::Close)]);
    assert_eq!(connect_response(&node.commit_raw()[&resuming]).1, client.session);
}
