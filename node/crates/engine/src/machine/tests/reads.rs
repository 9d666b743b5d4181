//! Tests of read results and their permission checks.

use super::*;

fn outcome(
    read: impl FnOnce(&mut Vec<u8>) -> Result<(), ErrorCode>,
) -> (Result<(), ErrorCode>, usize) {
    let mut out = Vec::new();
    let result = read(&mut out);
    (result, out.len())
}

#[test]
fn reads_check_existence_before_permission() {
    let mut world = World::new();
    let acl = [(2, "world", "anyone"), (16, "ip", "127.0.0.1"), (1, "digest", "u:secret")];
    world.auth.push(id("digest", "u:secret"));
    assert_eq!(world.send(ops::CREATE, &create("/a", b"", &acl, 0)), ErrorCode::OK);
    let machine = &mut world.machine;
    let unauthorized = [id("ip", "1.1.1.1")];
    for (path, error) in [("/none", ErrorCode::NO_NODE), ("/a", ErrorCode::NO_AUTH)] {
        let rejected = (Err(error), 0);
        assert_eq!(outcome(|out| machine.read(ops::EXISTS, path, &unauthorized, out)), rejected);
        assert_eq!(outcome(|out| machine.read(ops::GET_DATA, path, &unauthorized, out)), rejected);
        assert_eq!(outcome(|out| machine.read(ops::GET_ACL, path, &unauthorized, out)), rejected);
        assert_eq!(
            outcome(|out| machine.read(ops::GET_CHILDREN, path, &unauthorized, out)),
            rejected
        );
        assert_eq!(
            outcome(|out| machine.read(ops::GET_CHILDREN2, path, &unauthorized, out)),
            rejected
        );
        assert_eq!(
            outcome(|out| machine.read(ops::GET_ALL_CHILDREN_NUMBER, path, &unauthorized, out)),
            rejected
        );
    }
    for path in ["a", "/a/", "//a", "/a\u{1}"] {
        assert_eq!(
            outcome(|out| machine.read(ops::GET_DATA, path, &unauthorized, out)).0,
            Err(ErrorCode::NO_NODE)
        );
    }
    assert_eq!(
        outcome(|out| machine.read(ops::EXISTS, "/a\0", &unauthorized, out)).0,
        Err(ErrorCode::BAD_ARGUMENTS)
    );
}

#[test]
fn get_acl_masks_password_hashes_without_the_admin_permission() {
    let mut world = World::new();
    let acl = [(16, "ip", "127.0.0.1"), (1, "digest", "u:secret")];
    world.auth.push(id("digest", "u:secret"));
    assert_eq!(world.send(ops::CREATE, &create("/a", b"", &acl, 0)), ErrorCode::OK);
    for (auth, shown) in [(&world.auth[..1], "u:secret"), (&world.auth[1..], "u:x")] {
        let (mut out, mut expected) = (Vec::new(), Vec::new());
        assert_eq!(world.machine.read(ops::GET_ACL, "/a", auth, &mut out), Ok(()));
        put_acl(&[acl[0], (1, "digest", shown)], &mut expected);
        assert_eq!(&out[..expected.len()], expected);
        assert_eq!(out.len(), expected.len() + 68);
    }
}

#[test]
fn acl_with_many_entries_grants_read_access_only_to_the_listed_readers() {
    let mut world = World::new();
    let names: Vec<String> = (0..1000).map(|number| format!("u{number}:p")).collect();
    let mut list: Vec<_> = names.iter().map(|name| (1, "digest", name.as_str())).collect();
    list.extend([(4, "ip", "10.0.0.0/8"), (2, "ip", "10.1.2.3")]);
    assert_eq!(world.send(ops::CREATE, &create("/a", b"", &list, 0)), ErrorCode::OK);
    let may_read = |scheme, name| {
        world.machine.read(ops::GET_DATA, "/a", &[id(scheme, name)], &mut Vec::new()).is_ok()
    };
    assert!(names.iter().all(|name| may_read("digest", name)));
    for (scheme, name) in
        [("digest", "u1000:p"), ("digest", "u1"), ("x509", "u1:p"), ("ip", "10.1.2.3")]
    {
        assert!(!may_read(scheme, name), "{scheme} {name}");
    }
}

