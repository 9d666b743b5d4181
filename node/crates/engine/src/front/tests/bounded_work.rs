//! Tests that the work per engine call and the allocated memory stay bounded for every opcode, both as a
//! standalone request and inside a `multi` or `multiRead`.

use super::super::limits::{EVENTS_PER_WATCHER_MIN, STEPS_MAX, WRITE_EVENTS_MAX};
use super::catalog::{Arguments, Bench, multi, opcodes};
use super::*;

/// The fixed memory allowance of every request, which covers reusable buffers and one page of the znode
/// store.
const FIXED_BYTES: usize = 256 * 1024;
const EPHEMERAL: Arguments<'_> = Arguments { flags: 1, ..Arguments::at("") };

/// A large test tree under `/t`. A request that copies this tree, or processes all of it in one engine call,
/// exceeds the test's memory or work limit.
struct Shape {
    /// Builds the tree, and returns the path of a leaf.
    build: fn(&mut Bench) -> String,
    /// The size of the longest path or value in the tree. An engine call always finishes its current znode, so the
    /// test allows it to exceed the work limit accordingly.
    znode_bytes: usize,
}

impl Shape {
    fn bench(&self) -> (Bench, String) {
        let mut bench = Bench::new(Config { apply_steps_max: STEPS_MAX as usize, ..config() });
        let leaf = (self.build)(&mut bench);
        bench.fill(["/zookeeper/quota/t".into()], Arguments::at(""));
        (bench, leaf)
    }

    fn check_every_opcode(&self) {
        let (mut bench, leaf) = self.bench();
        let (znodes, mut longest_turn) = (bench.node.front.machine.node_count(), 0);
        let paths = ["/t", &leaf, &format!("{leaf}-new"), "/zookeeper/quota/t/zookeeper_stats"];
        for op in opcodes() {
            // An opcode that takes no path behaves the same for every path, so test it only once.
            let has_path = bench.part(op, "/a") != bench.part(op, "/b");
            for (path, form) in paths
                .iter()
                .take(if has_path { 4 } else { 1 })
                .flat_map(|path| (0..4).map(move |form| (path, form)))
            {
                let part = bench.part(op, path);
                let (outer, body) = match form {
                    0 => (ops::MULTI, multi([part, bench.part(ops::CHECK, "/missing")])),
                    1 => (ops::MULTI_READ, multi([part])),
                    2 => (ops::MULTI, multi([part])),
                    _ => part,
                };
                self.check(
                    &mut bench,
                    outer,
                    &body,
                    &format!("opcode {op}, form {form}, {path:.40}"),
                );
                longest_turn = longest_turn.max(bench.longest_turn);
                let machine = &bench.node.front.machine;
                let has_new_session =
                    machine.ephemerals_of(bench.client.session) < machine.ephemerals_count();
                if machine.node_count() + 1 < znodes || has_new_session {
                    bench = self.bench().0;
                } else if machine.node_count() < znodes {
                    bench.fill([leaf.clone()], EPHEMERAL);
                } else if machine.node_count() > znodes {
                    bench.run(ops::DELETE, &bench.part(ops::DELETE, path).1);
                }
            }
        }
        assert!(longest_turn >= STEPS_MAX, "the tree is too small to fill a turn");
    }

    fn check(&self, bench: &mut Bench, op: i32, body: &[u8], label: &str) {
        let mut output_bytes = 0;
        bench.longest_turn = 0;
        let memory = allocation_counter::measure(|| output_bytes = bench.run(op, body).len());
        // A call may exceed its work limit of `STEPS_MAX` slightly: it finishes the current znode, and estimates
        // the response size if it suspends the read. `extra` allows for both.
        let extra = 2000 + 10 * self.znode_bytes.min(5000) + 2 * body.len().min(16_000);
        let steps_max = STEPS_MAX + extra as u64;
        assert!(bench.longest_turn <= steps_max, "{label}: a turn of {} steps", bench.longest_turn);
        // Allow four times the output size, because a growing buffer briefly holds both its old and its new
        // allocation.
        let own = FIXED_BYTES + 8 * (body.len() + self.znode_bytes);
        assert!(memory.bytes_max as usize <= own + 4 * output_bytes, "{label}: {memory:?}");
        let cached = output_bytes.min(1 << 20);
        assert!(memory.bytes_current <= (own + cached) as i64, "{label}: retained {memory:?}");
        assert!(bench.node.front.machine.store().oldest_pin().is_none(), "{label}");
    }
}

