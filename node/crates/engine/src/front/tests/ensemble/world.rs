//! The simulated ensemble for the randomized tests: three nodes, one log and the network between them.

use std::collections::{BTreeSet, VecDeque};

use super::super::*;
use super::clients::Link;
use super::content::snapshot;

pub const NODES: usize = 3;

/// A deterministic xorshift random number generator.
pub struct Rng(u64);

impl Rng {
    pub fn seeded(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % bound
    }
}

pub struct World {
    pub nodes: [Node; NODES],
    pub responded: usize,
    pub aborted: usize,
    pub moved: usize,
    pub abandoned: u64,
    pub links: Vec<Link>,
    /// The committed entries. The first one is a placeholder for each node's bootstrap entry.
    log: Vec<Vec<u8>>,
    /// Entries that are proposed but not committed.
    proposed: VecDeque<Vec<u8>>,
    leader: usize,
    /// For each node, the number of the latest batch sent to the leader.
    sent: [u64; NODES],
    /// For each node, the highest batch number that is permanently lost.
    lost: [u64; NODES],
    inbox: VecDeque<Vec<u8>>,
    tokens: [VecDeque<(u64, u64)>; NODES],
    /// The highest zxid acknowledged to any client.
    pub acknowledged_zxid: i64,
    pub next_path: u64,
    next_origin: u64,
}

