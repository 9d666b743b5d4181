//! Tests for the order of requests and responses within a session.

use super::*;

#[test]
fn pipelined_read_sees_the_previous_write_but_not_the_next() {
    let mut node = Node::new();
    let client = node.client();
    let mut pipelined = create(1, "/a", b"w1");
    pipelined.extend(get(2, "/a"));
    pipelined.extend(set(3, "/a", b"w2"));
    pipelined.extend(get(4, "/a"));
    pipelined.extend(get(5, "/a"));
    assert_eq!(node.feed(client.conn, &pipelined), []);
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert_eq!(statuses(&responses), [(1, OK), (2, OK), (3, OK), (4, OK), (5, OK)]);
    let data: Vec<_> = [1, 3, 4].map(|at| data_of(&responses[at])).into();
    assert_eq!(data, [b"w1", b"w2", b"w2"]);
    assert!(responses.windows(2).all(|pair| pair[0].zxid <= pair[1].zxid));
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn reads_do_not_wait_for_writes_of_other_clients() {
    let mut node = Node::new();
    let (writer, reader) = (node.client(), node.client());
    node.feed(writer.conn, &create(1, "/a", b""));
    let responses = node.feed(reader.conn, &get(1, "/a"));
    assert_eq!(statuses(&responses), [(1, ErrorCode::NO_NODE.0)]);
    node.commit();
    assert_eq!(statuses(&node.feed(reader.conn, &get(2, "/a"))), [(2, OK)]);
}

#[test]
fn responses_stay_in_request_order_across_log_entries() {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &create(1, "/a", b"1"));
    let first = node.front.take_entry(1).unwrap_or_default();
    node.feed(client.conn, &get(2, "/a"));
    node.feed(client.conn, &set(3, "/a", b"2"));
    node.feed(client.conn, &get(4, "/a"));
    let second = node.front.take_entry(1).unwrap_or_default();
    node.feed(client.conn, &ping());
    let responses = replies(&node.apply(&first)[&client.conn]);
    assert_eq!(statuses(&responses), [(1, OK), (2, OK)]);
    assert_eq!(data_of(&responses[1]), b"1");
    let responses = replies(&node.apply(&second)[&client.conn]);
    assert_eq!(statuses(&responses), [(3, OK), (4, OK), (PING_XID, OK)]);
}

#[test]
fn requests_of_every_type_wait_for_an_earlier_write() {
    let mut node = Node::new();
    let client = node.client();
    let mut pipelined = create(1, "/a", b"");
    pipelined.extend(ping());
    pipelined.extend(auth("digest", b"bob:secret"));
    pipelined.extend(request(4, ops::WHO_AM_I, &[]));
    pipelined.extend(request(5, 4711, b"whatever"));
    pipelined.extend(request(6, ops::GET_DATA, &[0, 0]));
    pipelined.extend(request(7, ops::SYNC, &text("/a")));
    pipelined.extend(request(8, ops::CHECK_WATCHES, &[text("/a"), vec![0, 0, 0, 3]].concat()));
    assert_eq!(node.feed(client.conn, &pipelined), []);
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    let expected = [
        (1, OK),
        (PING_XID, OK),
        (-4, OK),
        (4, OK),
        (5, ErrorCode::UNIMPLEMENTED.0),
        (6, ErrorCode::MARSHALLING_ERROR.0),
        (7, OK),
        (8, ErrorCode::NO_WATCHER.0),
    ];
    assert_eq!(statuses(&responses), expected);
    assert_eq!(responses[2].zxid, 0, "auth responses have zxid 0");
    assert_eq!(responses[6].body, text("/a"));
    let identity = String::from_utf8_lossy(&responses[3].body).into_owned();
    assert!(
        identity.contains("bob") && identity.contains("127.0.0.1") && !identity.contains("bob:"),
        "{identity}"
    );
}

#[test]
fn failed_write_response_stays_in_order() {
    let mut node = Node::new();
    let client = node.client();
    let before = node.front.machine().last_zxid();
    let mut pipelined = create(1, "/a/b", b"");
    pipelined.extend(get(2, "/a"));
    pipelined.extend(create(3, "/a", b""));
    node.feed(client.conn, &pipelined);
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    let no_node = ErrorCode::NO_NODE.0;
    assert_eq!(statuses(&responses), [(1, no_node), (2, no_node), (3, OK)]);
    let zxids: Vec<i64> = responses.iter().map(|response| response.zxid - before).collect();
    assert_eq!(zxids, [1, 1, 2]);
    assert!(responses[0].body.is_empty());
}

