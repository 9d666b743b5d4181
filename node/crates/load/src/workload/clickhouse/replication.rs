//! Simulates how a ClickHouse replica processes its table's replication log.
//!
//! A watch event on the log starts a round of processing. The replica lists the log, reads the new entries and
//! copies them to its queue. It then looks up the replicas to fetch parts from, and executes each entry with one
//! multi. If more events arrive meanwhile, another round follows.

use std::io;

use super::log_entry::LogEntry;
use super::{PART_HEADER, Paths, text};
use crate::outbox::{Outbox, Step};
use crate::wire::{CreateMode, Op, Reply};

/// Maximum number of log entries per round, as in ClickHouse.
const ENTRIES_PER_ROUND: usize = 100;

#[derive(Default)]
pub struct Replication {
    is_in_round: bool,
    needs_another_round: bool,
    /// The index of the first log entry that is not in the queue yet.
    pointer: u64,
    /// The value of `pointer` once this round's entries are in the queue.
    next_pointer: u64,
    entries: Vec<LogEntry>,
    /// The path of each entry's znode in the queue.
    queue_paths: Vec<String>,
    executing: usize,
}

impl Replication {
    pub fn on_log_changed(&mut self, paths: &Paths, outbox: &mut Outbox) {
        self.needs_another_round = self.is_in_round;
        if !self.is_in_round {
            self.is_in_round = true;
            outbox.request(Step::ListLog, None, Op::ListAndWatch(&paths.log));
        }
    }

    /// Requests the next batch of log entries that this replica has not queued yet. `log` holds the sorted indexes
    /// of all entries.
    pub fn on_log_listed(&mut self, paths: &Paths, outbox: &mut Outbox, log: &[u64]) {
        let new = &log[log.partition_point(|index| *index < self.pointer)..];
        self.needs_another_round |= new.len() > ENTRIES_PER_ROUND;
        let batch = &new[..new.len().min(ENTRIES_PER_ROUND)];
        let Some(last) = batch.last() else {
            return self.end_round(paths, outbox);
        };
        self.next_pointer = last + 1;
        outbox.multi_read(Step::ReadLog, |multi| {
            for index in batch {
                multi.add(Op::Get(&paths.log_entry(*index)));
            }
        });
    }

    pub fn on_response(
        &mut self,
        paths: &Paths,
        outbox: &mut Outbox,
        step: Step,
        reply: &Reply<'_>,
    ) -> io::Result<()> {
        match step {
            Step::FindSource => self.execute(paths, outbox),
            Step::ExecuteEntry => {
                self.executing -= 1;
                if self.executing == 0 {
                    self.end_round(paths, outbox);
                }
            }
            Step::ReadLog if reply.error == 0 => self.enqueue(paths, outbox, &reply.values)?,
            Step::Enqueue if reply.error == 0 => self.on_enqueued(paths, outbox, &reply.values)?,
            _ => {
                // A request failed before this round of replication changed anything, so the round can safely be
                // repeated.
                self.needs_another_round = true;
                self.end_round(paths, outbox);
            }
        }
        Ok(())
    }

    fn enqueue(&mut self, paths: &Paths, outbox: &mut Outbox, entries: &[&[u8]]) -> io::Result<()> {
        self.entries =
            entries.iter().map(|entry| LogEntry::decode(entry)).collect::<Result<_, _>>()?;
        let prefix = paths.of_replica(paths.replica, "/queue/queue-");
        let pointer = paths.of_replica(paths.replica, "/log_pointer");
        outbox.multi(Step::Enqueue, None, |multi| {
            for entry in entries {
                multi.add(Op::Create(&prefix, entry, CreateMode::Sequential));
            }
            multi.add(Op::Set(&pointer, self.next_pointer.to_string().as_bytes()));
        });
        Ok(())
    }

    fn on_enqueued(
        &mut self,
        paths: &Paths,
        outbox: &mut Outbox,
        created: &[&[u8]],
    ) -> io::Result<()> {
        self.pointer = self.next_pointer;
        self.queue_paths =
            created.iter().map(|path| text(path).map(str::to_owned)).collect::<Result<_, _>>()?;
        let is_fetch = |entry: &&LogEntry| is_fetched(entry, paths);
        if !self.entries.iter().any(|entry| is_fetch(&entry)) {
            self.execute(paths, outbox);
            return Ok(());
        }
        outbox.multi_read(Step::FindSource, |multi| {
            multi.add(Op::List(&format!("{}/replicas", paths.table)));
            for entry in self.entries.iter().filter(is_fetch) {
                multi.add(Op::Get(&paths.of_replica(entry.source_replica, "/host")));
            }
        });
        Ok(())
    }

    fn execute(&mut self, paths: &Paths, outbox: &mut Outbox) {
        for (entry, queue_path) in self.entries.drain(..).zip(self.queue_paths.drain(..)) {
            self.executing += 1;
            outbox.multi(Step::ExecuteEntry, None, |multi| {
                // Create the part's znode, unless this replica inserted the part and therefore already has it.
                if is_fetched(&entry, paths) || !entry.merged_parts.is_empty() {
                    let part = paths.part(&entry.part);
                    multi.add(Op::Create(&part, PART_HEADER, CreateMode::Persistent));
                }
                entry.merged_parts.iter().for_each(|part| multi.add(Op::Delete(&paths.part(part))));
                multi.add(Op::Delete(&queue_path));
            });
        }
    }

    fn end_round(&mut self, paths: &Paths, outbox: &mut Outbox) {
        self.is_in_round = false;
        if self.needs_another_round {
            self.on_log_changed(paths, outbox);
        }
    }
}

/// Returns whether this replica must fetch the entry's part, because another replica inserted it.
fn is_fetched(entry: &LogEntry, paths: &Paths) -> bool {
    entry.merged_parts.is_empty() && entry.source_replica != paths.replica
}
