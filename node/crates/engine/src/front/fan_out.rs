//! Bounds the watch events that one write sends.
//!
//! Reads wait while a write is in progress, and its events multiply: 300 recursive watchers of a subtree with 100,000
//! znodes get 30 million when it is removed, which takes seconds. The write cannot be rejected, because watches are
//! local to a member. So the connections that cause the work pay for it: they are closed, and their clients reconnect.

use super::limits::{EVENTS_PER_WATCHER_MIN, WRITE_EVENTS_MAX};
use super::{Action, Front};

/// Counts the events of the latest write that had any.
#[derive(Clone, Copy, Debug, Default)]
pub struct EventCount {
    zxid: i64,
    count: usize,
}

impl EventCount {
    /// Adds events of the write `zxid`, and returns their total so far.
    pub const fn add(&mut self, zxid: i64, events: usize) -> usize {
        let count = if self.zxid == zxid { self.count + events } else { events };
        *self = Self { zxid, count };
        count
    }
}

impl Front {
    /// Counts an event for the connections in `reached`. Beyond the limit, closes those that got many of this write.
    pub(super) fn limit_fan_out(&mut self, zxid: i64) {
        if self.write_events.add(zxid, self.reached.len()) <= WRITE_EVENTS_MAX {
            return;
        }
        for at in 0..self.reached.len() {
            let id = self.reached[at];
            let Some(connection) = self.connections.get_mut(id) else { continue };
            if connection.write_events.add(zxid, 0) >= EVENTS_PER_WATCHER_MIN {
                self.metrics.connections_shed += 1;
                self.end(id, Action::Abort, "one write caused too many watch events");
                self.watches.disconnect(id);
            }
        }
    }
}
