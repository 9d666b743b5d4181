//! Tests for read barriers: `sync` and linearizable reads.

use super::*;

fn sync(xid: i32) -> Vec<u8> {
    request(xid, ops::SYNC, &text("/some"))
}

fn strict() -> Node {
    Node::with(Config { linearizable_reads: true, ..config() })
}

#[test]
fn sync_waits_until_the_read_index_is_applied() {
    let mut node = Node::new();
    let (client, writer) = (node.client(), node.client());
    assert_eq!(node.feed(client.conn, &[sync(1), get(2, "/a")].concat()), []);
    assert!(node.front.wants_barrier() && !node.front.wants_batch());
    let token = node.front.take_barrier().unwrap_or_default();
    assert!(!node.front.wants_barrier());
    node.feed(writer.conn, &create(1, "/a", b"x"));
    let payload = node.front.take_entry(1).unwrap_or_default();
    node.front.complete_barrier(token, node.index + 1);
    assert_eq!(node.written(), BTreeMap::new());
    let responses = replies(&node.apply(&payload)[&client.conn]);
    assert_eq!(statuses(&responses), [(1, OK), (2, OK)]);
    assert_eq!(responses[0].body, text("/some"));
    assert_eq!(responses[0].zxid, node.front.machine().last_zxid());
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn applying_an_empty_entry_at_the_read_index_completes_a_pending_sync() {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &sync(1));
    let token = node.front.take_barrier().unwrap_or_default();
    node.front.complete_barrier(token, node.index + 1);
    assert_eq!(node.apply(&[])[&client.conn].len(), 20 + text("/some").len());
}

#[test]
fn sync_waits_for_preceding_write_and_read_barrier() {
    for barrier_first in [false, true] {
        let mut node = Node::new();
        let client = node.client();
        node.feed(client.conn, &[create(1, "/a", b""), sync(2), ping(), sync(3)].concat());
        let payload = node.front.take_entry(1).unwrap_or_default();
        let token = node.front.take_barrier().unwrap_or_default();
        let mut responses = Vec::new();
        if barrier_first {
            node.front.complete_barrier(token, node.index);
            assert_eq!(node.written(), BTreeMap::new());
            responses.extend(node.apply(&payload).remove(&client.conn).unwrap_or_default());
        } else {
            responses.extend(node.apply(&payload).remove(&client.conn).unwrap_or_default());
            assert_eq!(statuses(&replies(&responses)), [(1, OK)]);
            node.front.complete_barrier(token, node.index);
            responses.extend(node.written().remove(&client.conn).unwrap_or_default());
        }
        let expected = [(1, OK), (2, OK), (PING_XID, OK), (3, OK)];
        assert_eq!(statuses(&replies(&responses)), expected, "{barrier_first}");
    }
}

/// A linearizable read that is pipelined before a write must see all earlier writes, but not the pipelined write.
#[test]
fn write_does_not_overtake_an_earlier_pipelined_read() {
    let mut node = strict();
    let (client, other) = (node.client(), node.client());
    node.call(client, &create(1, "/a", b"old"));
    node.feed(other.conn, &set(1, "/a", b"other's"));
    node.feed(client.conn, &[get(2, "/a"), set(3, "/a", b"own"), get(4, "/a")].concat());
    let payload = node.front.take_entry(1).unwrap_or_default();
    let token = node.front.take_barrier().unwrap_or_default();
    let responses = replies(&node.apply(&payload)[&client.conn]);
    assert_eq!(statuses(&responses), [(2, OK), (3, OK)]);
    assert_eq!(data_of(&responses[0]), b"other's");
    node.front.complete_barrier(token, node.index);
    let responses = replies(&node.written()[&client.conn]);
    assert_eq!((statuses(&responses), data_of(&responses[0])), (vec![(4, OK)], b"own".to_vec()));
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn linearizable_reads_wait_for_a_barrier_but_pings_do_not() {
    let mut node = strict();
    let client = node.client();
    assert_eq!(statuses(&node.feed(client.conn, &ping())), [(PING_XID, OK)]);
    assert_eq!(node.feed(client.conn, &request(1, ops::WHO_AM_I, &[])).len(), 1);
    for op in [
        ops::EXISTS,
        ops::GET_DATA,
        ops::GET_CHILDREN,
        ops::GET_CHILDREN2,
        ops::GET_ACL,
        ops::MULTI_READ,
        ops::GET_EPHEMERALS,
        ops::GET_ALL_CHILDREN_NUMBER,
    ] {
        assert_eq!(node.feed(client.conn, &[read(op, op, "/", false), ping()].concat()), []);
        let responses = node.commit().remove(&client.conn).unwrap_or_default();
        assert_eq!((responses.len(), responses[0].xid, responses[1].xid), (2, op, PING_XID));
    }
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn pending_linearizable_reads_count_as_outstanding() {
    let mut node =
        Node::with(Config { linearizable_reads: true, connection_outstanding_max: 4, ..config() });
    let client = node.client();
    let reads: Vec<u8> = (1..=9).flat_map(|xid| get(xid, "/a")).collect();
    assert_eq!(node.feed(client.conn, &reads), []);
    assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
    assert_eq!(node.front.connections.outstanding(), 4);
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert_eq!(
        responses.iter().map(|response| response.xid).collect::<Vec<_>>(),
        (1..=9).collect::<Vec<_>>()
    );
    assert_eq!(node.actions(), [(client.conn, Action::ResumeReading)]);
}

#[test]
fn disconnect_during_a_pending_sync_does_not_affect_other_clients() {
    let mut node = Node::new();
    let (gone, client) = (node.client(), node.client());
    node.feed(gone.conn, &sync(1));
    node.feed(client.conn, &sync(1));
    node.front.disconnect(gone.conn);
    let responses = node.commit();
    assert_eq!(responses.keys().copied().collect::<Vec<_>>(), [client.conn]);
    assert_eq!(node.front.connections.outstanding(), 0);
}
