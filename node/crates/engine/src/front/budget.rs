//! Bounds the memory that all connections together hold (`client.held_bytes_max`).
//!
//! **Charging.** Operations do not report what they allocate, because a new one could forget to. Instead
//! `Connections::get_mut` marks the connection, and `settle` measures the marked ones after every request, response
//! and watch event. The budget is therefore exceeded by one response at most.
//!
//! **Backpressure comes first** (`admission.rs`): large requests and responses wait while memory is short.
//!
//! **Then the largest consumer pays.** While the budget is exceeded, the largest connection of the address that holds
//! most is closed. Size alone would pick a client that is reading one large response before many that read nothing. So
//! bytes that wait for the client count once more for every 100 ms in which it has made no progress.
//!
//! | memory | limit | at the limit |
//! |---|---|---|
//! | watches | 1/2 | the largest consumers get no more, and are closed if others need the memory (`watches.rs`) |
//! | requests that wait for the log | 1/8 | only connections with little outstanding are read |
//! | unsent responses and partial requests | as much as is still free | large ones wait |
//! | all of these, blocked input, identities, TLS buffers | the budget | the largest consumer is closed |

use super::auth_sets::AuthSets;
use super::connections::{Connection, Pause, PendingRequest, State};
use super::ledger::Ledger;
use super::limits::{SMALL_BYTES, STALL_PERIOD_US, STALLED_PERIODS_MAX, STALLED_PERIODS_MIN};
use super::{Action, Front};

const EVICTED: &str =
    "client memory is exhausted and this is the largest consumer: client.held_bytes_max";
const EVICTED_FOR_WATCHES: &str =
    "watch memory is exhausted and this is the largest consumer: client.held_bytes_max";

/// Bytes held for one connection, or for all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Responses and events that the client has not received.
    pub responses: usize,
    /// The request that is being received, at its declared length, until it is accepted.
    pub partial: usize,
    /// Input and queued reads that are held back.
    pub blocked: usize,
    /// Queued requests that wait for the log or the driver.
    pub queued: usize,
    /// Identities and TLS state.
    pub overhead: usize,
    /// The part of `in_transfer` whose client makes no progress.
    pub stalled: usize,
}

impl Usage {
    /// Returns the bytes that are freed only if the client reads or sends.
    pub const fn in_transfer(&self) -> usize {
        self.responses + self.partial
    }

    const fn total(&self) -> usize {
        self.in_transfer() + self.blocked + self.queued + self.overhead
    }

    const fn replace(&mut self, before: &Self, after: &Self) {
        self.responses = self.responses + after.responses - before.responses;
        self.partial = self.partial + after.partial - before.partial;
        self.blocked = self.blocked + after.blocked - before.blocked;
        self.queued = self.queued + after.queued - before.queued;
        self.overhead = self.overhead + after.overhead - before.overhead;
        self.stalled = self.stalled + after.stalled - before.stalled;
    }
}

/// What an I/O thread reports about the socket of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketReport {
    /// Bytes passed to `charge_in_transit` that have reached the thread since its last report.
    pub arrived_bytes: usize,
    /// Bytes that are buffered for sending.
    pub unsent_bytes: usize,
    /// Bytes of TLS state and receive buffers.
    pub tls_bytes: usize,
    /// The client has received something since the last report.
    pub has_progressed: bool,
}

/// The budget's record of one connection.
#[derive(Debug, Default)]
pub struct Charge {
    usage: Usage,
    pub stalled_periods: usize,
    /// Periods since the transfer began or last freed memory.
    transfer_periods: usize,
    /// The length of the partial frame when its growth last counted as progress.
    received_bytes: usize,
    has_progressed: bool,
    /// Bytes of an event that is about to be written.
    reserved_bytes: usize,
    in_transit_bytes: usize,
    unsent_bytes: usize,
    tls_bytes: usize,
    /// The socket is being closed immediately, which frees everything.
    pub is_released: bool,
}

/// The usage of all connections.
#[derive(Debug, Default)]
pub struct Budget {
    pub usage: Usage,
    pub ledger: Ledger,
    /// The session clock at the last tick, in stall periods.
    period: i64,
}

impl Connection {
    /// Returns the bytes of responses and events that were produced and not sent, wherever they are.
    pub const fn unsent_bytes(&self) -> usize {
        self.out.len() + self.charge.in_transit_bytes + self.charge.unsent_bytes
    }

    /// Measures the connection. Every buffer that a client can make grow belongs here.
    fn usage(&self, auth_sets: &AuthSets) -> Usage {
        if self.charge.is_released {
            return Usage::default();
        }
        let input = self.held.capacity().max(self.receiving_bytes);
        let slots = if self.queue.is_empty() { 0 } else { self.queue.capacity() };
        let asked = if self.state == State::Asking { self.asked_bytes } else { 0 };
        let queued = slots * size_of::<PendingRequest>() + self.queued_bytes + asked;
        // Reads that wait for a client must not use up the share that every write needs.
        let parked = if self.pause == Pause::Answers || self.waits_for_memory { queued } else { 0 };
        Usage {
            stalled: 0,
            responses: self.unsent_bytes() + self.suspended.bytes() + self.charge.reserved_bytes,
            partial: self.receiving_bytes,
            blocked: input - self.receiving_bytes + parked,
            queued: queued - parked,
            overhead: auth_sets.bytes(self.auth) + self.charge.tls_bytes,
        }
    }
}

