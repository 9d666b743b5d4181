//! Tests for the watch events that clients receive, and their order relative to responses.

use super::*;

const CREATED: i32 = 1;
const DELETED: i32 = 2;
const CHANGED: i32 = 3;
const CHILDREN: i32 = 4;

/// Decodes a watch event into (type, path).
fn event(reply: &Reply) -> (i32, String) {
    assert_eq!((reply.xid, reply.error), (-1, OK));
    let mut body = Reader::new(&reply.body);
    let kind = body.i32().unwrap_or(-1);
    assert_eq!(body.i32(), Ok(3), "the state is connected");
    (kind, body.string().unwrap_or_default().to_owned())
}

fn events(replies: &[Reply]) -> Vec<(i32, String)> {
    replies.iter().map(event).collect()
}

fn event_at(kind: i32, path: &str) -> (i32, String) {
    (kind, path.to_owned())
}

fn add_watch(xid: i32, path: &str, mode: i32) -> Vec<u8> {
    let mut body = text(path);
    body.put_i32(mode);
    request(xid, ops::ADD_WATCH, &body)
}

fn watch_op(xid: i32, op: i32, path: &str, kind: i32) -> Vec<u8> {
    let mut body = text(path);
    body.put_i32(kind);
    request(xid, op, &body)
}

fn set_watches(op: i32, since: i64, lists: &[&[&str]]) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_i64(since);
    for list in lists {
        body.put_i32(list.len() as i32);
        for path in *list {
            body.put_string(path);
        }
    }
    request(-8, op, &body)
}

#[test]
fn watch_event_precedes_the_write_response() {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &read(1, ops::EXISTS, "/a", true));
    node.feed(client.conn, &create(2, "/a", b""));
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert_eq!(events(&responses[..1]), [event_at(CREATED, "/a")]);
    assert_eq!((responses[1].xid, responses[1].zxid), (2, responses[0].zxid));
}

#[test]
fn queued_read_sets_its_watch_between_the_surrounding_writes() {
    let mut node = Node::new();
    let client = node.client();
    let mut pipelined = create(1, "/a", b"1");
    pipelined.extend(read(2, ops::GET_DATA, "/a", true));
    pipelined.extend(set(3, "/a", b"2"));
    pipelined.extend(set(4, "/a", b"3"));
    node.feed(client.conn, &pipelined);
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    let xids: Vec<i32> = responses.iter().map(|response| response.xid).collect();
    assert_eq!(xids, [1, 2, -1, 3, 4]);
    assert_eq!(event(&responses[2]), event_at(CHANGED, "/a"));
}

#[test]
fn watch_event_precedes_a_later_read_response() {
    let mut node = Node::new();
    let (watcher, writer) = (node.client(), node.client());
    node.call(writer, &create(1, "/a", b"1"));
    node.feed(watcher.conn, &read(1, ops::GET_DATA, "/a", true));
    node.feed(writer.conn, &set(2, "/a", b"2"));
    let payload = node.front.take_entry(1).unwrap_or_default();
    node.index += 1;
    assert_eq!(node.front.apply(node.index, &payload, 1), Ok(true));
    let responses = node.feed(watcher.conn, &get(2, "/a"));
    assert_eq!(event(&responses[0]), event_at(CHANGED, "/a"));
    assert_eq!(data_of(&responses[1]), b"2");
    assert_eq!(node.written().keys().copied().collect::<Vec<_>>(), [writer.conn]);
}

#[test]
fn only_exists_sets_a_watch_on_a_missing_znode() {
    let mut node = Node::new();
    let client = node.client();
    let frames = [
        read(1, ops::GET_DATA, "/a", true),
        read(2, ops::GET_CHILDREN, "/a", true),
        read(3, ops::GET_CHILDREN2, "/a", true),
    ];
    node.feed(client.conn, &frames.concat());
    assert_eq!(node.front.watches.watch_count(), 0);
    node.feed(client.conn, &read(4, ops::EXISTS, "/a", true));
    assert_eq!(node.front.watches.watch_count(), 1);
    node.feed(client.conn, &read(5, ops::GET_CHILDREN2, "/", true));
    node.feed(client.conn, &create(6, "/a", b""));
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert_eq!(events(&responses[..2]), [event_at(CREATED, "/a"), event_at(CHILDREN, "/")]);
}

