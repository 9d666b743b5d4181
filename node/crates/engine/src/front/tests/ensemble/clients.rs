//! Simulated clients for the randomized tests, which check that each request gets exactly one response, in order.

use std::collections::VecDeque;

use super::super::*;
use super::world::{NODES, Rng, World};

/// The limit on a client's outstanding requests, low enough to avoid backpressure.
const OUTSTANDING_MAX: usize = 12;
const LINKS_MAX: usize = 8;

/// A request that is waiting for its response. `acknowledged_zxid` is the newest write that any client had seen
/// acknowledged at the time of sending, and is used to detect stale reads.
pub struct SentRequest {
    xid: i32,
    op: i32,
    acknowledged_zxid: i64,
}

/// A client connection and its request history.
pub struct Link {
    pub at: usize,
    pub conn: u64,
    session: i64,
    password: [u8; 16],
    pub open: bool,
    pub closed: bool,
    pub waiting: VecDeque<SentRequest>,
    /// The paths to create, in request order, and whether each was acknowledged.
    pub writes: Vec<(String, bool)>,
    last_zxid: i64,
}

impl Link {
    /// Returns whether this is the open connection `conn` of node `at`. A restarted node reuses connection IDs.
    pub fn is(&self, at: usize, conn: u64) -> bool {
        !self.closed && (self.at, self.conn) == (at, conn)
    }
}

impl World {
    pub fn connect(&mut self, rng: &mut Rng) {
        self.connect_to(rng.below(NODES as u64) as usize, 0, [0; 16]);
    }

    fn connect_to(&mut self, at: usize, session: i64, password: [u8; 16]) {
        if self.links.iter().filter(|link| !link.closed).count() < LINKS_MAX {
            self.open_link(at, session, password);
        }
    }

    pub fn open_link(&mut self, at: usize, session: i64, password: [u8; 16]) {
        let conn = self.nodes[at].front.connect("::1", 1);
        self.links.push(Link {
            at,
            conn,
            session,
            password,
            open: false,
            closed: false,
            waiting: VecDeque::new(),
            writes: Vec::new(),
            last_zxid: 0,
        });
        self.feed(self.links.len() - 1, &connect_request(session, password, 40_000));
    }

    /// Moves a session to another node while its old connection is still open.
    pub fn move_session(&mut self, rng: &mut Rng) {
        let Some(link) = self.pick_open(rng) else { return };
        let Link { at, session, password, .. } = self.links[link];
        // Reconnect immediately, even though the new node may not have applied the session's creation yet.
        self.connect_to((at + 1) % NODES, session, password);
    }

    fn pick_open(&self, rng: &mut Rng) -> Option<usize> {
        let open = |link: &&usize| self.links[**link].open && !self.links[**link].closed;
        let all: Vec<usize> = (0..self.links.len()).collect();
        let open: Vec<usize> = all.iter().filter(open).copied().collect();
        let nth = rng.below(open.len().max(1) as u64) as usize;
        open.get(nth).copied()
    }

    pub fn send_random_requests(&mut self, rng: &mut Rng) {
        let Some(at) = self.pick_open(rng) else { return };
        let (mut bytes, mut xid) = (Vec::new(), self.links[at].writes.len() as i32 * 100);
        for _ in 0..=rng.below(3) {
            if self.links[at].waiting.len() >= OUTSTANDING_MAX {
                break;
            }
            xid += 1;
            let op = match rng.below(10) {
                0..=5 => {
                    let path = format!("/n{}", self.next_path);
                    self.next_path += 1;
                    bytes.extend(create(xid, &path, b""));
                    self.links[at].writes.push((path, false));
                    ops::CREATE
                }
                6 => {
                    bytes.extend(request(xid, ops::SYNC, &text("/")));
                    ops::SYNC
                }
                _ => {
                    bytes.extend(read(xid, ops::EXISTS, "/", false));
                    ops::EXISTS
                }
            };
            let acknowledged_zxid = self.acknowledged_zxid;
            self.links[at].waiting.push_back(SentRequest { xid, op, acknowledged_zxid });
        }
        self.feed(at, &bytes);
    }

    fn feed(&mut self, link: usize, bytes: &[u8]) {
        let Link { at, conn, .. } = self.links[link];
        let output = self.nodes[at].feed_raw(conn, bytes);
        self.check_responses(link, &output);
        self.perform_actions(at);
    }

    /// Delivers a node's output to its clients, and performs the socket operations that the node requested.
    pub fn deliver(&mut self, at: usize, written: BTreeMap<u64, Vec<u8>>) {
        for (conn, bytes) in written {
            if let Some(link) = self.links.iter().position(|link| link.is(at, conn)) {
                self.check_responses(link, &bytes);
            }
        }
        self.perform_actions(at);
    }

    fn check_responses(&mut self, at: usize, mut bytes: &[u8]) {
        let link = &mut self.links[at];
        if !link.open && !bytes.is_empty() {
            let (granted, rest) = bytes.split_at(41);
            let (timeout, session, password) = connect_response(granted);
            assert!(timeout > 0, "session expired unexpectedly");
            (link.session, link.password, link.open, bytes) = (session, password, true, rest);
        }
        for reply in replies(bytes) {
            let sent_request = link.waiting.pop_front();
            let Some(sent_request) = sent_request else {
                unreachable!("unexpected response {reply:?}")
            };
            assert_eq!(
                (reply.xid, reply.error),
                (sent_request.xid, OK),
                "missing, duplicate or reordered response"
            );
            assert!(reply.zxid >= link.last_zxid, "zxid went backward");
            link.last_zxid = reply.zxid;
            if sent_request.op == ops::SYNC || (sent_request.op == ops::EXISTS && link.at == 2) {
                assert!(reply.zxid >= sent_request.acknowledged_zxid, "stale read after a barrier");
            }
            if sent_request.op == ops::CREATE {
                let path = Reader::new(&reply.body).string().unwrap_or_default().to_owned();
                let write = link.writes.iter_mut().find(|write| !write.1);
                let Some(write) = write else { unreachable!("unexpected create of {path}") };
                assert_eq!(write.0, path);
                write.1 = true;
                self.acknowledged_zxid = self.acknowledged_zxid.max(reply.zxid);
            }
            self.responded += 1;
        }
    }

    pub fn perform_actions(&mut self, at: usize) {
        for (conn, action, reason) in self.nodes[at].front.take_actions() {
            assert_eq!(action, Action::Abort, "{reason}");
            self.aborted += 1;
            self.moved += usize::from(reason.contains("moved"));
            self.nodes[at].front.disconnect(conn);
            for link in self.links.iter_mut().filter(|link| link.is(at, conn)) {
                link.closed = true;
            }
        }
    }
}
