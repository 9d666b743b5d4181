//! Tests of the size limit of an atomic write, and of rolling back large deletions.

use super::*;
use crate::machine::multi::first_error;
use crate::store::{Meta, ROOT};

fn remove(path: &str) -> (i32, Vec<u8>) {
    (ops::REMOVE_RECURSIVE, versioned(path, -1))
}

fn failure(world: &mut World, operations: &[(i32, Vec<u8>)]) -> Option<ErrorCode> {
    assert_eq!(world.send(ops::MULTI, &framed(operations)), ErrorCode::OK);
    first_error(&world.effects.body)
}

#[test]
fn recursive_deletes_in_one_multi_share_the_write_size_limit() {
    let mut world = World::new();
    for top in ["a", "b"] {
        // A znode with a 1 MiB path counts as 256 znodes toward the write size limit, so such paths reach the limit
        // quickly. Insert the znodes directly, because create requests would take too long.
        let mut link = |parent, name: &str| {
            world.machine.tree.link(parent, name, None, &Meta::default()).unwrap_or(ROOT)
        };
        let top = link(ROOT, top);
        let parent = link(top, &"n".repeat(1 << 20));
        for number in 0..WRITE_ZNODES_MAX / 2 / 256 {
            link(parent, &number.to_string());
        }
    }
    let (znodes, missing) = (world.machine.node_count(), (ops::CHECK, versioned("/missing", -1)));
    assert_eq!(failure(&mut world, &[remove("/a"), remove("/b")]), Some(ErrorCode::NOT_EMPTY));
    assert!(world.effects.too_large);
    assert_eq!(failure(&mut world, &[remove("/b"), missing]), Some(ErrorCode::NO_NODE));
    assert_eq!(world.machine.node_count(), znodes);
}

#[test]
fn multi_is_rejected_if_expanding_its_auth_acls_uses_too_much_memory() {
    let mut world = World::new();
    world.auth.push(id("digest", &"u".repeat(4000)));
    let creates: Vec<_> = (0..2000)
        .map(|number| {
            let list: Vec<_> = (0..15).map(|entry| (15 * number + entry, "auth", "")).collect();
            (ops::CREATE, create(&format!("/{number}"), b"", &list, 0))
        })
        .collect();
    let memory = allocation_counter::measure(|| {
        assert_eq!(failure(&mut world, &creates), Some(ErrorCode::BAD_ARGUMENTS));
    });
    assert!(memory.bytes_max < WRITE_BYTES_MAX as u64 * 5 / 4, "{memory:?}");
    assert_eq!(failure(&mut world, &creates[..10]), None);
}

#[test]
fn multi_does_not_copy_the_znode_data_that_it_overwrites_or_deletes() {
    let mut world = World::new();
    let paths: Vec<_> = (0..50).map(|number| format!("/{number}")).collect();
    for path in &paths {
        world.send(ops::CREATE, &create(path, &vec![7; 100_000], ANYONE, 0));
    }
    let sets = paths[..25].iter().map(|path| (ops::SET_DATA, set_data(path, None, -1)));
    let deletes = paths[25..].iter().map(|path| (ops::DELETE, versioned(path, -1)));
    let operations: Vec<_> = sets.chain(deletes).collect();
    let memory = allocation_counter::measure(|| assert_eq!(failure(&mut world, &operations), None));
    assert!(memory.bytes_max < 400_000, "{memory:?}");
}

#[test]
fn quota_statistics_track_recursive_delete_and_rollback() {
    let mut world = World::new();
    for path in ["/a", "/a/b", "/a/b/c", "/a/b/c/d"] {
        world.create(path);
        for name in ["", "/zookeeper_limits", "/zookeeper_stats"] {
            world.create(&format!("/zookeeper/quota{path}{name}"));
        }
    }
    let quota = "/zookeeper/quota/a";
    let recreate = |name| (ops::CREATE, create(&format!("{quota}{name}"), b"", ANYONE, 0));
    let undone =
        [remove("/a/b"), remove(quota), recreate(""), recreate("/zookeeper_limits"), recreate("")];
    assert_eq!(failure(&mut world, &undone), Some(ErrorCode::NODE_EXISTS));
    let replaced = [remove("/a/b"), (ops::CREATE, create("/a/b", b"", ANYONE, 0))];
    assert_eq!(failure(&mut world, &replaced), None);
    for (below, count) in [("", 2), ("/b", 1), ("/b/c", 0), ("/b/c/d", 0)] {
        let stats = world.data(&format!("{quota}{below}/zookeeper_stats"));
        assert_eq!(stats, Some(format!("count={count},bytes=0").into()), "{below}");
    }
    assert_eq!(failure(&mut world, &undone[..4]), None);
    assert_eq!(world.machine.tree.quotas.count(), 1);
}
