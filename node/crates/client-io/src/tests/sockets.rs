//! Tests of wakeups, backpressure, closing and four-letter commands on real sockets.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::sync::atomic::Ordering;

use raftkeeper_engine::front::Value;

use super::node::{Node, settings, wait_until};
use super::wire::{ADD_WATCH, CLOSE_SESSION, CREATE, Client, GET_DATA, SET_DATA, request};
use crate::notices::{CommandId, Notice};
use crate::routed::Broadcast;
use crate::server::Settings;

fn client(node: &Node) -> Client {
    Client::connect(node.address).unwrap_or_else(|error| unreachable!("{error}"))
}

#[test]
fn event_loop_is_woken_once_per_write_batch() {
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

/// Twenty clients each pipeline 3,000 reads, which is more than one poll loop iteration can serve. Every client
/// should still get all its responses in order.
#[test]
fn many_long_pipelines_get_all_responses_in_order() {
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

#[test]
fn close_session_response_is_sent_before_the_socket_closes() {
    let node = Node::start(2, None, settings());
    let mut client = client(&node);
    assert_eq!(node.with(|routed| routed.connected()), Some(1));
    assert!(client.send(&request(7, CLOSE_SESSION, "", b"", false)).is_ok());
    assert_eq!(client.read().map(|reply| reply.xid).ok(), Some(7));
    assert!(client.read().is_err());
    let gone = wait_until(|| node.with(|routed| routed.connected()).filter(|count| *count == 0));
    assert_eq!(gone, Some(0), "the engine was notified of the disconnect");
}

#[test]
fn eof_arriving_with_the_last_bytes_is_detected() {
    let node = Node::start(1, None, settings());
    for _ in 0..100 {
        let mut socket = node.raw_connection();
        // Send part of a connect request, which is enough for the server to treat the socket as a client.
        assert!(socket.write_all(&[0, 0, 0, 45, 0, 0]).is_ok());
        assert!(socket.shutdown(Shutdown::Write).is_ok());
        assert_eq!(socket.read(&mut [0]).ok(), Some(0));
    }
    let left = wait_until(|| node.with(|routed| routed.connected()).filter(|left| *left == 0));
    assert_eq!(left, Some(0));
}

#[test]
fn new_clients_are_rejected_while_the_node_is_not_serving() {
    let node = Node::start(2, None, settings());
    let mut clients: Vec<Client> = (0..5).map(|_| client(&node)).collect();
    node.with(|routed| routed.is_admitting = false);
    node.server.broadcast(Broadcast::Abort);
    assert!(clients.iter_mut().all(|client| client.read().is_err()));
    assert!(Client::connect(node.address).is_err());
    node.wait_for(|notice| match notice {
        Notice::Rejected { reason, .. } => reason.contains("is not serving clients").then_some(()),
        _ => None,
    });
    node.with(|routed| routed.is_admitting = true);
    assert!(Client::connect(node.address).is_ok());
}

/// Watch events count toward the output buffer limit. A client that sets a watch and then stops reading should be
/// disconnected once another client's writes have triggered enough events.
#[test]
fn client_is_disconnected_at_the_output_buffer_limit() {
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
    assert_eq!(closed.as_deref(), Some("unsent responses exceed client.unsent_bytes_max"));
    assert!(writer.send(&request(2, GET_DATA, &path, b"", false)).is_ok());
    assert!(writer.read().is_ok(), "other clients are still served");
}

#[test]
fn stalled_client_is_closed_after_the_stall_timeout() {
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
fn unread_responses_count_toward_the_memory_budget() {
    let node = Node::start(2, None, Settings { unsent_bytes_max: 64 << 20, ..settings() });
    let mut client = client(&node);
    let charged = || {
        // The memory gauge is updated only by a request or a tick, so tick before reading it.
        node.with(|routed| routed.front.tick(1))?;
        let metrics = node.with(|routed| routed.front.metrics())?;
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

/// Send a four-letter command one byte at a time and then half-close the socket, as `nc` does. The client should
/// still receive the full output.
#[test]
fn four_letter_command_can_arrive_byte_by_byte() {
    let node = Node::start(2, None, settings());
    let mut socket = node.raw_connection();
    for byte in b"dump" {
        assert!(socket.write_all(&[*byte]).is_ok());
    }
    assert!(socket.shutdown(Shutdown::Write).is_ok());
    let Some((id, word)) = node.wait_for(|notice| command(&notice)) else { return };
    assert_eq!(&word, b"dump");
    for chunk in [b"one ", b"two "] {
        node.server.send_command_output(id, chunk.to_vec());
        node.wait_for(|notice| (notice == Notice::CommandContinue { id }).then_some(()));
    }
    node.server.send_command_output(id, Vec::new());
    let mut output = Vec::new();
    assert!(socket.read_to_end(&mut output).is_ok());
    assert_eq!(output, b"one two ");
    assert_eq!(
        node.with(|routed| routed.connected()),
        Some(0),
        "a command is not a client connection"
    );
}

#[test]
fn four_letter_command_output_waits_for_a_slow_reader() {
    let node = Node::start(1, None, settings());
    let mut socket = node.raw_connection();
    assert!(socket.write_all(b"dump").is_ok());
    let Some((id, _)) = node.wait_for(|notice| command(&notice)) else { return };
    let length = 30 << 20;
    node.server.send_command_output(id, vec![b'x'; length]);
    // Read only half of the output. The other half does not fit in the kernel's socket buffers, so the server still
    // holds unsent data and must not ask for the command's next chunk yet.
    let mut part = vec![0; length / 2];
    assert!(socket.read_exact(&mut part).is_ok());
    assert!(!node.server.take_notices().contains(&Notice::CommandContinue { id }));
    assert!(socket.read_exact(&mut part).is_ok());
    node.wait_for(|notice| (notice == Notice::CommandContinue { id }).then_some(()));
    drop(socket);
    node.server.send_command_output(id, vec![b'x'; length]);
    node.wait_for(|notice| (notice == Notice::CommandCanceled { id }).then_some(()));
}
