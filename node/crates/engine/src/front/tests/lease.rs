//! Tests for session leases: a member must stop responding to a session before the leader can expire it.

use super::abandoned::{features, filtered_list};
use super::forwarding::copy_state;
use super::touches::Pair;
use super::*;

/// A lease grace period that never runs out, so that only the session timeout can end a lease.
const ENDLESS_GRACE: LeaseTiming = LeaseTiming { grace_us: 1 << 50, tolerance_us: 0 };
/// The timing of a node with default settings.
const USUAL: LeaseTiming = LeaseTiming { grace_us: 2_500_000, tolerance_us: 10_000_000 };

/// Returns a leader, a follower, and a client of the follower.
fn leased(timeout_ms: i32) -> (Node, Node, Client) {
    let mut pair = Pair::new();
    let config = &mut pair.0[1].front.config;
    (config.min_session_timeout_ms, config.max_session_timeout_ms) = (timeout_ms, timeout_ms);
    let client = pair.client(1, 0, [0; 16]);
    let [leader, mut follower] = pair.0;
    follower.front.check_leases(follower.now_us, ENDLESS_GRACE, 0);
    (leader, follower, client)
}

fn responds(node: &mut Node, client: Client) -> bool {
    !node.feed(client.conn, &ping()).is_empty()
}

/// Sends the follower's session activity report to the leader, and returns the leader's lease grant.
fn report(follower: &mut Node, leader: &mut Node) -> Vec<u8> {
    let touches = follower.front.take_touches(follower.now_us);
    leader.front.merge_touches(&touches, leader.now_us).unwrap_or_default()
}

fn renew(follower: &mut Node, grant: &[u8]) {
    assert_eq!(follower.front.renew_leases(grant, follower.now_us), Ok(true));
}

/// The follower's activity reports stop reaching the leader. Its lease must end before the session expires, even
/// though its timers never fire and its clock runs 1% slow.
#[test]
fn follower_stops_responding_before_the_leader_expires_the_session() {
    for timeout_ms in [100, 130, 1000, 4000, 40_000] {
        for muted_ms in (300..550).step_by(10) {
            let (mut leader, mut follower, client) = leased(timeout_ms);
            let (mut elapsed_ms, mut responded_ms) = (0, 0);
            while !leader.front.wants_batch() {
                elapsed_ms += 10;
                leader.now_us += 10_000;
                follower.now_us += 9900;
                if responds(&mut follower, client) {
                    responded_ms = elapsed_ms;
                }
                if elapsed_ms <= muted_ms {
                    let grant = report(&mut follower, &mut leader);
                    renew(&mut follower, &grant);
                }
                if elapsed_ms % 250 == 0 {
                    leader.front.tick(leader.now_us);
                }
            }
            assert!(responded_ms < elapsed_ms, "timeout {timeout_ms}, muted at {muted_ms}");
            assert!(responded_ms >= muted_ms + timeout_ms * 9 / 10, "timeout {timeout_ms}");
        }
    }
}

#[test]
fn delayed_lease_renewal_counts_from_last_client_activity() {
    let (mut leader, mut follower, client) = leased(10_000);
    follower.now_us += 1_000_000;
    assert!(responds(&mut follower, client));
    let grant = report(&mut follower, &mut leader);
    follower.now_us += 8_000_000;
    renew(&mut follower, &grant);
    assert_eq!(follower.front.renew_leases(&grant, follower.now_us), Ok(false));
    follower.now_us += 1_700_000;
    assert!(responds(&mut follower, client));
    follower.now_us += 200_000;
    assert!(!responds(&mut follower, client));
}

#[test]
fn lease_is_not_renewed_once_session_expiry_has_started() {
    for stage in 0..3 {
        let (mut leader, mut follower, client) = leased(10_000);
        follower.now_us += 9_000_000;
        assert!(responds(&mut follower, client));
        leader.tick(102);
        let entry = (stage > 0).then(|| leader.front.take_entry(1)).flatten();
        if stage == 2 {
            leader.apply(&entry.unwrap_or_default());
        }
        follower.now_us = leader.now_us;
        let grant = report(&mut follower, &mut leader);
        renew(&mut follower, &grant);
        assert!(!responds(&mut follower, client), "stage {stage}");
    }
}

#[test]
fn lost_session_activity_report_is_resent() {
    let mut pair = Pair::new();
    let client = pair.client(1, 0, [0; 16]);
    pair.tick(50, true);
    assert!(responds(&mut pair.0[1], client));
    pair.tick(1, false);
    pair.tick(90, true);
    assert!(responds(&mut pair.0[1], client));
}

