//! The audit log: one line for each write of this node's clients, in ZooKeeper's format.
//!
//! Each line is built from the log entry when the write is applied, so the write is audited even if the client has
//! disconnected. Entries replayed after a restart are not audited again. When a session ends, the node that
//! proposed closing it logs the deletion of its ephemeral znodes.

use core::fmt::Write as _;

use super::Authenticator;
use crate::auth::{AuthId, client_address};
use crate::entry::Request;
use crate::error::ErrorCode;
use crate::front::connection::Connection;
use crate::front::limits::AUDIT_BYTES_MAX;
use crate::front::opcode::is_write;
use crate::jute::Reader;
use crate::machine::{CONFIG_PATH, Create, Effects, Event, EventKind, SetAcl, read_header};
use crate::ops;

/// The cost of writing one audit line, counted toward the work limit of an engine call (see `machine::work`).
pub const STEPS_PER_LINE: usize = 30;

/// The names of the create modes, indexed by mode number.
const MODES: [&str; 7] = [
    "persistent",
    "ephemeral",
    "persistent_sequential",
    "ephemeral_sequential",
    "container",
    "persistent_with_ttl",
    "persistent_sequential_with_ttl",
];

/// Permissions in the order in which ZooKeeper writes them.
const PERMISSIONS: [(i32, char); 5] = [(4, 'c'), (8, 'd'), (1, 'r'), (2, 'w'), (16, 'a')];

/// The buffer of audit lines that the server has not yet collected for writing.
#[derive(Default)]
pub struct Audit {
    /// The timestamp that prefixes new audit lines.
    time: Box<str>,
    /// The user name logged for operations that no client requested, such as deletions of ephemeral znodes.
    user: Box<str>,
    lines: String,
    /// The number of lines dropped because the buffer was full.
    dropped: u64,
}

impl Audit {
    /// Logs one change to a znode.
    pub fn add_change(
        &mut self,
        request: &Request<'_>,
        auth: &[AuthId],
        event: &Event,
        path: &str,
    ) {
        let (operation, mode) = match (event.kind, request.op) {
            // As in ZooKeeper, removals of expired containers and TTL znodes are not logged.
            (EventKind::ChildrenChanged, _) | (_, ops::COLLECT) => return,
            (_, ops::CLOSE_SESSION | ops::EXPIRE_SESSIONS) => {
                let operation = "ephemeralZNodeDeletionOnSessionCloseOrExpire";
                let fields = [("operation", operation), ("znode", path)];
                return self.put(event.detail, &[], &fields, true);
            }
            (EventKind::Created, _) => ("create", mode_name(event.detail)),
            (EventKind::Deleted, _) => ("delete", ""),
            (EventKind::DataChanged, _) => ("setData", ""),
        };
        let fields = [("operation", operation), ("znode", path), ("znode_type", mode)];
        self.put(request.session, auth, &fields, true);
    }

    /// Logs a request that `add_change` does not cover: a failed write, a `setACL` or a znode import.
    pub fn add_outcome(&mut self, request: &Request<'_>, auth: &[AuthId], effects: &Effects) {
        let succeeded = effects.error == ErrorCode::OK && !is_failed_multi(request.op, effects);
        if !succeeded || matches!(request.op, ops::SET_ACL | ops::IMPORT) {
            self.add_request(request.session, auth, (request.op, request.body), succeeded);
        }
    }

    /// Logs a write as the client sent it. Other requests are ignored.
    fn add_request(
        &mut self,
        session: i64,
        auth: &[AuthId],
        (op, body): (i32, &[u8]),
        succeeded: bool,
    ) {
        let body = &mut Reader::new(body);
        let (mut mode, mut acl) = ("", String::new());
        let (operation, znode) = match op {
            ops::CREATE
            | ops::CREATE2
            | ops::CREATE_CONTAINER
            | ops::CREATE_TTL
            | ops::CREATE_IF_NOT_EXISTS => {
                let create = Create::read(op, body).ok();
                mode = create.map_or("", |create| mode_name(create.flags.into()));
                ("create", create.and_then(|create| create.path))
            }
            ops::DELETE | ops::TRY_REMOVE | ops::REMOVE_RECURSIVE => ("delete", body.string().ok()),
            ops::SET_DATA => ("setData", body.string().ok()),
            ops::SET_ACL => {
                let set = SetAcl::read(body).ok();
                acl = set.map_or_default(|set| acl_text(&set));
                ("setAcl", set.map(|set| set.path))
            }
            ops::MULTI | ops::MULTI_WITHOUT_TTL => ("multiOperation", None),
            ops::IMPORT => ("import", None),
            ops::RECONFIG => ("reconfig", None),
            _ => return,
        };
        let znode = znode.unwrap_or_default();
        let fields =
            [("operation", operation), ("znode", znode), ("znode_type", mode), ("acl", &acl)];
        self.put(session, auth, &fields, succeeded);
    }

