//! Tests for sessions across nodes: activity reports, session moves and expiry by the leader.

use super::*;

/// Two nodes that apply the same entries. The first is initially the leader.
pub struct Pair(pub [Node; 2]);

impl Pair {
    pub fn new() -> Self {
        let mut pair = Self([1, 2].map(Node::member));
        pair.0[1].front.set_leader(false, 0);
        pair.0.iter_mut().for_each(|node| node.front.require_leases(true, node.now_us));
        pair.tick(1, true);
        pair
    }

    /// Advances both nodes by `count` ticks. The follower's reports reach the leader only if `connected`.
    pub fn tick(&mut self, count: usize, connected: bool) {
        for _ in 0..count {
            self.0.iter_mut().for_each(|node| node.tick(1));
            let leader = usize::from(!self.0[0].front.proposals.is_leading());
            self.0[leader].renew();
            let (now_us, follower_us) = (self.0[leader].now_us, self.0[1 - leader].now_us);
            let touches = self.0[1 - leader].front.take_touches(follower_us);
            if connected {
                let grant =
                    self.0[leader].front.merge_touches(&touches, now_us).unwrap_or_default();
                assert_eq!(self.0[1 - leader].front.renew_leases(&grant, follower_us), Ok(true));
            }
        }
    }

    /// Commits all pending writes in one entry. Returns each node's output by connection.
    pub fn commit(&mut self) -> [BTreeMap<u64, Vec<u8>>; 2] {
        let nodes = self.0.iter_mut();
        let batches: Vec<_> = nodes.filter_map(|n| n.front.next_batch(usize::MAX)).collect();
        let batches: Vec<&[u8]> = batches.iter().map(|(_, batch)| &**batch).collect();
        let leader = usize::from(!self.0[0].front.proposals.is_leading());
        match self.0[leader].front.build_entry(1, &batches) {
            Some(entry) => self.0.each_mut().map(|node| node.apply(&entry)),
            None => Default::default(),
        }
    }

    pub fn client(&mut self, at: usize, session: i64, password: [u8; 16]) -> Client {
        self.client_with(at, session, password, 10_000)
    }

    pub fn client_with(
        &mut self,
        at: usize,
        session: i64,
        password: [u8; 16],
        timeout_ms: i32,
    ) -> Client {
        let conn = self.0[at].front.connect("::1", 1);
        self.0[at].feed_raw(conn, &connect_request(session, password, timeout_ms));
        let granted = self.commit()[at].remove(&conn).unwrap_or_default();
        let (_, session, password) = connect_response(&granted);
        Client { conn, session, password }
    }

    pub fn sessions(&self) -> Vec<i64> {
        self.0[0].front.machine().sessions().map(|(session, _)| session).collect()
    }
}

#[test]
fn session_on_follower_expires_without_activity_reports() {
    let mut pair = Pair::new();
    let client = pair.client(1, 0, [0; 16]);
    for _ in 0..8 {
        pair.tick(50, true);
        pair.0[1].feed(client.conn, &ping());
    }
    assert_eq!(pair.commit(), [BTreeMap::new(), BTreeMap::new()]);
    pair.tick(1, true);
    for _ in 0..5 {
        pair.tick(25, false);
        pair.0[1].feed(client.conn, &ping());
    }
    pair.commit();
    assert_eq!(pair.sessions(), []);
    assert_eq!(pair.0[1].actions(), [(client.conn, Action::Abort)]);
}

#[test]
fn activity_reports_include_the_time_since_the_last_request() {
    let mut pair = Pair::new();
    let client = pair.client(1, 0, [0; 16]);
    let [_, follower] = &mut pair.0;
    follower.tick(1);
    follower.feed(client.conn, &ping());
    follower.tick(40);
    let touches = follower.front.take_touches(follower.now_us);
    assert_eq!(touches.len(), 8 + 16);
    assert_eq!(touches[16..20], 4000_u32.to_be_bytes());
    assert_eq!(
        follower.front.take_touches(follower.now_us).len(),
        8,
        "no activity since the last report"
    );
    let [leader, _] = &mut pair.0;
    leader.tick(60);
    assert!(leader.front.merge_touches(&touches, leader.now_us).is_ok());
    let left_ms = leader.front.sessions()[0].2;
    assert_eq!(left_ms, 6000);
    assert!(leader.front.merge_touches(&touches[1..], 1).is_err());
}

