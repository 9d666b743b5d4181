//! Counts sessions by client address. When the ensemble is near its session limit, only addresses with few sessions
//! may open more.
//!
//! Connection limits are not enough: sessions outlive their connections, so a client in a connect loop could use up
//! all sessions.
//!
//! The address comes from the log entry, because the connection may be closed by the time the entry is applied. The
//! counts only affect which sessions this node proposes. They are not replicated, and restoring a snapshot resets
//! them.

use std::collections::BTreeMap;

use crate::auth::{AuthId, client_address};
use crate::front::config::Config;
use crate::machine::Effects;

/// Tracks which client address created each session, and how many sessions each address has. Addresses are stored as
/// hashes.
#[derive(Debug, Default)]
pub struct SessionCreators {
    addresses: BTreeMap<i64, u64>,
    counts: BTreeMap<u64, u64>,
}

impl SessionCreators {
    /// Records the sessions that a request has created or ended. `auth` identifies its client.
    pub fn record(&mut self, auth: &[AuthId], effects: &Effects, config: &Config) {
        if let Some(opened) = &effects.session_opened
            && let Some(ip) = client_address(auth)
        {
            let address = config.hash_address(ip);
            self.addresses.insert(opened.session, address);
            *self.counts.entry(address).or_default() += 1;
        }
        let SessionCreators { addresses, counts } = self;
        for address in effects.sessions_closed.iter().filter_map(|id| addresses.remove(id)) {
            if let Some(count) = counts.remove(&address).filter(|&count| count > 1) {
                counts.insert(address, count - 1);
            }
        }
    }

    /// Returns the number of sessions created from an address, or `None` if there are none.
    pub fn count(&self, address: u64) -> Option<u64> {
        self.counts.get(&address).copied()
    }
}
