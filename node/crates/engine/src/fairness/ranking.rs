//! Finds the largest consumer of a resource: the client address with the highest total usage, and then the connection
//! from that address with the highest usage.
//!
//! Addresses are compared first, so a client gains nothing by spreading its load over many connections.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
struct Host {
    total: usize,
    /// The connections of this address, as (usage, connection ID). Among equal usages, the lowest connection ID ranks
    /// highest.
    members: BTreeSet<(usize, Reverse<u64>)>,
}

/// Resource usage by address `A` and connection ID. Every operation takes logarithmic time.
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
    /// Changes the usage of a connection from `before` to `after`. A usage of 0 removes the connection.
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

    /// Returns the total usage of all connections from an address.
    pub fn total_of(&self, address: A) -> usize {
        self.hosts.get(&address).map_or(0, |host| host.total)
    }

    /// Returns the address with the highest total usage, and its total.
    pub fn largest_address(&self) -> Option<(A, usize)> {
        self.by_total.last().map(|&(total, address)| (address, total))
    }

    /// Returns the ID and usage of the connection with the highest usage among those from `address`.
    pub fn largest_of(&self, address: A) -> Option<(u64, usize)> {
        let &(amount, Reverse(conn)) = self.hosts.get(&address)?.members.last()?;
        Some((conn, amount))
    }

    /// Returns the largest consumer: first picks the address with the highest total usage, then that
    /// address's connection with the highest usage.
    pub fn largest(&self) -> Option<u64> {
        Some(self.largest_of(self.largest_address()?.0)?.0)
    }

    /// Returns whether an address uses at least half as much as the top address. All such addresses are treated as
    /// tied, so that consumers of similar size do not keep evicting each other.
    pub fn is_among_largest(&self, address: A) -> bool {
        self.largest_address().is_none_or(|(_, total)| 2 * self.total_of(address) >= total)
    }
}
