//! Measures how long the most expensive engine calls take. The node is blocked for the duration of each call.
//!
//! Run with `cargo run --release --example longest_turns`. Each output line reports on one expensive request that a
//! single client can send. Times are CPU time, so other load on the machine does not affect them.

use raftkeeper_engine::front::limits::APPLY_STEPS_MAX;
use raftkeeper_engine::front::{Config, DigestAlgorithm, Front};
use raftkeeper_engine::jute::Writer;
use raftkeeper_engine::ops;

const EPHEMERALS: usize = 400_000;
/// The number of check operations that fit in a 1 MB multi request.
const CHECKS: usize = 40_000;
const ACL_ENTRIES: usize = 900;
/// The number of create operations that fit in a 1 MB multi request.
const CREATES: usize = 14_000;

fn main() {
    let mut node = Node::new();
    measure_large_check_multi(&mut node);
    measure_large_create_multi(&mut node);
    measure_many_ephemerals(&mut node);
}

/// Measures a multi request that consists of check operations. The checked znode has 900 ACL entries, and the
/// client has 60 identities.
fn measure_large_check_multi(node: &mut Node) {
    let conn = node.client();
    for number in 0..60 {
        let mut auth = Vec::new();
        auth.put_i32(0);
        auth.put_string("digest");
        auth.put_buf(Some(format!("u{number}:x").as_bytes()));
        node.send(conn, ops::AUTH, &auth);
    }
    let mut body = Vec::new();
    body.put_string("/listed");
    body.put_buf(None);
    body.put_i32(ACL_ENTRIES as i32 + 1);
    for (scheme, id) in [("auth", String::new())]
        .into_iter()
        .chain((0..ACL_ENTRIES).map(|number| ("digest", format!("v{number}:{number:030}"))))
    {
        body.put_i32(31);
        body.put_string(scheme);
        body.put_string(&id);
    }
    body.put_i32(0);
    node.send(conn, ops::CREATE, &body);
    node.commit();
    let mut multi = Vec::new();
    for _ in 0..CHECKS {
        put_header(ops::CHECK, false, &mut multi);
        multi.put_string("/listed");
        multi.put_i32(0);
    }
    put_header(-1, true, &mut multi);
    node.send(conn, ops::MULTI, &multi);
    println!(
        "a multi of {CHECKS} checks against an ACL of {ACL_ENTRIES} entries: {}",
        node.commit()
    );
}

/// Measures two multi requests that create many znodes: one that succeeds and one whose last operation fails.
fn measure_large_create_multi(node: &mut Node) {
    let conn = node.client();
    for (parent, last, end) in [("", "", "succeeds"), ("/c", "/not/there", "is rolled back")] {
        if !parent.is_empty() {
            node.send(conn, ops::CREATE, &create(parent, 0));
            node.commit();
        }
        let mut multi = Vec::new();
        for number in 0..CREATES {
            put_header(ops::CREATE, false, &mut multi);
            multi.extend(create(&format!("{parent}/{number}"), 0));
        }
        if !last.is_empty() {
            put_header(ops::CREATE, false, &mut multi);
            multi.extend(create(last, 0));
        }
        put_header(-1, true, &mut multi);
        node.send(conn, ops::MULTI, &multi);
        println!("a multi of {CREATES} creates that {end}: {}", node.commit());
    }
}

fn put_header(op: i32, done: bool, out: &mut Vec<u8>) {
    out.put_i32(op);
    out.put_bool(done);
    out.put_i32(-1);
}

fn measure_many_ephemerals(node: &mut Node) {
    let conn = node.client();
    for first in (0..EPHEMERALS).step_by(10_000) {
        for number in first..first + 10_000 {
            node.send(conn, ops::CREATE, &create(&format!("/service-{number:010}"), 1));
        }
        node.commit();
    }
    let (mut prefix, mut path) = (Vec::new(), Vec::new());
    prefix.put_string("/");
    path.put_string("/");
    path.put_bool(false);
    for (op, body, name) in
        [(ops::GET_EPHEMERALS, &prefix, "getEphemerals"), (ops::GET_CHILDREN, &path, "getChildren")]
    {
        let mut turns = Turns::default();
        let before = cpu_ms();
        node.send(conn, op, body);
        turns.add(cpu_ms() - before);
        println!("{name} of {EPHEMERALS} znodes: {turns}");
    }
    node.send(conn, ops::CLOSE_SESSION, &[]);
    println!("close a session with {EPHEMERALS} ephemeral znodes: {}", node.commit());
}

