//! Tests that clients on simulated sockets get fair shares of memory and of log throughput.

use std::collections::VecDeque;

use super::super::SocketReport;
use super::catalog::{Arguments, Bench, multi};
use super::*;

const BIG: usize = 100_000;
const BUDGET: usize = 20 * BIG;

#[derive(Default)]
struct Socket {
    /// The number of bytes that the simulated client reads each time the simulation advances.
    speed: usize,
    input: VecDeque<u8>,
    output: Vec<u8>,
    received: usize,
    is_stopped: bool,
    is_closed: bool,
}

/// A test fixture: a node that stores the znode `/big`, and simulated client sockets in place of the I/O threads.
struct World {
    node: Node,
    sockets: BTreeMap<u64, Socket>,
    rounds_per_commit: usize,
    rounds_per_tick: usize,
}

impl World {
    fn new() -> Self {
        let mut node =
            Node::with(Config { frame_bytes_max: 2 * BIG, memory_bytes_max: BUDGET, ..config() });
        let client = node.client();
        node.call(client, &create(0, "/big", &vec![7; BIG]));
        Self { node, sockets: BTreeMap::new(), rounds_per_commit: 1, rounds_per_tick: 10 }
    }

    fn add(&mut self, count: usize, speed: usize, input: &[u8]) -> Vec<u64> {
        let conns: Vec<u64> = (0..count).map(|_| self.node.client().conn).collect();
        for &conn in &conns {
            self.sockets
                .insert(conn, Socket { speed, input: input.to_vec().into(), ..Socket::default() });
        }
        conns
    }

    fn run(&mut self, ticks: usize) {
        for round in 1..=self.rounds_per_tick * ticks {
            for conn in self.sockets.keys().copied().collect::<Vec<_>>() {
                self.serve(conn);
                self.deliver(None);
            }
            if round % self.rounds_per_commit == 0
                && let Some(payload) = self.node.front.take_entry(1)
            {
                self.node.index += 1;
                while !self.node.apply_some(&payload) {}
            }
            self.node.tick(usize::from(round % self.rounds_per_tick == 0));
            self.deliver(None);
        }
    }

    fn serve(&mut self, conn: u64) {
        let Node { front, now_us, .. } = &mut self.node;
        let Some(socket) = self.sockets.get_mut(&conn).filter(|s| !s.is_closed) else { return };
        let arrived_bytes = socket.speed.min(socket.output.len() - socket.received);
        socket.received += arrived_bytes;
        front.report_socket(
            conn,
            SocketReport { arrived_bytes, ..SocketReport::default() },
            *now_us,
        );
        front.resume_memory_waiters();
        if socket.received == socket.output.len() {
            let count = if socket.is_stopped { 0 } else { socket.input.len().min(8000) };
            front.feed(conn, &socket.input.drain(..count).collect::<Vec<_>>(), *now_us);
            let output = front.take_output(conn);
            self.deliver(Some((conn, output)));
        }
    }

    /// Moves the node's output to the simulated sockets, and checks the actual size of all buffers against
    /// the memory budget.
    fn deliver(&mut self, mut first: Option<(u64, Vec<u8>)>) {
        let front = &mut self.node.front;
        let buffers = |front: &Front| {
            front.connections.iter().map(|c| c.out.len() + c.input.capacity()).sum::<usize>()
        };
        assert!(buffers(front) <= BUDGET);
        while let Some((conn, bytes)) = first.take().or_else(|| front.take_reply()) {
            front.charge_in_transit(conn, bytes.len());
            self.sockets.entry(conn).or_default().output.extend(bytes);
        }
        for (conn, action, _) in front.take_actions() {
            let socket = self.sockets.entry(conn).or_default();
            socket.is_stopped = action == Action::StopReading;
            socket.is_closed |= matches!(action, Action::Abort | Action::Close);
        }
        let open = self.sockets.values().filter(|socket| !socket.is_closed);
        let unsent: usize = open.map(|socket| socket.output.len() - socket.received).sum();
        assert!(unsent + buffers(front) <= BUDGET);
    }

    #[track_caller]
    fn assert_served(&self, conns: &[u64], count: usize) {
        for socket in conns.iter().map(|conn| &self.sockets[conn]) {
            assert_eq!((socket.is_closed, socket.received), (false, socket.output.len()));
            assert_eq!(replies(&socket.output).len(), count);
        }
    }
}

