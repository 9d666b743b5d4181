//! The client connections of this node, with their request queues, output buffers and flow control.
//!
//! A connection ID is `generation << 32 | slot`. Slots are reused but IDs are not, so a late result from the log cannot
//! be delivered to a different client.

pub mod flow;
pub mod framing;
pub mod handshake;
pub mod lifecycle;
pub mod output;

use std::borrow::Cow;
use std::collections::VecDeque;

use framing::XidWidth;

use super::Action;
use super::activity::traffic::Traffic;
use super::auth::sets::AuthSetId;
use super::budget::Charge;
use super::confinement::applications::Scope;
use super::limits::{HANDSHAKE_US_MAX, IDLE_QUEUE_SLOTS_MAX, THROTTLED_BYTES_MAX};
use super::metrics::ConnectionMetrics;
use super::read::suspended::Suspended;
use super::session::abandoned::Resumption;
use super::session::lease::SessionLease;
use super::watch::fan_out::EventCount;
use crate::auth::AuthId;
use crate::entry::Request;
use crate::error::ErrorCode;
use crate::ops;

/// The lifecycle state of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// Waiting for the `ConnectRequest`.
    #[default]
    Handshake,
    /// Waiting for the log entry that creates or attaches the session to be applied. Input is buffered
    /// meanwhile.
    Opening,
    Open,
    /// Waiting for the Python server to process a `reconfig` request or a SASL token. Input is buffered
    /// meanwhile.
    AwaitingDriver,
    /// Further input is discarded, but queued requests still get responses.
    Draining,
    /// Further input is discarded, and the connection is closed once the queued requests have their
    /// responses.
    Closing,
    /// The I/O thread has been asked to close the socket. No more output is produced.
    Closed,
}

/// The work that a paused connection defers until the next `feed` call. The I/O thread calls `feed` as soon as the
/// socket can take more output, even if no new data has arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pause {
    #[default]
    None,
    /// Buffered input is deferred.
    Input,
    /// Both queued requests and buffered input are deferred. A connection with a queued write never enters this
    /// state. The queued requests are therefore not waiting for the log, and do not count as outstanding.
    Responses,
}

/// A request in a connection's queue, waiting for its response.
#[derive(Debug)]
pub struct PendingRequest {
    pub xid: i64,
    pub op: i32,
    pub start_us: i64,
    pub kind: PendingKind,
}

impl PendingRequest {
    const fn local(&self) -> Option<&LocalRequest> {
        match &self.kind {
            PendingKind::Local(local) | PendingKind::Barrier(_, local) => Some(local),
            PendingKind::Write
            | PendingKind::Driver
            | PendingKind::Token(_)
            | PendingKind::StatusResponse(_) => None,
        }
    }

    /// Returns the estimated size of the response to a read, and 0 for any other request.
    pub fn response_bytes(&self) -> usize {
        self.local().map_or(0, |local| local.response_bytes)
    }

    fn bytes(&self) -> usize {
        self.local().map_or(0, |local| local.body.len())
    }
}

/// A request that this node serves locally, without writing to the Raft log.
#[derive(Debug)]
pub struct LocalRequest {
    pub body: Box<[u8]>,
    /// The estimated size of its response.
    pub response_bytes: usize,
}

#[derive(Debug)]
pub enum PendingKind {
    /// A write that has not been applied yet.
    Write,
    /// A request that is served locally after a read barrier completes. The first field identifies that
    /// barrier.
    Barrier(u64, LocalRequest),
    /// A `reconfig` request or a SASL token that is being processed outside the engine. Always last in its queue.
    Driver,
    /// A request that is served locally as soon as the requests ahead of it are complete.
    Local(LocalRequest),
    /// A SASL response that is ready to send.
    Token(SaslResponse),
    /// A header-only response that is ready to send.
    StatusResponse(StatusResponse),
}

/// The response to one step of a SASL exchange.
#[derive(Clone, Debug)]
pub struct SaslResponse {
    /// The server's token. Clients decode this field even if there is an error.
    pub token: Option<Box<[u8]>>,
    /// If not `OK`, authentication has failed and the connection is closed after this response.
    pub error: ErrorCode,
}

/// A response that has only an error code.
#[derive(Clone, Copy, Debug)]
pub struct StatusResponse {
    pub error: ErrorCode,
    /// Whether to send zxid 0, as ZooKeeper does for auth packets.
    pub without_zxid: bool,
    /// If set, the connection is closed after this response, with this reason.
    pub then_close: Option<&'static str>,
    /// If set, the request is a multi, and the error is that of one part.
    pub failed_part: Option<FailedPart>,
}