#[test]
fn every_opcode_gets_exactly_one_response() {
    for body in [&b""[..], b"\0\0\0\x02/a\0\0\0\0\0\0\0\0\0\0", b"\xFF\xFF\xFF\xFF\xFF"] {
        let mut node = Node::new();
        let client = node.client();
        for op in (-20..200).chain([-1001, -1002, -1003, -1004, i32::MIN, i32::MAX]) {
            // Skip closeSession, auth and sasl, which may close the connection, and ping, which has a reserved xid.
            if matches!(op, ops::CLOSE_SESSION | ops::AUTH | ops::SASL | ops::PING) {
                continue;
            }
            let response = node.call(client, &request(op, op, body));
            assert_eq!(response.xid, op);
            assert!(response.error == OK || response.body.is_empty());
        }
        assert_eq!(node.actions(), []);
    }
}

#[test]
fn clients_cannot_propose_internal_operations() {
    let mut node = Node::new();
    let client = node.client();
    for op in [
        ops::CREATE_SESSION,
        ops::ERROR,
        ops::ATTACH_SESSION,
        ops::EXPIRE_SESSIONS,
        ops::BOOTSTRAP,
        ops::COLLECT,
        ops::CHECK,
        ops::DELETE_CONTAINER,
    ] {
        let responses = node.feed(client.conn, &request(1, op, &[0; 40]));
        assert_eq!(statuses(&responses), [(1, ErrorCode::UNIMPLEMENTED.0)], "{op}");
        assert!(!node.front.wants_batch());
    }
}

#[test]
fn disabled_operation_is_replicated_as_an_error() {
    let mut node = Node::with(Config { ttl_enabled: false, ..config() });
    let client = node.client();
    let before = node.front.machine().last_zxid();
    let reconfig = node.call(client, &request(1, ops::RECONFIG, &[0; 20]));
    assert_eq!(statuses(&[reconfig]), [(1, ErrorCode::RECONFIG_DISABLED.0)]);
    let ttl = node.call(client, &request(2, ops::CREATE_TTL, &create_body("/t", 5, Some(1))));
    assert_eq!(statuses(&[ttl]), [(2, ErrorCode::UNIMPLEMENTED.0)]);
    assert_eq!(node.front.machine().last_zxid(), before + 2);
}

pub fn create_body(path: &str, flags: i32, ttl_ms: Option<i64>) -> Vec<u8> {
    let mut body = text(path);
    body.put_buf(Some(b""));
    body.put_i32(1);
    body.put_i32(31);
    body.put_string("world");
    body.put_string("anyone");
    body.put_i32(flags);
    if let Some(ttl_ms) = ttl_ms {
        body.put_i64(ttl_ms);
    }
    body
}

/// The expected error codes match those of a ZooKeeper server with extended types disabled.
#[test]
fn ttl_creates_are_rejected_when_ttl_is_disabled() {
    let mut node = Node::with(Config { ttl_enabled: false, ..config() });
    let client = node.client();
    let (unimplemented, bad) = (ErrorCode::UNIMPLEMENTED.0, ErrorCode::BAD_ARGUMENTS.0);
    for (op, flags, ttl_ms, expected) in [
        (ops::CREATE, 5, None, unimplemented),
        (ops::CREATE2, 6, None, unimplemented),
        (ops::CREATE_CONTAINER, 5, None, unimplemented),
        (ops::CREATE_TTL, 5, Some(5), unimplemented),
        (ops::CREATE_TTL, 6, Some(-1), unimplemented),
        (ops::CREATE_TTL, 0, Some(5), bad),
        (ops::CREATE_TTL, 9, Some(5), bad),
        (ops::CREATE, 9, None, bad),
        (ops::CREATE, 0, None, OK),
    ] {
        let response = node.call(client, &request(1, op, &create_body("/t", flags, ttl_ms)));
        assert_eq!(response.error, expected, "{op} {flags}");
    }
    let truncated = node.call(client, &request(1, ops::CREATE_TTL, &[]));
    assert_eq!(truncated.error, ErrorCode::MARSHALLING_ERROR.0);
}