const WIDE: Shape = Shape {
    build: |bench| {
        bench.fill_children("/t", 36_000, EPHEMERAL);
        "/t/0".into()
    },
    znode_bytes: 8,
};

#[test]
fn work_per_engine_call_is_bounded_on_a_wide_tree() {
    WIDE.check_every_opcode();
}

#[test]
fn work_per_engine_call_is_bounded_on_a_deep_tree() {
    let build = |bench: &mut Bench| {
        bench.fill((1..400).map(|depth| "/t".repeat(depth)), Arguments::at(""));
        bench.fill_children(&"/t".repeat(400), 400, EPHEMERAL);
        "/t".repeat(400) + "/0"
    };
    Shape { build, znode_bytes: 804 }.check_every_opcode();
}

#[test]
fn work_per_engine_call_is_bounded_with_large_values() {
    let build = |bench: &mut Bench| {
        bench.fill_children("/t", 80, Arguments { data: &vec![7; 100_000], ..EPHEMERAL });
        "/t/0".into()
    };
    Shape { build, znode_bytes: 100_000 }.check_every_opcode();
}

#[test]
fn work_per_engine_call_is_bounded_with_long_paths() {
    let build = |bench: &mut Bench| {
        let parent = format!("/t/{}", "n".repeat(10_000));
        bench.fill(["/t".into()], Arguments::at(""));
        bench.fill_children(&parent, 300, EPHEMERAL);
        parent + "/0"
    };
    Shape { build, znode_bytes: 10_000 }.check_every_opcode();
}

#[test]
fn work_per_engine_call_is_bounded_for_requests_with_many_operations() {
    let mut bench = Bench::new(Config { apply_steps_max: STEPS_MAX as usize, ..config() });
    bench.fill_children("/t", 500, Arguments::at(""));
    let empty_list = bench.body(ops::FILTERED_LIST, Arguments { flags: 2, ..Arguments::at("/t") });
    let watches =
        [vec![0; 8], 30_000_i32.to_be_bytes().into(), text("/t").repeat(30_000), vec![0; 8]];
    let import = bench.part(ops::IMPORT, "/t/0").1;
    for (op, body) in [
        (ops::IMPORT, [&import[..8], &import[8..].repeat(10_000)].concat()),
        (ops::MULTI_READ, multi(vec![(ops::FILTERED_LIST, empty_list); 500])),
        (ops::MULTI_READ, multi(vec![bench.part(ops::GET_DATA, "/t"); 30_000])),
        (ops::MULTI, multi(vec![bench.part(ops::SET_DATA, "/t"); 10_000])),
        (ops::SET_WATCHES, watches.concat()),
    ] {
        WIDE.check(&mut bench, op, &body, &format!("opcode {op}"));
        assert!(bench.longest_turn >= STEPS_MAX);
    }
}

#[test]
fn connections_fed_in_one_poll_iteration_share_one_work_limit() {
    let mut bench = Bench::new(config());
    bench.fill_children("/t", 2000, Arguments::at(""));
    let count = request(1, ops::GET_ALL_CHILDREN_NUMBER, &text("/t"));
    let clients: Vec<_> = (0..100).map(|_| bench.node.client()).collect();
    let front = &mut bench.node.front;
    let before = front.machine.steps();
    for client in &clients {
        front.feed_shared(client.conn, &count, 0, clients.len());
    }
    assert!(front.machine.steps() - before < STEPS_MAX + STEPS_MAX / 4);
    for client in &clients {
        assert_eq!(bench.node.feed(client.conn, &[])[0].body, 2000_i32.to_be_bytes());
    }
}

