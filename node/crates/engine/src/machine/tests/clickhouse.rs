//! Tests of ClickHouse Keeper's additional operations.

use super::*;
use EventKind::{ChildrenChanged, Deleted};

const EVERY_FIELD: [i64; 11] = [-1; 11];

fn limited(path: &str, limit: u32) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_string(path);
    out.put_u32(limit);
    out
}

/// Encodes the body of a checkStat request.
fn expecting(path: &str, fields: [i64; 11]) -> Vec<u8> {
    let mut out = versioned(path, -1);
    for (field, bytes) in fields.iter().zip(crate::machine::stat::FIELD_BYTES) {
        out.extend_from_slice(&field.to_be_bytes()[8 - bytes..]);
    }
    out
}

fn tree(world: &mut World) {
    for path in ["/t", "/t/a", "/t/a/x", "/t/a/y", "/t/b", "/other"] {
        assert_eq!(world.create(path), ErrorCode::OK);
    }
}

#[test]
fn create_if_not_exists_succeeds_without_changing_an_existing_znode() {
    let mut world = World::new();
    for data in [b"first", b"later"] {
        let body = create("/a", data, ANYONE, 0);
        assert_eq!(world.send(ops::CREATE_IF_NOT_EXISTS, &body), ErrorCode::OK);
        assert_eq!(Reader::new(&world.effects.body).string(), Ok("/a"));
    }
    assert_eq!(world.data("/a"), Some(b"first".to_vec()));
    assert_eq!(world.events(), []);
    let sequential = create("/a-", b"", ANYONE, 2);
    assert_eq!(world.send(ops::CREATE_IF_NOT_EXISTS, &sequential), ErrorCode::BAD_ARGUMENTS);
    let orphan = create("/no/a", b"", ANYONE, 0);
    assert_eq!(world.send(ops::CREATE_IF_NOT_EXISTS, &orphan), ErrorCode::NO_NODE);
}

#[test]
fn try_remove_ignores_a_nonempty_znode_a_missing_znode_or_a_wrong_version() {
    let mut world = World::new();
    tree(&mut world);
    for (path, version, stays) in
        [("/t", -1, true), ("/other", 5, true), ("/other", 0, false), ("/other", 0, false)]
    {
        assert_eq!(world.send(ops::TRY_REMOVE, &versioned(path, version)), ErrorCode::OK);
        assert_eq!(world.stat(path).is_some(), stays, "{path} {version}");
    }
}

#[test]
fn check_not_exists_and_check_stat_evaluate_their_conditions() {
    let mut world = World::new();
    assert_eq!(world.create("/a"), ErrorCode::OK);
    let mut absent = |path, version| world.send(ops::CHECK_NOT_EXISTS, &versioned(path, version));
    assert_eq!(absent("/b", -1), ErrorCode::OK);
    assert_eq!(absent("/a", -1), ErrorCode::NODE_EXISTS);
    assert_eq!(absent("/a", 0), ErrorCode::NODE_EXISTS);
    assert_eq!(absent("/a", 1), ErrorCode::OK);

    let found = world.stat("/a");
    assert!(found.is_some());
    let Some(stat) = found else { return };
    let exact = [
        stat.czxid,
        stat.mzxid,
        stat.ctime,
        stat.mtime,
        stat.version.into(),
        stat.cversion.into(),
        stat.aversion.into(),
        stat.owner,
        stat.data_bytes.into(),
        stat.num_children.into(),
        stat.pzxid,
    ];
    for fields in [exact, EVERY_FIELD] {
        assert_eq!(world.send(ops::CHECK_STAT, &expecting("/a", fields)), ErrorCode::OK);
    }
    for field in 0..exact.len() {
        let mut wrong = EVERY_FIELD;
        wrong[field] = exact[field] + 1;
        let outcome = world.send(ops::CHECK_STAT, &expecting("/a", wrong));
        assert_eq!(outcome, ErrorCode::BAD_VERSION, "field {field}");
    }
    let outcome = world.send(ops::CHECK_STAT, &expecting("/b", EVERY_FIELD));
    assert_eq!(outcome, ErrorCode::NO_NODE);
}

