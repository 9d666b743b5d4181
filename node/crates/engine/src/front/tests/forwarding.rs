//! Tests for forwarding batches to the leader: exactly-once application, ordering, and lost batches.

use super::super::limits::{DECISIONS_BYTES_MAX, EXPIRIES_PER_ROUND_MAX};
use super::*;
use crate::entry::FORMAT_MAX;

/// Builds the leader's next entry from `batches`.
fn entry_of(leader: &mut Node, batches: &[&[u8]]) -> Vec<u8> {
    leader.front.build_entry(5000, batches).unwrap_or_default()
}

pub fn batch_of(node: &mut Node) -> Vec<u8> {
    node.front.next_batch(usize::MAX).map_or_default(|(_, batch)| batch.to_vec())
}

/// Connects a client to `node`, and commits its session through `leader`.
pub fn client_of(node: &mut Node, leader: &mut Node) -> Client {
    let conn = node.front.connect("127.0.0.1", node.now_us);
    node.feed_raw(conn, &connect_request(0, [0; 16], 10_000));
    let batch = batch_of(node);
    let entry = entry_of(leader, &[&batch]);
    assert_eq!(leader.apply(&entry), BTreeMap::new());
    let (_, session, password) = connect_response(&node.apply(&entry)[&conn]);
    Client { conn, session, password }
}

#[test]
fn each_node_responds_only_to_its_own_clients() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    let remote = client_of(&mut follower, &mut leader);
    let local = client_of(&mut leader, &mut follower);
    follower.feed(remote.conn, &create(1, "/far", b""));
    leader.feed(local.conn, &create(1, "/near", b""));
    let (own, sent) = (batch_of(&mut leader), batch_of(&mut follower));
    let entry = entry_of(&mut leader, &[&own, &sent]);
    for (node, conn) in [(&mut leader, local.conn), (&mut follower, remote.conn)] {
        let written = node.apply(&entry);
        assert_eq!(written.len(), 1);
        assert_eq!(statuses(&replies(&written[&conn])), [(1, OK)]);
        assert_eq!(node.front.last_completed_batch(), 2);
    }
    assert_eq!(leader.front.machine().digest(), follower.front.machine().digest());
    assert_eq!(statuses(&follower.feed(remote.conn, &get(2, "/near"))), [(2, OK)]);
}

/// The leader records its quota enforcement setting in each log entry, so members with a different setting still
/// apply the entry identically.
#[test]
fn leader_decides_whether_quotas_are_enforced() {
    let mut strict = Node::with(config());
    strict.front.set_quota_enforcement(true);
    let mut lenient = Node::member(2);
    let client = client_of(&mut lenient, &mut strict);
    let quota = "/zookeeper/quota/a";
    lenient.feed(client.conn, &create(1, "/a", b""));
    lenient.feed(client.conn, &create(2, quota, b""));
    let limits = format!("{quota}/zookeeper_limits");
    lenient.feed(client.conn, &create(3, &limits, b"countHardLimit=1"));
    lenient.feed(client.conn, &create(4, &format!("{quota}/zookeeper_stats"), b""));
    lenient.feed(client.conn, &create(5, "/a/b", b""));
    let batch = batch_of(&mut lenient);
    let entry = entry_of(&mut strict, &[&batch]);
    strict.apply(&entry);
    let responses = replies(&lenient.apply(&entry)[&client.conn]);
    assert_eq!(responses.last().map(|last| last.error), Some(ErrorCode::QUOTA_EXCEEDED.0));
    assert_eq!(lenient.front.metrics.quota_exceeded, 1);
    assert_eq!(strict.front.metrics.quota_exceeded, 0, "only the client's own node counts it");
    assert_eq!((lenient.causes(), strict.causes()), (vec![Cause::Quota], vec![]));
    lenient.feed(client.conn, &create(6, "/a/b", b""));
    let batch = batch_of(&mut lenient);
    let entry = entry_of(&mut lenient, &[&batch]);
    strict.apply(&entry);
    assert_eq!(statuses(&replies(&lenient.apply(&entry)[&client.conn])), [(6, OK)]);
    assert_eq!(strict.front.machine().digest(), lenient.front.machine().digest());
}

