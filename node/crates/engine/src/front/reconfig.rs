//! reconfig: a client asks for a change of the membership, which this node's driver carries out.
//!
//! It is no write of the state machine: the membership has entries of its own in the log. The request
//! is handed out, and its connection takes nothing more until the driver says how it ended; then it is
//! answered in its turn, as a read of /zookeeper/config would be. A connection has one at a time.

use super::Front;
use super::connections::{Answer, LocalRequest, PendingKind, PendingRequest, State};
use crate::error::ErrorCode;
use crate::jute::Writer;
use crate::machine::{CONFIG_PATH, EventKind};
use crate::ops;

impl Front {
    /// Hands the request out, if its sender may write /zookeeper/config.
    pub(super) fn on_reconfig(&mut self, id: u64, xid: i32, body: &[u8], now_us: i64) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let mut kind = PendingKind::Driver;
        if self.machine.may_reconfigure(self.auth_sets.ids(connection.auth)) {
            connection.state = State::Asking;
            self.reconfigs.push((id, body.into()));
        } else {
            kind = PendingKind::Answer(Answer::error(ErrorCode::NO_AUTH));
        }
        let pending = PendingRequest { xid, op: ops::RECONFIG, start_us: now_us, kind };
        if matches!(pending.kind, PendingKind::Answer(_)) {
            self.audit_reconfig(id, false);
            return self.answer_in_turn(id, pending);
        }
        connection.push(pending);
        self.outstanding += 1;
    }

    /// `take_reconfigs` has something.
    pub const fn wants_reconfigs(&self) -> bool {
        !self.reconfigs.is_empty()
    }

    /// (connection, body of the request) of those that came since the last call.
    pub fn take_reconfigs(&mut self) -> Vec<(u64, Box<[u8]>)> {
        core::mem::take(&mut self.reconfigs)
    }

    /// How it ended. The answer of a success is /zookeeper/config as this node serves it by now.
    pub fn complete_reconfig(&mut self, id: u64, error: i32, now_us: i64) {
        self.audit_reconfig(id, error == ErrorCode::OK.0);
        if error != ErrorCode::OK.0 {
            let kind = PendingKind::Answer(Answer::error(ErrorCode(error)));
            return self.answer_asked(id, ops::RECONFIG, (ops::RECONFIG, kind), now_us);
        }
        let mut body = Vec::new();
        body.put_string(CONFIG_PATH);
        body.put_bool(false);
        let kind = PendingKind::Local(LocalRequest { body: body.into(), response_bytes: 0 });
        self.answer_asked(id, ops::RECONFIG, (ops::GET_DATA, kind), now_us);
    }

    /// The driver has carried out what a connection asked for by `op`. It is answered in its turn, as if the client had
    /// asked for `answer`, and the connection takes more again.
    pub(super) fn answer_asked(
        &mut self,
        id: u64,
        op: i32,
        answer: (i32, PendingKind),
        now_us: i64,
    ) {
        self.observe(now_us);
        self.begin_turn();
        let Some(connection) = self.connections.get_mut(id) else { return };
        let asked = connection.queue.back_mut().filter(|last| last.op == op);
        let Some(last) = asked.filter(|_| connection.state == State::Asking) else { return };
        (last.op, last.kind) = answer;
        connection.state = State::Open;
        self.answer_waiting(id, now_us);
        self.consume_held(id, now_us);
        self.stop_when_full(id);
        self.read_stopped_again();
    }

    /// The data of /zookeeper/config as this node serves it. Whoever watches it, and may read it, hears of
    /// a change.
    pub fn set_config(&mut self, data: &[u8]) {
        if !self.machine.set_config(data) {
            return;
        }
        if let Some(zxids) = self.machine.zxids(CONFIG_PATH) {
            let zxid = self.machine.last_zxid();
            self.tell_watchers(EventKind::DataChanged, CONFIG_PATH, zxids.acl, zxid);
        }
    }
}