#[test]
fn remove_recursive_deletes_the_whole_subtree_or_nothing() {
    let mut world = World::new();
    tree(&mut world);
    let digest = |world: &World| world.machine.tree.digest;
    let before = digest(&world);
    let mut remove = |path, limit| world.send(ops::REMOVE_RECURSIVE, &limited(path, limit));
    assert_eq!(remove("/t", 4), ErrorCode::NOT_EMPTY);
    assert_eq!(remove("/", 100), ErrorCode::BAD_ARGUMENTS);
    assert_eq!(remove("/zookeeper", 100), ErrorCode::BAD_ARGUMENTS);
    assert_eq!(remove("/no", 100), ErrorCode::OK);
    assert_eq!(remove("/no/parent", 100), ErrorCode::OK);
    assert_eq!(digest(&world), before);
    assert_eq!(world.send(ops::REMOVE_RECURSIVE, &limited("/t", 5)), ErrorCode::OK);
    assert_eq!(world.children("/"), Ok(vec!["other".into(), "zookeeper".into()]));
    let deleted = |path| (Deleted, path);
    assert!(world.events().ends_with(&[deleted("/t"), (ChildrenChanged, "/")]));
    for path in ["/t/a", "/t/a/x", "/t/a/y", "/t/b"] {
        assert!(world.events().contains(&deleted(path)), "{path}");
    }
    assert_eq!(digest(&world), world.machine.tree.compute_digest());
}

#[test]
fn remove_recursive_fails_without_delete_permission_inside_the_subtree() {
    let mut world = World::new();
    assert_eq!(world.create("/t"), ErrorCode::OK);
    let closed = create("/t/closed", b"", &[(31 - 8, "world", "anyone")], 0);
    assert_eq!(world.send(ops::CREATE, &closed), ErrorCode::OK);
    assert_eq!(world.create("/t/closed/x"), ErrorCode::OK);
    assert_eq!(world.send(ops::REMOVE_RECURSIVE, &limited("/t", 9)), ErrorCode::NO_AUTH);
    assert!(world.stat("/t/closed/x").is_some());
}

#[test]
fn failed_multi_rolls_back_a_recursive_delete() {
    for steps in [1, 150, usize::MAX] {
        let mut world = World::new();
        tree(&mut world);
        world.apply_steps_max = steps;
        let before = world.machine.tree.digest;
        let mut operations = vec![
            (ops::CREATE, create("/new", b"", ANYONE, 0)),
            (ops::REMOVE_RECURSIVE, limited("/t", 9)),
            (ops::CREATE_IF_NOT_EXISTS, create("/t", b"", ANYONE, 0)),
            (ops::TRY_REMOVE, versioned("/no", -1)),
            (ops::CHECK_NOT_EXISTS, versioned("/t/a", -1)),
            (ops::CHECK, versioned("/no", -1)),
        ];
        assert_eq!(world.send(ops::MULTI, &framed(&operations)), ErrorCode::OK);
        assert_eq!(world.events(), []);
        assert_eq!(world.machine.tree.digest, before);
        assert_eq!(world.machine.tree.compute_digest(), before);
        assert_eq!(world.children("/t/a"), Ok(vec!["x".into(), "y".into()]));

        operations.pop();
        assert_eq!(world.send(ops::MULTI, &framed(&operations)), ErrorCode::OK);
        let mut body = Reader::new(&world.effects.body);
        for (op, _) in operations {
            assert_eq!((body.i32(), body.bool(), body.i32()), (Ok(op), Ok(false), Ok(0)));
            if matches!(op, ops::CREATE | ops::CREATE_IF_NOT_EXISTS) {
                assert!(body.string().is_ok());
            }
        }
        assert_eq!((body.i32(), body.bool()), (Ok(-1), Ok(true)));
        assert_eq!(world.children("/t"), Ok(Vec::new()));
        assert_eq!(world.turns > 0, steps != usize::MAX);
        assert_eq!(world.machine.tree.digest, world.machine.tree.compute_digest());
    }
}

