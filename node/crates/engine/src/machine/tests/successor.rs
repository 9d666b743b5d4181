//! The successor of a cluster: the same tree, and nothing handed out or believed a second time.

use super::snapshots::{restore, snapshot};
use super::*;
use crate::machine::sessions::id_at;

const OTHER: ClusterIdentity =
    ClusterIdentity { cluster_id: [8; CLUSTER_ID_BYTES], secret: [6; SECRET_BYTES] };
/// In the first second of 2026.
const NOW_MS: i64 = 1_767_225_600_000;

fn furnished() -> World {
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
fn the_tree_stays_and_sessions_time_out() {
    let mut world = furnished();
    let password = world.machine.password(world.session);
    assert_eq!(world.machine.fork_cluster(OTHER, NOW_MS), Ok(()));
    assert_eq!(world.machine.cluster_id(), Some(OTHER.cluster_id));
    assert_ne!(world.machine.password(world.session), password, "its client is told that it ended");
    assert!(
        world.machine.session(world.session).is_some(),
        "and until then its locks are not free"
    );
    assert_eq!(world.machine.ephemeral_paths(world.session), ["/a/e-0000000000"]);
    assert_eq!(world.set("/a", b"later"), ErrorCode::OK);
}

#[test]
fn zxids_and_session_ids_go_on_above_all_that_may_be_lost() {
    let mut world = furnished();
    let (before, session) = (world.machine.last_zxid(), world.session);
    assert_eq!(world.machine.fork_cluster(OTHER, 0), Ok(()), "without a clock");
    assert_eq!(world.machine.last_zxid(), 1 << 32);
    assert!(world.machine.last_zxid() > before);
    assert!(world.open(2) > session + (1 << 32));
    assert_eq!(world.machine.fork_cluster(OTHER, 0), Ok(()));
    assert_eq!(world.machine.last_zxid(), 2 << 32, "each has an epoch of its own");
}

/// A backup knows nothing of the ensembles that were made of it before.
#[test]
fn the_same_state_has_another_successor_each_time() {
    let [(first_zxid, first_session), (zxid, session)] =
        [NOW_MS + 5_000, NOW_MS + 6_000].map(|at| {
            let mut world = furnished();
            world.machine.sessions.next_id = id_at(7 << 56, NOW_MS);
            assert_eq!(world.machine.fork_cluster(OTHER, at), Ok(()));
            (world.machine.last_zxid(), world.open(2))
        });
    assert_eq!((first_zxid, zxid), (5 << 32, 6 << 32));
    assert!(session > first_session + 1_000_000, "after as many sessions as a second can have");
}

#[test]
fn batches_of_the_old_members_are_forgotten() {
    let mut world = furnished();
    assert_eq!(world.machine.fork_cluster(OTHER, NOW_MS), Ok(()));
    assert_eq!(world.machine.progress(1), LastApplied::default());
}

#[test]
fn its_snapshot_restores() {
    let mut world = furnished();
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
fn what_has_not_begun_or_cannot_go_on_has_no_successor() {
    let mut machine = Machine::new(1);
    assert_eq!(machine.fork_cluster(OTHER, NOW_MS), Err(NoSuccessor::NotBegun));
    let mut world = furnished();
    world.machine.zxid = i64::MAX;
    let digest = world.machine.digest();
    assert_eq!(world.machine.fork_cluster(OTHER, NOW_MS), Err(NoSuccessor::LastEpoch));
    assert_eq!(world.machine.digest(), digest, "and nothing is changed");
}