#[test]
fn activity_report_is_urgent_if_a_session_was_close_to_its_timeout() {
    let mut pair = Pair::new();
    let client = pair.client(1, 0, [0; 16]);
    for (silent_ticks, is_urgent) in [(33, false), (96, true), (96, true), (33, false)] {
        pair.tick(silent_ticks, true);
        assert!(responds(&mut pair.0[1], client));
        assert_eq!(pair.0[1].front.has_urgent_touches(), is_urgent);
    }
}

#[test]
fn client_under_backpressure_keeps_its_lease() {
    let mut pair = Pair::new();
    let client = pair.client(1, 0, [0; 16]);
    pair.0[1].front.config.connection_outstanding_max = 1;
    pair.0[1].feed(client.conn, &create(1, "/a", b""));
    pair.tick(300, true);
    assert_eq!(statuses(&replies(&pair.commit()[1][&client.conn])), [(1, OK)]);
}

#[test]
fn node_sends_no_responses_after_its_lease_expires() {
    let mut pair = Pair::new();
    let [watcher, writer] = [(); 2].map(|()| pair.client(1, 0, [0; 16]));
    pair.0[1].feed(watcher.conn, &request(1, ops::EXISTS, &[text("/a"), vec![1]].concat()));
    pair.0[1].feed(writer.conn, &create(1, "/a", b""));
    pair.0[1].now_us += 10_000_000;
    assert_eq!(pair.commit()[1], BTreeMap::new());
    assert_eq!(pair.0[1].front.metrics.leases_expired, 2);
}

#[test]
fn reconnect_with_a_shorter_timeout_does_not_expire_the_session_early() {
    let (mut leader, mut follower, client) = leased(10_000);
    let conn = leader.front.connect("::1", 1);
    leader.feed_raw(conn, &connect_request(client.session, client.password, 2000));
    leader.commit_raw();
    while !leader.front.wants_batch() {
        responds(&mut follower, client);
        let grant = report(&mut follower, &mut leader);
        renew(&mut follower, &grant);
        leader.tick(1);
        follower.now_us = leader.now_us;
        assert!(leader.now_us < 20_000_000, "the former connection was renewed");
    }
    assert!(leader.now_us > 11_000_000 && !responds(&mut follower, client));

    let mut pair = Pair::new();
    let client = pair.client(1, 0, [0; 16]);
    pair.client_with(0, client.session, client.password, 2000);
    assert_eq!(pair.0[0].front.sessions()[0].2, 10_000);
}

#[test]
fn leader_restored_from_a_snapshot_honors_existing_session_leases() {
    let (mut leader, mut follower, client) = leased(10_000);
    for timeout_ms in [5000, 2000] {
        let conn = leader.front.connect("::1", 1);
        leader.feed_raw(conn, &connect_request(client.session, client.password, timeout_ms));
        leader.commit_raw();
    }
    let mut successor = Node::member(3);
    successor.tick(1);
    copy_state(&mut leader, &mut successor);
    let restored_us = successor.now_us;
    while !successor.front.wants_batch() {
        successor.tick(1);
        assert!(successor.now_us - restored_us < 11_000_000, "the session does not expire");
    }
    assert!(responds(&mut follower, client));
    follower.now_us += successor.now_us - restored_us;
    assert!(!responds(&mut follower, client));
}

#[test]
fn suspended_member_disconnects_all_clients_until_it_resumes() {
    let mut pair = Pair::new();
    let client = pair.client(1, 0, [0; 16]);
    pair.0[1].front.suspend_leases(true);
    pair.tick(1, true);
    assert_eq!(pair.0[1].actions(), [(client.conn, Action::Abort)]);
    assert!(pair.0[1].front.read_only());
    pair.0[1].front.suspend_leases(false);
    assert_eq!(pair.client(1, client.session, client.password).session, client.session);
}

#[test]
fn single_member_ensemble_does_not_need_a_lease() {
    let mut node = Node::new();
    let client = node.client();
    node.now_us += 3_600_000_000;
    assert!(responds(&mut node, client));
    node.front.require_leases(true, node.now_us);
    node.tick(1);
    assert!(responds(&mut node, client));
}

#[test]
fn lease_checks_do_not_scan_idle_connections_on_every_tick() {
    let mut pair = Pair::new();
    let clients = [(); 100].map(|()| pair.client(1, 0, [0; 16]));
    let [leader, follower] = &mut pair.0;
    let mut examined = 0;
    for _ in 0..200 {
        follower.now_us += 25_000;
        assert!(responds(follower, clients[0]));
        let touches = follower.front.take_touches(follower.now_us);
        assert_eq!(touches.len(), 8 + 16);
        renew(follower, &leader.front.merge_touches(&touches, leader.now_us).unwrap_or_default());
        examined += follower.front.check_leases(follower.now_us, LeaseTiming::default(), 0);
    }
    assert_eq!(examined, 2 * clients.len(), "once per UNRENEWED_US_MAX");
}

