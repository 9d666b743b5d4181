//! Bounds the memory that all connections together hold (`client.held_bytes_max`).
//!
//! **The problem.** A client can make the node hold memory: it sends half a request, or does not read its answers. Each
//! connection has a bound, but sixteen thousand connections add up.
//!
//! - With a much smaller bound for each connection, honest requests would be refused: a znode may have a megabyte.
//! - If nobody were served while the memory is full, a few bad clients could shut out all others.
//! - If the connection were closed that holds most, that could be an honest client that reads a long znode.
//!
//! **The solution** is to look at progress. An honest client finishes its requests and takes its answers, even if
//! there are always more. So connections that hold memory stand in a queue, and one that gives some back goes to its
//! end. When the memory is full, the first in the queue is closed: it has given nothing back for longest.
//!
//! ```text
//! first                                                                  last
//! A: half a request, for a minute     C: a new request     B: has just taken an answer
//! ▲ closed next
//! ```
//!
//! Each kind of memory has a share of the bound:
//!
//! | memory | share | when the share is used up |
//! |---|---|---|
//! | watches | 1/2 | a further watch is refused |
//! | answers that clients have not taken | 1/4 | the first in the queue is closed, if the whole bound is used up too |
//! | input: unfinished requests, and requests behind such answers | 1/8 | the same, with a queue of its own |
//! | requests that wait for the log | 1/8 | requests are left in their sockets until the log has taken some |
//!
//! Source: the queue is the rule *least recently used* of caches, with progress in the place of use.

use std::collections::BTreeSet;

use super::connections::{Pause, State};
use super::limits::SHARE_OF_REQUESTS;
use super::{Action, Front};

/// What one connection holds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Holding {
    bytes: usize,
    /// Its number among the holders, while it holds something; a new one, behind all others, when it gives some back.
    since: u64,
}

/// What all connections hold of one kind, and the bound of that.
#[derive(Debug)]
pub struct Share {
    bytes: usize,
    bytes_max: usize,
    /// (since, connection) of all that hold something.
    holders: BTreeSet<(u64, u64)>,
    last_since: u64,
}

impl Share {
    pub const fn new(bytes_max: usize) -> Self {
        Self { bytes: 0, bytes_max, holders: BTreeSet::new(), last_since: 0 }
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// A connection holds this many bytes from now on.
    pub fn set(&mut self, conn: u64, holding: &mut Holding, bytes: usize) {
        let gives_back = bytes < holding.bytes;
        if gives_back {
            self.holders.remove(&(holding.since, conn));
        }
        if bytes > 0 && (gives_back || holding.bytes == 0) {
            self.last_since += 1;
            holding.since = self.last_since;
            self.holders.insert((holding.since, conn));
        }
        self.bytes = self.bytes - holding.bytes + bytes;
        holding.bytes = bytes;
    }

    /// The connection to close next, while all together exceed the share.
    pub fn to_shed(&self) -> Option<u64> {
        let first = self.holders.first().filter(|_| self.bytes > self.bytes_max);
        first.map(|&(_, conn)| conn)
    }
}

impl Front {
    /// Counts anew what a connection has sent and what is not answered yet. Requests that wait for the log count as
    /// requests. Everything that waits for the client itself counts as its input.
    pub(super) fn recount(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let queued = connection.queued_bytes;
        let waits_for_client = if connection.pause == Pause::Answers { queued } else { 0 };
        let input = connection.splitter.bytes() + connection.held.len() + waits_for_client;
        self.input.set(id, &mut connection.input, input);
        self.queued_bytes = self.queued_bytes + queued - waits_for_client - connection.queued;
        connection.queued = queued - waits_for_client;
    }

    /// Whether no further request is taken, from any client, until the log has done some.
    pub(super) fn requests_are_full(&self) -> bool {
        let share = self.config.held_bytes_max / SHARE_OF_REQUESTS;
        self.requests_bytes() >= share.max(2 * self.config.frame_bytes_max)
    }

    /// Bytes of reads that wait to be answered, and of writes that wait for the log.
    pub(super) const fn requests_bytes(&self) -> usize {
        self.queued_bytes + self.batches.bytes()
    }

    /// This many bytes written to a connection are still unsent. Closes connections when all have too many.
    pub fn unsent(&mut self, id: u64, bytes: usize) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        self.unsent.set(id, &mut connection.unsent, bytes);
        while let Some(id) = self.next_to_shed(&self.unsent) {
            self.shed(
                id,
                "of all unread answers its own have waited longest: client.held_bytes_max",
            );
        }
    }

    /// Closes connections while all together hold more input than their share.
    pub(super) fn shed_input(&mut self) {
        while let Some(id) = self.next_to_shed(&self.input) {
            self.shed(
                id,
                "of all unfinished requests its own is the oldest: client.held_bytes_max",
            );
        }
    }

    /// A share may be exceeded while the others leave room: when a long znode changes that everybody watches, honest
    /// clients have more unread answers for a moment than their share has room for.
    fn next_to_shed(&self, share: &Share) -> Option<u64> {
        let bytes = self.watches.bytes() + self.unsent.bytes() + self.input.bytes();
        let is_full = bytes + self.requests_bytes() > self.config.held_bytes_max;
        share.to_shed().filter(|_| is_full)
    }

    fn shed(&mut self, id: u64, reason: &'static str) {
        self.metrics.connections_shed += 1;
        if self.connections.get(id).is_some_and(|connection| connection.state == State::Closed) {
            // It was waiting to close until its client had taken everything.
            self.actions.push((id, Action::Abort, reason.into()));
        }
        self.end(id, Action::Abort, reason);
        self.release(id);
    }

    /// Counts nothing for this connection any more: it is closed, or will be at once.
    pub(super) fn release(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        self.input.set(id, &mut connection.input, 0);
        self.queued_bytes -= core::mem::take(&mut connection.queued);
        self.unsent.set(id, &mut connection.unsent, 0);
    }
}
