//! Claims about clients' sockets: who is woken, who is read, and how connections end.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::sync::atomic::Ordering;

use raftkeeper_engine::front::Value;

use super::node::{Node, settings, wait_until};
use super::wire::{ADD_WATCH, CLOSE_SESSION, CREATE, Client, GET_DATA, SET_DATA, request};
use crate::notices::{CommandId, Notice};
use crate::served::ForAll;
use crate::server::Settings;

fn client(node: &Node) -> Client {
    Client::connect(node.address).unwrap_or_else(|why| unreachable!("{why}"))
}

/// Reads are answered without the loop's thread. A batch of writes wakes it once.
#[test]
fn only_writes_wake_the_loop() {
    let node = Node::start(1, None, settings());
    let mut client = client(&node);
    assert!(client.send(&request(0, CREATE, "/a", b"", false)).is_ok());
    assert!(client.read().is_ok());
    for (op, expected) in [(GET_DATA, 0), (SET_DATA, 1)] {
        let before = node.wakes.load(Ordering::SeqCst);
        let batch: Vec<u8> = (1..=50).flat_map(|xid| request(xid, op, "/a", b"x", false)).collect();
        assert!(client.send(&batch).is_ok());
        for xid in 1..=50 {
            assert_eq!(client.read().map(|reply| reply.xid).ok(), Some(xid));
        }
        assert_eq!(node.wakes.load(Ordering::SeqCst) - before, expected, "operation {op}");
    }
}

/// Every connection of a crowd needs several turns, and most of them are deferred in each round.
#[test]
fn a_crowd_of_long_pipelines_is_answered_completely_and_in_order() {
    let node = Node::start(1, None, settings());
    let mut clients: Vec<Client> = (0..20).map(|_| client(&node)).collect();
    let missing = "/missing".repeat(10);
    let reads: Vec<u8> =
        (1..=3000).flat_map(|xid| request(xid, GET_DATA, &missing, b"", false)).collect();
    std::thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(|| {
                assert!(client.send(&reads).is_ok());
                for xid in 1..=3000 {
                    assert_eq!(client.read().map(|reply| reply.xid).ok(), Some(xid));
                }
            });
        }
    });
}

/// A client reads the answer to its last request before the end of the stream.
#[test]
fn answers_leave_before_an_ordered_end() {
    let node = Node::start(2, None, settings());
    let mut client = client(&node);
    assert_eq!(node.with(|served| served.connected()), Some(1));
    assert!(client.send(&request(7, CLOSE_SESSION, "", b"", false)).is_ok());
    assert_eq!(client.read().map(|reply| reply.xid).ok(), Some(7));
    assert!(client.read().is_err());
    let gone = wait_until(|| node.with(|served| served.connected()).filter(|count| *count == 0));
    assert_eq!(gone, Some(0), "the engine hears of the end");
}

/// The end of a client is noticed also when it comes together with its last bytes.
#[test]
fn end_behind_the_last_bytes_is_seen() {
    let node = Node::start(1, None, settings());
    for _ in 0..100 {
        let mut socket = node.stranger();
        // The beginning of a handshake, which makes it a client.
        assert!(socket.write_all(&[0, 0, 0, 45, 0, 0]).is_ok());
        assert!(socket.shutdown(Shutdown::Write).is_ok());
        assert_eq!(socket.read(&mut [0]).ok(), Some(0));
    }
    let left = wait_until(|| node.with(|served| served.connected()).filter(|left| *left == 0));
    assert_eq!(left, Some(0));
}

/// When the state is replaced nobody may be connected, and nobody gets in until it is there.
#[test]
fn clients_that_are_cut_off_stay_out_until_they_are_admitted() {
    let node = Node::start(2, None, settings());
    let mut clients: Vec<Client> = (0..5).map(|_| client(&node)).collect();
    node.with(|served| served.admits = false);
    node.server.order(ForAll::Abort);
    assert!(clients.iter_mut().all(|client| client.read().is_err()));
    assert!(Client::connect(node.address).is_err());
    node.wait_for(|notice| match notice {
        Notice::Refused { reason, .. } => {
            reason.contains("does not serve clients now").then_some(())
        }
        _ => None,
    });
    node.with(|served| served.admits = true);
    assert!(Client::connect(node.address).is_ok());
}

/// Events do not pile up for ever for a client that reads nothing, whoever causes them.
#[test]
fn client_that_never_reads_is_closed_at_the_bound() {
    let node = Node::start(2, None, Settings { unsent_bytes_max: 64 * 1024, ..settings() });
    let path = format!("/{}", "x".repeat(5000));
    let (mut silent, mut writer) = (client(&node), client(&node));
    assert!(silent.send(&request(1, ADD_WATCH, "/", b"", false)).is_ok());
    assert!(silent.read().is_ok());
    assert!(writer.send(&request(0, CREATE, &path, b"", false)).is_ok());
    let closed = wait_until(|| {
        writer.send(&request(1, SET_DATA, &path, b"x", false)).ok()?;
        writer.read().ok()?;
        node.server.take_notices().into_iter().find_map(|notice| match notice {
            Notice::Closed { reason, .. } => Some(reason),
            _ => None,
        })
    });
    assert_eq!(closed.as_deref(), Some("takes no answers: client.unsent_bytes_max"));
    assert!(writer.send(&request(2, GET_DATA, &path, b"", false)).is_ok());
    assert!(writer.read().is_ok(), "others are served");
}

