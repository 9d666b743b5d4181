//! Tests for ClickHouse Keeper's protocol extensions.

use super::catalog::{Arguments, Bench, multi};
use super::*;

/// The opcode and error code of one result in a `multiRead` response.
type Result = (i32, i32);

fn node() -> Node {
    Node::with(Config { zone: "a".into(), ..config() })
}

fn get_data(node: &mut Node, client: Client, path: &str) -> std::result::Result<Vec<u8>, i32> {
    let reply = node.call(client, &get(1, path));
    if reply.error == OK { Ok(data_of(&reply)) } else { Err(reply.error) }
}

/// Builds a `multiRead` request from (opcode, path, watch flag) tuples.
fn multi_read(reads: &[(i32, &str, bool)]) -> Vec<u8> {
    let mut body = Vec::new();
    for &(op, path, watch) in reads {
        crate::machine::put_header(op, false, -1, &mut body);
        body.put_string(path);
        body.put_bool(watch);
        if op == ops::FILTERED_LIST {
            body.put_u8(0);
        }
    }
    crate::machine::put_end(&mut body);
    request(7, ops::MULTI_READ, &body)
}

#[test]
fn feature_flags_reflect_the_configuration() {
    let mut node = node();
    let client = node.client();
    assert_eq!(get_data(&mut node, client, "/keeper/feature_flags"), Ok(vec![0xff, 0xff]));
    assert_eq!(get_data(&mut node, client, "/keeper/availability_zone"), Ok(b"a".to_vec()));

    let mut node = Node::with(Config { ttl_enabled: false, ..config() });
    let client = node.client();
    assert_eq!(get_data(&mut node, client, "/keeper/feature_flags"), Ok(vec![0xff, 0xf7]));
    let zone = get_data(&mut node, client, "/keeper/availability_zone");
    assert_eq!(zone, Err(ErrorCode::NO_NODE.0));
}

#[test]
fn keeper_znodes_are_readable_but_not_stored_in_the_tree() {
    let mut node = node();
    let client = node.client();
    let digest = node.front.digest().2;
    let names = node.call(client, &read(1, ops::GET_CHILDREN, "/", false));
    assert!(!String::from_utf8_lossy(&names.body).contains("keeper\0"));
    let own = node.call(client, &read(1, ops::GET_CHILDREN, "/keeper", false));
    assert_eq!(Reader::new(&own.body).i32(), Ok(4));
    assert_eq!(node.call(client, &read(1, ops::EXISTS, "/keeper", false)).error, OK);
    assert_eq!(node.front.digest().2, digest);
    assert_eq!(node.call(client, &set(2, "/keeper", b"x")).error, ErrorCode::NO_NODE.0);

    // Real znodes can be created under `/keeper`, but they must not hide the virtual feature flags znode.
    for path in ["/keeper", "/keeper/feature_flags", "/keeper/mine"] {
        assert_eq!(node.call(client, &create(3, path, b"own")).error, OK);
    }
    assert_eq!(get_data(&mut node, client, "/keeper"), Ok(b"own".to_vec()));
    assert_eq!(get_data(&mut node, client, "/keeper/mine"), Ok(b"own".to_vec()));
    assert_eq!(get_data(&mut node, client, "/keeper/feature_flags"), Ok(vec![0xff, 0xff]));
}

#[test]
fn multi_read_response_format_differs_for_clickhouse_and_zookeeper_clients() {
    let mut node = node();
    let (plain, clickhouse) = (node.client(), node.client());
    assert!(get_data(&mut node, clickhouse, "/keeper/feature_flags").is_ok());
    assert_eq!(node.call(plain, &create(1, "/a", b"A")).error, OK);
    let frame = multi_read(&[(ops::GET_DATA, "/no", false)]);
    let results = |reply: &Reply| -> (Result, usize) {
        let mut body = Reader::new(&reply.body);
        let op = body.i32().unwrap_or_default();
        let _ = body.bool();
        ((op, body.i32().unwrap_or_default()), body.rest().len() - 9)
    };
    let no_node = ErrorCode::NO_NODE.0;
    assert_eq!(results(&node.call(plain, &frame)), ((ops::ERROR, no_node), 4));
    assert_eq!(results(&node.call(clickhouse, &frame)), ((ops::GET_DATA, no_node), 0));

    let frame = multi_read(&[(ops::FILTERED_LIST, "/a", false)]);
    assert_eq!(results(&node.call(clickhouse, &frame)), ((ops::GET_CHILDREN2, OK), 4 + 68));
    let frame = multi_read(&[(ops::SET_DATA, "/a", false)]);
    assert_eq!(node.call(clickhouse, &frame).error, ErrorCode::MARSHALLING_ERROR.0);
}

