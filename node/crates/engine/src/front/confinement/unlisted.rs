//! Lets a session expire whose client has no line, even if the client keeps reconnecting.
//!
//! A password arrives only after the handshake, and by then the session has been resumed and its timeout restarted.
//! A member therefore remembers the sessions that it has found without a line, and *bars* them: it closes their
//! connection, and refuses their handshakes. A session is barred when:
//!
//! - its open connection loses its last line;
//! - it was resumed, and its client sends a request after logins that gave it no line;
//! - it has spent a whole timeout on this member without a line, however many connections that took.
//!
//! Invariants:
//!
//! 1. No member ends a session for this reason. Once every member bars it, it expires as after a partition, so its
//!    client has been disconnected for a timeout before it loses a lock.
//! 2. A member with an incomplete file only sends the client to another member.
//! 3. A bar is lifted only by a line of the session's own client. A session therefore survives if its line returns in
//!    time, and changes of other lines do not keep it alive.
//! 4. There is at most one record for each live session.

use std::collections::{BTreeMap, BTreeSet};

use crate::machine::Machine;

/// The hashes of the identities that a session's client has shown. A line for one of them lifts its bar.
pub type Logins = Box<[u64]>;

#[derive(Debug, Default)]
struct Waiting {
    /// The time that the session has spent on this member without a line.
    spent_us: i64,
    logins: Logins,
}

#[derive(Debug, Default)]
pub struct Unlisted {
    /// The sessions that have not shown a line yet.
    waiting: BTreeMap<i64, Waiting>,
    barred: BTreeMap<i64, Logins>,
    /// The session clock at the last tick.
    ticked_us: i64,
}

impl Unlisted {
    pub fn await_line(&mut self, session: i64, logins: Logins) {
        keep_fuller(&mut self.waiting.entry(session).or_default().logins, logins);
    }

    pub fn bar(&mut self, session: i64, logins: Logins) {
        let known = self.barred.entry(session).or_default();
        if let Some(waiting) = self.waiting.remove(&session) {
            keep_fuller(known, waiting.logins);
        }
        keep_fuller(known, logins);
    }

    pub fn is_barred(&self, session: i64) -> bool {
        self.barred.contains_key(&session)
    }

    pub fn forget(&mut self, session: i64) {
        self.waiting.remove(&session);
        self.barred.remove(&session);
    }

    /// Lifts the bars of the sessions that have shown one of the `listed` identities.
    pub fn lift_bars(&mut self, listed: &BTreeSet<u64>) {
        self.barred.retain(|_, logins| !logins.iter().any(|login| listed.contains(login)));
    }

    /// Counts the time since the last tick against the waiting sessions that the process `origin` owns, unless the
    /// time is excused. Bars and returns those that have used up their timeout.
    pub fn tick(
        &mut self,
        clock_us: i64,
        is_excused: bool,
        machine: &Machine,
        origin: u64,
    ) -> Vec<i64> {
        let elapsed_us = clock_us - core::mem::replace(&mut self.ticked_us, clock_us);
        self.barred.retain(|&session, _| machine.session(session).is_some());
        let mut overdue = Vec::new();
        self.waiting.retain(|&session, Waiting { spent_us, .. }| {
            let Some(view) = machine.session(session) else { return false };
            if view.owner.0 == origin && !is_excused {
                *spent_us += elapsed_us;
            }
            if *spent_us >= i64::from(view.timeout_ms) * 1000 {
                overdue.push(session);
            }
            true
        });
        for &session in &overdue {
            self.bar(session, Logins::default());
        }
        overdue
    }
}

/// Keeps the longer list, because a client that has just reconnected has not repeated its logins yet.
fn keep_fuller(known: &mut Logins, shown: Logins) {
    if shown.len() >= known.len() {
        *known = shown;
    }
}
