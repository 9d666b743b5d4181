//! Deletes the log entries that every replica has copied to its queue.

use super::{LOG_ENTRIES_MAX, Paths, text};
use crate::outbox::{Outbox, Step};
use crate::wire::{Op, Reply};

/// The number of newest entries that are never deleted, like ClickHouse's `min_replicated_logs_to_keep`.
const ENTRIES_KEPT: usize = 10;
/// The length of the log at which trimming starts.
const TRIM_THRESHOLD: usize = 40;

#[derive(Default)]
pub struct LogTrimmer {
    /// The sorted indexes of the log entries from the latest listing, minus those deleted since.
    log: Vec<u64>,
    /// The entries before this index are deleted, although an older listing may still contain them.
    deleted_before: u64,
    /// The value of `deleted_before` once the delete in flight has succeeded.
    deleting_before: u64,
    is_busy: bool,
}

impl LogTrimmer {
    pub fn on_log_listed(&mut self, paths: &Paths, outbox: &mut Outbox, log: Vec<u64>) {
        self.log = log;
        self.start_if_longer_than(TRIM_THRESHOLD, paths, outbox);
    }

    pub fn on_response(
        &mut self,
        paths: &Paths,
        outbox: &mut Outbox,
        step: Step,
        reply: &Reply<'_>,
    ) {
        match step {
            Step::ReadPointers if reply.error == 0 && self.delete(paths, outbox, reply) => return,
            Step::TrimLog if reply.error == 0 => self.deleted_before = self.deleting_before,
            _ => (),
        }
        self.is_busy = false;
        // Trims are normally triggered by the watch events that inserts cause, but inserts pause while the log is
        // full. In that case, start the next trim immediately.
        self.start_if_longer_than(LOG_ENTRIES_MAX - 1, paths, outbox);
    }

    fn start_if_longer_than(&mut self, length: usize, paths: &Paths, outbox: &mut Outbox) {
        self.log.retain(|index| *index >= self.deleted_before);
        if !self.is_busy && self.log.len() > length {
            self.is_busy = true;
            outbox.multi_read(Step::ReadPointers, |multi| {
                for replica in 0..paths.replica_count {
                    multi.add(Op::Get(&paths.of_replica(replica, "/log_pointer")));
                }
            });
        }
    }

    /// Deletes the log entries that every replica has copied, according to the log pointers in `reply`. Returns
    /// false if there is nothing to delete.
    fn delete(&mut self, paths: &Paths, outbox: &mut Outbox, reply: &Reply<'_>) -> bool {
        // A replica that has not read the log yet has an empty pointer. Treat it as 0.
        let parse = |value| text(value).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
        let pointer: u64 = reply.values.iter().copied().map(parse).min().unwrap_or(0);
        let copied = self.log.partition_point(|index| *index < pointer);
        let old = self.log.len().saturating_sub(ENTRIES_KEPT);
        let batch = &self.log[..copied.min(old).min(LOG_ENTRIES_MAX)];
        let Some(last) = batch.last() else {
            return false;
        };
        self.deleting_before = last + 1;
        outbox.multi(Step::TrimLog, None, |multi| {
            for index in batch {
                multi.add(Op::Delete(&paths.log_entry(*index)));
            }
        });
        true
    }
}