#[test]
fn deletion_sends_one_event_for_data_and_child_watches() {
    let mut node = Node::new();
    let (client, writer) = (node.client(), node.client());
    node.call(writer, &create(1, "/p", b""));
    node.call(writer, &create(2, "/p/c", b""));
    let frames = [
        read(1, ops::GET_DATA, "/p/c", true),
        read(2, ops::GET_CHILDREN, "/p/c", true),
        read(3, ops::GET_CHILDREN, "/p", true),
    ];
    node.feed(client.conn, &frames.concat());
    node.feed(writer.conn, &delete(3, "/p/c"));
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert_eq!(events(&responses), [event_at(DELETED, "/p/c"), event_at(CHILDREN, "/p")]);
}

#[test]
fn persistent_and_recursive_watches_fire_repeatedly() {
    let mut node = Node::new();
    let (client, writer) = (node.client(), node.client());
    assert_eq!(node.call(client, &add_watch(1, "/p", 0)).body, [0, 0, 0, 0]);
    assert_eq!(node.call(client, &add_watch(2, "/p", 1)).error, OK);
    let rejected = node.call(client, &add_watch(3, "/p", 7));
    assert_eq!(rejected.error, ErrorCode::MARSHALLING_ERROR.0);
    let frames = [create(1, "/p", b""), create(2, "/p/c", b""), set(3, "/p/c", b"")];
    node.feed(writer.conn, &frames.concat());
    node.feed(writer.conn, &delete(4, "/p/c"));
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    let expected = [
        event_at(CREATED, "/p"),
        event_at(CREATED, "/p/c"),
        event_at(CHILDREN, "/p"),
        event_at(CHANGED, "/p/c"),
        event_at(DELETED, "/p/c"),
        event_at(CHILDREN, "/p"),
    ];
    assert_eq!(events(&responses), expected);
}

/// A watcher without read permission gets no event. It also keeps its watch, because a missing watch would reveal
/// that the znode has changed.
#[test]
fn watch_event_requires_read_permission() {
    let mut node = Node::new();
    let (anonymous, owner) = (node.client(), node.client());
    for client in [anonymous, owner] {
        node.feed(client.conn, &read(1, ops::EXISTS, "/s", true));
    }
    node.call(owner, &auth("digest", b"bob:pw"));
    let frame = create_with(2, "/s", b"", 0, (31, "auth", ""));
    node.feed(owner.conn, &frame);
    let mut responses = node.commit();
    assert_eq!(responses.remove(&anonymous.conn), None);
    let own = responses.remove(&owner.conn).unwrap_or_default();
    assert_eq!(event(&own[0]), event_at(CREATED, "/s"));
    assert_eq!(node.call(anonymous, &watch_op(2, ops::CHECK_WATCHES, "/s", 2)).error, OK);
    node.feed(owner.conn, &[delete(3, "/s"), create(4, "/s", b"")].concat());
    let received = node.commit().remove(&anonymous.conn).unwrap_or_default();
    assert_eq!(events(&received), [event_at(CREATED, "/s")]);
    assert_eq!(node.front.watches.watch_count(), 0);
}

#[test]
fn set_watches_does_not_leak_changes_without_read_permission() {
    for is_changed in [false, true] {
        let mut node = Node::new();
        let (anonymous, owner) = (node.client(), node.client());
        node.call(owner, &auth("digest", b"bob:pw"));
        node.call(owner, &create_with(1, "/s", b"", 0, (31, "auth", "")));
        let since = node.front.machine().last_zxid();
        let change = |node: &mut Node| {
            node.call(owner, &set(2, "/s", b"x"));
            node.call(owner, &create(3, "/s/c", b""));
            node.call(owner, &delete(4, "/s/c"));
        };
        if is_changed {
            change(&mut node);
        }
        let lists: [&[&str]; 3] = [&["/s"], &["/s"], &["/s"]];
        let responses = node.feed(anonymous.conn, &set_watches(ops::SET_WATCHES, since, &lists));
        assert_eq!(statuses(&responses), [(-8, OK)]);
        if is_changed {
            change(&mut node);
        }
        for kind in [1, 2] {
            let frame = watch_op(5, ops::CHECK_WATCHES, "/s", kind);
            assert_eq!(node.call(anonymous, &frame).error, OK);
        }
        let responses = node.feed(owner.conn, &set_watches(ops::SET_WATCHES, since, &lists));
        assert_eq!(responses.len(), if is_changed { 4 } else { 2 }, "the owner gets the events");
    }
}