/// Runs a request that lists children. Returns the child names, and the response bytes that follow the
/// parent's `Stat`.
fn list(
    world: &mut World,
    op: i32,
    path: &str,
    options: &[u8],
) -> Result<(Vec<String>, Vec<u8>), ErrorCode> {
    let mut out = Vec::new();
    world.machine.query(op, path, &[&[0], options].concat(), world.viewer(), &mut out)?;
    let mut body = Reader::new(&out);
    let names = strings(&mut body);
    assert!(Stat::read(&mut body).is_some());
    Ok((names, body.rest().to_vec()))
}

#[test]
fn child_listing_filters_ephemerals_and_can_include_stats_and_data() {
    let mut world = World::new();
    assert_eq!(world.create("/p"), ErrorCode::OK);
    assert_eq!(world.send(ops::CREATE, &create("/p/e", b"E", ANYONE, 1)), ErrorCode::OK);
    assert_eq!(world.send(ops::CREATE, &create("/p/s", b"SS", ANYONE, 0)), ErrorCode::OK);
    for (kind, names) in [(0, vec!["e", "s"]), (1, vec!["s"]), (2, vec!["e"])] {
        let names: Vec<String> = names.into_iter().map(Into::into).collect();
        assert_eq!(list(&mut world, ops::FILTERED_LIST, "/p", &[kind]), Ok((names, vec![])));
    }
    let bad = list(&mut world, ops::FILTERED_LIST, "/p", &[3]);
    assert_eq!(bad, Err(ErrorCode::MARSHALLING_ERROR));
    let with = ops::LIST_WITH_STATS_AND_DATA;
    let (names, rest) = list(&mut world, with, "/p", &[0, 0, 0]).unwrap_or_default();
    assert_eq!((names.len(), rest), (2, vec![0; 8]));
    let (names, rest) = list(&mut world, with, "/p", &[2, 1, 1]).unwrap_or_default();
    assert_eq!(names, ["e"]);
    let mut rest = Reader::new(&rest);
    assert_eq!(rest.i32(), Ok(1));
    assert_eq!(Stat::read(&mut rest), world.stat("/p/e"));
    assert_eq!((rest.i32(), rest.buf(), rest.rest()), (Ok(1), Ok(Some(&b"E"[..])), &[][..]));
}

#[test]
fn listing_children_with_stats_or_data_requires_read_permission_on_each_child() {
    let mut world = World::new();
    assert_eq!(world.create("/p"), ErrorCode::OK);
    let closed = create("/p/closed", b"", &[(31 - 1, "world", "anyone")], 0);
    assert_eq!(world.send(ops::CREATE, &closed), ErrorCode::OK);
    let with = ops::LIST_WITH_STATS_AND_DATA;
    assert!(list(&mut world, with, "/p", &[0, 0, 0]).is_ok());
    for options in [[1, 0, 0], [0, 1, 0], [0, 0, 1]] {
        assert_eq!(list(&mut world, with, "/p", &options), Err(ErrorCode::NO_AUTH));
    }
}

#[test]
fn list_recursive_returns_at_most_the_requested_number_of_paths() {
    let mut world = World::new();
    tree(&mut world);
    let list = |path: &str, limit| {
        let mut out = Vec::new();
        world.machine.query(
            ops::LIST_RECURSIVE,
            path,
            &u32::to_be_bytes(limit),
            world.viewer(),
            &mut out,
        )?;
        Ok(strings(&mut Reader::new(&out)))
    };
    let paths = |paths: &[&str]| Ok(paths.iter().map(|&path| path.into()).collect());
    assert_eq!(list("/t", 9), paths(&["/t/a", "/t/a/x", "/t/a/y", "/t/b"]));
    assert_eq!(list("/t", 2), paths(&["/t/a", "/t/b"]));
    assert_eq!(list("/t", 0), paths(&[]));
    assert_eq!(list("/t/b", u32::MAX), paths(&[]));
    assert_eq!(list("/no", 9), Err::<Vec<String>, _>(ErrorCode::NO_NODE));
}

