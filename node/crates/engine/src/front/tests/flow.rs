//! Tests for flow control: when connections are paused and resumed, and that other clients are unaffected.

use super::super::connection::State;
use super::super::limits::{OUTPUT_BYTES_MAX, QUEUED_BYTES_MAX};
use super::*;

const BIG: usize = 300_000;

fn big(byte: u8) -> Vec<u8> {
    vec![byte; BIG]
}

/// Returns a node with a znode `/big` of `BIG` bytes, and a client.
fn with_big(config: Config) -> (Node, Client) {
    let mut node = Node::with(config);
    let client = node.client();
    node.call(client, &create(0, "/big", &big(7)));
    (node, client)
}

fn gets(xids: core::ops::RangeInclusive<i32>) -> Vec<u8> {
    xids.flat_map(|xid| get(xid, "/big")).collect()
}

fn xids(responses: &[Reply]) -> Vec<i32> {
    responses.iter().map(|response| response.xid).collect()
}

/// Calls `feed` for a paused connection until it resumes. Returns the responses and the number of calls.
fn resume(node: &mut Node, conn: u64) -> (Vec<Reply>, usize) {
    let (mut responses, mut feeds) = (Vec::new(), 0);
    while node.actions() == [(conn, Action::StopReading)] {
        let bytes = node.feed_raw(conn, &[]);
        assert!(bytes.len() < OUTPUT_BYTES_MAX + BIG + 1000);
        responses.extend(replies(&bytes));
        feeds += 1;
    }
    (responses, feeds)
}

/// Commits writes and calls `feed` until the connection has no more responses.
fn drain(node: &mut Node, conn: u64) -> Vec<Reply> {
    let mut responses = Vec::new();
    loop {
        let before = responses.len();
        responses.extend(node.commit().remove(&conn).unwrap_or_default());
        responses.extend(node.feed(conn, &[]));
        if responses.len() == before && !node.front.wants_batch() {
            return responses;
        }
    }
}

#[test]
fn large_reads_after_a_write_are_served_incrementally() {
    let (mut node, client) = with_big(config());
    let frames = [set(1, "/big", &big(8)), gets(2..=20), ping()].concat();
    assert_eq!(node.feed(client.conn, &frames), []);
    let mut responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert_eq!(xids(&responses), [1, 2, 3, 4, 5]);
    assert_eq!(
        node.front.connections.outstanding(),
        0,
        "paused requests do not count as outstanding"
    );
    let (more, feeds) = resume(&mut node, client.conn);
    responses.extend(more);
    assert_eq!(feeds, 4);
    assert_eq!(xids(&responses), (1..=20).chain([PING_XID]).collect::<Vec<_>>());
    assert!(responses[1..20].iter().all(|response| data_of(response) == big(8)));
    assert_eq!(statuses(&node.feed(client.conn, &ping())), [(PING_XID, OK)]);
}

