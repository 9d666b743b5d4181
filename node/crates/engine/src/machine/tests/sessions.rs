//! Tests of creating, moving, closing and expiring sessions.

use super::*;
use crate::machine::sessions::id_at;
use EventKind::{ChildrenChanged, Deleted};

fn expire(sessions: &[(i64, u64)]) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_i32(sessions.len() as i32);
    for (session, conn) in sessions {
        body.put_i64(*session);
        body.put_u64(1);
        body.put_u64(*conn);
    }
    body
}

#[test]
fn sessions_get_sequential_ids_and_distinct_passwords() {
    let mut world = World::new();
    assert_eq!(world.session, FIRST_SESSION);
    let second = world.open(2);
    assert_eq!(second, FIRST_SESSION + 1);
    let password = world.machine.password(second);
    assert_eq!(world.effects.session_opened.map(|opened| opened.password), Some(password));
    assert_ne!(password, world.machine.password(FIRST_SESSION));
    assert_eq!(world.machine.session(second), Some(SessionView::new(5_000, (1, 2))));
    let mut body = Vec::new();
    body.put_buf(Some(&[0; 16]));
    body.put_buf(Some(&[0; 32]));
    body.put_i64(1);
    assert_eq!(
        world.send(ops::BOOTSTRAP, &body),
        ErrorCode::BAD_ARGUMENTS,
        "a second bootstrap is rejected"
    );
}

const NOW_MS: i64 = 1_800_000_000_000;

/// Returns the IDs of three sessions that open at `time_ms`, on a disk whose next ID is `next_id`.
fn dated_sessions(next_id: i64, time_ms: i64) -> [i64; 3] {
    let mut world = World::new();
    world.machine.sessions.next_id = next_id;
    (world.rules.dates_sessions, world.time_ms) = (true, time_ms);
    [2, 3, 4].map(|conn| world.open(conn))
}

#[test]
fn restored_disk_does_not_repeat_dated_sessions() {
    let a_year_ms = 365 * 24 * 3_600_000;
    // The IDs on the disk are behind the clock, or ahead of it after an import or a wrong clock.
    for next_id in [FIRST_SESSION + 1, id_at(FIRST_SESSION, NOW_MS + a_year_ms)] {
        let lost = dated_sessions(next_id, NOW_MS);
        let restored = dated_sessions(next_id, NOW_MS + 1);
        let all = [&[next_id - 1], &lost[..], &restored[..]].concat();
        assert!(all.is_sorted_by(|earlier, later| earlier < later), "{all:x?}");
    }
}

#[test]
fn sessions_of_one_millisecond_count_and_keep_the_top_byte() {
    let [first, second, third] = dated_sessions(id_at(7 << 56, NOW_MS + 50), NOW_MS);
    assert_eq!((first >> 56, second, third), (7, first + 1, first + 2));
}

#[test]
fn dated_sessions_stay_positive_in_the_last_top_byte() {
    let next_id = id_at(127 << 56, NOW_MS + 60_000);
    assert_eq!(dated_sessions(next_id, NOW_MS), [next_id, next_id + 1, next_id + 2]);
}

#[test]
fn processes_that_read_the_same_time_start_at_different_sessions() {
    let next_ids = [1, 2].map(|origin| {
        let mut world = World::new();
        world.machine.sessions.advance_to(NOW_MS, origin);
        world.machine.next_session_id()
    });
    assert_ne!(next_ids[0], next_ids[1]);
}

#[test]
fn reconnect_moves_the_session_to_the_new_connection() {
    let mut world = World::new();
    world.conn = 2;
    assert_eq!(world.create("/a"), ErrorCode::SESSION_MOVED);
    assert!(world.effects.moved);
    let zxid = world.machine.last_zxid();
    assert_eq!(world.send(ops::ATTACH_SESSION, &7_000_i32.to_be_bytes()), ErrorCode::OK);
    let password = world.machine.password(FIRST_SESSION);
    let previous_owner = Some((1, 1));
    let attached = Attached { session: FIRST_SESSION, timeout_ms: 7_000, password, previous_owner };
    assert_eq!(world.effects.attached, Some(attached));
    assert_eq!(world.machine.last_zxid(), zxid, "nothing was written");
    assert_eq!(world.create("/a"), ErrorCode::OK);
    assert_eq!(world.send(ops::ATTACH_SESSION, b""), ErrorCode::OK);
    assert_eq!(world.effects.attached, Some(Attached { previous_owner: None, ..attached }));
    world.conn = 1;
    assert_eq!(world.create("/b"), ErrorCode::SESSION_MOVED);
    world.session = 5;
    assert_eq!(world.send(ops::ATTACH_SESSION, b""), ErrorCode::SESSION_EXPIRED);
}

