//! Counts sessions by client address, so that near the session limit, the remaining capacity can be reserved
//! for addresses with few sessions.
//!
//! A session outlives its connection, so connection limits do not stop a client that reconnects in a loop from using up
//! all sessions. The address is taken from the log entry, because the connection may be gone by the time the entry is
//! applied. The counts only decide whether this node proposes a new session, so they are not replicated, and restoring
//! a snapshot resets them.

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
