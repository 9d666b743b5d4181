//! Tests that ClickHouse Keeper's operations need no more permissions than the requests that they replace. ClickHouse
//! uses whatever the feature flags advertise, with ACLs that were written for ZooKeeper.

use super::*;
use crate::machine::acl::{CREATE, DELETE, READ};
use crate::machine::multi::first_error;

const NONE: i32 = 0;

/// Returns a world with `/parent/child`, in which the client has the given permissions, and none on the root.
fn restricted(on_parent: i32, on_child: i32) -> World {
    let mut world = World::new();
    assert_eq!(world.create("/parent"), ErrorCode::OK);
    assert_eq!(world.create("/parent/child"), ErrorCode::OK);
    for (path, permissions) in [("/", NONE), ("/parent", on_parent), ("/parent/child", on_child)] {
        let body = set_acl(path, &[(permissions, "world", "anyone")], -1);
        assert_eq!(world.send(ops::SET_ACL, &body), ErrorCode::OK);
    }
    world
}

/// Sends a multi, and returns the error of the operation that failed.
fn send_multi(world: &mut World, operations: &[(i32, Vec<u8>)]) -> Option<ErrorCode> {
    assert_eq!(world.send(ops::MULTI, &framed(operations)), ErrorCode::OK);
    first_error(&world.effects.body)
}

fn create_if_not_exists(path: &str) -> (i32, Vec<u8>) {
    (ops::CREATE_IF_NOT_EXISTS, create(path, b"new", ANYONE, 0))
}

#[test]
fn create_if_not_exists_of_an_existing_znode_needs_no_permission_and_returns_only_its_path() {
    let mut world = restricted(NONE, NONE);
    let before = world.machine.tree.compute_digest();
    for path in ["/", "/parent", "/parent/child"] {
        for flags in [0, 1] {
            let body = create(path, b"new", ANYONE, flags);
            assert_eq!(world.send(ops::CREATE_IF_NOT_EXISTS, &body), ErrorCode::OK, "{path}");
            let mut response = Reader::new(&world.effects.body);
            assert_eq!((response.string(), response.rest()), (Ok(path), &[][..]));
            assert_eq!(world.events(), []);
        }
        assert_eq!(world.create(path), ErrorCode::NO_AUTH);
    }
    assert_eq!(world.machine.tree.compute_digest(), before);
}

#[test]
fn exists_reveals_whether_a_znode_exists_without_any_permission() {
    let world = restricted(NONE, NONE);
    let exists = |path| world.machine.query(ops::EXISTS, path, &[0], world.viewer(), &mut vec![]);
    assert_eq!(exists("/parent/child"), Err(ErrorCode::NO_AUTH));
    assert_eq!(exists("/parent/other"), Err(ErrorCode::NO_NODE));
}

#[test]
fn create_if_not_exists_creates_nothing_without_the_permission() {
    let mut world = restricted(DELETE, NONE);
    for path in ["/other", "/parent/other", "/parent/", "//parent"] {
        let (op, body) = create_if_not_exists(path);
        assert_eq!(world.send(op, &body), ErrorCode::NO_AUTH, "{path}");
    }
    let replacement =
        [(ops::DELETE, versioned("/parent/child", -1)), create_if_not_exists("/parent/child")];
    assert_eq!(send_multi(&mut world, &replacement), Some(ErrorCode::NO_AUTH));
}

#[test]
fn multi_that_creates_ancestors_needs_a_permission_only_on_the_last_existing_one() {
    let mut world = restricted(NONE, CREATE);
    let ancestors = ["/parent", "/parent/child", "/parent/child/new"].map(create_if_not_exists);
    assert_eq!(send_multi(&mut world, &ancestors), None);
    assert_eq!(world.data("/parent/child/new"), Some(b"new".to_vec()));
}

#[test]
fn check_not_exists_needs_the_read_permission_only_to_compare_a_version() {
    let mut world = restricted(NONE, NONE);
    let mut check = |path, version| world.send(ops::CHECK_NOT_EXISTS, &versioned(path, version));
    assert_eq!(check("/parent/other", -1), ErrorCode::OK);
    assert_eq!(check("/parent/child", -1), ErrorCode::NODE_EXISTS);
    assert_eq!(check("/parent/child", 0), ErrorCode::NO_AUTH);
    assert_eq!(check("/parent/child", 1), ErrorCode::NO_AUTH);
}

#[test]
fn other_writes_need_the_permissions_of_their_zookeeper_equivalents() {
    let any_stat = [versioned("/parent/child", -1), vec![0xff; 68]].concat();
    for (op, body, on_parent, on_child) in [
        (ops::TRY_REMOVE, versioned("/parent/child", -1), DELETE, NONE),
        (ops::REMOVE_RECURSIVE, versioned("/parent/child", 100), DELETE, NONE),
        (ops::CHECK_STAT, any_stat, NONE, READ),
        (ops::CREATE2, create("/parent/new", b"", ANYONE, 0), CREATE, NONE),
    ] {
        assert_eq!(restricted(on_parent, on_child).send(op, &body), ErrorCode::OK, "{op}");
        assert_eq!(restricted(NONE, NONE).send(op, &body), ErrorCode::NO_AUTH, "{op}");
    }
}

#[test]
fn lists_need_the_permissions_of_their_zookeeper_equivalents() {
    for (op, options, on_child) in [
        (ops::FILTERED_LIST, &[0, 0][..], NONE),
        (ops::LIST_WITH_STATS_AND_DATA, &[0, 0, 1, 1], READ),
        (ops::LIST_RECURSIVE, &100_u32.to_be_bytes(), READ),
    ] {
        let count = |world: World| {
            let mut out = Vec::new();
            world.machine.query(op, "/parent", options, world.viewer(), &mut out)?;
            Ok(strings(&mut Reader::new(&out)).len())
        };
        assert_eq!(count(restricted(READ, on_child)), Ok(1), "{op}");
        assert_eq!(count(restricted(NONE, on_child)), Err(ErrorCode::NO_AUTH), "{op}");
    }
}
