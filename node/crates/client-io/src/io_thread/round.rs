//! Bounds the work that an I/O thread does in a *round*, which is one iteration of its poll loop. The bound holds
//! no matter how many connections have expensive requests.
//!
//! A single engine call works on one connection for up to about a millisecond. Without a per-round bound, a
//! thousand clients listing a large znode would delay all other requests on their thread by a second.

use crate::limits::{ROUND_FULL_TURNS, ROUND_STEPS_MAX};
use crate::routed::Request;

/// The amount of work that an I/O thread has done in the current iteration of its poll loop.
#[derive(Debug, Default)]
pub struct Round {
    pub steps: u64,
    /// The number of requests that were still waiting when this poll loop iteration reached its work limit
    /// (`ROUND_STEPS_MAX`).
    left: Option<usize>,
}

impl Round {
    /// Returns the number by which the work limit of the next engine call is divided.
    ///
    /// The result is 1 until this poll loop iteration reaches `ROUND_STEPS_MAX`. After that, the `waiting` requests
    /// share a fixed budget of `ROUND_FULL_TURNS` times the normal work limit.
    pub fn sharers(&mut self, waiting: usize) -> usize {
        if self.is_over() { self.left.get_or_insert(waiting).div_ceil(ROUND_FULL_TURNS) } else { 1 }
    }

    /// Defers partially served requests to the next poll loop iteration if this iteration has reached its
    /// work limit. They are moved from `requests` to the front of `next`.
    ///
    /// Requests with new input are never deferred, because the next iteration overwrites the input buffer. They may
    /// also be cheap to serve.
    pub fn defer_continuations(&self, requests: &mut Vec<Request>, next: &mut Vec<Request>) {
        if self.is_over() {
            let is_continuation = |request: &mut Request| match request {
                Request::Feed { data, .. } => data.start == data.end,
                _ => false,
            };
            let deferred: Vec<_> = requests.extract_if(.., is_continuation).collect();
            next.splice(..0, deferred);
        }
    }

    pub const fn is_over(&self) -> bool {
        self.steps >= ROUND_STEPS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed(conn: u64, bytes: usize) -> Request {
        Request::Feed { socket: 0, conn, data: 0..bytes }
    }

    fn conns(requests: &[Request]) -> Vec<u64> {
        let conn = |request: &Request| match request {
            Request::Feed { conn, .. } | Request::Disconnect { conn } => *conn,
            _ => 0,
        };
        requests.iter().map(conn).collect()
    }

    #[test]
    fn deferred_requests_run_first_in_the_next_poll_iteration() {
        let mut requests =
            vec![feed(2, 0), feed(3, 9), feed(4, 0), Request::Disconnect { conn: 5 }];
        let (mut round, mut next) = (Round::default(), vec![feed(1, 0)]);
        round.defer_continuations(&mut requests, &mut next);
        assert_eq!((conns(&requests), round.sharers(64)), (vec![2, 3, 4, 5], 1));
        round.steps = ROUND_STEPS_MAX;
        round.defer_continuations(&mut requests, &mut next);
        assert_eq!((conns(&requests), conns(&next)), (vec![3, 5], vec![2, 4, 1]));
        assert_eq!([20 * ROUND_FULL_TURNS, 1].map(|waiting| round.sharers(waiting)), [20, 20]);
    }
}
