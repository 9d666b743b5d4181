//! Tests for `reconfig` requests and the `/zookeeper/config` znode.

use super::*;

fn open() -> Node {
    Node::with(Config { reconfig_enabled: true, skip_acl: true, ..config() })
}

fn reconfig(xid: i32) -> Vec<u8> {
    request(xid, ops::RECONFIG, b"who joins")
}

#[test]
fn reconfig_blocks_later_requests_until_it_completes() {
    let mut node = open();
    let client = node.client();
    let frames = [create(1, "/a", b"x"), reconfig(2), get(3, "/a"), set(4, "/a", b"y")];
    assert_eq!(node.feed(client.conn, &frames.concat()), []);
    assert!(node.front.wants_reconfigs());
    assert_eq!(node.front.take_reconfigs(), [(client.conn, b"who joins"[..].into())]);
    assert!(!node.front.wants_reconfigs());
    assert_eq!(statuses(&node.commit()[&client.conn]), [(1, OK)]);
    assert_eq!(node.feed(client.conn, &ping()), []);
    assert_eq!(node.commit(), BTreeMap::new());

    node.front.set_config(b"server.1=a");
    node.front.complete_reconfig(client.conn, OK, node.now_us);
    let responses = replies(&node.written()[&client.conn]);
    assert_eq!(statuses(&responses), [(2, OK), (3, OK)].as_slice());
    assert_eq!(
        (data_of(&responses[0]), data_of(&responses[1])),
        (b"server.1=a".into(), b"x".into())
    );
    assert_eq!(statuses(&node.commit()[&client.conn]), [(4, OK), (PING_XID, OK)]);
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn reconfig_response_waits_for_earlier_writes() {
    let mut node = open();
    let client = node.client();
    node.feed(client.conn, &[create(1, "/a", b""), reconfig(2)].concat());
    node.front.complete_reconfig(client.conn, ErrorCode::BAD_VERSION.0, node.now_us);
    assert_eq!(node.written(), BTreeMap::new());
    let responses = &node.commit()[&client.conn];
    assert_eq!(statuses(responses), [(1, OK), (2, ErrorCode::BAD_VERSION.0)]);
}

#[test]
fn reconfig_requires_write_permission_on_the_config_znode() {
    let mut node = Node::with(Config { reconfig_enabled: true, ..config() });
    let client = node.client();
    let responses = node.feed(client.conn, &[reconfig(1), ping()].concat());
    assert_eq!(statuses(&responses), [(1, ErrorCode::NO_AUTH.0), (PING_XID, OK)]);
    assert!(!node.front.wants_reconfigs());
}

#[test]
fn reconfig_result_for_a_closed_connection_is_discarded() {
    let mut node = open();
    let client = node.client();
    node.feed(client.conn, &reconfig(1));
    node.front.disconnect(client.conn);
    let other = node.client();
    node.feed(other.conn, &ping());
    node.front.complete_reconfig(client.conn, OK, node.now_us);
    node.front.complete_reconfig(other.conn, OK, node.now_us);
    assert_eq!(node.written(), BTreeMap::new());
    assert_eq!(node.front.connections.outstanding(), 0);
}

#[test]
fn reconfig_stays_pending_until_its_result_is_supplied() {
    let mut node = open();
    let client = node.client();
    let sync = request(1, ops::SYNC, &text("/"));
    node.feed(client.conn, &[create(5, "/a", b""), sync, reconfig(2)].concat());
    assert_eq!(node.commit()[&client.conn].len(), 2);
    node.tick(5);
    assert_eq!(node.written(), BTreeMap::new());
    assert_eq!(node.front.connections.outstanding(), 1);
}

#[test]
fn config_watch_fires_only_when_the_data_changes() {
    let mut node = open();
    let client = node.client();
    let watch = read(1, ops::GET_DATA, "/zookeeper/config", true);
    node.front.set_config(b"one");
    assert_eq!(node.feed(client.conn, &watch).len(), 1);
    node.front.set_config(b"one");
    assert_eq!(node.written(), BTreeMap::new());
    node.front.set_config(b"two");
    let events = replies(&node.written()[&client.conn]);
    assert_eq!(statuses(&events), [(-1, OK)]);
    assert_eq!(
        events[0].body,
        [&[0, 0, 0, 3, 0, 0, 0, 3][..], &text("/zookeeper/config")].concat()
    );
    node.front.set_config(b"three");
    assert_eq!(node.written(), BTreeMap::new());
}

#[test]
fn config_watch_event_requires_read_permission() {
    let mut node =
        Node::with(Config { super_digest: DigestAlgorithm::SHA1.id_of("super:test"), ..config() });
    let (anonymous, root) = (node.client(), node.client());
    node.front.set_config(b"one");
    assert_eq!(node.call(root, &auth("digest", b"super:test")).error, OK);
    for client in [anonymous, root] {
        let response = node.call(client, &read(1, ops::GET_DATA, "/zookeeper/config", true));
        assert_eq!((response.error, data_of(&response)), (OK, b"one".to_vec()));
    }
    let mut body = text("/zookeeper/config");
    body.put_i32(1);
    body.put_i32(31);
    body.put_string("digest");
    body.put_string("x:y");
    body.put_i32(-1);
    assert_eq!(node.call(root, &request(2, ops::SET_ACL, &body)).error, OK);
    node.front.set_config(b"two");
    let events = node.written();
    assert_eq!(events.keys().collect::<Vec<_>>(), [&root.conn]);
}

/// Changes to `/zookeeper/config` have no zxid, so the node cannot tell whether a reconnecting client missed one. A
/// restored watch on this znode therefore always fires.
#[test]
fn config_watch_fires_after_a_reconnect() {
    let mut node = Node::new();
    let client = node.client();
    let watch = |since: i64| {
        let mut body = Vec::new();
        body.put_i64(since);
        body.put_i32(1);
        body.put_string("/zookeeper/config");
        body.put_i32(0);
        body.put_i32(0);
        request(-8, ops::SET_WATCHES, &body)
    };
    let since = node.front.machine().last_zxid();
    let responses = node.feed(client.conn, &watch(since));
    assert_eq!(statuses(&responses), [(-8, OK)], "no event before a config has been set");
    node.front.set_config(b"server.1=a");
    node.written();
    node.call(client, &create(1, "/a", b""));
    node.front.disconnect(client.conn);
    node.front.set_config(b"server.2=b");
    let again = node.client();
    let since = node.front.machine().last_zxid();
    let responses = node.feed(again.conn, &watch(since));
    assert_eq!(statuses(&responses), [(-1, OK), (-8, OK)]);
}
