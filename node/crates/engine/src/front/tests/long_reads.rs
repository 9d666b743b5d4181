//! Tests of reads that span several engine calls: consistency, watches, ordering and limits.

use super::super::limits::OVERDUE_STEPS_MAX;
use super::catalog::{Arguments, Bench, multi};
use super::*;
use crate::machine::{EventKind, put_end, put_error, put_header};

const VALUE_BYTES: usize = 100_000;

/// Returns a test node and a second client. The node's `/t` subtree is large enough that listing it with its data
/// takes several engine calls.
pub fn with_tree(config: Config) -> (Bench, Client) {
    let mut bench = Bench::new(config);
    bench.fill_children("/t", 40, Arguments { data: &vec![7; VALUE_BYTES], ..Arguments::at("") });
    let other = Bench::connect(&mut bench.node);
    (bench, other)
}

fn list(bench: &Bench) -> (i32, Vec<u8>) {
    bench.part(ops::LIST_WITH_STATS_AND_DATA, "/t")
}

pub fn start(bench: &mut Bench, (op, body): &(i32, Vec<u8>)) {
    assert_eq!(bench.node.feed(bench.client.conn, &request(1, *op, body)), []);
    assert!(bench.node.front.machine.store().oldest_pin().is_some());
}

pub fn events(replies: &[Reply]) -> Vec<(i32, &str)> {
    replies
        .iter()
        .map(|reply| {
            (reply.body[3].into(), Reader::new(&reply.body[8..]).string().unwrap_or_default())
        })
        .collect()
}

#[test]
fn long_read_is_isolated_from_concurrent_writes() {
    let (mut bench, other) = with_tree(config());
    let read = list(&bench);
    let expected = replies(&bench.run(read.0, &read.1));
    bench.run(ops::REMOVE_WATCHES, &bench.part(ops::REMOVE_WATCHES, "/t").1);
    start(&mut bench, &read);
    for write in [set(1, "/t/39", b""), delete(2, "/t/38"), create(3, "/t/new", b"")] {
        assert_eq!(bench.node.call(other, &write).error, OK);
    }
    let output = replies(&bench.finish());
    assert!(output[..1] == expected, "the reply differs");
    assert_eq!(events(&output[1..]), [(EventKind::ChildrenChanged as i32, "/t")]);
    bench.node.tick(1);
    assert_eq!(bench.node.front.machine.history_bytes(), 0);
}

#[test]
fn multi_read_watches_fire_for_changes_during_the_read() {
    let (mut bench, other) = with_tree(config());
    let watched = ["/t/1", "/t/2", "/new", "/t/3", "/keeper/api_version"]
        .map(|path| bench.part(ops::EXISTS, path));
    let body = multi([list(&bench)].into_iter().chain(watched));
    start(&mut bench, &(ops::MULTI_READ, body));
    for write in [set(1, "/t/1", b""), delete(2, "/t/2"), create(3, "/new", b"")] {
        bench.node.call(other, &write);
    }
    let output = replies(&bench.finish());
    assert_eq!(statuses(&output[..1]), [(1, OK)]);
    assert_eq!(events(&output[1..]), [(4, "/t"), (3, "/t/1"), (2, "/t/2"), (1, "/new")]);
    bench.node.feed(other.conn, &[set(4, "/t/1", b""), set(5, "/t/3", b"")].concat());
    assert_eq!(events(&bench.node.commit()[&bench.client.conn]), [(3, "/t/3")]);
}

/// A client pipelines 40 reads of a large znode and then deletes it. The delete must be applied before the reads
/// finish, and every read must still return the data.
#[test]
fn pipelined_write_does_not_wait_for_a_long_read() {
    let mut bench = Bench::new(config());
    let (conn, other) = (bench.client.conn, bench.node.client());
    bench.node.feed(other.conn, &create(1, "/a", &vec![7; VALUE_BYTES]));
    let frames = [
        create(1, "/b", b""),
        get(2, "/a").repeat(40),
        delete(3, "/a"),
        request(4, ops::CLOSE_SESSION, &[]),
    ];
    bench.node.feed(conn, &frames.concat());
    let mut output = bench.node.commit().remove(&conn).unwrap_or_default();
    assert!(output.len() < 15 && bench.node.front.machine.zxids("/a").is_none());
    output.extend(replies(&bench.finish()));
    assert_eq!(
        statuses(&output),
        [vec![(1, OK)], vec![(2, OK); 40], vec![(3, OK), (4, OK)]].concat()
    );
    assert!(output[1..41].iter().all(|reply| data_of(reply).len() == VALUE_BYTES));
    assert_eq!(bench.node.front.drain(0), 1, "only the other connection is still open");
}

