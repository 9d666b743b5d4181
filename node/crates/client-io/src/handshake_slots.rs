//! Limits the number of concurrent TLS handshakes on one I/O thread. Each handshake occupies one slot.
//!
//! A socket requests a slot only after its first TLS record has fully arrived, so idle sockets use neither a slot
//! nor TLS state. The slot is released at the client's first request, when the engine starts to account for the
//! connection's memory.
//!
//! Starting a handshake costs a signature, which takes as long as serving hundreds of pings. It is therefore the last
//! thing that a thread does: it starts at most one per iteration of its poll loop, and fewer while events are waiting.
//! Pings, logins in progress and closed sockets are thus handled first. `LoginQueue` chooses the next socket. To make
//! room for it, a stalled handshake is evicted from the addresses that hold the most slots.

use std::collections::BTreeMap;
use std::net::IpAddr;

use raftkeeper_engine::fairness::{LoginQueue, Ranking};

use crate::limits::{BUSY_TURNS_PER_HANDSHAKE, SLOT_GRACE_US};

/// Limits the number of concurrent TLS handshakes, and queues the sockets that wait to start one.
#[derive(Debug, Default)]
pub struct HandshakeSlots {
    count: usize,
    /// The client address and start time of each TLS handshake in progress, by socket ID.
    holders: BTreeMap<u64, (IpAddr, i64)>,
    ranking: Ranking<IpAddr>,
    waiting: LoginQueue<IpAddr>,
    /// The iterations of the poll loop since a handshake was last started, counting only those in which one could be.
    turns: u32,
}

/// The permission to start one handshake.
#[derive(Debug, PartialEq, Eq)]
pub struct Grant {
    pub ticket: u64,
    /// The socket whose stalled handshake had the slot. The caller must close it.
    pub evicted: Option<u64>,
}

impl HandshakeSlots {
    pub fn new(count: usize) -> Self {
        Self { count: count.max(1), ..Self::default() }
    }

    /// Queues a socket until it may start its TLS handshake. Returns whether it exceeds the number of slots.
    pub fn request(&mut self, ticket: u64, address: IpAddr) -> bool {
        self.waiting.push(address, ticket);
        self.holders.len() + self.waiting.len() > self.count
    }

    /// Returns whether a socket is waiting, and a slot is free or can be freed for it.
    pub fn can_grant(&self, now_us: i64) -> bool {
        !self.waiting.is_empty() && (!self.is_full() || self.stalled(now_us).is_some())
    }

    /// Lets the next waiting socket start its TLS handshake. Call it once per iteration of the poll loop. `is_busy`
    /// means that the thread has left events or new connections for its next iteration.
    pub fn grant(&mut self, now_us: i64, is_busy: bool) -> Option<Grant> {
        if !self.can_grant(now_us) {
            return None;
        }
        self.turns += 1;
        if is_busy && self.turns < BUSY_TURNS_PER_HANDSHAKE {
            return None;
        }
        self.turns = 0;
        let (ticket, address) = self.waiting.pop()?;
        let evicted = if self.is_full() { self.stalled(now_us) } else { None };
        if let Some(evicted) = evicted {
            self.release(evicted);
        }
        self.holders.insert(ticket, (address, now_us));
        self.ranking.update(address, ticket, 0, 1);
        Some(Grant { ticket, evicted })
    }

    /// Frees a socket's slot, or its place in the queue.
    pub fn release(&mut self, ticket: u64) {
        self.waiting.remove(ticket);
        if let Some((address, _)) = self.holders.remove(&ticket) {
            self.ranking.update(address, ticket, 1, 0);
        }
    }

    fn is_full(&self) -> bool {
        self.holders.len() >= self.count
    }

    /// Returns a socket whose handshake may be evicted.
    fn stalled(&self, now_us: i64) -> Option<u64> {
        let (&ticket, _) = self.holders.iter().find(|(_, (address, since_us))| {
            now_us - since_us >= SLOT_GRACE_US && self.ranking.is_among_largest(*address)
        })?;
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
        assert_eq!((1..600).filter(|&ticket| slots.request(ticket, hog)).count(), 600 - 8);
        assert_eq!(std::iter::from_fn(|| slots.grant(0, false)).count(), 8);
        slots.request(600, late);
        assert_eq!(slots.grant(SLOT_GRACE_US - 1, false), None);
        for (evicted, ticket) in [(Some(593), 600), (Some(594), 592)] {
            assert_eq!(slots.grant(SLOT_GRACE_US, false), Some(Grant { ticket, evicted }));
        }
        (1..592).for_each(|ticket| slots.release(ticket));
        assert!(!slots.can_grant(2 * SLOT_GRACE_US), "no socket is waiting");
    }

    #[test]
    fn busy_thread_starts_fewer_handshakes_but_does_not_stop() {
        for (is_busy, expected) in [(false, 5 * BUSY_TURNS_PER_HANDSHAKE as usize), (true, 5)] {
            let mut slots = HandshakeSlots::new(100);
            for ticket in 0..100 {
                slots.request(ticket, IpAddr::from([10, 0, 0, 1]));
            }
            let turns = 0..5 * BUSY_TURNS_PER_HANDSHAKE;
            assert_eq!(turns.filter_map(|_| slots.grant(0, is_busy)).count(), expected);
        }
    }
}
