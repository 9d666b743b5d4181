//! Checks response ordering with pipelined sessions on a real multi-threaded server.
//!
//! Each session writes and reads back its own znode, and also writes and watches shared znodes. To show that the
//! checks are effective, the workload is also run with each bug from `bugs.rs` injected, and must then fail.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::node::{Node, settings};
use super::wire::{CREATE, Client, EVENT_XID, GET_DATA, Reply, SET_DATA, request};
use crate::shared_engine::bugs::Bug;

const IO_THREADS: usize = 3;
const CLIENT_THREADS: usize = 4;
const SESSIONS_PER_THREAD: usize = 10;
const SHARED: [&str; 3] = ["/shared-0", "/shared-1", "/shared-2"];
/// The number of request rounds that each session sends when no bug is injected. With an injected bug, the
/// limit is `ROUNDS_MAX` instead.
const ROUNDS: usize = 150;
const ROUNDS_MAX: usize = 20_000;
const BUG_DEADLINE: Duration = Duration::from_mins(1);

/// A client session and the state needed to check its responses.
struct Session {
    client: Client,
    own: String,
    /// Outstanding requests, in order.
    outstanding: VecDeque<Outstanding>,
    xid: i32,
    value: u64,
    zxid: i64,
    /// For each shared znode with a pending watch, the mzxid from the most recent read.
    watched: HashMap<&'static str, i64>,
}

struct Outstanding {
    xid: i32,
    op: i32,
    /// The path of the shared znode that this request accesses, or `None` if it accesses the session's own
    /// znode.
    shared: Option<&'static str>,
    /// The value that a read of the session's own znode must return.
    value: u64,
}

impl Session {
    fn begin(address: SocketAddr, number: usize) -> Result<Self, String> {
        let mut client = Client::connect(address).map_err(|error| error.to_string())?;
        let own = format!("/own-{number}");
        for path in [&own].into_iter().map(String::as_str).chain(SHARED) {
            client
                .send(&request(0, CREATE, path, b"", false))
                .map_err(|error| error.to_string())?;
            client.read().map_err(|error| error.to_string())?;
        }
        let (outstanding, watched) = (VecDeque::new(), HashMap::new());
        Ok(Self { client, own, outstanding, xid: 0, value: 0, zxid: 0, watched })
    }

    /// Pipelines one round of writes and reads.
    fn send(&mut self, round: usize) -> Result<(), String> {
        let shared = SHARED[round % SHARED.len()];
        self.value += 1;
        let data = self.value.to_be_bytes();
        let mut frames = Vec::new();
        for (op, shared) in [
            (SET_DATA, None),
            (GET_DATA, None),
            (GET_DATA, Some(shared)),
            (SET_DATA, round.is_multiple_of(8).then_some(shared)),
            (GET_DATA, None),
            (GET_DATA, Some(shared)),
        ] {
            self.xid += 1;
            let path = shared.unwrap_or(&self.own);
            frames.extend(request(self.xid, op, path, &data, shared.is_some()));
            self.outstanding.push_back(Outstanding {
                xid: self.xid,
                op,
                shared,
                value: self.value,
            });
        }
        self.client.send(&frames).map_err(|error| error.to_string())
    }

    /// Reads responses until at most `left` are outstanding.
    fn read(&mut self, left: usize) -> Result<(), String> {
        while self.outstanding.len() > left {
            let reply = self.client.read().map_err(|error| error.to_string())?;
            self.check(&reply)?;
        }
        Ok(())
    }

    fn check(&mut self, reply: &Reply) -> Result<(), String> {
        if reply.xid == EVENT_XID {
            self.watched.retain(|path, _| path.as_bytes() != reply.path());
            return Ok(());
        }
        let Some(outstanding) = self.outstanding.pop_front() else {
            return Err("response without a request".into());
        };
        if (reply.xid, reply.error) != (outstanding.xid, 0) {
            return Err(format!(
                "got response {} with error {}, expected xid {}",
                reply.xid, reply.error, outstanding.xid
            ));
        }
        if reply.zxid < self.zxid {
            return Err(format!("zxid {} after {}", reply.zxid, self.zxid));
        }
        self.zxid = reply.zxid;
        if outstanding.op != GET_DATA {
            return Ok(());
        }
        let (data, mzxid) = reply.data();
        match outstanding.shared {
            None if data != outstanding.value.to_be_bytes() => {
                Err(format!("read {data:?} after {} was written", outstanding.value))
            }
            None => Ok(()),
            Some(path) => match self.watched.insert(path, mzxid) {
                Some(before) if before != mzxid => {
                    Err(format!("read a change of {path} before its watch event"))
                }
                _ => Ok(()),
            },
        }
    }
}

/// Runs the client sessions of one test thread, and returns the first ordering violation as an error.
fn run_sessions(
    address: SocketAddr,
    first: usize,
    rounds: usize,
    is_over: &AtomicBool,
) -> Result<(), String> {
    let numbers = first..first + SESSIONS_PER_THREAD;
    let sessions = numbers.map(|number| Session::begin(address, number));
    let mut sessions = sessions.collect::<Result<Vec<_>, _>>()?;
    for round in 0..rounds {
        for session in &mut sessions {
            session.send(round)?;
        }
        for session in &mut sessions {
            // Leave the responses to the latest requests unread, so that those requests overlap with the next round.
            session.read(6)?;
        }
        if is_over.load(Ordering::Relaxed) {
            return Ok(());
        }
    }
    sessions.iter_mut().try_for_each(|session| session.read(0))
}

/// Runs the workload and returns the first ordering violation.
fn run(bug: Option<Bug>, rounds: usize) -> Result<(), String> {
    let node = Node::start(IO_THREADS, bug, settings());
    let address = node.address;
    let found = Mutex::new(Ok(()));
    let is_over = AtomicBool::new(false);
    let deadline = Instant::now() + BUG_DEADLINE;
    let run_sessions = |thread: usize| {
        let seen = run_sessions(address, thread * SESSIONS_PER_THREAD, rounds, &is_over);
        if seen.is_err() && !is_over.swap(true, Ordering::Relaxed) {
            *found.lock().unwrap_or_else(PoisonError::into_inner) = seen;
        }
    };
    thread::scope(|scope| {
        let run_sessions = &run_sessions;
        let clients: Vec<_> =
            (0..CLIENT_THREADS).map(|thread| scope.spawn(move || run_sessions(thread))).collect();
        while clients.iter().any(|client| !client.is_finished()) {
            thread::sleep(Duration::from_millis(5));
            is_over.fetch_or(Instant::now() > deadline, Ordering::Relaxed);
        }
    });
    found.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Checks FIFO responses, read-your-writes, monotonic zxids, and that watch events precede the changed data.
#[test]
fn pipelined_sessions_receive_responses_and_events_in_order() {
    assert_eq!(run(None, ROUNDS), Ok(()));
}

#[test]
fn stress_test_detects_late_response_delivery() {
    assert!(run(Some(Bug::LateDelivery), ROUNDS_MAX).is_err());
}

#[test]
fn stress_test_detects_reordering_when_the_mailbox_is_read_too_late() {
    assert!(run(Some(Bug::LateMail), ROUNDS_MAX).is_err());
}
