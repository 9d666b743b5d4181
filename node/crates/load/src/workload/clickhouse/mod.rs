//! Imitates the coordination traffic of ClickHouse's replicated tables, with only the operations of ZooKeeper 3.9.
//!
//! Each connection is one replica, and three consecutive connections share a table. One operation is one insert. The
//! rest is background work: every replica follows the table's log, and the first one also trims it.
//!
//! The tree stays bounded. Merges replace parts, old log entries and deduplication blocks are deleted, and inserts
//! pause while a lagging replica prevents the log from being trimmed.

mod inserts;
mod log_entry;
mod log_trimmer;
mod replication;

use std::io;
use std::time::Instant;

use super::Workload;
use crate::outbox::{Outbox, Pending, Step};
use crate::plan::Plan;
use crate::random::Random;
use crate::wire::{self, Reply};
use inserts::Inserts;
use log_trimmer::LogTrimmer;
use replication::Replication;

const REPLICAS_PER_TABLE: usize = 3;
/// Inserts pause while the log has this many entries.
const LOG_ENTRIES_MAX: usize = 1000;
const SEQUENCE_DIGITS: usize = 10;
/// The data of a part's znode, which has about the size of ClickHouse's compact part header.
const PART_HEADER: &[u8] = &[b'h'; 100];

/// The paths of one replica and its table.
struct Paths {
    table: String,
    log: String,
    replica: usize,
    replica_count: usize,
}

impl Paths {
    fn new(root: &str, connection: usize, connections: usize) -> Self {
        let replica = connection % REPLICAS_PER_TABLE;
        let table = format!("{root}/table-{}", connection / REPLICAS_PER_TABLE);
        let replica_count = REPLICAS_PER_TABLE.min(connections - (connection - replica));
        Self { log: format!("{table}/log"), table, replica, replica_count }
    }

    fn of_replica(&self, replica: usize, name: &str) -> String {
        format!("{}/replicas/replica-{replica}{name}", self.table)
    }

    fn part(&self, name: &str) -> String {
        format!("{}/replicas/replica-{}/parts/{name}", self.table, self.replica)
    }

    fn log_entry(&self, index: u64) -> String {
        format!("{}/log-{index:0SEQUENCE_DIGITS$}", self.log)
    }
}

/// Returns the paths of the znodes that each table and replica needs before the run, parents first.
pub fn directories(root: &str, connections: usize) -> Vec<String> {
    let mut all = Vec::new();
    for connection in 0..connections {
        let paths = Paths::new(root, connection, connections);
        if paths.replica == 0 {
            let names =
                ["", "/log", "/blocks", "/block_numbers", "/block_numbers/all", "/replicas"];
            all.extend(names.map(|name| format!("{}{name}", paths.table)));
        }
        let names = ["", "/host", "/log_pointer", "/queue", "/parts"];
        all.extend(names.map(|name| paths.of_replica(paths.replica, name)));
    }
    all
}

pub struct Replica {
    paths: Paths,
    inserts: Inserts,
    replication: Replication,
    trimmer: LogTrimmer,
    is_log_full: bool,
}

impl Replica {
    pub fn new(plan: &Plan, number: usize, outbox: &mut Outbox) -> Self {
        let paths = Paths::new(&plan.scratch, number, plan.connections);
        let mut replication = Replication::default();
        replication.on_log_changed(&paths, outbox);
        let inserts = Inserts::new(Random::new(plan.seed, number as u64));
        Self { paths, inserts, replication, trimmer: LogTrimmer::default(), is_log_full: false }
    }

    fn on_log_listed(&mut self, outbox: &mut Outbox, reply: &Reply<'_>) -> io::Result<()> {
        let mut log = reply.names()?.into_iter().map(sequence).collect::<io::Result<Vec<_>>>()?;
        log.sort_unstable();
        self.is_log_full = log.len() >= LOG_ENTRIES_MAX;
        self.replication.on_log_listed(&self.paths, outbox, &log);
        if self.paths.replica == 0 {
            self.trimmer.on_log_listed(&self.paths, outbox, log);
        }
        Ok(())
    }
}

impl Workload for Replica {
    fn can_start(&self) -> bool {
        !self.is_log_full
    }

    fn start(&mut self, outbox: &mut Outbox, scheduled: Instant) {
        self.inserts.start(&self.paths, outbox, scheduled);
    }

    fn on_response(
        &mut self,
        outbox: &mut Outbox,
        request: &Pending,
        reply: &Reply<'_>,
    ) -> io::Result<()> {
        let paths = &self.paths;
        match request.step {
            Step::AllocateBlock => self.inserts.on_allocated(paths, outbox, request, reply)?,
            Step::CommitPart => self.inserts.on_committed(paths, outbox, reply),
            Step::ListLog if reply.error == 0 => self.on_log_listed(outbox, reply)?,
            Step::ListLog
            | Step::ReadLog
            | Step::Enqueue
            | Step::FindSource
            | Step::ExecuteEntry => {
                self.replication.on_response(paths, outbox, request.step, reply)?;
            }
            Step::ReadPointers | Step::TrimLog => {
                self.trimmer.on_response(paths, outbox, request.step, reply);
            }
            _ => (),
        }
        Ok(())
    }

    fn on_watch_event(&mut self, outbox: &mut Outbox) {
        self.replication.on_log_changed(&self.paths, outbox);
    }
}

/// Returns the number at the end of a sequential znode's name or path.
fn sequence(name: &[u8]) -> io::Result<u64> {
    let digits = name.last_chunk::<SEQUENCE_DIGITS>().ok_or_else(wire::malformed)?;
    text(digits)?.parse().map_err(|_| wire::malformed())
}

fn text(bytes: &[u8]) -> io::Result<&str> {
    str::from_utf8(bytes).map_err(|_| wire::malformed())
}