#[test]
fn new_leader_restarts_every_session_timeout() {
    let mut pair = Pair::new();
    let clients = [pair.client(0, 0, [0; 16]), pair.client(1, 0, [0; 16])];
    pair.tick(90, true);
    pair.0[0].front.set_leader(false, pair.0[0].now_us);
    pair.0[1].front.set_leader(true, pair.0[1].now_us);
    pair.tick(99, true);
    assert_eq!(pair.commit(), [BTreeMap::new(), BTreeMap::new()]);
    assert_eq!(pair.sessions().len(), 2);
    pair.client(0, clients[0].session, clients[0].password);
    pair.tick(5, true);
    pair.commit();
    assert_eq!(pair.sessions(), [clients[0].session], "the idle session expired");
    assert_eq!(pair.0[1].actions(), [(clients[1].conn, Action::Close)]);
    assert_eq!(pair.0[0].actions(), [(clients[0].conn, Action::Abort)], "it reconnected");
}

#[test]
fn session_moves_to_another_node_and_keeps_its_ephemeral_znodes() {
    let mut pair = Pair::new();
    let before = pair.client(0, 0, [0; 16]);
    let ephemeral = create_with(1, "/e", b"", 1, (31, "world", "anyone"));
    pair.0[0].feed(before.conn, &ephemeral);
    pair.commit();
    let after = pair.client(1, before.session, before.password);
    assert_eq!((after.session, after.password), (before.session, before.password));
    assert_eq!(pair.0[0].actions(), [(before.conn, Action::Abort)]);
    for _ in 0..5 {
        pair.tick(50, true);
        pair.0[1].feed(after.conn, &ping());
    }
    pair.commit();
    assert_eq!(pair.sessions(), [before.session]);
    pair.0[1].feed(after.conn, &delete(2, "/e"));
    assert_eq!(statuses(&replies(&pair.commit()[1][&after.conn])), [(2, OK)]);
}

#[test]
fn lagging_node_catches_up_before_validating_an_unknown_session() {
    let [mut leader, mut follower] = [1, 2].map(Node::member);
    let first = leader.front.connect("::1", 1);
    leader.feed_raw(first, &connect_request(0, [0; 16], 10_000));
    let opening = leader.front.take_entry(1).unwrap_or_default();
    let (_, session, password) = connect_response(&leader.apply(&opening)[&first]);
    let client = Client { conn: follower.front.connect("::1", 1), session, password };
    let again = connect_request(session, password, 10_000);
    assert_eq!(follower.feed_raw(client.conn, &again), []);
    follower.apply(&opening);
    let granted = follower.commit_raw().remove(&client.conn).unwrap_or_default();
    assert_eq!(connect_response(&granted), (10_000, session, password));
    follower.call(client, &request(1, ops::CLOSE_SESSION, &[]));
    let late = follower.front.connect("::1", 1);
    assert_eq!(follower.feed_raw(late, &again), []);
    let rejected = follower.commit_raw().remove(&late).unwrap_or_default();
    assert_eq!(connect_response(&rejected), (0, 0, [0; 16]));
    assert_eq!(follower.actions(), [(client.conn, Action::Close), (late, Action::Close)]);
}

#[test]
fn session_is_kept_alive_until_its_reconnect_to_a_follower_is_committed() {
    let mut pair = Pair::new();
    let before = pair.client(0, 0, [0; 16]);
    pair.0[0].front.disconnect(before.conn);
    pair.tick(95, true);
    let conn = pair.0[1].front.connect("::1", 1);
    pair.0[1].feed_raw(conn, &connect_request(before.session, before.password, 10_000));
    pair.tick(50, true);
    let granted = pair.commit()[1].remove(&conn).unwrap_or_default();
    assert_eq!(connect_response(&granted).1, before.session);
}

#[test]
fn mass_expiry_does_not_affect_active_sessions() {
    let mut pair = Pair::new();
    let conns: Vec<u64> = (0..300).map(|_| pair.0[1].front.connect("::1", 1)).collect();
    for conn in &conns {
        pair.0[1].feed_raw(*conn, &connect_request(0, [0; 16], 10_000));
    }
    pair.commit();
    let alive = pair.client(1, 0, [0; 16]);
    for _ in 0..103 {
        pair.tick(1, true);
        pair.0[1].feed(alive.conn, &ping());
    }
    pair.commit();
    assert_eq!(pair.sessions(), [alive.session]);
    assert_eq!(pair.0[1].actions().len(), 300);
}
