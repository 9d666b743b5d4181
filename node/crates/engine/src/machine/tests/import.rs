//! Tests that the import operation preserves metadata, keeps derived state consistent, and rejects invalid input.

use super::*;
use crate::machine::import::{
    APPEND, CONDITIONAL, Change, DELETE, KEEP_COUNTER, NEW_CHILD, NEW_WRITE, UPDATE_PARENT,
};
use crate::store::Meta;

const OK: ErrorCode = ErrorCode::OK;
const BAD: ErrorCode = ErrorCode::BAD_ARGUMENTS;
const FLOOR: i64 = 9 << 32;
const EPOCH: i64 = FLOOR >> IMPORT_EPOCH_BITS;
const READ_ONLY: &[(i32, &str, &str)] = &[(1, "world", "anyone"), (31, "kerberos", "unknown")];
const META: Meta = Meta {
    czxid: 0x8_0000_0001,
    mzxid: 0x8_0000_0005,
    pzxid: 0x8_0000_0003,
    ctime: 77,
    mtime: -88,
    version: 4,
    creates: 6,
    aversion: 2,
    owner: 0,
    acl: 0,
};

/// Encodes a record of an import request.
pub fn record(
    flags: u8,
    path: &str,
    meta: &Meta,
    data: Option<&[u8]>,
    acl: &[(i32, &str, &str)],
) -> Vec<u8> {
    let mut out = vec![flags];
    out.put_string(path);
    if flags & DELETE == 0 {
        out.extend([meta.czxid, meta.mzxid, meta.ctime, meta.mtime].map(i64::to_be_bytes).concat());
        out.extend([meta.version, meta.aversion].map(i32::to_be_bytes).concat());
        out.put_i64(meta.owner);
        out.put_u64(meta.creates);
        out.put_i64(meta.pzxid);
        out.put_buf(data);
        put_acl(acl, &mut out);
    }
    out
}

fn put(path: &str, meta: &Meta) -> Vec<u8> {
    record(0, path, meta, Some(b"data"), ANYONE)
}

fn flagged(flags: u8, path: &str) -> Vec<u8> {
    record(flags, path, &META, Some(b"data"), ANYONE)
}

fn conditional(stamp: u32, record: &[u8]) -> Vec<u8> {
    [&[record[0] | CONDITIONAL][..], &stamp.to_be_bytes(), &record[1..]].concat()
}

fn request(epoch: i64, records: &[Vec<u8>]) -> Vec<u8> {
    [epoch.to_be_bytes().to_vec(), records.concat()].concat()
}

fn superuser() -> World {
    let mut world = World::new();
    world.auth.push(id("super", ""));
    world
}

#[derive(Clone, Copy, Debug)]
struct Outcome {
    error: ErrorCode,
    change: u8,
    stamp: u32,
    checksum: u32,
}

fn import(world: &mut World, records: &[Vec<u8>]) -> Vec<Outcome> {
    assert_eq!(world.send(ops::IMPORT, &request(EPOCH, records)), OK);
    assert_eq!(world.machine.tree.digest, world.machine.tree.compute_digest());
    let mut reader = Reader::new(&world.effects.body);
    let next = || {
        let (error, change) = (ErrorCode(reader.i32().ok()?), reader.u8().ok()?);
        let (_children, stamp) = (reader.u32().ok()?, reader.u32().ok()?);
        Some(Outcome { error, change, stamp, checksum: reader.u32().ok()? })
    };
    core::iter::from_fn(next).collect()
}

fn errors(world: &mut World, records: &[Vec<u8>]) -> Vec<ErrorCode> {
    import(world, records).iter().map(|outcome| outcome.error).collect()
}

fn meta_of(world: &World, path: &str) -> Option<Meta> {
    let tree = &world.machine.tree;
    Some(Meta { acl: 0, ..tree.store.meta(tree.find(path).ok()?) })
}

#[test]
fn import_stores_all_znode_metadata_and_returns_a_checksum_per_record() {
    let mut world = superuser();
    world.apply_steps_max = 1;
    let root = meta_of(&world, "/");
    let ttl = Meta { owner: Kind::Ttl(5).owner(), ..META };
    let container = Meta { owner: Kind::Container.owner(), version: -3, ..META };
    for change in [Change::Created, Change::None] {
        let records = [
            record(0, "/a", &META, None, READ_ONLY),
            record(0, "/a/b", &ttl, Some(b""), ANYONE),
            put("/a/c", &container),
        ];
        let outcomes = import(&mut world, &records);
        assert_eq!(outcomes.len(), records.len());
        for (outcome, record) in outcomes.iter().zip(&records) {
            let expected = (OK, change as u8, crc32fast::hash(&record[1..]));
            assert_eq!((outcome.error, outcome.change, outcome.checksum), expected);
        }
    }
    let stored = ["/", "/a", "/a/b", "/a/c"].map(|path| meta_of(&world, path));
    assert_eq!(stored, [root, Some(META), Some(ttl), Some(container)]);
    assert_eq!((world.data("/a"), world.data("/a/b")), (None, Some(Vec::new())));
    assert_eq!(world.create_as("/a/n-", 2), "/a/n-0000000006");
    assert!(world.effects.zxid > FLOOR);
}

