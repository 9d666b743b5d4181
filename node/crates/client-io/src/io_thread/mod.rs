//! The poll loop of an I/O thread, which owns its sockets for their whole lifetime and makes all system calls on them.
//!
//! ```text
//! wait for events ─► accept ─► read sockets ─► use the engine ─► handle mail ─► write to sockets
//!        ▲                                                                        │
//!        └────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! The engine lock is never held during a system call. Output for this thread's clients arrives as `Mail` messages
//! in a single queue, even if another thread triggered it. The queue preserves the order in which the engine
//! produced the output.
//!
//! `input.rs` handles reading. `output.rs` handles writing, closing and timeouts.

mod input;
mod output;
mod round;

use std::collections::HashMap;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::{Events, Poll};
use raftkeeper_engine::front::SocketReport;

use self::round::Round;
use crate::accept::Acceptor;
use crate::connection::{Connection, Stage};
use crate::handshake_slots::HandshakeSlots;
use crate::limits::{
    BATCH_TURNS_MAX, BUDGET_BYTES_PER_HANDSHAKE, ENCRYPTED_BYTES_MAX, ENGINE_BYTES_MAX,
    ENGINE_STEPS_MAX, EVENTS_MAX, HANDSHAKES_MAX, INPUT_BYTES, READ_BYTES_MAX,
};
use crate::routed::{Mail, Reason, Request, RoutedEngine};
use crate::server::Common;
use crate::shared_engine::{IoKey, SharedEngine};

/// The poll token of the thread's waker. Higher tokens are assigned to the listening ports first, and then to
/// client sockets.
pub const WAKER_TOKEN: usize = 0;
pub const FIRST_PORT: usize = 1;
const FIRST_SOCKET: usize = 1 << 20;

/// The state of one I/O thread.
pub struct IoThread {
    pub common: Arc<Common>,
    pub engine: Arc<SharedEngine<RoutedEngine>>,
    pub key: IoKey,
    pub poll: Poll,
    pub acceptor: Acceptor,
    events: Events,
    now_us: i64,
    /// When the last poll returned. Used as the approximate arrival time of the requests read after that poll.
    polled_us: i64,
    sockets: Vec<Option<Box<Connection>>>,
    free: Vec<u32>,
    by_ticket: HashMap<u64, u32>,
    handshakes: HandshakeSlots,
    /// Maximum bytes per socket read. The engine may have to buffer this much for every connection.
    read_bytes: usize,
    /// Sockets with unread data.
    readable: Vec<u32>,
    /// Sockets with unsent output.
    dirty: Vec<u32>,
    /// Sockets that have a deadline.
    watched: Vec<u32>,
    sweep_at_us: i64,
    /// Requests for the engine, to run in this iteration of the poll loop or the next.
    requests: Vec<Request>,
    /// Socket memory usage reports that have not yet been passed to the engine. Reports are passed ahead of
    /// requests, so that admission control sees the current usage.
    reports: Vec<(u64, SocketReport)>,
    /// Whether to retry the connections that are waiting for memory. Set when a socket report may have freed
    /// part of the client memory budget.
    needs_resume: bool,
    mail: Vec<Mail>,
    /// Output buffers that are fully sent and can be returned to the engine for reuse.
    spent: Vec<Vec<u8>>,
    /// The bytes read in this iteration of the poll loop. Requests refer to ranges of this buffer.
    input: Box<[u8]>,
    encrypted: Box<[u8]>,
    /// How many poll loop iterations this thread has waited for more writes to join the batch before waking the
    /// event loop.
    batch_turns: u32,
    commands: u32,
    /// Whether this thread reads client input. False once the node is shutting down.
    reads_clients: bool,
    has_quit: bool,
}

