//! Tests for the admin API's queries about live sessions and watches.

use super::super::{SessionInfo, SessionOrder, SessionQuery, WatchInfo};
use super::forwarding::client_of;
use super::*;

const ALL: SessionQuery<'static> =
    SessionQuery { cursor: i64::MIN, limit: 100, local_only: false, address: None };

fn ids(sessions: &[SessionInfo]) -> Vec<i64> {
    sessions.iter().map(|info| info.session).collect()
}

fn add_watch(path: &str, is_recursive: bool) -> Vec<u8> {
    let mut body = text(path);
    body.put_i32(is_recursive.into());
    request(1, ops::ADD_WATCH, &body)
}

fn summary(watches: &[WatchInfo]) -> Vec<(i64, &str, String)> {
    watches.iter().map(|watch| (watch.session, &*watch.path, watch.kinds.join("+"))).collect()
}

#[test]
fn session_listing_supports_pagination_and_filters() {
    let mut node = Node::new();
    let [first, second] = [(); 2].map(|()| node.client());
    let conn = node.front.connect("10.0.0.7", node.now_us);
    let third = node.open_session(conn);
    node.front.disconnect(second.conn);

    let page = node.front.session_page(SessionQuery { limit: 2, ..ALL });
    assert_eq!(ids(&page.sessions), [first.session, second.session]);
    assert_eq!((page.total, page.cursor), (3, Some(third.session)));
    let page = node.front.session_page(SessionQuery { cursor: third.session, ..ALL });
    assert_eq!((ids(&page.sessions), page.cursor), (vec![third.session], None));

    let page = node.front.session_page(SessionQuery { local_only: true, ..ALL });
    assert_eq!(ids(&page.sessions), [first.session, third.session]);
    let page = node.front.session_page(SessionQuery { address: Some("10.0.0.7"), ..ALL });
    assert_eq!(ids(&page.sessions), [third.session]);
}

#[test]
fn every_member_reports_the_member_and_client_address_of_a_session() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    client_of(&mut follower, &mut leader);
    for (node, is_local) in [(&leader, false), (&follower, true)] {
        let info = node.front.session_page(ALL).sessions.remove(0);
        assert_eq!((info.address.as_deref(), info.member), (Some("127.0.0.1"), Some(2)));
        assert_eq!(info.connection.is_some(), is_local);
    }
}

#[test]
fn session_detail_lists_znodes_and_identities_but_no_password_hashes() {
    let mut node = Node::new();
    let [idle, client] = [(); 2].map(|()| node.client());
    node.call(client, &auth("digest", b"bob:secret"));
    for path in ["/a", "/b", "/c"] {
        node.call(client, &create_with(1, path, &[0; 1000], 1, (31, "world", "anyone")));
    }
    node.call(client, &read(1, ops::GET_DATA, "/a", true));

    let Ok(Some(detail)) = node.front.session_detail(client.session, 2) else { unreachable!() };
    assert_eq!(detail.info.ephemerals, 3);
    assert_eq!(detail.ephemeral_paths, ["/a", "/b"]);
    assert_eq!(summary(&detail.watches), [(client.session, "/a", "data".into())]);
    let Some(connection) = detail.info.connection else { unreachable!() };
    assert_eq!((connection.requests, connection.writes, connection.watches), (5, 3, 1));
    assert_eq!((connection.received_bytes / 1000, connection.sent_bytes / 1000), (3, 1));
    let identities = [("ip".into(), "127.0.0.1".into()), ("digest".into(), "bob".into())];
    assert_eq!(connection.identities, identities);

    let Ok(Some(detail)) = node.front.session_detail(idle.session, 2) else { unreachable!() };
    assert!(detail.ephemeral_paths.is_empty());
    assert_eq!(node.front.session_detail(7, 2), Ok(None));
}

#[test]
fn top_sessions_rank_by_recent_load_instead_of_totals() {
    let mut node = Node::new();
    let [earlier, current, watcher] = [(); 3].map(|()| node.client());
    node.feed(earlier.conn, &get(1, "/").repeat(1000));
    node.call(watcher, &read(1, ops::EXISTS, "/a", true));
    for _ in 0..12 {
        node.tick(10);
        node.feed(earlier.conn, &ping());
        node.feed(watcher.conn, &ping());
        node.feed(current.conn, &get(1, "/").repeat(20));
    }
    let top = |order| node.front.top_sessions(order, None, 1);
    assert_eq!(ids(&top(SessionOrder::Requests)), [current.session]);
    assert_eq!(ids(&top(SessionOrder::Bytes)), [current.session]);
    assert_eq!(ids(&top(SessionOrder::Watches)), [watcher.session]);
    let rate = top(SessionOrder::Requests)[0].connection.as_ref().map(|c| c.requests_per_second);
    assert!(rate.is_some_and(|rate| (18.0..25.0).contains(&rate)), "{rate:?}");
    assert_eq!(node.front.top_sessions(SessionOrder::Requests, Some("10.0.0.7"), 1), []);
}

#[test]
fn watcher_listing_includes_ancestor_watches_only_if_they_are_recursive() {
    let mut node = Node::new();
    let [direct, recursive, unrelated] = [(); 3].map(|()| node.client());
    node.call(direct, &read(1, ops::EXISTS, "/locks/a", true));
    node.call(direct, &add_watch("/locks/a", false));
    node.call(recursive, &add_watch("/locks", true));
    node.call(recursive, &add_watch("/", true));
    node.call(unrelated, &add_watch("/lock", true));
    node.call(unrelated, &add_watch("/locks", false));

    let (watches, total) = node.front.watchers("/locks/a", 10);
    let expected = [
        (direct.session, "/locks/a", "data+persistent".into()),
        (recursive.session, "/locks", "recursive".into()),
        (recursive.session, "/", "recursive".into()),
    ];
    assert_eq!((summary(&watches), total), (expected.to_vec(), 3));
    let (watches, total) = node.front.watchers("/locks/a", 1);
    assert_eq!((watches.len(), total), (1, 3));
}
