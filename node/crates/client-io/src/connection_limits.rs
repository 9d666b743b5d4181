//! Enforces the total and per-address limits on client connections.
//!
//! At either limit, a new connection may evict one that has not opened a session within the grace period. At the
//! total limit, it may also evict a connection from a dominant address: one with more than twice as many
//! connections as the new client's address. If nothing can be evicted, the new connection is closed without a
//! response, as in ZooKeeper.
//!
//! Extra slots are reserved beyond the total limit, so that clients can resume their sessions on a full member. Any
//! connection can get a reserved slot, because its purpose is unknown until its first message arrives. If that
//! message requests a new session, the engine closes the connection.

use std::collections::HashMap;
use std::net::IpAddr;

use raftkeeper_engine::fairness::Ranking;

use crate::limits::SLOT_GRACE_US;

#[derive(Debug)]
struct Slot {
    address: IpAddr,
    thread: usize,
    since_us: i64,
    is_reserved: bool,
}

/// The result of admitting a new connection.
#[derive(Debug, PartialEq, Eq)]
pub struct Admitted {
    pub ticket: u64,
    /// Whether the connection was admitted above the total limit. If so, it may resume an existing session but not
    /// create one.
    pub must_reconnect: bool,
    /// The connection that must be closed to make space for the new one, as (I/O thread number, socket ID).
    pub evicted: Option<(usize, u64)>,
}

/// Counts the open client connections and enforces the total and per-address limits.
#[derive(Debug, Default)]
pub struct ConnectionLimits {
    total_max: usize,
    /// The number of slots beyond `total_max` for clients that resume a session.
    reserve: usize,
    /// Maximum number of connections per client address. 0 means unlimited.
    per_address_max: usize,
    /// The most recently assigned connection ID. IDs increase, so a lower ID means an older connection.
    last_ticket: u64,
    slots: HashMap<u64, Slot>,
    all: Ranking<IpAddr>,
    sessionless: Ranking<IpAddr>,
}

impl ConnectionLimits {
    pub fn new(total_max: usize, per_address_max: usize) -> Self {
        Self { total_max, per_address_max, ..Self::default() }
    }

    /// Adds `reserve` slots beyond the total limit for clients that resume a session.
    pub const fn with_reserve(mut self, reserve: usize) -> Self {
        self.reserve = reserve;
        self
    }

    /// Admits a new connection that the I/O thread `thread` will serve, evicting another if necessary. If the
    /// connection is rejected, the error names the limit that was reached.
    pub fn admit(
        &mut self,
        address: IpAddr,
        thread: usize,
        now_us: i64,
    ) -> Result<Admitted, String> {
        let (open, from_address) = (self.slots.len(), self.all.total_of(address));
        let victim = if self.is_full(address) {
            Some(self.stale_of(address, now_us).ok_or_else(|| {
                format!(
                    "too many connections from {address} ({from_address} open): reached \
                     client.connections_per_address_max"
                )
            })?)
        } else if open >= self.total_max {
            let victim = self.victim(from_address + 1, now_us);
            if victim.is_none() && open >= self.total_max + self.reserve {
                return Err(format!(
                    "too many connections ({open} open): reached client.connections_max"
                ));
            }
            victim
        } else {
            None
        };
        // Slots beyond `total_max` are reserved for clients that are resuming a session. A connection that evicts
        // the holder of a reserved slot inherits this restriction. Otherwise new sessions could take over the
        // reserved slots through eviction.
        let inherited = victim.and_then(|ticket| self.slots.get(&ticket));
        let must_reconnect =
            open >= self.total_max && inherited.is_none_or(|slot| slot.is_reserved);
        let evicted = victim.and_then(|ticket| Some((self.release(ticket)?, ticket)));
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        self.slots.insert(
            ticket,
            Slot { address, thread, since_us: now_us, is_reserved: must_reconnect },
        );
        self.all.update(address, ticket, 0, 1);
        self.sessionless.update(address, ticket, 0, 1);
        Ok(Admitted { ticket, must_reconnect, evicted })
    }

    /// Returns whether `address` has reached the limit for one client address.
    pub fn is_full(&self, address: IpAddr) -> bool {
        self.per_address_max > 0 && self.all.total_of(address) >= self.per_address_max
    }

    /// Records that a connection has opened a session or presented a valid session password.
    pub fn establish(&mut self, ticket: u64) {
        if let Some(slot) = self.slots.get_mut(&ticket) {
            // The slot no longer counts as reserved for clients that are resuming a session. If this connection is
            // evicted later, the connection that replaces it may open a new session.
            slot.is_reserved = false;
            self.sessionless.update(slot.address, ticket, 1, 0);
        }
    }

