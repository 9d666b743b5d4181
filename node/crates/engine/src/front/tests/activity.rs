//! Tests for the statistics of the admin API: hot paths, slow requests and the history of sessions.

use super::super::{EndCause, Hot};
use super::*;
use crate::machine::{put_end, put_header};

/// Sends a write and commits it after `latency_us`.
fn write_slowly(node: &mut Node, client: Client, frame: &[u8], latency_us: i64) {
    node.feed(client.conn, frame);
    node.now_us += latency_us;
    node.commit();
}

#[test]
fn hot_path_counts_are_exact_at_low_request_rates_and_expire_over_time() {
    let mut node = Node::new();
    let client = node.client();
    node.call(client, &create(1, "/a", &[0; 1000]));
    node.call(client, &get(1, "/a"));
    node.call(client, &ping());
    let mut multi = Vec::new();
    put_header(ops::DELETE, false, -1, &mut multi);
    multi.extend(&delete(0, "/b/c")[12..]);
    put_end(&mut multi);
    node.call(client, &request(1, ops::MULTI, &multi));

    let hot = node.front.hot_paths(10);
    let paths: Vec<_> =
        hot.paths.iter().map(|p| (&*p.name, p.reads, p.writes, p.bytes / 1000)).collect();
    assert_eq!(paths, [("/a", 1, 1, 2), ("/b/c", 0, 1, 0)]);
    assert_eq!(hot.parents.iter().map(|parent| &*parent.name).collect::<Vec<_>>(), ["/", "/b"]);
    assert_eq!(hot.paths[0].session, client.session);
    node.tick(210);
    assert_eq!(node.front.hot_paths(10).paths, []);
}

#[test]
fn hot_path_names_its_busiest_session_and_not_the_latest() {
    let mut node = Node::new();
    let (heavy, light) = (node.client(), [(); 8].map(|()| node.client()));
    for client in light.into_iter().cycle().take(40) {
        node.feed(heavy.conn, &get(1, "/a"));
        node.feed(client.conn, &get(1, "/a"));
        node.tick(1);
    }
    assert_eq!(node.front.hot_paths(1).paths[0].session, heavy.session);
    node.tick(210);
    node.feed(light[0].conn, &get(1, "/a"));
    assert_eq!(node.front.hot_paths(1).paths[0].session, light[0].session);
}

fn multi_of(op: i32, frames: &[Vec<u8>]) -> Vec<u8> {
    let mut body = Vec::new();
    for frame in frames {
        body.extend(&frame[8..12]);
        body.extend([0, 255, 255, 255, 255]);
        body.extend(&frame[12..]);
    }
    put_end(&mut body);
    request(1, op, &body)
}

fn check(path: &str) -> Vec<u8> {
    request(0, ops::CHECK, &delete(0, path)[12..])
}

fn counts(rows: &[Hot]) -> Vec<(&str, u64, u64)> {
    rows.iter().map(|row| (&*row.name, row.reads, row.writes)).collect()
}

#[test]
fn every_operation_of_a_multi_counts_and_a_check_is_not_a_write() {
    let mut node = Node::new();
    let client = node.client();
    let writes = multi_of(ops::MULTI, &[check("/epoch"), set(0, "/a", b""), set(0, "/a", b"")]);
    write_slowly(&mut node, client, &writes, 150_000);
    node.feed(client.conn, &multi_of(ops::MULTI_READ, &[get(0, "/a"), get(0, "/b")]));

    let hot = node.front.hot_paths(10);
    assert_eq!(counts(&hot.paths), [("/a", 1, 2), ("/b", 1, 0), ("/epoch", 1, 0)]);
    let operations = [("getData", 2, 0), ("setData", 0, 2), ("check", 1, 0), ("connect", 0, 1)];
    assert_eq!(counts(&hot.operations), operations);
    assert_eq!(counts(&hot.identities), [("anonymous", 3, 2)]);
    assert_eq!(node.front.slow_requests(1).requests[0].path, "/a");
}

#[test]
fn end_of_a_huge_multi_is_sampled() {
    let mut node = Node::new();
    let client = node.client();
    let frames = [vec![get(0, "/first"); 3000], vec![get(0, "/last"); 3000]].concat();
    node.feed(client.conn, &multi_of(ops::MULTI_READ, &frames));
    let paths = node.front.hot_paths(10).paths;
    assert_eq!(paths.len(), 2);
    assert!(paths.iter().all(|path| (2000..4000).contains(&path.reads)), "{paths:?}");
}

#[test]
fn load_of_an_address_includes_its_ended_sessions() {
    let mut node = Node::new();
    for _ in 0..3 {
        let client = node.client();
        node.call(client, &get(1, "/a"));
        node.call(client, &request(1, ops::CLOSE_SESSION, &[]));
        node.front.disconnect(client.conn);
    }
    assert_eq!(counts(&node.front.hot_paths(10).addresses), [("127.0.0.1", 3, 6)]);
}

#[test]
fn longest_child_list_follows_creates_and_deletes() {
    let mut node = Node::new();
    let client = node.client();
    let child = |number: usize| format!("/queue/{number:0996}");
    node.call(client, &create(1, "/queue", b""));
    assert_eq!(node.front.machine().store().longest_child_list(), None);
    for number in 0..300 {
        node.call(client, &create(1, &child(number), b""));
    }
    let longest = |node: &Node| node.front.machine().store().longest_child_list();
    assert_eq!(longest(&node), Some(("/queue".into(), 300_000)));
    for number in 1..300 {
        node.call(client, &delete(1, &child(number)));
    }
    assert_eq!(longest(&node), Some(("/queue".into(), 1000)));
    node.call(client, &delete(1, &child(0)));
    node.call(client, &delete(1, "/queue"));
    assert_eq!(longest(&node), None);
}

