//! Tests for the leader's batch queue: ordering, missing batches, peer reconnects, and waiting for
//! expected writes.

use super::super::BatchError;
use super::forwarding::{batch_of, client_of};
use super::*;
use crate::entry::Entry;

/// A leader and two followers, each with a client.
struct Trio {
    nodes: [Node; 3],
    conns: [u64; 3],
}

impl Trio {
    #[allow(clippy::large_stack_arrays, reason = "three engines take some 20 KiB")]
    fn new(batch_bytes_max: usize) -> Self {
        let mut nodes =
            [Node::with(Config { batch_bytes_max, ..config() }), Node::member(2), Node::member(3)];
        // Opening a session commits a log entry. Commit it through a throwaway leader, so that the leader under
        // test never has to replicate entries to the other two nodes.
        let conns = nodes.each_mut().map(|node| client_of(node, &mut Node::member(9)).conn);
        Self { nodes, conns }
    }

    const fn leader(&mut self) -> &mut Front {
        &mut self.nodes[0].front
    }

    fn write(&mut self, member: u32, bytes: usize) {
        let at = member as usize - 1;
        self.nodes[at].feed(self.conns[at], &create(1, "/a", &vec![0; bytes]));
    }

    fn batch(&mut self, member: u32, bytes: usize) -> Vec<u8> {
        self.write(member, bytes);
        batch_of(&mut self.nodes[member as usize - 1])
    }

    fn forward(&mut self, member: u32, number: u64, bytes: usize) {
        let batch = self.batch(member, bytes);
        assert_eq!(self.leader().queue_batch(member, number, &batch), Ok(()));
    }

    /// Builds the next log entry and returns its batches as (member ID, sequence number). Sequence numbers start at
    /// 2, because batch 1 of each member opened a session.
    fn entry(&mut self) -> Vec<(u32, u64)> {
        let payload = self.leader().take_entry(1).unwrap_or_default();
        let batches = Entry::decode(&payload).map_or_default(|entry| entry.batches);
        batches.iter().map(|batch| (batch.id.member, batch.id.sequence)).collect()
    }
}

/// Combining the batches lets a single fsync cover the writes of all members.
#[test]
fn batches_from_all_members_are_combined_into_one_log_entry() {
    let mut trio = Trio::new(10_000);
    trio.forward(3, 2, 0);
    assert!(trio.leader().wants_batch());
    trio.forward(2, 2, 0);
    trio.write(1, 0);
    assert_eq!(trio.entry(), [(3, 2), (2, 2), (1, 2)]);
    trio.forward(2, 3, 0);
    trio.write(1, 0);
    assert_eq!(
        trio.leader().next_entry(1, usize::MAX).map(|proposal| proposal.followers),
        Some(vec![2])
    );
    assert!(!trio.leader().wants_batch());
}

/// After a term change, a follower resends its pending batches over the same connection. The leader must ignore the
/// duplicates.
#[test]
fn resent_batch_is_queued_once() {
    let mut trio = Trio::new(10_000);
    let batch = trio.batch(2, 0);
    for _ in 0..2 {
        assert_eq!(trio.leader().queue_batch(2, 7, &batch), Ok(()));
    }
    trio.forward(2, 8, 0);
    assert_eq!(trio.entry(), [(2, 2), (2, 3)]);
}

#[test]
fn batches_after_a_gap_or_malformed_batch_are_rejected() {
    let mut trio = Trio::new(10_000);
    trio.forward(2, 7, 0);
    let (second, third) = (trio.batch(2, 0), trio.batch(3, 0));
    assert_eq!(trio.leader().queue_batch(2, 9, &second), Err(BatchError::Gap));
    assert_eq!(trio.leader().queue_batch(3, 1, b"x"), Err(BatchError::Malformed));
    assert_eq!(trio.leader().queue_batch(3, 2, &third), Err(BatchError::Gap));
    assert_eq!(trio.entry(), [(2, 2)]);
}

/// A follower resends all pending batches when it reconnects. The leader must drop the queued copies to avoid
/// proposing them twice.
#[test]
fn closing_a_peer_connection_discards_the_batches_queued_from_that_peer() {
    let mut trio = Trio::new(10_000);
    trio.forward(2, 7, 0);
    trio.forward(3, 1, 0);
    trio.leader().discard_queued_batches(2);
    trio.forward(2, 5, 0);
    assert_eq!(trio.entry(), [(3, 2), (2, 3)]);
}

#[test]
fn batch_larger_than_the_entry_size_limit_gets_its_own_log_entry() {
    let mut trio = Trio::new(7000);
    for (number, bytes) in [(2, 4000), (3, 2000), (4, 10_000)] {
        trio.forward(2, number, bytes);
    }
    assert_eq!(trio.entry(), [(2, 2), (2, 3)]);
    assert!(trio.leader().wants_complete_batch());
    assert_eq!(trio.entry(), [(2, 4)]);
    assert_eq!(trio.entry(), []);
}

#[test]
fn new_leader_proposes_its_own_pending_batches_first() {
    let mut trio = Trio::new(10_000);
    trio.forward(2, 2, 0);
    trio.leader().set_leader(false, 1);
    assert!(!trio.leader().wants_batch(), "a deposed leader discards its queue");
    trio.batch(1, 0);
    trio.leader().set_leader(true, 1);
    trio.write(1, 0);
    assert_eq!(trio.entry(), [(1, 2), (1, 3)]);
}

#[test]
fn leader_waits_for_as_many_new_writes_as_the_last_entry_completed() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    follower.front.set_leader(false, 1);
    let remote = client_of(&mut follower, &mut leader);
    let local = client_of(&mut leader, &mut follower);
    for xid in 1..=2 {
        follower.feed(remote.conn, &create(xid, "/a", b""));
    }
    leader.feed(local.conn, &create(1, "/a", b""));
    assert_eq!(leader.front.queue_batch(2, 2, &batch_of(&mut follower)), Ok(()));
    let entry = leader.front.take_entry(1).unwrap_or_default();
    leader.apply(&entry);
    follower.apply(&entry);

    follower.feed(remote.conn, &create(3, "/a", b""));
    assert!(follower.front.wants_complete_batch(), "a follower does not wait");
    follower.feed(remote.conn, &create(4, "/a", b""));
    assert_eq!(leader.front.queue_batch(2, 3, &batch_of(&mut follower)), Ok(()));
    assert!(leader.front.wants_batch() && !leader.front.wants_complete_batch());
    leader.feed(local.conn, &create(2, "/a", b""));
    assert!(leader.front.wants_complete_batch());
}

#[test]
fn full_batches_do_not_starve_internal_requests() {
    let mut trio = Trio::new(1_000);
    trio.forward(2, 2, 2_000);
    trio.forward(2, 3, 2_000);
    trio.leader().propose_capacities(&[]);
    assert_eq!([trio.entry(), trio.entry(), trio.entry()], [[(2, 2)], [(0, 0)], [(2, 3)]]);
}

#[test]
fn small_batch_overtakes_another_members_backlog() {
    let mut trio = Trio::new(10_000);
    for number in 2..10 {
        trio.forward(2, number, 9000);
    }
    trio.forward(3, 2, 0);
    assert_eq!(trio.entry(), [(3, 2), (2, 2)]);
    trio.write(1, 0);
    assert_eq!(trio.entry(), [(1, 2), (2, 3)]);
}
