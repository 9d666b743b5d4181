//! Tests for the admin API's reads of the tree: single znodes, pages of children and usage scans.

use super::*;
use crate::auth::AuthId;
use crate::machine::{
    ChildCursor, ChildPage, ChildQuery, InspectError, Kind, Usage, UsageScan, put_end, put_header,
};

/// Enough children that a scan of all of them exceeds the work limit of one engine call.
const MANY: usize = 30_000;

fn create_all(node: &mut Node, client: Client, paths: impl IntoIterator<Item = String>) {
    let paths: Vec<String> = paths.into_iter().collect();
    for chunk in paths.chunks(100) {
        let frames: Vec<u8> = chunk.iter().flat_map(|path| create(1, path, b"")).collect();
        node.feed(client.conn, &frames);
        let responses = node.commit().remove(&client.conn).unwrap_or_default();
        assert_eq!(statuses(&responses), vec![(1, OK); chunk.len()]);
    }
}

/// Returns a node with the znodes `/q/0` to `/q/<count - 1>`, and a client.
fn with_children(count: usize) -> (Node, Client) {
    let mut node = Node::new();
    let client = node.client();
    node.call(client, &create(1, "/q", b""));
    create_all(&mut node, client, (0..count).map(|number| format!("/q/{number}")));
    (node, client)
}

fn page(node: &Node, cursor: Option<ChildCursor>, limit: usize, contains: &str) -> ChildPage {
    let query = ChildQuery { cursor, limit, contains };
    let page = node.front.machine().inspect_children("/q", &[], query);
    page.unwrap_or_else(|error| unreachable!("{error:?}"))
}

/// Lists the remaining children page by page. Returns their names and the number of pages.
fn remaining_names(
    node: &Node,
    mut cursor: Option<ChildCursor>,
    contains: &str,
) -> (Vec<String>, usize) {
    let (mut names, mut pages) = (Vec::new(), 0);
    loop {
        let next = page(node, cursor, 4, contains);
        names.extend(next.children.into_iter().map(|child| child.name));
        pages += 1;
        cursor = next.cursor.and_then(|cursor| cursor.to_string().parse().ok());
        if next.cursor.is_none() {
            return (names, pages);
        }
    }
}

/// Runs a usage scan of the subtree at `path` to completion, one step at a time. The callback `between` runs
/// between steps. Returns the result and the number of steps.
fn scan(
    node: &mut Node,
    path: &str,
    depth_max: usize,
    mut between: impl FnMut(&mut Node),
) -> (Usage, usize) {
    let scan = UsageScan::new(node.front.machine(), path, Vec::new(), 3, depth_max);
    let mut scan = scan.unwrap_or_else(|error| unreachable!("{error:?}"));
    let mut steps = 1;
    loop {
        if let Some(usage) = scan.step(node.front.machine()) {
            return (usage.clone(), steps);
        }
        between(node);
        steps += 1;
    }
}

/// Creates a znode whose ACL grants `perms` only to the digest user `bob:secret`. Returns that user's
/// identities.
fn create_private(node: &mut Node, client: Client, path: &str, perms: i32) -> Vec<AuthId> {
    let bob = node.front.digest_identities("bob:secret");
    node.call(client, &auth("digest", b"bob:secret"));
    let frame = create_with(1, path, b"abc", 0, (perms, "digest", &bob[0].id));
    assert_eq!(node.call(client, &frame).error, OK);
    bob
}

#[test]
fn paginated_listing_returns_every_child_once_in_creation_order() {
    let (node, _) = with_children(10);
    let expected: Vec<String> = (0..10).map(|number| number.to_string()).collect();
    assert_eq!(remaining_names(&node, None, ""), (expected, 3));
    assert_eq!(page(&node, None, 1, "").total, 10);
}

#[test]
fn child_listing_resumes_after_the_child_at_the_cursor_is_deleted() {
    let (mut node, client) = with_children(6);
    let cursor = page(&node, None, 3, "").cursor;
    node.call(client, &delete(1, "/q/3"));
    node.call(client, &create(1, "/q/new", b""));
    assert_eq!(remaining_names(&node, cursor, "").0, ["4", "5", "new"]);
}

#[test]
fn child_listing_does_bounded_work_per_page() {
    let (mut node, client) = with_children(MANY);
    let (found, pages) = remaining_names(&node, None, "29999");
    assert_eq!(found, ["29999"]);
    assert!(pages > 1, "the filter scanned all children in one call");

    let mut last = page(&node, None, 1, "29997");
    while last.children.is_empty() {
        last = page(&node, last.cursor, 1, "29997");
    }
    let before = node.front.machine().steps();
    assert_eq!(page(&node, last.cursor, 1, "").children[0].name, "29998");
    assert!(node.front.machine().steps() - before < 200, "a late page scanned earlier children");

    node.call(client, &delete(1, "/q/29998"));
    let (found, pages) = remaining_names(&node, last.cursor, "");
    assert_eq!(found, ["29999"]);
    assert!(pages > 1, "the cursor searched for its position in one call");
}

#[test]
fn forged_cursor_is_rejected_or_lists_only_children_of_the_requested_znode() {
    let (node, _) = with_children(2);
    for text in ["", "1-2", "1-2-3-4", "x-0-0", "100000000-0-0"] {
        assert!(text.parse::<ChildCursor>().is_err(), "{text}");
    }
    for text in ["0-0-0", "1-0-0", "fffffffe-0-0", "ffffffff-0-0"] {
        assert_eq!(remaining_names(&node, text.parse().ok(), "").0, ["0", "1"], "{text}");
    }
}

