//! One client of a fleet. Its timing follows ZooKeeper's Java client:
//!
//! - It pings after a third of the session timeout, and drops a connection that is silent for two thirds.
//! - Before each attempt to reconnect, it waits a random time of up to a second. It tries the servers in its own random
//!   order, and waits another second after it has tried them all.
//! - An attempt may take the session timeout divided by the number of servers.
//! - With SASL, it logs in on each connection, and sends nothing else meanwhile.
//! - It considers its session expired after four thirds of the timeout without a response.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use raftkeeper_load::Channel;
use raftkeeper_load::wire::{self, CreateMode, Op, Reply};
use socket2::{Domain, Socket, Type};

use super::messages::{
    Credentials, XID_SET_WATCHES, decode_sasl, put_exists_watch, put_sasl, put_set_watches,
};
use super::{Context, FleetPlan, FleetStatus};

const BACKOFF_MS: u64 = 1000;
const BIND_ATTEMPTS: usize = 100;
/// The xid of the last request that a client sends after its handshake.
const XID_READY: i32 = 1;
const XID_OTHER: i32 = 2;
const NO_NODE: i32 = -101;
const NODE_EXISTS: i32 = -110;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Waiting before the next attempt to connect.
    Waiting,
    /// Waiting for the TCP connection.
    Connecting,
    /// Waiting for the response to the handshake.
    Handshake,
    /// Waiting for the DIGEST-MD5 challenge.
    Challenge,
    /// Waiting for the server to accept the response to its challenge.
    Proof,
    /// Waiting for the ephemeral znode and the watches to be created or restored.
    Preparing,
    Connected,
    Expired,
}

pub struct Client {
    index: usize,
    state: State,
    socket: Option<Channel>,
    /// The start of a frame that has not fully arrived.
    incoming: Vec<u8>,
    /// The indexes of the servers in the order in which this client tries them, starting with the current one.
    servers: Vec<usize>,
    /// The number of attempts since the last established connection.
    attempts: usize,
    credentials: Credentials,
    last_zxid: i64,
    last_received: Instant,
    /// When the established connection was lost. `None` while the client is connected or opening its session.
    lost_at: Option<Instant>,
    deadline: Instant,
}

impl Client {
    /// Creates a client that connects at its first timer.
    pub fn new(index: usize, context: &mut Context) -> Self {
        let mut servers: Vec<_> = (0..context.plan.servers.len()).collect();
        servers.sort_by_cached_key(|&server| {
            (server != context.plan.first_server, context.random.next_u64())
        });
        let now = Instant::now();
        context.timers.insert((now, index));
        Self {
            index,
            state: State::Waiting,
            socket: None,
            incoming: Vec::new(),
            servers,
            attempts: 0,
            credentials: Credentials::default(),
            last_zxid: 0,
            last_received: now,
            lost_at: None,
            deadline: now,
        }
    }

    /// Connects, pings or times out, depending on the state.
    pub fn on_timer(&mut self, context: &mut Context, status: &mut FleetStatus) -> io::Result<()> {
        let (timeout, silence) = (context.plan.session_timeout, self.last_received.elapsed());
        let outcome = match self.state {
            State::Waiting if self.lost_at.is_some() && silence > timeout * 4 / 3 => {
                self.expire(context, status);
                Ok(())
            }
            State::Waiting => {
                // Creating a socket fails if the load generator runs out of file descriptors. That is not a server
                // failure, so return the error instead of retrying.
                let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
                self.connect(socket, context)
            }
            State::Preparing | State::Connected if silence < timeout * 2 / 3 => {
                self.set_timer(timeout / 3, context);
                let mut ping = Vec::new();
                put(&mut ping, wire::XID_PING, Op::Ping);
                self.send(ping)
            }
            _ => Err(ErrorKind::TimedOut.into()),
        };
        if outcome.is_err() {
            self.disconnect(context, status);
        }
        Ok(())
    }

