//! Draining a node: its clients go elsewhere, a few at a time, and take their sessions with them.

use super::connections::State;
use super::{Action, Front};

impl Front {
    /// Takes no new clients from now on, and asks up to `count` more to go: what they asked is still
    /// answered. Returns how many are left.
    pub fn drain(&mut self, count: usize) -> usize {
        self.draining = true;
        let (mut idle, mut more, mut left) = (Vec::new(), count, 0);
        for connection in self.connections.iter_mut() {
            left += usize::from(connection.state != State::Closed);
            // A connection whose session is being opened stays until that is done. Otherwise the session would be
            // lost.
            let may_go = matches!(connection.state, State::Handshake | State::Open);
            if more == 0 || !may_go {
                continue;
            }
            more -= 1;
            if connection.queue.is_empty() && connection.suspended.is_empty() {
                idle.push(connection.id);
            } else {
                connection.state = State::Leaving;
            }
        }
        left -= idle.len();
        for id in idle {
            self.end(id, Action::Close, "the node is being drained");
        }
        left
    }

    /// Takes clients again.
    pub const fn undrain(&mut self) {
        self.draining = false;
    }

    /// A connection has got every answer. It is closed if it was asked to go.
    pub(super) fn close_when_answered(&mut self, id: u64) {
        let Some(connection) = self.connections.get(id) else { return };
        if connection.state == State::Leaving && connection.suspended.is_empty() {
            let has_closed_session = self.machine.session(connection.session).is_none();
            self.end(
                id,
                Action::Close,
                if has_closed_session { "" } else { "the node is being drained" },
            );
        }
    }
}