#[test]
fn duplicate_batch_is_applied_once() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    let client = client_of(&mut follower, &mut leader);
    follower.feed(client.conn, &create(1, "/a", b""));
    let batch = batch_of(&mut follower);
    let zxid = leader.front.machine().last_zxid();
    for entry in [entry_of(&mut leader, &[&batch, &batch]), entry_of(&mut leader, &[&batch])] {
        leader.apply(&entry);
        follower.front.apply(follower.index + 1, &entry, 1).unwrap_or_else(|error| {
            unreachable!("{}", error.0);
        });
        follower.index += 1;
    }
    let responses = replies(&follower.written()[&client.conn]);
    assert_eq!(statuses(&responses), [(1, OK)]);
    assert_eq!(leader.front.machine().last_zxid(), zxid + 1);
    assert_eq!(follower.front.metrics.batches_skipped, 2);
    assert_eq!(follower.actions(), []);
}

#[test]
fn follower_stops_building_batches_when_too_many_bytes_are_pending() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    let client = client_of(&mut follower, &mut leader);
    follower.feed(client.conn, &create(1, "/a", b""));
    let first = batch_of(&mut follower);
    follower.feed(client.conn, &create(2, "/b", b""));
    assert_eq!(follower.front.next_batch(first.len()), None);
    let second = batch_of(&mut follower);
    let kept = follower.front.pending_batches();
    assert_eq!(kept.iter().map(|(_, batch)| &**batch).collect::<Vec<_>>(), [&first, &second]);
    let entry = entry_of(&mut leader, &[&first]);
    follower.apply(&entry);
    assert_eq!(follower.front.pending_batches().len(), 1);
    follower.feed(client.conn, &create(3, "/c", b""));
    assert!(follower.front.next_batch(second.len() + 1).is_some());
}

#[test]
fn lost_batch_aborts_only_connections_with_pending_writes() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    let clients: Vec<Client> = (0..4).map(|_| client_of(&mut follower, &mut leader)).collect();
    follower.feed(clients[0].conn, &create(1, "/lost", b""));
    let _lost = batch_of(&mut follower);
    follower.feed(clients[0].conn, &create(2, "/behind", b""));
    follower.feed(clients[1].conn, &create(1, "/other", b""));
    let behind = batch_of(&mut follower);
    follower.feed(clients[2].conn, &create(1, "/gathered", b""));
    let completed = follower.front.last_completed_batch();
    let entry = entry_of(&mut leader, &[&behind]);
    leader.apply(&entry);
    assert_eq!(follower.apply(&entry), BTreeMap::new());
    let aborted = [0, 1, 2].map(|at| (clients[at].conn, Action::Abort));
    assert_eq!(follower.actions(), aborted);
    assert!(!follower.front.wants_batch() && follower.front.connections.outstanding() == 0);
    assert_eq!(
        follower.front.last_completed_batch(),
        completed + 2,
        "abandoned batches are not resent"
    );
    follower.feed(clients[3].conn, &create(1, "/later", b""));
    let later = batch_of(&mut follower);
    let entry = entry_of(&mut leader, &[&later]);
    leader.apply(&entry);
    assert_eq!(statuses(&replies(&follower.apply(&entry)[&clients[3].conn])), [(1, OK)]);
    assert_eq!(follower.front.last_completed_batch(), completed + 3);
    for path in ["/lost", "/behind", "/other", "/gathered"] {
        assert_eq!(leader.front.machine().zxids(path), None, "{path}");
    }
    assert_eq!(leader.front.machine().digest(), follower.front.machine().digest());
}

