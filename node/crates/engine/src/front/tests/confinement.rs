//! Tests of `auth.applications_file`: what a confined client can do, and what happens when its line is removed.

use super::super::confinement::access::rule_of;
use super::super::limits::AUDIT_BYTES_MAX;
use super::super::opcode::{Class, class_of};
use super::catalog::{Arguments, Bench, multi, opcodes};
use super::*;
use crate::auth::AuthId;
use crate::front::{Applications, SuperuserToken};
use crate::machine::{EventKind, put_errors, read_header};

const NO_AUTH: i32 = ErrorCode::NO_AUTH.0;
const TIMEOUT_TICKS: usize = 100;

/// Returns the rules for lines of a znode and a digest user, or of a znode and `scheme:id`.
fn lines(lines: &[(&str, &str)]) -> Applications {
    let mut applications = Applications::default();
    for (znode, name) in lines {
        let digest = DigestAlgorithm::SHA1.id_of(&format!("{name}:secret"));
        let (scheme, id) = name.split_once(':').unwrap_or(("digest", &digest));
        assert!(applications.add(znode, AuthId { scheme: scheme.into(), id: id.into() }));
    }
    applications
}

fn login(name: &str) -> Vec<u8> {
    auth("digest", format!("{name}:secret").as_bytes())
}

impl Node {
    /// Returns a node with /a and /b, which belong to the users `a` and `b`.
    fn confined(config: Config) -> Self {
        let mut node = Self::with(config);
        node.front.set_superuser_token(SuperuserToken { secret: [1; 16], file: String::new() });
        node.front.set_applications(lines(&[("/a", "a"), ("/b", "b")]));
        for name in ["a", "b"] {
            let client = node.user(name);
            assert_eq!(node.call(client, &create(1, &format!("/{name}"), b"value")).error, OK);
            node.front.disconnect(client.conn);
        }
        node
    }

    fn user(&mut self, name: &str) -> Client {
        let client = self.client();
        assert_eq!(self.call(client, &login(name)).error, OK);
        client
    }

    /// Drops the client's connection and resumes its session. Returns `None` if the node refuses.
    fn resume(&mut self, client: Client) -> Option<Client> {
        self.front.disconnect(client.conn);
        self.actions();
        let conn = self.front.connect("127.0.0.1", self.now_us);
        let mut out =
            self.feed_raw(conn, &connect_request(client.session, client.password, 10_000));
        out.extend(self.commit_raw().remove(&conn).unwrap_or_default());
        if out.is_empty() || connect_response(&out).1 == 0 {
            self.front.disconnect(conn);
            return None;
        }
        Some(Client { conn, ..client })
    }

    /// Returns after how many ticks a session has expired, while `each_tick` acts as its client.
    fn ticks_until_expiry(&mut self, session: i64, mut each_tick: impl FnMut(&mut Self)) -> usize {
        self.front.set_leader(true, self.now_us);
        let has_expired = |_: &usize| {
            each_tick(self);
            self.tick(1);
            self.commit_raw();
            self.front.machine.session(session).is_none()
        };
        (1..10 * TIMEOUT_TICKS).find(has_expired).unwrap_or(usize::MAX)
    }
}

#[test]
fn every_opcode_that_clients_can_send_has_a_rule() {
    for op in opcodes() {
        let is_served = class_of(op) != Class::Unknown || op == ops::CHECK;
        assert_eq!(rule_of(op).is_some(), is_served, "opcode {op}");
    }
}

#[test]
fn unknown_opcode_and_malformed_request_are_refused() {
    let mut node = Node::confined(config());
    let client = node.user("a");
    for op in [4242, ops::DELETE_CONTAINER, ops::COLLECT, ops::SET_DATA, ops::MULTI] {
        assert_eq!(node.call(client, &request(1, op, &[0, 0])).error, NO_AUTH, "opcode {op}");
    }
}