    /// Handles an event on the socket. Fails if the server rejected a request.
    pub fn on_socket(&mut self, context: &mut Context, status: &mut FleetStatus) -> io::Result<()> {
        let mut outcome = self.receive(&mut context.buffer);
        if self.state == State::Connecting && outcome.is_ok() {
            outcome = self.send_handshake(&context.plan);
        }
        // A server closes the connection right after it reports that a session has expired. Handle the received
        // frames even if the read failed, so that the expiry is not missed.
        let incoming = std::mem::take(&mut self.incoming);
        let mut rest = &incoming[..];
        if self.state == State::Handshake
            && let Some(frame) = wire::take_frame(&mut rest)?
        {
            let Some(credentials) = Credentials::decode(frame)? else {
                self.expire(context, status);
                return Ok(());
            };
            (self.credentials, self.last_received) = (credentials, Instant::now());
            outcome = outcome.and_then(|()| {
                if context.prover.is_some() {
                    self.send_token(State::Challenge, b"", context)
                } else {
                    self.prepare(context)
                }
            });
        }
        if matches!(self.state, State::Challenge | State::Proof)
            && let Some(prover) = &mut context.prover
            && let Some(frame) = wire::take_frame(&mut rest)?
        {
            let token = decode_sasl(frame)?;
            self.last_received = Instant::now();
            outcome = if self.state == State::Challenge {
                let proof = prover.respond(token)?;
                outcome.and_then(|()| self.send_token(State::Proof, &proof, context))
            } else {
                outcome.and_then(|()| self.prepare(context))
            };
        }
        while matches!(self.state, State::Preparing | State::Connected)
            && let Some(reply) = Reply::take(&mut rest)?
        {
            self.on_reply(&reply, status)?;
        }
        self.incoming = rest.to_vec();
        if outcome.is_err() {
            self.disconnect(context, status);
        }
        Ok(())
    }

    fn connect(&mut self, socket: Socket, context: &mut Context) -> io::Result<()> {
        let FleetPlan { session_timeout, ref servers, .. } = context.plan;
        let server = servers[self.servers[0]];
        // When resuming a session, divide the session timeout among the servers, so that each can be tried. When
        // creating a session, wait for the full timeout, because giving up early could leave an unused session on
        // the server.
        let shares = if self.credentials.session == 0 { 1 } else { servers.len() as u32 };
        self.state = State::Connecting;
        self.set_timer(session_timeout / shares, context);
        socket.set_nonblocking(true)?;
        // Make closing the socket send a TCP reset. This avoids TIME_WAIT, so the local port can be reused
        // immediately.
        socket.set_linger(Some(Duration::ZERO))?;
        // Another program may be using a source port, so try successive ports until one can be bound.
        (0..BIND_ATTEMPTS)
            .find(|_| socket.bind(&context.next_source().into()).is_ok())
            .ok_or(ErrorKind::AddrInUse)?;
        // Ignore the result. The socket is non-blocking, so the poller reports later whether the connection
        // succeeded.
        let _ = socket.connect(&server.into());
        let host = server.ip().to_string();
        let tls = context.tls.as_ref().map(|tls| (tls, host.as_str()));
        let channel = Channel::new(socket.into(), tls, session_timeout)?;
        context.poller.register(channel.make_nonblocking()?, self.index)?;
        self.socket = Some(channel);
        Ok(())
    }

    fn send_handshake(&mut self, plan: &FleetPlan) -> io::Result<()> {
        let mut request = Vec::new();
        self.credentials.put_handshake(&mut request, self.last_zxid, plan.session_timeout);
        self.state = State::Handshake;
        self.send(request)
    }

    /// Sends a SASL token, and waits for the response in the state `next`.
    fn send_token(&mut self, next: State, token: &[u8], context: &mut Context) -> io::Result<()> {
        self.state = next;
        self.set_timer(context.plan.session_timeout * 2 / 3, context);
        let mut request = Vec::new();
        put_sasl(&mut request, XID_OTHER, token);
        self.send(request)
    }

