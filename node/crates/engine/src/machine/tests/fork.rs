//! Tests of turning an existing state into the initial state of a new cluster.

use proptest::prelude::*;

use super::snapshots::{restore, snapshot};
use super::*;
use crate::machine::sessions::id_at;

const OTHER: ClusterIdentity =
    ClusterIdentity { cluster_id: [8; CLUSTER_ID_BYTES], secret: [6; SECRET_BYTES] };
/// The current time in these tests: 2027-01-01T00:00:00Z.
const NOW_MS: i64 = 1_798_761_600_000;
const DAY_MS: i64 = 24 * 60 * 60 * 1000;
const YEAR_MS: i64 = 365 * DAY_MS;
/// Clocks that show 1971, 2100 and 2200.
const WRONG_MS: [i64; 3] = [YEAR_MS, 130 * YEAR_MS, 230 * YEAR_MS];
/// A double holds every integer below this one.
const EXACT_END: i64 = 1 << 53;
/// The highest write rate that the rule allows for.
const WRITES_PER_MS: i64 = 2000;

fn populated() -> World {
    let mut world = World::new();
    assert_eq!(
        world.machine.admit(BatchId { member: 1, run: 1, origin: 9, sequence: 1 }),
        Verdict::Apply
    );
    assert_eq!(world.create("/a"), ErrorCode::OK);
    assert_eq!(world.create_as("/a/e-", 3), "/a/e-0000000000");
    world
}

/// Forks data that ends at `zxid`. Returns the first zxid of the new cluster, and the time after the required wait.
fn fork(zxid: i64, now_ms: i64, random: u32) -> (i64, i64) {
    let mut world = World::new();
    world.machine.zxid = zxid;
    let mut identity = OTHER;
    identity.cluster_id[..4].copy_from_slice(&random.to_be_bytes());
    let Ok(wait_ms) = world.machine.fork_cluster(identity, now_ms) else {
        unreachable!("zxids are left")
    };
    assert!((0..=8001).contains(&wait_ms), "a wait of {wait_ms} ms");
    (world.machine.last_zxid(), now_ms + wait_ms)
}

/// Returns the zxid after a migration into an empty ensemble.
fn migrate(source_zxid: i64, now_ms: i64) -> i64 {
    zxid_after_source(0, source_zxid, now_ms)
}

/// Returns the zxid after an export, and as many elections in ZooKeeper.
fn go_back(zxid: i64, now_ms: i64, elections: i64) -> i64 {
    ((fork(zxid, now_ms, 0).0 >> COUNT_BITS) + 1 + elections) << COUNT_BITS
}

#[test]
fn cluster_fork_keeps_sessions_but_changes_their_passwords() {
    let mut world = populated();
    let password = world.machine.password(world.session);
    assert!(world.machine.fork_cluster(OTHER, NOW_MS).is_ok());
    assert_eq!(world.machine.cluster_id(), Some(OTHER.cluster_id));
    assert_ne!(world.machine.password(world.session), password, "the old client cannot resume");
    assert!(world.machine.session(world.session).is_some(), "its locks are held until it expires");
    assert_eq!(world.machine.ephemeral_paths(world.session), ["/a/e-0000000000"]);
    assert_eq!(world.set("/a", b"later"), ErrorCode::OK);
}

#[test]
fn cluster_fork_does_not_reuse_zxids_or_session_ids() {
    let mut world = populated();
    let (before, session) = (world.machine.last_zxid(), world.session);
    assert!(world.machine.fork_cluster(OTHER, 0).is_ok(), "without a clock");
    let first = world.machine.last_zxid();
    assert!(first > before + 1_000_000);
    assert!(world.open(2) > session + (1 << 32));
    assert!(world.machine.fork_cluster(OTHER, 0).is_ok());
    assert!(world.machine.last_zxid() > first + 1_000_000, "also if the clock is stopped");
}

