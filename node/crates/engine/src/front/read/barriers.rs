//! Read barriers for requests that must see all earlier writes: `sync`, and reads with `linearizable_reads`.
//!
//! Requests that arrive close together share one barrier, identified by a token. The Python server takes the token and
//! asks Raft for a read index. Once that index is applied, each connection's requests are served in order.
//!
//! A request does not wait for its barrier if a later write from the same connection is about to be applied. This
//! is safe: the write was proposed after the request arrived, so all writes that the request must see are already
//! applied.

use std::collections::VecDeque;

/// The read barriers in progress and the connections that wait for them. Memory use is bounded by the number of
/// outstanding requests.
#[derive(Debug, Default)]
pub struct Barriers {
    /// The token (sequence number) of the newest barrier that has asked Raft for a read index. New requests join
    /// the next barrier.
    taken: u64,
    has_gathered: bool,
    /// The sequence number (token) of the last completed read barrier. Requests that waited for this barrier
    /// or an earlier one may be served.
    passed: u64,
    /// The read barriers whose read index is known but not applied yet, as (barrier token, read index).
    granted: VecDeque<(u64, u64)>,
    /// The connections to resume when a read barrier completes, as (barrier token, connection ID).
    waiting: VecDeque<(u64, u64)>,
}

impl Barriers {
    /// Adds a connection to the next barrier, and returns that barrier's token.
    pub fn join(&mut self, conn: u64) -> u64 {
        self.has_gathered = true;
        let token = self.taken + 1;
        if self.waiting.back() != Some(&(token, conn)) {
            self.waiting.push_back((token, conn));
        }
        token
    }

    pub const fn is_gathering(&self) -> bool {
        self.has_gathered
    }

    pub const fn take(&mut self) -> Option<u64> {
        if !self.has_gathered {
            return None;
        }
        self.has_gathered = false;
        self.taken += 1;
        Some(self.taken)
    }

    /// Sets the read index of the barrier `token`. The index is also valid for earlier barriers, because the commit
    /// index never decreases.
    pub fn grant(&mut self, token: u64, index: u64) {
        let newest = self.granted.back().map_or(self.passed, |(token, _)| *token);
        if token > newest && token <= self.taken {
            self.granted.push_back((token, index));
        }
    }

    pub fn settle(&mut self, applied: u64) {
        while let Some((token, _)) = self.granted.iter().rfind(|(_, index)| *index <= applied) {
            self.passed = *token;
            while self.granted.front().is_some_and(|(token, _)| *token <= self.passed) {
                self.granted.pop_front();
            }
        }
    }

    pub const fn has_passed(&self, token: u64) -> bool {
        token <= self.passed
    }

    pub fn next_passed(&mut self) -> Option<u64> {
        let (token, conn) = *self.waiting.front()?;
        if token > self.passed {
            return None;
        }
        self.waiting.pop_front();
        Some(conn)
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(barriers: &mut Barriers, applied: u64) -> Vec<u64> {
        barriers.settle(applied);
        core::iter::from_fn(|| barriers.next_passed()).collect()
    }

    #[test]
    fn concurrent_requests_share_a_read_barrier() {
        let mut barriers = Barriers::default();
        assert_eq!(barriers.take(), None);
        assert_eq!([7, 7, 8].map(|conn| barriers.join(conn)), [1, 1, 1]);
        assert_eq!((barriers.take(), barriers.take()), (Some(1), None));
        assert_eq!(barriers.join(7), 2);
        barriers.grant(1, 5);
        assert_eq!(passed(&mut barriers, 4), []);
        assert_eq!(passed(&mut barriers, 5), [7, 8]);
        assert!(barriers.has_passed(1) && !barriers.has_passed(2) && barriers.has_waiting());
    }

    #[test]
    fn completing_a_read_barrier_also_completes_earlier_ones() {
        let mut barriers = Barriers::default();
        for conn in 1..=3 {
            barriers.join(conn);
            barriers.take();
        }
        barriers.grant(2, 9);
        barriers.grant(1, 4);
        assert_eq!(passed(&mut barriers, 8), [], "a late grant for an earlier token is ignored");
        barriers.grant(3, 8);
        assert_eq!(passed(&mut barriers, 8), [1, 2, 3]);
        barriers.grant(3, 1);
        barriers.grant(4, 1);
        assert!(barriers.granted.is_empty(), "grants for passed or unknown tokens are ignored");
    }
}
