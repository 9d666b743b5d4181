//! Tests clients that repeatedly connect and disconnect, over plaintext and TLS, followed by a graceful
//! shutdown.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use rustls::{ClientConfig, RootCertStore};

use super::certificates::provider;
use super::node::{Node, settings, wait_until};
use super::openssl::TestCertificate;
use super::wire::{CLOSE_SESSION, CREATE, Client, EVENT_XID, GET_DATA, SET_DATA, request};
use crate::routed::{Broadcast, RoutedEngine};
use crate::tls::{ClientAuth, TlsConfig};

const IO_THREADS: usize = 3;
const CLIENTS: usize = 8;
/// The number of short-lived connections that each client makes before its final one, which stays open until shutdown.
const SHORT_CONNECTIONS: usize = 12;
/// Requests per pipelined burst.
const PIPELINED: i32 = 50;
pub const NAME: &str = "node";
/// The znode that the short-lived connections write and all connections watch.
const SHARED: &str = "/shared";

/// Returns the path of the znode that client `number` writes on its last connection. No other connection
/// writes to it.
fn final_path(number: usize) -> String {
    format!("/last-{number}")
}

/// The node's addresses and the client TLS configuration.
struct Endpoints {
    plain: SocketAddr,
    tls: SocketAddr,
    trust: Arc<ClientConfig>,
}

impl Endpoints {
    fn connect(&self, is_tls: bool) -> io::Result<Client> {
        if is_tls {
            Client::connect_tls(self.tls, Arc::clone(&self.trust), NAME)
        } else {
            Client::connect(self.plain)
        }
    }
}

pub fn trust(authority: &TestCertificate) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    assert!(roots.add(authority.read()).is_ok());
    let config = ClientConfig::builder_with_provider(Arc::new(provider()));
    let config = config.with_safe_default_protocol_versions();
    let config = config.unwrap_or_else(|error| unreachable!("{error}"));
    Arc::new(config.with_root_certificates(roots).with_no_client_auth())
}

pub fn certificate(authority: &TestCertificate) -> TlsConfig {
    let (certificate, key) =
        authority.sign("/CN=node", Some(&format!("subjectAltName=DNS:{NAME}\n"))).pem();
    let config = TlsConfig::new(&certificate, &key, None, ClientAuth::None);
    config.unwrap_or_else(|error| unreachable!("{error:?}"))
}

/// Returns a burst of pipelined requests. Writes to `path` alternate with reads that set a watch on the
/// shared znode.
fn requests(path: &str) -> Vec<u8> {
    let one = |xid: i32| match xid % 2 {
        0 => request(xid, GET_DATA, SHARED, b"", true),
        _ => request(xid, SET_DATA, path, b"x", false),
    };
    (1..=PIPELINED).flat_map(one).collect()
}

/// Reads the responses to one burst, and counts the acknowledged writes.
fn read_responses(client: &mut Client, acknowledged: &mut i32) -> io::Result<()> {
    let mut expected = 1;
    while expected <= PIPELINED {
        let reply = client.read()?;
        if reply.xid != EVENT_XID {
            assert_eq!((reply.xid, reply.error), (expected, 0));
            *acknowledged += reply.xid % 2;
            expected += 1;
        }
    }
    Ok(())
}

/// Sends one burst of requests, then either closes the session or disconnects with responses in flight.
fn run_short_connection(endpoints: &Endpoints, is_tls: bool, is_orderly: bool) -> io::Result<()> {
    let mut client = endpoints.connect(is_tls)?;
    client.send(&requests(SHARED))?;
    if is_orderly {
        read_responses(&mut client, &mut 0)?;
        client.send(&request(0, CLOSE_SESSION, "", b"", false))?;
        while client.read()?.xid != 0 {}
    }
    Ok(())
}

/// Writes until the node closes the connection. Returns the number of acknowledged writes.
fn write_until_closed(mut client: Client, path: &str, writing: &AtomicUsize) -> i32 {
    let mut acknowledged = 0;
    while client.send(&requests(path)).is_ok()
        && read_responses(&mut client, &mut acknowledged).is_ok()
    {
        if acknowledged == PIPELINED / 2 {
            writing.fetch_add(1, Ordering::SeqCst);
        }
    }
    acknowledged
}

#[test]
fn graceful_shutdown_acknowledges_all_applied_writes_and_no_others() {
    let node = Node::start(IO_THREADS, None, settings());
    let authority = TestCertificate::root("/CN=root");
    node.server.set_tls(certificate(&authority));
    let endpoints =
        Endpoints { plain: node.address, tls: node.tls_address, trust: trust(&authority) };
    let writing = AtomicUsize::new(0);
    let mut first = Client::connect(node.address).unwrap_or_else(|error| unreachable!("{error}"));
    for path in (0..CLIENTS).map(final_path).chain([SHARED.to_owned()]) {
        assert!(first.send(&request(0, CREATE, &path, b"", false)).is_ok());
        assert!(first.read().is_ok());
    }
    let one_client = |number: usize| -> io::Result<i32> {
        for round in 0..SHORT_CONNECTIONS {
            run_short_connection(
                &endpoints,
                (number + round).is_multiple_of(2),
                round.is_multiple_of(3),
            )?;
        }
        Ok(write_until_closed(
            endpoints.connect(number.is_multiple_of(2))?,
            &final_path(number),
            &writing,
        ))
    };
    let acknowledged: Vec<_> = thread::scope(|scope| {
        let one_client = &one_client;
        let clients: Vec<_> =
            (0..CLIENTS).map(|number| scope.spawn(move || one_client(number))).collect();
        let all_writing = wait_until(|| {
            node.server.set_tls(certificate(&authority));
            (writing.load(Ordering::SeqCst) == CLIENTS).then_some(())
        });
        drain(&node);
        assert!(all_writing.is_some());
        clients.into_iter().map(|client| client.join().ok().and_then(Result::ok)).collect()
    });
    let versions = node.with(|routed| {
        let store = routed.front.machine().store();
        let version = |number| Some(store.meta(store.lookup(&final_path(number))?).version);
        (0..CLIENTS).map(version).collect()
    });
    assert_eq!(versions, Some(acknowledged));
    let left = wait_until(|| node.with(|routed| routed.connected()).filter(|left| *left == 0));
    assert_eq!(left, Some(0));
    assert_eq!(node.server.metrics().handshakes.load(Ordering::SeqCst), 0);
}

/// Runs the node's shutdown sequence.
fn drain(node: &Node) {
    node.server.broadcast(Broadcast::StopAccepting);
    node.with(RoutedEngine::stop_reading);
    node.server.broadcast(Broadcast::StopReading);
    // This empty call acquires the engine lock, so it returns only after all earlier writes are applied and their
    // responses are delivered.
    node.with(|_| ());
    node.server.broadcast(Broadcast::Close);
}
