//! Creates the dataset's znodes, each with a different value. Batches of znodes are assigned to the connections
//! round-robin.

use std::time::Instant;

use super::Workload;
use crate::layout;
use crate::outbox::{Outbox, Step};
use crate::plan::Plan;
use crate::random::Random;
use crate::wire::{CreateMode, Op};

pub struct Preload {
    plan: Plan,
    /// The number of the first znode of this connection's next batch.
    next: u64,
    value: Vec<u8>,
    path: String,
}

impl Preload {
    pub fn new(plan: &Plan, number: usize) -> Self {
        Self {
            plan: plan.clone(),
            next: plan.znodes.start + number as u64 * plan.creates_per_request,
            value: vec![0; plan.value_bytes],
            path: String::new(),
        }
    }

    fn create(&mut self, number: u64) -> Op<'_> {
        layout::znode_path(&mut self.path, &self.plan.dataset, number);
        Random::new(self.plan.seed, number).fill_printable(&mut self.value);
        Op::Create(&self.path, &self.value, CreateMode::Persistent)
    }
}

impl Workload for Preload {
    fn can_start(&self) -> bool {
        self.next < self.plan.znodes.end
    }

    fn start(&mut self, outbox: &mut Outbox, scheduled: Instant) {
        let (first, size) = (self.next, self.plan.creates_per_request);
        self.next += size * self.plan.connections as u64;
        if size == 1 {
            outbox.request(Step::Create, Some(scheduled), self.create(first));
            return;
        }
        outbox.multi(Step::Create, Some(scheduled), |multi| {
            for number in first..self.plan.znodes.end.min(first + size) {
                multi.add(self.create(number));
            }
        });
    }
}