impl IoThread {
    pub fn new(
        common: Arc<Common>,
        engine: Arc<SharedEngine<RoutedEngine>>,
        mut key: IoKey,
        poll: Poll,
        acceptor: Acceptor,
    ) -> Self {
        let mut mail = Vec::new();
        let budget = engine.enter(&mut key, &mut mail, |routed, _| routed.front.memory_bytes_max());
        let slots = (budget / BUDGET_BYTES_PER_HANDSHAKE).min(HANDSHAKES_MAX) / common.open.len();
        Self {
            common,
            engine,
            key,
            poll,
            acceptor,
            events: Events::with_capacity(EVENTS_MAX),
            now_us: 0,
            polled_us: 0,
            sockets: Vec::new(),
            free: Vec::new(),
            by_ticket: HashMap::new(),
            handshakes: HandshakeSlots::new(slots),
            read_bytes: READ_BYTES_MAX,
            readable: Vec::new(),
            dirty: Vec::new(),
            watched: Vec::new(),
            sweep_at_us: 0,
            requests: Vec::new(),
            reports: Vec::new(),
            needs_resume: false,
            mail,
            spent: Vec::new(),
            input: vec![0; INPUT_BYTES].into(),
            encrypted: vec![0; ENCRYPTED_BYTES_MAX].into(),
            batch_turns: 0,
            commands: 0,
            reads_clients: true,
            has_quit: false,
        }
    }

    /// Runs until the thread receives `Quit`.
    pub fn run(mut self) {
        while !self.has_quit {
            self.turn();
        }
    }

    /// Runs one iteration of the poll loop.
    pub fn turn(&mut self) {
        self.wait_for_events();
        self.accept();
        self.read_sockets();
        let mut requests = mem::take(&mut self.requests);
        let mut round = Round::default();
        loop {
            self.use_engine(&mut requests, &mut round);
            round.defer_continuations(&mut requests, &mut self.requests);
            self.handle_mail();
            self.write_to_sockets();
            if requests.is_empty() {
                break;
            }
        }
        self.sweep();
        self.start_handshake();
    }

    fn wait_for_events(&mut self) {
        let has_work = !self.readable.is_empty()
            || !self.requests.is_empty()
            || !self.reports.is_empty()
            || self.needs_resume
            || self.acceptor.is_ready()
            || self.handshakes.can_grant(self.now_us);
        if self.engine.needs_loop_wakeup() {
            // New writes are waiting for the event loop. Poll for more input a few times before waking it, so that
            // writes arriving now join the same batch.
            self.poll_events(Some(Duration::ZERO));
            self.batch_turns += 1;
            let is_quiet = self.events.is_empty() && !has_work;
            if is_quiet || self.batch_turns > BATCH_TURNS_MAX {
                self.batch_turns = 0;
                self.engine.wake_loop();
            }
            if !is_quiet {
                return;
            }
        }
        let timeout = if has_work { Some(Duration::ZERO) } else { self.time_to_wait() };
        self.poll_events(timeout);
    }

    fn time_to_wait(&self) -> Option<Duration> {
        let accept =
            self.acceptor.paused_until().map(|at| at.saturating_duration_since(Instant::now()));
        let until_sweep_us = (self.sweep_at_us - self.common.now_us()).max(0).cast_unsigned();
        let sweep = (!self.watched.is_empty()).then(|| Duration::from_micros(until_sweep_us));
        accept.into_iter().chain(sweep).min()
    }

    fn poll_events(&mut self, timeout: Option<Duration>) {
        if self.poll.poll(&mut self.events, timeout).is_err() {
            // The poll was interrupted by a signal, so there are no events.
            self.events.clear();
        }
        self.now_us = self.common.now_us();
        self.polled_us = self.now_us;
        for event in &self.events {
            let Some(socket) = event.token().0.checked_sub(FIRST_SOCKET) else {
                self.acceptor.wake(event.token().0.wrapping_sub(FIRST_PORT));
                continue;
            };
            let Some(Some(connection)) = self.sockets.get_mut(socket) else { continue };
            connection.is_polled = true;
            if event.is_readable() || event.is_read_closed() || event.is_error() {
                connection.is_readable = true;
                connection.has_new_input = true;
                connection.has_eof |= event.is_read_closed() || event.is_error();
                if connection.wants_input() && !connection.is_listed {
                    connection.is_listed = true;
                    self.readable.push(socket as u32);
                }
            }
            if event.is_writable() && connection.unsent() > 0 && !connection.is_dirty {
                connection.is_dirty = true;
                self.dirty.push(socket as u32);
            }
        }
    }