#[test]
fn multi_reports_its_first_failing_operation_when_ttl_is_disabled() {
    let mut node = Node::with(Config { ttl_enabled: false, ..config() });
    let client = node.client();
    let (no_node, not_tried) = (ErrorCode::NO_NODE.0, ErrorCode::RUNTIME_INCONSISTENCY.0);
    let create = |path| (ops::CREATE, create_body(path, 0, None));
    let ttl = |flags| (ops::CREATE_TTL, create_body("/t", flags, Some(5)));
    let missing = (ops::DELETE, delete_body("/gone"));
    let unimplemented = ErrorCode::UNIMPLEMENTED.0;
    for (operations, expected) in [
        (vec![create("/a"), ttl(5), create("/c")], vec![OK, unimplemented, not_tried]),
        (vec![missing.clone(), ttl(5)], vec![no_node, not_tried]),
        (vec![ttl(9)], vec![ErrorCode::BAD_ARGUMENTS.0]),
    ] {
        let response = node.call(client, &request(1, ops::MULTI, &multi_body(&operations)));
        assert_eq!((response.error, errors(&response)), (OK, expected));
    }
    assert_eq!(node.call(client, &get(2, "/a")).error, no_node);
    // Inside a multi, createTTL with a non-TTL mode is an ordinary create.
    let response = node.call(client, &request(1, ops::MULTI, &multi_body(&[ttl(0)])));
    assert_eq!(response.error, OK);
    assert_eq!(node.call(client, &get(2, "/t")).error, OK);
    let response = node.call(client, &request(1, ops::MULTI_WITHOUT_TTL, &multi_body(&[missing])));
    assert_eq!(response.error, unimplemented, "clients cannot send this opcode");
}

fn delete_body(path: &str) -> Vec<u8> {
    let mut body = text(path);
    body.put_i32(-1);
    body
}

fn multi_body(operations: &[(i32, Vec<u8>)]) -> Vec<u8> {
    let mut body = Vec::new();
    for (op, operation) in operations {
        body.put_i32(*op);
        body.put_bool(false);
        body.put_i32(-1);
        body.extend_from_slice(operation);
    }
    body.put_i32(-1);
    body.put_bool(true);
    body.put_i32(-1);
    body
}

/// Returns the per-operation error codes of a failed multi.
fn errors(response: &Reply) -> Vec<i32> {
    let mut body = Reader::new(&response.body);
    let mut found = Vec::new();
    while let (Ok(ops::ERROR), Ok(false), Ok(code)) = (body.i32(), body.bool(), body.i32()) {
        assert_eq!(body.i32(), Ok(code));
        found.push(code);
    }
    found
}

#[test]
fn entry_from_another_process_does_not_complete_a_local_request() {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &create(1, "/a", b""));
    let payload = node.front.take_entry(1).unwrap_or_default();
    let mut other = Node::with(Config { origin: 1, ..config() });
    let colliding = other.front.connect("127.0.0.1", 1);
    assert_eq!(colliding, client.conn, "the ids collide, the origins do not");
    other.feed(colliding, &connect_request(0, [0; 16], 9000));
    let own = other.front.take_entry(1).unwrap_or_default();
    assert_eq!(other.apply(&payload), BTreeMap::new());
    assert_eq!(other.apply(&own).len(), 1);
}

/// Apply a multi in small steps while another client reads. The reader must see all of the multi's changes or none
/// of them.
#[test]
fn partially_applied_multi_is_never_visible() {
    let mut node = Node::with(Config { apply_steps_max: 1, ..config() });
    let (writer, reader) = (node.client(), node.client());
    let mut pipelined = create(1, "/first", b"");
    let created = ["/a", "/b", "/c"].map(|path| (ops::CREATE, create_body(path, 0, None)));
    pipelined.extend(request(2, ops::MULTI, &multi_body(&created)));
    node.feed(writer.conn, &pipelined);
    node.index += 1;
    let entry = node.front.take_entry(1).unwrap_or_default();
    let (mut served, mut responses, mut xid) = (0, Vec::new(), 0);
    loop {
        let is_finished = node.apply_some(&entry);
        assert_eq!(node.front.applied_index(), node.index - u64::from(!is_finished));
        responses.extend(node.written().remove(&reader.conn).unwrap_or_default());
        if is_finished {
            break;
        }
        for path in ["/first", "/a", "/c"] {
            xid += 1;
            let now = node.feed_raw(reader.conn, &get(xid, path));
            served += usize::from(!now.is_empty());
            responses.extend(now);
        }
    }
    let outcomes: Vec<(i32, i32)> = statuses(&replies(&responses));
    assert!(served > 0 && xid > 6 && outcomes.len() == xid as usize, "{outcomes:?}");
    assert!(outcomes.iter().map(|(xid, _)| *xid).eq(1..=xid), "{outcomes:?}");
    let seen: Vec<bool> = outcomes.iter().map(|(_, error)| *error == OK).collect();
    assert!(seen.chunks(3).all(|three| three[1] == three[2]), "{outcomes:?}");
    assert!(seen.ends_with(&[true; 3]));
    assert_eq!(statuses(&node.feed(reader.conn, &ping())), [(PING_XID, OK)]);
}
