//! Property tests with random request sequences. Results must not depend on when snapshots are taken, or on
//! how the work is split across engine calls.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::catalog::{Arguments, Bench, multi, opcodes};
use super::*;
use crate::machine::{Machine, Viewer};
use crate::store::Version;

/// The paths that generated requests use, parents first.
///
/// The last few paths set a quota on `/zookeeper` itself. That quota also counts the quota znodes, so it exposes
/// bugs that depend on the order of deletions.
const PATHS: &[&str] = &[
    "/a",
    "/a/b",
    "/a/c",
    "/a/d",
    "/a/b/e",
    "/a/b/f",
    "/g",
    "/zookeeper/quota/a",
    "/zookeeper/quota/a/zookeeper_limits",
    "/zookeeper/quota/a/zookeeper_stats",
    "/zookeeper/quota/a/b",
    "/zookeeper/quota/a/b/zookeeper_limits",
    "/zookeeper/quota/a/b/zookeeper_stats",
    "/zookeeper/quota/zookeeper",
    "/zookeeper/quota/zookeeper/zookeeper_limits",
    "/zookeeper/quota/zookeeper/zookeeper_stats",
    "/zookeeper/quota/zookeeper/quota",
    "/zookeeper/quota/zookeeper/quota/zookeeper_stats",
    "/zookeeper/quota/zookeeper/quota/zookeeper_limits",
    "/zookeeper/quota/zookeeper/quota/data",
];
const WRITES: &[i32] = &[
    ops::CREATE,
    ops::CREATE,
    ops::CREATE_IF_NOT_EXISTS,
    ops::TRY_REMOVE,
    ops::TRY_REMOVE,
    ops::REMOVE_RECURSIVE,
    ops::SET_DATA,
    ops::IMPORT,
];

