//! Replays a snapshot and the log after it, to list the changes to znodes or to rebuild an earlier state
//! (docs/design/recovery.md#history-by-replay).
//!
//! The log stores requests, not their results, so the requests must be executed again. Only execution reveals
//! whether a request succeeded, which zxid and sequential name it got, and which znodes a session expiry deleted.
//!
//! This module runs only in tools, never in a serving member, so it does not limit the work per call. A replay can
//! also stop in the middle of a log entry.

use std::collections::BTreeMap;

use crate::auth::AuthId;
use crate::entry::{Entry, Request};
use crate::error::ErrorCode;
use crate::front::FatalError;
use crate::jute::{Malformed, Reader};
use crate::machine::{Effects, Event, EventKind, Kind, Machine, Published, SetAcl, Turn, Verdict};
use crate::ops;

/// One successful change to one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub zxid: i64,
    /// The zxid of the state before the change.
    pub previous_zxid: i64,
    /// The encoded ACL that a deleted znode had. Empty for other operations.
    pub acl: Vec<u8>,
    /// One of `create`, `delete`, `set` and `set_acl`.
    pub operation: &'static str,
    pub path: String,
    /// One of `request`, `multi`, `import`, `session_closed`, `session_expired` and `cleanup`.
    pub cause: &'static str,
    /// Whether a created or deleted znode is ephemeral.
    pub is_ephemeral: bool,
    /// The session that sent the request. If an ephemeral znode was deleted because its session ended, this is the
    /// session that owned the znode.
    pub session: i64,
    /// The client's identities as `scheme:id`, without password hashes.
    pub identities: Vec<String>,
}

/// The point at which a replay stops. Both bounds are inclusive.
#[derive(Clone, Copy, Debug)]
pub struct Until {
    pub zxid: i64,
    pub time_ms: i64,
}

/// Returns whether `path` is `root` or one of its descendants.
fn is_in_subtree(path: &str, root: &str) -> bool {
    path.strip_prefix(root)
        .is_some_and(|rest| rest.is_empty() || root == "/" || rest.starts_with('/'))
}

/// A state machine that applies entries up to a given point, and optionally records what they change.
pub struct Replay {
    pub machine: Machine,
    effects: Effects,
    /// Where the replay stopped inside the current log entry, as (batch index, request index). `None` between
    /// entries.
    interrupted_at: Option<(usize, usize)>,
    previous_zxid: i64,
    /// The root of the subtree whose changes are recorded.
    recorded_root: Option<String>,
    changes: Vec<Change>,
    sequence_counters: Option<BTreeMap<String, u64>>,
}

impl Replay {
    /// Creates a replay that starts from the empty state at log entry 1. To start from a later entry, restore a
    /// snapshot into `machine`.
    pub fn new(seed: u64) -> Self {
        Self {
            machine: Machine::new(seed),
            effects: Effects::default(),
            interrupted_at: None,
            previous_zxid: 0,
            recorded_root: None,
            changes: Vec::new(),
            sequence_counters: None,
        }
    }

    /// Starts recording the changes to `path`, its descendants and its ancestors.
    pub fn record_changes(&mut self, path: String) {
        self.recorded_root = Some(path);
    }

    /// Returns the changes recorded since the last call, in order.
    pub fn take_changes(&mut self) -> Vec<Change> {
        core::mem::take(&mut self.changes)
    }

    /// Starts recording the sequence numbers that are assigned to new znodes.
    pub fn record_sequence_counters(&mut self) {
        self.sequence_counters = Some(BTreeMap::new());
    }

    /// Stops recording sequence numbers. Returns a map from each parent path to the highest sequence number assigned
    /// under it, plus one.
    pub fn take_sequence_counters(&mut self) -> BTreeMap<String, u64> {
        self.sequence_counters.take().unwrap_or_default()
    }

    /// Returns the zxid that was current before the most recent request was applied. An import can skip zxids, so this
    /// is not always the last zxid minus one.
    pub const fn previous_zxid(&self) -> i64 {
        self.previous_zxid
    }

    /// Applies a log entry's requests until the stop point `until` is reached. An empty payload is a no-op entry.
    ///
    /// Returns whether the whole entry was applied. If not, the next call must pass the same entry.
    ///
    /// # Errors
    /// Fails if the entry is malformed, has an unsupported format or is not the next in the log.
    pub fn apply(&mut self, index: u64, payload: &[u8], until: Until) -> Result<bool, FatalError> {
        if payload.is_empty() {
            self.machine.begin(index, None)?;
            return Ok(true);
        }
        let entry = Entry::decode(payload)?;
        let resume_at = self.interrupted_at.take();
        if resume_at.is_none() {
            if entry.time_ms > until.time_ms || self.has_reached(until) {
                return Ok(false);
            }
            self.machine.begin(index, Some(entry.time_ms))?;
            self.machine.set_rules(entry.rules);
        }
        let (first_batch, first_request) = resume_at.unwrap_or_default();
        for (number, mut batch) in entry.batches.into_iter().enumerate().skip(first_batch) {
            let is_resumed = resume_at.is_some() && number == first_batch;
            if !is_resumed && !matches!(self.machine.admit(batch.id), Verdict::Apply) {
                continue;
            }
            let mut position = 0;
            while let Some(request) = batch.next_request()? {
                if !is_resumed || position >= first_request {
                    if self.has_reached(until) {
                        self.interrupted_at = Some((number, position));
                        return Ok(false);
                    }
                    let auth = batch.auth_lists.get(usize::from(request.auth)).ok_or(Malformed)?;
                    self.execute(&request, auth);
                }
                position += 1;
            }
        }
        self.machine.compact(payload.len());
        Ok(true)
    }

