//! Tests for streaming responses that are too large to buffer.

use super::catalog::{Arguments, Bench, multi};
use super::long_reads::{events, start, with_tree};
use super::*;

const BUDGET: usize = 4 << 20;

/// Returns a configuration that limits both the memory budget and the unsent output to `BUDGET`, like a node in a
/// small container.
fn small() -> Config {
    Config { unsent_bytes_max: BUDGET, memory_bytes_max: BUDGET, ..config() }
}

/// Returns a `multiRead` request that contains every kind of sub-request, including failing ones and ones
/// that set watches. Its response is about 16 MB.
fn mixed_reads(bench: &Bench) -> (i32, Vec<u8>) {
    let ops = [
        ops::GET_DATA,
        ops::EXISTS,
        ops::GET_CHILDREN,
        ops::GET_CHILDREN2,
        ops::FILTERED_LIST,
        ops::LIST_WITH_STATS_AND_DATA,
        ops::LIST_RECURSIVE,
        ops::LIST_WITH_OPTIONS,
    ];
    let paths = ["/t/1", "/t", "/missing", "/keeper/api_version"];
    let parts = paths.into_iter().flat_map(|path| ops.map(|op| bench.part(op, path)));
    (ops::MULTI_READ, multi(parts.cycle().take(4 * ops.len() * paths.len())))
}

/// Calls `feed` until the first part of a response is sent, and returns that part.
fn first_part(bench: &mut Bench) -> Vec<u8> {
    let mut turns = (0..10_000).map(|_| bench.node.feed_raw(bench.client.conn, &[]));
    turns.find(|output| !output.is_empty()).unwrap_or_default()
}

#[test]
fn streamed_response_matches_the_buffered_response() {
    let ((mut large, _), (mut bench, _)) = (with_tree(config()), with_tree(small()));
    for read in [mixed_reads(&bench), bench.part(ops::LIST_WITH_STATS_AND_DATA, "/t")] {
        let expected = large.run(read.0, &read.1);
        let mut rest = &*expected;
        let memory = allocation_counter::measure(|| {
            start(&mut bench, &read);
            while bench.node.actions().contains(&(bench.client.conn, Action::StopReading)) {
                let part = bench.node.feed_raw(bench.client.conn, &[]);
                assert!(rest.starts_with(&part));
                rest = &rest[part.len()..];
            }
        });
        assert!(rest.is_empty() && expected.len() > 4_000_000);
        // The first engine call produces up to 1.6 MB of output. The limit is higher than that because the output
        // buffer is copied as it grows.
        assert!(memory.bytes_max < 6_000_000, "{memory:?}");
        assert!(bench.node.front.machine.store().oldest_pin().is_none());
    }
    assert_eq!(large.node.front.metrics.reads_streamed, 0);
    assert_eq!(bench.node.front.metrics.reads_streamed, 2);
}

/// Modify three watched znodes while a large multiRead is in progress. The response must not show the changes, and
/// all three watch events must follow it.
#[test]
fn streamed_response_is_isolated_from_concurrent_writes() {
    let (mut bench, other) = with_tree(small());
    let values = (0..40).map(|number| bench.part(ops::GET_DATA, &format!("/t/{number}")));
    let read = (ops::MULTI_READ, multi(values.chain([bench.part(ops::EXISTS, "/missing")])));
    let expected = replies(&with_tree(config()).0.run(read.0, &read.1));
    start(&mut bench, &read);
    bench.node.call(other, &create(1, "/missing", b""));
    let mut output = first_part(&mut bench);
    bench.node.feed(other.conn, &[set(2, "/t/39", b""), set(3, "/t/0", b"")].concat());
    output.extend(bench.node.commit_raw().remove(&bench.client.conn).unwrap_or_default());
    output.extend(bench.node.feed_raw(bench.client.conn, &ping()));
    output.extend(bench.finish());
    let output = replies(&output);
    assert!(output[..1] == expected, "the reply differs");
    assert_eq!(events(&output[1..4]), [(1, "/missing"), (3, "/t/39"), (3, "/t/0")]);
    assert_eq!(statuses(&output[4..]), [(PING_XID, OK)]);
}

