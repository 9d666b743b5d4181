//! A clock that is put back, as clients see it.

use super::ordering::create_body;
use super::*;

const START_MS: i64 = 1_800_000_000_000;
const MINUTE_MS: i64 = 60_000;

/// Commits what was gathered, by this wall clock.
fn commit_at(node: &mut Node, wall_ms: i64) {
    while let Some(payload) = node.front.take_entry(wall_ms) {
        node.apply(&payload);
    }
}

/// A TTL znode made after the clock was put back by 59 minutes lives for twice its time at most, and time goes
/// on with every write.
#[test]
fn ttl_is_over_soon_after_a_clock_was_put_back() {
    let mut node = Node::new();
    let client = node.client();
    node.feed(client.conn, &create(1, "/ahead", b""));
    commit_at(&mut node, START_MS + 59 * MINUTE_MS);
    node.feed(client.conn, &request(2, ops::CREATE_TTL, &create_body("/ttl", 5, Some(3000))));
    commit_at(&mut node, START_MS);
    let mut lived_ms = 0;
    while node.front.machine().zxids("/ttl").is_some() && lived_ms < 60_000 {
        node.tick(10);
        lived_ms += 1000;
        node.front.collect(START_MS + lived_ms);
        commit_at(&mut node, START_MS + lived_ms);
    }
    assert!((3000..=7000).contains(&lived_ms), "{lived_ms}");
    let before_ms = node.front.machine().time_ms();
    node.tick(10);
    node.feed(client.conn, &create(3, "/later", b""));
    commit_at(&mut node, START_MS + lived_ms + 1000);
    assert_eq!(node.front.machine().time_ms() - before_ms, 500);
}