#[test]
fn application_uses_only_its_own_subtree() {
    let mut node = Node::confined(config());
    let client = node.user("a");
    let sequential = |path| create_with(1, path, b"", 2, (31, "world", "anyone"));
    for allowed in [sequential("/a/"), get(1, "/a"), delete(1, "/a/0000000000"), delete(1, "/a")] {
        assert_eq!(node.call(client, &allowed).error, OK);
    }
    let outside = ["/b", "/b/missing", "/", "", "/a2", "//a", "a", "/zookeeper/quota", "/keeper/x"];
    let denied = outside.iter().flat_map(|path| [get(1, path), create(1, path, b"")]);
    for frame in denied.chain([sequential("/a"), set(1, "/zookeeper/config", b"")]) {
        assert_eq!(node.call(client, &frame).error, NO_AUTH, "{frame:?}");
    }
    assert_eq!(node.call(client, &get(1, "/a/../b")).error, ErrorCode::NO_NODE.0);
}

#[test]
fn application_reads_what_clients_need_in_order_to_start() {
    let mut node = Node::confined(config());
    let (client, stranger) = (node.user("a"), node.user("stranger"));
    let exists = read(1, ops::EXISTS, "/", false);
    for frame in [exists, get(1, "/zookeeper/config"), get(1, "/keeper/feature_flags")] {
        assert_eq!(node.call(client, &frame).error, OK);
        assert_eq!(node.call(stranger, &frame).error, NO_AUTH);
    }
    assert_eq!(node.call(client, &request(1, ops::SYNC, &text("/"))).error, OK);
    let zone = get(1, "/keeper/availability_zone");
    assert_eq!(node.call(client, &zone).error, ErrorCode::NO_NODE.0);
}

#[test]
fn real_znode_at_a_virtual_path_stays_hidden() {
    let mut node = Node::confined(config());
    let (client, root) = (node.user("a"), node.client());
    node.call(root, &auth("token", &[1; 16]));
    assert_eq!(node.call(root, &create(1, "/keeper", b"secret")).error, OK);
    assert_eq!(node.call(client, &get(1, "/keeper")).error, NO_AUTH);
    assert_eq!(node.call(client, &get(1, "/keeper/feature_flags")).error, OK);
}

#[test]
fn scope_is_the_union_of_the_lines_of_all_identities() {
    let mut node = Node::confined(config());
    let listed = [("/a", "ip:127.0.0.0/8"), ("/b", "b"), ("/c", "world:anyone"), ("/", "ip:::1")];
    node.front.set_applications(lines(&listed));
    let (anonymous, user) = (node.client(), node.user("b"));
    let mut errors = |client| ["/a", "/b", "/c", "/"].map(|p| node.call(client, &get(1, p)).error);
    assert_eq!(errors(anonymous), [OK, NO_AUTH, ErrorCode::NO_NODE.0, NO_AUTH]);
    assert_eq!(errors(user), [OK, OK, ErrorCode::NO_NODE.0, NO_AUTH]);
}

#[test]
fn only_the_token_exempts_and_the_console_keeps_its_acls() {
    let mut node = Node::confined(Config { skip_acl: true, ..config() });
    let client = node.user("a");
    assert_eq!(node.call(client, &get(1, "/b")).error, NO_AUTH);

    let mut node = Node::confined(config());
    let (owner, console, guesser) = (node.user("b"), node.client(), node.client());
    node.call(owner, &create_with(1, "/b/private", b"", 0, (31, "auth", "")));
    assert_eq!(node.call(console, &auth("unconfined", &[1; 16])).error, OK);
    assert_eq!(node.call(console, &get(1, "/b")).error, OK);
    assert_eq!(node.call(console, &get(1, "/b/private")).error, NO_AUTH);
    assert_eq!(node.call(guesser, &auth("unconfined", &[2; 16])).error, ErrorCode::AUTH_FAILED.0);
}

#[test]
fn refusal_keeps_its_place_among_the_responses_and_names_the_path() {
    let mut node = Node::confined(config());
    let client = node.user("a");
    let frames = [set(1, "/a", b"new"), set(2, "/b", b"new"), get(3, "/b"), get(4, "/a")];
    assert_eq!(node.feed(client.conn, &frames.concat()), []);
    let responses = node.commit().remove(&client.conn).unwrap_or_default();
    assert_eq!(statuses(&responses), [(1, OK), (2, NO_AUTH), (3, NO_AUTH), (4, OK)]);
    let logged = node.front.take_rejections();
    assert_eq!((logged[0].count, &*logged[0].path), (2, "/b"));
    assert_eq!(logged[0].identities, ["ip:127.0.0.1", "digest:a"]);
}

