//! When a connection is read and when not: bounds on what waits, and who goes on when.
//!
//! Requests that wait for the log go on when their outcome is there. A connection is *paused* if its answers are
//! many, or took long to make. The driver is asked once to feed it again, and does so as soon as there is room for
//! answers. In both cases the client waits for this node, so it does not count as silent.

use super::connections::{Connection, Pause, State};
use super::limits::{OUTPUT_BYTES_MAX, QUEUED_BYTES_MAX, SMALL_BYTES, STEPS_MAX, STEPS_MIN};
use super::{Action, Config, Front};
use crate::machine::Turn;

impl Front {
    /// Begins what one call of the driver causes: the bound on its work holds from here.
    pub fn begin_turn(&mut self) {
        self.steps_before = self.machine.steps();
    }

    /// Begins a turn that is one of `count` equal parts of a full turn.
    pub(super) fn begin_shared_turn(&mut self, count: usize) {
        let share = (STEPS_MAX / count as u64).max(STEPS_MIN);
        self.steps_before = self.machine.steps().wrapping_sub(STEPS_MAX - share);
    }

    /// Returns the rest of this turn, which is always enough for a small read.
    pub(super) fn read_turn(&self) -> Turn {
        let used = self.machine.steps().wrapping_sub(self.steps_before);
        self.machine.turn(STEPS_MAX.saturating_sub(used).max(STEPS_MIN))
    }

    /// Whether this turn has done as much work as it may.
    pub(super) fn has_worked_enough(&self) -> bool {
        self.machine.steps().wrapping_sub(self.steps_before) >= STEPS_MAX
    }

    /// Whether so many requests are outstanding in all that connections with such requests are not read.
    fn is_full(&self) -> bool {
        self.outstanding >= self.config.outstanding_max || self.batches.is_full()
    }

    /// Pauses this connection until its next feed. The driver is asked for that feed only once, because it feeds once
    /// for each time that it is asked.
    pub(super) fn pause(&mut self, id: u64, pause: Pause) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if pause == Pause::Answers {
            self.outstanding -= connection.queue.len();
        }
        if core::mem::replace(&mut connection.pause, pause) == Pause::Not {
            self.stop(id);
        }
    }

    /// The feed that a paused connection waited for.
    pub(super) fn resume(&mut self, id: u64, now_us: i64) {
        let was_suspended = self.connections.get(id).is_some_and(|c| !c.suspended.is_empty());
        if was_suspended && (self.admission.defers_large || !self.resume_suspended(id, now_us)) {
            return self.stop(id);
        }
        let Some(connection) = self.connections.get_mut(id) else { return };
        let pause = core::mem::replace(&mut connection.pause, Pause::Not);
        if pause == Pause::Answers {
            self.outstanding += connection.queue.len();
        }
        if pause == Pause::Answers || was_suspended {
            self.answer_waiting(id, now_us);
        }
    }

    pub(super) fn stop(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if !connection.stopped {
            connection.stopped = true;
            self.stopped.push(id);
        }
        self.actions.push((id, Action::StopReading, "".into()));
    }

    /// Tells the driver to stop reading a connection that reached a bound.
    pub(super) fn stop_when_full(&mut self, id: u64) {
        let full = self.is_full();
        let Some(connection) = self.connections.get(id) else { return };
        if connection.state == State::Closed || connection.stopped {
            return;
        }
        // Connections without outstanding requests are read, as in ZooKeeper: a ping must not wait for a slow disk.
        let has_part = full && connection.outstanding() > 0;
        if has_part || is_busy(connection, &self.config) || has_backlog(connection) {
            self.stop(id);
        }
    }

    /// Lets a connection be read again if it was stopped and has room now.
    pub(super) fn read_again(&mut self, id: u64) {
        let full = self.is_full();
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.stopped && has_room(connection, &self.config, full) {
            self.stopped.retain(|&other| other != id);
            release(connection, &mut self.actions);
        }
    }

    /// Does the same for all connections, after something was answered. Goes on with input that they sent before.
    pub(super) fn read_stopped_again(&mut self) {
        self.forget_settled();
        self.resume_memory_waiters();
        if self.stopped.is_empty() || self.is_amid_request() {
            return;
        }
        for at in 0..self.stopped.len() {
            let (id, full) = (self.stopped[at], self.is_full());
            let Some(connection) = self.connections.get(id) else { continue };
            if connection.is_blocked && may_go_on(connection, &self.config, full) {
                self.consume_held(id, self.seen_us);
            }
        }
        let full = self.is_full();
        let Self { stopped, connections, actions, config, .. } = self;
        stopped.retain(|&id| {
            let Some(connection) = connections.get(id) else { return false };
            if connection.state != State::Closed && !has_room(connection, config, full) {
                return true;
            }
            if let Some(connection) = connections.get_mut(id) {
                release(connection, actions);
            }
            false
        });
    }
}

type Actions = Vec<(u64, Action, std::borrow::Cow<'static, str>)>;

fn release(connection: &mut Connection, actions: &mut Actions) {
    connection.stopped = false;
    if connection.state != State::Closed {
        actions.push((connection.id, Action::ReadAgain, "".into()));
    }
}

/// Whether its client must take answers before more are made.
pub(super) const fn has_enough(connection: &Connection) -> bool {
    connection.unsent_bytes() >= OUTPUT_BYTES_MAX
}

pub(super) fn is_busy(connection: &Connection, config: &Config) -> bool {
    connection.queue.len() >= config.connection_outstanding_max
        || connection.queued_bytes >= QUEUED_BYTES_MAX
}

/// Half of the bound must be free again. Otherwise the connection would be stopped and read again all the time.
fn may_go_on(connection: &Connection, config: &Config, full: bool) -> bool {
    connection.pause == Pause::Not
        && connection.queue.len() <= config.connection_outstanding_max / 2
        && connection.queued_bytes <= QUEUED_BYTES_MAX / 2
        && (!full || connection.queue.is_empty())
}

fn has_room(connection: &Connection, config: &Config, full: bool) -> bool {
    !has_backlog(connection) && may_go_on(connection, config, full)
}

/// Returns whether reading more would only add to input that has to wait.
const fn has_backlog(connection: &Connection) -> bool {
    // Clients send a few requests right behind their handshake. Reading on lets the node notice if they disconnect.
    let is_starting = matches!(connection.state, State::Opening | State::Asking);
    connection.is_blocked && !(is_starting && connection.held.len() <= SMALL_BYTES)
}