#[test]
fn large_reads_after_a_read_barrier_are_served_incrementally() {
    let (mut node, client) = with_big(Config { linearizable_reads: true, ..config() });
    assert_eq!(node.feed(client.conn, &gets(1..=6)), []);
    let first = node.front.take_barrier().unwrap_or_default();
    assert_eq!(node.feed(client.conn, &gets(7..=10)), []);
    node.front.complete_barrier(first, node.index);
    let mut responses = replies(&node.written()[&client.conn]);
    assert_eq!(xids(&responses), [1, 2, 3, 4]);
    assert_eq!(node.commit(), BTreeMap::new());
    responses.extend(resume(&mut node, client.conn).0);
    assert_eq!(xids(&responses), (1..=10).collect::<Vec<_>>());
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn paused_connection_is_not_resumed_by_writes_of_other_connections() {
    for behind_a_write in [false, true] {
        let (mut node, client) = with_big(config());
        let other = node.client();
        let first = if behind_a_write { set(1, "/big", &big(8)) } else { get(1, "/big") };
        let mut responses = node.feed(client.conn, &[first, gets(2..=20)].concat());
        responses.extend(node.commit().remove(&client.conn).unwrap_or_default());
        assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
        for xid in 1..10 {
            node.feed(other.conn, &create(xid, "/a", b""));
            let written = node.commit();
            assert_eq!(written.keys().copied().collect::<Vec<_>>(), [other.conn]);
        }
        assert_eq!(node.actions(), [], "the feed is requested only once");
        responses.extend(node.feed(client.conn, &[]));
        responses.extend(resume(&mut node, client.conn).0);
        assert_eq!(xids(&responses), (1..=20).collect::<Vec<_>>());
    }
}

#[test]
fn large_reads_pipelined_between_writes_see_the_preceding_write() {
    let (mut node, client) = with_big(config());
    let writes = [1, 12, 23].map(|xid| set(xid, "/big", &big(xid as u8)));
    let [first, second, third] = &writes;
    let frames = [first, &gets(2..=11), second, &gets(13..=22), third, &gets(24..=40)];
    node.feed(client.conn, &frames.map(Vec::as_slice).concat());
    let responses = drain(&mut node, client.conn);
    assert_eq!(xids(&responses), (1..=40).collect::<Vec<_>>());
    for (written, read) in [(1, 2..12), (12, 13..23), (23, 24..41)] {
        assert!(read.into_iter().all(|xid: usize| data_of(&responses[xid - 1]) == big(written)));
    }
}

#[test]
fn pipelined_write_waits_for_earlier_large_reads_on_its_connection() {
    let (mut node, client) = with_big(Config { unsent_bytes_max: 2_000_000, ..config() });
    let witness = node.client();
    let frames = [set(1, "/big", &big(8)), gets(2..=200), set(201, "/big", b"last")];
    node.feed(client.conn, &frames.concat());
    assert_eq!(node.commit()[&client.conn].len(), 5);
    assert!(data_of(&node.call(witness, &get(1, "/big"))) == big(8));
    assert_eq!(xids(&drain(&mut node, client.conn)), (6..=201).collect::<Vec<_>>());
    assert_eq!(node.front.connections.outstanding(), 0);
    assert_eq!(data_of(&node.call(witness, &get(1, "/big"))), b"last");
}

#[test]
fn response_above_the_output_buffer_limit_aborts_the_connection() {
    let (mut node, client) = with_big(Config { unsent_bytes_max: BIG, ..config() });
    assert_eq!(node.feed(client.conn, &gets(1..=2)), []);
    assert_eq!(node.actions(), [(client.conn, Action::Abort)]);
}

#[test]
fn write_responses_count_toward_the_output_buffer_limit() {
    let mut node = Node::with(Config { unsent_bytes_max: 200, ..config() });
    let client = node.client();
    node.feed(client.conn, &delete(1, "/none").repeat(20));
    assert_eq!(node.commit(), BTreeMap::new());
    assert_eq!(node.actions(), [(client.conn, Action::Abort)]);
}

#[test]
fn paused_connection_can_be_disconnected_aborted_or_drained() {
    for case in 0..3 {
        let (mut node, client) = with_big(config());
        node.feed(client.conn, &[set(1, "/big", &big(8)), gets(2..=20)].concat());
        node.commit();
        node.actions();
        match case {
            0 => node.front.disconnect(client.conn),
            1 => node.front.restore_begin(),
            _ => {
                assert_eq!(node.front.drain(10), 1, "responses are still pending");
                let mut responses = 0;
                while node.front.connections.get(client.conn).map(|c| c.state)
                    == Some(State::Closing)
                {
                    responses += node.feed(client.conn, &[]).len();
                }
                assert_eq!(responses, 15);
                assert_eq!(node.actions().last(), Some(&(client.conn, Action::Close)));
            }
        }
        assert_eq!(node.front.connections.outstanding(), 0, "{case}");
    }
}

#[test]
fn slow_commits_do_not_pause_connections_without_pending_writes() {
    let slow = Config { outstanding_max: 3, batch_bytes_max: 50, ..config() };
    let mut node = Node::with(slow);
    let [early, many, pinging] = [(); 3].map(|()| node.client());
    node.feed(early.conn, &create(1, "/a", b""));
    let creates: Vec<u8> = (1..=5).flat_map(|xid| create(xid, "/b", b"")).collect();
    node.feed(many.conn, &creates);
    assert_eq!(node.actions(), [(many.conn, Action::StopReading)]);
    for frame in [ping(), get(1, "/a"), ping()] {
        assert_eq!(node.feed(pinging.conn, &frame).len(), 1);
    }
    assert_eq!(node.actions(), []);
    node.feed(early.conn, &ping());
    assert_eq!(node.actions(), [(early.conn, Action::StopReading)]);
    let first = node.front.take_entry(1).unwrap_or_default();
    assert_eq!(node.apply(&first).keys().copied().collect::<Vec<_>>(), [early.conn]);
    assert!(node.front.connections.outstanding() >= 3);
    assert_eq!(node.actions(), [(early.conn, Action::ResumeReading)], "its own write is complete");
}

#[test]
fn slow_commits_do_not_expire_sessions() {
    let mut node = Node::with(Config { connection_outstanding_max: 2, ..config() });
    let client = node.client();
    node.feed(client.conn, &[create(1, "/a", b""), create(2, "/b", b"")].concat());
    assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
    let batch = node.front.take_entry(1).unwrap_or_default();
    node.tick(300);
    assert!(!node.front.wants_batch(), "not expired after 30 s, three times the timeout");
    node.apply(&batch);
    assert_eq!(node.actions(), [(client.conn, Action::ResumeReading)]);
    node.tick(90);
    assert!(!node.front.wants_batch(), "the timeout restarts when reading resumes");
    node.tick(20);
    assert!(node.front.wants_batch());
}

/// A node stops reading a client's pings while large responses are waiting to be sent. Receiving those responses
/// must therefore count as session activity.
#[test]
fn client_that_only_reads_responses_keeps_its_session_alive() {
    for touches in [true, false] {
        let (mut node, client) = with_big(config());
        node.feed(client.conn, &gets(1..=20));
        for _ in 0..4 {
            node.tick(80);
            if touches {
                node.front.touch(client.conn);
            } else {
                node.feed(client.conn, &[]);
            }
            assert!(!node.front.wants_batch(), "idle for 8 s of a 10 s timeout");
        }
        node.tick(110);
        assert!(node.front.wants_batch(), "expires once the client stops reading");
    }
}

#[test]
fn expensive_reads_are_split_across_several_engine_calls() {
    let mut node = Node::new();
    let client = node.client();
    node.call(client, &create(1, "/a", b""));
    let creates: Vec<u8> = (0..34_000).flat_map(|at| create(2, &format!("/a/{at}"), b"")).collect();
    node.feed(client.conn, &creates);
    while !node.commit().is_empty() {}
    node.actions();
    let count = |xid| request(xid, ops::GET_ALL_CHILDREN_NUMBER, &text("/a"));
    let counts: Vec<u8> = (1..=10).flat_map(count).collect();
    let mut responses = node.feed(client.conn, &counts);
    assert_eq!(responses, [], "one count takes more than a turn");
    let (more, feeds) = resume(&mut node, client.conn);
    responses.extend(more);
    assert_eq!(xids(&responses), (1..=10).collect::<Vec<_>>());
    assert!((20..100).contains(&feeds), "{feeds}");

    // Expensive reads must be split across several engine calls even if a write is pipelined behind them.
    let frames = [set(1, "/a", b""), counts.repeat(10), set(2, "/a", b"")].concat();
    assert_eq!(node.feed(client.conn, &frames), []);
    assert_eq!(node.front.connections.outstanding(), 1 + 100);
    assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
    let mut responses = node.commit().remove(&client.conn).unwrap_or_default();
    responses.extend(resume(&mut node, client.conn).0);
    responses.extend(node.commit().remove(&client.conn).unwrap_or_default());
    assert_eq!(responses.len(), 102);
}

#[test]
fn set_watches_and_auth_count_toward_the_work_limit() {
    let mut node = Node::new();
    let client = node.client();
    let mut body = 0_i64.to_be_bytes().to_vec();
    body.put_i32(6000);
    body.extend((0..6000).flat_map(|at| text(&format!("/{at}"))));
    body.extend([0; 8]);
    let watches = request(1, ops::SET_WATCHES, &body);
    let frames = [watches, ping()].concat();
    assert_eq!(node.feed(client.conn, &frames), []);
    assert_eq!(xids(&resume(&mut node, client.conn).0)[5999..], [-1, 1, PING_XID]);
    node.actions();
    let passwords = auth("digest", format!("u:{}", "x".repeat(4000)).as_bytes());
    let responses = node.feed(client.conn, &passwords.repeat(1000)).len();
    assert!((10..1000).contains(&responses), "{responses}");
}

#[test]
fn connection_is_paused_when_its_queued_reads_reach_the_size_limit() {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &create(1, "/a", b""));
    let long = read(2, ops::EXISTS, &format!("/{}", "x".repeat(100_000)), false);
    for _ in 0..30 {
        node.feed(client.conn, &long);
    }
    assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
    let queued = node.front.connections.get(client.conn).map_or(0, |c| c.queued_bytes);
    assert!((QUEUED_BYTES_MAX..QUEUED_BYTES_MAX + long.len()).contains(&queued));
    assert_eq!(drain(&mut node, client.conn).len(), 31);
    assert_eq!(node.actions().last(), Some(&(client.conn, Action::ResumeReading)));
    assert_eq!(node.front.connections.get(client.conn).map(|c| c.queued_bytes), Some(0));
}