#[test]
fn multi_fails_at_its_first_outside_part_and_multi_read_only_there() {
    let mut node = Node::confined(config());
    let client = node.user("a");
    let part = |op, frame: Vec<u8>| (op, frame[12..].to_vec());
    let writes = ["/a", "/b", "/c"].map(|path| part(ops::SET_DATA, set(1, path, b"new")));
    let mut expected = Vec::new();
    put_errors(1, ErrorCode::NO_AUTH, 3, &mut expected);
    let response = node.call(client, &request(1, ops::MULTI, &multi(writes)));
    assert_eq!((response.error, response.body), (OK, expected));

    let reads = ["/b", "/a"].map(|path| part(ops::GET_DATA, get(1, path)));
    let response = node.call(client, &request(1, ops::MULTI_READ, &multi(reads)));
    let mut reader = Reader::new(&response.body);
    assert_eq!((read_header(&mut reader), reader.i32()), (Ok(Some(ops::ERROR)), Ok(NO_AUTH)));
    assert_eq!(read_header(&mut reader), Ok(Some(ops::GET_DATA)));
    assert_eq!(reader.buf(), Ok(Some(&b"value"[..])));
}

#[test]
fn set_watches_sends_no_event_for_the_outside_paths() {
    let mut node = Node::confined(config());
    let client = node.user("a");
    let mut body = 0_i64.to_be_bytes().to_vec();
    body.put_i32(2);
    body.extend([text("/b"), text("/a"), vec![0; 8]].concat());
    let responses = node.feed(client.conn, &request(-8, ops::SET_WATCHES, &body));
    assert_eq!(statuses(&responses), [(-1, OK), (-8, OK)]);
    assert!(responses[0].body.ends_with(&text("/a")));
}

#[test]
fn narrowed_client_stays_connected_and_gets_only_its_own_events() {
    let mut node = Node::confined(config());
    node.front.set_applications(lines(&[("/a", "a"), ("/", "world:anyone")]));
    let client = node.user("a");
    let recursive = request(1, ops::ADD_WATCH, &[text("/"), vec![0, 0, 0, 1]].concat());
    assert_eq!(node.call(client, &recursive).error, OK);
    node.front.set_applications(lines(&[("/a", "a"), ("/", "b")]));
    let writer = node.user("b");
    node.feed(writer.conn, &[set(1, "/b", b""), set(2, "/a", b"")].concat());
    let events = node.commit().remove(&client.conn).unwrap_or_default();
    assert!(events.len() == 1 && events[0].body.ends_with(&text("/a")), "{events:?}");
    assert_eq!(node.actions(), []);
}

#[test]
fn removed_application_is_disconnected_and_expires_although_it_reconnects() {
    let mut node = Node::confined(config());
    let (removed, other) = (node.user("a"), node.user("b"));
    node.front.set_applications(lines(&[("/b", "b")]));
    assert_eq!(node.actions(), [(removed.conn, Action::Close)]);
    let ticks = node.ticks_until_expiry(removed.session, |node| {
        assert!(node.resume(removed).is_none());
        assert_eq!(node.call(other, &get(1, "/b")).error, OK);
    });
    assert!((TIMEOUT_TICKS..TIMEOUT_TICKS + 10).contains(&ticks), "{ticks}");
}

#[test]
fn session_survives_if_its_line_returns_in_time() {
    let mut node = Node::confined(config());
    let client = node.user("a");
    node.front.set_applications(lines(&[]));
    assert!(node.resume(client).is_none());
    node.front.set_applications(lines(&[("/a", "a")]));
    let Some(client) = node.resume(client) else { unreachable!("the session is still barred") };
    node.call(client, &login("a"));
    let read = |node: &mut Node| assert_eq!(node.call(client, &get(1, "/a")).error, OK);
    assert_eq!(node.ticks_until_expiry(client.session, read), usize::MAX);
}

#[test]
fn other_lines_do_not_keep_a_removed_session_alive() {
    let mut node = Node::confined(config());
    let removed = node.user("a");
    node.front.set_applications(lines(&[("/b", "b")]));
    let mut added = 0;
    let ticks = node.ticks_until_expiry(removed.session, |node| {
        added += 1;
        node.front.set_applications(lines(&[("/b", &format!("user{added}"))]));
        assert!(node.resume(removed).is_none());
    });
    assert!((TIMEOUT_TICKS..TIMEOUT_TICKS + 10).contains(&ticks), "{ticks}");
}