#[test]
fn set_watches_fires_missed_events_and_restores_watches() {
    let mut node = Node::new();
    let (client, writer) = (node.client(), node.client());
    for path in ["/old", "/changed", "/parent"] {
        node.call(writer, &create(1, path, b""));
    }
    let since = node.front.machine().last_zxid();
    node.call(writer, &set(2, "/changed", b"x"));
    node.call(writer, &create(3, "/parent/c", b""));
    let lists: [&[&str]; 3] =
        [&["/old", "/changed", "/gone"], &["/old", "/absent"], &["/old", "/parent", "/gone/too"]];
    let responses = node.feed(client.conn, &set_watches(ops::SET_WATCHES, since, &lists));
    let (reply, missed) = responses.split_last().unwrap_or_else(|| unreachable!());
    assert_eq!((reply.xid, reply.error, reply.body.len()), (-8, OK, 0));
    assert!(missed.iter().all(|event| event.zxid == -1));
    let expected = [
        event_at(CHANGED, "/changed"),
        event_at(DELETED, "/gone"),
        event_at(CREATED, "/old"),
        event_at(CHILDREN, "/parent"),
        event_at(DELETED, "/gone/too"),
    ];
    assert_eq!(events(missed), expected);
    let frames = [set(4, "/old", b""), create(5, "/absent", b""), create(6, "/old/c", b"")];
    node.feed(writer.conn, &frames.concat());
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    let expected =
        [event_at(CHANGED, "/old"), event_at(CREATED, "/absent"), event_at(CHILDREN, "/old")];
    assert_eq!(events(&responses), expected);
}

#[test]
fn set_watches2_sets_persistent_watches_unless_malformed() {
    let mut node = Node::new();
    let (client, writer) = (node.client(), node.client());
    let lists: [&[&str]; 5] = [&[], &[], &[], &["/p"], &["/r"]];
    let whole = set_watches(ops::SET_WATCHES2, 0, &lists);
    let truncated = framed(&whole[4..whole.len() - 1]);
    let responses = node.feed(client.conn, &truncated);
    assert_eq!(statuses(&responses), [(-8, ErrorCode::MARSHALLING_ERROR.0)]);
    assert_eq!(node.front.watches.watch_count(), 0);
    assert_eq!(statuses(&node.feed(client.conn, &whole)), [(-8, OK)]);
    for path in ["/p", "/r", "/r/below"] {
        node.feed(writer.conn, &create(1, path, b""));
    }
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    let expected =
        [event_at(CREATED, "/p"), event_at(CREATED, "/r"), event_at(CREATED, "/r/below")];
    assert_eq!(events(&responses), expected);
}

#[test]
fn watches_are_checked_and_removed_by_kind() {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &read(1, ops::EXISTS, "/a", true));
    node.feed(client.conn, &add_watch(2, "/a", 1));
    let absent = ErrorCode::NO_WATCHER.0;
    for (kind, found) in [(1, absent), (2, OK), (3, OK), (4, absent), (5, OK), (6, -5)] {
        let response = node.call(client, &watch_op(3, ops::CHECK_WATCHES, "/a", kind));
        assert_eq!((kind, response.error, response.body.len()), (kind, found, 0));
    }
    assert_eq!(node.call(client, &watch_op(4, ops::REMOVE_WATCHES, "/a", 1)).error, absent);
    assert_eq!(node.call(client, &watch_op(5, ops::REMOVE_WATCHES, "/a", 2)).error, OK);
    assert_eq!(node.call(client, &watch_op(6, ops::REMOVE_WATCHES, "/a", 2)).error, absent);
    assert_eq!(node.call(client, &watch_op(7, ops::REMOVE_WATCHES, "/a", 3)).error, OK);
    assert_eq!(node.front.watches.watch_count(), 0);
}

#[test]
fn disconnect_removes_the_connections_watches() {
    let mut node = Node::new();
    let (client, writer) = (node.client(), node.client());
    node.feed(client.conn, &add_watch(1, "/", 1));
    node.front.disconnect(client.conn);
    node.feed(writer.conn, &create(1, "/a", b""));
    assert_eq!(node.commit().keys().copied().collect::<Vec<_>>(), [writer.conn]);
    assert_eq!(node.front.watches.watch_count(), 0);
}