/// Clients written for RaftKeeper 2.x use the ClickHouse extensions without reading the feature flags first.
#[test]
fn clickhouse_extensions_work_without_reading_feature_flags() {
    let bench = || {
        let mut bench = Bench::new(config());
        bench.fill_children("/t", 3, Arguments::at(""));
        bench
    };
    for op in (ops::FILTERED_LIST..=ops::LIST_WITH_OPTIONS).chain([ops::EXISTS, ops::GET_CHILDREN2])
    {
        let (mut flagged, mut plain) = (bench(), bench());
        let (part, missing) = (plain.part(op, "/t"), plain.part(ops::GET_DATA, "/missing"));
        for (outer, body) in [
            (ops::MULTI_READ, multi([missing, part.clone()])),
            (ops::MULTI, multi([part.clone()])),
            part,
        ] {
            (flagged.client, plain.client) =
                (Bench::connect(&mut flagged.node), plain.node.client());
            let output = plain.run(outer, &body);
            assert_eq!(output, flagged.run(outer, &body), "opcode {op} in {outer}");
            assert_ne!(replies(&output)[0].error, ErrorCode::UNIMPLEMENTED.0);
        }
    }
}

#[test]
fn only_clickhouse_clients_may_exceed_the_frame_limit() {
    const BYTES_MAX: usize = 100_000;
    let mut bench =
        Bench::new(Config { frame_bytes_max: 5000, memory_bytes_max: 1 << 20, ..config() });
    bench.node.front.allow_large_writes(BYTES_MAX);
    let too_large = ErrorCode::BAD_ARGUMENTS.0;
    let repeated = |op, bytes: usize| {
        let part = bench.part(op, "/");
        multi(vec![part.clone(); bytes / (9 + part.1.len())])
    };
    let value = |bytes| {
        bench.body(ops::SET_DATA, Arguments { data: &vec![7; bytes], ..Arguments::at("/") })
    };
    let too_long = request(1, ops::MULTI_READ, &repeated(ops::EXISTS, BYTES_MAX + 20));
    for (op, body, expected) in [
        (ops::MULTI_READ, repeated(ops::EXISTS, BYTES_MAX - 20), OK),
        (ops::MULTI, repeated(ops::CHECK, BYTES_MAX - 20), OK),
        (ops::SET_DATA, value(BYTES_MAX - 21), OK),
        (ops::SET_WATCHES, vec![0; 6000], too_large),
        (ops::RECONFIG, vec![0; 6000], too_large),
    ] {
        let output = statuses(&replies(&bench.run(op, &body)));
        assert_eq!(output.last(), Some(&(1, expected)), "opcode {op}");
        let plain = bench.node.client();
        assert_eq!(bench.node.feed(plain.conn, &request(1, op, &body)), []);
        assert_eq!(bench.node.actions(), [(plain.conn, Action::Close)]);
    }
    assert_eq!(bench.node.causes(), [Cause::RequestSize]);
    bench.node.feed(bench.client.conn, &too_long);
    assert_eq!(bench.node.causes(), [Cause::LargeRequestSize]);
    assert_eq!(bench.node.actions(), [(bench.client.conn, Action::Close)]);
}

