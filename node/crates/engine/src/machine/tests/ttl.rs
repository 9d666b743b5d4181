//! Tests of the automatic deletion of empty containers and expired TTL znodes.

use super::*;
use EventKind::{ChildrenChanged, Deleted};

fn collectable(world: &mut World, now_ms: i64) -> Vec<(String, i64)> {
    let mut budget = 100;
    core::iter::from_fn(|| world.machine.next_collectable(now_ms, 0, &mut budget)).collect()
}

fn collect(world: &mut World, path: &str, czxid: i64) -> ErrorCode {
    let mut body = Vec::new();
    body.put_string(path);
    body.put_i64(czxid);
    world.send(ops::COLLECT, &body)
}

#[test]
fn container_is_garbage_collected_after_its_last_child_is_deleted() {
    let mut world = World::new();
    assert_eq!(world.send(ops::CREATE_CONTAINER, &create("/c", b"", ANYONE, 4)), ErrorCode::OK);
    let czxid = world.effects.zxid;
    assert_eq!(collectable(&mut world, i64::MAX), [], "never used");
    assert_eq!(world.create("/c/x"), ErrorCode::OK);
    assert_eq!(collectable(&mut world, i64::MAX), []);
    assert_eq!(collect(&mut world, "/c", czxid), ErrorCode::BAD_VERSION, "not empty");
    assert_eq!(world.delete("/c/x"), ErrorCode::OK);
    assert_eq!(collectable(&mut world, 0), [("/c".into(), czxid)]);
    assert_eq!(
        collect(&mut world, "/c", czxid + 1),
        ErrorCode::BAD_VERSION,
        "a different czxid means that it was recreated"
    );
    assert_eq!(collect(&mut world, "/c", czxid), ErrorCode::OK);
    assert_eq!(world.events(), [(Deleted, "/c"), (ChildrenChanged, "/")]);
    assert_eq!(collect(&mut world, "/c", czxid), ErrorCode::NO_NODE);
    assert_eq!(collectable(&mut world, 0), []);
}

#[test]
fn container_that_never_had_children_is_deleted_only_after_the_configured_time() {
    let mut world = World::new();
    assert_eq!(world.send(ops::CREATE_CONTAINER, &create("/c", b"", ANYONE, 4)), ErrorCode::OK);
    let czxid = world.effects.zxid;
    for (now_ms, unused_ms, found) in
        [(1_100, 100, false), (1_101, 100, true), (i64::MAX, 0, false)]
    {
        let next = world.machine.next_collectable(now_ms, unused_ms, &mut 100);
        assert_eq!(next.is_some(), found, "{now_ms}");
        while world.machine.next_collectable(now_ms, unused_ms, &mut 100).is_some() {}
    }
    let mut body = Vec::new();
    body.put_string("/c");
    body.put_i64(czxid);
    body.put_i64(100);
    world.time_ms = 1_100;
    assert_eq!(world.send(ops::COLLECT, &body), ErrorCode::BAD_VERSION);
    world.time_ms = 1_101;
    assert_eq!(world.send(ops::COLLECT, &body), ErrorCode::OK);
}

#[test]
fn ttl_znode_is_deleted_only_if_it_is_expired_and_childless() {
    let mut world = World::new();
    assert_eq!(world.send(ops::CREATE_TTL, &create_ttl("/t", 5, 100)), ErrorCode::OK);
    let czxid = world.effects.zxid;
    assert_eq!(collectable(&mut world, 1_100), []);
    assert_eq!(collectable(&mut world, 1_101), [("/t".into(), czxid)]);
    world.time_ms = 1_050;
    assert_eq!(world.set("/t", b""), ErrorCode::OK);
    world.time_ms = 1_101;
    assert_eq!(collect(&mut world, "/t", czxid), ErrorCode::BAD_VERSION, "it was written to since");
    world.time_ms = 1_151;
    assert_eq!(world.create("/t/child"), ErrorCode::OK);
    assert_eq!(collect(&mut world, "/t", czxid), ErrorCode::BAD_VERSION);
    assert_eq!(world.delete("/t/child"), ErrorCode::OK);
    assert_eq!(collect(&mut world, "/t", czxid), ErrorCode::OK);
}

/// New znodes get correct timestamps again once the clock is fixed. Znodes that were written while the clock
/// was wrong keep their wrong timestamps.
#[test]
fn new_znodes_get_correct_timestamps_after_a_forward_clock_jump_is_corrected() {
    let mut world = World::new();
    let (hour, year) = (3_600_000, 365 * 86_400_000);
    let now = 50 * year;
    world.time_ms = now + 10 * year;
    assert_eq!(world.create("/ahead"), ErrorCode::OK);
    world.time_ms = now;
    assert_eq!(world.send(ops::CREATE_TTL, &create_ttl("/ttl", 5, 1_000)), ErrorCode::OK);
    let czxid = world.effects.zxid;
    let ctime = |world: &World, path| world.stat(path).map(|stat| stat.ctime);
    assert_eq!(ctime(&world, "/ahead"), Some(now + 10 * year));
    assert_eq!(ctime(&world, "/ttl"), Some(now));
    world.time_ms = now + 1_001;
    assert_eq!(collect(&mut world, "/ttl", czxid), ErrorCode::OK);
    // After a small backward clock jump, new znodes get the latest timestamp seen so far. The same applies to
    // znodes created by a log entry that has no timestamp.
    world.time_ms -= hour;
    assert_eq!(world.create("/behind"), ErrorCode::OK);
    assert_eq!(ctime(&world, "/behind"), Some(now + 1_001));
    let index = world.machine.applied_index() + 1;
    assert_eq!(world.machine.begin(index, None), Ok(()));
    assert_eq!(world.create("/still"), ErrorCode::OK);
    assert_eq!(ctime(&world, "/still"), Some(now + 1_001));
}

#[test]
fn garbage_collection_does_not_delete_persistent_or_ephemeral_znodes() {
    let mut world = World::new();
    assert_eq!(world.create("/p"), ErrorCode::OK);
    let czxid = world.effects.zxid;
    assert_eq!(collect(&mut world, "/p", czxid), ErrorCode::BAD_VERSION);
    assert_eq!(world.create_as("/e", 1), "/e");
    let czxid = world.effects.zxid;
    assert_eq!(collect(&mut world, "/e", czxid), ErrorCode::BAD_VERSION);
}

#[test]
fn garbage_collection_scan_resumes_and_finds_each_znode_once() {
    let mut world = World::new();
    for number in 0..5 {
        let path = format!("/c{number}");
        assert_eq!(
            world.send(ops::CREATE_CONTAINER, &create(&path, b"", ANYONE, 4)),
            ErrorCode::OK
        );
        assert_eq!(world.create(&format!("{path}/x")), ErrorCode::OK);
        assert_eq!(world.delete(&format!("{path}/x")), ErrorCode::OK);
        let body = create_ttl(&format!("/t{number}"), 5, 1);
        assert_eq!(world.send(ops::CREATE_TTL, &body), ErrorCode::OK);
    }
    for _ in 0..2 {
        let (mut found, mut passes) = (Vec::new(), 0);
        loop {
            let mut budget = 3;
            while let Some((path, _)) = world.machine.next_collectable(9_999, 0, &mut budget) {
                found.push(path);
            }
            passes += 1;
            if budget > 0 {
                break;
            }
        }
        found.sort();
        let all = ["/c0", "/c1", "/c2", "/c3", "/c4", "/t0", "/t1", "/t2", "/t3", "/t4"];
        assert_eq!((found, passes), (all.map(String::from).to_vec(), 4));
    }
}
