//! Tests of the state size limit and the memory alarm.

use super::*;
use crate::machine::capacity::SESSIONS_MIN;

pub const OK: ErrorCode = ErrorCode::OK;
pub const FULL: ErrorCode = ErrorCode::SYSTEM_ERROR;
/// Data that is too large for the reserve.
const LARGE: &[u8] = &[0; 5000];
const PRIVATE: &[(i32, &str, &str)] = &[(31, "ip", "127.0.0.1")];

pub fn limit(world: &mut World, state_bytes_max: u64, under_pressure: bool) {
    let large = Capacity { member: 1, state_bytes_max: u64::MAX, under_pressure: false };
    let small = Capacity { member: 2, state_bytes_max, under_pressure };
    assert_eq!(world.send(ops::SET_CAPACITIES, &Capacity::encode(&[large, small])), OK);
}

/// Replaces the state machine with one that is restored from its snapshot.
pub fn restore(world: &mut World) {
    let (mut snapshot, mut restored) = (Vec::new(), Machine::new(5));
    world.machine.snapshot_begin();
    while world.machine.writing.is_some() {
        world.machine.snapshot_next(1000, &mut snapshot);
    }
    restored.restore_begin();
    assert_eq!(restored.restore_chunk(&snapshot).and_then(|()| restored.restore_end()), Ok(()));
    assert_eq!(restored.state_bytes(), world.machine.state_bytes());
    world.machine = restored;
}

/// Returns a test fixture whose state is exactly at its size limit.
fn full() -> World {
    let mut world = World::new();
    for (path, acl, flags) in [("/a", ANYONE, 0), ("/b", PRIVATE, 0), ("/e", ANYONE, 1)] {
        assert_eq!(world.send(ops::CREATE, &create(path, &[1; 100], acl, flags)), OK);
    }
    for path in ["/zookeeper/quota/q", "/zookeeper/quota/q/zookeeper_limits"] {
        assert_eq!(world.create(path), OK);
    }
    let bytes = world.machine.state_bytes();
    limit(&mut world, bytes, false);
    world
}

#[test]
fn memory_alarm_rejects_writes_that_grow_the_state_once_the_reserve_is_used() {
    let mut world = full();
    for (data, flags) in [(&b""[..], 0), (b"", 1), (b"x", 0)] {
        let mut names = (0..).map(|n| format!("/{flags}{}-{n}", data.len()));
        names.find(|name| world.send(ops::CREATE, &create(name, data, ANYONE, flags)) == FULL);
    }
    let rejected = world.machine.memory_rejections();
    let before = (world.machine.state_bytes(), world.machine.tree.digest);
    for (op, body) in [
        (ops::CREATE, create("/n-of-some-length", b"", ANYONE, 0)),
        (ops::CREATE2, create("/n", b"", ANYONE, 3)),
        (ops::CREATE_CONTAINER, create("/n-of-some-length", b"", ANYONE, 4)),
        (ops::CREATE_TTL, create_ttl("/n-of-some-length", 5, 1000)),
        (ops::CREATE_IF_NOT_EXISTS, create("/n-of-some-length", b"", ANYONE, 0)),
        (ops::SET_DATA, set_data("/a", Some(&[1; 500]), -1)),
    ] {
        assert_eq!(world.send(op, &body), FULL, "{op}");
        let same_size = (ops::SET_DATA, set_data("/b", Some(&[2; 100]), -1));
        world.send(ops::MULTI, &framed(&[same_size, (op, body)]));
    }
    assert_eq!(world.send(ops::SET_ACL, &set_acl("/a", &[(31, "ip", "::1")], -1)), FULL);
    assert_eq!((world.machine.state_bytes(), world.machine.tree.digest), before);
    assert_eq!(world.machine.memory_rejections(), rejected + 13);
}

#[test]
fn writes_that_do_not_grow_the_state_succeed_during_a_memory_alarm() {
    for (bytes, under_pressure) in [(1, false), (1 << 30, true)] {
        let mut world = full();
        limit(&mut world, bytes, under_pressure);
        assert_eq!(world.send(ops::CLOSE_SESSION, &[]), OK);
        world.session = world.open(1);
        assert_eq!(world.set("/a", &[2; 100]), OK);
        assert_eq!(world.send(ops::SET_ACL, &set_acl("/b", ANYONE, -1)), OK);
        let smaller = (ops::CREATE, create("/c", b"", ANYONE, 0));
        world.send(ops::MULTI, &framed(&[(ops::DELETE, versioned("/a", -1)), smaller]));
        assert_eq!((world.delete("/c"), world.set("/b", LARGE)), (OK, FULL));
    }
}

#[test]
fn deleting_data_or_raising_the_limit_clears_the_memory_alarm() {
    let mut world = full();
    assert_eq!(world.delete("/a"), OK);
    assert!(!world.machine.has_memory_alarm());
    assert_eq!(world.set("/b", &[0; 1000]), OK, "one request may cross the limit");
    assert_eq!(world.set("/e", LARGE), FULL);
    limit(&mut world, 1 << 20, false);
    assert_eq!(world.set("/b", &vec![0; 6 << 20]), FULL, "but not by much");
    assert_eq!(world.create("/n"), OK);
}

#[test]
fn state_restored_from_a_snapshot_has_the_same_size_and_memory_alarm() {
    let mut world = full();
    let too_large = (ops::CREATE, create("/c", LARGE, &[(31, "ip", "::1")], 0));
    world.send(ops::MULTI, &framed(&[(ops::DELETE, versioned("/b", -1)), too_large]));
    restore(&mut world);
    assert_eq!(world.set("/a", LARGE), FULL);
}

#[test]
fn session_count_is_limited_during_a_memory_alarm() {
    let mut world = full();
    for session in 1..SESSIONS_MIN {
        world.machine.sessions.insert_imported(session as i64, 5000);
    }
    assert_eq!(world.send(ops::CREATE_SESSION, &5000_i32.to_be_bytes()), FULL);
    assert_eq!(world.send(ops::CLOSE_SESSION, &[]), OK);
    world.open(2);
}

#[test]
fn state_size_limit_bounds_allocated_memory_for_any_znode_size() {
    for data_bytes in [0, 100, 260, 2100, 4100, 10_000] {
        let mut world = World::new();
        limit(&mut world, 1 << 20, false);
        let body = create("/n", &vec![0; data_bytes], ANYONE, 2);
        while !world.machine.has_memory_alarm() {
            assert_eq!(world.send(ops::CREATE, &body), OK);
        }
        let allocated = world.machine.memory_bytes();
        assert!((700_000..1_350_000).contains(&allocated), "{data_bytes}: {allocated}");
    }
}
