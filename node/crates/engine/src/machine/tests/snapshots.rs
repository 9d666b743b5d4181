//! Tests of writing and restoring snapshots, including corrupt ones.

use super::*;
use crate::machine::{SnapshotVerifier, replace_snapshot_secret};

pub fn snapshot(machine: &mut Machine, bytes_max: usize) -> Vec<Vec<u8>> {
    let mut chunks = Vec::new();
    machine.snapshot_begin();
    loop {
        let mut chunk = Vec::new();
        machine.snapshot_next(bytes_max, &mut chunk);
        if chunk.is_empty() {
            return chunks;
        }
        chunks.push(chunk);
    }
}

/// Restores a snapshot, and checks that the verifier comes to the same conclusion.
pub fn restore(bytes: &[u8], chunk_bytes: usize) -> Result<Machine, Corrupt> {
    let restored = load(bytes, chunk_bytes);
    let totals = restored
        .as_ref()
        .map(|machine| (machine.applied_index(), machine.last_zxid(), machine.node_count()));
    assert_eq!(verify(bytes, chunk_bytes).ok(), totals.ok());
    restored
}

fn verify(bytes: &[u8], chunk_bytes: usize) -> Result<(u64, i64, u64), Corrupt> {
    let mut verifier = SnapshotVerifier::new(1);
    bytes.chunks(chunk_bytes).try_for_each(|chunk| verifier.scan(chunk))?;
    bytes.chunks(chunk_bytes).try_for_each(|chunk| verifier.check(chunk))?;
    verifier.finish()
}

fn load(bytes: &[u8], chunk_bytes: usize) -> Result<Machine, Corrupt> {
    let mut machine = Machine::new(1);
    machine.restore_begin();
    for chunk in bytes.chunks(chunk_bytes) {
        machine.restore_chunk(chunk)?;
    }
    machine.restore_end()?;
    Ok(machine)
}

/// Returns a test fixture with every kind of znode, an ACL, a quota and an applied batch.
fn populated() -> World {
    let mut world = World::new();
    assert_eq!(world.machine.admit(BatchId { member: 1, ..batch(1) }), Verdict::Apply);
    world.auth.push(id("digest", "u:h"));
    let private = [(31, "auth", "")];
    assert_eq!(world.send(ops::CREATE, &create("/private", b"secret", &private, 0)), ErrorCode::OK);
    assert_eq!(world.send(ops::SET_DATA, &set_data("/private", None, -1)), ErrorCode::OK);
    assert_eq!(world.send(ops::CREATE_TTL, &create_ttl("/ttl", 5, 10)), ErrorCode::OK);
    assert_eq!(world.send(ops::CREATE_CONTAINER, &create("/c", b"", ANYONE, 4)), ErrorCode::OK);
    for path in ["/zookeeper/quota/c", "/zookeeper/quota/c/zookeeper_limits"] {
        assert_eq!(world.create(path), ErrorCode::OK);
    }
    assert_eq!(world.create("/zookeeper/quota/c/zookeeper_stats"), ErrorCode::OK);
    assert_eq!(world.create_as("/c/e-", 3), "/c/e-0000000000");
    for number in 0..50 {
        assert_eq!(world.create(&format!("/c/n{number}")), ErrorCode::OK);
    }
    world
}

#[test]
fn snapshot_restore_reproduces_the_state_for_any_chunk_size() {
    let mut world = populated();
    let bytes = snapshot(&mut world.machine, 100).concat();
    for chunk_bytes in [1, 7, 1 << 20] {
        let Ok(mut machine) = restore(&bytes, chunk_bytes) else {
            unreachable!("cut {chunk_bytes}")
        };
        assert_eq!(machine.last_zxid(), world.machine.last_zxid());
        assert_eq!(machine.applied_index(), world.machine.applied_index());
        assert_eq!(machine.password(world.session), world.machine.password(world.session));
        assert!(machine.sessions().eq(world.machine.sessions()));
        assert_eq!(machine.ephemeral_paths(world.session), ["/c/e-0000000000"]);
        assert_eq!((machine.tree.ttls.len(), machine.tree.containers.len()), (1, 1));
        assert_eq!(machine.tree.acls.count(), world.machine.tree.acls.count());
        let again: Vec<u8> = snapshot(&mut machine, 1 << 20).concat();
        assert_eq!(unframed(&again), unframed(&bytes));
        world.machine = machine;
        assert_eq!(
            world.data("/zookeeper/quota/c/zookeeper_stats").as_deref(),
            Some(&b"count=52,bytes=0"[..])
        );
    }
}

/// Strips the frame headers from a snapshot. Returns two concatenated payloads: everything except the znodes, and
/// the znodes.
fn unframed(bytes: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let (mut reader, mut rest, mut znodes) = (Reader::new(bytes), Vec::new(), Vec::new());
    while let (Ok(tag), Ok(length)) = (reader.u8(), reader.u32()) {
        let payload = reader.take(length as usize).unwrap_or_default();
        if tag == 4 { znodes.extend_from_slice(payload) } else { rest.extend_from_slice(payload) }
    }
    (rest, znodes)
}