#[test]
fn cached_child_list_is_invalidated_when_children_are_created_or_deleted() {
    let mut world = World::new();
    assert_eq!(world.create("/d"), ErrorCode::OK);
    for name in ["/d/a", "/d/b"] {
        assert_eq!(world.create(name), ErrorCode::OK);
        let count = if name == "/d/a" { 1 } else { 2 };
        assert_eq!(world.children("/d").map(|names| names.len()), Ok(count));
    }
    assert_eq!(
        world.children("/d"),
        Ok(vec!["a".into(), "b".into()]),
        "the second time from the cache"
    );
    let failing = framed(&[
        (ops::CREATE, create("/d/c", b"", ANYONE, 0)),
        (ops::DELETE, versioned("/none", -1)),
    ]);
    assert_eq!(world.send(ops::MULTI, &failing), ErrorCode::OK);
    assert_eq!(world.children("/d"), Ok(vec!["a".into(), "b".into()]));
    assert_eq!(world.delete("/d/a"), ErrorCode::OK);
    assert_eq!(world.children("/d"), Ok(vec!["b".into()]));
    assert_eq!(world.delete("/d/b"), ErrorCode::OK);
    assert_eq!(world.delete("/d"), ErrorCode::OK);
    assert_eq!(world.create("/e"), ErrorCode::OK);
    assert_eq!(world.children("/e"), Ok(vec![]));
    let mut out = Vec::new();
    assert_eq!(world.machine.read(ops::GET_CHILDREN2, "/", &world.auth, &mut out), Ok(()));
    let mut reader = Reader::new(&out);
    assert_eq!(strings(&mut reader), ["e", "zookeeper"]);
    assert_eq!(Stat::read(&mut reader), world.stat("/"));
}

#[test]
fn get_all_children_number_counts_descendants() {
    let mut world = World::new();
    for path in ["/a", "/a/b", "/a/b/c", "/ab"] {
        assert_eq!(world.create(path), ErrorCode::OK);
    }
    for (path, count) in [("/a", 2), ("/a/b/c", 0), ("/", 7)] {
        let mut out = Vec::new();
        assert_eq!(world.machine.read(ops::GET_ALL_CHILDREN_NUMBER, path, &[], &mut out), Ok(()));
        assert_eq!(Reader::new(&out).i32(), Ok(count), "{path}");
    }
}

#[test]
fn get_ephemerals_filters_by_session_and_prefix() {
    let mut world = World::new();
    let other = world.open(2);
    for path in ["/d", "/de"] {
        assert_eq!(world.create(path), ErrorCode::OK);
    }
    for path in ["/b", "/d/b", "/a", "/de/b", "/aa", "/d/a"] {
        assert_eq!(world.create_as(path, 1), path);
    }
    let all = ["/a", "/aa", "/b", "/d/a", "/d/b", "/de/b"];
    let list = |session, prefix| {
        let mut out = Vec::new();
        let viewer = Viewer { session, ..world.viewer() };
        assert_eq!(world.machine.query(ops::GET_EPHEMERALS, prefix, &[], viewer, &mut out), Ok(()));
        strings(&mut Reader::new(&out))
    };
    for (prefix, found) in [
        ("/", &all[..]),
        (" ", &all),
        ("/a", &all[..2]),
        ("/d", &all[3..]),
        ("/d/", &all[3..5]),
        ("/d/b", &all[4..5]),
        ("/d/bb", &[]),
        ("/de/", &all[5..]),
        ("/x", &[]),
        ("a", &[]),
    ] {
        assert_eq!(list(world.session, prefix), found, "{prefix}");
    }
    assert_eq!(list(other, ""), Vec::<String>::new());
}

#[test]
fn config_znode_returns_the_configuration_set_on_this_member() {
    let mut world = World::new();
    world.machine.set_config(b"server.1=h");
    assert_eq!(world.data("/zookeeper/config").as_deref(), Some(&b"server.1=h"[..]));
    assert_eq!(world.stat("/zookeeper/config").map(|stat| stat.data_bytes), Some(10));
}