    /// Stops counting a connection toward the limits. Returns the number of its I/O thread, or `None` if the connection
    /// was already evicted.
    pub fn release(&mut self, ticket: u64) -> Option<usize> {
        let slot = self.slots.remove(&ticket)?;
        self.all.update(slot.address, ticket, 1, 0);
        self.sessionless.update(slot.address, ticket, 1, 0);
        Some(slot.thread)
    }

    /// Chooses a connection to evict in favor of a new one. `wanted` is the number of connections that the new client's
    /// address would have afterwards.
    fn victim(&self, wanted: usize, now_us: i64) -> Option<u64> {
        let stale = || self.stale_of(self.sessionless.largest_address()?.0, now_us);
        let outnumbering = |ranking: &Ranking<IpAddr>| {
            ranking.largest_address().filter(|(_, count)| *count > 2 * wanted)?;
            ranking.largest()
        };
        stale().or_else(|| outnumbering(&self.sessionless)).or_else(|| outnumbering(&self.all))
    }

    /// Returns the oldest connection from `address` that still has no session after the grace period.
    fn stale_of(&self, address: IpAddr, now_us: i64) -> Option<u64> {
        let (ticket, _) = self.sessionless.largest_of(address)?;
        (now_us - self.slots.get(&ticket)?.since_us >= SLOT_GRACE_US).then_some(ticket)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const A: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
    const B: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

    fn evicted(
        limits: &mut ConnectionLimits,
        address: IpAddr,
        now_us: i64,
    ) -> Result<Option<u64>, String> {
        Ok(limits.admit(address, 0, now_us)?.evicted.map(|(_, ticket)| ticket))
    }

    #[test]
    fn total_limit_evicts_only_from_the_address_with_the_most_connections() {
        let mut limits = ConnectionLimits::new(9, 0);
        for ticket in 1..=12 {
            let (address, victim) = if ticket <= 9 { (A, None) } else { (B, Some(ticket - 9)) };
            assert_eq!(evicted(&mut limits, address, 0), Ok(victim));
            limits.establish(ticket);
        }
        assert_eq!(limits.release(1), None, "an evicted connection frees no second slot");
        assert!(evicted(&mut limits, A, SLOT_GRACE_US).is_err());
        assert!(evicted(&mut limits, B, SLOT_GRACE_US).is_err());
    }

    #[test]
    fn connection_without_a_session_can_be_evicted_after_the_grace_period() {
        for mut limits in [ConnectionLimits::new(2, 0), ConnectionLimits::new(9, 2)] {
            assert!(limits.admit(A, 0, 0).is_ok() && limits.admit(A, 0, 0).is_ok());
            limits.establish(1);
            assert!(evicted(&mut limits, A, SLOT_GRACE_US - 1).is_err());
            assert_eq!(evicted(&mut limits, A, SLOT_GRACE_US), Ok(Some(2)));
        }
    }

    #[test]
    fn total_limit_rejects_new_connections_until_one_closes() {
        let mut limits = ConnectionLimits::new(1, 0);
        assert_eq!(evicted(&mut limits, A, 0), Ok(None));
        assert!(
            limits.admit(B, 0, 0).is_err_and(|reason| reason.contains("client.connections_max"))
        );
        limits.release(1);
        assert_eq!(evicted(&mut limits, B, 0), Ok(None));
    }

    #[test]
    fn slots_beyond_the_total_limit_are_only_for_reconnects() {
        let mut limits = ConnectionLimits::new(1, 0).with_reserve(1);
        let must_reconnect = |limits: &mut ConnectionLimits, now_us| {
            limits.admit(A, 0, now_us).map(|admitted| admitted.must_reconnect).ok()
        };
        assert_eq!(must_reconnect(&mut limits, 0), Some(false));
        limits.establish(1);
        assert_eq!(must_reconnect(&mut limits, 0), Some(true));
        assert_eq!(must_reconnect(&mut limits, 0), None);
        assert_eq!(must_reconnect(&mut limits, SLOT_GRACE_US), Some(true), "evicts an idle socket");
        limits.establish(3);
        assert_eq!(must_reconnect(&mut limits, 2 * SLOT_GRACE_US), None);
    }

    #[test]
    fn per_address_limit_does_not_affect_other_addresses() {
        let mut limits = ConnectionLimits::new(10, 1);
        assert_eq!(evicted(&mut limits, A, 0), Ok(None));
        let reason = limits.admit(A, 0, 0);
        assert!(reason.is_err_and(|reason| reason.contains("client.connections_per_address_max")));
        assert_eq!(evicted(&mut limits, B, 0), Ok(None));
        limits.release(1);
        assert_eq!(evicted(&mut limits, A, 0), Ok(None));
    }
}
