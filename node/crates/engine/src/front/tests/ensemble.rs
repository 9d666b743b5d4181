//! Randomized tests of three nodes that share one log, with duplicated and lost batches, leader changes, session moves,
//! snapshot installs and restarts.
//!
//! Each write creates a unique znode. This lets the tests detect a write that is applied twice, applied out of
//! order, or acknowledged but lost.

mod clients;
mod content;
mod world;

use content::records;
use world::{NODES, Rng, World};

/// Performs one randomly chosen action. `chaos` adds snapshot installs, restarts and lost batches.
fn step(world: &mut World, rng: &mut Rng, chaos: bool) {
    let at = rng.below(NODES as u64) as usize;
    match rng.below(100) {
        0..=29 => world.send_random_requests(rng),
        30..=44 => world.forward(at),
        45..=56 => world.propose_entry(rng),
        57..=60 => world.commit_some(rng),
        61..=84 => world.apply_next(at),
        85..=89 => world.barrier(at),
        90..=91 => world.resend_batches(at, rng),
        92 => world.change_leader(rng),
        93 => world.tick(),
        94 => world.move_session(rng),
        95..=96 => world.connect(rng),
        97 if chaos => world.install_snapshot(at),
        98 if chaos => world.restart(at),
        99 if chaos => world.lose_batches(at, rng),
        _ => world.grant(at),
    }
}

fn run(seed: u64, steps: usize, chaos: bool) -> World {
    let mut rng = Rng::seeded(seed);
    let mut world = World::new(seed);
    (0..4).for_each(|_| world.connect(&mut rng));
    for _ in 0..steps {
        step(&mut world, &mut rng, chaos);
    }
    world.settle();
    world.check(seed);
    world
}

#[test]
fn leader_changes_keep_connections_open_and_responses_in_order() {
    let mut responded = 0;
    for seed in 1..=40 {
        let world = run(seed, 1500, false);
        assert_eq!(world.aborted, world.moved, "seed {seed}");
        responded += world.responded;
    }
    assert!(responded > 10_000, "{responded}");
}

#[test]
fn writes_are_never_duplicated_or_reordered_under_faults() {
    let (mut responded, mut abandoned) = (0, 0);
    for seed in 1001..=1040 {
        let world = run(seed, 1500, true);
        responded += world.responded;
        abandoned += world.abandoned;
    }
    assert!(responded > 5_000 && abandoned > 30, "{responded} {abandoned}");
}

#[test]
fn all_nodes_produce_equivalent_snapshots() {
    for seed in [7, 1007] {
        let mut world = run(seed, 3000, seed > 1000);
        let contents = world.nodes.each_mut().map(records);
        assert!(contents[0].1.len() > 100);
        assert_eq!(contents[0], contents[1], "seed {seed}");
        assert_eq!(contents[0], contents[2], "seed {seed}");
    }
}
