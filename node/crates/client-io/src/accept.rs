//! Accepts connections, and gives each to the I/O thread that has the fewest.
//!
//! The first I/O thread does this beside its own work. It never stops accepting: in the kernel's queue, clients
//! would wait behind whichever address opens the most sockets.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener as BoundListener};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use socket2::SockRef;

use crate::connection_limits::Admitted;
use crate::limits::{ACCEPT_RETRY, ACCEPTS_MAX, KERNEL_UNSENT_BYTES};
use crate::notices::Notice;
use crate::served::Mail;
use crate::server::Common;

/// A connection on its way to its thread.
pub struct Accepted {
    pub socket: TcpStream,
    pub peer: SocketAddr,
    pub ticket: u64,
    /// It begins with a TLS handshake.
    pub is_tls: bool,
}

struct Port {
    listener: TcpListener,
    is_tls: bool,
    /// There may be somebody to accept.
    is_ready: bool,
}

/// The listening sockets.
#[derive(Default)]
pub struct Acceptor {
    ports: Vec<Port>,
    /// When to go on after an error.
    paused_until: Option<Instant>,
}

impl Acceptor {
    /// The socket of each port has its place in `listeners` as token, from `first` on.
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
            ports.push(Port { listener, is_tls, is_ready: true });
        }
        Ok(Self { ports, paused_until: None })
    }

    /// There was an event for this port.
    pub fn wake(&mut self, port: usize) {
        if let Some(port) = self.ports.get_mut(port) {
            port.is_ready = true;
        }
    }

    /// `run` would do something now.
    pub fn is_ready(&self) -> bool {
        self.paused_until.is_none() && self.ports.iter().any(|port| port.is_ready)
    }

    pub const fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    pub fn close(&mut self) {
        self.ports.clear();
    }

    /// Accepts some of those who wait. `give` sends mail to the thread with the given number.
    pub fn run(&mut self, common: &Common, mut give: impl FnMut(usize, Mail)) {
        if self.paused_until.is_some_and(|until| Instant::now() < until) {
            return;
        }
        self.paused_until = None;
        for port in self.ports.iter_mut().filter(|port| port.is_ready) {
            for _ in 0..ACCEPTS_MAX {
                match port.listener.accept() {
                    Ok((socket, peer)) => admit(common, socket, peer, port.is_tls, &mut give),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {
                        port.is_ready = false;
                        break;
                    }
                    // The other side has given up already.
                    Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                    // Mostly no file descriptor is left. The kernel keeps the connection until there is one.
                    Err(error) => {
                        common.tell(Notice::AcceptFailed { reason: error.to_string() });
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
    give: &mut impl FnMut(usize, Mail),
) {
    // A client of version 4 on a socket for all addresses: ACLs and bounds know it by its own address.
    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
    let loads = common.open.iter().map(|open| open.load(Relaxed)).enumerate();
    let thread = loads.min_by_key(|(_, open)| *open).map_or(0, |(thread, _)| thread);
    let admitted = common.limits().admit(peer.ip(), thread, common.now_us());
    let Admitted { ticket, evicted } = match admitted {
        Ok(admitted) => admitted,
        Err(reason) => {
            common.metrics.rejected.fetch_add(1, Relaxed);
            return common.tell(Notice::Refused { address: peer.ip().to_string(), reason });
        }
    };
    if let Some((thread, ticket)) = evicted {
        give(thread, Mail::Evict { ticket });
    }
    let options = SockRef::from(&socket);
    // Answers leave at once. These options only make it faster, so their errors do not matter.
    let _ = options.set_tcp_nodelay(true);
    let _ = options.set_tcp_notsent_lowat(KERNEL_UNSENT_BYTES);
    if is_tls {
        common.metrics.handshakes.fetch_add(1, Relaxed);
    }
    common.open[thread].fetch_add(1, Relaxed);
    give(thread, Mail::Accepted(Accepted { socket, peer, ticket, is_tls }));
}
