//! Estimates whether more writes are about to join the leader's next entry.
//!
//! An entry costs nearly the same whether it holds one write or a hundred, and a client usually sends a new write
//! as soon as its last one completes. If the leader proposes an entry as soon as the first new write arrives, the
//! rest must wait for another entry. The clients then stay split across entries. In one measurement, 30 clients on
//! three nodes averaged only ten writes per entry.
//!
//! The leader therefore expects one new write, from any client, for each write that has completed since the
//! previous entry. The next entry is *complete* once most of the expected writes have arrived.
//! `server/write_path/batchers.py` limits how long the leader waits for them.

/// The leader stops waiting when at most `1 / TOLERANCE_PARTS` of the expected writes are missing, because some
/// clients will not write again soon.
const TOLERANCE_PARTS: usize = 8;

#[derive(Debug, Default)]
pub struct ExpectedWrites {
    /// The number of writes that completed since the previous entry.
    completed: usize,
    /// The number of expected writes that have not arrived yet. Each completed write adds one.
    missing: usize,
}

impl ExpectedWrites {
    pub const fn note_completed(&mut self) {
        self.completed += 1;
        self.missing += 1;
    }

    pub const fn note_arrived(&mut self, writes: usize) {
        self.missing = self.missing.saturating_sub(writes);
    }

    pub const fn have_arrived(&self) -> bool {
        self.missing <= self.completed / TOLERANCE_PARTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_ends_when_seven_eighths_of_the_expected_writes_have_arrived() {
        let mut expected = ExpectedWrites::default();
        assert!(expected.have_arrived());
        (0..16).for_each(|_| expected.note_completed());
        expected.note_arrived(13);
        assert!(!expected.have_arrived());
        expected.note_arrived(1);
        assert!(expected.have_arrived());
    }

    #[test]
    fn earlier_writes_do_not_count_toward_the_expected_writes() {
        let mut expected = ExpectedWrites::default();
        expected.note_arrived(5);
        expected.note_completed();
        assert!(!expected.have_arrived());
    }
}