/// The position of the part at which a multi of `count` parts has failed.
#[derive(Clone, Copy, Debug)]
pub struct FailedPart {
    pub index: u32,
    pub count: u32,
}

impl StatusResponse {
    pub const fn error(error: ErrorCode) -> Self {
        Self { error, without_zxid: false, then_close: None, failed_part: None }
    }
}

/// The state of one client connection.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Connection {
    pub id: u64,
    pub address: Box<str>,
    pub state: State,
    /// Input that is not handled yet: a partial frame, or frames that have to wait.
    pub input: Vec<u8>,
    /// Whether the data in `input` is held back by backpressure. False if it is merely waiting for the rest
    /// of a frame.
    pub is_blocked: bool,
    /// Whether the first frame in `input` is delayed by a throttle. The socket is still read.
    pub is_throttled: bool,
    /// The full size of the first frame in `input`, or 0 if no memory is reserved for a frame.
    pub receiving_bytes: usize,
    /// Whether the connection is waiting for memory for its next request or response.
    pub waits_for_memory: bool,
    /// Output that has not been handed to the I/O thread yet.
    pub out: Vec<u8>,
    /// Whether the connection is in `Connections::dirty`, the list of connections with pending output.
    pub dirty: bool,
    /// Whether the I/O thread has been asked to stop reading from the socket.
    pub stopped: bool,
    pub pause: Pause,
    /// Large reads that are still producing their responses. While any exists, the connection is paused and
    /// its later output is held back, so that responses stay in order.
    pub suspended: Suspended,
    /// Whether the client's handshake had the readOnly field.
    pub has_read_only: bool,
    pub xid_width: XidWidth,
    /// Whether the connection exceeds the connection limit, and may therefore only resume an existing session.
    pub must_reconnect: bool,
    /// Whether the client had closed its end of the socket before its handshake was read.
    pub has_eof: bool,
    /// Whether the client has identified itself as ClickHouse. See `read::clickhouse`.
    pub is_clickhouse_client: bool,
    pub resumption: Resumption,
    /// Whether the connection is served in read-only mode, where it cannot write and needs no lease.
    pub read_only: bool,
    pub session: i64,
    pub timeout_ms: i32,
    pub auth: AuthSetId,
    /// If the client's certificate has a reserved subject, the identity of the lines that pin it.
    pub pin: Option<Box<AuthId>>,
    /// Whether the client has presented the node's superuser token.
    pub has_superuser_token: bool,
    /// Whether the client has presented that token only to be exempt from `auth.applications_file`.
    pub is_unconfined: bool,
    /// The part of the tree that the client's identities may use.
    pub scope: Scope,
    /// The highest zxid that responses may report, while events may be withheld. See `watch::withheld`.
    pub held_zxid: Option<i64>,
    /// Whether the handshake named an existing session.
    pub has_resumed: bool,
    /// The queued requests, in arrival order.
    ///
    /// Invariant: unless the connection is paused, the first request is waiting for something: the log (if it is a
    /// write), a read barrier, memory or the Python server.
    pub queue: VecDeque<PendingRequest>,
    /// The estimated size of the responses to the queued reads.
    pub queued_response_bytes: usize,
    /// The total size of the bodies of the queued reads.
    pub queued_bytes: usize,
    /// The size of this connection's writes in flight, in bytes.
    pub write_bytes: usize,
    pub largest_write_bytes: usize,
    /// The estimated number of znodes that this connection's writes need to scan. Reset when its queue becomes
    /// empty.
    pub scanned_znodes: u64,
    /// The size of the most recent request. Used to account for the copy that the Python server holds while
    /// the connection is in state `AwaitingDriver`.
    pub last_request_bytes: usize,
    pub write_events: EventCount,
    pub charge: Charge,
    /// Whether the connection is in `Connections::changed`, so that its memory usage will be measured again.
    is_changed: bool,
    /// The time of the client's last activity, on the session expiry clock.
    pub touched_us: i64,
    pub lease: SessionLease,
    pub metrics: ConnectionMetrics,
    pub traffic: Traffic,
    /// When the administrator's rate limits last admitted a request from this connection. Updated only while this
    /// node has a rate limit.
    pub admitted_us: i64,
}

impl Connection {
    fn push(&mut self, pending: PendingRequest) {
        self.queued_response_bytes += pending.response_bytes();
        self.queued_bytes += pending.bytes();
        self.queue.push_back(pending);
    }