#[test]
fn new_process_with_the_same_member_id_supersedes_the_old_one() {
    let mut leader = Node::member(1);
    let mut old = Node::member(2);
    let client = client_of(&mut old, &mut leader);
    let mut new = Node::with(Config { member: 2, origin: 77, ..config() });
    old.feed(client.conn, &create(1, "/old", b""));
    let late = batch_of(&mut old);
    copy_state(&mut leader, &mut new);
    let conn = new.front.connect("::1", 1);
    new.feed_raw(conn, &connect_request(0, [0; 16], 5000));
    let first = batch_of(&mut new);
    let entry = entry_of(&mut leader, &[&first, &late]);
    assert_eq!(leader.apply(&entry), BTreeMap::new());
    assert_eq!(new.apply(&entry).len(), 1);
    assert_eq!(old.apply(&entry), BTreeMap::new());
    assert_eq!(old.actions(), [(client.conn, Action::Abort)]);
    assert_eq!(leader.front.machine().zxids("/old"), None);
    assert_eq!(new.front.last_completed_batch(), 1);
}

pub fn copy_state(from: &mut Node, to: &mut Node) {
    from.front.snapshot_begin().unwrap_or_default();
    to.front.restore_begin();
    loop {
        let mut chunk = Vec::new();
        from.front.snapshot_next(1000, &mut chunk);
        if chunk.is_empty() {
            break;
        }
        assert_eq!(to.front.restore_chunk(&chunk), Ok(()));
    }
    assert_eq!(to.front.restore_end(), Ok(()));
    to.index = from.index;
}

#[test]
fn pending_batch_completes_when_an_installed_snapshot_includes_it() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    let client = client_of(&mut follower, &mut leader);
    for xid in 1..=3 {
        follower.feed(client.conn, &create(xid, &format!("/{xid}"), b""));
    }
    let first = batch_of(&mut follower);
    follower.feed(client.conn, &create(4, "/4", b""));
    let second = batch_of(&mut follower);
    let entry = entry_of(&mut leader, &[&first]);
    leader.apply(&entry);
    let completed = follower.front.last_completed_batch();
    copy_state(&mut leader, &mut follower);
    assert_eq!(follower.front.last_completed_batch(), completed + 1);
    assert_eq!(follower.actions(), [(client.conn, Action::Abort)]);
    let entry = entry_of(&mut leader, &[&first, &second]);
    assert_eq!((leader.apply(&entry), follower.apply(&entry)), (BTreeMap::new(), BTreeMap::new()));
    assert_eq!(follower.front.last_completed_batch(), completed + 2);
    assert!(leader.front.machine().zxids("/4").is_some());
    assert_eq!(leader.front.machine().digest(), follower.front.machine().digest());
}

#[test]
fn only_the_leader_proposes_internal_requests() {
    let mut leader = Node::member(1);
    leader.tick(1);
    let client = leader.client();
    leader.front.disconnect(client.conn);
    leader.tick(102);
    assert!(leader.front.wants_batch());
    assert_eq!(leader.front.next_batch(usize::MAX), None);
    leader.front.set_leader(false, leader.now_us);
    assert!(!leader.front.wants_batch());
    leader.tick(300);
    assert!(!leader.front.wants_batch(), "a follower does not expire sessions");
    leader.front.set_leader(true, leader.now_us);
    leader.tick(99);
    assert!(!leader.front.wants_batch(), "a new leader restarts the timeout");
    leader.tick(5);
    let entry = entry_of(&mut leader, &[]);
    leader.apply(&entry);
    assert_eq!(leader.front.sessions(), []);
    assert_eq!(leader.front.build_entry(1, &[]), None);
}

#[test]
fn session_expiry_that_does_not_fit_in_a_log_entry_moves_to_the_next_one() {
    let mut leader = Node::with(Config { batch_bytes_max: 2000, ..config() });
    leader.tick(1);
    let clients: Vec<Client> = (0..30).map(|_| leader.client()).collect();
    for client in &clients[1..] {
        leader.front.disconnect(client.conn);
    }
    for _ in 0..103 {
        leader.tick(1);
        leader.feed(clients[0].conn, &ping());
    }
    leader.feed(clients[0].conn, &create(1, "/a", &[7; 1500]));
    let batch = batch_of(&mut leader);
    let entry = entry_of(&mut leader, &[&batch]);
    assert!(entry.len() < 2000 && leader.front.wants_batch());
    leader.apply(&entry);
    assert_eq!(leader.front.sessions().len(), 30);
    leader.feed(clients[0].conn, &create(2, "/b", b""));
    let batch = batch_of(&mut leader);
    let entry = entry_of(&mut leader, &[&batch]);
    leader.apply(&entry);
    assert_eq!(leader.front.sessions().len(), 1);
    assert!(leader.front.machine().zxids("/b").is_some());
}

