//! A connection's beginning, its bytes, its end.

use super::admission::Obstacle;
use super::connections::{Pause, State};
use super::limits::{HANDSHAKE_US_MAX, STOPPED_CHECKED_MAX};
use super::splitter::{BadLength, Frame, LENGTH_BYTES};
use super::{Action, Cow, Front};
use crate::auth::AuthId;
use crate::ops;

/// The length field of a ping, which consists of an xid and an opcode.
const PING_LENGTH: [u8; 4] = 8_i32.to_be_bytes();

impl Front {
    /// A client connected; returns the connection's id.
    pub fn connect(&mut self, address: &str, now_us: i64) -> u64 {
        let mut ids = vec![AuthId { scheme: "ip".into(), id: address.into() }];
        if self.config.skip_acl {
            ids.push(super::auth_sets::super_id());
        }
        let auth = self.auth_sets.acquire(ids);
        let touched_us = self.clock.now_us();
        let connection = self.connections.insert(address, auth, touched_us);
        connection.metrics.established_us = now_us;
        let id = connection.id;
        let address = self.hash_address(address);
        self.budget.ledger.open(id, address);
        self.watches.ledger.open(id, address);
        self.handshakes.push_back((touched_us + HANDSHAKE_US_MAX, id));
        self.metrics.connections_accepted += 1;
        id
    }

    /// Takes one socket read. What can be answered is in `take_output` of this connection
    /// afterwards.
    ///
    /// Input that is kept back because its answers are many, or took long, goes on with the next call,
    /// which may bring no bytes; the driver is told to stop reading, once for every call that keeps
    /// some back. What is kept back because too much is outstanding goes on when the log has answered.
    pub fn feed(&mut self, id: u64, data: &[u8], now_us: i64) {
        self.feed_shared(id, data, now_us, 1);
    }

    /// Like `feed`, but divides one turn of work among `sharers` such calls.
    pub fn feed_shared(&mut self, id: u64, data: &[u8], now_us: i64, sharers: usize) {
        self.observe(now_us);
        self.begin_shared_turn(sharers.max(1));
        // A feed without bytes counts too: it comes when the client has taken answers.
        self.touch(id);
        self.enforce_lease(id);
        let must_wait = self.is_amid_request();
        let Some(mut connection) = self.connections.get_mut(id) else { return };
        self.metrics.bytes_received += data.len() as u64;
        if connection.state == State::Closed {
            return;
        }
        if must_wait {
            if self.answer_ping(id, data, now_us) {
                return;
            }
            return self.feed_later(id, data);
        }
        // What is written now is fetched with this call: it need not be listed as dirty.
        let was_dirty = core::mem::replace(&mut connection.dirty, true);
        if connection.pause != Pause::Not {
            self.resume(id, now_us);
            let Some(again) = self.connections.get_mut(id) else { return };
            connection = again;
        }
        if connection.held.is_empty() {
            self.consume(id, Cow::Borrowed(data), now_us);
        } else {
            connection.hold(data);
            self.consume_held(id, now_us);
        }
        let Some(connection) = self.connections.set_dirty(id, was_dirty) else { return };
        if connection.stopped {
            self.read_again(id);
        } else {
            self.stop_when_full(id);
        }
        self.resume_memory_waiters();
    }

    /// Responds to a lone ping while a write is in progress, because a ping reads no state. Returns whether it did.
    fn answer_ping(&mut self, id: u64, data: &[u8], now_us: i64) -> bool {
        let Some(frame) = data.strip_prefix(&PING_LENGTH) else { return false };
        let is_next = frame.get(4..) == Some(&ops::PING.to_be_bytes())
            && self.connections.get(id).is_some_and(|c| {
                c.state == State::Open && !c.stopped && c.queue.is_empty() && c.held.is_empty()
            });
        if is_next {
            self.on_frame(id, frame, now_us);
        }
        is_next
    }

