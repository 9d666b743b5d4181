//! What this node answers itself: reads of its state, and everything about its watches.

use super::auth_sets::put_who_am_i;
use super::connections::{PendingKind, PendingRequest, State};
use super::flow::has_enough;
use super::read_task::{Task, is_set_watches};
use super::replies::{UNSENT_TOO_MUCH, begin_reply};
use super::requests::own_ids;
use super::watches::{CHILD, DATA, PERSISTENT, RECURSIVE, Watches};
use super::{Action, Config, Front};
use crate::error::ErrorCode;
use crate::jute::{Reader, Writer};
use crate::machine::{Machine, ReadRequest, Turn, Viewer};
use crate::ops;
use crate::store::Version;

/// Steps of work for decoding a request header and writing a response header.
const REQUEST_STEPS: usize = 10;

/// Identifies a request, and when it arrived.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub xid: i32,
    pub op: i32,
    pub start_us: i64,
}

/// What a local operation may look at and change.
pub(super) struct Scene<'a> {
    pub(super) machine: &'a Machine,
    pub(super) watches: &'a mut Watches,
    pub(super) config: &'a Config,
    pub(super) viewer: Viewer<'a>,
    pub(super) conn: u64,
    pub(super) turn: Turn,
    pub(super) speaks_clickhouse: &'a mut bool,
    pub(super) out: &'a mut Vec<u8>,
}

impl Front {
    /// Answers a request that waited and whose turn it is.
    pub(super) fn run(&mut self, id: u64, pending: &PendingRequest, now_us: i64) {
        match &pending.kind {
            PendingKind::Write | PendingKind::Driver => return,
            PendingKind::Barrier(_, local) if pending.op == ops::ATTACH_SESSION => {
                return self.judge_client_ahead(id, &local.body, now_us);
            }
            PendingKind::Local(local) | PendingKind::Barrier(_, local) => {
                let PendingRequest { xid, op, start_us, .. } = *pending;
                return self.run_local(id, Header { xid, op, start_us }, &local.body, now_us);
            }
            PendingKind::Token(token) => self.write_token(id, pending.xid, token),
            PendingKind::Answer(answer) => self.write_answer(id, pending.xid, *answer),
        }
        self.account(id, pending.xid, pending.op, now_us - pending.start_us, now_us);
    }

    /// Starts a local request. Responds if it finishes in this turn, and suspends it otherwise.
    pub(super) fn run_local(&mut self, id: u64, header: Header, body: &[u8], now_us: i64) {
        let mut turn = self.read_turn();
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.state == State::Closed {
            return;
        }
        if has_enough(connection) || !connection.suspended.is_empty() {
            // The request has to start before a later write of its connection, but its response can wait.
            turn = self.machine.turn(0);
        }
        Self::mark_dirty(&mut self.buffers, &mut self.dirty, connection);
        let (mut out, mut task) = (core::mem::take(&mut connection.out), Task::default());
        let at = begin_reply(&mut out, header.xid, self.machine.visible_zxid());
        let outcome = self.in_scene(id, None, turn, &mut out, |scene| {
            scene.begin(header.op, &mut Reader::new(body), &mut task)?;
            scene.resume(&mut task, body)
        });
        let Some(connection) = self.connections.get_mut(id) else { return };
        connection.out = out;
        if outcome.is_ok() && !task.is_finished() {
            return self.suspend(id, header, body, task, at);
        }
        let error = outcome.err().unwrap_or(ErrorCode::OK);
        task.finish(header.op, error, &mut connection.out, at);
        self.after_response(id, header, error, now_us);
    }