#[test]
fn cluster_forks_of_a_state_that_is_ahead_of_the_clock_get_distinct_session_ids() {
    let [first, second] = [0, 1].map(|byte| {
        let mut world = populated();
        world.machine.sessions.next_id = id_at(7 << 56, NOW_MS + 1_000_000);
        let identity = ClusterIdentity { cluster_id: [byte; CLUSTER_ID_BYTES], ..OTHER };
        assert!(world.machine.fork_cluster(identity, NOW_MS).is_ok());
        world.open(2)
    });
    assert!(first.min(second) >= id_at(7 << 56, NOW_MS + 1_000_000) + (1 << 32));
    assert!(second.abs_diff(first) >= 1 << 32);
}

/// The backup has no record of earlier restores, so the difference must come from the clock.
#[test]
fn cluster_forks_of_one_state_at_different_times_get_distinct_session_ids() {
    let [first, second] = [NOW_MS + 5_000, NOW_MS + 6_000].map(|at| {
        let mut world = populated();
        world.machine.sessions.next_id = id_at(7 << 56, NOW_MS);
        assert!(world.machine.fork_cluster(OTHER, at).is_ok());
        world.open(2)
    });
    assert!(second > first + 1_000_000, "one second reserves over a million IDs");
}

#[test]
fn cluster_forks_at_the_same_reading_of_the_clock_start_apart() {
    assert_eq!(fork(7, NOW_MS, 30_000).0 - fork(7, NOW_MS, 0).0, 30_000);
    for now_ms in WRONG_MS {
        assert_eq!(fork(7, now_ms, 4_000_000).0 - fork(7, now_ms, 0).0, 4_000_000);
    }
}

#[test]
fn cluster_fork_waits_for_a_clock_that_an_import_has_just_overtaken() {
    let imported = (next_import_epoch(0, NOW_MS) + 3) << IMPORT_EPOCH_BITS;
    let (first, waited_ms) = fork(imported, NOW_MS, 0);
    assert!(first > imported);
    assert!(fork(imported, waited_ms, 0).0 > first);
    assert!(fork(imported, NOW_MS + 10_000, 0).0 > first, "once the clock is above the data");
}

#[test]
fn implausible_clock_does_not_move_an_import() {
    for now_ms in WRONG_MS {
        assert_eq!(next_import_epoch(7 << IMPORT_EPOCH_BITS, now_ms), 8);
    }
}

#[test]
fn migration_does_not_jump_again_while_its_source_keeps_writing() {
    let source = 100_000 << COUNT_BITS;
    let target = migrate(source, NOW_MS);
    assert_eq!(zxid_after_source(target, source + 1_000_000, NOW_MS + DAY_MS), target);
}

#[test]
fn zxids_fit_in_a_double_after_900_round_trips_that_start_at_the_last_plausible_time() {
    let now_ms = NOW_MS + 68 * YEAR_MS;
    let mut zxid = fork(0, now_ms, 0).0;
    assert!(zxid > EXACT_END / 2 - EXACT_END / 100);
    for _ in 0..900 {
        zxid = migrate(go_back(zxid, now_ms, 3), now_ms);
    }
    assert!(zxid < EXACT_END);
}

/// Returns readings of a clock that is correct, wrong by years, or absurd.
fn any_clock() -> impl Strategy<Value = i64> {
    prop_oneof![
        NOW_MS..NOW_MS + YEAR_MS,
        proptest::sample::select(&WRONG_MS),
        0..250 * YEAR_MS,
        i64::MIN..i64::MAX / 2,
    ]
}

/// Returns the zxid of a source that is new, about as far as the clock, far ahead of it, or beyond a double.
fn any_source() -> impl Strategy<Value = i64> {
    let by_clock = fork(0, NOW_MS, 0).0;
    prop_oneof![
        0..1_i64 << 36,
        by_clock - (1 << 43)..by_clock + (1 << 43),
        0..EXACT_END / 2,
        EXACT_END..1 << 62,
    ]
}