#[test]
fn line_lifts_the_bar_of_a_session_that_had_not_repeated_its_login() {
    let mut node = Node::confined(config());
    let client = node.user("c");
    node.tick(TIMEOUT_TICKS * 3 / 5);
    let Some(client) = node.resume(client) else { unreachable!("it is not barred yet") };
    node.tick(TIMEOUT_TICKS * 3 / 5);
    assert!(node.resume(client).is_none());
    node.front.set_applications(lines(&[("/c", "c")]));
    assert!(node.resume(client).is_some());
}

/// Returns the kind and the path of each event that a client has been sent.
fn take_events(node: &mut Node, client: Client) -> Vec<(i32, String)> {
    let events = node.feed(client.conn, &ping()).into_iter().filter(|event| event.xid == -1);
    let describe = |body: &[u8]| {
        let mut reader = Reader::new(body);
        let (kind, _) = (reader.i32().unwrap_or_default(), reader.i32());
        (kind, reader.string().unwrap_or_default().to_owned())
    };
    events.map(|event| describe(&event.body)).collect()
}

#[test]
fn watch_that_was_restored_before_its_line_arrived_misses_no_event() {
    let mut node = Node::confined(config());
    let (waiter, owner) = (node.user("a"), node.user("b"));
    let paths = ["/b/before", "/b/meanwhile", "/b/after"];
    for path in paths {
        node.call(owner, &create(1, path, b""));
    }
    let mut body = node.front.machine.last_zxid().to_be_bytes().to_vec();
    body.put_i32(3);
    body.extend([paths.map(text).concat(), vec![0; 8]].concat());
    node.call(owner, &set(1, "/b/before", b""));
    assert_eq!(node.call(waiter, &request(-8, ops::SET_WATCHES, &body)).error, OK);
    node.call(owner, &delete(1, "/b/meanwhile"));
    node.call(owner, &create(1, "/b/meanwhile", b""));
    node.front.set_applications(lines(&[("/a", "a"), ("/c", "a"), ("/b", "b")]));
    assert_eq!(take_events(&mut node, waiter), []);
    for path in paths {
        let check = request(1, ops::CHECK_WATCHES, &[text(path), vec![0, 0, 0, 2]].concat());
        assert_eq!(node.call(waiter, &check).error, OK, "{path}");
    }

    node.front.set_applications(lines(&[("/b", "a"), ("/b", "b")]));
    let missed = [(EventKind::DataChanged, "/b/before"), (EventKind::Deleted, "/b/meanwhile")];
    assert_eq!(take_events(&mut node, waiter), missed.map(|(kind, p)| (kind as i32, p.into())));
    node.feed(owner.conn, &paths.map(|path| set(1, path, b"")).concat());
    let events = node.commit().remove(&waiter.conn).unwrap_or_default();
    assert!(events.len() == 1 && events[0].body.ends_with(&text("/b/after")), "{events:?}");
    assert_eq!(node.actions(), []);
}

#[test]
fn client_whose_line_returns_gets_its_event_or_is_told_to_read_again() {
    let mut node = Node::confined(config());
    let both = [("/a", "a"), ("/b", "a"), ("/b", "b")];
    node.front.set_applications(lines(&both));
    let (waiter, cache, owner) = (node.user("a"), node.user("a"), node.user("b"));
    node.call(waiter, &read(1, ops::GET_CHILDREN, "/b", true));
    node.call(cache, &request(1, ops::ADD_WATCH, &[text("/b"), vec![0, 0, 0, 1]].concat()));
    node.front.set_applications(lines(&[("/a", "a"), ("/b", "b")]));
    node.call(owner, &create(1, "/b/child", b""));
    node.front.set_applications(lines(&both));
    assert_eq!(node.actions(), [(cache.conn, Action::Close)]);
    assert_eq!(take_events(&mut node, waiter), [(EventKind::ChildrenChanged as i32, "/b".into())]);
}

/// Returns a request that restores a data watch and a child watch on `path`.
fn restore(path: &str, since: i64) -> Vec<u8> {
    let one = [1_i32.to_be_bytes().to_vec(), text(path)].concat();
    let lists = [since.to_be_bytes().to_vec(), one.clone(), vec![0; 4], one];
    request(-8, ops::SET_WATCHES, &lists.concat())
}