#[test]
fn advertised_request_size_is_the_largest_write_whichever_bound_is_lowest() {
    for (write_bytes_max, unsent_bytes_max, memory_bytes_max, expected) in [
        (100_000, 1 << 20, 1 << 20, 100_000),
        (100_000, 120_000, 1 << 20, 60_000),
        (100_000, 1 << 20, 200_000, 50_000),
        (1000, 1 << 20, 1 << 20, 5000),
    ] {
        let config =
            Config { frame_bytes_max: 5000, unsent_bytes_max, memory_bytes_max, ..config() };
        let mut node = Node::with(config);
        node.front.allow_large_writes(write_bytes_max);
        let client = node.client();
        assert!(get_data(&mut node, client, "/keeper/feature_flags").is_ok());
        let advertised = get_data(&mut node, client, "/keeper/max_request_size");
        assert_eq!(advertised, Ok(expected.to_string().into_bytes()));

        // The frame's length field is not counted.
        let value_bytes = expected + 4 - set(1, "/", b"").len();
        assert_eq!(node.call(client, &set(1, "/", &vec![7; value_bytes])).error, OK);
        node.feed(client.conn, &set(2, "/", &vec![7; value_bytes + 1]));
        assert_eq!(node.actions(), [(client.conn, Action::Close)]);
    }
}

#[test]
fn clickhouse_multi_read_sets_requested_watches() {
    let mut node = node();
    let (writer, client) = (node.client(), node.client());
    assert!(get_data(&mut node, client, "/keeper/feature_flags").is_ok());
    for path in ["/a", "/b"] {
        assert_eq!(node.call(writer, &create(1, path, b"")).error, OK);
    }
    let frame = multi_read(&[
        (ops::GET_DATA, "/a", true),
        (ops::GET_DATA, "/b", false),
        (ops::GET_DATA, "/c", true),
        (ops::EXISTS, "/d", true),
    ]);
    assert_eq!(node.call(client, &frame).error, OK);
    for path in ["/a", "/b", "/c", "/d"] {
        let frame = if path < "/c" { set(2, path, b"x") } else { create(2, path, b"") };
        node.feed(writer.conn, &frame);
        let events = node.commit().remove(&client.conn).unwrap_or_default().len();
        assert_eq!(events, usize::from(matches!(path, "/a" | "/d")), "{path}");
    }
}

/// The rejection must carry protocol version 0. This tells a ClickHouse client that asked for compression to
/// reconnect without compression.
#[test]
fn unsupported_clickhouse_protocol_versions_are_rejected() {
    for (version, added) in [(10, 0), (11, 1), (12, 2)] {
        let mut node = node();
        let conn = node.front.connect("127.0.0.1", node.now_us);
        let mut frame = version_of(version, added);
        frame.extend(connect_request(0, [0; 16], 10_000).split_off(8));
        let response = node.feed_raw(conn, &frame);
        assert_eq!(connect_response(&response), (0, 0, [0; 16]));
        assert_eq!(node.actions(), [(conn, Action::Close)]);
    }
}

/// Returns the first bytes of a ClickHouse handshake for protocol `version`. Newer versions have `added` extra
/// bytes, which ClickHouse leaves out of the length prefix.
fn version_of(version: i32, added: usize) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_i32(45);
    out.put_i32(version);
    out.extend(vec![1; added]);
    out
}

/// Returns ClickHouse's handshake for `use_xid_64`.
pub(super) fn wide_handshake() -> Vec<u8> {
    [version_of(11, 0), vec![0], connect_request(0, [0; 16], 10_000).split_off(8)].concat()
}

/// Converts request or response frames to 64-bit xids. Positive xids get a nonzero upper half.
pub(super) fn widen(frames: &[u8]) -> Vec<u8> {
    let (mut reader, mut out) = (Reader::new(frames), Vec::new());
    while let Ok(Some(frame)) = reader.buf() {
        let mut frame = Reader::new(frame);
        let xid = i64::from(frame.i32().unwrap_or_default());
        let xid = if xid > 0 { xid << 32 | 0x8000_0000 | xid } else { xid };
        out.extend(framed(&[&xid.to_be_bytes(), frame.rest()].concat()));
    }
    assert!(reader.is_empty());
    out
}

#[test]
fn handshake_for_64_bit_xids_is_accepted_wherever_it_is_split() {
    let frames = [wide_handshake(), widen(&ping())].concat();
    for at in 0..frames.len() {
        let mut node = node();
        let conn = node.front.connect("127.0.0.1", node.now_us);
        for part in [&frames[..at], &frames[at..]] {
            assert_eq!(node.feed_raw(conn, part), []);
        }
        let output = node.commit_raw().remove(&conn).unwrap_or_default();
        assert_eq!(output[..8], [0, 0, 0, 37, 0, 0, 0, 11]);
        assert_eq!(output[41..53], [0, 0, 0, 20, 255, 255, 255, 255, 255, 255, 255, 254]);
    }
}

