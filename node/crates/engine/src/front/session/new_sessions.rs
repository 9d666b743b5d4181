//! Limits how many requests for new sessions this member has in flight, to give priority to clients that are
//! reconnecting.
//!
//! A delay can cost a reconnecting client its session, but is harmless to a new client. Proposals cannot be
//! reordered, so requests for new sessions are queued here before they are proposed. If a client disconnects while
//! it is queued, no session is created. `LoginQueue` chooses the next request.

use std::collections::BTreeMap;

use crate::fairness::LoginQueue;
use crate::front::connection::{Connections, State};
use crate::front::limits::NEW_SESSIONS_IN_FLIGHT_MAX;

/// The connections that have requested a new session.
#[derive(Debug, Default)]
pub struct NewSessions {
    /// The connections whose session request has been proposed. Completed requests are removed lazily, when the
    /// list is full.
    proposed: Vec<u64>,
    /// The connections whose request is not proposed yet, by the hash of their address.
    waiting: LoginQueue<u64>,
    /// The session timeout of each connection in `waiting`.
    timeouts_ms: BTreeMap<u64, i32>,
}

impl NewSessions {
    /// Returns true if the request may be proposed now. Otherwise queues it for `take_admitted`. `address` is the hash
    /// of the client's address.
    pub fn admit(
        &mut self,
        id: u64,
        address: u64,
        timeout_ms: i32,
        connections: &Connections,
    ) -> bool {
        if self.waiting.is_empty() && self.free_places(connections) > 0 {
            self.proposed.push(id);
            return true;
        }
        self.waiting.push(address, id);
        self.timeouts_ms.insert(id, timeout_ms);
        false
    }

    /// Forgets the waiting request of a connection whose socket has closed, if it has one.
    pub fn disconnect(&mut self, id: u64) {
        self.waiting.remove(id);
        self.timeouts_ms.remove(&id);
    }

    /// Removes the waiting requests that may be proposed now, and returns them as (connection, session timeout in ms).
    pub fn take_admitted(&mut self, connections: &Connections) -> Vec<(u64, i32)> {
        if self.waiting.is_empty() {
            return Vec::new();
        }
        let places = self.free_places(connections);
        let admitted: Vec<_> = core::iter::from_fn(|| self.waiting.pop())
            .filter_map(|(id, _)| self.timeouts_ms.remove_entry(&id))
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