#[derive(Clone, Debug)]
struct Step {
    /// The opcode that wraps this step's operations (`MULTI` or `MULTI_READ`), or `None` to send them as
    /// separate requests.
    outer: Option<i32>,
    parts: Vec<(i32, Arguments<'static>)>,
    /// Whether the test takes a snapshot (or pins the current version of the state) before running this operation.
    is_marked: bool,
}

fn histories() -> impl Strategy<Value = Vec<Step>> {
    let op = prop_oneof![select(opcodes()), select(WRITES)];
    let part = (
        op,
        select(PATHS),
        0..1000_usize,
        select(&[0, 0, 1, 2, 3][..]),
        select(&[31, 31, 31, 30, 29, 23][..]),
        select(&[2, 4, u32::MAX][..]),
    )
        .prop_map(|(op, path, bytes, flags, perms, limit)| {
            (op, Arguments { path, data: &[7; 1000][..bytes], flags, perms, limit })
        });
    let outer =
        select(&[None, None, None, Some(ops::MULTI), Some(ops::MULTI), Some(ops::MULTI_READ)][..]);
    let step = (outer, vec(part, 1..4), prop::bool::weighted(0.15));
    vec(step.prop_map(|(outer, parts, is_marked)| Step { outer, parts, is_marked }), 1..60)
}

fn populated(apply_steps_max: usize) -> Bench {
    let mut bench = Bench::new(Config { apply_steps_max, ..config() });
    bench.fill(PATHS.iter().map(|&path| path.into()), Arguments::at(""));
    bench.run(
        ops::ADD_WATCH,
        &bench.body(ops::ADD_WATCH, Arguments { flags: 1, ..Arguments::at("/") }),
    );
    bench
}

/// Runs one generated operation, and returns its responses and watch events.
fn run(bench: &mut Bench, step: &Step, mut between_turns: impl FnMut(&mut Node)) -> Vec<Vec<u8>> {
    let parts = step.parts.iter().map(|&(op, arguments)| (op, bench.body(op, arguments)));
    let requests: Vec<_> = match step.outer {
        Some(outer) => vec![(outer, multi(parts))],
        None => parts.collect(),
    };
    let outputs = requests
        .into_iter()
        .map(|(op, body)| normalized(op, bench.run_observed(op, &body, &mut between_turns)));
    outputs.collect()
}

/// Makes the output of a request comparable between runs. Sorts it if the request lists or deletes ephemeral
/// znodes, because the order of those znodes is unspecified.
fn normalized(op: i32, mut output: Vec<u8>) -> Vec<u8> {
    if matches!(op, ops::GET_EPHEMERALS | ops::CLOSE_SESSION | ops::EXPIRE_SESSIONS) {
        output.sort_unstable();
    }
    output
}

/// Finishes the snapshot in progress on `source`, and restores it into a new state machine.
fn restored(source: &mut Machine) -> Machine {
    let mut machine = Machine::new(source.applied_index());
    machine.restore_begin();
    loop {
        let mut chunk = Vec::new();
        source.snapshot_next(500, &mut chunk);
        if chunk.is_empty() {
            break;
        }
        assert_eq!(machine.restore_chunk(&chunk), Ok(()));
    }
    assert_eq!(machine.restore_end(), Ok(()));
    machine
}

/// Runs every kind of read request, and returns the results.
fn read_all(
    machine: &Machine,
    session: i64,
    version: Option<Version>,
) -> Vec<Result<Vec<u8>, ErrorCode>> {
    let viewer = Viewer { auth: &[], session, version };
    let of_root = [ops::LIST_RECURSIVE, ops::GET_ALL_CHILDREN_NUMBER, ops::GET_EPHEMERALS]
        .map(|op| (op, "/"));
    let of_each = PATHS[..10].iter().flat_map(|&path| {
        [ops::GET_DATA, ops::GET_ACL, ops::GET_CHILDREN, ops::LIST_WITH_STATS_AND_DATA]
            .map(|op| (op, path))
    });
    let read = |(op, path)| {
        let mut out = Vec::new();
        machine.query(op, path, &[0, 0, 1, 1], viewer, &mut out).map(|()| normalized(op, out))
    };
    of_each.chain(of_root).map(read).collect()
}

fn check_restores(history: &[Step]) {
    let (mut live, mut replica) = (populated(APPLY_STEPS_MAX), populated(1));
    for step in history {
        if step.is_marked {
            live.node.front.machine.snapshot_begin();
        }
        let expected = run(&mut live, step, |_| {});
        if step.is_marked {
            // The snapshot began before the operation but is serialized only now. Copy-on-write must keep the
            // operation's changes out of it.
            replica.node.front.machine = restored(&mut live.node.front.machine);
        }
        assert_eq!(run(&mut replica, step, |_| {}), expected, "{step:?}");
        let [left, right] = [&live, &replica].map(|Bench { node, client, .. }| {
            let machine = &node.front.machine;
            (
                machine.digest(),
                machine.data_bytes(),
                machine.state_bytes(),
                read_all(machine, client.session, None),
            )
        });
        assert_eq!(left, right, "{step:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn restoring_from_a_snapshot_does_not_change_later_results(history in histories()) {
        check_restores(&history);
    }

    #[test]
    fn reads_of_a_pinned_state_version_do_not_see_later_writes(history in histories()) {
        let (mut bench, mut pins) = (populated(500), Vec::new());
        for step in &history {
            let (machine, session) = (&mut bench.node.front.machine, bench.client.session);
            if step.is_marked {
                pins.push((machine.pin(0), session, read_all(machine, session, None)));
            }
            if pins.len() > 2 {
                machine.unpin(pins.remove(step.parts.len() - 1).0);
            }
            let check = |node: &mut Node| {
                for (version, session, expected) in &pins {
                    assert_eq!(&read_all(&node.front.machine, *session, Some(*version)), expected);
                }
            };
            run(&mut bench, step, check);
            check(&mut bench.node);
        }
    }
}

#[test]
fn quota_statistics_do_not_depend_on_the_order_of_deletion() {
    let step = |op, path, is_marked| {
        let arguments = Arguments { data: &[7; 10_000], flags: 1, ..Arguments::at(path) };
        Step { outer: None, parts: vec![(op, arguments)], is_marked }
    };
    let [.., quota, _, limits, data] = *PATHS else { unreachable!() };
    for last in [ops::REMOVE_RECURSIVE, ops::CLOSE_SESSION] {
        // The live member and the restored member reuse freed znode IDs in opposite orders, so they delete the two
        // recreated znodes in opposite orders. Their quota statistics must still match.
        check_restores(&[
            step(ops::DELETE, limits, false),
            step(ops::DELETE, data, false),
            step(ops::CREATE, limits, true),
            step(ops::CREATE, data, false),
            step(last, quota, last == ops::REMOVE_RECURSIVE),
        ]);
    }
}