#[test]
fn login_releases_the_events_of_the_watches_that_were_restored_before_it() {
    let mut node = Node::confined(config());
    let (waiter, owner) = (node.user("a"), node.user("b"));
    let since = node.front.machine.last_zxid();
    node.call(owner, &set(1, "/b", b""));
    node.call(waiter, &restore("/b", since));
    assert_eq!(statuses(&node.feed(waiter.conn, &login("b"))), [(-1, OK), (-4, OK)]);
    assert_eq!(node.call(waiter, &ping()).zxid, node.front.machine.last_zxid());
}

#[test]
fn client_that_reconnects_before_its_line_arrives_misses_no_event() {
    for is_restored in [true, false] {
        let mut node = Node::confined(config());
        let both = [("/a", "a"), ("/b", "a"), ("/b", "b")];
        let (waiter, owner) = (node.user("a"), node.user("b"));
        let mut seen = node.front.machine.last_zxid();
        if is_restored {
            node.call(waiter, &restore("/b", seen));
        } else {
            node.front.set_applications(lines(&both));
            node.call(waiter, &restore("/b", seen));
            node.front.set_applications(lines(&[("/a", "a"), ("/b", "b")]));
        }
        node.call(owner, &set(1, "/b", b""));
        node.call(owner, &create(1, "/b/child", b""));
        seen = node.call(waiter, &get(1, "/a")).zxid;

        let Some(waiter) = node.resume(waiter) else { unreachable!("it has a line") };
        node.call(waiter, &login("a"));
        seen = node.call(waiter, &restore("/b", seen)).zxid;

        node.front.set_applications(lines(&both));
        let Some(waiter) = node.resume(waiter) else { unreachable!("it has a line") };
        node.call(waiter, &login("a"));
        let responses = node.feed(waiter.conn, &restore("/b", seen));
        assert_eq!(statuses(&responses), [(-1, OK), (-1, OK), (-8, OK)], "{is_restored}");
    }
}

#[test]
fn zxid_is_held_while_a_watch_is_outside_the_scope_even_if_its_znode_is_unchanged() {
    let mut node = Node::confined(config());
    let (waiter, ordinary) = (node.user("a"), node.user("a"));
    let since = node.front.machine.last_zxid();
    node.call(waiter, &restore("/b", since));
    node.call(ordinary, &restore("/a", since));
    node.call(waiter, &read(1, ops::GET_DATA, "/a", true));
    node.feed(waiter.conn, &[set(1, "/a", b""), get(2, "/a"), get(3, "/b"), ping()].concat());
    let responses = node.commit().remove(&waiter.conn).unwrap_or_default();
    let zxids: Vec<_> = responses.iter().map(|response| response.zxid).collect();
    assert_eq!(zxids, [-1, since, since, since, since]);
    let latest = node.front.machine.last_zxid();
    assert_eq!(node.call(ordinary, &ping()).zxid, latest);

    node.front.set_applications(lines(&[("/a", "a"), ("/c", "a")]));
    assert_eq!(node.call(waiter, &ping()).zxid, since);
    node.front.set_applications(lines(&[("/b", "a")]));
    assert_eq!(node.call(waiter, &ping()).zxid, latest);
}

#[test]
fn refused_write_is_audited_but_cannot_crowd_out_an_applied_one() {
    let mut node = Node::confined(config());
    node.front.set_audit_time("now", "keeper");
    let client = node.user("a");
    node.feed(client.conn, &[get(1, "/b"), delete(2, "/b")].concat());
    let audited = node.front.take_audit_lines();
    assert_eq!(audited.lines().count(), 1, "{audited}");
    assert!(audited.ends_with("operation=delete\tznode=/b\tresult=failure\n"), "{audited}");

    let long = delete(1, &format!("/b/{}", "x".repeat(AUDIT_BYTES_MAX / 1000)));
    for _ in 0..1000 {
        node.feed(client.conn, &long);
    }
    node.call(client, &set(1, "/a", b""));
    assert!(node.front.take_audit_lines().ends_with("znode=/a\tresult=success\n"));
}

