//! Randomized tests of determinism, rollback and malformed requests.

use core::fmt::Write as _;

use super::snapshots::{restore, snapshot};
use super::*;

/// A deterministic xorshift generator.
struct Rng(u64);

impl Rng {
    fn seeded(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % bound
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len() as u64) as usize]
    }
}

const PATHS: &[&str] =
    &["/a", "/b", "/a/c", "/a/d", "/b/e", "/a/c/f", "/a/", "/b/s-", "/zookeeper/quota/a", "bad"];
const LISTS: &[&[(i32, &str, &str)]] =
    &[ANYONE, ANYONE, ANYONE, &[(31, "auth", "")], &[(15, "ip", "10.0.0.0/8")], &[]];

fn write(rng: &mut Rng) -> (i32, Vec<u8>) {
    let path = rng.pick(PATHS);
    let data = vec![b'x'; rng.below(40) as usize];
    let version = rng.below(4) as i32 - 1;
    match rng.below(12) {
        0..=4 => {
            let flags = rng.below(5) as i32;
            (rng.pick(&[ops::CREATE, ops::CREATE2]), create(path, &data, rng.pick(LISTS), flags))
        }
        5 => (ops::CREATE_CONTAINER, create(path, &data, ANYONE, 4)),
        6 => (ops::CREATE_TTL, create_ttl(path, 5, 1 + rng.below(9) as i64)),
        7 | 8 => (ops::DELETE, versioned(path, version)),
        9 => (ops::CHECK, versioned(path, version)),
        _ => (ops::SET_DATA, set_data(path, (version > 0).then_some(&data[..]), version)),
    }
}

fn request(rng: &mut Rng, session: i64) -> (i32, Vec<u8>) {
    match rng.below(20) {
        0..=3 => {
            let count = rng.below(5);
            (ops::MULTI, framed(&(0..count).map(|_| write(rng)).collect::<Vec<_>>()))
        }
        4 => (ops::SET_ACL, set_acl(rng.pick(PATHS), rng.pick(LISTS), -1)),
        5 => (ops::CREATE_SESSION, 4_000_i32.to_be_bytes().to_vec()),
        6 if session % 2 == 0 => (ops::CLOSE_SESSION, Vec::new()),
        6 | 7 => (ops::ATTACH_SESSION, Vec::new()),
        8 => (ops::COLLECT, [versioned(rng.pick(PATHS), 0), vec![0; 4]].concat()),
        _ => write(rng),
    }
}

/// Renders the effects of the last request and the state of the test paths, for comparison.
fn observe(world: &mut World) -> String {
    let effects = &world.effects;
    let mut text = format!("{effects:?}");
    assert_eq!(world.machine.tree.digest, world.machine.tree.compute_digest());
    // The same ACL can have a different ID on each state machine, so mask the IDs before comparing.
    for event in &effects.events {
        text = text.replace(&format!("acl: {}", event.acl), "acl");
    }
    for path in PATHS {
        let stat = world.stat(path);
        let children = world.children(path);
        let mut acl = Vec::new();
        let result = world.machine.read(ops::GET_ACL, path, &[id("super", "")], &mut acl);
        let data = world.data(path);
        let _ = writeln!(text, "{path} {stat:?} {data:?} {children:?} {result:?} {acl:?}");
    }
    text
}

#[test]
fn state_machine_restored_from_a_snapshot_behaves_like_the_original() {
    for seed in 1..=12_u64 {
        let mut rng = Rng::seeded(seed);
        let mut worlds = [1, 2].map(World::seeded);
        for step in 0..400 {
            if rng.below(25) == 0 {
                let chunks = snapshot(&mut worlds[0].machine, 200).concat();
                match restore(&chunks, 333) {
                    Ok(machine) => worlds[1].machine = machine,
                    Err(error) => unreachable!("seed {seed} step {step}: {error}"),
                }
            }
            let (conn, nth) = (1 + rng.below(2), rng.below(3) as i64);
            let (op, body) = request(&mut rng, FIRST_SESSION + nth);
            let outputs = worlds.each_mut().map(|world| {
                (world.conn, world.session) = (conn, FIRST_SESSION + nth);
                world.time_ms = 1_000 + step;
                world.send(op, &body);
                observe(world)
            });
            assert_eq!(outputs[0], outputs[1], "seed {seed} step {step}");
            assert_eq!(worlds[0].machine.digest(), worlds[1].machine.digest());
        }
    }
}