/// Many large reads are waiting for a write. The thread that applies the write also runs Raft, so it must serve
/// only a few of them and leave the rest to the I/O threads.
#[test]
fn apply_serves_only_some_of_the_large_reads_that_waited_for_a_write() {
    let mut bench = Bench::new(Config { apply_steps_max: 1000, ..config() });
    bench.fill_children("/t", 1000, Arguments::at(""));
    bench.fill(["/large".into()], Arguments { data: &vec![7; 900_000], ..Arguments::at("") });
    let (op, body) = bench.part(ops::REMOVE_RECURSIVE, "/t");
    let Bench { mut node, client, .. } = bench;
    let readers: Vec<_> = (0..40).map(|_| node.client()).collect();
    let small = node.client();
    node.feed(client.conn, &request(1, op, &body));
    let entry = node.front.take_entry(1).unwrap_or_default();
    node.index += 1;
    assert!(!node.apply_some(&entry));
    for reader in &readers {
        assert_eq!(node.feed(reader.conn, &get(1, "/large")), []);
    }
    assert_eq!(node.feed(small.conn, &get(1, "/")), []);
    while !node.apply_some(&entry) {}

    let written = node.written();
    assert!(written.contains_key(&small.conn));
    assert!(written.values().map(Vec::len).sum::<usize>() < 10 << 20);
    let actions = node.front.take_actions();
    for reader in readers.iter().filter(|reader| !written.contains_key(&reader.conn)) {
        let stops = actions
            .iter()
            .filter(|action| (action.0, action.1) == (reader.conn, Action::StopReading));
        assert_eq!(stops.count(), 2, "once when it was postponed, and once for the next feed");
        assert_eq!(node.feed(reader.conn, &[])[0].error, OK);
    }
}

#[test]
fn exceeding_the_watch_event_limit_aborts_only_watchers_with_many_events() {
    for (sent_before, is_closed) in [(WRITE_EVENTS_MAX - 501, false), (WRITE_EVENTS_MAX, true)] {
        let mut bench = Bench::new(config());
        bench.fill_children("/t", 400, Arguments::at(""));
        let (recursive, single) = (bench.node.client(), bench.node.client());
        let watch = bench.body(ops::ADD_WATCH, Arguments { flags: 1, ..Arguments::at("/t") });
        bench.node.feed(recursive.conn, &request(1, ops::ADD_WATCH, &watch));
        bench.node.feed(single.conn, &request(1, ops::EXISTS, &bench.part(ops::EXISTS, "/t").1));
        let (op, body) = bench.part(ops::REMOVE_RECURSIVE, "/t");
        let Bench { mut node, client, .. } = bench;
        node.front.watches.count_events(node.front.machine.last_zxid() + 1, sent_before);
        node.feed(client.conn, &request(1, op, &body));

        let written = node.commit_raw();
        let received =
            |client: Client| written.get(&client.conn).map_or(0, |out| replies(out).len());
        assert_eq!((received(client), received(single)), (1, 1));
        assert_eq!(node.causes().contains(&Cause::WatchEvents), is_closed);
        assert!(if is_closed {
            received(recursive) <= EVENTS_PER_WATCHER_MIN
        } else {
            received(recursive) == 401
        });
        let aborted =
            node.front.take_actions().into_iter().filter(|action| action.1 == Action::Abort);
        let aborted: Vec<_> = aborted.map(|action| action.0).collect();
        assert_eq!(aborted, Vec::from_iter(is_closed.then_some(recursive.conn)));
    }
}