proptest! {
    #[test]
    fn jumps_increase_zxids_and_keep_them_within_a_double_whatever_the_clock_says(
        source in any_source(),
        jumps in proptest::collection::vec((0..4_u8, any_clock(), any::<u32>()), 1..100),
    ) {
        let mut zxid = source;
        for (kind, now_ms, random) in jumps {
            let next = match kind {
                0 => fork(zxid, now_ms, random).0,
                1 => next_import_epoch(zxid, now_ms) << IMPORT_EPOCH_BITS,
                2 => go_back(zxid, now_ms, i64::from(random % 100)),
                _ => migrate(zxid, now_ms),
            };
            prop_assert!(next > zxid);
            prop_assert!(next < EXACT_END || source >= EXACT_END);
            zxid = next + i64::from(random);
        }
    }

    #[test]
    fn migration_leaves_1000_elections_to_its_source(source in any_source(), now_ms in any_clock()) {
        prop_assert!(migrate(source, now_ms) >> COUNT_BITS > (source >> COUNT_BITS) + 1000);
    }

    /// The restores take less than a period in all. Each picks any earlier backup, and some follow immediately.
    #[test]
    fn restores_start_above_every_earlier_zxid_while_the_clock_advances(
        source in any_source(),
        mut now_ms in prop_oneof![NOW_MS..NOW_MS + DAY_MS, proptest::sample::select(&WRONG_MS)],
        restores in proptest::collection::vec(
            (
                prop_oneof![0..2_i64, 0..1000_i64, 0..DAY_MS],
                0..=WRITES_PER_MS,
                any::<proptest::sample::Index>(),
                any::<u32>(),
            ),
            1..20,
        ),
    ) {
        let mut zxid = migrate(source, now_ms);
        let mut backups = vec![zxid];
        for (running_ms, writes_per_ms, backup, random) in restores {
            now_ms += running_ms;
            zxid += running_ms * writes_per_ms;
            backups.push(zxid);
            let (first, waited_ms) = fork(*backup.get(&backups), now_ms, random);
            prop_assert!(first >= zxid, "the first write would get {:#x} after {zxid:#x}", first + 1);
            (zxid, now_ms) = (first, waited_ms);
        }
    }

    #[test]
    fn restores_share_no_zxid_if_the_clock_is_set_back_between_them(
        backup in any_source(),
        now_ms in any_clock().prop_map(|now_ms| now_ms.max(0) % (250 * YEAR_MS)),
        back_ms in 10_000..20 * DAY_MS,
        (first, second) in any::<(u32, u32)>(),
    ) {
        let distance = fork(backup, now_ms, first).0.abs_diff(fork(backup, now_ms - back_ms, second).0);
        prop_assert!(distance > 1_000_000);
    }
}

#[test]
fn cluster_fork_forgets_the_last_applied_batch_of_each_member() {
    let mut world = populated();
    assert!(world.machine.fork_cluster(OTHER, NOW_MS).is_ok());
    assert_eq!(world.machine.progress(1), LastApplied::default());
}

#[test]
fn cluster_fork_is_preserved_by_snapshot_and_restore() {
    let mut world = populated();
    let old = world.machine.digest();
    assert!(world.machine.fork_cluster(OTHER, NOW_MS).is_ok());
    assert_ne!(world.machine.digest(), old);
    let bytes = snapshot(&mut world.machine, 64).concat();
    let Ok(machine) = restore(&bytes, 7) else { unreachable!("it was just written") };
    assert_eq!(machine.digest(), world.machine.digest());
    assert_eq!(machine.cluster_id(), Some(OTHER.cluster_id));
    assert_eq!(machine.last_zxid(), world.machine.last_zxid());
}

#[test]
fn cluster_fork_fails_before_bootstrap_or_when_zxids_are_exhausted() {
    let mut machine = Machine::new(1);
    assert_eq!(machine.fork_cluster(OTHER, NOW_MS), Err(ForkError::NotBootstrapped));
    let mut world = populated();
    world.machine.zxid = i64::MAX;
    let digest = world.machine.digest();
    assert_eq!(world.machine.fork_cluster(OTHER, NOW_MS), Err(ForkError::ZxidsExhausted));
    assert_eq!(world.machine.digest(), digest, "a failed fork changes nothing");
}
