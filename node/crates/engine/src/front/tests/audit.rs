//! Tests that the audit log matches ZooKeeper's format.

use super::super::limits::AUDIT_BYTES_MAX;
use super::*;
use crate::machine::{put_end, put_header};

const DELETED_AT_END: &str = "ephemeralZNodeDeletionOnSessionCloseOrExpire";

fn audited() -> Node {
    let mut node = Node::new();
    node.front.set_audit_time("now", "keeper");
    node
}

/// Returns the new audit lines, with tabs replaced by spaces and the common prefix removed.
fn lines(node: &mut Node, client: Client) -> Vec<String> {
    let same = format!("audit.Slf4jAuditLogger: session={:#x} ", client.session);
    let lines = node.front.take_audit_lines().replace('\t', " ").replace(&same, "");
    lines.lines().map(|line| line.strip_prefix("now ").unwrap_or(line).to_owned()).collect()
}

fn set_acl(xid: i32, path: &str, acl: &[(i32, &str, &str)]) -> Vec<u8> {
    let mut body = text(path);
    body.put_i32(acl.len() as i32);
    for (perms, scheme, id) in acl {
        body.put_i32(*perms);
        body.put_string(scheme);
        body.put_string(id);
    }
    body.put_i32(-1);
    request(xid, ops::SET_ACL, &body)
}

/// Builds a `multi` request from individually framed requests.
fn multi(xid: i32, requests: &[Vec<u8>]) -> Vec<u8> {
    let mut body = Vec::new();
    for framed in requests {
        let mut reader = Reader::new(framed.get(8..).unwrap_or_default());
        put_header(reader.i32().unwrap_or_default(), false, -1, &mut body);
        body.extend_from_slice(reader.rest());
    }
    put_end(&mut body);
    request(xid, ops::MULTI, &body)
}

#[test]
fn audit_log_records_writes_but_not_reads() {
    let mut node = audited();
    let client = node.client();
    node.feed(client.conn, &auth("digest", b"bob:secret"));
    let identity = "user=127.0.0.1,bob ip=127.0.0.1 operation";
    let open = (31, "world", "anyone");
    let digest = (3, "digest", "bob:hash=");
    for (frame, expected) in [
        (create(1, "/a", b""), "create znode=/a znode_type=persistent result=success"),
        (create(2, "/a", b""), "create znode=/a znode_type=persistent result=failure"),
        (
            create_with(3, "/a/s-", b"", 2, open),
            "create znode=/a/s-0000000000 znode_type=persistent_sequential result=success",
        ),
        (set(4, "/a", b"1"), "setData znode=/a result=success"),
        (set(5, "/no\tne\n", b"1"), r"setData znode=/no\tne\n result=failure"),
        (
            set_acl(6, "/a", &[open, digest]),
            "setAcl znode=/a acl=world:anyone:cdrwadigest:bob:x:rw result=success",
        ),
        (set_acl(7, "/b", &[open]), "setAcl znode=/b acl=world:anyone:cdrwa result=failure"),
        (delete(8, "/a"), "delete znode=/a result=failure"),
        (delete(9, "/a/s-0000000000"), "delete znode=/a/s-0000000000 result=success"),
        (request(10, ops::RECONFIG, b""), "reconfig result=failure"),
    ] {
        node.call(client, &frame);
        let level = if expected.ends_with("success") { "INFO" } else { "ERROR" };
        assert_eq!(lines(&mut node, client), [format!("{level} {identity}={expected}")]);
    }
    node.call(client, &get(11, "/a"));
    assert_eq!(lines(&mut node, client), [""; 0]);
}

#[test]
fn audit_log_records_successful_and_failed_multis() {
    let mut node = audited();
    let client = node.client();
    let identity = "user=127.0.0.1 ip=127.0.0.1 operation";
    node.call(client, &multi(1, &[create(0, "/a", b""), set(0, "/a", b"1"), delete(0, "/a")]));
    let expected = [
        "create znode=/a znode_type=persistent result=success",
        "setData znode=/a result=success",
        "delete znode=/a result=success",
    ];
    assert_eq!(lines(&mut node, client), expected.map(|line| format!("INFO {identity}={line}")));
    node.call(client, &multi(2, &[create(0, "/a", b""), delete(0, "/none")]));
    assert_eq!(
        lines(&mut node, client),
        [format!("ERROR {identity}=multiOperation result=failure")]
    );
}

#[test]
fn audit_log_attributes_ephemeral_deletions_to_the_server() {
    let mut node = audited();
    let (closing, silent) = (node.client(), node.client());
    for (client, path) in [(closing, "/closed"), (silent, "/expired")] {
        node.call(client, &create_with(1, path, b"", 1, (31, "world", "anyone")));
    }
    node.front.take_audit_lines();
    node.call(closing, &request(2, ops::CLOSE_SESSION, b""));
    let identity = "INFO user=keeper operation";
    let deletion = |path| format!("{identity}={DELETED_AT_END} znode={path} result=success");
    assert_eq!(lines(&mut node, closing), [deletion("/closed")]);
    node.tick(120);
    node.commit();
    assert_eq!(lines(&mut node, silent), [deletion("/expired")]);
}

#[test]
fn write_is_audited_only_by_the_node_that_received_it() {
    let mut node = audited();
    let mut other = Node::member(2);
    other.front.set_audit_time("now", "keeper");
    let client = node.client();
    node.feed(client.conn, &create(1, "/a", b""));
    node.front.disconnect(client.conn);
    let Some(payload) = node.front.take_entry(5000) else { unreachable!("a write is pending") };
    node.apply(&payload);
    other.apply(&payload);
    assert_eq!(lines(&mut node, client).len(), 1);
    assert_eq!(lines(&mut other, client).len(), 0);
}

#[test]
fn audit_log_drops_lines_when_its_buffer_is_full() {
    let mut node = audited();
    let client = node.client();
    let long = format!("/{}", "x".repeat(900_000));
    let count = AUDIT_BYTES_MAX / 900_000 + 3;
    for xid in 0..count {
        node.call(client, &delete(xid as i32, &long));
    }
    let dropped = node.front.auth.audit_lines_dropped();
    let kept = lines(&mut node, client).len();
    assert_eq!((kept + dropped as usize, dropped > 0), (count, true));
    let mut silent = Node::new();
    let client = silent.client();
    silent.call(client, &create(1, "/a", b""));
    assert_eq!(silent.front.take_audit_lines(), "");
}