impl Front {
    /// Keeps output charged after `take_output` or `take_reply`, until `report_socket` reports that it has arrived.
    pub fn charge_in_transit(&mut self, id: u64, bytes: usize) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.charge.in_transit_bytes += bytes;
        }
    }

    /// Charges what an I/O thread holds for a connection. May close connections.
    ///
    /// Reports must arrive in order. Call `resume_memory_waiters` after the last one.
    pub fn report_socket(&mut self, id: u64, report: SocketReport, now_us: i64) {
        self.observe(now_us);
        self.begin_turn();
        let Some(Connection { charge, .. }) = self.connections.get_mut(id) else { return };
        charge.in_transit_bytes = charge.in_transit_bytes.saturating_sub(report.arrived_bytes);
        (charge.unsent_bytes, charge.tls_bytes) = (report.unsent_bytes, report.tls_bytes);
        charge.has_progressed |= report.has_progressed;
        self.settle();
    }

    /// Returns the size of the budget in bytes.
    pub const fn held_bytes_max(&self) -> usize {
        self.config.held_bytes_max
    }

    /// Returns the size of the largest response that can be served.
    pub const fn response_bytes_max(&self) -> usize {
        self.config.unsent_bytes_max
    }

    /// Returns the bytes of queued requests, and of writes that are not applied yet.
    pub(super) const fn requests_bytes(&self) -> usize {
        self.budget.usage.queued + self.batches.bytes() + self.unsettled.bytes
    }

    /// Returns the bytes that are not part of any connection's `Usage`.
    fn shared_bytes(&self) -> usize {
        let bytes = self.watches.bytes()
            + self.machine.history_bytes()
            + self.batches.bytes()
            + self.unsettled.bytes;
        // Each has its own limit, and evictions do not free it. An overshoot must not close every connection.
        bytes.min(self.config.held_bytes_max / 4 * 3)
    }

    /// Returns the bytes that are charged to the budget.
    pub(super) fn held_bytes(&self) -> usize {
        self.budget.usage.total() + self.shared_bytes()
    }

    pub(super) fn free_bytes(&self) -> usize {
        self.config.held_bytes_max.saturating_sub(self.held_bytes())
    }

    /// Charges every change since the last call, and closes the largest consumers while the budget is exceeded.
    pub(super) fn settle(&mut self) {
        while let Some(id) = self.watches.evicted.pop() {
            self.evict(id, EVICTED_FOR_WATCHES);
        }
        self.measure_changed();
        while self.held_bytes() > self.config.held_bytes_max
            && let Some(id) = self.budget.ledger.largest()
        {
            self.evict(id, EVICTED);
            self.measure_changed();
        }
    }

    fn measure_changed(&mut self) {
        while let Some(connection) = self.connections.next_changed() {
            let mut usage = connection.usage(&self.auth_sets);
            let charge = &mut connection.charge;
            let freed = charge.usage.in_transfer().saturating_sub(usage.in_transfer());
            let received = connection.held.len().min(usage.partial);
            if received.abs_diff(charge.received_bytes) >= SMALL_BYTES {
                (charge.received_bytes, charge.has_progressed) = (received, true);
            }
            let has_progressed = core::mem::take(&mut charge.has_progressed);
            if freed > 0 {
                charge.transfer_periods = 0;
            }
            if freed > 0 || has_progressed {
                charge.stalled_periods = 0;
            }
            // Every transfer moves at first, until the kernel's buffers are full. Later progress is real.
            let is_moving = has_progressed && charge.transfer_periods >= STALLED_PERIODS_MIN;
            if (freed > SMALL_BYTES || is_moving) && !charge.is_released {
                self.admission.progress_us = self.seen_us;
            }
            if charge.stalled_periods >= STALLED_PERIODS_MIN {
                usage.stalled = usage.in_transfer();
            }
            self.budget.usage.replace(&charge.usage, &usage);
            charge.usage = usage;
            let weight = usage.total() + usage.in_transfer() * charge.stalled_periods;
            self.budget.ledger.set(connection.id, weight);
        }
    }

    /// Frees memory for an event of `bytes` to each connection in `reached`, before any copy is made.
    pub(super) fn make_space_for_event(&mut self, bytes: usize) {
        if self.reached.len().saturating_mul(bytes) <= self.free_bytes() {
            return;
        }
        self.reserve_for_reached(bytes);
        self.settle();
        self.reserve_for_reached(0);
    }

    fn reserve_for_reached(&mut self, bytes: usize) {
        for &id in &self.reached {
            if let Some(connection) = self.connections.get_mut(id) {
                connection.charge.reserved_bytes = bytes;
            }
        }
    }

    /// Counts the time since the last tick against every connection whose client has something to read or to send.
    pub(super) fn age_transfers(&mut self) {
        let period = self.clock.now_us() / STALL_PERIOD_US;
        let elapsed = period.abs_diff(core::mem::replace(&mut self.budget.period, period)) as usize;
        self.measure_changed();
        if self.budget.usage.in_transfer() > 0 {
            let holders = self
                .connections
                .iter()
                .filter(|c| c.charge.usage.responses > 0 || c.held.len() < c.receiving_bytes);
            for id in holders.map(|connection| connection.id).collect::<Vec<_>>() {
                if let Some(Connection { charge, .. }) = self.connections.get_mut(id) {
                    charge.stalled_periods =
                        (charge.stalled_periods + elapsed).min(STALLED_PERIODS_MAX);
                    charge.transfer_periods += elapsed;
                }
            }
        }
        self.settle();
    }

    fn evict(&mut self, id: u64, reason: &'static str) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if core::mem::replace(&mut connection.charge.is_released, true) {
            return;
        }
        self.metrics.connections_shed += 1;
        if connection.state == State::Closed {
            // It was waiting for its client to read the remaining responses.
            connection.out = Vec::new();
            self.actions.push((id, Action::Abort, reason.into()));
        }
        self.end(id, Action::Abort, reason);
    }

    /// Removes the charge of a connection whose socket is gone.
    pub(super) fn release(&mut self, id: u64) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.charge.is_released = true;
        }
        self.measure_changed();
    }
}