/// Sends `frames` through a follower, and returns all that the client receives.
fn transcript(frames: &[Vec<u8>], is_wide: bool) -> Vec<u8> {
    let small = Config { unsent_bytes_max: 4 << 20, memory_bytes_max: 4 << 20, ..config() };
    let (mut leader, mut follower) = (Node::member(2), Node::with(small));
    let conn = follower.front.connect("127.0.0.1", follower.now_us);
    let mut exchange = |bytes: &[u8]| {
        let mut output = follower.feed_raw(conn, bytes);
        loop {
            if let Some((_, batch)) = follower.front.next_batch(usize::MAX) {
                let entry = leader.front.build_entry(5000, &[&batch]).unwrap_or_default();
                leader.apply(&entry);
                output.extend(follower.apply(&entry).into_values().flatten());
            } else if follower.actions().contains(&(conn, Action::StopReading)) {
                output.extend(follower.feed_raw(conn, &[]));
            } else {
                return [output, follower.commit_raw().into_values().flatten().collect()].concat();
            }
        }
    };
    exchange(&if is_wide { wide_handshake() } else { connect_request(0, [0; 16], 10_000) });
    let output = frames.iter().flat_map(|f| exchange(&if is_wide { widen(f) } else { f.clone() }));
    let output = output.collect();
    assert_eq!(follower.front.metrics.reads_streamed, 1);
    assert_eq!(leader.front.digest(), follower.front.digest());
    output
}

#[test]
fn connection_with_64_bit_xids_differs_only_in_the_xids() {
    let mut missed_watch = 0_i64.to_be_bytes().to_vec();
    missed_watch.put_i32(1);
    missed_watch.put_string("/a");
    missed_watch.extend([0; 8]);
    let frames = [
        get(1, "/keeper/feature_flags"),
        auth("digest", b"user:password"),
        request(2, ops::SASL, &framed(b"")),
        [create(3, "/a", &vec![7; 500_000]), create(4, "/a", b""), get(5, "/none"), ping()]
            .concat(),
        multi_read(&[(ops::GET_DATA, "/a", true); 12]),
        multi_read(&[(ops::EXISTS, "/none", false), (ops::FILTERED_LIST, "/", true)]),
        [set(8, "/a", b""), create(9, "/b", b"")].concat(),
        request(-8, ops::SET_WATCHES, &missed_watch),
        request(10, ops::SYNC, &text("/")),
        request(11, 9999, &[]),
        ping(),
        request(i32::MAX, ops::CLOSE_SESSION, &[]),
    ];
    let narrow = transcript(&frames, false);
    let xids: Vec<i32> = replies(&narrow).iter().map(|reply| reply.xid).collect();
    assert_eq!(xids, [1, -4, 2, 3, 4, 5, -2, 7, 7, -1, 8, -1, 9, -1, -8, 10, 11, -2, i32::MAX]);
    assert!(transcript(&frames, true) == widen(&narrow));
}

/// Builds the body of a `listWithOptions`. `flags` holds watch, filter, stats, data and recursive.
pub fn list_options(path: &str, flags: [u8; 5], results_max: u32, shuffle: bool) -> Vec<u8> {
    let (version, limit) = (1_i32.to_be_bytes(), results_max.to_be_bytes());
    [&version[..], &text(path), &flags, &limit, &[shuffle.into()]].concat()
}

/// Decodes a response to `listWithOptions` into (paths, number of Stats, data, truncated).
fn listed(reply: &Reply) -> (Vec<String>, usize, Vec<String>, bool) {
    let strings = |body: &mut Reader<'_>| -> Vec<String> {
        (0..body.i32().unwrap_or(0)).filter_map(|_| body.string().ok().map(Into::into)).collect()
    };
    let mut body = Reader::new(&reply.body);
    let paths = strings(&mut body);
    let stats = body.take(68).and_then(|_| body.i32()).unwrap_or(0) as usize;
    assert!(body.take(68 * stats).is_ok());
    let result = (paths, stats, strings(&mut body), body.bool() == Ok(true));
    assert!(reply.error == OK && body.is_empty(), "{reply:?}");
    result
}