#[test]
fn resumed_session_without_a_line_is_barred_at_its_first_request() {
    let mut node = Node::confined(config());
    let client = node.user("a");
    node.front.disconnect(client.conn);
    node.front.set_applications(lines(&[]));
    let Some(client) = node.resume(client) else { unreachable!("its identity is not known yet") };
    assert_eq!(node.call(client, &login("a")).error, OK);
    assert_eq!(node.feed(client.conn, &ping()), []);
    assert_eq!(node.actions(), [(client.conn, Action::Close)]);
    assert!(node.resume(client).is_none());
}

#[test]
fn session_that_only_reconnects_or_only_pings_expires_too() {
    let mut node = Node::confined(config());
    let mut client = node.client();
    let ticks = node.ticks_until_expiry(client.session, |node| {
        client = node.resume(client).unwrap_or(client);
    });
    assert!((2 * TIMEOUT_TICKS - 10..2 * TIMEOUT_TICKS + 10).contains(&ticks), "{ticks}");

    let client = node.client();
    let ticks = node.ticks_until_expiry(client.session, |node| {
        node.feed(client.conn, &ping());
        if node.actions().contains(&(client.conn, Action::Close)) {
            node.front.disconnect(client.conn);
        }
    });
    assert!(ticks < 2 * TIMEOUT_TICKS + 10, "{ticks}");
}

#[test]
fn login_backlog_does_not_count_against_a_session() {
    let mut node = Node::confined(config());
    let client = node.client();
    for _ in 0..2 * TIMEOUT_TICKS {
        node.front.note_login_backlog(node.now_us);
        node.tick(1);
    }
    node.call(client, &login("a"));
    assert_eq!(node.call(client, &get(1, "/a")).error, OK);
}

/// Sends the same random requests to two nodes that differ only outside the client's subtree.
#[test]
fn random_requests_neither_change_nor_reveal_anything_outside() {
    const PATHS: [&str; 14] = [
        "/a",
        "/a/x",
        "/a/x/y",
        "/a/",
        "/a/../b",
        "/a//x",
        "/",
        "",
        "//a",
        "/ab",
        "/b",
        "/b/one",
        "/b/two",
        "/zookeeper/quota",
    ];
    let mut benches = ["/b/one", "/b/two"].map(|hidden| {
        let mut bench = Bench::new(Config { reconfig_enabled: true, ..config() });
        bench.fill(
            ["/b", hidden].map(String::from),
            Arguments { data: hidden.as_bytes(), ..Arguments::at("") },
        );
        bench.node.front.set_applications(lines(&[("/a", "ip:127.0.0.1")]));
        bench
    });
    let outside =
        |bench: &Bench| PATHS[9..].iter().map(|p| bench.node.front.machine.zxids(p)).collect();
    let before: [Vec<_>; 2] = benches.each_ref().map(outside);
    let sent = |op: &i32| *op > 0 && *op != ops::IMPORT;
    let (all, mut state) = (opcodes().into_iter().filter(sent).collect::<Vec<_>>(), 137_u64);
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    let mut changes = 0;
    for _ in 0..20_000 {
        let (wrapper, count) =
            [(None, 1), (Some(ops::MULTI), 2), (Some(ops::MULTI_READ), 2)][below(3)];
        let mut parts = (0..count).map(|_| {
            let (op, path) = (all[below(all.len())], PATHS[below(PATHS.len())]);
            (op, benches[0].body(op, Arguments { flags: below(4) as i32, ..Arguments::at(path) }))
        });
        let request = match wrapper {
            Some(op) => Some((op, multi(parts))),
            None => parts.next(),
        };
        let (op, body) = request.unwrap_or_default();
        let znodes = benches[0].node.front.machine.node_count();
        let [first, second] = benches.each_mut().map(|bench| bench.run(op, &body));
        assert_eq!(first, second, "opcode {op}, {body:?}");
        changes += usize::from(znodes != benches[0].node.front.machine.node_count());
    }
    assert!(changes > 50, "{changes}");
    assert_eq!(benches.each_ref().map(outside), before);
    for bench in &mut benches {
        bench.run(ops::REMOVE_RECURSIVE, &bench.part(ops::REMOVE_RECURSIVE, "/a").1);
        assert_eq!(bench.node.front.machine.node_count(), 6);
    }
}
