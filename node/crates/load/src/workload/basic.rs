//! The workloads in which each operation is one get, set, list, create or delete.

use std::ops::Range;
use std::time::Instant;

use super::Workload;
use crate::layout;
use crate::outbox::{Outbox, Step};
use crate::plan::{Kind, Plan};
use crate::random::Random;
use crate::wire::{CreateMode, Op};

pub struct Basic {
    kind: Kind,
    dataset: String,
    own_parent: String,
    list_parent: String,
    znodes: Range<u64>,
    value: Vec<u8>,
    random: Random,
    /// The numbers of the znodes that this connection has created and not deleted.
    created: Range<u64>,
    path: String,
}

impl Basic {
    pub fn new(plan: &Plan, number: usize) -> Self {
        let mut random = Random::new(plan.seed, number as u64);
        let mut value = vec![0; plan.value_bytes];
        random.fill_printable(&mut value);
        Self {
            kind: plan.kind,
            dataset: plan.dataset.clone(),
            own_parent: layout::own_parent(&plan.scratch, number),
            list_parent: layout::list_parent(&plan.scratch),
            znodes: plan.znodes.clone(),
            value,
            random,
            created: 0..0,
            path: String::new(),
        }
    }

    fn choose_step(&mut self) -> Step {
        match (self.kind, self.random.next_u64() % 100) {
            // Creates and deletes share one range. They alternate, so that there is always a znode to delete.
            (Kind::Mixed, 0..2) | (Kind::Crud, 0..20) if !self.created.is_empty() => Step::Delete,
            (Kind::Create, _) | (Kind::Mixed, 0..2) | (Kind::Crud, 0..20) => Step::Create,
            (Kind::Set, _)
            | (Kind::ReadWrite, 0..30)
            | (Kind::Mixed, 2..10)
            | (Kind::Crud, 20..60) => Step::Set,
            (Kind::List, _) | (Kind::Mixed, 10..55) => Step::List,
            _ => Step::Get,
        }
    }

    fn queue(&mut self, outbox: &mut Outbox, step: Step, operation: Option<Instant>) {
        let op = match step {
            Step::List => Op::List(&self.list_parent),
            Step::Create => {
                layout::own_path(&mut self.path, &self.own_parent, self.created.end);
                self.created.end += 1;
                Op::Create(&self.path, &self.value, CreateMode::Persistent)
            }
            Step::Delete => {
                layout::own_path(&mut self.path, &self.own_parent, self.created.start);
                self.created.start += 1;
                Op::Delete(&self.path)
            }
            _ => {
                let offset = self.random.next_u64() % (self.znodes.end - self.znodes.start);
                layout::znode_path(&mut self.path, &self.dataset, self.znodes.start + offset);
                if step == Step::Set {
                    Op::Set(&self.path, &self.value)
                } else {
                    Op::Get(&self.path)
                }
            }
        };
        outbox.request(step, operation, op);
    }
}

impl Workload for Basic {
    fn start(&mut self, outbox: &mut Outbox, scheduled: Instant) {
        let step = self.choose_step();
        self.queue(outbox, step, Some(scheduled));
    }

    fn delete_next(&mut self, outbox: &mut Outbox) -> bool {
        let has_znodes = !self.created.is_empty();
        if has_znodes {
            self.queue(outbox, Step::Delete, None);
        }
        has_znodes
    }
}