#[test]
fn pipelined_write_waits_for_multi_reads_only_if_their_responses_are_large() {
    let mut node = Node::new();
    let client = node.client();
    let body = [[0, 0, 0, 4, 0].to_vec(), vec![0xFF; 4], text("/a"), vec![0]].concat();
    let end = [[0xFF; 4].to_vec(), vec![1], vec![0xFF; 4]].concat();
    let multi_read = request(2, ops::MULTI_READ, &[body, end].concat());
    node.call(client, &create(0, "/a", b""));
    for (bytes, expected) in [(0, 12), (BIG, 11)] {
        node.call(client, &set(0, "/a", &vec![7; bytes]));
        let frames = [create(1, "/a", b""), multi_read.repeat(10), set(3, "/", b"")].concat();
        assert_eq!(node.feed(client.conn, &frames), []);
        assert_eq!(node.front.connections.outstanding(), expected);
        assert_eq!(drain(&mut node, client.conn).len(), 12);
    }
}

#[test]
fn completed_sync_resumes_a_paused_connection() {
    let mut node = Node::with(Config { connection_outstanding_max: 2, ..config() });
    let client = node.client();
    let syncs: Vec<u8> = (1..=3).flat_map(|xid| request(xid, ops::SYNC, &text("/a"))).collect();
    node.feed(client.conn, &syncs);
    assert_eq!(node.actions(), [(client.conn, Action::StopReading)]);
    let token = node.front.take_barrier().unwrap_or_default();
    node.front.complete_barrier(token, node.index + 1);
    assert_eq!(replies(&node.apply(&[])[&client.conn]).len(), 2);
    assert_eq!(node.commit()[&client.conn].len(), 1);
    assert_eq!(node.actions(), [(client.conn, Action::ResumeReading)]);
}