#[test]
fn inspection_enforces_acls_and_masks_digests_for_non_admins() {
    let (mut node, client) = with_children(1);
    let bob = create_private(&mut node, client, "/q/private", 1);
    let machine = node.front.machine();
    let query = ChildQuery { cursor: None, limit: 10, contains: "" };
    assert_eq!(machine.inspect_znode("/q/private", &[]), Err(InspectError::NoAuth));
    assert_eq!(machine.inspect_children("/q/private", &[], query), Err(InspectError::NoAuth));
    assert_eq!(machine.inspect_znode("/missing", &[]), Err(InspectError::NoNode));
    let znode = machine.inspect_znode("/q/private", &bob);
    let data_length = |stat: &[u8]| Reader::new(&stat[52..]).i32();
    assert_eq!(
        znode.map(|znode| (znode.kind, data_length(&znode.stat), znode.acl)),
        Ok((Kind::Persistent, Ok(3), vec![(1, "digest".into(), "bob:x".into())]))
    );
    let children = page(&node, None, 10, "").children;
    assert_eq!(children.iter().map(|c| c.stat.is_some()).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn inspection_returns_busy_while_a_write_is_partially_applied() {
    let mut node = Node::with(Config { apply_steps_max: 1, ..config() });
    let client = node.client();
    let mut body = Vec::new();
    for path in ["/a", "/b", "/c"] {
        put_header(ops::CREATE, false, -1, &mut body);
        body.extend(&create(0, path, b"")[12..]);
    }
    put_end(&mut body);
    node.feed(client.conn, &request(1, ops::MULTI, &body));
    let entry = node.front.take_entry(5000).unwrap_or_default();
    node.index += 1;
    assert!(!node.apply_some(&entry));
    assert_eq!(node.front.machine().inspect_znode("/", &[]), Err(InspectError::Busy));
    assert_eq!(node.front.session_detail(client.session, 1), Err(InspectError::Busy));
    while !node.apply_some(&entry) {}
    assert!(node.front.machine().inspect_znode("/c", &[]).is_ok());
}

#[test]
fn usage_scan_ranks_subtrees_and_reports_the_exact_size_of_child_lists() {
    let (mut node, client) = with_children(20);
    node.call(client, &create(1, "/big", b""));
    node.call(client, &create(1, "/big/blob", &[0; 5000]));
    let response = node.call(client, &read(1, ops::GET_CHILDREN2, "/q", false));
    let (usage, _) = scan(&mut node, "/", 1, |_| {});
    assert_eq!(usage.total.znodes, node.front.machine().node_count());
    let subtrees: Vec<_> =
        usage.subtrees.iter().map(|s| (&*s.path, s.znodes, s.data_bytes)).collect();
    assert_eq!(subtrees[..2], [("/big", 2, 5000), ("/q", 21, 0)]);
    let list = &usage.child_lists[0];
    assert_eq!((&*list.path, list.children), ("/q", 20));
    assert_eq!(list.response_bytes, 16 + response.body.len() as u64);
}

#[test]
fn usage_scan_counts_descendants_of_an_unreadable_znode_but_hides_their_paths() {
    let (mut node, client) = with_children(0);
    create_private(&mut node, client, "/q/private", 31);
    create_all(&mut node, client, ["/q/private/a".into(), "/q/private/a/b".into()]);
    let (usage, _) = scan(&mut node, "/q", 9, |_| {});
    let subtrees: Vec<_> = usage.subtrees.iter().map(|s| (&*s.path, s.znodes)).collect();
    assert_eq!(subtrees, [("/q/private", 3)]);
    let lists: Vec<_> = usage.child_lists.iter().map(|list| &*list.path).collect();
    assert_eq!(lists, ["/q", "/q/private"]);
}

#[test]
fn usage_scan_is_incremental_and_tolerates_concurrent_subtree_deletion() {
    let (mut node, client) = with_children(MANY);
    node.call(client, &create(1, "/later", &[0; 100]));
    let (usage, steps) = scan(&mut node, "/q", 1, |_| {});
    assert_eq!(usage.total.znodes, MANY as u64 + 1);
    assert!(steps > 1);

    let mut body = text("/q");
    body.put_i32(i32::MAX);
    let (usage, _) = scan(&mut node, "/", 1, |node| {
        node.call(client, &request(1, ops::REMOVE_RECURSIVE, &body));
    });
    let paths: Vec<_> = usage.subtrees.iter().map(|subtree| &*subtree.path).collect();
    assert!(paths.contains(&"/later") && !paths.contains(&"/q"), "{paths:?}");
}

#[test]
fn usage_scan_adds_up_every_level_of_a_deep_tree() {
    const DEPTH: usize = 1000;
    let (mut node, client) = with_children(0);
    for depth in 1..=DEPTH {
        node.call(client, &create(1, &format!("/q{}", "/a".repeat(depth)), b""));
    }
    let (usage, _) = scan(&mut node, "/q", usize::MAX, |_| {});
    assert_eq!(usage.total.znodes, DEPTH as u64 + 1);
    let subtrees: Vec<_> = usage.subtrees.iter().map(|s| (&*s.path, s.znodes as usize)).collect();
    assert_eq!(subtrees, [("/q/a", DEPTH), ("/q/a/a", DEPTH - 1), ("/q/a/a/a", DEPTH - 2)]);
}
