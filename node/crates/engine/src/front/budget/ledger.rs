//! Tracks each connection's usage of one resource, and ranks the connections lazily.
//!
//! Usage changes with every request, but the ranking is needed only when the resource is exhausted. `set`
//! therefore only records the new usage, in constant time, and the ranking is brought up to date when it is
//! queried.

use crate::fairness::Ranking;

#[derive(Clone, Copy, Debug, Default)]
struct Account {
    conn: u64,
    address: u64,
    amount: usize,
    /// The connection's usage when the ranking of the largest consumers was last updated.
    ranked: usize,
    is_stale: bool,
}

/// The usage of one resource, such as memory, by each connection.
#[derive(Debug, Default)]
pub struct Ledger {
    accounts: Vec<Account>,
    /// The table indexes of the connections whose usage has changed since the ranking was last updated.
    /// Contains no duplicates.
    stale: Vec<u32>,
    ranking: Ranking<u64>,
}

impl Ledger {
    /// Starts tracking a connection, with zero usage. `address` is a hash of the client's address.
    pub fn open(&mut self, conn: u64, address: u64) {
        let slot = conn as u32 as usize;
        if slot >= self.accounts.len() {
            self.accounts.resize(slot + 1, Account::default());
        }
        let old = self.accounts[slot];
        self.ranking.update(old.address, old.conn, old.ranked, 0);
        self.accounts[slot] = Account { conn, address, amount: 0, ranked: 0, ..old };
    }

    /// Sets the usage of a connection. Does nothing if the connection is not tracked.
    pub fn set(&mut self, conn: u64, amount: usize) {
        let account = self.accounts.get_mut(conn as u32 as usize);
        let Some(account) = account.filter(|account| account.conn == conn) else { return };
        account.amount = amount;
        if !core::mem::replace(&mut account.is_stale, true) {
            self.stale.push(conn as u32);
        }
    }

    /// Returns the largest consumer: first picks the client address with the highest total usage, then that
    /// address's connection with the highest usage.
    pub fn largest(&mut self) -> Option<u64> {
        self.rank();
        self.ranking.largest()
    }

    /// Returns whether a connection is among the largest consumers. Its address must use at least half as much as
    /// the top address, and the connection must use at least half as much as the top connection from the same
    /// address.
    pub fn is_among_largest(&mut self, conn: u64) -> bool {
        self.rank();
        self.accounts.get(conn as u32 as usize).is_none_or(|own| {
            let largest = self.ranking.largest_of(own.address).map_or(0, |(_, amount)| amount);
            self.ranking.is_among_largest(own.address) && 2 * own.amount >= largest
        })
    }

    fn rank(&mut self) {
        for slot in self.stale.drain(..) {
            let account = &mut self.accounts[slot as usize];
            self.ranking.update(account.address, account.conn, account.ranked, account.amount);
            (account.ranked, account.is_stale) = (account.amount, false);
        }
    }
}
