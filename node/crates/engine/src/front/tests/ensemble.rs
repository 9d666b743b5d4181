//! Random histories of three nodes that apply one sequence of entries, made of their batches: with
//! batches sent twice, leaders that change with entries and batches lost on the way, sessions that move,
//! snapshots installed and nodes begun anew.
//!
//! Every client writes znodes of its own, each once. So a write that was applied twice, overtook
//! another one of its connection, or was answered without being there, shows.

mod clients;
mod content;
mod world;

use content::records;
use world::{NODES, Numbers, World};

/// What happens in one step, by how often.
fn step(world: &mut World, numbers: &mut Numbers, chaos: bool) {
    let at = numbers.below(NODES as u64) as usize;
    match numbers.below(100) {
        0..=29 => world.ask_something(numbers),
        30..=44 => world.forward(at),
        45..=56 => world.finish(numbers),
        57..=60 => world.commit_some(numbers),
        61..=84 => world.apply_next(at),
        85..=89 => world.barrier(at),
        90..=91 => world.send_again(at, numbers),
        92 => world.change_leader(numbers),
        93 => world.tick(),
        94 => world.move_session(numbers),
        95..=96 => world.connect(numbers),
        97 if chaos => world.install_snapshot(at),
        98 if chaos => world.begin_anew(at),
        99 if chaos => world.lose_batches(at, numbers),
        _ => world.grant(at),
    }
}

fn run(seed: u64, steps: usize, chaos: bool) -> World {
    let mut numbers = Numbers::seeded(seed);
    let mut world = World::new(seed);
    (0..4).for_each(|_| world.connect(&mut numbers));
    for _ in 0..steps {
        step(&mut world, &mut numbers, chaos);
    }
    world.settle();
    world.check(seed);
    world
}

/// Leaders change, batches and entries are lost with them and batches are sent again: nobody is cut off
/// but by a move of his session, everybody is answered once and in order.
#[test]
fn changes_of_leaders_cost_no_connection() {
    let mut responded = 0;
    for seed in 1..=40 {
        let world = run(seed, 1500, false);
        assert_eq!(world.cut_off, world.moved, "seed {seed}");
        responded += world.responded;
    }
    assert!(responded > 10_000, "{responded}");
}

/// Also when batches are lost for good, snapshots are installed and nodes begin anew: who waited in
/// vain is cut off, nothing is applied twice or out of order, and all nodes are alike.
#[test]
fn losses_are_noticed_and_harm_nobody_else() {
    let (mut responded, mut given_up) = (0, 0);
    for seed in 1001..=1040 {
        let world = run(seed, 1500, true);
        responded += world.responded;
        given_up += world.given_up;
    }
    assert!(responded > 5_000 && given_up > 30, "{responded} {given_up}");
}

/// The same history gives the same snapshot on every node, whatever else it went through.
#[test]
fn snapshots_have_the_same_content() {
    for seed in [7, 1007] {
        let mut world = run(seed, 3000, seed > 1000);
        let contents = world.nodes.each_mut().map(records);
        assert!(contents[0].1.len() > 100);
        assert_eq!(contents[0], contents[1], "seed {seed}");
        assert_eq!(contents[0], contents[2], "seed {seed}");
    }
}