#[test]
fn snapshot_excludes_changes_made_after_it_began() {
    let mut world = populated();
    let before = snapshot(&mut world.machine, 1 << 20).concat();
    let (index, zxid) = world.machine.snapshot_begin();
    assert_eq!((index, zxid), (world.machine.applied_index(), world.machine.last_zxid()));
    let mut bytes = Vec::new();
    for number in 0..50 {
        assert_eq!(world.delete(&format!("/c/n{number}")), ErrorCode::OK);
        assert_eq!(world.create(&format!("/new{number}")), ErrorCode::OK);
        assert_eq!(world.set("/ttl", b"changed"), ErrorCode::OK);
        world.machine.snapshot_next(64, &mut bytes);
    }
    assert_eq!(world.send(ops::CLOSE_SESSION, b""), ErrorCode::OK);
    loop {
        let length = bytes.len();
        world.machine.snapshot_next(64, &mut bytes);
        if bytes.len() == length {
            break;
        }
    }
    assert!(restore(&bytes, 1000).is_ok());
    let sorted = |bytes: &[u8]| {
        let (rest, znodes) = unframed(bytes);
        (rest, records(&znodes))
    };
    assert_eq!(sorted(&bytes), sorted(&before));
}

fn records(znodes: &[u8]) -> Vec<Vec<u8>> {
    let (mut reader, mut out) = (Reader::new(znodes), Vec::new());
    while let Ok(length) = reader.u32() {
        out.push(reader.take(length as usize).unwrap_or_default().to_vec());
    }
    out.sort();
    out
}

#[test]
fn corrupt_snapshot_is_rejected_with_a_specific_reason() {
    let mut world = populated();
    let bytes = snapshot(&mut world.machine, 256).concat();
    let reason = |bytes: &[u8]| restore(bytes, 512).err().map(|error| error.reason);
    assert_eq!(reason(&bytes), None);
    assert_eq!(reason(b""), Some("truncated: the trailer is missing"));
    for length in [1, bytes.len() / 3, bytes.len() / 2, bytes.len() - 1] {
        assert_eq!(reason(&bytes[..length]), Some("truncated: the trailer is missing"), "{length}");
    }
    assert_eq!(
        reason(&[&bytes[..], &b"x"[..]].concat()),
        Some("unexpected data after the trailer")
    );
    assert_eq!(
        reason(&[&bytes[..], &bytes[..]].concat()),
        Some("unexpected frame after the trailer")
    );
    assert_eq!(reason(b"\x0a\0\0\0\0"), Some("invalid frame header"));
    assert_eq!(reason(b"\x01\0\0\0\x02\0\x63"), Some("unsupported snapshot version"));
    let mut without_session = Vec::new();
    let mut reader = Reader::new(&bytes);
    while let (Ok(tag), Ok(length)) = (reader.u8(), reader.u32()) {
        let payload = reader.take(length as usize).unwrap_or_default();
        if tag != 3 {
            without_session.put_u8(tag);
            without_session.put_u32(length);
            without_session.extend_from_slice(payload);
        }
    }
    assert_eq!(
        reason(&without_session),
        Some("the number of ACLs, sessions or members does not match the trailer")
    );
    // Flip a bit in a znode's data. The snapshot is still well formed, so only the digest check can detect the
    // change.
    let mut changed = bytes.clone();
    let data_at = changed.windows(5).position(|window| window == b"/c=52" || window == b"bytes");
    changed[data_at.unwrap_or_default()] ^= 1;
    assert_eq!(reason(&changed), Some("state digest mismatch"));
}