    fn pop(&mut self) -> Option<PendingRequest> {
        let pending = self.queue.pop_front()?;
        self.queued_response_bytes =
            self.queued_response_bytes.saturating_sub(pending.response_bytes());
        self.queued_bytes = self.queued_bytes.saturating_sub(pending.bytes());
        if self.queue.is_empty() {
            (self.write_bytes, self.largest_write_bytes, self.scanned_znodes) = (0, 0, 0);
            if self.queue.capacity() > IDLE_QUEUE_SLOTS_MAX {
                self.queue = VecDeque::new();
            }
        }
        Some(pending)
    }

    pub const fn timeout_us(&self) -> i64 {
        self.timeout_ms as i64 * 1000
    }

    /// Buffers received bytes. The buffer grows as bytes arrive, but not beyond the size of the current frame
    /// unless further frames are expected to wait behind it.
    pub fn buffer_input(&mut self, data: &[u8]) {
        let needed = self.input.len() + data.len();
        if needed > self.input.capacity() {
            let backlog_bytes = if self.is_throttled { THROTTLED_BYTES_MAX } else { 0 };
            let capacity =
                (2 * self.input.len()).min(self.receiving_bytes + backlog_bytes).max(needed);
            self.input.reserve_exact(capacity - self.input.len());
        }
        self.input.extend_from_slice(data);
    }

    /// Returns the total size of the requests that have no response yet.
    pub fn outstanding_bytes(&self) -> usize {
        self.write_bytes + self.queued_bytes + self.queue.len() * size_of::<PendingRequest>()
    }

    pub fn has_writes(&self) -> bool {
        self.queue.iter().any(|pending| matches!(pending.kind, PendingKind::Write))
    }

    /// Replaces the last `count` queued writes with `SYSTEMERROR` responses.
    pub fn reject_last_writes(&mut self, count: usize) {
        let writes = self.queue.iter_mut().rev();
        for pending in writes.filter(|p| matches!(p.kind, PendingKind::Write)).take(count) {
            let mut response = StatusResponse::error(ErrorCode::SYSTEM_ERROR);
            if pending.op == ops::CLOSE_SESSION {
                // The connection reads no more requests after closeSession, so close it even though the request failed.
                response.then_close =
                    Some("closeSession failed because this node is rejecting writes");
            }
            pending.kind = PendingKind::StatusResponse(response);
        }
    }

    fn mark_changed(&mut self, changed: &mut Vec<u32>) -> &mut Self {
        if !core::mem::replace(&mut self.is_changed, true) {
            changed.push(self.id as u32);
        }
        self
    }

    /// Returns how many of this connection's requests count toward the node-wide limit on outstanding requests.
    pub fn outstanding(&self) -> usize {
        if self.pause == Pause::Responses { 0 } else { self.queue.len() }
    }
}