#[test]
fn list_with_options_filters_limits_and_descends() {
    let mut node = node();
    let client = node.client();
    for (path, flags, perms) in [("/t", 0, 31), ("/t/a", 0, 31), ("/t/a/e", 1, 31), ("/t/b", 0, 31)]
        .into_iter()
        .chain([("/u", 0, 31), ("/u/closed", 0, 30), ("/u/closed/below", 0, 31)])
    {
        node.call(
            client,
            &create_with(1, path, path.as_bytes(), flags, (perms, "world", "anyone")),
        );
    }
    let mut call = |path, flags, results_max| {
        let body = list_options(path, flags, results_max, false);
        node.call(client, &request(1, ops::LIST_WITH_OPTIONS, &body))
    };
    for (path, flags, results_max, expected) in [
        ("/t", [0, 0, 0, 0, 0], 0, ("a b", 0, "", false)),
        ("/t", [0, 0, 1, 0, 0], 1, ("a", 1, "", true)),
        ("/t", [0, 0, 0, 1, 0], 2, ("a b", 0, "/t/a /t/b", false)),
        ("/t", [0, 0, 1, 1, 1], 0, ("a b a/e", 3, "/t/a /t/b /t/a/e", false)),
        ("/t", [0, 1, 0, 0, 1], 2, ("a b", 0, "", false)),
        ("/", [0, 2, 0, 1, 1], 0, ("t/a/e", 0, "/t/a/e", false)),
        ("/u", [0, 0, 0, 0, 0], 0, ("closed", 0, "", false)),
        ("/u", [0, 0, 0, 0, 1], 0, ("", 0, "", false)),
        ("/keeper", [0, 0, 1, 1, 0], 1, ("api_version", 1, "2", true)),
    ] {
        let (paths, stats, data, is_truncated) = listed(&call(path, flags, results_max));
        assert_eq!((&*paths.join(" "), stats, &*data.join(" "), is_truncated), expected);
    }
    assert_eq!(call("/u", [0, 0, 0, 1, 0], 0).error, ErrorCode::NO_AUTH.0);
    assert_eq!(call("/t", [1, 0, 0, 0, 1], 0).error, ErrorCode::BAD_ARGUMENTS.0);
    assert_eq!(call("/none", [0; 5], 0).error, ErrorCode::NO_NODE.0);
}

#[test]
fn list_with_options_sets_a_child_watch_alone_and_in_a_multi_read() {
    let part = (ops::LIST_WITH_OPTIONS, list_options("/", [1, 0, 0, 0, 0], 0, false));
    for (op, body) in [part.clone(), (ops::MULTI_READ, multi([part]))] {
        let mut node = node();
        let (writer, client) = (node.client(), node.client());
        assert_eq!(node.call(client, &request(1, op, &body)).error, OK);
        node.feed(writer.conn, &create(1, "/a", b""));
        assert_eq!(statuses(&node.commit()[&client.conn]), [(-1, OK)]);
    }
}

#[test]
fn shuffled_list_is_a_new_sample_each_time_even_if_it_is_streamed() {
    let small = Config { unsent_bytes_max: 4 << 20, memory_bytes_max: 4 << 20, ..config() };
    let mut bench = Bench::new(small);
    bench.node.call(bench.client, &create(1, "/t", b""));
    for number in 0..20 {
        let data = vec![b'x'; 400_000 + number];
        bench.node.call(bench.client, &create(1, &format!("/t/{number}"), &data));
    }
    let mut firsts = std::collections::BTreeSet::new();
    for round in 0..400 {
        let body = list_options("/t", [0, 0, 0, u8::from(round < 2), 0], 10, true);
        let (mut paths, .., is_truncated) =
            listed(&replies(&bench.run(ops::LIST_WITH_OPTIONS, &body))[0]);
        firsts.insert(paths[0].clone());
        paths.sort();
        paths.dedup();
        assert_eq!((paths.len(), is_truncated), (10, true));
    }
    assert_eq!((firsts.len(), bench.node.front.metrics.reads_streamed), (20, 2));
}