    /// Runs part of a local request. Fails with `THROTTLED_OP` if it could not set a watch.
    pub(super) fn in_scene(
        &mut self,
        id: u64,
        version: Option<Version>,
        turn: Turn,
        out: &mut Vec<u8>,
        run: impl FnOnce(&mut Scene<'_>) -> Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let connection = self.connections.get_mut(id).ok_or(ErrorCode::SYSTEM_ERROR)?;
        let (auth, refused) = (self.auth_sets.ids(connection.auth), self.watches.refused);
        let outcome = run(&mut Scene {
            machine: &self.machine,
            watches: &mut self.watches,
            config: &self.config,
            viewer: Viewer { auth, session: connection.session, version },
            conn: id,
            turn,
            speaks_clickhouse: &mut connection.speaks_clickhouse,
            out,
        });
        if self.watches.refused == refused {
            return outcome;
        }
        self.metrics.throttled += 1;
        Err(ErrorCode::THROTTLED_OP)
    }

    /// Counts a complete response, and closes the connection if it has hit a limit.
    pub(super) fn after_response(
        &mut self,
        id: u64,
        header: Header,
        error: ErrorCode,
        now_us: i64,
    ) {
        if self.connections.get(id).is_some_and(|c| c.out.len() > self.config.unsent_bytes_max) {
            self.end(id, Action::Abort, UNSENT_TOO_MUCH);
        } else if error == ErrorCode::THROTTLED_OP && is_set_watches(header.op) {
            // Clients do not look at the answer to this request, and would wait for events that never come.
            self.end(id, Action::Abort, "no room for its watches: client.held_bytes_max");
        }
        self.account(id, header.xid, header.op, now_us - header.start_us, now_us);
    }
}

impl Scene<'_> {
    /// Starts a request. Work that its length does not bound is left in `task`.
    fn begin(&mut self, op: i32, body: &mut Reader<'_>, task: &mut Task) -> Result<(), ErrorCode> {
        self.machine.meter().charge(REQUEST_STEPS);
        self.machine.meter().charge_copy(body.rest().len());
        match op {
            ops::PING => Ok(()),
            ops::MULTI_READ => {
                self.begin_multi(body.rest(), task);
                Ok(())
            }
            ops::SET_WATCHES | ops::SET_WATCHES2 => self.begin_set_watches(op, body.rest(), task),
            ops::CHECK_WATCHES | ops::REMOVE_WATCHES => self.ask_or_remove(op, body),
            ops::ADD_WATCH => self.add_watch(body),
            ops::SYNC => {
                self.out.put_buf(body.buf()?);
                Ok(())
            }
            ops::IMPORT_STATUS => {
                self.put_import_status();
                Ok(())
            }
            ops::WHO_AM_I => {
                put_who_am_i(own_ids(self.viewer.auth, self.config.skip_acl), self.out);
                Ok(())
            }
            _ => self.begin_single(ReadRequest::decode(op, body)?, task),
        }
    }

    /// checkWatches and removeWatches: path, type of watch.
    fn ask_or_remove(&mut self, op: i32, body: &mut Reader<'_>) -> Result<(), ErrorCode> {
        let path = body.string()?;
        let kinds = match body.i32()? {
            1 => CHILD,
            2 => DATA,
            3 => DATA | CHILD | PERSISTENT | RECURSIVE,
            4 => PERSISTENT,
            5 => RECURSIVE,
            _ => return Err(ErrorCode::MARSHALLING_ERROR),
        };
        let found = if op == ops::REMOVE_WATCHES {
            self.watches.remove(self.conn, path, kinds)
        } else {
            self.watches.kinds(self.conn, path) & kinds != 0
        };
        if found { Ok(()) } else { Err(ErrorCode::NO_WATCHER) }
    }

    /// addWatch needs neither the znode nor a permission; Java's client expects an error code back.
    fn add_watch(&mut self, body: &mut Reader<'_>) -> Result<(), ErrorCode> {
        let path = body.string()?;
        let kind = match body.i32()? {
            0 => PERSISTENT,
            1 => RECURSIVE,
            _ => return Err(ErrorCode::MARSHALLING_ERROR),
        };
        self.watches.add(self.conn, path, kind);
        self.out.put_i32(ErrorCode::OK.0);
        Ok(())
    }
}
