//! Reserves the last sessions under the ensemble's limit for addresses that have few.
//!
//! A session outlives its connection, so connection limits do not stop a client that reconnects in a loop from using up
//! all sessions. The address comes from the log entry, because the connection may be gone when that is applied. The
//! counts are not replicated and restart with a restore: they only decide whether a request enters the log.

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use super::Front;
use super::keyed_hash::KeyedState;
use super::limits::{SESSION_HOG_PARTS, SESSION_RESERVE_PARTS};
use crate::auth::AuthId;
use crate::machine::Effects;

/// Addresses are stored as hashes.
#[derive(Debug, Default)]
pub struct SessionCreators {
    addresses: BTreeMap<i64, u64>,
    counts: BTreeMap<u64, u64>,
}

impl Front {
    /// Records the sessions that a request has created or ended. `auth` identifies its client.
    pub(super) fn count_sessions(&mut self, auth: &[AuthId], effects: &Effects) {
        if let Some(opened) = &effects.session_opened
            && let Some(ip) = auth.iter().find(|who| &*who.scheme == "ip")
        {
            let address = self.hash_address(&ip.id);
            self.creators.addresses.insert(opened.session, address);
            *self.creators.counts.entry(address).or_default() += 1;
        }
        let SessionCreators { addresses, counts } = &mut self.creators;
        for address in effects.sessions_closed.iter().filter_map(|id| addresses.remove(id)) {
            if let Some(count) = counts.remove(&address).filter(|&count| count > 1) {
                counts.insert(address, count - 1);
            }
        }
    }

    /// Returns whether sessions are running out and this connection's address has too many to get another.
    pub(super) fn has_too_many_sessions(&self, id: u64) -> bool {
        let limit = self.machine.sessions_max();
        let count = |address| self.creators.counts.get(&self.hash_address(address)).copied();
        self.clock.len() as u64 >= limit - limit / SESSION_RESERVE_PARTS
            && self.connections.get(id).and_then(|connection| count(&connection.address))
                >= Some(limit / SESSION_HOG_PARTS)
    }

    pub(super) fn hash_address(&self, address: &str) -> u64 {
        KeyedState::new(self.config.origin).hash_one(address)
    }
}
