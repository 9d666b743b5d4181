//! The outcome of applying one request: its response, watch events and session changes.
//!
//! One `Effects` value is reused for all requests, to avoid allocations. Process its events before the next
//! `apply`, because that call may remove the ACLs that the events refer to.

use core::fmt::Write as _;

use crate::error::ErrorCode;
use crate::store::NodeId;

/// Maximum capacity that a buffer keeps between requests, so that one large request does not hold memory permanently.
const RETAINED_BYTES_MAX: usize = 64 * 1024;

/// Empties a buffer for reuse, and releases its excess capacity.
pub(super) fn reset<T>(buffer: &mut Vec<T>) {
    buffer.clear();
    buffer.shrink_to(RETAINED_BYTES_MAX / size_of::<T>());
}

/// The type of a watch event. The values match the wire protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EventKind {
    Created = 1,
    Deleted = 2,
    DataChanged = 3,
    ChildrenChanged = 4,
}

/// A watch event for a change to one znode. Events are produced in the order in which watchers must receive them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    /// Offset of the path in `Effects::paths`. Use `Effects::path` to read it.
    pub start: u32,
    pub end: u32,
    /// The znode's ACL, for `Machine::can_read`. For a deleted znode, the ACL that it last had.
    pub acl: u32,
    /// Extra information for the audit log: the create mode of a new znode, or the ephemeral owner of a
    /// deleted znode. 0 for other events.
    pub detail: i64,
}

/// The ID, timeout and password of a newly created session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionOpened {
    pub session: i64,
    pub timeout_ms: i32,
    pub password: [u8; 16],
}

/// The result of reattaching an existing session to a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attached {
    pub session: i64,
    pub timeout_ms: i32,
    pub password: [u8; 16],
    /// The session's previous connection, as (origin, connection ID), where the origin is a random ID of the
    /// member's process. `None` if the connection did not change.
    pub previous_owner: Option<(u64, u64)>,
}

#[derive(Debug, Default)]
pub struct Effects {
    pub zxid: i64,
    pub error: ErrorCode,
    /// The response body. Empty if `error` is not OK.
    pub body: Vec<u8>,
    /// The events recorded while the request ran. Use `Machine::next_event` to get all events, including those of
    /// deleted subtrees and ephemeral znodes.
    pub(super) events: Vec<Event>,
    pub(super) paths: String,
    /// Subtrees that were detached from the tree but are not freed yet. Each is stored as (event index, root
    /// znode), where the index locates the root's `Deleted` event in `events`.
    pub(super) detached: Vec<(usize, NodeId)>,
    /// Whether the request exceeded the size limit of an atomic write.
    pub too_large: bool,
    pub sessions_closed: Vec<i64>,
    /// The sessions that an import has opened or released. Their timeouts start now.
    pub sessions_imported: Vec<i64>,
    pub session_opened: Option<SessionOpened>,
    pub attached: Option<Attached>,
    /// Whether the session has moved to another connection. The requesting connection must then be closed without a
    /// response.
    pub moved: bool,
    /// If the request, or one of its operations, exceeded a hard quota, the name of the top-level znode above it.
    pub over_quota: Option<String>,
}

impl Effects {
    /// Returns the path of an event.
    pub fn path(&self, event: &Event) -> &str {
        self.paths.get(event.start as usize..event.end as usize).unwrap_or_default()
    }

    /// Clears the effects for the next request, keeping the allocated buffers.
    pub fn clear(&mut self) {
        self.zxid = 0;
        self.error = ErrorCode::OK;
        reset(&mut self.body);
        self.clear_events();
        self.sessions_closed.clear();
        self.sessions_imported.clear();
        self.session_opened = None;
        self.attached = None;
        self.moved = false;
        self.too_large = false;
        self.over_quota = None;
    }

    pub(super) fn fail(&mut self, error: ErrorCode) {
        self.error = error;
        self.moved = error == ErrorCode::SESSION_MOVED;
        reset(&mut self.body);
        self.clear_events();
    }

    pub(super) fn clear_events(&mut self) {
        reset(&mut self.events);
        reset(&mut self.detached);
        self.paths.clear();
        self.paths.shrink_to(RETAINED_BYTES_MAX);
    }

    /// Stores a path for later events and returns its range in `paths`.
    pub(super) fn add_path(&mut self, path: &str) -> (u32, u32) {
        let start = self.paths.len() as u32;
        self.paths.push_str(path);
        (start, self.paths.len() as u32)
    }

    /// Stores the path of a sequential znode, consisting of `path` and the sequence suffix for `number`.
    /// Returns its range in `paths`.
    pub(super) fn add_numbered_path(&mut self, path: &str, number: i64) -> (u32, u32) {
        let (start, _) = self.add_path(path);
        // Writing to a String cannot fail.
        let _ = write!(self.paths, "{number:010}");
        (start, self.paths.len() as u32)
    }

    pub(super) fn add_event(&mut self, kind: EventKind, at: (u32, u32), acl: u32) {
        self.add_detailed_event(kind, at, acl, 0);
    }

    pub(super) fn add_detailed_event(
        &mut self,
        kind: EventKind,
        (start, end): (u32, u32),
        acl: u32,
        detail: i64,
    ) {
        self.events.push(Event { kind, start, end, acl, detail });
    }

    /// Adds a `ChildrenChanged` event for a znode's parent. `(start, end)` locates the znode's path in `paths`. The
    /// event reuses a prefix of that path instead of copying it.
    pub(super) fn add_parent_event(&mut self, (start, end): (u32, u32), acl: u32) {
        let path = self.paths.get(start as usize..end as usize).unwrap_or_default();
        let parent_length = path.rfind('/').unwrap_or(0).max(1) as u32;
        self.add_event(EventKind::ChildrenChanged, (start, start + parent_length), acl);
    }
}