/// Socket operations for the I/O threads, as (connection, action, reason), in the order in which they must be
/// performed.
pub type Actions = Vec<(u64, Action, Cow<'static, str>)>;

struct Slot {
    generation: u32,
    connection: Option<Box<Connection>>,
}

/// The table of all client connections.
#[derive(Default)]
pub struct Connections {
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// Indexes of the connections that were borrowed mutably since the memory budget last measured them.
    changed: Vec<u32>,
    /// The number of outstanding requests on all connections.
    outstanding: usize,
    /// Socket operations that the I/O threads have not collected yet.
    actions: Actions,
    /// Connections with pending output, without duplicates.
    dirty: Vec<u64>,
    /// Connections whose sockets are not being read.
    stopped: Vec<u64>,
    /// Output buffers for reuse.
    buffers: Vec<Vec<u8>>,
    /// The pending handshakes as (deadline, connection ID), earliest deadline first.
    handshakes: VecDeque<(i64, u64)>,
    draining: bool,
}

impl Connections {
    pub fn insert(&mut self, address: &str, auth: AuthSetId, touched_us: i64) -> &mut Connection {
        let number = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot { generation: 0, connection: None });
            self.slots.len() as u32 - 1
        });
        let slot = &mut self.slots[number as usize];
        slot.generation += 1;
        let id = u64::from(slot.generation) << 32 | u64::from(number);
        self.changed.push(number);
        self.handshakes.push_back((touched_us + HANDSHAKE_US_MAX, id));
        slot.connection.insert(Box::new(Connection {
            id,
            address: address.into(),
            auth,
            is_changed: true,
            touched_us,
            ..Connection::default()
        }))
    }

    pub fn get(&self, id: u64) -> Option<&Connection> {
        let connection = self.slots.get(id as u32 as usize)?.connection.as_deref()?;
        (connection.id == id).then_some(connection)
    }

    pub fn get_mut(&mut self, id: u64) -> Option<&mut Connection> {
        find_mut(&mut self.slots, &mut self.changed, id)
    }

    /// Appends a request to a connection's queue, and returns the connection.
    pub fn enqueue(&mut self, id: u64, pending: PendingRequest) -> Option<&mut Connection> {
        let connection = find_mut(&mut self.slots, &mut self.changed, id)?;
        connection.push(pending);
        self.outstanding += 1;
        Some(connection)
    }

    /// Removes the first request from a connection's queue.
    pub fn dequeue(&mut self, id: u64) -> Option<PendingRequest> {
        let pending = self.get_mut(id)?.pop()?;
        self.outstanding -= 1;
        Some(pending)
    }

    /// Removes and returns the queued write that corresponds to the applied `request`. Returns `None` if that
    /// write is not first in the queue.
    pub fn dequeue_write(&mut self, request: &Request<'_>) -> Option<PendingRequest> {
        let connection = self.get_mut(request.conn)?;
        let pending = connection.pop().filter(|pending| {
            pending.xid as i32 == request.xid && matches!(pending.kind, PendingKind::Write)
        })?;
        connection.write_bytes = connection.write_bytes.saturating_sub(request.body.len());
        self.outstanding -= 1;
        Some(pending)
    }

    pub const fn outstanding(&self) -> usize {
        self.outstanding
    }

    pub const fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    pub fn take_actions(&mut self) -> Actions {
        core::mem::take(&mut self.actions)
    }

    /// Sets the `dirty` flag and returns the connection. Does not mark the connection as changed, because the flag does
    /// not affect its memory usage.
    pub fn set_dirty(&mut self, id: u64, dirty: bool) -> Option<&Connection> {
        let slot = self.slots.get_mut(id as u32 as usize)?;
        let connection = slot.connection.as_deref_mut().filter(|c| c.id == id)?;
        connection.dirty = dirty;
        Some(connection)
    }

    /// Returns the next connection whose memory usage may have changed, and clears its `is_changed` flag.
    pub fn next_changed(&mut self) -> Option<&mut Connection> {
        let mut slots = core::iter::from_fn(|| self.changed.pop());
        let slot = slots.find(|&slot| self.slots[slot as usize].connection.is_some())?;
        let connection = self.slots[slot as usize].connection.as_deref_mut()?;
        connection.is_changed = false;
        Some(connection)
    }

    pub fn remove(&mut self, id: u64) -> Option<Box<Connection>> {
        self.get(id)?;
        let number = id as u32;
        let slot = &mut self.slots[number as usize];
        // A connection ID consists of a slot number and the slot's generation. Do not reuse a slot whose generation
        // has reached the maximum, so that no ID is issued twice.
        if slot.generation < u32::MAX {
            self.free.push(number);
        }
        slot.connection.take().inspect(|connection| self.outstanding -= connection.outstanding())
    }

    pub fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Returns the first connection whose table index is `slot` or higher.
    pub fn next(&self, slot: u32) -> Option<&Connection> {
        self.slots.get(slot as usize..)?.iter().find_map(|slot| slot.connection.as_deref())
    }

    pub fn iter(&self) -> impl Iterator<Item = &Connection> {
        self.slots.iter().filter_map(|slot| slot.connection.as_deref())
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Connection> {
        let all = self.slots.iter_mut().filter_map(|slot| slot.connection.as_deref_mut());
        all.map(|connection| connection.mark_changed(&mut self.changed))
    }
}

/// Looks up a connection and marks it as changed, without borrowing the rest of `Connections`.
fn find_mut<'a>(
    slots: &'a mut [Slot],
    changed: &mut Vec<u32>,
    id: u64,
) -> Option<&'a mut Connection> {
    let connection = slots.get_mut(id as u32 as usize)?.connection.as_deref_mut()?;
    (connection.id == id).then(|| connection.mark_changed(changed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::front::auth::sets::NO_IDENTITIES;

    #[test]
    fn reused_connection_slot_gets_a_new_connection_id() {
        let mut connections = Connections::default();
        let first = connections.insert("a", NO_IDENTITIES, 0).id;
        assert!(connections.remove(first).is_some());
        assert!(connections.remove(first).is_none());
        let second = connections.insert("b", NO_IDENTITIES, 0).id;
        assert_ne!(first, second);
        assert_eq!(first as u32, second as u32);
        assert!(connections.get(first).is_none() && connections.get_mut(first).is_none());
        assert_eq!(connections.get(second).map(|c| &*c.address), Some("b"));
        assert_eq!((connections.len(), connections.iter().count()), (1, 1));
    }
}
