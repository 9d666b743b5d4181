//! Who will join the batch that is being filled?
//!
//! A batch costs the members of an ensemble nearly the same whether one write is in it or a hundred. Many
//! clients ask again at once when they are answered. If a batch leaves with the first of them, the others need
//! a batch of their own, and this goes on: thirty clients of three nodes came with ten writes in each entry of
//! the log.
//!
//! The simple way is to hold each batch back for some time. But other clients think between two requests. There
//! is nobody to wait for then, and each write would only take longer.
//!
//! So the engine looks at how soon clients come back. Where most of them are *prompt*, a batch is *whole* when
//! nearly all have come back who were answered since the last one left. The driver lets it leave then, or when
//! it has waited long enough (`server/write_path/batchers.py`).

use crate::front::limits::PROMPT_US;

/// What one write counts in the share of prompt ones: the last hundred decide.
const WEIGHT_BITS: u32 = 6;
const ALL: i32 = 1 << 16;

#[derive(Debug)]
pub struct PromptClients {
    /// Changes with each batch that leaves. Never 0.
    round: u32,
    /// Connections whose writes were answered in this round.
    responded: usize,
    /// How many of them have asked for another write since.
    returned: usize,
    /// How many writes came promptly of late, of `ALL`.
    prompt: i32,
}

impl PromptClients {
    pub const fn new() -> Self {
        Self { round: 1, responded: 0, returned: 0, prompt: 0 }
    }

    /// A connection is answered a write. `response_round` is the connection's own, and 0 at first.
    pub const fn note_response(&mut self, response_round: &mut u32) {
        if *response_round != self.round {
            *response_round = self.round;
            self.responded += 1;
        }
    }

    /// A connection asks for a write, so long after its last answer, which had taken `latency_us`. Where answers take
    /// long, processors are busy: then clients that do not think come back later, too.
    pub const fn note_write(&mut self, response_round: &mut u32, pause_us: i64, latency_us: i64) {
        let prompt = if pause_us <= PROMPT_US || pause_us <= latency_us { ALL } else { 0 };
        self.prompt += (prompt - self.prompt) >> WEIGHT_BITS;
        if *response_round == self.round {
            *response_round = 0;
            self.returned += 1;
        }
    }

    pub const fn next_round(&mut self) {
        self.round = if self.round == u32::MAX { 1 } else { self.round + 1 };
        (self.responded, self.returned) = (0, 0);
    }

    /// Three of four writes come promptly.
    pub const fn are_prompt(&self) -> bool {
        self.prompt > ALL / 4 * 3
    }

    /// Seven of eight have come back. The last ones may be doing something else.
    pub const fn have_returned(&self) -> bool {
        self.returned * 8 >= self.responded * 7
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many clients are answered, and come back after so long, some rounds long.
    fn after(rounds: usize, count: usize, pause_us: i64) -> (PromptClients, Vec<u32>) {
        let mut clients = PromptClients::new();
        let mut connections = vec![0; count];
        for _ in 0..rounds {
            for connection in &mut connections {
                clients.note_response(connection);
            }
            for connection in &mut connections {
                clients.note_write(connection, pause_us, 0);
            }
            clients.next_round();
        }
        (clients, connections)
    }

    #[test]
    fn batch_is_whole_when_nearly_all_have_come_back() {
        let (mut clients, mut connections) = after(20, 16, 100);
        assert!(clients.are_prompt() && clients.have_returned());
        for connection in &mut connections {
            clients.note_response(connection);
            clients.note_response(connection); // two writes under way count once
        }
        for (came, connection) in connections.iter_mut().enumerate() {
            assert_eq!(clients.have_returned(), came >= 14, "{came}");
            clients.note_write(connection, 100, 0);
        }
    }

    #[test]
    fn others_do_not_stand_for_those_who_were_answered() {
        let (mut clients, mut connections) = after(20, 2, 100);
        clients.note_response(&mut connections[0]);
        clients.note_write(&mut connections[1], 100, 0);
        assert!(!clients.have_returned());
        clients.next_round();
        clients.note_write(&mut connections[0], 100, 0); // too late to count
        assert_eq!(clients.returned, 0);
    }

    #[test]
    fn clients_that_think_are_not_prompt() {
        assert!(!after(0, 1, 0).0.are_prompt());
        assert!(!after(200, 4, PROMPT_US + 1).0.are_prompt());
        let (mut clients, mut connections) = after(200, 4, PROMPT_US);
        assert!(clients.are_prompt());
        for _ in 0..40 {
            clients.note_write(&mut connections[0], PROMPT_US + 1, 0);
        }
        assert!(!clients.are_prompt());
        for _ in 0..200 {
            clients.note_write(&mut connections[0], 2 * PROMPT_US, 2 * PROMPT_US);
        }
        assert!(clients.are_prompt());
    }
}