#[test]
fn new_write_and_new_child_use_the_zxid_of_the_request() {
    let mut world = superuser();
    import(&mut world, &[put("/a", &META)]);
    let records = [flagged(NEW_WRITE, "/a"), flagged(NEW_CHILD, "/a/b")];
    let outcomes = import(&mut world, &records);
    assert_eq!(outcomes[0].checksum, crc32fast::hash(&records[0][1..]));
    let (zxid, mtime) = (world.effects.zxid, world.machine.time_ms());
    assert_eq!(meta_of(&world, "/a"), Some(Meta { mzxid: zxid, pzxid: zxid, mtime, ..META }));
    assert_eq!(meta_of(&world, "/a/b"), Some(META));
}

#[test]
fn import_fires_the_same_watch_events_as_ordinary_writes() {
    use EventKind::{ChildrenChanged, Created, DataChanged, Deleted};
    let mut world = superuser();
    import(&mut world, &[put("/a", &META)]);
    assert_eq!(world.events(), [(Created, "/a"), (ChildrenChanged, "/")]);
    import(&mut world, &[record(0, "/a", &Meta { creates: 9, ..META }, Some(b"data"), READ_ONLY)]);
    assert_eq!(world.events(), []);
    import(&mut world, &[put("/a", &Meta { version: 5, ..META }), flagged(DELETE, "/a")]);
    assert_eq!(world.events(), [(DataChanged, "/a"), (Deleted, "/a"), (ChildrenChanged, "/")]);
}

#[test]
fn import_enforces_quotas_and_updates_quota_statistics_and_state_size() {
    let mut world = superuser();
    let stats = "/zookeeper/quota/q/zookeeper_stats";
    world.rules.enforces_quotas = true;
    let limits = create("/zookeeper/quota/q/zookeeper_limits", b"countHardLimit=2", ANYONE, 0);
    assert_eq!([world.create("/zookeeper/quota/q"), world.send(ops::CREATE, &limits)], [OK; 2]);
    assert_eq!(world.create(stats), OK);
    let before = (world.machine.state_bytes(), world.machine.tree.digest);
    let container = Meta { owner: Kind::Container.owner(), ..META };
    let records = [
        put("/q", &META),
        record(0, "/q/a", &container, None, READ_ONLY),
        put("/q/b", &META),
        put("/q/a", &META),
    ];
    assert_eq!(errors(&mut world, &records), [OK, OK, ErrorCode::QUOTA_EXCEEDED, OK]);
    assert_eq!(world.data(stats), Some(b"count=2,bytes=8".into()));
    let deletions = ["/q", "/q/a", "/q", "/q"].map(|path| flagged(DELETE, path));
    assert_eq!(errors(&mut world, &deletions), [ErrorCode::NOT_EMPTY, OK, OK, OK]);
    assert_eq!((world.machine.state_bytes(), world.machine.tree.digest), before);
}

#[test]
fn memory_alarm_rejects_only_imports_that_grow_the_state() {
    let mut world = superuser();
    import(&mut world, &[put("/a", &META)]);
    let full = Capacity { member: 1, state_bytes_max: 1, under_pressure: false };
    assert_eq!(world.send(ops::SET_CAPACITIES, &Capacity::encode(&[full])), OK);
    let growing = [
        put("/b", &META),
        put("/a", &Meta { owner: Kind::Container.owner(), ..META }),
        record(0, "/a", &META, Some(b"longer"), ANYONE),
        record(0, "/a", &META, Some(b"data"), READ_ONLY),
        flagged(APPEND, "/a"),
    ];
    assert_eq!(errors(&mut world, &growing), [ErrorCode::SYSTEM_ERROR; 5]);
    let others = [put("/a", &Meta { version: 9, ..META }), flagged(DELETE, "/a")];
    assert_eq!(errors(&mut world, &others), [OK; 2]);
}

