//! One session during a run: starts its workload's operations, and matches responses to requests.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use crate::channel::Channel;
use crate::measurements::Recorder;
use crate::outbox::{Outbox, Step};
use crate::plan::{Kind, Plan};
use crate::wire::{self, Op, Reply};
use crate::workload::{self, Workload};

/// Maximum number of scheduled operations that wait to be sent, over all connections.
const BACKLOG_MAX: usize = 1_000_000;
/// A session stops starting operations once this many bytes are waiting to be written to its socket.
const UNSENT_BYTES_MAX: usize = 256 << 10;
/// Maximum number of deletes in flight per session during cleanup. This is enough to fill a server's write batch
/// without triggering throttling.
const CLEANUP_DEPTH: usize = 500;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// Deleting the znodes that the workload created.
    CleaningUp,
    Closing,
    Closed,
}

pub struct Session {
    /// `None` after the connection is closed or lost.
    channel: Option<Channel>,
    /// The start of a frame that has not fully arrived.
    incoming: Vec<u8>,
    state: State,
}

struct State {
    /// The index of this connection among the connections of all threads.
    number: usize,
    phase: Phase,
    workload: Box<dyn Workload>,
    outbox: Outbox,
    /// The scheduled times of the open-loop operations that have not been started.
    backlog: VecDeque<Instant>,
    /// The send times of unanswered pings. Pings are tracked separately, because a server may answer them ahead of
    /// earlier requests.
    pings: VecDeque<Instant>,
    last_received: Instant,
    measures_pings: bool,
}

impl Session {
    pub fn new(plan: &Plan, number: usize, channel: Channel, now: Instant) -> Self {
        let mut outbox = Outbox::new(now);
        let state = State {
            number,
            phase: Phase::Running,
            workload: workload::build(plan, number, &mut outbox),
            outbox,
            backlog: VecDeque::new(),
            pings: VecDeque::new(),
            last_received: now,
            measures_pings: plan.kind == Kind::Idle,
        };
        Self { channel: Some(channel), incoming: Vec::new(), state }
    }

    pub fn is_open(&self) -> bool {
        self.channel.is_some()
    }

    /// Returns whether any operation or background request is waiting or in flight.
    pub fn is_busy(&self) -> bool {
        self.is_open() && !(self.state.outbox.pending.is_empty() && self.state.backlog.is_empty())
    }

    /// Adds an open-loop operation to the backlog, or counts it as dropped.
    pub fn schedule(&mut self, plan: &Plan, scheduled: Instant, recorder: &mut Recorder) {
        if self.is_open() && self.state.backlog.len() < BACKLOG_MAX.div_ceil(plan.connections) {
            self.state.backlog.push_back(scheduled);
        } else {
            recorder.dropped(scheduled);
        }
    }

    /// Starts operations until `plan.depth` are in flight, and writes the queued requests to the socket.
    pub fn send(&mut self, plan: &Plan, recorder: &mut Recorder) {
        while let Some(channel) = &mut self.channel {
            let state = &mut self.state;
            state.outbox.now = Instant::now();
            match state.phase {
                Phase::Running => state.start_operations(plan, recorder),
                Phase::CleaningUp => state.clean_up(plan),
                Phase::Closing | Phase::Closed => (),
            }
            let was_full = state.outbox.bytes.len() >= UNSENT_BYTES_MAX;
            if let Err(error) = channel.send(&mut state.outbox.bytes) {
                self.disconnect(&error, recorder);
            } else if !(was_full && state.outbox.bytes.is_empty()) {
                return;
            }
        }
    }

    /// Reads and handles all available responses. `buffer` is temporary space.
    pub fn receive(&mut self, buffer: &mut [u8], recorder: &mut Recorder) {
        let Self { channel: Some(channel), incoming, state } = self else {
            return;
        };
        let outcome = channel.receive(buffer, |bytes| {
            // If no partial frame is buffered, handle the frames directly from `bytes` to avoid a copy. Buffer only
            // an incomplete last frame.
            if incoming.is_empty() {
                let taken = state.handle_frames(bytes, recorder)?;
                incoming.extend_from_slice(&bytes[taken..]);
            } else {
                incoming.extend_from_slice(bytes);
                let taken = state.handle_frames(incoming, recorder)?;
                incoming.drain(..taken);
            }
            Ok(())
        });
        match outcome {
            Err(error) => self.disconnect(&error, recorder),
            Ok(()) if state.phase == Phase::Closed => self.channel = None,
            Ok(()) => (),
        }
    }

