//! Tests of restoring corrupt or sparse snapshot records.

use std::collections::BTreeSet;

use super::{ModelPair, dump, records, restored, walk_all};
use crate::jute::{Reader, Writer};
use crate::store::slots::{NIL, NODES_MAX, Slot, Slots};
use crate::store::{Corrupt, NodeId, Outline};

/// Restoring corrupt records must never panic. The restore usually fails, but a flipped bit that only changes a
/// stored value may go undetected. In that case the result must still be a valid tree.
#[test]
fn corrupt_snapshot_records_are_rejected_or_yield_a_valid_tree() {
    let mut pair = ModelPair::new(9);
    (0..25).for_each(|_| pair.change(6));
    let good = records(&walk_all(&mut pair.store));
    assert!(restored(&good).is_ok());
    let mut rejected = 0;
    for at in 0..good.len() {
        let mut incomplete = good.clone();
        incomplete.remove(at);
        let is_leaf = restored(&incomplete).is_ok();
        rejected += u32::from(!is_leaf);
        let mut duplicated = good.clone();
        duplicated.push(good[at].clone());
        assert!(restored(&duplicated).is_err());
        for cut in (0..good[at].len()).take(60).chain([good[at].len() - 1]) {
            let mut truncated = good.clone();
            truncated[at].truncate(cut);
            assert!(restored(&truncated).is_err());
        }
        for bit in 0..good[at].len().min(32) * 8 {
            let mut flipped = good.clone();
            flipped[at][bit / 8] ^= 1 << (bit % 8);
            match restored(&flipped) {
                Ok(store) => assert_eq!(dump(&store).len(), good.len()),
                Err(Corrupt) => rejected += 1,
            }
        }
    }
    assert!(rejected > 1000);
}

fn record(slot: u32, parent: u32, name: &str) -> Vec<u8> {
    record_after(slot, slot, parent, name)
}

fn record_after(previous: u32, slot: u32, parent: u32, name: &str) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_u32(slot);
    body.put_u32(parent);
    body.put_u32(slot.wrapping_sub(previous));
    body.put_u8(1); // The znode can have children, so its pzxid and its number of creates follow.
    body.extend_from_slice(&[0; 12]);
    body.put_u8(name.len() as u8);
    body.extend_from_slice(name.as_bytes());
    body.put_u16(0);
    let mut record = Vec::new();
    record.put_buf(Some(&body));
    record
}

#[test]
fn well_formed_snapshot_records_that_do_not_form_a_tree_are_rejected() {
    let root = || record(0, u32::MAX, "");
    assert!(restored(&[root(), record(5, 0, "a"), record(3, 5, "b")]).is_ok());
    let cycle = [root(), record(5, 3, "a"), record(3, 5, "b")];
    assert!(restored(&cycle).is_err());
    assert!(restored(&[root(), record(5, 5, "a")]).is_err());
    assert!(restored(&[root(), record(5, 4, "a")]).is_err());
    assert!(restored(&[root(), record(5, 0, "a"), record_after(5, 6, 0, "a")]).is_err());
    for (first, second, is_chain) in
        [(5, 5, true), (6, 6, true), (5, 6, false), (6, 5, false), (5, 0, false)]
    {
        let siblings = [root(), record_after(first, 5, 0, "a"), record_after(second, 6, 0, "b")];
        assert_eq!(restored(&siblings).is_ok(), is_chain);
    }
    assert!(restored(&[root(), record(5, 0, "a"), record(5, 0, "b")]).is_err());
    // The restore must fail if two znodes have the same previous sibling.
    let (second, third) = (record_after(5, 6, 0, "b"), record_after(5, 7, 0, "c"));
    assert!(restored(&[root(), record(5, 0, "a"), second, third]).is_err());
    // The restore must fail if a znode's previous sibling is the root, does not exist or has a different parent.
    assert!(restored(&[root(), record_after(0, 5, u32::MAX, "a")]).is_err());
    assert!(restored(&[root(), record_after(6, 5, u32::MAX, "a")]).is_err());
    let cousin = record_after(6, 7, 0, "c");
    assert!(restored(&[root(), record(5, 0, "a"), record(6, 5, "b"), cousin]).is_err());
    assert!(restored(&[root(), record(5, 0, "é")]).is_ok());
    assert!(restored(&[root(), record(5, 0, "é/b")]).is_err());
    assert!(restored(&[root(), record(5, 0, "a/b")]).is_err());
    assert!(restored(&[root(), record(5, 0, "")]).is_err());
    assert!(restored(&[record(5, 0, "a")]).is_err());
    assert!(restored(&[root(), root()]).is_err());
    assert!(restored(&[root(), record(u32::MAX, 0, "a")]).is_err());
    assert!(restored(&[root(), record(5, u32::MAX, "a")]).is_err());
    assert!(restored(&[]).is_err());
}

fn outline(records: &[Vec<u8>]) -> Result<(), Corrupt> {
    let mut outline = Outline::default();
    records.iter().try_for_each(|record| outline.add(&mut Reader::new(record)))?;
    records.iter().try_for_each(|record| outline.visit(&mut Reader::new(record)).map(drop))
}

#[test]
fn outline_accepts_the_same_links_as_a_restore() {
    let targets = [0, 1, 2, 3, NIL];
    let variants = |slot, name| -> Vec<_> {
        let with_parent =
            |parent| targets.map(|previous| record_after(previous, slot, parent, name));
        targets.into_iter().flat_map(with_parent).collect()
    };
    let mut accepted = 0;
    for a in variants(1, "a") {
        for b in variants(2, "b") {
            for c in variants(3, "c") {
                let records = [a.clone(), record(0, NIL, ""), b.clone(), c];
                let is_tree = restored(&records).is_ok();
                assert_eq!(outline(&records).is_ok(), is_tree, "{records:?}");
                accepted += u32::from(is_tree);
            }
        }
    }
    assert!(accepted >= 30, "three znodes form 30 ordered trees");
    for invalid in [record(0, NIL, ""), record(1, 0, "a/b"), record(NODES_MAX, 0, "a")] {
        assert!(outline(&[record(0, NIL, ""), invalid]).is_err());
    }
}

#[test]
fn unused_znode_slots_are_reused_after_restore() {
    let mut slots = Slots::new();
    let slot = Slot { block: 0, parent: NIL, next: NIL, prev: NIL, chain: NIL, tag: 0 };
    let live = [0, 1_023, 5_000, NODES_MAX - 1];
    for id in live {
        slots.put(id, slot);
    }
    let mut end = slots.end();
    while let Some(id) = slots.allocated_end(end).checked_sub(1) {
        if !slots.get(id).is_live() {
            slots.push_free(id);
        }
        end = id;
    }
    let mut seen = BTreeSet::from(live);
    for _ in 0..10_000 {
        let id = slots.add(slot);
        assert!(id.is_some_and(|id| id < NODES_MAX && seen.insert(id)), "{id:?}");
    }
    assert_eq!(slots.live() as usize, seen.len());
    slots.release(5_000);
    assert_eq!(slots.add(slot), Some(5_000));
}

#[test]
fn restoring_sparse_znode_ids_uses_little_memory() {
    let far = NODES_MAX - 1;
    let records = [record(0, u32::MAX, ""), record(far, 0, "a")];
    let Ok(store) = restored(&records) else { unreachable!() };
    assert_eq!(store.lookup("/a"), Some(NodeId(far)));
    assert!(store.memory_bytes() < 10 << 20);
}
