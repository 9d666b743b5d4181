//! Tests for the memory limits on watches, queued requests, identities and sockets. See also `fairness.rs`.

use super::super::SocketReport;
use super::super::limits::{REQUEST_SHARE, WATCH_SHARE};
use super::*;

const MEMORY_BYTES_MAX: usize = 80_000;
const THROTTLED: i32 = ErrorCode::THROTTLED_OP.0;

fn small() -> Node {
    Node::with(Config { frame_bytes_max: 5000, memory_bytes_max: MEMORY_BYTES_MAX, ..config() })
}

impl Node {
    /// Returns the bytes charged for [watches, responses, input, requests].
    pub(super) fn usage(&mut self) -> [usize; 4] {
        self.front.enforce_budget();
        let (front, usage) = (&self.front, self.front.budget.usage());
        [
            front.watches.bytes(),
            usage.responses,
            usage.partial + usage.blocked,
            front.admission().requests_bytes(),
        ]
    }

    pub(super) fn client_at(&mut self, address: &str) -> Client {
        let conn = self.front.connect(address, self.now_us);
        self.open_session(conn)
    }

    /// Sets up to `count` watches, and returns how many were accepted.
    fn watch(&mut self, client: Client, count: usize) -> usize {
        let frames = (0..count).map(|number| read(1, ops::EXISTS, &watched(client, number), true));
        frames.take_while(|frame| self.call(client, frame).error != THROTTLED).count()
    }

    /// Takes the pending socket actions, and disconnects the connections that they apply to.
    fn perform_actions(&mut self) -> Vec<(u64, Action)> {
        let actions = self.actions();
        for (conn, _) in &actions {
            self.front.disconnect(*conn);
        }
        actions
    }
}

fn watched(client: Client, number: usize) -> String {
    format!("/{}-{number:0100}", client.session)
}

fn set_watches(client: Client, numbers: core::ops::Range<usize>) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_i64(i64::MAX);
    body.put_i32(0);
    body.put_i32(numbers.len() as i32);
    numbers.for_each(|number| body.put_string(&watched(client, number)));
    body.put_i32(0);
    request(1, ops::SET_WATCHES, &body)
}

#[test]
fn watch_memory_limit_affects_only_the_offending_client() {
    let mut node = small();
    let [hog, other, returning] = [(); 3].map(|()| node.client());
    let count = node.watch(hog, 1000);
    assert!((100..200).contains(&count), "{count}");
    let mut recursive = text(&watched(hog, count));
    recursive.put_i32(1);
    assert_eq!(node.call(hog, &request(1, ops::ADD_WATCH, &recursive)).error, THROTTLED);
    let mut removed = text(&watched(hog, 0));
    removed.put_i32(2);
    assert_eq!(node.call(hog, &request(2, ops::REMOVE_WATCHES, &removed)).error, OK);
    assert_eq!(node.watch(hog, count), count, "it can replace and renew its watches");
    assert_eq!(node.watch(other, 5), 5);
    assert_eq!(node.call(returning, &set_watches(returning, 0..5)).error, OK);
    assert_eq!((node.actions(), node.front.metrics.throttled), (vec![], 2));
    for client in [hog, other, returning] {
        node.front.disconnect(client.conn);
    }
    assert_eq!(node.usage(), [0; 4]);
}

/// A client that was evicted for having too many watches reconnects and tries to restore them. It must be
/// disconnected again, and the other client must keep its watches.
#[test]
fn evicted_watcher_cannot_evict_others_by_reconnecting() {
    let mut node = small();
    let [hog, other, again] = [(); 3].map(|()| node.client());
    let count = node.watch(hog, 1000);
    assert_eq!(node.watch(other, 40), 40);
    assert_eq!(node.perform_actions(), [(hog.conn, Action::Abort)]);
    for from in (0..count).step_by(20) {
        node.feed(again.conn, &set_watches(again, from..from + 20));
    }
    assert_eq!(node.perform_actions(), [(again.conn, Action::Abort)]);
    assert_eq!(node.front.watches.watch_count(), 40);
}