#[test]
fn snapshot_encodes_large_acls_with_bounded_memory() {
    let mut bench = Bench::new(config());
    for number in 0..50 {
        let id = format!("user{number}:{}", "h".repeat(50_000));
        let request = create_with(1, &format!("/{number}"), b"", 0, (31, "digest", &id));
        assert_eq!(bench.node.call(bench.client, &request).error, OK);
    }
    let (digest, mut snapshot) = (bench.node.front.digest(), Vec::new());
    let memory = allocation_counter::measure(|| {
        assert!(bench.node.front.snapshot_begin().is_ok());
        bench.node.front.snapshot_next(10_000, &mut snapshot);
    });
    assert!(memory.bytes_max as usize <= FIXED_BYTES, "{memory:?}");
    for number in 0..50 {
        assert_eq!(bench.node.call(bench.client, &delete(1, &format!("/{number}"))).error, OK);
    }
    let mut length = 0;
    while snapshot.len() > core::mem::replace(&mut length, snapshot.len()) {
        bench.node.front.snapshot_next(10_000, &mut snapshot);
    }
    let front = &mut bench.node.front;
    front.restore_begin();
    assert!(front.restore_chunk(&snapshot).is_ok() && front.restore_end().is_ok());
    assert_eq!(front.digest(), digest);
}

/// Searching the watch table takes time even if it finds few or no watchers, so it must count toward the work limit.
#[test]
fn watch_lookup_counts_toward_the_work_limit() {
    let mut bench = Bench::new(config());
    let (depth, leaf) = (200, "/t".repeat(200));
    bench.fill((1..=depth).map(|level| "/t".repeat(level)), Arguments::at(""));
    let steps_to_set = |bench: &mut Bench, path: &str| {
        let before = bench.node.front.machine.steps();
        bench.run(ops::SET_DATA, &bench.part(ops::SET_DATA, path).1);
        (bench.node.front.machine.steps() - before) as usize
    };

    let unwatched = steps_to_set(&mut bench, "/t");
    for _ in 0..300 {
        let client = bench.node.client();
        bench
            .node
            .feed(client.conn, &request(1, ops::GET_CHILDREN, &[text("/t"), vec![1]].concat()));
    }
    assert!(steps_to_set(&mut bench, "/t") >= unwatched + 250, "watches of another kind");

    let unwatched = steps_to_set(&mut bench, &leaf);
    for level in 2..depth {
        let path = "/t".repeat(level);
        let recursive = Arguments { flags: 1, ..Arguments::at(&path) };
        bench.run(ops::ADD_WATCH, &bench.body(ops::ADD_WATCH, recursive));
    }
    let hashed_bytes = depth * leaf.len() / 2;
    assert!(steps_to_set(&mut bench, &leaf) >= unwatched + hashed_bytes / 8, "nested watches");
}

/// Apply a log entry with ten slow writes. Pings must be answered even in the middle of a write, and a read must
/// wait only for the current write.
#[test]
fn pings_and_reads_are_served_while_a_slow_log_entry_is_applied() {
    let mut bench = Bench::new(Config { apply_steps_max: 1000, ..config() });
    bench.fill_children("/t", 1000, Arguments::at(""));
    let body = multi([bench.part(ops::REMOVE_RECURSIVE, "/t"), bench.part(ops::CHECK, "/missing")]);
    let Bench { mut node, client, .. } = bench;
    let (pinger, reader) = (node.client(), node.client());
    let first = node.front.machine.last_zxid();
    node.feed(client.conn, &request(1, ops::MULTI, &body).repeat(10));
    let entry = node.front.take_entry(1).unwrap_or_default();
    let (mut finished, mut seen, mut is_waiting) = (0, Vec::new(), false);
    node.index += 1;
    while !node.apply_some(&entry) {
        finished += replies(&node.front.take_output(client.conn)).len() as i64;
        assert_eq!(node.feed(pinger.conn, &ping())[0].zxid, first + finished);
        for reply in replies(&node.front.take_output(reader.conn)) {
            seen.push((reply.zxid - first, reply.error));
            is_waiting = false;
        }
        if node.front.machine.is_unfinished() && !core::mem::replace(&mut is_waiting, true) {
            assert_eq!(node.feed(reader.conn, &get(1, "/t/7")), []);
        }
    }
    assert_eq!(seen, (1..10).map(|count| (count, OK)).collect::<Vec<_>>());
}