    /// Queues a ping. Call `send` afterward.
    pub fn ping(&mut self, now: Instant, recorder: &mut Recorder) {
        let state = &mut self.state;
        if self.channel.is_some() && state.phase == Phase::Running {
            wire::put_request(&mut state.outbox.bytes, wire::XID_PING, Op::Ping.code(), |_| ());
            state.pings.push_back(now);
            if state.measures_pings {
                recorder.offered(now, now);
            }
        }
    }

    /// Disconnects if the session has waited longer than `timeout` for a response without receiving any data.
    pub fn check_timeout(&mut self, timeout: Duration, now: Instant, recorder: &mut Recorder) {
        let State { outbox, pings, last_received, .. } = &self.state;
        let oldest = outbox.pending.front().map(|request| &request.sent).or(pings.front());
        if oldest.is_some_and(|sent| now - *sent.max(last_received) > timeout) {
            let reason = format!("no response for {} s", timeout.as_secs_f64());
            self.disconnect(&io::Error::other(reason), recorder);
        }
    }

    /// Counts the remaining operations as unfinished, and starts to clean up and close. Call `send` afterward.
    pub fn finish(&mut self, recorder: &mut Recorder) {
        self.state.abandon_operations(recorder);
        self.state.phase = Phase::CleaningUp;
    }

    fn disconnect(&mut self, error: &io::Error, recorder: &mut Recorder) {
        let state = &mut self.state;
        // A server may close the socket instead of responding to closeSession. Do not count that as a lost
        // connection.
        let is_expected = state.phase == Phase::Closed
            || (state.phase == Phase::Closing && state.outbox.pending.len() == 1);
        if self.channel.take().is_some() && !is_expected {
            recorder.measurements.lost_connections.push((state.number, error.to_string()));
            state.abandon_operations(recorder);
        }
    }
}

impl State {
    fn start_operations(&mut self, plan: &Plan, recorder: &mut Recorder) {
        let now = self.outbox.now;
        while self.outbox.operations_in_flight() < plan.depth
            && self.outbox.bytes.len() < UNSENT_BYTES_MAX
            && self.workload.can_start()
        {
            let scheduled = match self.backlog.pop_front() {
                Some(scheduled) => scheduled,
                None if plan.rate.is_none() && now < recorder.until => {
                    recorder.offered(now, now);
                    now
                }
                None => return,
            };
            self.workload.start(&mut self.outbox, scheduled);
        }
    }

    fn clean_up(&mut self, plan: &Plan) {
        while self.outbox.pending.len() < CLEANUP_DEPTH {
            if plan.keep || !self.workload.delete_next(&mut self.outbox) {
                self.outbox.request(Step::Close, None, Op::Close);
                self.phase = Phase::Closing;
                return;
            }
        }
    }

    fn abandon_operations(&mut self, recorder: &mut Recorder) {
        let now = Instant::now();
        for scheduled in self.outbox.abandon_operations().chain(self.backlog.drain(..)) {
            recorder.unfinished(scheduled, now);
        }
    }

    /// Handles the complete frames at the start of `bytes`, and returns their total length.
    fn handle_frames(&mut self, bytes: &[u8], recorder: &mut Recorder) -> io::Result<usize> {
        // Read the clock once, because these responses arrived together.
        let now = Instant::now();
        (self.last_received, self.outbox.now) = (now, now);
        let mut rest = bytes;
        while let Some(reply) = Reply::take(&mut rest)? {
            match reply.xid {
                wire::XID_EVENT if self.phase == Phase::Running => {
                    self.workload.on_watch_event(&mut self.outbox);
                }
                wire::XID_EVENT => (),
                wire::XID_PING => {
                    let sent = self.pings.pop_front().ok_or_else(wire::malformed)?;
                    if self.measures_pings {
                        recorder.response(Step::Ping, sent, now, reply.error);
                        recorder.succeeded(sent, now);
                    }
                }
                _ => self.handle_response(reply, now, recorder)?,
            }
        }
        Ok(bytes.len() - rest.len())
    }

    fn handle_response(
        &mut self,
        mut reply: Reply<'_>,
        now: Instant,
        recorder: &mut Recorder,
    ) -> io::Result<()> {
        let request = self.outbox.complete(reply.xid)?;
        if request.step == Step::Close {
            self.phase = Phase::Closed;
        }
        if self.phase != Phase::Running {
            return Ok(());
        }
        if request.is_multi {
            reply.decode_multi()?;
        }
        recorder.response(request.step, request.sent, now, reply.error);
        let in_flight = self.outbox.operations_in_flight();
        self.workload.on_response(&mut self.outbox, &request, &reply)?;
        let is_continued = self.outbox.operations_in_flight() > in_flight;
        if let Some(scheduled) = request.operation
            && reply.error == 0
            && !is_continued
        {
            recorder.succeeded(scheduled, now);
        }
        Ok(())
    }
}
