//! Accepts connections and assigns each to the I/O thread with the fewest sockets.
//!
//! The first I/O thread accepts connections in addition to serving its own sockets. It keeps calling `accept` even
//! when a connection limit is reached. Otherwise, one aggressive client could fill the kernel's backlog and make
//! all other clients wait.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener as BoundListener};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use raftkeeper_engine::front::Cause;
use raftkeeper_engine::front::limits::LOGIN_BACKLOG_US;
use socket2::SockRef;

use crate::connection_limits::Admitted;
use crate::limits::{ACCEPT_RETRY, ACCEPTS_MAX};
use crate::notices::Notice;
use crate::routed::Mail;
use crate::server::Common;

/// A new connection that is being handed to its I/O thread.
pub struct Accepted {
    pub socket: TcpStream,
    pub peer: SocketAddr,
    pub ticket: u64,
    /// Whether the connection arrived on the TLS port.
    pub is_tls: bool,
    /// Whether the connection was accepted above the connection limit. If so, it may resume an existing session but
    /// not create one.
    pub must_reconnect: bool,
}

struct Port {
    listener: TcpListener,
    is_tls: bool,
    /// Whether this port may have connections waiting to be accepted.
    is_ready: bool,
    /// Since when connections have been accepted without emptying the kernel's backlog.
    behind_since_us: Option<i64>,
}

/// Owns the listening sockets and accepts new connections on them.
#[derive(Default)]
pub struct Acceptor {
    ports: Vec<Port>,
    /// When to retry after an accept error.
    paused_until: Option<Instant>,
}

impl Acceptor {
    /// Registers the listening sockets for polling, with consecutive poll tokens starting at `first`.
    pub fn new(
        registry: &Registry,
        first: usize,
        listeners: Vec<(BoundListener, bool)>,
    ) -> io::Result<Self> {
        let mut ports = Vec::new();
        for (listener, is_tls) in listeners {
            listener.set_nonblocking(true)?;
            let mut listener = TcpListener::from_std(listener);
            registry.register(&mut listener, Token(first + ports.len()), Interest::READABLE)?;
            ports.push(Port { listener, is_tls, is_ready: true, behind_since_us: None });
        }
        Ok(Self { ports, paused_until: None })
    }

    /// Records that a poll event has reported connections waiting on a listening port.
    pub fn wake(&mut self, port: usize) {
        if let Some(port) = self.ports.get_mut(port) {
            port.is_ready = true;
        }
    }

    /// Returns whether `run` should be called, because a listener may have connections to accept.
    pub fn is_ready(&self) -> bool {
        self.paused_until.is_none() && self.ports.iter().any(|port| port.is_ready)
    }

    /// Returns whether the kernel's backlog of a port has not been emptied for `LOGIN_BACKLOG_US`.
    pub fn has_backlog(&self, now_us: i64) -> bool {
        let mut behind = self.ports.iter().filter_map(|port| port.behind_since_us);
        behind.any(|since_us| now_us - since_us >= LOGIN_BACKLOG_US)
    }

    pub const fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    pub fn close(&mut self) {
        self.ports.clear();
    }

    /// Accepts a limited number of pending connections, and hands each to an I/O thread by calling `dispatch` with
    /// the thread's index.
    pub fn run(&mut self, common: &Common, mut dispatch: impl FnMut(usize, Mail)) {
        if self.paused_until.is_some_and(|until| Instant::now() < until) {
            return;
        }
        self.paused_until = None;
        for port in self.ports.iter_mut().filter(|port| port.is_ready) {
            port.behind_since_us.get_or_insert_with(|| common.now_us());
            for _ in 0..ACCEPTS_MAX {
                match port.listener.accept() {
                    Ok((socket, peer)) => admit(common, socket, peer, port.is_tls, &mut dispatch),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {
                        port.is_ready = false;
                        port.behind_since_us = None;
                        break;
                    }
                    // Skip this connection, because the client has already disconnected.
                    Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                    // Pause accepting, because the process has probably run out of file descriptors. The
                    // connection stays in the kernel's backlog.
                    Err(error) => {
                        common.notify(Notice::AcceptFailed { reason: error.to_string() });
                        self.paused_until = Some(Instant::now() + ACCEPT_RETRY);
                        return;
                    }
                }
            }
        }
    }
}

fn admit(
    common: &Common,
    socket: TcpStream,
    peer: SocketAddr,
    is_tls: bool,
    dispatch: &mut impl FnMut(usize, Mail),
) {
    // Convert IPv4-mapped IPv6 addresses, so that ACLs and limits see the IPv4 address.
    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
    let loads = common.open.iter().map(|open| open.load(Relaxed)).enumerate();
    let thread = loads.min_by_key(|(_, open)| *open).map_or(0, |(thread, _)| thread);
    let mut limits = common.limits();
    let cause =
        if limits.is_full(peer.ip()) { Cause::ConnectionsPerAddress } else { Cause::Connections };
    let admitted = limits.admit(peer.ip(), thread, common.now_us());
    drop(limits);
    let Admitted { ticket, must_reconnect, evicted } = match admitted {
        Ok(admitted) => admitted,
        Err(reason) => {
            common.metrics.rejected.fetch_add(1, Relaxed);
            common.record_rejection(cause, peer.ip());
            return common.notify(Notice::Rejected { address: peer.ip().to_string(), reason });
        }
    };
    if let Some((thread, ticket)) = evicted {
        common.record_rejection(cause, peer.ip());
        dispatch(thread, Mail::Evict { ticket });
    }
    let options = SockRef::from(&socket);
    // These socket options are not needed for correctness, so errors are ignored.
    let _ = options.set_tcp_nodelay(true);
    #[cfg(target_os = "linux")]
    let _ = options.set_tcp_notsent_lowat(crate::limits::KERNEL_UNSENT_BYTES);
    if is_tls {
        common.metrics.handshakes.fetch_add(1, Relaxed);
    }
    common.open[thread].fetch_add(1, Relaxed);
    dispatch(thread, Mail::Accepted(Accepted { socket, peer, ticket, is_tls, must_reconnect }));
}