#[test]
fn hash_seed_does_not_affect_responses_snapshots_or_digests() {
    for seed in 1..=6_u64 {
        let mut rng = Rng::seeded(seed);
        let mut worlds = [World::seeded(seed), World::seeded(seed << 32)];
        for step in 0..400 {
            let (op, body) = request(&mut rng, FIRST_SESSION);
            let outputs = worlds.each_mut().map(|world| {
                world.time_ms = 1_000 + step;
                world.send(op, &body);
                observe(world)
            });
            assert_eq!(outputs[0], outputs[1], "seed {seed} step {step}");
        }
        let snapshots = worlds.each_mut().map(|world| snapshot(&mut world.machine, 200));
        assert_eq!(snapshots[0], snapshots[1]);
        let digests = worlds.map(|world| world.machine.digest());
        assert_eq!(digests[0], digests[1]);
    }
}

/// Applies the same random requests to two state machines, one of which yields as often as possible. The results
/// must match. A snapshot that began before a request must not include that request's changes.
#[test]
fn request_applied_incrementally_has_the_same_outcome_as_in_one_step() {
    let mut turns = 0;
    for seed in 1..=12_u64 {
        let mut rng = Rng::seeded(seed);
        let mut worlds = [1, 2].map(World::seeded);
        worlds[1].apply_steps_max = 1;
        for step in 0..300 {
            let (conn, nth) = (1 + rng.below(2), rng.below(3) as i64);
            let (op, body) = request(&mut rng, FIRST_SESSION + nth);
            let before = snapshot(&mut worlds[0].machine, 1 << 16);
            worlds[1].machine.snapshot_begin();
            let outputs = worlds.each_mut().map(|world| {
                (world.conn, world.session) = (conn, FIRST_SESSION + nth);
                world.time_ms = 1_000 + step;
                world.send(op, &body);
                observe(world)
            });
            assert_eq!(outputs[0], outputs[1], "seed {seed} step {step}");
            assert_eq!(worlds[0].machine.digest(), worlds[1].machine.digest());
            let mut written = core::mem::take(&mut worlds[1].snapshot);
            loop {
                let length = written.len();
                worlds[1].machine.snapshot_next(1 << 16, &mut written);
                if written.len() == length {
                    break;
                }
            }
            let digests = [before.concat(), written]
                .map(|chunks| restore(&chunks, 1 << 16).map(|machine| machine.digest()));
            assert!(digests[0].is_ok() && digests[0] == digests[1], "seed {seed} step {step}");
        }
        turns += worlds[1].turns;
    }
    assert!(turns > 30, "{turns}");
}

#[test]
fn failed_random_multi_leaves_state_unchanged() {
    for seed in 1..=12_u64 {
        let mut rng = Rng::seeded(seed);
        let mut world = World::new();
        world.auth.push(id("digest", "u:h"));
        for step in 0..300 {
            // Sometimes start a snapshot, because a snapshot in progress must not affect the results.
            if rng.below(3) == 0 {
                world.machine.snapshot_begin();
                world.machine.snapshot_next(100, &mut Vec::new());
            }
            world.apply_steps_max = rng.pick(&[1, 300, usize::MAX]);
            let before = state(&mut world);
            let digest = world.machine.tree.digest;
            let mut operations: Vec<_> = (0..=rng.below(7)).map(|_| write(&mut rng)).collect();
            operations.push((ops::CHECK, versioned("/none", -1)));
            world.send(ops::MULTI, &framed(&operations));
            assert_eq!(state(&mut world), before, "seed {seed} step {step}");
            assert_eq!(world.machine.tree.digest, digest);
            let (op, body) = write(&mut rng);
            world.send(op, &body);
        }
        assert!(world.turns > 20, "{}", world.turns);
    }
}

/// Renders the observable state, without the effects of the last request.
fn state(world: &mut World) -> String {
    let zxid = world.effects.zxid;
    world.effects.clear();
    let text = observe(world) + &format!("{:?}", world.machine.ephemeral_paths(FIRST_SESSION));
    world.effects.zxid = zxid;
    text
}

#[test]
fn snapshot_can_be_restored_after_applying_randomly_corrupted_requests() {
    let mut rng = Rng(77);
    let mut world = World::new();
    for _ in 0..20_000 {
        let (op, mut body) = request(&mut rng, 0);
        for _ in 0..=rng.below(2) {
            let at = rng.below(body.len() as u64 + 1) as usize;
            match rng.below(3) {
                0 => body.truncate(at),
                1 if at < body.len() => body[at] = rng.below(256) as u8,
                _ => body.insert(at, rng.below(256) as u8),
            }
        }
        world.send(op, &body);
        let mut out = Vec::new();
        let _ = world.machine.query(
            ops::LIST_WITH_STATS_AND_DATA,
            "/",
            &body,
            world.viewer(),
            &mut out,
        );
    }
    let chunks = snapshot(&mut world.machine, 1 << 16).concat();
    assert!(restore(&chunks, 1 << 16).is_ok());
}