    /// Returns whether the replay has reached the zxid in `until`. The bootstrap request does not consume a zxid, so it
    /// is applied even if the target is zxid 0.
    const fn has_reached(&self, until: Until) -> bool {
        self.machine.last_zxid() >= until.zxid && self.machine.bootstrapped()
    }

    fn execute(&mut self, request: &Request<'_>, auth: &[AuthId]) {
        self.previous_zxid = self.machine.last_zxid();
        let mut effects = core::mem::take(&mut self.effects);
        while !self.machine.apply(request, auth, &mut effects, Turn::UNLIMITED) {}
        loop {
            match self.machine.next_event(&mut effects, Turn::UNLIMITED) {
                Published::Event(event) => {
                    self.on_event(request, auth, event, effects.path(&event));
                }
                Published::Yield => {}
                Published::Finished => break,
            }
        }
        // The loop above records a change for each watch event. Setting an ACL triggers no watch event, so record
        // that change from the request itself.
        if request.op == ops::SET_ACL
            && effects.error == ErrorCode::OK
            && let Ok(set) = SetAcl::read(&mut Reader::new(request.body))
        {
            self.record(request, auth, "set_acl", set.path, None, None);
        }
        self.effects = effects;
    }

    fn on_event(&mut self, request: &Request<'_>, auth: &[AuthId], event: Event, path: &str) {
        match event.kind {
            EventKind::Created => {
                // `event.detail` is ZooKeeper's create mode. Modes 2, 3 and 6 are sequential, and 1 and 3 are
                // ephemeral.
                if matches!(event.detail, 2 | 3 | 6) {
                    self.record_sequence_number(path);
                }
                let owner = matches!(event.detail, 1 | 3).then_some(request.session);
                self.record(request, auth, "create", path, owner, None);
            }
            EventKind::Deleted => {
                let is_ephemeral = matches!(Kind::of(event.detail), Kind::Ephemeral(_));
                let owner = is_ephemeral.then_some(event.detail);
                self.record(request, auth, "delete", path, owner, Some(event.acl));
            }
            EventKind::DataChanged => self.record(request, auth, "set", path, None, None),
            EventKind::ChildrenChanged => {}
        }
    }

    /// Records a change if `path` is being recorded. `owner` is the owning session if the znode is ephemeral.
    fn record(
        &mut self,
        request: &Request<'_>,
        auth: &[AuthId],
        operation: &'static str,
        path: &str,
        owner: Option<i64>,
        acl: Option<u32>,
    ) {
        let is_related = |root: &str| is_in_subtree(path, root) || is_in_subtree(root, path);
        if !self.recorded_root.as_deref().is_some_and(is_related) {
            return;
        }
        let (cause, session) = match request.op {
            ops::MULTI | ops::MULTI_WITHOUT_TTL => ("multi", request.session),
            ops::IMPORT => ("import", request.session),
            ops::CLOSE_SESSION => ("session_closed", request.session),
            // One request can expire several sessions. Attribute the deletion of each ephemeral znode to the
            // session that owned it.
            ops::EXPIRE_SESSIONS => ("session_expired", owner.unwrap_or_default()),
            ops::COLLECT => ("cleanup", 0),
            _ => ("request", request.session),
        };
        self.changes.push(Change {
            zxid: self.machine.last_zxid(),
            previous_zxid: self.previous_zxid,
            acl: acl.map_or_default(|id| self.machine.acl(id).to_vec()),
            operation,
            path: path.to_owned(),
            cause,
            is_ephemeral: owner.is_some(),
            session,
            identities: auth.iter().filter_map(display_name).collect(),
        });
    }

    fn record_sequence_number(&mut self, path: &str) {
        let Some(counters) = &mut self.sequence_counters else { return };
        // The number cannot be parsed from the name: it has no fixed length, and may follow other digits.
        let Some((parent, _)) = path.rsplit_once('/') else { return };
        let (parent, store) = (if parent.is_empty() { "/" } else { parent }, self.machine.store());
        let Some(id) = store.lookup(parent) else { return };
        let counter = counters.entry(parent.into()).or_default();
        *counter = store.meta(id).creates.max(*counter);
    }
}

/// Formats an identity as `scheme:id`, without its password hash. Returns `None` for internal identities that do not
/// name a user: the empty SASL identity, and the superuser identity, which every client has if ACLs are disabled.
fn display_name(identity: &AuthId) -> Option<String> {
    match (&*identity.scheme, &*identity.id) {
        ("sasl", "") | ("super", _) => None,
        (scheme, _) => Some(format!("{scheme}:{}", identity.public_id())),
    }
}
