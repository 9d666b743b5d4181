//! Tests which events fire each kind of watch, and that the watch table is updated correctly afterwards.

use proptest::prelude::*;

use super::*;

fn watches() -> Watches {
    Watches::new(KeyedState::new(42), usize::MAX)
}

fn fired(watches: &mut Watches, event: EventKind, path: &str) -> Vec<u64> {
    let mut reached = Vec::new();
    watches.fire(event, path, |_| true, &mut reached);
    reached
}

#[test]
fn data_watch_is_one_shot() {
    for event in [EventKind::Created, EventKind::DataChanged, EventKind::Deleted] {
        let mut watches = watches();
        watches.add(1, "/a", DATA);
        assert_eq!(fired(&mut watches, EventKind::ChildrenChanged, "/a"), []);
        assert_eq!(fired(&mut watches, event, "/a"), [1]);
        assert_eq!(fired(&mut watches, event, "/a"), []);
        assert_eq!(watches.watch_count(), 0);
        assert!(watches.by_conn.is_empty() && watches.by_path.is_empty());
    }
}

#[test]
fn child_watch_fires_on_child_change_and_deletion() {
    let mut watches = watches();
    watches.add(1, "/a", CHILD);
    assert_eq!(fired(&mut watches, EventKind::DataChanged, "/a"), []);
    assert_eq!(fired(&mut watches, EventKind::ChildrenChanged, "/a"), [1]);
    watches.add(1, "/a", CHILD);
    assert_eq!(fired(&mut watches, EventKind::Deleted, "/a"), [1]);
    assert_eq!(fired(&mut watches, EventKind::Deleted, "/a"), []);
}

#[test]
fn deletion_fires_one_event_for_data_and_child_watches() {
    let mut watches = watches();
    watches.add(1, "/a", DATA);
    watches.add(1, "/a", CHILD);
    watches.add(1, "/a", PERSISTENT);
    assert_eq!(fired(&mut watches, EventKind::Deleted, "/a"), [1]);
    assert_eq!(watches.kinds(1, "/a"), PERSISTENT);
}

#[test]
fn persistent_watch_fires_repeatedly_on_its_own_path_only() {
    let mut watches = watches();
    watches.add(1, "/a", PERSISTENT);
    for _ in 0..2 {
        for event in [
            EventKind::Created,
            EventKind::DataChanged,
            EventKind::ChildrenChanged,
            EventKind::Deleted,
        ] {
            assert_eq!(fired(&mut watches, event, "/a"), [1]);
            assert_eq!(fired(&mut watches, event, "/a/b"), []);
        }
    }
    assert_eq!(watches.watch_count(), 2);
}

#[test]
fn recursive_watch_fires_for_descendants_but_never_with_child_events() {
    let mut watches = watches();
    watches.add(1, "/a", RECURSIVE);
    watches.add(1, "/", RECURSIVE);
    watches.add(2, "/a/b", DATA);
    assert_eq!(fired(&mut watches, EventKind::Created, "/a/b/c"), [1]);
    assert_eq!(fired(&mut watches, EventKind::ChildrenChanged, "/a"), []);
    assert_eq!(fired(&mut watches, EventKind::DataChanged, "/a/b"), [1, 2]);
    assert_eq!(fired(&mut watches, EventKind::DataChanged, "/ab"), [1]);
    assert!(watches.remove(1, "/", RECURSIVE));
    assert_eq!(fired(&mut watches, EventKind::DataChanged, "/ab"), []);
    assert_eq!(fired(&mut watches, EventKind::DataChanged, "/"), []);
}

#[test]
fn remove_affects_only_the_given_watch_types() {
    let mut watches = watches();
    watches.add(1, "/a", DATA | CHILD);
    assert!(!watches.remove(2, "/a", DATA));
    assert!(!watches.remove(1, "/b", DATA));
    assert!(!watches.remove(1, "/a", PERSISTENT));
    assert!(watches.remove(1, "/a", DATA));
    assert_eq!(watches.kinds(1, "/a"), CHILD);
    assert!(watches.remove(1, "/a", DATA | CHILD));
    assert_eq!(watches.watch_count(), 0);
}

#[test]
fn disconnect_removes_only_that_connections_watches() {
    let mut watches = watches();
    for conn in 1..=3 {
        watches.add(conn, "/a", DATA | RECURSIVE);
        watches.add(conn, &format!("/own{conn}"), CHILD);
    }
    watches.disconnect(2);
    assert_eq!(fired(&mut watches, EventKind::DataChanged, "/a"), [1, 3]);
    watches.disconnect(1);
    watches.disconnect(3);
    watches.disconnect(3);
    assert_eq!((watches.watch_count(), watches.recursive_lengths.len()), (0, 0));
    assert!(watches.by_path.is_empty());
    assert_eq!(watches.free.len(), watches.paths.len());
}

