//! Tests that malformed client input neither panics the node nor affects other clients.

use proptest::prelude::*;
use proptest::sample::Index;

use super::*;
use crate::store::Store;
use crate::store::tests::names_of_one_chain;

/// Create paths whose hashes collide on one node. They must not collide on a node with another hash key, even after
/// it restores the first node's snapshot.
#[test]
fn paths_that_collide_under_one_hash_key_do_not_collide_under_another() {
    let names = names_of_one_chain(&Store::new(ORIGIN), 50);
    let mut nodes = [ORIGIN, ORIGIN + 1].map(|origin| Node::with(Config { origin, ..config() }));
    let chains = nodes.each_mut().map(|node| {
        let client = node.client();
        for (xid, name) in names.iter().enumerate() {
            let response = node.call(client, &create(xid as i32, &format!("/{name}"), b""));
            assert_eq!(response.error, OK);
        }
        node.front.machine().longest_chain()
    });
    assert!(chains[0] >= 50 && chains[1] < 10, "{chains:?}");
    let [from, to] = &mut nodes;
    from.front.snapshot_begin().unwrap_or_default();
    to.front.restore_begin();
    loop {
        let mut chunk = Vec::new();
        from.front.snapshot_next(10_000, &mut chunk);
        if chunk.is_empty() {
            break;
        }
        assert_eq!(to.front.restore_chunk(&chunk), Ok(()));
    }
    assert_eq!(to.front.restore_end(), Ok(()));
    assert!(to.front.machine().longest_chain() < 10);
}

/// Returns valid frames of all kinds, for the tests to corrupt.
fn samples() -> Vec<Vec<u8>> {
    let mut frames = vec![
        connect_request(0, [0; 16], 5000),
        connect_request(100, [7; 16], 5000),
        create(1, "/a", b"data"),
        create_with(2, "/e", b"", 1, (31, "auth", "")),
        create_with(3, "/s-", b"", 2, (1, "digest", "a:b")),
        set(4, "/a", &[7; 40]),
        delete(5, "/a"),
        get(6, "/a"),
        read(7, ops::GET_CHILDREN2, "/", true),
        ping(),
        auth("digest", b"a:b"),
    ];
    for op in [3, 4, 6, 7, 8, 9, 12, 14, 15, 16, 17, 18, 19, 21, 22, 101, 103, 104, 105, 106, 107] {
        let mut body = text("/a");
        body.put_i32(1);
        body.put_i32(3);
        body.put_string("/b");
        frames.push(request(op, op, &body));
    }
    frames
}

/// Feeds `stream` in chunks, commits, and checks that another client is still served.
fn assert_isolated(stream: &[u8], chunk: usize) {
    let mut node = Node::new();
    let witness = node.client();
    let client = node.client();
    for bytes in stream.chunks(chunk.max(1)) {
        node.feed_raw(client.conn, bytes);
    }
    node.commit_raw();
    node.now_us += 100_000;
    node.front.tick(node.now_us);
    node.front.take_actions();
    assert_eq!(statuses(&node.feed(witness.conn, &ping())), [(PING_XID, OK)]);
    node.front.disconnect(client.conn);
    assert_eq!(node.front.connections.outstanding(), 0);
    assert_eq!(node.call(witness, &create(9, "/witness", b"")).error, OK);
}

/// Generates a correctly framed request with a random body. The body bytes are small numbers, so that the decoder
/// is more likely to accept them as field lengths.
fn small_request() -> impl Strategy<Value = Vec<u8>> {
    (-15_i32..110, prop::collection::vec(0_u8..8, 0..60))
        .prop_map(|(op, body)| request(1, op, &body))
}

/// Each line of the corpus has the form `name: hex bytes`. The bytes are sent twice: once after a handshake,
/// and once in place of the handshake.
#[test]
fn known_malicious_inputs_do_not_affect_other_clients() {
    let lines = include_str!("corpus.txt").lines().filter(|line| !line.starts_with('#'));
    let mut count = 0;
    for line in lines {
        let (name, hex) = line.split_once(": ").unwrap_or_default();
        let digits: Vec<u32> = hex.chars().filter_map(|digit| digit.to_digit(16)).collect();
        let bytes: Vec<u8> = digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8).collect();
        assert!(!bytes.is_empty(), "{name}");
        for chunk in [1, 3, bytes.len()] {
            assert_isolated(&bytes, chunk);
            let mut node = Node::new();
            let conn = node.front.connect("::1", 1);
            bytes.chunks(chunk).for_each(|chunk| drop(node.feed_raw(conn, chunk)));
            node.commit_raw();
        }
        count += 1;
    }
    assert!(count >= 25, "the corpus was not loaded");
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        failure_persistence: None,
        ..Default::default()
    })]

    #[test]
    fn random_bytes_do_not_affect_other_clients(
        stream in prop::collection::vec(any::<u8>(), 0..400),
        chunk in 1_usize..50,
    ) {
        assert_isolated(&stream, chunk);
        let mut node = Node::new();
        let conn = node.front.connect("::1", 1);
        node.feed_raw(conn, &stream);
        node.commit_raw();
    }

    #[test]
    fn random_request_bodies_do_not_affect_other_clients(
        requests in prop::collection::vec(small_request(), 1..12),
        chunk in 1_usize..200,
    ) {
        assert_isolated(&requests.concat(), chunk);
    }

    #[test]
    fn corrupted_frames_do_not_affect_other_clients(
        picks in prop::collection::vec((any::<Index>(), any::<Index>(), any::<u8>()), 1..10),
        chunk in 1_usize..300,
    ) {
        let samples = samples();
        let mut stream = Vec::new();
        for (which, offset, value) in picks {
            let mut frame = which.get(&samples).clone();
            let at = offset.index(frame.len());
            frame[at] = value;
            stream.extend(frame);
        }
        assert_isolated(&stream, chunk);
    }

    #[test]
    fn output_does_not_depend_on_how_input_is_split(
        picks in prop::collection::vec(any::<Index>(), 1..20),
        chunk in 1_usize..100,
    ) {
        let samples = samples();
        let stream: Vec<u8> = picks.iter().flat_map(|pick| pick.get(&samples).clone()).collect();
        let exchange = |chunk: usize| {
            let mut node = Node::new();
            let client = node.client();
            let mut responses = Vec::new();
            for bytes in stream.chunks(chunk) {
                responses.extend(node.feed_raw(client.conn, bytes));
            }
            responses.extend(node.commit_raw().remove(&client.conn).unwrap_or_default());
            responses
        };
        prop_assert_eq!(exchange(chunk), exchange(stream.len().max(1)));
    }
}