#[test]
fn czxid_mzxid_and_pzxid_record_creation_data_change_and_child_change() {
    let mut world = World::new();
    assert_eq!(world.create("/a"), ErrorCode::OK);
    let zxid = world.effects.zxid;
    assert_eq!(world.set("/a", b"1"), ErrorCode::OK);
    assert_eq!(world.create("/a/b"), ErrorCode::OK);
    let expected = Zxids { czxid: zxid, mzxid: zxid + 1, pzxid: zxid + 2, acl: 0 };
    assert_eq!((world.machine.zxids("/a"), world.machine.zxids("/x")), (Some(expected), None));
}

#[test]
fn read_cost_grows_with_the_number_of_znodes_and_acl_entries_visited() {
    let mut world = World::new();
    let long: Vec<String> = (0..1000).map(|number| format!("u{number}:p")).collect();
    let list: Vec<_> = long.iter().map(|id| (31, "digest", id.as_str())).collect();
    let few = &[(31, "digest", "u999:p")];
    for (path, acl) in [("/a", ANYONE), ("/few", few), ("/long", &list[..])] {
        assert_eq!(world.send(ops::CREATE, &create(path, b"", acl, 0)), ErrorCode::OK);
    }
    for child in ["/a/1", "/a/2", "/a/3"] {
        assert_eq!(world.create_as(child, 1), child);
    }
    let (machine, session, auth) = (&mut world.machine, world.session, [id("digest", "u999:p")]);
    for (who, result) in [("u999:p", Ok(())), ("u1000:p", Err(ErrorCode::NO_AUTH))] {
        let auth = [id("digest", who)];
        assert_eq!(machine.read(ops::GET_DATA, "/long", &auth, &mut Vec::new()), result);
    }
    let mut cost = |read: &mut dyn FnMut(&mut Machine, &mut Vec<u8>)| {
        let before = machine.steps();
        read(machine, &mut Vec::new());
        machine.steps() - before
    };
    let mut get =
        |path| cost(&mut |machine, out| _ = machine.read(ops::GET_DATA, path, &auth, out));
    let open = get("/a");
    assert_eq!(get("/long") - open, 10);
    assert!((10..60).contains(&(get("/few") - open)));
    let mut count = |path| {
        cost(&mut |machine, out| _ = machine.read(ops::GET_ALL_CHILDREN_NUMBER, path, &auth, out))
    };
    assert!(count("/a") >= count("/a/1") + 3);
    let mut list = |session| {
        let viewer = Viewer { auth: &[], session, version: None };
        cost(&mut |machine, out| _ = machine.query(ops::GET_EPHEMERALS, "/x", &[], viewer, out))
    };
    assert!(list(session) >= list(0) + 3 * 20);
}

#[test]
fn response_size_estimate_ignores_data_that_the_read_does_not_return() {
    let mut world = World::new();
    let user = format!("{}:hash", "u".repeat(5_000));
    let request = create("/large", &vec![0; 500_000], &[(31, "digest", &user)], 0);
    assert_eq!(world.send(ops::CREATE, &request), ErrorCode::OK);
    for _ in 0..20 {
        world.create_as(&format!("/{}", "e".repeat(1_000)), 3);
    }
    for (session, op, path, expected) in [
        (world.session, ops::GET_ALL_CHILDREN_NUMBER, "/", 20..200),
        (world.session, ops::GET_ACL, "/", 100..200),
        (world.session, ops::GET_ACL, "/large", 5_000..6_000),
        (world.session, ops::GET_EPHEMERALS, "/", 20_000..25_000),
        (world.session + 1, ops::GET_EPHEMERALS, "/", 20..200),
    ] {
        let mut body = Vec::new();
        body.put_string(path);
        let bytes = world.machine.estimate_response(session, op, &body, 0);
        assert!(expected.contains(&bytes), "op {op} on {path}: {bytes} bytes");
    }
}