#[test]
fn watch_memory_limit_cannot_be_bypassed_with_many_connections() {
    let mut node = small();
    let other = node.client_at("10.0.0.1");
    for _ in 0..100 {
        let hog = node.client();
        node.watch(hog, 3);
    }
    assert_eq!(node.watch(other, 40), 40);
    let closed = node.perform_actions();
    assert!(!closed.is_empty() && closed.iter().all(|(conn, _)| *conn != other.conn));
    assert!(node.usage()[0] <= MEMORY_BYTES_MAX / WATCH_SHARE);
}

#[test]
fn auth_identities_count_toward_the_memory_budget() {
    let mut node = small();
    let other = node.client();
    for number in 0..20 {
        let hog = node.client();
        node.feed(hog.conn, &auth("digest", format!("{number:03000}:x").as_bytes()));
    }
    assert!(node.perform_actions().len() >= 7);
    assert_eq!(node.call(other, &ping()).error, OK);
}

#[test]
fn closing_connection_can_be_evicted_to_free_memory() {
    let mut node = small();
    let client = node.client();
    node.call(client, &request(1, ops::CLOSE_SESSION, &[]));
    assert_eq!(node.actions(), [(client.conn, Action::Close)]);
    let (unsent_bytes, tls_bytes) = (MEMORY_BYTES_MAX / 2, MEMORY_BYTES_MAX / 2);
    let report = SocketReport { unsent_bytes, tls_bytes, ..SocketReport::default() };
    node.front.report_socket(client.conn, report, node.now_us);
    assert_eq!(node.perform_actions(), [(client.conn, Action::Abort)]);
    assert_eq!(node.front.admission().used_bytes(), 0);
}

#[test]
fn fragmented_input_produces_the_same_responses() {
    let mut node = small();
    let client = node.client();
    let stream = [ping(), get(1, &"/a".repeat(100)), get(2, "/")].concat();
    let expected = node.feed(client.conn, &stream);
    let capacity =
        |node: &Node| node.front.connections.get(client.conn).map(|c| c.input.capacity());
    for size in 1..stream.len() {
        let responses: Vec<_> =
            stream.chunks(size).flat_map(|part| node.feed(client.conn, part)).collect();
        assert_eq!((&responses, capacity(&node)), (&expected, Some(0)), "{size}");
    }
    node.feed(client.conn, &create(1, "/a", &[0; 4000])[..20]);
    assert_eq!(capacity(&node), Some(20), "a declared length allocates nothing");
}

#[test]
fn large_requests_wait_while_the_request_memory_limit_is_reached() {
    let mut node = small();
    let light = node.client();
    let clients = [(); 6].map(|()| node.client());
    for client in clients {
        let path = format!("/{}", client.conn);
        node.feed(client.conn, &create(1, &path, &[7; 4200]));
        node.feed(client.conn, &get(2, &path));
    }
    let [_, _, input, requests] = node.usage();
    assert!(requests <= MEMORY_BYTES_MAX / REQUEST_SHARE + 4600, "{requests}");
    assert!(input > 2 * 4200, "{input}");
    assert_eq!(node.feed(light.conn, &[ping(), delete(1, "/a")].concat()).len(), 1);
    assert!(
        node.actions()
            .iter()
            .all(|&(conn, action)| conn != light.conn && action == Action::StopReading)
    );
    let mut responded = 0;
    while let Some(payload) = node.front.take_entry(1) {
        responded += node.apply(&payload).values().map(|bytes| replies(bytes).len()).sum::<usize>();
    }
    assert_eq!((responded, node.usage()), (2 * clients.len() + 1, [0; 4]));
    assert!(node.actions().iter().all(|(_, action)| *action == Action::ResumeReading));
}