/// Returns the result of `leased` just after a renewal.
fn renewed(timeout_ms: i32, timing: LeaseTiming) -> (Node, Node, Client) {
    let (mut leader, mut follower, client) = leased(timeout_ms);
    // Let the check that was scheduled under the endless grace period come due.
    follower.front.suspend_leases(true);
    follower.front.suspend_leases(false);
    let grant = report(&mut follower, &mut leader);
    renew(&mut follower, &grant);
    follower.front.check_leases(follower.now_us, timing, 0);
    (leader, follower, client)
}

/// Ticks every 100 ms without a renewal, and returns the milliseconds until the follower closes a connection.
fn wait_for_release_ms(follower: &mut Node, timing: LeaseTiming) -> i64 {
    let start_us = follower.now_us;
    while follower.front.metrics.leases_expired == 0 {
        follower.now_us += 100_000;
        follower.front.check_leases(follower.now_us, timing, 0);
    }
    (follower.now_us - start_us) / 1000
}

#[test]
fn isolated_member_keeps_a_session_for_the_tolerance_if_that_leaves_it_time_to_move() {
    for (timeout_ms, tolerance_us, expected_ms) in [
        (6_000, 10_000_000, 4_500),
        (10_000, 10_000_000, 4_500),
        (18_000, 10_000_000, 6_000),
        (30_000, 10_000_000, 10_000),
        (90_000, 10_000_000, 10_000),
        (90_000, 20_000_000, 20_000),
        (90_000, 1_000_000, 4_500),
    ] {
        let timing = LeaseTiming { tolerance_us, ..USUAL };
        let (_, mut follower, _) = renewed(timeout_ms, timing);
        assert_eq!(wait_for_release_ms(&mut follower, timing), expected_ms, "{timeout_ms} ms");
    }
}

#[test]
fn clickhouse_is_kept_for_as_long_as_safety_and_the_tolerance_allow() {
    for (tolerance_us, expected_ms) in [(10_000_000, 9_800), (6_000_000, 6_000)] {
        let timing = LeaseTiming { tolerance_us, ..USUAL };
        let (_, mut follower, client) = renewed(10_000, timing);
        follower.now_us += 100_000;
        follower.feed(client.conn, &[features(), filtered_list()].concat());
        assert_eq!(100 + wait_for_release_ms(&mut follower, timing), expected_ms);
    }
}

#[test]
fn tolerance_does_not_delay_the_rejection_of_new_sessions() {
    let (_, mut follower, client) = renewed(30_000, USUAL);
    follower.now_us += 4_500_000;
    assert!(responds(&mut follower, client));
    assert!(follower.front.read_only());
}

#[test]
fn pause_does_not_count_against_a_session_until_the_tolerance_ends() {
    for (paused_us, expected_ms) in [(3_000_000, 4_500), (5_000_000, 4_500), (8_000_000, 2_000)] {
        let (_, mut follower, client) = renewed(12_000, USUAL);
        follower.now_us += paused_us;
        assert!(responds(&mut follower, client), "the input may be read before the first tick");
        follower.front.check_leases(follower.now_us, USUAL, paused_us);
        assert_eq!(wait_for_release_ms(&mut follower, USUAL), expected_ms);
    }
}

#[test]
fn pause_before_a_renewal_does_not_lengthen_that_renewal() {
    for is_grant_read_first in [false, true] {
        let (mut leader, mut follower, _) = renewed(12_000, USUAL);
        let grant = report(&mut follower, &mut leader);
        follower.now_us += 3_000_000;
        if is_grant_read_first {
            renew(&mut follower, &grant);
            follower.front.check_leases(follower.now_us, USUAL, 3_000_000);
        } else {
            follower.front.check_leases(follower.now_us, USUAL, 3_000_000);
            renew(&mut follower, &grant);
        }
        assert_eq!(wait_for_release_ms(&mut follower, USUAL), 4_500);
    }
}

/// The follower is paused while a grant is on its way. After the pause, it reads the grant before its client sockets.
#[test]
fn grant_that_waited_for_longer_than_a_lease_renews_nothing() {
    let (mut leader, mut follower, client) = renewed(40_000, USUAL);
    let grant = report(&mut follower, &mut leader);
    assert!(!follower.front.have_all_leases_ended(follower.now_us + 9_999_999));
    follower.now_us += 10_000_000;
    assert_eq!(follower.front.renew_leases(&grant, follower.now_us), Ok(false));
    assert!(follower.front.have_all_leases_ended(follower.now_us));
    assert!(!responds(&mut follower, client));
}

#[test]
fn leases_never_end_on_a_member_that_needs_none() {
    let node = Node::new();
    assert!(!node.front.have_all_leases_ended(node.now_us + 3_600_000_000));
}
