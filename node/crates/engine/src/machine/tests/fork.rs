//! Tests of turning an existing state into the initial state of a new cluster.

use super::snapshots::{restore, snapshot};
use super::*;
use crate::machine::sessions::id_at;

const OTHER: ClusterIdentity =
    ClusterIdentity { cluster_id: [8; CLUSTER_ID_BYTES], secret: [6; SECRET_BYTES] };
/// The current time in these tests: 2026-01-01T00:00:00Z.
const NOW_MS: i64 = 1_767_225_600_000;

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

#[test]
fn cluster_fork_keeps_sessions_but_changes_their_passwords() {
    let mut world = populated();
    let password = world.machine.password(world.session);
    assert_eq!(world.machine.fork_cluster(OTHER, NOW_MS), Ok(()));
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
    assert_eq!(world.machine.fork_cluster(OTHER, 0), Ok(()), "without a clock");
    let first = world.machine.last_zxid();
    assert!(first >> 32 > before >> 32);
    assert!(world.open(2) > session + (1 << 32));
    assert_eq!(world.machine.fork_cluster(OTHER, 0), Ok(()));
    assert!(world.machine.last_zxid() >> 32 > first >> 32, "each fork starts a new epoch");
}

#[test]
fn cluster_forks_of_a_state_that_is_ahead_of_the_clock_get_distinct_ids() {
    let [(first_zxid, first_session), (zxid, session)] = [0, 1].map(|byte| {
        let mut world = populated();
        world.machine.zxid = 1000 << 32;
        world.machine.sessions.next_id = id_at(7 << 56, NOW_MS + 1_000_000);
        let identity = ClusterIdentity { cluster_id: [byte; CLUSTER_ID_BYTES], ..OTHER };
        assert_eq!(world.machine.fork_cluster(identity, NOW_MS), Ok(()));
        (world.machine.last_zxid(), world.open(2))
    });
    assert!(first_zxid.min(zxid) > 1000 << 32);
    assert!(first_session.min(session) >= id_at(7 << 56, NOW_MS + 1_000_000) + (1 << 32));
    assert!(zxid.abs_diff(first_zxid) >= 1 << 32);
    assert!(session.abs_diff(first_session) >= 1 << 32);
}

/// Two clusters restored from the same backup must get different zxid epochs. The backup has no record of
/// earlier restores, so the epoch must come from the clock.
#[test]
fn cluster_forks_of_one_state_at_different_times_get_distinct_zxid_epochs() {
    let [(first_zxid, first_session), (zxid, session)] =
        [NOW_MS + 5_000, NOW_MS + 6_000].map(|at| {
            let mut world = populated();
            world.machine.sessions.next_id = id_at(7 << 56, NOW_MS);
            assert_eq!(world.machine.fork_cluster(OTHER, at), Ok(()));
            (world.machine.last_zxid(), world.open(2))
        });
    assert_eq!((first_zxid, zxid), (5 << 32, 6 << 32));
    assert!(session > first_session + 1_000_000, "one second reserves over a million IDs");
}

#[test]
fn cluster_fork_forgets_the_last_applied_batch_of_each_member() {
    let mut world = populated();
    assert_eq!(world.machine.fork_cluster(OTHER, NOW_MS), Ok(()));
    assert_eq!(world.machine.progress(1), LastApplied::default());
}

#[test]
fn cluster_fork_is_preserved_by_snapshot_and_restore() {
    let mut world = populated();
    let old = world.machine.digest();
    assert_eq!(world.machine.fork_cluster(OTHER, NOW_MS), Ok(()));
    assert_ne!(world.machine.digest(), old);
    let bytes = snapshot(&mut world.machine, 64).concat();
    let Ok(machine) = restore(&bytes, 7) else { unreachable!("it was just written") };
    assert_eq!(machine.digest(), world.machine.digest());
    assert_eq!(machine.cluster_id(), Some(OTHER.cluster_id));
    assert_eq!(machine.last_zxid(), 1 << 32);
}

#[test]
fn cluster_fork_fails_before_bootstrap_or_when_zxid_epochs_are_exhausted() {
    let mut machine = Machine::new(1);
    assert_eq!(machine.fork_cluster(OTHER, NOW_MS), Err(ForkError::NotBootstrapped));
    let mut world = populated();
    world.machine.zxid = i64::MAX;
    let digest = world.machine.digest();
    assert_eq!(world.machine.fork_cluster(OTHER, NOW_MS), Err(ForkError::LastEpoch));
    assert_eq!(world.machine.digest(), digest, "a failed fork changes nothing");
}
