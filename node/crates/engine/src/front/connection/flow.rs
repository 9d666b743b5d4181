//! Flow control: decides when to stop and resume reading from a connection.
//!
//! Reading stops in two cases. A connection with too many outstanding requests is stopped until enough of them
//! complete. A connection whose responses are large or slow to produce is *paused*: its I/O thread is notified
//! once, and calls `feed` again when the socket can take more output. In both cases the client is waiting for this
//! node, so the client is not considered idle.
//!
//! The `full` parameter of these functions is true if the node-wide limit on outstanding requests or batches is
//! reached.

use super::{Actions, Connection, Connections, Pause, State, find_mut};
use crate::front::Action;
use crate::front::config::Config;
use crate::front::limits::{OUTPUT_BYTES_MAX, QUEUED_BYTES_MAX, SMALL_BYTES};

impl Connections {
    /// Pauses a connection until the next `feed` call, and notifies its I/O thread. If the connection is already
    /// paused, the thread is not notified again, because each notification triggers a `feed` call.
    pub fn pause(&mut self, id: u64, pause: Pause) {
        let Some(connection) = find_mut(&mut self.slots, &mut self.changed, id) else { return };
        if pause == Pause::Responses {
            self.outstanding -= connection.queue.len();
        }
        if core::mem::replace(&mut connection.pause, pause) == Pause::None {
            self.stop(id);
        }
    }

    /// Unpauses a connection, and returns its previous `Pause` state, which identifies the work that was
    /// deferred. Returns `None` if the connection does not exist.
    pub fn unpause(&mut self, id: u64) -> Option<Pause> {
        let connection = find_mut(&mut self.slots, &mut self.changed, id)?;
        let pause = core::mem::replace(&mut connection.pause, Pause::None);
        if pause == Pause::Responses {
            self.outstanding += connection.queue.len();
        }
        Some(pause)
    }

    pub fn stop(&mut self, id: u64) {
        let Some(connection) = find_mut(&mut self.slots, &mut self.changed, id) else { return };
        if !connection.stopped {
            connection.stopped = true;
            self.stopped.push(id);
        }
        self.actions.push((id, Action::StopReading, "".into()));
    }

    /// Asks the I/O thread to stop reading from a connection that has reached a flow control limit.
    pub fn stop_when_full(&mut self, id: u64, config: &Config, full: bool) {
        let Some(connection) = self.get(id) else { return };
        if connection.state == State::Closed || connection.stopped {
            return;
        }
        // When the node as a whole is at its request limit (`full`), stop only the connections that have
        // outstanding requests, as ZooKeeper does. Otherwise a slow disk would also delay the pings of idle
        // clients. A connection that is logging in can add no request, and stopping it would hide its close.
        let adds_to_overload = full && connection.outstanding() > 0 && !is_starting(connection);
        if adds_to_overload || is_busy(connection, config) || has_backlog(connection) {
            self.stop(id);
        }
    }

    /// Resumes reading from a stopped connection if it is below its limits again.
    pub fn resume_reading(&mut self, id: u64, config: &Config, full: bool) {
        let Some(connection) = find_mut(&mut self.slots, &mut self.changed, id) else { return };
        if connection.stopped && can_resume_reading(connection, config, full) {
            self.stopped.retain(|&other| other != id);
            release(connection, &mut self.actions);
        }
    }

    /// Resumes reading from every stopped connection that is below its limits again.
    pub fn release_stopped(&mut self, config: &Config, full: bool) {
        let mut stopped = core::mem::take(&mut self.stopped);
        stopped.retain(|&id| {
            let Some(connection) = self.get(id) else { return false };
            if connection.state != State::Closed && !can_resume_reading(connection, config, full) {
                return true;
            }
            if let Some(connection) = find_mut(&mut self.slots, &mut self.changed, id) {
                release(connection, &mut self.actions);
            }
            false
        });
        self.stopped = stopped;
    }

    /// Returns the connections from which reading has been stopped by flow control.
    pub fn stopped(&self) -> &[u64] {
        &self.stopped
    }

    /// Returns the connections from which reading has stopped because this node is busy. Connections that
    /// were stopped because of a slow client are not included.
    pub fn stopped_by_server(&self) -> Vec<u64> {
        let waits =
            |c: &Connection| c.outstanding() > 0 || (c.is_blocked && c.pause == Pause::None);
        self.stopped.iter().copied().filter(|&id| self.get(id).is_some_and(waits)).collect()
    }
}

fn release(connection: &mut Connection, actions: &mut Actions) {
    connection.stopped = false;
    if connection.state != State::Closed {
        actions.push((connection.id, Action::ResumeReading, "".into()));
    }
}

/// Returns whether the client must read some responses before more are produced.
pub const fn is_output_full(connection: &Connection) -> bool {
    connection.unsent_bytes() >= OUTPUT_BYTES_MAX
}

pub fn is_busy(connection: &Connection, config: &Config) -> bool {
    connection.queue.len() >= config.connection_outstanding_max
        || connection.queued_bytes >= QUEUED_BYTES_MAX
}

/// Returns whether reading from a connection can resume. Its load must first drop to half of the flow control
/// limits, which prevents flapping.
pub fn can_resume_input(connection: &Connection, config: &Config, full: bool) -> bool {
    connection.pause == Pause::None
        && connection.queue.len() <= config.connection_outstanding_max / 2
        && connection.queued_bytes <= QUEUED_BYTES_MAX / 2
        && (!full || connection.queue.is_empty())
}

fn can_resume_reading(connection: &Connection, config: &Config, full: bool) -> bool {
    !has_backlog(connection) && can_resume_input(connection, config, full)
}

/// Returns whether the connection already has input that cannot be processed yet, so that reading more would not help.
const fn has_backlog(connection: &Connection) -> bool {
    // A client may send a few requests before its session is open, and they have to wait. Keep reading from its
    // socket anyway, because a disconnect is detected only by reading.
    connection.is_blocked
        && !connection.is_throttled
        && !(is_starting(connection) && connection.input.len() <= SMALL_BYTES)
}

/// Returns whether the connection takes no requests until its session is open, or until the driver has responded.
const fn is_starting(connection: &Connection) -> bool {
    matches!(connection.state, State::Opening | State::AwaitingDriver)
}