    /// Creates the ephemeral znode and the watches of a new session, or restores the watches of a resumed one.
    fn prepare(&mut self, context: &mut Context) -> io::Result<()> {
        self.state = State::Preparing;
        self.set_timer(context.plan.session_timeout / 3, context);
        let FleetPlan { parent, watches, .. } = &context.plan;
        let paths: Vec<_> =
            (0..*watches).map(|number| format!("{parent}/missing-{number}")).collect();
        let mut requests = Vec::new();
        if self.lost_at.is_some() {
            put_set_watches(&mut requests, self.last_zxid, &paths);
        } else {
            for path in &paths {
                put_exists_watch(&mut requests, XID_OTHER, path);
            }
            let own = format!("{parent}/client-{:x}", self.credentials.session);
            put(&mut requests, XID_READY, Op::Create(&own, b"", CreateMode::Ephemeral));
        }
        self.send(requests)
    }

    fn on_reply(&mut self, reply: &Reply<'_>, status: &mut FleetStatus) -> io::Result<()> {
        // Two errors are expected. NO_NODE occurs because the watches are set on missing znodes. NODE_EXISTS occurs
        // if the client created its ephemeral znode but lost the connection before the response arrived.
        if !matches!(
            (reply.xid, reply.error),
            (_, 0) | (XID_OTHER, NO_NODE) | (XID_READY, NODE_EXISTS)
        ) {
            let Reply { xid, error, .. } = reply;
            return Err(io::Error::other(format!("request {xid} failed with error code {error}")));
        }
        self.last_received = Instant::now();
        if reply.xid > 0 {
            self.last_zxid = self.last_zxid.max(reply.zxid);
        }
        if matches!(reply.xid, XID_READY | XID_SET_WATCHES) {
            (self.state, self.attempts) = (State::Connected, 0);
            status.connected += 1;
            if let Some(lost_at) = self.lost_at.take() {
                status.outages.record(self.last_received - lost_at);
                status.last_reconnect = Some(self.last_received);
            } else {
                status.opened += 1;
            }
        }
        Ok(())
    }

    /// Appends all available bytes to `incoming`.
    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let Some(socket) = &mut self.socket else { return Ok(()) };
        // The poller reports only one event if data and EOF arrive together. Read until the socket would block, so
        // that the EOF is not missed.
        loop {
            let before = self.incoming.len();
            socket.receive(buffer, |data| {
                self.incoming.extend_from_slice(data);
                Ok(())
            })?;
            if self.incoming.len() == before {
                break;
            }
        }
        // The TLS handshake may have a message to send in return.
        if self.state == State::Handshake { self.send(Vec::new()) } else { Ok(()) }
    }

    /// Sends requests, which are small enough to always fit into the buffer of a healthy socket.
    fn send(&mut self, mut bytes: Vec<u8>) -> io::Result<()> {
        self.socket.as_mut().ok_or(ErrorKind::NotConnected)?.send(&mut bytes)?;
        if bytes.is_empty() { Ok(()) } else { Err(ErrorKind::WouldBlock.into()) }
    }

    /// Closes the socket, and schedules an attempt to connect to the next server.
    fn disconnect(&mut self, context: &mut Context, status: &mut FleetStatus) {
        if self.state == State::Connected {
            status.connected -= 1;
            status.disconnects += 1;
            self.lost_at = Some(Instant::now());
        } else {
            status.failed_attempts += 1;
        }
        (self.state, self.socket, self.incoming) = (State::Waiting, None, Vec::new());
        self.servers.rotate_left(1);
        self.attempts += 1;
        let has_tried_all = self.attempts.is_multiple_of(self.servers.len());
        let wait_ms =
            context.random.next_u64() % BACKOFF_MS + u64::from(has_tried_all) * BACKOFF_MS;
        self.set_timer(Duration::from_millis(wait_ms), context);
    }

    fn expire(&mut self, context: &mut Context, status: &mut FleetStatus) {
        (self.state, self.socket) = (State::Expired, None);
        context.timers.remove(&(self.deadline, self.index));
        status.expired += 1;
    }

    fn set_timer(&mut self, after: Duration, context: &mut Context) {
        context.timers.remove(&(self.deadline, self.index));
        self.deadline = Instant::now() + after;
        context.timers.insert((self.deadline, self.index));
    }
}

fn put(out: &mut Vec<u8>, xid: i32, op: Op<'_>) {
    wire::put_request(out, xid, op.code(), |out| op.put_body(out));
}
