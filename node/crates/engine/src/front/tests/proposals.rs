//! A leader takes the batches of followers without a gap, never mixes links, and knows who is missing.

use super::super::BatchError;
use super::forwarding::{batch_of, client_of};
use super::*;
use crate::entry::Entry;

/// A leader and two followers, each with a client.
struct Three {
    nodes: [Node; 3],
    conns: [u64; 3],
}

impl Three {
    #[allow(clippy::large_stack_arrays, reason = "three engines take some 20 KiB")]
    fn new(batch_bytes_max: usize) -> Self {
        let mut nodes =
            [Node::with(Config { batch_bytes_max, ..config() }), Node::member(2), Node::member(3)];
        // Here only the leader applies entries, so each client may get its session from a leader of its own.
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

    fn forward(&mut self, member: u32, number: u64, bytes: usize, is_prompt: bool) {
        let batch = self.batch(member, bytes);
        assert_eq!(self.leader().queue_batch(member, number, &batch, is_prompt), Ok(()));
    }

    /// Member and sequence of each batch in the next entry. Sequence 1 has opened the session.
    fn entry(&mut self) -> Vec<(u32, u64)> {
        let payload = self.leader().take_entry(1).unwrap_or_default();
        let batches = Entry::decode(&payload).map(|entry| entry.batches).unwrap_or_default();
        batches.iter().map(|batch| (batch.id.member, batch.id.sequence)).collect()
    }
}

/// One fsync for the whole ensemble.
#[test]
fn batches_of_all_members_share_an_entry() {
    let mut three = Three::new(10_000);
    three.forward(3, 2, 0, false);
    assert!(three.leader().wants_batch());
    three.forward(2, 2, 0, false);
    three.write(1, 0);
    assert_eq!(three.entry(), [(3, 2), (2, 2), (1, 2)]);
    three.forward(2, 3, 0, false);
    three.write(1, 0);
    assert_eq!(three.leader().next_entry(1, usize::MAX).map(|one| one.followers), Some(vec![2]));
    assert!(!three.leader().wants_batch());
}

/// After a change of term a follower sends all again over the same link.
#[test]
fn batch_that_went_twice_is_taken_in_once() {
    let mut three = Three::new(10_000);
    let batch = three.batch(2, 0);
    for _ in 0..2 {
        assert_eq!(three.leader().queue_batch(2, 7, &batch, false), Ok(()));
    }
    three.forward(2, 8, 0, false);
    assert_eq!(three.entry(), [(2, 2), (2, 3)]);
}

/// Nothing behind a missing or malformed batch is taken. Other members lose nothing.
#[test]
fn gap_within_a_link_is_noticed() {
    let mut three = Three::new(10_000);
    three.forward(2, 7, 0, false);
    let (second, third) = (three.batch(2, 0), three.batch(3, 0));
    assert_eq!(three.leader().queue_batch(2, 9, &second, false), Err(BatchError::Gap));
    assert_eq!(three.leader().queue_batch(3, 1, b"x", false), Err(BatchError::Malformed));
    assert_eq!(three.leader().queue_batch(3, 2, &third, false), Err(BatchError::Gap));
    assert_eq!(three.entry(), [(2, 2)]);
}

/// It brings the first unsettled batch again, so what waited would only go twice.
#[test]
fn new_link_begins_anew_and_drops_what_waits() {
    let mut three = Three::new(10_000);
    three.forward(2, 7, 0, false);
    three.forward(3, 1, 0, false);
    three.leader().discard_queued_batches(2);
    three.forward(2, 5, 0, false);
    assert_eq!(three.entry(), [(3, 2), (2, 3)]);
}

/// An entry that is full waits for nobody.
#[test]
fn entry_takes_what_fits_and_one_batch_at_least() {
    let mut three = Three::new(7000);
    for (number, bytes) in [(2, 4000), (3, 2000), (4, 10_000)] {
        three.forward(2, number, bytes, true);
    }
    assert_eq!(three.entry(), [(2, 2), (2, 3)]);
    assert!(three.leader().wants_complete_batch());
    assert_eq!(three.entry(), [(2, 4)]);
    assert_eq!(three.entry(), []);
}

/// Before newer ones, or the order of its clients would break. Followers keep their own batches.
#[test]
fn new_leader_proposes_its_own_unsettled_batches_first() {
    let mut three = Three::new(10_000);
    three.forward(2, 2, 0, false);
    three.leader().set_leader(false, 1);
    assert!(!three.leader().wants_batch(), "a deposed leader forgets what has arrived");
    three.batch(1, 0);
    three.leader().set_leader(true, 1);
    three.write(1, 0);
    assert_eq!(three.entry(), [(1, 2), (1, 3)]);
}

/// Not for members whose clients think.
#[test]
fn entry_misses_members_whose_clients_ask_again_at_once() {
    let mut three = Three::new(10_000);
    three.forward(2, 2, 0, true);
    three.forward(3, 2, 0, false);
    three.entry();
    three.write(1, 0);
    assert!(three.leader().wants_prompt_batch() && !three.leader().wants_complete_batch());
    three.forward(2, 3, 0, true);
    assert!(three.leader().wants_complete_batch());
}

/// Those who write while an entry is under way do not stand for them.
#[test]
fn leader_misses_its_own_clients_once_they_are_answered() {
    let mut three = Three::new(10_000);
    for _ in 0..200 {
        three.leader().proposals.prompt_clients_mut().note_write(&mut 0, 0, 0);
    }
    three.write(1, 0);
    three.entry();
    three.write(1, 0);
    let mut response_round = 0;
    three.leader().proposals.prompt_clients_mut().note_response(&mut response_round);
    assert!(three.leader().wants_prompt_batch() && !three.leader().wants_complete_batch());
    three.leader().proposals.prompt_clients_mut().note_write(&mut response_round, 0, 0);
    assert!(three.leader().wants_complete_batch());
}

#[test]
fn full_batches_delay_a_decision_by_one_entry_at_most() {
    let mut three = Three::new(1_000);
    three.forward(2, 2, 2_000, false);
    three.forward(2, 3, 2_000, false);
    three.leader().propose_capacities(&[]);
    assert_eq!([three.entry(), three.entry(), three.entry()], [[(2, 2)], [(0, 0)], [(2, 3)]]);
}

#[test]
fn small_batch_passes_the_backlog_of_another_member() {
    let mut three = Three::new(10_000);
    for number in 2..10 {
        three.forward(2, number, 9000, false);
    }
    three.forward(3, 2, 0, false);
    assert_eq!(three.entry(), [(3, 2), (2, 2)]);
    three.write(1, 0);
    assert_eq!(three.entry(), [(1, 2), (2, 3)]);
}