    /// Keeps input back until the request is finished that is being applied.
    fn feed_later(&mut self, id: u64, data: &[u8]) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.hold(data);
        connection.is_blocked = !connection.held.is_empty();
        if !connection.stopped {
            self.stop(id);
        }
        self.postpone(id);
        self.settle();
    }

    /// Goes on with what was kept back.
    pub(super) fn consume_held(&mut self, id: u64, now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.held.is_empty() || connection.held.len() < connection.receiving_bytes {
            connection.is_blocked = false;
            return;
        }
        connection.receiving_bytes = 0;
        let held = core::mem::take(&mut connection.held);
        self.consume(id, Cow::Owned(held), now_us);
    }

    /// Handles the frames in `input` until one is incomplete or has to wait, and keeps the rest in `held`.
    fn consume(&mut self, id: u64, input: Cow<'_, [u8]>, now_us: i64) {
        let mut rest = &*input;
        let (obstacle, receiving_bytes) = loop {
            let connection = self.connections.get(id).filter(|c| takes_input(c.state));
            let Some(connection) = connection else {
                rest = &[];
                break (None, 0);
            };
            let max = if connection.speaks_clickhouse {
                self.config.clickhouse_frame_bytes_max()
            } else {
                self.config.frame_bytes_max
            };
            let frame = match Frame::peek(rest, max) {
                Ok(Some(frame)) => frame,
                Ok(None) => break (None, 0),
                Err(BadLength(length)) => {
                    self.metrics.large_requests_refused += 1;
                    let reason = format!("a frame of {length} bytes; 0 to {max} are allowed");
                    self.end(id, Action::Close, reason);
                    continue;
                }
            };
            if let Some(obstacle) = self.obstacle(connection, &frame) {
                // A received frame stays in transfer while it waits. Otherwise ever more would be let in behind it.
                let bytes = if frame.is_complete() { LENGTH_BYTES + frame.length } else { 0 };
                break (Some(obstacle), bytes);
            }
            if !frame.is_complete() {
                // A connection without a session cannot reserve memory by declaring a length.
                let has_session = connection.state != State::Handshake;
                break (None, if has_session { LENGTH_BYTES + frame.length } else { 0 });
            }
            rest = &rest[LENGTH_BYTES + frame.length..];
            self.on_frame(id, frame.payload, now_us);
            self.settle();
        };
        let Some(connection) = self.connections.get(id) else { return };
        let is_paused = connection.pause != Pause::Not;
        let was_waiting = connection.held.capacity() > 0
            || connection.is_blocked
            || connection.receiving_bytes > 0;
        // Usually there is nothing to record, and `get_mut` would cost another measurement.
        if (was_waiting || !rest.is_empty())
            && let Some(connection) = self.connections.get_mut(id)
        {
            connection.held =
                if rest.len() == input.len() { input.into_owned() } else { rest.to_vec() };
            (connection.is_blocked, connection.receiving_bytes) =
                (obstacle.is_some(), receiving_bytes);
        }
        match obstacle {
            Some(Obstacle::Feed) if !is_paused => self.pause(id, Pause::Input),
            Some(Obstacle::Memory) => self.wait_for_memory(id),
            _ => {}
        }
        self.settle();
    }

    fn on_frame(&mut self, id: u64, frame: &[u8], now_us: i64) {
        self.metrics.received += 1;
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.metrics.received += 1;
        connection.asked_bytes = frame.len();
        if connection.state == State::Handshake {
            self.on_connect_request(id, frame, now_us);
            self.check_lease(id);
        } else {
            self.on_request(id, frame, now_us);
        }
    }

    /// The socket is gone. Watches go with it; the session stays until its deadline.
    pub fn disconnect(&mut self, id: u64) {
        self.cancel_suspended(id);
        self.release(id);
        let Some(connection) = self.connections.remove(id) else { return };
        self.watches.disconnect(id);
        self.logins.abandon(id);
        self.clock.disconnect(connection.session, id);
        self.lease.cancel_check(&connection);
        if connection.lease.unreported {
            self.report_unattached(connection.session, connection.lease.active_us);
        }
        self.auth_sets.release(connection.auth);
        self.outstanding -= connection.outstanding();
        if self.stopped.len() <= STOPPED_CHECKED_MAX {
            self.read_stopped_again();
        } else {
            self.resume_memory_waiters();
        }
    }
}

const fn takes_input(state: State) -> bool {
    !matches!(state, State::Draining | State::Leaving | State::Closed)
}
