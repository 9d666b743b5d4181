//! Finds the session that sends the most requests for a path, in constant space (the Misra-Gries summary).
//!
//! A count is too low by at most a fifth of all requests, so a session that leads by more than that is always found.

const CANDIDATES: usize = 4;

/// The sessions that may be the busiest in one window, each with a lower bound of its requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct BusiestSessions {
    candidates: [(i64, u64); CANDIDATES],
}

impl BusiestSessions {
    pub fn add(&mut self, session: i64, requests: u64) {
        if let Some((_, count)) = self.candidates.iter_mut().find(|(own, _)| *own == session) {
            *count += requests;
            return;
        }
        let Some(least) = self.candidates.iter_mut().min_by_key(|(_, count)| *count) else {
            return;
        };
        let canceled = least.1.min(requests);
        if least.1 <= requests {
            *least = (session, requests);
        }
        for (_, count) in &mut self.candidates {
            *count -= canceled;
        }
    }

    /// Returns the busiest session of this window and an earlier one together, or 0 if both are empty.
    pub fn busiest(&self, earlier: &Self) -> i64 {
        let all = || self.candidates.iter().chain(&earlier.candidates);
        let total = |session| -> u64 {
            all().filter(|(own, _)| *own == session).map(|(_, count)| count).sum()
        };
        let sessions = all().map(|(session, _)| *session).filter(|session| *session != 0);
        sessions.max_by_key(|session| total(*session)).unwrap_or(0)
    }
}