#[test]
fn remove_recursive_of_the_import_record_requires_a_superuser() {
    let mut world = World::new();
    let record = crate::machine::path::IMPORT_RECORD;
    world.auth.push(id("super", ""));
    assert_eq!(world.create(record), ErrorCode::OK);
    world.auth.pop();
    assert_eq!(world.send(ops::REMOVE_RECURSIVE, &limited(record, 9)), ErrorCode::NO_AUTH);
}

/// Creates a znode with the given sequence counter.
fn create_with_counter(world: &mut World, path: &str, creates: u64) {
    assert_eq!(world.create(path), ErrorCode::OK);
    let tree = &mut world.machine.tree;
    let Ok(id) = tree.find(path) else { unreachable!() };
    let meta = crate::store::Meta { creates, ..tree.store.meta(id) };
    tree.set_child_changes(id, &format!("{path}/child"), &meta);
}

#[test]
fn sequence_numbers_have_64_bits_only_for_clickhouse() {
    for (counter, wrapped) in
        [(1 << 31, "-2147483647"), (1 << 32, "0000000001"), (5 << 32, "0000000001")]
    {
        let mut world = World::new();
        create_with_counter(&mut world, "/q", counter - 1);
        world.is_clickhouse = true;
        assert_eq!(world.create_as("/q/n-", 2), format!("/q/n-{}", counter - 1));
        assert_eq!(world.create_as("/q/n-", 3), format!("/q/n-{counter}"));
        world.is_clickhouse = false;
        assert_eq!(world.create_as("/q/n-", 2), format!("/q/n-{wrapped}"));
        assert_eq!(world.machine.tree.digest, world.machine.tree.compute_digest());
    }
}

#[test]
fn fullest_counter_depends_on_the_limit_of_its_client_and_ends_with_its_znode() {
    let mut world = World::new();
    create_with_counter(&mut world, "/log", 3_000_000_000);
    create_with_counter(&mut world, "/lock", 2_000_000_000);
    assert_eq!(world.machine.fullest_counter(), None);
    let mut use_counter = |path, is_clickhouse| {
        world.is_clickhouse = is_clickhouse;
        let child = world.create_as(path, 2);
        assert_eq!(world.delete(&child), ErrorCode::OK);
        world.machine.fullest_counter()
    };
    assert_eq!(use_counter("/log/", true), Some(("/log".into(), 3_000_000_001, 10_000_000_000)));
    let lock = Some(("/lock".into(), 2_000_000_001, 1 << 31));
    assert_eq!(use_counter("/lock/", false), lock);
    assert_eq!(use_counter("/log/", true), lock);
    assert_eq!((world.delete("/lock"), world.create("/other")), (ErrorCode::OK, ErrorCode::OK));
    assert_eq!(world.machine.fullest_counter(), None);
}

#[test]
fn summary_of_a_multi_names_each_clickhouse_operation() {
    for (op, name, body) in [
        (ops::CHECK_NOT_EXISTS, "checkNotExists", versioned("/a", -1)),
        (ops::CREATE_IF_NOT_EXISTS, "createIfNotExists", create("/a", b"data", ANYONE, 0)),
        (ops::REMOVE_RECURSIVE, "removeRecursive", versioned("/a", 100)),
        (ops::CHECK_STAT, "checkStat", [versioned("/a", -1), vec![0xff; 68]].concat()),
        (ops::TRY_REMOVE, "tryRemove", versioned("/a", -1)),
    ] {
        assert_eq!(describe(op, &body), format!("{name} /a"));
        let multi = framed(&[(op, body), (ops::DELETE, versioned("/b", -1))]);
        assert_eq!(describe(ops::MULTI, &multi), format!("multi [{name} /a] [delete /b]"));
    }
}