/// Closes whoever takes nothing for too long.
#[test]
fn client_that_takes_nothing_for_too_long_is_closed() {
    let settings = Settings { unsent_stall_us: 100_000, unsent_bytes_max: 64 << 20, ..settings() };
    let node = Node::start(1, None, settings);
    let mut client = client(&node);
    assert!(client.send(&request(0, CREATE, "/big", &vec![7; 900_000], false)).is_ok());
    assert!(client.read().is_ok());
    let reads: Vec<u8> =
        (1..=50).flat_map(|xid| request(xid, GET_DATA, "/big", b"", false)).collect();
    assert!(client.send(&reads).is_ok());
    node.wait_for(|notice| match notice {
        Notice::Closed { reason, .. } => reason.contains("client.unsent_stall_ms").then_some(()),
        _ => None,
    });
}

#[test]
fn unread_responses_are_charged_until_they_are_read() {
    let node = Node::start(2, None, Settings { unsent_bytes_max: 64 << 20, ..settings() });
    let mut client = client(&node);
    let charged = || {
        // The gauge is brought up to date by the next request or tick.
        node.with(|served| served.front.tick(1))?;
        let metrics = node.with(|served| served.front.metrics())?;
        metrics.into_iter().find_map(|metric| match metric {
            ("held_responses_bytes", Value::Count(bytes)) => Some(bytes),
            _ => None,
        })
    };
    assert!(client.send(&request(0, CREATE, "/big", &vec![7; 500_000], false)).is_ok());
    let pair = [request(1, GET_DATA, "/big", b"", false), request(2, SET_DATA, "/", b"", false)];
    assert!(client.send(&pair.concat().repeat(40)).is_ok());
    assert!(wait_until(|| charged().filter(|bytes| *bytes > 0)).is_some());
    for _ in 0..=80 {
        assert!(charged().is_some_and(|bytes| bytes < 4 << 20));
        assert!(client.read().is_ok());
    }
    assert!(wait_until(|| charged().filter(|bytes| *bytes == 0)).is_some());
}

fn command(notice: &Notice) -> Option<(CommandId, [u8; 4])> {
    match *notice {
        Notice::Command { id, word, .. } => Some((id, word)),
        _ => None,
    }
}

/// TCP cuts where it likes. Who has said everything may close that direction, as `nc` does.
#[test]
fn command_in_single_bytes_gets_its_answer_in_pieces() {
    let node = Node::start(2, None, settings());
    let mut socket = node.stranger();
    for byte in b"dump" {
        assert!(socket.write_all(&[*byte]).is_ok());
    }
    assert!(socket.shutdown(Shutdown::Write).is_ok());
    let Some((id, word)) = node.wait_for(|notice| command(&notice)) else { return };
    assert_eq!(&word, b"dump");
    for piece in [b"one ", b"two "] {
        node.server.send_command_output(id, piece.to_vec());
        node.wait_for(|notice| (notice == Notice::CommandGoesOn { id }).then_some(()));
    }
    node.server.send_command_output(id, Vec::new());
    let mut answer = Vec::new();
    assert!(socket.read_to_end(&mut answer).is_ok());
    assert_eq!(answer, b"one two ");
    assert_eq!(node.with(|served| served.connected()), Some(0), "it is no client");
}

/// No further piece is made for whoever does not take what there is, or is gone.
#[test]
fn next_piece_is_asked_for_when_there_is_room() {
    let node = Node::start(1, None, settings());
    let mut socket = node.stranger();
    assert!(socket.write_all(b"dump").is_ok());
    let Some((id, _)) = node.wait_for(|notice| command(&notice)) else { return };
    let length = 30 << 20;
    node.server.send_command_output(id, vec![b'x'; length]);
    // The kernel's buffers do not hold as much, so this can only come after some of it was read.
    let mut part = vec![0; length / 2];
    assert!(socket.read_exact(&mut part).is_ok());
    assert!(!node.server.take_notices().contains(&Notice::CommandGoesOn { id }));
    assert!(socket.read_exact(&mut part).is_ok());
    node.wait_for(|notice| (notice == Notice::CommandGoesOn { id }).then_some(()));
    drop(socket);
    node.server.send_command_output(id, vec![b'x'; length]);
    node.wait_for(|notice| (notice == Notice::CommandGone { id }).then_some(()));
}
