//! Finds the largest consumer of a resource: the largest connection of the address that uses most.
//!
//! Addresses are compared first, so a client gains nothing by spreading its load over many connections.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
struct Host {
    total: usize,
    /// (amount, connection). Of equal amounts, the lowest connection number ranks highest.
    members: BTreeSet<(usize, Reverse<u64>)>,
}

/// Amounts by address `A` and connection number. Every operation takes logarithmic time.
#[derive(Debug)]
pub struct Ranking<A> {
    hosts: BTreeMap<A, Host>,
    by_total: BTreeSet<(usize, A)>,
}

impl<A> Default for Ranking<A> {
    fn default() -> Self {
        Self { hosts: BTreeMap::new(), by_total: BTreeSet::new() }
    }
}

impl<A: Ord + Copy> Ranking<A> {
    /// Changes the amount of a connection from `before` to `after`. An amount of 0 means absent.
    pub fn update(&mut self, address: A, conn: u64, before: usize, after: usize) {
        if before == after {
            return;
        }
        let host = self.hosts.entry(address).or_default();
        self.by_total.remove(&(host.total, address));
        if host.members.remove(&(before, Reverse(conn))) {
            host.total -= before;
        }
        if after > 0 && host.members.insert((after, Reverse(conn))) {
            host.total += after;
        }
        if host.total == 0 {
            self.hosts.remove(&address);
        } else {
            self.by_total.insert((host.total, address));
        }
    }

    /// Returns the sum over the connections of an address.
    pub fn total_of(&self, address: A) -> usize {
        self.hosts.get(&address).map_or(0, |host| host.total)
    }

    /// Returns the address that uses most, and its total.
    pub fn largest_address(&self) -> Option<(A, usize)> {
        self.by_total.last().map(|&(total, address)| (address, total))
    }

    /// Returns the largest connection of an address, and its amount.
    pub fn largest_of(&self, address: A) -> Option<(u64, usize)> {
        let &(amount, Reverse(conn)) = self.hosts.get(&address)?.members.last()?;
        Some((conn, amount))
    }

    /// Returns the largest consumer.
    pub fn largest(&self) -> Option<u64> {
        Some(self.largest_of(self.largest_address()?.0)?.0)
    }

    /// Returns whether an address uses at least half as much as the largest. The margin keeps consumers of similar
    /// size from evicting each other in turn.
    pub fn is_among_largest(&self, address: A) -> bool {
        self.largest_address().is_none_or(|(_, total)| 2 * self.total_of(address) >= total)
    }
}
