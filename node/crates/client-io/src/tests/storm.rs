//! Tests of the work that an I/O thread spends on a crowd of connecting clients. They run its poll loop turn by turn.

use std::error::Error;
use std::io::{self, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use mio::Poll;
use raftkeeper_engine::front::Value;
use rustls::NamedGroup::{X25519, secp256r1, secp384r1};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, HandshakeKind, RootCertStore};

use super::certificates::provider;
use super::churn::{NAME, certificate, trust};
use super::node::{listen, serving_engine, settings, wait_until};
use super::openssl::TestCertificate;
use super::wire::{connect_request, open};
use crate::accept::Acceptor;
use crate::io_thread::{FIRST_PORT, IoThread};
use crate::limits::{ACCEPTS_MAX, EVENTS_MAX, SWEEP_EVERY_US};
use crate::routed::Mail;
use crate::server::{Common, waker_for};
use crate::shared_engine::LoopKey;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// An I/O thread that runs only when the test gives it a turn.
struct Member {
    thread: IoThread,
    key: LoopKey,
    address: SocketAddr,
    tls_address: SocketAddr,
    authority: TestCertificate,
    hello: Vec<u8>,
}

impl Member {
    fn new() -> Outcome<Self> {
        let authority = TestCertificate::root("/CN=root");
        let mut hello = Vec::new();
        ClientConnection::new(trust(&authority), ServerName::try_from(NAME)?)?
            .write_tls(&mut hello)?;
        let tls = Some(certificate(&authority));
        let common = Common::new(settings(), tls, 1, (Instant::now(), 1), Box::new(|| ()));
        let ((plain, address), (secure, tls_address)) = (listen(), listen());
        let poll = Poll::new()?;
        let listeners = vec![(plain, false), (secure, true)];
        let acceptor = Acceptor::new(poll.registry(), FIRST_PORT, listeners)?;
        let (engine, key) = serving_engine();
        let mut keys = engine.add_threads(vec![waker_for(&poll)?], Box::new(|| ()));
        let thread =
            IoThread::new(Arc::new(common), Arc::new(engine), keys.remove(0), poll, acceptor);
        Ok(Self { thread, key, address, tls_address, authority, hello })
    }

    fn turn(&mut self) {
        // The mail has no effect, but it keeps an idle thread from waiting for events.
        self.thread.engine.send(0, Mail::Evict { ticket: 0 });
        self.thread.turn();
    }

    /// Opens `count` connections that have each sent a `ClientHello`.
    fn crowd(&self, count: usize) -> io::Result<Vec<TcpStream>> {
        let connect = |_| {
            let mut socket = open(self.tls_address)?;
            socket.write_all(&self.hello)?;
            socket.set_nonblocking(true)?;
            Ok(socket)
        };
        (0..count).map(connect).collect()
    }

    /// Opens `count` silent connections to the plain port.
    fn plain_crowd(&self, count: usize) -> io::Result<Vec<TcpStream>> {
        (0..count).map(|_| open(self.address)).collect()
    }

    /// Leaves the thread idle until its next sweep is due, and returns whether that sweep reports a login backlog.
    fn reports_backlog_at_next_sweep(&mut self) -> bool {
        sleep(Duration::from_micros(SWEEP_EVERY_US.cast_unsigned()));
        // The first turn sweeps, and the second tells the engine.
        (0..2).for_each(|_| self.turn());
        let metrics = self.thread.engine.call(&mut self.key, |routed| routed.front.metrics());
        metrics.iter().any(|metric| matches!(metric, ("login_backlogs", Value::Count(1..))))
    }

    /// Runs turns until `count` sockets have been answered, and returns their indexes in the order of the answers.
    fn serve(&mut self, crowd: &[TcpStream], count: usize) -> Vec<usize> {
        let mut order = Vec::new();
        for turn in 1..=count + 20 {
            self.turn();
            let new: Vec<_> = answered(crowd).filter(|index| !order.contains(index)).collect();
            order.extend(new);
            assert!(order.len() < turn, "other clients wait for at most one signature per turn");
        }
        order
    }
}

/// Returns the indexes of the sockets that have received a `ServerHello`, and so have cost a signature.
fn answered(crowd: &[TcpStream]) -> impl Iterator<Item = usize> {
    (0..crowd.len()).filter(|&index| crowd[index].peek(&mut [0]).is_ok_and(|count| count > 0))
}