#[test]
fn unread_streamed_response_holds_little_memory() {
    let (mut bench, _) = with_tree(small());
    let (read, conn) = (mixed_reads(&bench), bench.client.conn);
    start(&mut bench, &read);
    for _ in 0..1000 {
        let unsent = bench.node.feed_raw(conn, &[]).len();
        bench.node.front.charge_in_transit(conn, unsent);
    }
    assert!((1 << 20..2 << 20).contains(&bench.node.front.admission().used_bytes()));
    bench.node.front.disconnect(conn);
    assert!(bench.node.front.machine.store().oldest_pin().is_none());
}

#[test]
fn unread_streamed_response_does_not_block_writes() {
    let (mut bench, other) = with_tree(Config { apply_steps_max: 1000, ..small() });
    let (read, conn) = (mixed_reads(&bench), bench.client.conn);
    start(&mut bench, &read);
    first_part(&mut bench);
    bench.client = other;
    bench.run(ops::REMOVE_RECURSIVE, &bench.part(ops::REMOVE_RECURSIVE, "/t").1);
    assert!(bench.node.front.machine.zxids("/t").is_none());
    assert_eq!(bench.node.front.metrics.connections_shed, 1);
    assert_eq!(bench.node.causes(), [Cause::ClientMemory]);
    assert!(bench.node.feed_raw(conn, &[]).is_empty());
}

#[test]
fn response_too_large_to_stream_fails_without_evicting_clients() {
    let (mut bench, _) = with_tree(Config { unsent_bytes_max: 1 << 20, ..small() });
    let names = (0..20).map(|number| format!("/t/0/{number}{}", "n".repeat(100_000)));
    bench.fill(names, Arguments::at(""));
    let list = bench.part(ops::GET_CHILDREN, "/t/0");
    let list_after_values = [vec![bench.part(ops::GET_DATA, "/t/1"); 20], vec![list.clone()]];
    let longer_than_a_frame = vec![bench.part(ops::GET_DATA, "/t/1"); 21_500];
    for (op, body) in [
        list,
        (ops::MULTI_READ, multi(list_after_values.concat())),
        (ops::MULTI_READ, multi(longer_than_a_frame)),
    ] {
        assert_eq!(statuses(&replies(&bench.run(op, &body))), [(1, ErrorCode::BAD_ARGUMENTS.0)]);
    }
    assert_eq!(bench.node.front.metrics.connections_shed, 0);
}

/// Simulate ClickHouse replicas that restart together and send large reads, half of them pipelined behind a write.
/// All reads must complete, although the responses add up to twice the memory budget.
#[test]
fn concurrent_oversized_reads_all_complete() {
    const MEMORY_BYTES: usize = 16 << 20;
    for (clients, request_bytes) in [(8, MEMORY_BYTES / 4 - 100), (24, MEMORY_BYTES / 12)] {
        let mut bench = Bench::new(Config { memory_bytes_max: MEMORY_BYTES, ..config() });
        bench.node.front.allow_large_writes(MEMORY_BYTES);
        let path = format!("/{}", "n".repeat(2000));
        bench.fill([path.clone()], Arguments { data: &[7; 3000], ..Arguments::at("") });
        let part = bench.part(ops::GET_DATA, &path);
        let reads = multi(vec![part.clone(); request_bytes / (9 + part.1.len())]);
        let input = [set(1, "/", b""), request(2, ops::MULTI_READ, &reads)];
        let (read_only, with_write, node) = (&input[1], input.concat(), &mut bench.node);
        let mut clients: Vec<_> = (0..clients)
            .map(|number| {
                let input = if number % 2 == 0 { read_only } else { &with_write };
                (Bench::connect(node).conn, input.chunks(64 << 10), Vec::new())
            })
            .collect();
        for _ in 0..5000 {
            let mut applied = node.commit_raw();
            for (conn, input, output) in &mut clients {
                output.extend(applied.remove(conn).unwrap_or_default());
                let is_read = node.front.connections.get(*conn).is_some_and(|c| !c.stopped);
                let chunk = if is_read { input.next() } else { None };
                output.extend(node.feed_raw(*conn, chunk.unwrap_or_default()));
            }
        }
        assert_eq!(
            (node.front.metrics.connections_shed, node.front.connections.outstanding()),
            (0, 0)
        );
        assert!(node.front.machine.store().oldest_pin().is_none());
        assert!(
            clients.iter().all(|client| statuses(&replies(&client.2)).last() == Some(&(2, OK)))
        );
    }
}