/// Returns the CPU time that this thread has used.
fn cpu_ms() -> f64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let cpu_ns = text.split(' ').next().and_then(|first| first.parse::<f64>().ok());
    cpu_ns.unwrap_or_default() / 1e6
}

struct Node {
    front: Front,
    index: u64,
}

impl Node {
    fn new() -> Self {
        let front = Front::new(Config {
            origin: 7,
            member: 1,
            min_session_timeout_ms: 2000,
            max_session_timeout_ms: 40_000,
            frame_bytes_max: 0xF_FFFF,
            large_write_bytes_max: 0,
            batch_bytes_max: 1 << 20,
            connection_outstanding_max: 100_000,
            outstanding_max: 100_000,
            unsent_bytes_max: 64 << 20,
            memory_bytes_max: 512 << 20,
            digest_algorithm: Some(DigestAlgorithm::SHA1),
            super_digest: String::new(),
            superuser_token: None,
            public_settings: String::new(),
            ensemble_names: Vec::new(),
            required_schemes: Vec::new(),
            skip_acl: false,
            sasl_enabled: false,
            reconfig_enabled: false,
            ttl_enabled: true,
            container_unused_ms: 0,
            zone: String::new(),
            linearizable_reads: false,
            read_only_mode: false,
            apply_steps_max: APPLY_STEPS_MAX,
        });
        let mut node = Self { front, index: 0 };
        let first = node.front.bootstrap_entry(&[1; 16], &[2; 32], 100, 1, false);
        node.apply(&first);
        node
    }

    fn client(&mut self) -> u64 {
        let conn = self.front.connect("127.0.0.1", 0);
        let mut request = Vec::new();
        request.put_i32(0);
        request.put_i64(0);
        request.put_i32(10_000);
        request.put_i64(0);
        request.put_buf(Some(&[0; 16]));
        self.feed(conn, &request);
        self.commit();
        conn
    }

    fn send(&mut self, conn: u64, op: i32, body: &[u8]) {
        let mut request = Vec::new();
        request.put_i32(1);
        request.put_i32(op);
        request.extend_from_slice(body);
        self.feed(conn, &request);
    }

    fn feed(&mut self, conn: u64, payload: &[u8]) {
        let mut frame = Vec::new();
        frame.put_buf(Some(payload));
        self.front.feed(conn, &frame, 0);
        self.front.take_output(conn);
    }

    /// Applies all queued writes.
    fn commit(&mut self) -> Turns {
        let mut all = Turns::default();
        while let Some(entry) = self.front.take_entry(1) {
            let turns = self.apply(&entry);
            all.count += turns.count;
            all.longest_ms = all.longest_ms.max(turns.longest_ms);
            all.sum_ms += turns.sum_ms;
        }
        all
    }

    fn apply(&mut self, entry: &[u8]) -> Turns {
        self.index += 1;
        let mut turns = Turns::default();
        loop {
            let before = cpu_ms();
            let is_finished = self.front.apply(self.index, entry, 0);
            turns.add(cpu_ms() - before);
            while self.front.take_reply().is_some() {}
            if is_finished != Ok(false) {
                assert_eq!(is_finished, Ok(true));
                return turns;
            }
        }
    }
}

#[derive(Debug, Default)]
struct Turns {
    count: usize,
    longest_ms: f64,
    sum_ms: f64,
}

impl Turns {
    const fn add(&mut self, ms: f64) {
        self.count += 1;
        self.longest_ms = self.longest_ms.max(ms);
        self.sum_ms += ms;
    }
}

impl core::fmt::Display for Turns {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let Self { count, longest_ms, sum_ms } = self;
        write!(out, "longest turn {longest_ms:.1} ms; {count} turns, {sum_ms:.1} ms in total")
    }
}

fn create(path: &str, flags: i32) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_string(path);
    body.put_buf(Some(b"127.0.0.1"));
    body.put_i32(1);
    body.put_i32(31);
    body.put_string("world");
    body.put_string("anyone");
    body.put_i32(flags);
    body
}