#[test]
fn each_turn_signs_for_the_newest_socket_that_is_still_open() -> Outcome {
    let mut member = Member::new()?;
    let crowd = member.crowd(ACCEPTS_MAX + 36)?;
    for socket in crowd.iter().skip(1).step_by(2) {
        socket.shutdown(Shutdown::Write)?;
    }
    let newest_first: Vec<_> = (0..crowd.len()).step_by(2).rev().collect();
    assert_eq!(member.serve(&crowd, newest_first.len()), newest_first);
    Ok(())
}

#[test]
fn socket_costs_no_signature_if_the_event_of_its_close_is_still_waiting() -> Outcome {
    let mut member = Member::new()?;
    let others = member.plain_crowd(EVENTS_MAX)?;
    (0..5).for_each(|_| member.turn());
    let crowd = member.crowd(1)?;
    // The first turn accepts the socket, and the second gives it a slot.
    (0..2).for_each(|_| member.turn());
    for mut socket in &others {
        socket.write_all(&[0])?;
    }
    crowd[0].shutdown(Shutdown::Write)?;
    assert_eq!(member.serve(&crowd, 0), []);
    assert_eq!(wait_until(|| crowd[0].peek(&mut [0]).ok()), Some(0));
    Ok(())
}

#[test]
fn handshake_uses_the_group_that_the_client_prefers_and_needs_no_second_hello() -> Outcome {
    let mut member = Member::new()?;
    let mut roots = RootCertStore::empty();
    roots.add(member.authority.read())?;
    for preferred in [X25519, secp256r1, secp384r1] {
        let mut provider = provider();
        provider.kx_groups.sort_by_key(|group| group.name() != preferred);
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        let mut client = ClientConnection::new(Arc::new(config), ServerName::try_from(NAME)?)?;
        let mut socket = open(member.tls_address)?;
        socket.set_nonblocking(true)?;
        wait_until(|| {
            member.turn();
            client.complete_io(&mut socket).ok().filter(|_| !client.is_handshaking())
        });
        let group = client.negotiated_key_exchange_group().ok_or("no key exchange")?;
        assert_eq!((group.name(), client.handshake_kind()), (preferred, Some(HandshakeKind::Full)));
    }
    Ok(())
}

#[test]
fn handshake_is_not_proposed_if_its_client_left_the_accept_backlog() -> Outcome {
    let mut member = Member::new()?;
    for has_left in [true, false] {
        let mut socket = open(member.address)?;
        socket.write_all(&connect_request())?;
        if has_left {
            socket.shutdown(Shutdown::Write)?;
        }
        (0..5).for_each(|_| member.turn());
        let engine = &member.thread.engine;
        assert_eq!(engine.call(&mut member.key, |routed| routed.front.wants_batch()), !has_left);
    }
    Ok(())
}

#[test]
fn silent_sockets_are_not_a_backlog() -> Outcome {
    let mut member = Member::new()?;
    let _silent = [open(member.address)?, open(member.tls_address)?];
    (0..3).for_each(|_| member.turn());
    assert!(!member.reports_backlog_at_next_sweep());
    Ok(())
}

#[test]
fn sockets_that_wait_for_their_tls_handshake_are_a_backlog() -> Outcome {
    let mut member = Member::new()?;
    let _waiting = member.crowd(20)?;
    (0..3).for_each(|_| member.turn());
    assert!(member.reports_backlog_at_next_sweep());
    Ok(())
}

#[test]
fn sockets_that_wait_to_be_accepted_are_a_backlog() -> Outcome {
    let mut member = Member::new()?;
    let _starts_the_sweeps = open(member.address)?;
    (0..3).for_each(|_| member.turn());
    let _waiting = member.plain_crowd(2 * ACCEPTS_MAX)?;
    // Discard the first half, as if another thread served it, so that no accepted socket waits in this one.
    member.thread.acceptor.wake(0);
    member.thread.acceptor.run(&member.thread.common, |_, _| ());
    assert!(member.reports_backlog_at_next_sweep());
    Ok(())
}

#[test]
fn socket_that_waits_behind_the_events_of_others_is_a_backlog() -> Outcome {
    let mut member = Member::new()?;
    let others = member.plain_crowd(2 * EVENTS_MAX)?;
    (0..5).for_each(|_| member.turn());
    let _waiting = open(member.address)?;
    for mut socket in &others {
        socket.write_all(&[0])?;
    }
    member.turn();
    assert!(member.reports_backlog_at_next_sweep());
    Ok(())
}