fn reads_between_writes(count: usize) -> Vec<u8> {
    [set(1, "/", b""), get(2, "/big").repeat(count), set(3, "/", b"")].concat()
}

#[test]
fn memory_pressure_throttles_clients_without_disconnecting_them() {
    let large_write = set(1, "/big", &vec![8; BIG]);
    for (input, count) in
        [(reads_between_writes(5), 7), (get(1, "/big").repeat(5), 5), (large_write, 1)]
    {
        let mut world = World::new();
        let conns = world.add(40, BIG / 2, &input);
        world.run(15);
        world.assert_served(&conns, count);
        assert!(world.node.front.metrics.memory_waits > 0);
        assert_eq!(world.node.usage(), [0; 4]);
    }
}

#[test]
fn large_writes_stay_in_socket_buffers_while_commits_are_slow() {
    let mut world = World { rounds_per_commit: 20, ..World::new() };
    let conns = world.add(60, BIG, &set(1, "/big", &vec![8; BIG]));
    world.run(60);
    world.assert_served(&conns, 1);
}

#[test]
fn slowly_sending_client_is_not_treated_as_stalled() {
    let mut world = World { rounds_per_tick: 1, ..World::new() };
    let conns = world.add(22, BIG, &set(1, "/big", &vec![8; BIG]));
    world.run(60);
    world.assert_served(&conns, 1);
}

#[test]
fn memory_pressure_evicts_stalled_clients() {
    let partial = set(1, "/big", &vec![8; BIG / 2])[..7000].to_vec();
    for input in [reads_between_writes(60), get(1, "/big"), partial] {
        let mut world = World::new();
        world.add(60, 0, &input);
        let small = world.add(1, BIG, &[get(1, "/"), set(2, "/", b""), ping()].concat());
        world.run(1);
        world.assert_served(&small, 3);
        world.run(25);
        assert!(world.node.front.metrics.connections_shed > 0);
        let large = world.add(30, BIG / 2, &get(1, "/big"));
        world.run(8);
        world.assert_served(&large, 1);
    }
}

#[test]
fn request_waiting_for_memory_is_eventually_served_despite_slow_readers() {
    let mut world = World::new();
    world.add(12, 1, &get(1, "/big"));
    let late = world.add(1, 2 * BIG, &get(1, "/big"));
    for _ in 0..24 {
        world.node.front.budget.note_progress(world.node.now_us);
        world.run(1);
    }
    world.assert_served(&late, 0);
    world.run(2);
    world.assert_served(&late, 1);
}

#[test]
fn every_watcher_receives_a_large_event_or_is_disconnected() {
    let mut world = World::new();
    let mut recursive = text("/");
    recursive.put_i32(1);
    let mut watchers = world.add(60, BIG, &request(1, ops::ADD_WATCH, &recursive));
    let writer = world.add(1, BIG, &create(1, &format!("/{}", "x".repeat(BIG)), b""));
    world.run(3);
    watchers.retain(|conn| !world.sockets[conn].is_closed);
    assert!((15..20).contains(&watchers.len()), "{}", watchers.len());
    world.assert_served(&watchers, 2);
    world.assert_served(&writer, 1);
}

#[test]
fn single_response_may_use_most_of_the_memory_budget() {
    let mut world = World::new();
    let names = (0..17).flat_map(|at| create(1, &format!("/{at}{}", "x".repeat(BIG)), b""));
    let input: Vec<u8> = names.chain(read(2, ops::GET_CHILDREN, "/", false)).collect();
    let client = world.add(1, BIG, &input);
    world.run(30);
    world.assert_served(&client, 18);
}

#[test]
fn small_reads_between_writes_do_not_split_the_write_batch() {
    let mut node = World::new().node;
    let client = node.client();
    let round = [set(1, "/", b"x"), get(2, "/"), read(3, ops::GET_CHILDREN, "/", true), ping()];
    node.feed(client.conn, &round.concat().repeat(100));
    let entry = node.front.take_entry(1).unwrap_or_default();
    assert_eq!(replies(&node.apply(&entry)[&client.conn]).len(), 400);
}