#[test]
fn sampling_finds_a_hot_path_among_many_cold_ones() {
    let mut node = Node::new();
    let client = node.client();
    for number in 0..20_000 {
        node.feed(client.conn, &[get(1, "/hot"), get(1, &format!("/cold/{number}"))].concat());
    }
    let hot = node.front.hot_paths(1);
    assert_eq!(hot.paths[0].name, "/hot");
    assert!((16_000..24_000).contains(&hot.paths[0].reads), "{hot:?}");
    let parents = node.front.hot_paths(2).parents;
    let cold = parents.iter().find(|parent| parent.name == "/cold");
    assert!(cold.is_some_and(|cold| (16_000..24_000).contains(&cold.reads)), "{parents:?}");
}

#[test]
fn recording_statistics_for_repeated_reads_does_not_allocate_memory() {
    let mut node = Node::new();
    let client = node.client();
    let frame = get(1, "/zookeeper");
    let mut serve = |count| {
        for _ in 0..count {
            node.front.feed(client.conn, &frame, node.now_us);
            let output = node.front.take_output(client.conn);
            node.front.recycle(output);
        }
    };
    serve(10);
    assert_eq!(allocation_counter::measure(|| serve(1000)).count_total, 0);
}

#[test]
fn recorded_paths_are_truncated_at_a_character_boundary() {
    let mut node = Node::new();
    let client = node.client();
    node.call(client, &get(1, &format!("/{}", "é".repeat(1000))));
    assert_eq!(node.front.hot_paths(1).paths[0].name, format!("/{}", "é".repeat(127)));
}

#[test]
fn slow_requests_include_writes_and_the_reads_queued_behind_them() {
    let mut node = Node::new();
    let client = node.client();
    write_slowly(&mut node, client, &create(1, "/fast", b""), 99_000);
    write_slowly(&mut node, client, &[set(1, "/fast", b""), get(2, "/queued")].concat(), 150_000);
    node.front.set_slow_request_threshold(200_000);
    write_slowly(&mut node, client, &set(1, "/fast", b""), 150_000);

    let slow = node.front.slow_requests(10).requests;
    let found: Vec<_> = slow.iter().map(|r| (r.operation, &*r.path, r.latency_us)).collect();
    assert_eq!(found, [("getData", "/queued", 150_000), ("setData", "/fast", 150_000)]);
    assert_eq!((slow[0].session, &*slow[0].address), (client.session, "127.0.0.1"));
}

#[test]
fn slow_request_log_is_rate_limited_but_still_records_outliers() {
    let mut node = Node::new();
    let client = node.client();
    write_slowly(&mut node, client, &set(1, "/burst", b"").repeat(500), 100_000);
    write_slowly(&mut node, client, &set(1, "/outlier", b""), 300_000);
    let slow = node.front.slow_requests(1000);
    assert_eq!((slow.total, slow.requests.len()), (501, 21));
    assert_eq!(slow.requests[0].path, "/outlier");
}

#[test]
fn expired_session_is_recorded_with_its_last_connection() {
    let mut node = Node::new();
    node.tick(1);
    let client = node.client();
    node.call(client, &create_with(1, "/lock", b"", 1, (31, "world", "anyone")));
    node.tick(10);
    node.front.disconnect(client.conn);
    node.tick(110);
    node.commit();

    let ended = node.front.session_history().ended(None, 10).remove(0);
    assert_eq!((ended.session, ended.cause), (client.session, EndCause::Expired));
    assert_eq!((ended.ephemerals, ended.idle_ms), (1, Some(12_000)));
    let machine = node.front.machine();
    assert_eq!((ended.zxid, ended.time_ms), (machine.last_zxid(), machine.time_ms()));
    let Some(last) = ended.last_connection else { unreachable!() };
    assert_eq!((&*last.address, last.member, last.timeout_ms), ("127.0.0.1", 1, 10_000));
    let closed = node.front.session_history().closed_connections(Some(client.session), 10);
    assert_eq!(closed.len(), 1);
    assert_eq!(last.disconnect.map(|disconnect| disconnect.reason), Some(closed[0].reason.clone()));
}

#[test]
fn connection_closed_by_the_server_is_recorded_once_with_its_reason() {
    let mut node = Node::new();
    let client = node.client();
    node.front.drain(1);
    node.front.disconnect(client.conn);
    let closed = node.front.session_history().closed_connections(None, 10);
    let reasons: Vec<_> = closed.iter().map(|closed| &*closed.reason).collect();
    assert_eq!(reasons, ["the node is being drained"]);
}

#[test]
fn bounded_session_history_keeps_expired_sessions_when_many_others_close() {
    let mut node = Node::new();
    let expired = node.client();
    node.tick(110);
    node.commit();
    for _ in 0..2100 {
        let client = node.client();
        node.call(client, &request(1, ops::CLOSE_SESSION, &[]));
        node.front.disconnect(client.conn);
    }
    let ended = node.front.session_history().ended(None, usize::MAX);
    assert_eq!((ended.len(), ended[0].cause), (2048 + 1, EndCause::Closed));
    assert_eq!(
        node.front.session_history().ended(Some(expired.session), 1)[0].cause,
        EndCause::Expired
    );
    assert_eq!(node.front.session_history().closed_connections(None, 1), []);
}