#[test]
fn invalid_import_records_leave_the_state_unchanged() {
    let mut world = superuser();
    world.create_as("/e", 1);
    let (before, long_id) = (world.machine.tree.digest, "x".repeat(70_000));
    let paths =
        ["", "a", "/a/", "//a", "/a/../b", "/\0", "/zookeeper/config", "/zookeeper/quota/a"];
    let mut cases: Vec<_> = paths.map(|path| (put(path, &META), BAD)).into();
    cases.extend(["/", "/zookeeper", "/zookeeper/quota"].map(|path| (flagged(DELETE, path), BAD)));
    cases.extend([
        (put("/a", &Meta { owner: FIRST_SESSION, ..META }), BAD),
        (put("/a", &Meta { owner: Kind::Ttl(0).owner(), ..META }), BAD),
        (put("/", &Meta { owner: Kind::Container.owner(), ..META }), BAD),
        (put("/a", &Meta { czxid: -1, ..META }), BAD),
        (put("/a", &Meta { mzxid: FLOOR, ..META }), BAD),
        (put("/a", &Meta { pzxid: i64::MAX, ..META }), BAD),
        (record(0, "/a", &META, None, &[]), ErrorCode::INVALID_ACL),
        (record(0, "/a", &META, None, &[(1, "digest", &long_id)]), ErrorCode::INVALID_ACL),
        (put("/a/b", &META), ErrorCode::NO_NODE),
        (flagged(APPEND, "/a"), ErrorCode::NO_NODE),
        (put("/e", &META), ErrorCode::NODE_EXISTS),
        (put("/e/a", &META), ErrorCode::NO_CHILDREN_FOR_EPHEMERALS),
        (conditional(0, &flagged(DELETE, "/e")), ErrorCode::BAD_VERSION),
    ]);
    let (records, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    assert_eq!(errors(&mut world, &records), expected);
    assert_eq!((world.machine.tree.digest, world.events()), (before, vec![]));
}

#[test]
fn rejected_import_leaves_tree_and_epoch_unchanged() {
    let mut world = superuser();
    import(&mut world, &[]);
    let (before, good) = (world.machine.tree.digest, put("/a", &META));
    let check = |world: &mut World, epoch, rest: &[u8], error| {
        assert_eq!(world.send(ops::IMPORT, &request(epoch, &[good.clone(), rest.into()])), error);
        assert_eq!(world.machine.tree.digest, before);
        assert_eq!(world.machine.last_zxid() >> IMPORT_EPOCH_BITS, EPOCH);
    };
    for length in 1..good.len() {
        check(&mut world, EPOCH + 1, &good[..length], ErrorCode::MARSHALLING_ERROR);
    }
    check(&mut world, EPOCH - 1, &[], ErrorCode::BAD_VERSION);
    check(&mut world, i64::MAX >> IMPORT_EPOCH_BITS, &[], BAD);
    check(&mut world, -1, &[], BAD);
    world.auth.pop();
    check(&mut world, EPOCH + 1, &[], ErrorCode::NO_AUTH);
}

#[test]
fn conditional_import_does_not_overwrite_concurrent_client_writes() {
    let mut world = superuser();
    let stamp = import(&mut world, &[conditional(0, &put("/a", &META))])[0].stamp;
    world.create_as("/a/n-", 2);
    let kept = conditional(stamp, &flagged(KEEP_COUNTER, "/a"));
    let outcome = import(&mut world, &[kept.clone(), flagged(UPDATE_PARENT, "/a/b")])[0];
    assert_eq!(outcome.checksum, crc32fast::hash(&put("/a", &META)[1..]));
    assert_eq!(meta_of(&world, "/a"), Some(Meta { creates: 8, pzxid: world.effects.zxid, ..META }));
    assert_eq!(world.set("/a", b"theirs"), OK);
    assert_eq!(errors(&mut world, &[kept]), [ErrorCode::BAD_VERSION]);
}

#[test]
fn import_rejects_an_append_that_makes_the_znode_data_too_large() {
    let mut world = superuser();
    let more = record(APPEND, "/a", &META, Some(&vec![7; 200_000]), ANYONE);
    assert_eq!(errors(&mut world, &[put("/a", &META), more.clone(), more]), [OK, OK, BAD]);
    assert_eq!(world.data("/a"), Some([&b"data"[..], &vec![7; 200_000]].concat()));
}

#[test]
fn empty_container_is_not_deleted_until_the_importing_session_closes() {
    let mut world = superuser();
    import(&mut world, &[put("/c", &Meta { owner: Kind::Container.owner(), ..META })]);
    assert_eq!(world.machine.next_collectable(0, 0, &mut 10), None);
    assert_eq!(world.send(ops::CLOSE_SESSION, &[]), OK);
    assert_eq!(world.machine.next_collectable(0, 0, &mut 10), Some(("/c".into(), META.czxid)));
}
