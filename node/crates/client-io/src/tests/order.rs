//! Sessions that send further requests before they have their answers, on all I/O threads of a real server.
//!
//! Each session writes a znode of its own and reads it back, and writes and watches znodes that all share. What a
//! client can see of the order is checked; and that two deliberate bugs are seen.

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
/// Enough for a right server, and more than a wrong one ever needs.
const ROUNDS: usize = 150;
const ROUNDS_MAX: usize = 20_000;
const BUG_DEADLINE: Duration = Duration::from_mins(1);

/// One session, and what it knows.
struct Session {
    client: Client,
    own: String,
    /// What is to be answered, in order.
    asked: VecDeque<Asked>,
    xid: i32,
    value: u64,
    zxid: i64,
    /// When a shared znode was changed last, of those that are watched and of which no event came since.
    watched: HashMap<&'static str, i64>,
}

struct Asked {
    xid: i32,
    op: i32,
    /// `None` for the session's own znode.
    shared: Option<&'static str>,
    /// The value of the own znode that a read has to show.
    value: u64,
}

impl Session {
    fn begin(address: SocketAddr, number: usize) -> Result<Self, String> {
        let mut client = Client::connect(address).map_err(|why| why.to_string())?;
        let own = format!("/own-{number}");
        for path in [&own].into_iter().map(String::as_str).chain(SHARED) {
            client.send(&request(0, CREATE, path, b"", false)).map_err(|why| why.to_string())?;
            client.read().map_err(|why| why.to_string())?;
        }
        let (asked, watched) = (VecDeque::new(), HashMap::new());
        Ok(Self { client, own, asked, xid: 0, value: 0, zxid: 0, watched })
    }

    /// A write and reads behind it, sent without waiting for anything.
    fn send(&mut self, round: usize) -> Result<(), String> {
        let shared = SHARED[round % SHARED.len()];
        self.value += 1;
        let data = self.value.to_be_bytes();
        let mut frames = Vec::new();
        for (op, shared) in [
            (SET_DATA, None),
            (GET_DATA, None),
            (GET_DATA, Some(shared)),
            (SET_DATA, Some(shared).filter(|_| round.is_multiple_of(8))),
            (GET_DATA, None),
            (GET_DATA, Some(shared)),
        ] {
            self.xid += 1;
            let path = shared.unwrap_or(&self.own);
            frames.extend(request(self.xid, op, path, &data, shared.is_some()));
            self.asked.push_back(Asked { xid: self.xid, op, shared, value: self.value });
        }
        self.client.send(&frames).map_err(|why| why.to_string())
    }

    /// Reads until at most this many answers are to come.
    fn read(&mut self, left: usize) -> Result<(), String> {
        while self.asked.len() > left {
            let reply = self.client.read().map_err(|why| why.to_string())?;
            self.check(&reply)?;
        }
        Ok(())
    }

    fn check(&mut self, reply: &Reply) -> Result<(), String> {
        if reply.xid == EVENT_XID {
            self.watched.retain(|path, _| path.as_bytes() != reply.path());
            return Ok(());
        }
        let Some(asked) = self.asked.pop_front() else { return Err("an answer to nothing".into()) };
        if (reply.xid, reply.error) != (asked.xid, 0) {
            return Err(format!(
                "answer {} with error {} to {}",
                reply.xid, reply.error, asked.xid
            ));
        }
        if reply.zxid < self.zxid {
            return Err(format!("zxid {} after {}", reply.zxid, self.zxid));
        }
        self.zxid = reply.zxid;
        if asked.op != GET_DATA {
            return Ok(());
        }
        let (data, mzxid) = reply.data();
        match asked.shared {
            None if data != asked.value.to_be_bytes() => {
                Err(format!("read {data:?} after {} was written", asked.value))
            }
            None => Ok(()),
            Some(path) => match self.watched.insert(path, mzxid) {
                Some(before) if before != mzxid => {
                    Err(format!("{path} has changed, and the event did not come before it"))
                }
                _ => Ok(()),
            },
        }
    }
}

/// What the sessions of one thread see.
fn look(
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
            // What was sent in this round is still under way when the next round is sent.
            session.read(6)?;
        }
        if is_over.load(Ordering::Relaxed) {
            return Ok(());
        }
    }
    sessions.iter_mut().try_for_each(|session| session.read(0))
}

/// The first thing that is out of order.
fn run(bug: Option<Bug>, rounds: usize) -> Result<(), String> {
    let node = Node::start(IO_THREADS, bug, settings());
    let address = node.address;
    let found = Mutex::new(Ok(()));
    let is_over = AtomicBool::new(false);
    let ends = Instant::now() + BUG_DEADLINE;
    let look = |thread: usize| {
        let seen = look(address, thread * SESSIONS_PER_THREAD, rounds, &is_over);
        if seen.is_err() && !is_over.swap(true, Ordering::Relaxed) {
            *found.lock().unwrap_or_else(PoisonError::into_inner) = seen;
        }
    };
    thread::scope(|scope| {
        let look = &look;
        let clients: Vec<_> =
            (0..CLIENT_THREADS).map(|thread| scope.spawn(move || look(thread))).collect();
        while clients.iter().any(|client| !client.is_finished()) {
            thread::sleep(Duration::from_millis(5));
            is_over.fetch_or(Instant::now() > ends, Ordering::Relaxed);
        }
    });
    found.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Answers in the order of requests, own writes, no way back in time, and events before what shows the change.
#[test]
fn pipelined_sessions_see_everything_in_order() {
    assert_eq!(run(None, ROUNDS), Ok(()));
}

/// The test sees what happens without rule 1 of `shared_engine.rs`.
#[test]
fn late_delivery_is_seen() {
    assert!(run(Some(Bug::LateDelivery), ROUNDS_MAX).is_err());
}

/// The test sees what happens without rule 2.
#[test]
fn late_mail_is_seen() {
    assert!(run(Some(Bug::LateMail), ROUNDS_MAX).is_err());
}