#[test]
fn many_watches_of_a_closed_connection_are_removed_incrementally() {
    let mut watches = watches();
    let many = 2 * WATCHES_SWEPT_MAX + 1;
    for number in 0..many {
        watches.add(1, &format!("/n{number}"), DATA);
        watches.add(2, &format!("/n{number}"), DATA);
    }
    watches.disconnect(1);
    assert_eq!(watches.watch_count(), 2 * many - WATCHES_SWEPT_MAX);
    for number in 0..many {
        let reached = fired(&mut watches, EventKind::Deleted, &format!("/n{number}"));
        assert_eq!(reached.last(), Some(&2));
        watches.add(3, &format!("/m{number}"), CHILD);
    }
    watches.sweep();
    watches.sweep();
    assert_eq!((watches.watch_count(), watches.disconnected.len()), (many, 0));
    watches.disconnect(3);
    watches.disconnect(2);
    watches.sweep();
    watches.sweep();
    assert_eq!((watches.watch_count(), watches.by_path.is_empty()), (0, true));
}

/// A client reconnects and sets its watches repeatedly, with no `sweep` in between. Adding the new watches must
/// free those of the closed connections.
#[test]
fn watches_of_closed_connections_do_not_accumulate() {
    let mut watches = watches();
    let many = 10 * WATCHES_SWEPT_MAX;
    for conn in 1..=8 {
        for number in 0..many {
            watches.add(conn, &format!("/{conn}/{number}"), DATA);
        }
        assert_eq!(watches.watch_count(), many, "connection {conn}");
        watches.disconnect(conn);
    }
    assert!(watches.paths.len() <= 2 * many);
}

#[test]
fn watch_listings_omit_child_only_watches() {
    let mut watches = watches();
    watches.add(1, "/b", DATA);
    watches.add(1, "/a", RECURSIVE);
    watches.add(2, "/a", CHILD);
    watches.add(2, "/b", PERSISTENT);
    assert_eq!(watches.data_counts(), (2, 2, 3));
    assert_eq!(watches.paths_of_connection(1, 0, 9), (vec!["/b", "/a"], None));
    assert_eq!(watches.paths_of_connection(2, 0, 9), (vec!["/b"], None));
    assert_eq!(watches.watch_count(), 5);
    let by_path = (0..).map_while(|number| watches.at(number));
    let by_path: Vec<_> = by_path.map(|(path, conns)| (path, conns.collect::<Vec<_>>())).collect();
    assert_eq!(by_path, [("/b", vec![1, 2]), ("/a", vec![1])]);
}

#[test]
fn watch_listing_resumes_from_its_cursor() {
    let mut watches = watches();
    for number in 0..10 {
        watches.add(1, &format!("/{number}"), if number % 2 == 0 { DATA } else { CHILD });
    }
    assert_eq!(watches.paths_of_connection(1, 0, 4), (vec!["/0", "/2"], Some(4)));
    assert_eq!(watches.paths_of_connection(1, 4, 4), (vec!["/4", "/6"], Some(8)));
    assert_eq!(watches.paths_of_connection(1, 8, 4), (vec!["/8"], None));
    assert_eq!(watches.paths_of_connection(2, 0, 4), (vec![], None));
    let long = format!("/{}", "l".repeat(LISTED_BYTES_PER_ROW));
    watches.add(1, &long, DATA);
    watches.add(1, "/z", DATA);
    assert_eq!(watches.paths_of_connection(1, 10, 4), (vec![&*long], Some(11)));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn incremental_watch_counts_match_a_full_recount(
        steps in prop::collection::vec((0..5, 1_u64..4, 0..4, 1_u8..16), 0..60),
    ) {
        let mut watches = watches();
        for (kind, conn, path, kinds) in steps {
            let path = format!("/{path}");
            match kind {
                0 | 1 => watches.add(conn, &path, kinds),
                2 => drop(watches.remove(conn, &path, kinds)),
                3 => drop(fired(&mut watches, EventKind::Deleted, &path)),
                _ => watches.disconnect(conn),
            }
            let of_data = |watcher: &&Watcher| watcher.kinds & DATA_TABLE != 0;
            let each = watches.paths.iter().map(|path| path.watchers.iter().filter(of_data));
            let mut conns: Vec<u64> = each.clone().flatten().map(|watcher| watcher.conn).collect();
            conns.sort_unstable();
            conns.dedup();
            let paths = each.filter(|watchers| watchers.clone().count() > 0).count();
            let (own_conns, own_paths, _) = watches.data_counts();
            prop_assert_eq!((own_conns, own_paths), (conns.len(), paths));
        }
    }
}
