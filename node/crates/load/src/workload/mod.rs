//! The workloads, which generate the requests of one connection.

mod basic;
pub mod clickhouse;
mod preload;

use std::io;
use std::time::Instant;

use crate::outbox::{Outbox, Pending};
use crate::plan::{Kind, Plan};
use crate::wire::Reply;

pub trait Workload {
    /// Returns whether the workload can start another operation now.
    fn can_start(&self) -> bool {
        true
    }

    /// Queues the first request of an operation that was scheduled for the given time.
    fn start(&mut self, outbox: &mut Outbox, scheduled: Instant);

    /// Handles the response to a request. The operation counts as finished unless this method queues a follow-up
    /// request for it.
    fn on_response(&mut self, _: &mut Outbox, _: &Pending, _: &Reply<'_>) -> io::Result<()> {
        Ok(())
    }

    fn on_watch_event(&mut self, _: &mut Outbox) {}

    /// Queues a delete for one znode that the workload created. Returns false if it has nothing more to delete.
    ///
    /// Only workloads that create an unbounded number of znodes need this. The caller deletes whatever remains.
    fn delete_next(&mut self, _: &mut Outbox) -> bool {
        false
    }
}

/// Returns the workload of connection `number`, and queues its initial requests.
pub fn build(plan: &Plan, number: usize, outbox: &mut Outbox) -> Box<dyn Workload> {
    match plan.kind {
        Kind::ClickHouse => Box::new(clickhouse::Replica::new(plan, number, outbox)),
        Kind::Preload => Box::new(preload::Preload::new(plan, number)),
        Kind::Idle => Box::new(Idle),
        _ => Box::new(basic::Basic::new(plan, number)),
    }
}

/// Starts no operations, so that the session sends only pings.
struct Idle;

impl Workload for Idle {
    fn can_start(&self) -> bool {
        false
    }

    fn start(&mut self, _: &mut Outbox, _: Instant) {}
}
