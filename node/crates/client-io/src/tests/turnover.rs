//! Clients that come and go, over TLS and without, on all I/O threads, until the node drains.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use rustls::{ClientConfig, RootCertStore};

use super::certificates::provider;
use super::node::{Node, settings, wait_until};
use super::openssl::Made;
use super::wire::{CLOSE_SESSION, CREATE, Client, EVENT_XID, GET_DATA, SET_DATA, request};
use crate::served::{ForAll, Served};
use crate::tls::{ClientAuth, TlsConfig};

const IO_THREADS: usize = 3;
const CLIENTS: usize = 8;
/// Connections of each client before the one that stays until the end.
const VISITS: usize = 12;
/// Requests that are sent at once.
const PIPELINED: i32 = 50;
const NAME: &str = "node";
/// Visitors write to it, and everybody watches it.
const SHARED: &str = "/shared";

/// The znode that only the last connection of this client writes to.
fn last_of(number: usize) -> String {
    format!("/last-{number}")
}

/// How clients get in.
struct Door {
    plain: SocketAddr,
    tls: SocketAddr,
    trust: Arc<ClientConfig>,
}

impl Door {
    fn connect(&self, is_tls: bool) -> io::Result<Client> {
        if is_tls {
            Client::connect_tls(self.tls, Arc::clone(&self.trust), NAME)
        } else {
            Client::connect(self.plain)
        }
    }
}

fn trust(authority: &Made) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    assert!(roots.add(authority.read()).is_ok());
    let config = ClientConfig::builder_with_provider(Arc::new(provider()));
    let config = config.with_safe_default_protocol_versions();
    let config = config.unwrap_or_else(|why| unreachable!("{why}"));
    Arc::new(config.with_root_certificates(roots).with_no_client_auth())
}

fn certificate(authority: &Made) -> TlsConfig {
    let (certificate, key) =
        authority.sign("/CN=node", Some(&format!("subjectAltName=DNS:{NAME}\n"))).pem();
    let config = TlsConfig::new(&certificate, &key, None, ClientAuth::None);
    config.unwrap_or_else(|why| unreachable!("{why:?}"))
}

/// Writes to a znode, and reads and watches the shared one.
fn requests(path: &str) -> Vec<u8> {
    let one = |xid: i32| match xid % 2 {
        0 => request(xid, GET_DATA, SHARED, b"", true),
        _ => request(xid, SET_DATA, path, b"x", false),
    };
    (1..=PIPELINED).flat_map(one).collect()
}

/// Counts the writes that are answered.
fn read_answers(client: &mut Client, answered: &mut i32) -> io::Result<()> {
    let mut expected = 1;
    while expected <= PIPELINED {
        let reply = client.read()?;
        if reply.xid != EVENT_XID {
            assert_eq!((reply.xid, reply.error), (expected, 0));
            *answered += reply.xid % 2;
            expected += 1;
        }
    }
    Ok(())
}

/// Comes in, and leaves either in order or while answers are under way.
fn visit(door: &Door, is_tls: bool, is_orderly: bool) -> io::Result<()> {
    let mut client = door.connect(is_tls)?;
    client.send(&requests(SHARED))?;
    if is_orderly {
        read_answers(&mut client, &mut 0)?;
        client.send(&request(0, CLOSE_SESSION, "", b"", false))?;
        while client.read()?.xid != 0 {}
    }
    Ok(())
}

/// Writes until the node ends the connection. Returns how many writes were answered.
fn stay(mut client: Client, path: &str, staying: &AtomicUsize) -> i32 {
    let mut answered = 0;
    while client.send(&requests(path)).is_ok() && read_answers(&mut client, &mut answered).is_ok() {
        if answered == PIPELINED / 2 {
            staying.fetch_add(1, Ordering::SeqCst);
        }
    }
    answered
}

/// Whoever is there when the node drains has an answer for each write that was done, and for no other one.
#[test]
fn clients_come_and_go_until_the_node_drains() {
    let node = Node::start(IO_THREADS, None, settings());
    let authority = Made::root("/CN=root");
    node.server.set_tls(certificate(&authority));
    let door = Door { plain: node.address, tls: node.tls_address, trust: trust(&authority) };
    let staying = AtomicUsize::new(0);
    let mut first = Client::connect(node.address).unwrap_or_else(|why| unreachable!("{why}"));
    for path in (0..CLIENTS).map(last_of).chain([SHARED.to_owned()]) {
        assert!(first.send(&request(0, CREATE, &path, b"", false)).is_ok());
        assert!(first.read().is_ok());
    }
    let one_client = |number: usize| -> io::Result<i32> {
        for round in 0..VISITS {
            visit(&door, (number + round).is_multiple_of(2), round.is_multiple_of(3))?;
        }
        Ok(stay(door.connect(number.is_multiple_of(2))?, &last_of(number), &staying))
    };
    let answered: Vec<_> = thread::scope(|scope| {
        let one_client = &one_client;
        let clients: Vec<_> =
            (0..CLIENTS).map(|number| scope.spawn(move || one_client(number))).collect();
        let are_there = wait_until(|| {
            node.server.set_tls(certificate(&authority));
            (staying.load(Ordering::SeqCst) == CLIENTS).then_some(())
        });
        drain(&node);
        assert!(are_there.is_some());
        clients.into_iter().map(|client| client.join().ok().and_then(Result::ok)).collect()
    });
    let versions = node.with(|served| {
        let store = served.front.machine().store();
        let version = |number| Some(store.meta(store.lookup(&last_of(number))?).version);
        (0..CLIENTS).map(version).collect()
    });
    assert_eq!(versions, Some(answered));
    let left = wait_until(|| node.with(|served| served.connected()).filter(|left| *left == 0));
    assert_eq!(left, Some(0));
    assert_eq!(node.server.metrics().handshakes.load(Ordering::SeqCst), 0);
}

/// As a node does that is told to stop.
fn drain(node: &Node) {
    node.server.order(ForAll::StopAccepting);
    node.with(Served::stop_reading);
    node.server.order(ForAll::StopReading);
    // Everything that was taken before is applied and answered by then.
    node.with(|_| ());
    node.server.order(ForAll::Close);
}