    fn accept(&mut self) {
        if !self.acceptor.is_ready() && self.acceptor.paused_until().is_none() {
            return;
        }
        let mut acceptor = mem::take(&mut self.acceptor);
        let common = Arc::clone(&self.common);
        acceptor.run(&common, |thread, mail| match mail {
            Mail::Accepted(accepted) if thread == self.key.thread() => self.adopt(accepted),
            mail => self.engine.send(thread, mail),
        });
        self.acceptor = acceptor;
    }

    /// Runs a bounded number of requests under the engine lock, and collects the messages addressed to this thread.
    fn use_engine(&mut self, requests: &mut Vec<Request>, round: &mut Round) {
        self.needs_resume |= !self.reports.is_empty();
        if requests.is_empty() && !self.needs_resume {
            return self.engine.take_mail(&self.key, &mut self.mail);
        }
        let polled_us = self.polled_us;
        let resumes = !round.is_over() && mem::take(&mut self.needs_resume);
        let Self { engine, key, mail, spent, input, now_us, common, read_bytes, reports, .. } =
            self;
        let thread = key.thread();
        let (done, has_emptied) = engine.enter(key, mail, |routed, mail| {
            routed.clock = Some(common.clock);
            *now_us = routed.observe_time().unwrap_or(*now_us);
            for buffer in spent.drain(..) {
                routed.front.recycle(buffer);
            }
            routed.front.begin_immediate_latency();
            let connected = routed.connected();
            let steps = routed.front.machine().steps();
            for (conn, report) in reports.drain(..) {
                routed.front.report_socket(conn, report, *now_us);
            }
            if resumes {
                routed.front.begin_turn();
                routed.front.resume_memory_waiters();
            }
            let (mut done, mut bytes) = (0, 0);
            routed.sharers = round.sharers(requests.len());
            for request in requests.iter() {
                bytes += routed.run(thread, request, input, *now_us, mail);
                done += 1;
                let steps = routed.front.machine().steps().wrapping_sub(steps);
                if bytes >= ENGINE_BYTES_MAX || steps >= ENGINE_STEPS_MAX {
                    break;
                }
            }
            round.steps += routed.front.machine().steps().wrapping_sub(steps);
            routed.front.set_immediate_latency(common.now_us() - polled_us);
            *read_bytes = routed.front.fair_share_bytes();
            (done, connected > 0 && routed.connected() == 0)
        });
        requests.drain(..done);
        if has_emptied {
            // The last client has disconnected. Wake the event loop, which waits for this during shutdown.
            (self.common.notice_wakeup)();
        }
    }

    fn handle_mail(&mut self) {
        let mut mail = mem::take(&mut self.mail);
        for message in mail.drain(..) {
            match message {
                Mail::Write { socket, conn, bytes, is_charged } => {
                    self.queue_response(socket, conn, bytes, is_charged);
                }
                Mail::Act { socket, conn, action, reason } => {
                    if self.is_at(socket, &Stage::Client(conn)) {
                        self.act(socket, conn, action, reason);
                    }
                }
                Mail::Connected { socket, conn } => self.begin_client(socket, conn),
                Mail::Reconnecting { socket, conn } => {
                    if self.is_at(socket, &Stage::Client(conn)) {
                        self.establish(socket);
                    }
                }
                Mail::NotServed { socket } => {
                    self.cancel_connecting(socket);
                    self.remove(socket, "this node is not serving clients".into());
                }
                Mail::Accepted(accepted) => self.adopt(accepted),
                Mail::Evict { ticket } => self.evict(ticket, output::LOST_CONNECTION_SLOT),
                Mail::CommandOutput { socket, serial, chunk } => {
                    let stage = Stage::Command { serial, is_chunk_requested: true };
                    if !self.is_at(socket, &stage) {
                        continue;
                    }
                    if chunk.is_empty() {
                        self.close(socket, Reason::default());
                    } else {
                        self.queue(socket, &stage, chunk);
                    }
                }
                Mail::All(broadcast) => self.handle_broadcast(broadcast),
            }
        }
        self.mail = mail;
    }

    fn is_at(&self, socket: u32, stage: &Stage) -> bool {
        let connection = self.sockets.get(socket as usize).and_then(Option::as_deref);
        connection.is_some_and(|connection| connection.stage == *stage)
    }
}