#[test]
fn verifier_and_restore_agree_on_every_flipped_bit() {
    let mut bytes = snapshot(&mut populated().machine, 256).concat();
    let mut rejected = 0;
    for bit in 0..bytes.len() * 8 {
        bytes[bit / 8] ^= 1 << (bit % 8);
        rejected += usize::from(restore(&bytes, 512).is_err());
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    assert!(
        rejected > bytes.len() * 7,
        "only a few fields, such as the secret, may have any value"
    );
}

/// The digest cannot detect this, because it was already wrong on the member.
#[test]
fn snapshot_with_an_orphaned_ephemeral_znode_is_rejected() {
    let mut world = populated();
    world.machine.sessions = crate::machine::sessions::Sessions::default();
    let bytes = snapshot(&mut world.machine, 256).concat();
    let reason = restore(&bytes, 512).err().map(|error| error.reason);
    assert_eq!(reason, Some("an ephemeral znode is owned by an unknown session"));
}

#[test]
fn replacing_the_secret_changes_only_the_passwords() {
    let mut world = populated();
    let bytes = snapshot(&mut world.machine, 256).concat();
    let Ok(replaced) = replace_snapshot_secret(&bytes, [0xAB; 32]) else { unreachable!() };
    let Ok(machine) = restore(&replaced, 512) else { unreachable!() };
    assert_eq!(machine.digest(), world.machine.digest());
    assert_ne!(machine.password(world.session), world.machine.password(world.session));
    assert!(replace_snapshot_secret(&bytes[..60], [0xAB; 32]).is_err());
}

#[test]
fn state_digest_covers_applied_batches_sessions_and_acls() {
    let mut world = populated();
    let mut seen = std::collections::BTreeSet::from([world.machine.digest()]);
    assert_eq!(world.machine.admit(batch(1)), Verdict::Apply);
    assert!(seen.insert(world.machine.digest()));
    assert_eq!(world.machine.admit(batch(1)), Verdict::Repeated);
    assert!(!seen.insert(world.machine.digest()));
    let tree = world.machine.tree.digest;
    assert_eq!(world.send(ops::ATTACH_SESSION, &9_000_i32.to_be_bytes()), ErrorCode::OK);
    assert!(seen.insert(world.machine.digest()));
    assert_eq!(world.machine.tree.digest, tree);
    let list = [(1, "world", "anyone")];
    assert_eq!(world.send(ops::SET_ACL, &set_acl("/c", &list, -1)), ErrorCode::OK);
    assert_ne!(world.machine.tree.digest, tree);
    let digest = world.machine.digest();
    let bytes = snapshot(&mut world.machine, 1 << 20).concat();
    let Ok(machine) = restore(&bytes, 999) else { unreachable!() };
    assert_eq!((machine.digest(), machine.progress(2)), (digest, world.machine.progress(2)));
}

fn batch(sequence: u64) -> BatchId {
    BatchId { member: 2, run: 1, origin: 9, sequence }
}

#[test]
fn log_entries_are_rejected_after_a_failed_snapshot_restore() {
    let mut machine = Machine::new(1);
    machine.restore_begin();
    assert_eq!(machine.begin(1, None), Err(ApplyError::Restoring));
    assert!(machine.restore_chunk(b"\x09\0\0\0\0").is_err());
    assert!(machine.restore_chunk(b"").is_err(), "the error persists");
    assert!(machine.restore_end().is_err());
    assert_eq!(machine.begin(1, None), Err(ApplyError::Restoring));
}

#[test]
fn incremental_snapshot_verification_gives_the_same_state_as_a_single_pass() {
    let mut world = populated();
    let bytes = snapshot(&mut world.machine, 1 << 20).concat();
    let Ok(whole) = restore(&bytes, 999) else { unreachable!() };
    for znodes in [1, 2, 7] {
        let mut machine = Machine::new(1);
        machine.restore_begin();
        assert_eq!(machine.restore_chunk(&bytes), Ok(()));
        let mut slices = 0;
        while machine.restore_step(znodes) == Ok(true) {
            slices += 1;
            assert_eq!(machine.begin(1, None), Err(ApplyError::Restoring));
        }
        assert!(slices as u64 >= whole.tree.store.node_count() / u64::from(znodes));
        assert_eq!(
            machine.begin(1, None),
            Err(ApplyError::Restoring),
            "restore_end is still required"
        );
        assert_eq!(machine.restore_end(), Ok(()));
        assert_eq!(machine.digest(), whole.digest());
        assert_eq!(machine.tree.store.data_bytes(), whole.tree.store.data_bytes());
        assert_eq!(snapshot(&mut machine, 1 << 20).concat(), bytes);
    }
}

#[test]
fn restore_keeps_failing_after_a_snapshot_digest_mismatch() {
    let mut world = populated();
    let bytes = snapshot(&mut world.machine, 1 << 20).concat();
    let mut machine = Machine::new(1);
    machine.restore_begin();
    // The last byte of the snapshot belongs to the state digest, so flipping it causes a digest mismatch.
    let (last, before) = bytes.split_last().unwrap_or((&0, &[]));
    assert_eq!(machine.restore_chunk(before), Ok(()));
    assert_eq!(machine.restore_chunk(&[last ^ 1]), Ok(()));
    while machine.restore_step(1) == Ok(true) {}
    assert!(machine.restore_step(1).is_err());
    assert!(machine.restore_end().is_err());
    assert_eq!(machine.begin(1, None), Err(ApplyError::Restoring));
}

#[test]
fn new_snapshot_succeeds_after_the_previous_one_is_aborted() {
    let mut world = populated();
    world.machine.snapshot_begin();
    world.machine.snapshot_next(64, &mut Vec::new());
    world.machine.snapshot_abort();
    let mut out = Vec::new();
    world.machine.snapshot_next(64, &mut out);
    assert!(out.is_empty());
    let bytes = snapshot(&mut world.machine, 64).concat();
    assert!(restore(&bytes, 64).is_ok());
}

/// The tree is 3,000 levels deep, so a recursive traversal would overflow the thread's stack.
#[test]
fn snapshot_of_a_deep_tree_does_not_overflow_the_stack() {
    let check = || {
        let mut world = World::new();
        for depth in 1..=3_000 {
            assert_eq!(world.create(&"/d".repeat(depth)), ErrorCode::OK);
        }
        let bytes = snapshot(&mut world.machine, 4096).concat();
        let Ok(restored) = restore(&bytes, 4096) else { return false };
        world.machine = restored;
        world.stat(&"/d".repeat(3_000)).is_some()
    };
    let thread = std::thread::Builder::new().stack_size(128 << 10).spawn(check);
    assert!(thread.is_ok_and(|thread| matches!(thread.join(), Ok(true))));
}