#[test]
fn closing_session_deletes_its_ephemerals_under_one_zxid() {
    let mut world = World::new();
    assert_eq!(world.create("/dir"), ErrorCode::OK);
    for path in ["/dir/b", "/a"] {
        assert_eq!(world.create_as(path, 1), path);
    }
    assert_eq!(world.create_as("/dir/gone", 1), "/dir/gone");
    assert_eq!(world.delete("/dir/gone"), ErrorCode::OK);
    assert_eq!(world.send(ops::CLOSE_SESSION, b""), ErrorCode::OK);
    let mut events = world.events();
    events.sort_unstable_by_key(|event| event.1);
    assert_eq!(
        events,
        [(ChildrenChanged, "/"), (Deleted, "/a"), (ChildrenChanged, "/dir"), (Deleted, "/dir/b")]
    );
    assert_eq!(world.effects.sessions_closed, [FIRST_SESSION]);
    let zxid = world.effects.zxid;
    assert_eq!(world.stat("/").map(|stat| stat.pzxid), Some(zxid));
    assert_eq!(world.stat("/dir").map(|stat| (stat.pzxid, stat.cversion)), Some((zxid, 4)));
    assert_eq!(world.create("/late"), ErrorCode::SESSION_EXPIRED);
    assert_eq!(world.send(ops::CLOSE_SESSION, b""), ErrorCode::OK);
    assert!(world.effects.sessions_closed.is_empty() && world.effects.events.is_empty());
    assert_eq!(world.machine.ephemerals_count(), 0);
}

#[test]
fn one_expiry_request_closes_several_sessions_and_skips_stale_entries() {
    let mut world = World::new();
    let others = [world.open(2), world.open(3)];
    for (conn, session) in [(2, others[0]), (3, others[1])] {
        (world.conn, world.session) = (conn, session);
        let path = format!("/of-{conn}");
        assert_eq!(world.create_as(&path, 1), path);
    }
    (world.conn, world.session) = (0, 0);
    let body = expire(&[(others[0], 2), (999, 2), (FIRST_SESSION, 7), (others[1], 3)]);
    let cut = &body[..body.len() - 1];
    assert_eq!(world.send(ops::EXPIRE_SESSIONS, cut), ErrorCode::MARSHALLING_ERROR);
    assert_eq!(world.machine.sessions().count(), 3);
    assert_eq!(world.send(ops::EXPIRE_SESSIONS, &body), ErrorCode::OK);
    assert_eq!(world.effects.sessions_closed, others);
    assert_eq!(world.events().len(), 4);
    assert_eq!(
        world.machine.sessions().map(|(session, _)| session).collect::<Vec<_>>(),
        [FIRST_SESSION]
    );
    assert_eq!(world.children("/"), Ok(vec!["zookeeper".into()]));
}

#[test]
fn session_creation_fails_before_bootstrap() {
    let mut machine = Machine::new(1);
    let mut effects = Effects::default();
    assert_eq!(machine.begin(1, None), Ok(()));
    let body = 4_000_i32.to_be_bytes();
    let request = Request {
        origin: 1,
        conn: 1,
        session: 0,
        xid: 0,
        op: ops::CREATE_SESSION,
        auth: 0,
        is_clickhouse: false,
        body: &body,
    };
    assert!(machine.apply(&request, &[], &mut effects, Turn::UNLIMITED));
    assert_eq!((effects.error, effects.session_opened), (ErrorCode::SYSTEM_ERROR, None));
}

#[test]
fn reconnect_cancels_a_proposed_session_expiry() {
    let mut world = World::new();
    let noticed = expire(&[(FIRST_SESSION, 1)]);
    world.conn = 2;
    assert_eq!(world.send(ops::ATTACH_SESSION, b""), ErrorCode::OK);
    assert_eq!(world.send(ops::EXPIRE_SESSIONS, &noticed), ErrorCode::OK);
    assert!(world.effects.sessions_closed.is_empty());
    assert_eq!(world.create("/alive"), ErrorCode::OK);
    assert_eq!(world.send(ops::EXPIRE_SESSIONS, &expire(&[(FIRST_SESSION, 2)])), ErrorCode::OK);
    assert_eq!(world.effects.sessions_closed, [FIRST_SESSION]);
}