#[test]
fn mass_session_expiry_is_spread_over_several_log_entries() {
    let mut leader = Node::with(Config { outstanding_max: 100_000, ..config() });
    leader.tick(1);
    let count = 4 * EXPIRIES_PER_ROUND_MAX;
    for _ in 0..count {
        let conn = leader.front.connect("::1", 1);
        leader.feed_raw(conn, &connect_request(0, [0; 16], 2000));
        leader.front.disconnect(conn);
    }
    leader.commit_raw();
    leader.tick(200);
    let first = entry_of(&mut leader, &[]);
    assert!(first.len() < DECISIONS_BYTES_MAX + 2 * 24 * count / 4, "{}", first.len());
    leader.apply(&first);
    let left = leader.front.sessions().len();
    assert!(left > 0 && left < count, "{left}");
    for _ in 0..40 {
        leader.tick(1);
        leader.commit_raw();
    }
    assert_eq!(leader.front.sessions(), []);
}

#[test]
fn malformed_batch_is_rejected() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    let client = client_of(&mut follower, &mut leader);
    follower.feed(client.conn, &create(1, "/a", b""));
    let batch = batch_of(&mut follower);
    for length in 0..batch.len() {
        assert!(leader.front.queue_batch(2, 2, &batch[..length]).is_err());
    }
    let mut uncounted = batch.clone();
    uncounted[16..24].fill(0);
    assert!(
        leader.front.queue_batch(2, 2, &uncounted).is_err(),
        "sequence 0 is reserved for the leader"
    );
    let entry = entry_of(&mut leader, &[&batch]);
    assert_eq!(follower.apply(&entry).len(), 1);
}

#[test]
fn unsupported_entry_format_error_names_the_format_and_the_fix() {
    let mut node = Node::new();
    let mut entry = node.front.bootstrap_entry(&[1; 16], &[2; 32], 100, 1, false);
    entry[0] = FORMAT_MAX + 1;
    let error = node.front.apply(2, &entry, 1);
    let text = error.err().map_or_default(|error| error.0.into_owned());
    let format = format!("format {}", FORMAT_MAX + 1);
    assert!(text.contains(&format) && text.contains("run the RaftKeeper version"), "{text}");
}

#[test]
fn member_id_cannot_change_after_the_first_batch() {
    let mut node = Node::new();
    node.front.set_member(9);
    node.client();
    node.front.set_member(4);
    assert_eq!(node.front.machine().progress(9).sequence, 1);
    node.client();
    assert_eq!(node.front.machine().progress(9).sequence, 2);
}

/// The abandoned batch and its replacement both have sequence number 1. Applying the abandoned batch must not
/// complete the request in the new one.
#[test]
fn abandoned_batch_is_not_mistaken_for_the_next_batch() {
    let mut node = Node::new();
    let conn = node.front.connect("::1", 1);
    node.feed_raw(conn, &connect_request(0, [0; 16], 10_000));
    let abandoned = node.front.take_entry(1).unwrap_or_default();
    node.front.discard_batches();
    assert_eq!(node.actions(), [(conn, Action::Abort)]);
    assert!(!node.front.has_own_writes());
    let conn = node.front.connect("::1", 1);
    node.feed_raw(conn, &connect_request(0, [0; 16], 10_000));
    let next = node.front.take_entry(1).unwrap_or_default();
    assert_eq!(node.apply(&abandoned), BTreeMap::new());
    assert!(node.apply(&next).contains_key(&conn));
}