#[test]
fn old_znode_versions_kept_for_a_long_read_use_bounded_memory() {
    let (mut bench, other) =
        with_tree(Config { memory_bytes_max: 12 << 20, apply_steps_max: 1000, ..config() });
    let (read, reader) = (list(&bench), bench.client);
    let expected = replies(&bench.run(read.0, &read.1));
    start(&mut bench, &read);
    bench.client = other;
    let (op, body) = bench.part(ops::REMOVE_RECURSIVE, "/t");
    bench.run_observed(op, &body, |node| assert!(node.front.machine.history_bytes() < 2 << 20));
    assert!(bench.node.feed(reader.conn, &[])[..1] == expected, "the reply differs");
}

#[test]
fn read_that_delays_writes_for_too_long_is_aborted() {
    let (mut bench, other) =
        with_tree(Config { memory_bytes_max: 12 << 20, apply_steps_max: 1000, ..config() });
    bench.fill_children("/wide", 2000, Arguments::at(""));
    let empty_list =
        bench.body(ops::FILTERED_LIST, Arguments { flags: 2, ..Arguments::at("/wide") });
    start(&mut bench, &(ops::MULTI_READ, multi(vec![(ops::FILTERED_LIST, empty_list); 5000])));
    let (op, body) = bench.part(ops::REMOVE_RECURSIVE, "/t");
    assert_eq!(bench.node.call(other, &request(1, op, &body)).error, OK);
    assert!(bench.node.actions().contains(&(bench.client.conn, Action::Abort)));
    assert_eq!(bench.node.front.metrics.reads_aborted, 1);
}

#[test]
fn concurrent_long_reads_cannot_delay_writes_indefinitely() {
    let (mut bench, other) =
        with_tree(Config { memory_bytes_max: 12 << 20, apply_steps_max: 1000, ..config() });
    bench.fill_children("/wide", 2000, Arguments::at(""));
    let empty_list =
        bench.body(ops::FILTERED_LIST, Arguments { flags: 2, ..Arguments::at("/wide") });
    for count in [5000, 5000, 5000, 11] {
        bench.client = Bench::connect(&mut bench.node);
        let body = multi(vec![(ops::FILTERED_LIST, empty_list.clone()); count]);
        start(&mut bench, &(ops::MULTI_READ, body));
    }
    let (op, body) = bench.part(ops::REMOVE_RECURSIVE, "/t");
    let before = bench.node.front.machine.steps();
    assert_eq!(bench.node.call(other, &request(1, op, &body)).error, OK);
    assert!(bench.node.front.machine.steps() - before < 2 * OVERDUE_STEPS_MAX);
    assert_eq!(bench.node.front.metrics.reads_aborted, 3);
    assert_eq!(bench.node.causes(), [Cause::LongRead]);
    assert_eq!(statuses(&replies(&bench.finish())), [(1, OK)], "the short read survives");
}

#[test]
fn disconnect_during_a_long_read_unpins_the_state_version() {
    let (mut bench, _) = with_tree(config());
    let read = list(&bench);
    start(&mut bench, &read);
    bench.node.front.disconnect(bench.client.conn);
    assert!(bench.node.front.machine.store().oldest_pin().is_none());
}

#[test]
fn zookeeper_multi_read_returns_results_and_errors_together() {
    let mut bench = Bench::new(config());
    let client = bench.node.client();
    bench.node.call(client, &create(1, "/a", b"data"));
    let mut expected = Vec::new();
    put_header(ops::GET_DATA, false, 0, &mut expected);
    expected.extend(bench.node.call(client, &get(1, "/a")).body);
    put_error(ErrorCode::NO_NODE, &mut expected);
    put_header(ops::GET_CHILDREN, false, 0, &mut expected);
    expected.put_i32(0);
    put_end(&mut expected);
    let mut call = |last| {
        let parts = [(ops::GET_DATA, "/a"), (ops::GET_DATA, "/x"), (last, "/a")]
            .map(|(op, path)| bench.part(op, path));
        let reply = bench.node.call(client, &request(1, ops::MULTI_READ, &multi(parts)));
        (reply.error, reply.body)
    };
    assert_eq!(call(ops::GET_CHILDREN), (OK, expected));
    for bad in [ops::GET_ACL, ops::DELETE] {
        assert_eq!(call(bad), (ErrorCode::MARSHALLING_ERROR.0, vec![]));
    }
}
