//! Limits the number of concurrent TLS handshakes on one I/O thread. Each handshake occupies one slot.
//!
//! A socket requests a slot only after its first TLS record has fully arrived, so idle sockets use neither a slot
//! nor TLS state. The slot is released at the client's first request, when the engine starts to account for the
//! connection's memory.
//!
//! Waiting sockets are served round-robin by address. To make room for them, stalled handshakes are evicted from
//! the addresses that hold the most slots.

use std::collections::BTreeMap;
use std::net::IpAddr;

use raftkeeper_engine::fairness::{FairQueue, Ranking};

use crate::limits::SLOT_GRACE_US;

/// Limits the number of concurrent TLS handshakes, and queues the sockets that wait to start one.
#[derive(Debug, Default)]
pub struct HandshakeSlots {
    count: usize,
    /// The client address and start time of each TLS handshake in progress, by socket ID.
    holders: BTreeMap<u64, (IpAddr, i64)>,
    ranking: Ranking<IpAddr>,
    waiting: FairQueue<IpAddr, (u64, IpAddr)>,
}

impl HandshakeSlots {
    pub fn new(count: usize) -> Self {
        Self { count: count.max(1), ..Self::default() }
    }

    pub fn is_full(&self) -> bool {
        self.holders.len() >= self.count
    }

    /// Queues a socket until it may start its TLS handshake.
    pub fn request(&mut self, ticket: u64, address: IpAddr) {
        self.waiting.push(address, 1, (ticket, address));
    }

    /// Lets the next waiting socket start its TLS handshake, if the concurrency limit allows. Returns that socket's ID.
    pub fn grant(&mut self, now_us: i64) -> Option<u64> {
        if self.is_full() {
            return None;
        }
        let (ticket, address) = self.waiting.pop()?;
        self.holders.insert(ticket, (address, now_us));
        self.ranking.update(address, ticket, 0, 1);
        Some(ticket)
    }

    /// Stops counting a socket toward the limit on concurrent TLS handshakes.
    pub fn release(&mut self, ticket: u64) {
        if let Some((address, _)) = self.holders.remove(&ticket) {
            self.ranking.update(address, ticket, 1, 0);
        }
    }

    /// Removes closed sockets from the queue.
    pub fn remove_closed(&mut self, is_open: impl Fn(u64) -> bool) {
        self.waiting.retain(|&(ticket, _)| is_open(ticket));
    }

    /// Evicts a stalled TLS handshake, if possible, so that a waiting socket can start its own. Returns the ID of the
    /// evicted socket, which the caller must close.
    pub fn evict(&mut self, now_us: i64) -> Option<u64> {
        if self.waiting.is_empty() || !self.is_full() {
            return None;
        }
        let (&ticket, _) = self.holders.iter().find(|(_, (address, since_us))| {
            now_us - since_us >= SLOT_GRACE_US && self.ranking.is_among_largest(*address)
        })?;
        self.release(ticket);
        Some(ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_handshakes_are_evicted_from_the_address_with_the_most_handshakes() {
        let [slow, hog, late] = [1, 2, 3].map(|host| IpAddr::from([10, 0, 0, host]));
        let mut slots = HandshakeSlots::new(8);
        slots.request(0, slow);
        (1..600).for_each(|ticket| slots.request(ticket, hog));
        assert_eq!(std::iter::from_fn(|| slots.grant(0)).count(), 8);
        slots.request(600, late);
        assert_eq!(slots.evict(SLOT_GRACE_US - 1), None);
        for (evicted, granted) in [(1, 8), (2, 600)] {
            assert_eq!(slots.evict(SLOT_GRACE_US), Some(evicted));
            assert_eq!(slots.grant(SLOT_GRACE_US), Some(granted));
        }
        slots.remove_closed(|_| false);
        assert_eq!(slots.evict(2 * SLOT_GRACE_US), None, "no socket is waiting");
    }
}