#[test]
fn single_write_is_committed_ahead_of_other_clients_pipelined_writes() {
    let mut node = Node::with(Config { batch_bytes_max: 10_000, ..config() });
    let (hogs, single) = ([(); 5].map(|()| node.client()), node.client());
    let writes: Vec<u8> = (0..2000).flat_map(|xid| set(xid, "/", b"hog")).collect();
    for hog in hogs {
        node.feed(hog.conn, &writes);
    }
    for _ in 0..3 {
        node.feed(single.conn, &set(1, "/", b"one"));
        let entry = node.front.take_entry(1).unwrap_or_default();
        assert!(node.apply(&entry).contains_key(&single.conn));
    }
    let rest = node.commit();
    for hog in hogs {
        let xids = rest[&hog.conn].iter().map(|reply| reply.xid);
        assert!(xids.rev().zip((0..2000).rev()).all(|(xid, expected)| xid == expected));
    }
}

#[test]
fn pipelined_writes_are_throttled_only_when_another_client_is_writing() {
    for (is_contended, expected) in [(false, 30), (true, 10)] {
        let mut node = Node::with(Config { batch_bytes_max: 10_000, ..config() });
        let (hog, other) = (node.client(), node.client());
        node.call(hog, &set(1, "/", b""));
        node.call(if is_contended { other } else { hog }, &set(1, "/", b""));
        node.feed(hog.conn, &set(2, "/", &[0; 1000]).repeat(30));
        assert_eq!(node.front.connections.outstanding(), expected);
        assert_eq!(node.commit()[&hog.conn].len(), 30);
    }
}

#[test]
fn pipeline_of_expensive_writes_does_not_starve_another_client() {
    let mut bench = Bench::new(config());
    bench.fill_children("/t", 5000, Arguments::at(""));
    bench.fill(["/zookeeper/quota/t".into()], Arguments::at(""));
    let (conn, other) = (bench.client.conn, bench.node.client());
    let failing = |op, path| {
        request(1, ops::MULTI, &multi([bench.part(op, path), bench.part(ops::CHECK, "/none")]))
    };
    let over_limit =
        bench.body(ops::REMOVE_RECURSIVE, Arguments { limit: 5000, ..Arguments::at("/t") });
    let stats = "/zookeeper/quota/t/zookeeper_stats";
    for frames in [
        request(1, ops::REMOVE_RECURSIVE, &over_limit).repeat(100),
        failing(ops::REMOVE_RECURSIVE, "/t").repeat(100),
        failing(ops::CREATE, stats).repeat(100),
        [create(1, stats, b""), delete(1, stats)].concat().repeat(50),
    ] {
        bench.node.feed(conn, &frames);
        bench.node.feed(other.conn, &set(1, "/t", b""));
        let output = bench.node.commit();
        let zxid = output[&other.conn][0].zxid;
        assert!(output[&conn].iter().filter(|reply| reply.zxid < zxid).count() <= 40);
        assert_eq!(output[&conn].len(), 100);
    }
}

#[test]
fn abandoned_sessions_from_one_address_do_not_lock_out_other_addresses() {
    let mut bench = Bench::new(config());
    let small = Arguments { limit: 1, ..Arguments::at("") };
    bench.run(ops::SET_CAPACITIES, &bench.body(ops::SET_CAPACITIES, small));
    let (mut node, hello) = (bench.node, connect_request(0, [0; 16], 2000));
    for _ in 0..node.front.machine.sessions_max() / 100 {
        for _ in 0..100 {
            let conn = node.front.connect("10.0.0.9", node.now_us);
            node.feed_raw(conn, &hello);
            node.front.disconnect(conn);
        }
        node.commit_raw();
    }
    let gets_session = |node: &mut Node, address| {
        let conn = node.front.connect(address, node.now_us);
        node.feed_raw(conn, &hello);
        node.commit_raw().contains_key(&conn)
    };
    assert!(!gets_session(&mut node, "10.0.0.9"));
    assert!(node.causes().contains(&Cause::Sessions));
    assert!(gets_session(&mut node, "10.0.0.1"));
    while node.front.machine.sessions().count() > 10_000 {
        node.tick(1);
        node.commit_raw();
    }
    assert!(gets_session(&mut node, "10.0.0.9"));
}