fn node(at: usize, origin: u64) -> Node {
    let linearizable_reads = at == 2;
    let member = at as u32 + 1;
    Node::with(Config { origin, member, linearizable_reads, ..config() })
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut world = Self {
            nodes: core::array::from_fn(|at| node(at, seed * 100 + at as u64)),
            responded: 0,
            aborted: 0,
            moved: 0,
            abandoned: 0,
            links: Vec::new(),
            log: vec![Vec::new()],
            proposed: VecDeque::new(),
            leader: 0,
            sent: [0; NODES],
            lost: [0; NODES],
            inbox: VecDeque::new(),
            tokens: Default::default(),
            acknowledged_zxid: 0,
            next_path: 0,
            next_origin: seed * 100 + 10,
        };
        (1..NODES).for_each(|at| world.nodes[at].front.set_leader(false, 0));
        world
    }

    /// Builds a node's next batch, and sends its unsent batches to the leader.
    pub fn forward(&mut self, at: usize) {
        let front = &mut self.nodes[at].front;
        front.next_batch(usize::MAX);
        for (number, batch) in front.pending_batches() {
            if *number > self.sent[at].max(self.lost[at]) {
                self.inbox.push_back(batch.to_vec());
                self.sent[at] = *number;
            }
        }
    }

    /// Simulates a reconnect to the leader, after which the node resends all pending batches.
    pub fn resend_batches(&mut self, at: usize, rng: &mut Rng) {
        if rng.below(2) == 0 {
            // Simulate the loss of the batches in flight. Drop all of them, so that no batch can arrive after an
            // earlier one was lost.
            self.inbox.clear();
            self.sent = [0; NODES];
        }
        self.sent[at] = 0;
        self.forward(at);
    }

    pub fn propose_entry(&mut self, rng: &mut Rng) {
        let count = rng.below(self.inbox.len() as u64 + 1) as usize;
        let batches: Vec<Vec<u8>> = self.inbox.drain(..count).collect();
        let batches: Vec<&[u8]> = batches.iter().map(Vec::as_slice).collect();
        let entry = self.nodes[self.leader].front.build_entry(5000, &batches);
        self.proposed.extend(entry);
    }

    pub fn commit_some(&mut self, rng: &mut Rng) {
        let count = rng.below(self.proposed.len() as u64 + 1) as usize;
        self.log.extend(self.proposed.drain(..count));
    }

    /// Makes the next node the leader. Only a prefix of the proposed entries survives, and batches in flight are lost.
    pub fn change_leader(&mut self, rng: &mut Rng) {
        self.commit_some(rng);
        self.proposed.clear();
        self.inbox.clear();
        self.sent = [0; NODES];
        self.nodes[self.leader].front.set_leader(false, 1);
        self.leader = (self.leader + 1) % NODES;
        self.nodes[self.leader].front.set_leader(true, 1);
        // A new leader appends a no-op entry.
        self.log.push(Vec::new());
    }

    pub fn apply_next(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let Some(entry) = self.log.get(node.index as usize) else { return };
        let written = node.apply(entry);
        self.deliver(at, written);
    }

    pub fn barrier(&mut self, at: usize) {
        if let Some(token) = self.nodes[at].front.take_barrier() {
            self.tokens[at].push_back((token, self.log.len() as u64));
        }
    }

    /// Completes the oldest read barrier of node `at`. If more than two are pending, completes the second oldest
    /// instead, which must release the requests of both.
    pub fn grant(&mut self, at: usize) {
        if self.tokens[at].len() > 2 {
            self.tokens[at].pop_front();
        }
        if let Some((token, index)) = self.tokens[at].pop_front() {
            self.nodes[at].front.complete_barrier(token, index);
            let written = self.nodes[at].written();
            self.deliver(at, written);
        }
    }

    pub fn tick(&mut self) {
        for at in 0..NODES {
            self.nodes[at].tick(1);
            let node = &mut self.nodes[at];
            let touches = node.front.take_touches(node.now_us);
            let leader = &mut self.nodes[self.leader];
            assert!(leader.front.merge_touches(&touches, leader.now_us).is_ok());
        }
    }

    /// Installs a snapshot of the next node in the ensemble on node `at`, if node `at` is behind.
    pub fn install_snapshot(&mut self, at: usize) {
        let from = (at + 1) % NODES;
        if self.nodes[from].index > self.nodes[at].index {
            self.copy_state(from, at);
            self.perform_actions(at);
        }
    }

    fn copy_state(&mut self, from: usize, to: usize) {
        let bytes = snapshot(&mut self.nodes[from]);
        let front = &mut self.nodes[to].front;
        front.restore_begin();
        for chunk in bytes.chunks(777) {
            assert_eq!(front.restore_chunk(chunk), Ok(()));
        }
        assert_eq!(front.restore_end(), Ok(()));
        self.nodes[to].index = self.nodes[from].index;
    }

    /// Replaces a node with a new process that starts from another node's snapshot.
    pub fn restart(&mut self, at: usize) {
        self.abandoned += self.nodes[at].front.metrics.batches_discarded;
        for link in self.links.iter_mut().filter(|link| link.at == at) {
            link.closed = true;
        }
        self.nodes[at] = node(at, self.next_origin);
        self.next_origin += 1;
        self.nodes[at].front.set_leader(at == self.leader, 1);
        (self.sent[at], self.lost[at]) = (0, 0);
        self.tokens[at].clear();
        self.copy_state((at + 1) % NODES, at);
        self.perform_actions(at);
        // Apply one more entry, as if the node's own log were ahead of the snapshot.
        self.apply_next(at);
    }

    /// Permanently loses some of a node's pending batches.
    pub fn lose_batches(&mut self, at: usize, rng: &mut Rng) {
        self.forward(at);
        let kept = self.nodes[at].front.pending_batches();
        if let Some((first, _)) = kept.front() {
            self.lost[at] = first - 1 + rng.below(kept.len() as u64 + 1);
        }
        self.inbox.clear();
        self.sent = [0; NODES];
    }

    /// Runs the ensemble without faults until every request is complete.
    pub fn settle(&mut self) {
        // A node notices a lost batch only when a later one is applied. Open a session on every node to force
        // another batch.
        (0..NODES).for_each(|at| self.open_link(at, 0, [0; 16]));
        for _ in 0..4 {
            for at in 0..NODES {
                self.sent[at] = 0;
                while self.nodes[at].front.wants_batch() && at != self.leader {
                    self.forward(at);
                }
                self.forward(at);
                self.barrier(at);
            }
            let batches: Vec<Vec<u8>> = self.inbox.drain(..).collect();
            let batches: Vec<&[u8]> = batches.iter().map(Vec::as_slice).collect();
            let entry = self.nodes[self.leader].front.build_entry(5000, &batches);
            self.proposed.extend(entry);
            self.log.extend(self.proposed.drain(..));
            for at in 0..NODES {
                while (self.nodes[at].index as usize) < self.log.len() {
                    self.apply_next(at);
                }
                while !self.tokens[at].is_empty() {
                    self.grant(at);
                }
            }
        }
        let abandoned = self.nodes.iter().map(|node| node.front.metrics.batches_discarded);
        self.abandoned += abandoned.sum::<u64>();
    }

    pub fn check(&self, seed: u64) {
        for node in &self.nodes {
            let (machine, first) = (node.front.machine(), self.nodes[0].front.machine());
            assert_eq!(machine.digest(), first.digest(), "seed {seed}");
            assert_eq!(machine.last_zxid(), first.last_zxid(), "seed {seed}");
        }
        let machine = self.nodes[0].front.machine();
        for link in &self.links {
            if !link.closed {
                assert!(link.open && link.waiting.is_empty(), "seed {seed}: missing response");
            }
            // A connection's writes must be applied in order and without gaps. If one write is lost, no later write
            // may be applied.
            let applied: Vec<bool> =
                link.writes.iter().map(|(path, _)| machine.zxids(path).is_some()).collect();
            assert!(applied.is_sorted_by(|a, b| a >= b), "seed {seed}: {applied:?}");
            for ((path, confirmed), applied) in link.writes.iter().zip(&applied) {
                assert!(*applied || !confirmed, "seed {seed}: {path} was confirmed and lost");
            }
            let zxids = link.writes.iter().filter_map(|(path, _)| machine.zxids(path));
            let zxids: Vec<i64> = zxids.map(|zxids| zxids.czxid).collect();
            assert!(zxids.is_sorted(), "seed {seed}");
        }
        let paths: BTreeSet<&String> =
            self.links.iter().flat_map(|link| &link.writes).map(|write| &write.0).collect();
        assert_eq!(paths.len() as u64, self.next_path);
    }
}
