//! Sends watch events, and limits how many events one write may send.
//!
//! Reads are blocked while a write sends its events. This can take seconds: deleting a subtree of 100,000 znodes
//! with 300 recursive watchers produces 30 million events.
//!
//! The write cannot be rejected, because watches are not replicated and the other members apply it regardless.
//! Instead, this member closes the connections that receive many events, and their clients reconnect.

use super::Watches;
use crate::front::connection::Connections;
use crate::front::limits::WRITE_EVENTS_MAX;
use crate::front::read::task::CATCH_UP_ZXID;
use crate::machine::EventKind;
use crate::meter::Meter;

/// Counts the watch events of the most recent write that fired any.
#[derive(Clone, Copy, Debug, Default)]
pub struct EventCount {
    zxid: i64,
    count: usize,
}

impl EventCount {
    /// Adds `events` to the count for the write with this `zxid`, and returns that write's total so far.
    pub const fn add(&mut self, zxid: i64, events: usize) -> usize {
        let count = if self.zxid == zxid { self.count + events } else { events };
        *self = Self { zxid, count };
        count
    }
}

impl Watches {
    /// Fires the watches on `path`, and stores the watchers that pass `may_read` as the event's recipients. Returns
    /// the units of work spent on the lookup.
    pub fn select_recipients(
        &mut self,
        kind: EventKind,
        path: &str,
        may_read: impl Fn(u64) -> bool,
    ) -> Meter {
        let mut recipients = core::mem::take(&mut self.recipients);
        let work = self.fire(kind, path, may_read, &mut recipients);
        self.recipients = recipients;
        work
    }

    pub fn recipients(&self) -> &[u64] {
        &self.recipients
    }

    /// Adds `events` to the number of watch events sent for the write `zxid`. Returns whether the total
    /// exceeds `WRITE_EVENTS_MAX`.
    pub const fn count_events(&mut self, zxid: i64, events: usize) -> bool {
        self.write_events.add(zxid, events) > WRITE_EVENTS_MAX
    }

    /// Writes a watch event to every recipient whose connection is still open. Returns the number of events written.
    pub fn send(
        &self,
        kind: EventKind,
        path: &str,
        zxid: i64,
        connections: &mut Connections,
    ) -> usize {
        let mut sent = 0;
        for &id in &self.recipients {
            let Some(connection) = connections.open_output(id) else { continue };
            // Older C and Go clients also take their last zxid from events.
            let shown = if connection.held_zxid.is_some() { CATCH_UP_ZXID } else { zxid };
            connection.xid_width.put_event(&mut connection.out, kind as i32, shown, path);
            connection.write_events.add(zxid, 1);
            connection.metrics.sent += 1;
            sent += 1;
        }
        sent
    }
}
