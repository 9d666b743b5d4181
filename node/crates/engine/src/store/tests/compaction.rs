//! Tests that compaction frees memory in bounded steps without changing the store's content.

use super::{Meta, NodeId, ROOT, Random, Store, dump, records, restored, walk_all};

const COUNT: usize = 60_000;

fn fill(store: &mut Store, prefix: &str, count: usize) -> Vec<NodeId> {
    let insert = |n: usize| {
        let data = vec![n as u8; 100 + n % 7 * 90];
        store.insert(ROOT, &format!("{prefix}{n}"), Some(&data), &Meta::default()).ok()
    };
    (0..count).filter_map(insert).collect()
}

/// Builds a fragmented store by inserting `COUNT` znodes and deleting some of them in random order. The nth znode
/// is kept if `keep(n)` is true.
fn thinned(keep: fn(usize) -> bool) -> Store {
    let (mut store, mut random) = (Store::new(1), Random(1));
    let mut ids: Vec<_> = fill(&mut store, "n", COUNT).into_iter().enumerate().collect();
    assert!(!store.compact(1), "a store that only grew needs no compaction");
    while !ids.is_empty() {
        let (position, id) = ids.swap_remove(random.below(ids.len()));
        if !keep(position) {
            store.remove(id);
        }
    }
    store
}

#[test]
fn incremental_compaction_reclaims_memory() {
    let patterns: [fn(usize) -> bool; 3] =
        [|n| n % 20 == 0, |n| n >= COUNT - COUNT / 20, |n| n % 3 != 0];
    for keep in patterns {
        let mut store = thinned(keep);
        let snapshot = walk_all(&mut store);
        let fresh = restored(&records(&snapshot)).map_or(0, |store| store.memory_bytes());
        let target = fresh + 700_000; // the arena keeps half a MiB of spare pages
        let mut held = store.memory_bytes();
        assert!(held > target);
        while store.compact(200) {
            let now = store.memory_bytes();
            assert!(now <= held && held - now < 400_000, "{held} to {now}");
            held = now;
        }
        assert!(store.memory_bytes() <= target, "{held} against {fresh}");
        assert!(walk_all(&mut store) == snapshot);
        dump(&store);
    }
}

#[test]
fn compaction_does_not_affect_concurrent_writes_or_a_snapshot_in_progress() {
    let keep = |n| n % 10 == 0 && n / 3000 % 2 == 0;
    let (mut compacted, mut plain) = (thinned(keep), thinned(keep));
    let (before, mut snapshot, mut round) = (dump(&plain), Vec::new(), 0);
    compacted.walk_begin();
    while compacted.compact(500) {
        round += 1;
        compacted.walk_next(&mut snapshot, 100);
        for store in [&mut compacted, &mut plain] {
            fill(store, &format!("r{round}-"), 2);
            match store.lookup(&format!("/n{}", round * 7910 % COUNT)) {
                Some(id) if round % 2 == 0 => store.remove(id),
                Some(id) => assert_eq!(store.set_data(id, None, &Meta::default()), Ok(())),
                None => {}
            }
        }
    }
    assert!(round > 100);
    for store in [&mut compacted, &mut plain] {
        fill(store, "again", COUNT);
    }
    assert_eq!(compacted.slots.end(), plain.slots.end(), "freed chunks are reused");
    assert!(dump(&compacted) == dump(&plain), "the trees differ");
    while compacted.walk_next(&mut snapshot, 1000) {}
    assert!(restored(&records(&snapshot)).is_ok_and(|store| dump(&store) == before));
}