    /// Appends one audit line, omitting empty fields. If `auth` is empty, the line is attributed to the
    /// operating system user that runs this process.
    fn put(&mut self, session: i64, auth: &[AuthId], fields: &[(&str, &str)], succeeded: bool) {
        let Self { time, user, lines, dropped } = self;
        if lines.len() >= AUDIT_BYTES_MAX {
            *dropped += 1;
            return;
        }
        let (level, result) = if succeeded { ("INFO", "success") } else { ("ERROR", "failure") };
        // Writing to a String cannot fail.
        let _ = write!(lines, "{time} {level} audit.Slf4jAuditLogger: session={session:#x}");
        if auth.is_empty() {
            put_field(lines, "user", user);
        } else {
            let users: Vec<&str> =
                auth.iter().map(AuthId::public_id).filter(|user| !user.is_empty()).collect();
            put_field(lines, "user", &users.join(","));
            put_field(lines, "ip", client_address(auth).unwrap_or_default());
        }
        for (name, value) in fields {
            put_field(lines, name, value);
        }
        put_field(lines, "result", result);
        lines.push('\n');
    }
}

/// Appends a field to an audit line. Control characters are escaped, because an identity, an ACL or the path in a
/// rejected request can contain any character.
fn put_field(line: &mut String, name: &str, value: &str) {
    if !value.is_empty() {
        line.push('\t');
        line.push_str(name);
        line.push('=');
        for character in value.chars() {
            put_escaped(line, character);
        }
    }
}

/// Appends a character, or an escape if it could forge a field or a line, control a terminal, or disguise a name. The
/// notation is Python's, as in the lines of the admin API.
fn put_escaped(line: &mut String, character: char) {
    match character {
        // The C0 controls, DEL and the C1 controls.
        '\0'..='\x1f' | '\x7f'..='\u{9f}' => {
            line.extend((character as u8).escape_ascii().map(char::from));
        }
        // The bidirectional controls, the zero-width characters, and the line and paragraph separators.
        '\u{61c}'
        | '\u{200b}'..='\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}'
        | '\u{feff}' => {
            let _ = write!(line, "\\u{:04x}", u32::from(character));
        }
        _ => line.push(character),
    }
}

/// Returns whether a `multi` request failed. The response header always reports success, so this inspects the
/// results of the individual operations.
fn is_failed_multi(op: i32, effects: &Effects) -> bool {
    matches!(op, ops::MULTI | ops::MULTI_WITHOUT_TTL)
        && read_header(&mut Reader::new(&effects.body)) == Ok(Some(ops::ERROR))
}

fn mode_name(mode: i64) -> &'static str {
    usize::try_from(mode).ok().and_then(|mode| MODES.get(mode)).copied().unwrap_or_default()
}

/// Formats an ACL as ZooKeeper does, with no separator between entries. Password hashes are masked with `x`.
fn acl_text(set: &SetAcl<'_>) -> String {
    let mut out = String::new();
    for entry in set.acl.entries() {
        let (id, hidden) = match entry.id.split_once(':') {
            Some((user, _)) if entry.scheme == "digest" => (user, ":x"),
            _ => (entry.id, ""),
        };
        let _ = write!(out, "{}:{id}{hidden}:", entry.scheme);
        out.extend(PERMISSIONS.iter().filter(|(bit, _)| entry.perms & bit != 0).map(|(_, c)| c));
    }
    out
}
impl Authenticator {
    /// Enables the audit log and sets the timestamp for subsequent audit lines. `user` is the user that this process
    /// runs as.
    pub fn set_audit_time(&mut self, time: &str, user: &str) {
        let audit = self.audit.get_or_insert_default();
        audit.time = time.into();
        audit.user = user.into();
    }

    /// Takes the audit lines logged since the last call, each ending in a newline.
    pub fn take_audit_lines(&mut self) -> String {
        self.audit.as_mut().map_or_default(|audit| core::mem::take(&mut audit.lines))
    }

    /// Logs a `reconfig` request. Such requests bypass the state machine, so they are logged when the response is sent.
    pub fn audit_reconfig(&mut self, connection: &Connection, succeeded: bool) {
        let Some(audit) = &mut self.audit else {
            return;
        };
        let znode = if succeeded { CONFIG_PATH } else { "" };
        let fields = [("operation", "reconfig"), ("znode", znode)];
        audit.put(connection.session, self.sets.ids(connection.auth), &fields, succeeded);
    }

    /// Logs a write that `auth.applications_file` does not allow, which never reaches the log.
    pub fn audit_refusal(&mut self, connection: &Connection, op: i32, body: &[u8]) {
        let Some(audit) = self.audit.as_mut().filter(|_| is_write(op)) else { return };
        // Nothing paces refusals, so they must leave space for the writes that were applied.
        if audit.lines.len() >= AUDIT_BYTES_MAX / 2 {
            audit.dropped += 1;
        } else {
            audit.add_request(
                connection.session,
                self.sets.ids(connection.auth),
                (op, body),
                false,
            );
        }
    }

    /// Returns the audit log, if it is enabled.
    pub const fn audit(&mut self) -> Option<&mut Audit> {
        self.audit.as_mut()
    }

    pub fn audit_lines_dropped(&self) -> u64 {
        self.audit.as_ref().map_or(0, |audit| audit.dropped)
    }
}
