//! Tests of the hold, which keeps clients out and expires nothing until a migration releases it.

use super::*;
use crate::front::SuperuserToken;
use crate::machine::{Kind, import_record, zookeeper_password};
use crate::store::Meta;

const SECRET: [u8; 16] = [5; 16];
const SESSION: i64 = 7 << 56;
const RECORD: &str = "/zookeeper/raftkeeper_import";
const HOLD: &[u8] = &[0xff, 1];
const BAD: i32 = ErrorCode::BAD_ARGUMENTS.0;

fn importer(node: &mut Node) -> Client {
    node.front.set_superuser_token(SuperuserToken { secret: SECRET, file: String::new() });
    let conn = node.front.connect("::1", node.now_us);
    node.feed_raw(conn, &connect_request(0, *b"raftkeeperimport", 40_000));
    let (_, session, password) = connect_response(&node.commit_raw()[&conn]);
    let client = Client { conn, session, password };
    assert_eq!(node.call(client, &auth("token", &SECRET)).error, OK);
    node.call(client, &create(1, RECORD, b""));
    client
}

fn import_request(record: &[u8]) -> Vec<u8> {
    request(1, ops::IMPORT, &[&1_u64.to_be_bytes(), record].concat())
}

/// Imports one record, and returns its error code.
fn import(node: &mut Node, client: Client, record: &[u8]) -> i32 {
    Reader::new(&node.call(client, &import_request(record)).body).i32().unwrap_or(i32::MIN)
}

fn open(session: i64) -> Vec<u8> {
    [&[0xff, 2][..], &session.to_be_bytes(), &2000_i32.to_be_bytes()].concat()
}

fn znode(path: &str, kind: Kind) -> Vec<u8> {
    let meta = Meta { owner: kind.owner(), creates: 1, ..Meta::default() };
    import_record(0, path, &meta, None, &[(31, "world", "anyone")])
}

fn release() -> Vec<u8> {
    [&[0xff, 3][..], &[0; 24], &set(0, RECORD, b"complete")[12..]].concat()
}

fn restart(node: &mut Node) {
    let mut snapshot = Vec::new();
    assert!(node.front.snapshot_begin().is_ok());
    for _ in 0..10 {
        node.front.snapshot_next(1 << 20, &mut snapshot);
    }
    node.front.restore_begin();
    assert_eq!(node.front.restore_chunk(&snapshot).and_then(|()| node.front.restore_end()), Ok(()));
    node.actions();
}

/// Lets time pass on the leader, and returns which of the paths still exist.
fn survivors<const N: usize>(node: &mut Node, ticks: usize, paths: [&str; N]) -> [bool; N] {
    for _ in 0..ticks {
        node.tick(1);
        node.front.collect(5000);
        node.commit_raw();
    }
    paths.map(|path| node.front.machine().store().lookup(path).is_some())
}

#[test]
fn nothing_expires_until_the_release_and_timeouts_start_with_it() {
    for is_restarted in [false, true] {
        let mut node = Node::new();
        node.front.set_leader(true, node.now_us);
        let client = importer(&mut node);
        let paths = ["/lock", "/container", "/ttl"];
        let kinds = [Kind::Ephemeral(SESSION), Kind::Container, Kind::Ttl(1)];
        let znodes = paths.into_iter().zip(kinds).map(|(path, kind)| znode(path, kind));
        for record in [HOLD.to_vec(), open(SESSION)].into_iter().chain(znodes) {
            assert_eq!(import(&mut node, client, &record), OK);
        }
        node.call(client, &request(1, ops::CLOSE_SESSION, &[]));
        if is_restarted {
            restart(&mut node);
        }
        assert_eq!(survivors(&mut node, 100, paths), [true; 3]);
        let client = importer(&mut node);
        assert_eq!(import(&mut node, client, &release()), OK);
        node.call(client, &request(1, ops::CLOSE_SESSION, &[]));
        assert_eq!(survivors(&mut node, 19, paths), [true, false, false]);
        assert_eq!(survivors(&mut node, 4, paths), [false; 3]);
    }
}

#[test]
fn ensemble_that_starts_held_responds_to_no_handshake() {
    let mut node = Node { front: Front::new(config()), index: 0, now_us: 1 };
    node.apply(&node.front.bootstrap_entry(&[1; 16], &[2; 32], 100, 1, true));
    for (session, password) in [
        (0, [0; 16]),
        (SESSION, [0; 16]),
        (SESSION, zookeeper_password(SESSION)),
        (SESSION, *b"raftkeeperimport"),
    ] {
        let conn = node.front.connect("::1", 1);
        assert_eq!(node.feed_raw(conn, &connect_request(session, password, 10_000)), []);
        assert_eq!(node.actions(), [(conn, Action::Close)]);
    }
}

#[test]
fn requests_that_the_hold_overtakes_get_no_response_and_change_nothing() {
    let mut node = Node::new();
    let (client, writer) = (importer(&mut node), node.client());
    let resuming = node.front.connect("::1", 1);
    node.feed(client.conn, &import_request(HOLD));
    node.feed(writer.conn, &create(1, "/late", b""));
    node.feed_raw(resuming, &connect_request(SESSION, zookeeper_password(SESSION), 10_000));
    assert_eq!(node.commit_raw().into_keys().collect::<Vec<_>>(), [client.conn]);
    assert_eq!(node.actions(), [(writer.conn, Action::Abort), (resuming, Action::Close)]);
    assert_eq!(survivors(&mut node, 0, ["/late"]), [false]);
}

#[test]
fn only_a_held_ensemble_imports_sessions_and_it_is_held_only_once() {
    let mut node = Node::new();
    let client = importer(&mut node);
    let records = [
        open(SESSION),
        znode("/lock", Kind::Ephemeral(SESSION)),
        znode("/zookeeper/quota/a", Kind::Persistent),
    ];
    let errors = |node: &mut Node, client| records.each_ref().map(|one| import(node, client, one));
    assert_eq!(errors(&mut node, client), [BAD; 3]);
    assert_eq!(import(&mut node, client, HOLD), OK);
    assert_eq!(import(&mut node, client, &records[1]), BAD, "the session must come first");
    assert_eq!(errors(&mut node, client), [OK; 3]);
    assert_eq!(import(&mut node, client, &release()), OK);
    restart(&mut node);
    let client = importer(&mut node);
    assert_eq!(import(&mut node, client, HOLD), BAD);
    assert_eq!(errors(&mut node, client), [BAD; 3]);
}

#[test]
fn imported_and_new_sessions_never_share_an_id() {
    let mut node = Node::new();
    let client = importer(&mut node);
    assert_eq!(import(&mut node, client, HOLD), OK);
    assert_eq!(import(&mut node, client, &open(client.session)), ErrorCode::NODE_EXISTS.0);
    assert_eq!(import(&mut node, client, &open(client.session + 1)), OK);
    assert_eq!(importer(&mut node).session, client.session + 2);
}
