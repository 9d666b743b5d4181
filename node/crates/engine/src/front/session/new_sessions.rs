//! Limits how many requests for new sessions this member has in flight, to give priority to clients that are
//! reconnecting.
//!
//! A delay can cost a reconnecting client its session, but is harmless to a new client. Proposals cannot be
//! reordered, so requests for new sessions are queued here before they are proposed. If a client disconnects while
//! it is queued, no session is created.

use std::collections::VecDeque;

use crate::front::connection::{Connections, State};
use crate::front::limits::NEW_SESSIONS_IN_FLIGHT_MAX;

/// The connections that have requested a new session.
#[derive(Debug, Default)]
pub struct NewSessions {
    /// The connections whose session request has been proposed. Completed requests are removed lazily, when the
    /// list is full.
    proposed: Vec<u64>,
    /// The requests that are not proposed yet, as (connection, session timeout in ms), oldest first.
    waiting: VecDeque<(u64, i32)>,
}

impl NewSessions {
    /// Returns true if the request may be proposed now. Otherwise queues it for `take_admitted`.
    pub fn admit(&mut self, id: u64, timeout_ms: i32, connections: &Connections) -> bool {
        if self.waiting.is_empty() && self.free_places(connections) > 0 {
            self.proposed.push(id);
            return true;
        }
        if self.waiting.len() >= 2 * connections.len() {
            self.waiting.retain(|&(id, _)| is_opening(id, connections));
        }
        self.waiting.push_back((id, timeout_ms));
        false
    }

    /// Removes the waiting requests that may be proposed now, and returns them as (connection, session timeout in ms).
    pub fn take_admitted(&mut self, connections: &Connections) -> Vec<(u64, i32)> {
        if self.waiting.is_empty() {
            return Vec::new();
        }
        let places = self.free_places(connections);
        let admitted: Vec<_> = core::iter::from_fn(|| self.waiting.pop_front())
            .filter(|&(id, _)| is_opening(id, connections))
            .take(places)
            .collect();
        self.proposed.extend(admitted.iter().map(|&(id, _)| id));
        admitted
    }

    fn free_places(&mut self, connections: &Connections) -> usize {
        if self.proposed.len() == NEW_SESSIONS_IN_FLIGHT_MAX {
            self.proposed.retain(|&id| is_opening(id, connections));
        }
        NEW_SESSIONS_IN_FLIGHT_MAX - self.proposed.len()
    }
}

fn is_opening(id: u64, connections: &Connections) -> bool {
    connections.get(id).is_some_and(|connection| connection.state == State::Opening)
}
