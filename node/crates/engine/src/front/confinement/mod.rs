//! Confines each application to its own top-level znodes (`auth.applications_file`).
//!
//! ```text
//! applications   turns the file's lines and a connection's identities into its `Scope`
//! access         decides whether a scope allows a request
//! unlisted       lets the sessions that have no line expire
//! ```
//!
//! Nothing here is replicated. A member refuses a write before it proposes it, so members with different files
//! cannot diverge. See docs/design/sessions.md#applications.

pub mod access;
pub mod applications;
pub mod unlisted;

use access::{Denial, may_watch};
use applications::{Applications, Scope};
use unlisted::Logins;

use super::auth::own_ids;
use super::connection::{Connection, State, StatusResponse};
use super::read::task::{CATCH_UP_ZXID, ONE_SHOT_LISTS};
use super::{Action, Front};
use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader};
use crate::ops;

pub const UNLISTED: &str = "the client has no line in auth.applications_file";

impl Front {
    /// Replaces the lines of `auth.applications_file`, also for the open connections. A connection whose scope and
    /// identities stay the same is not disturbed.
    pub fn set_applications(&mut self, applications: Applications) {
        let listed = applications.logins().map(|login| self.config.hash_identity(login));
        self.unlisted.lift_bars(&listed.collect());
        self.auth.set_applications(applications);
        let changed: Vec<(u64, Scope)> = (self.connections.iter())
            .map(|connection| (connection, self.auth.scope_of(connection, &self.config)))
            .filter(|(c, scope)| c.scope != *scope || self.auth.has_outdated_pin(c))
            .map(|(connection, scope)| (connection.id, scope))
            .collect();
        for (id, scope) in changed {
            self.change_access(id, scope);
        }
        self.enforce_budget();
    }

    fn change_access(&mut self, id: u64, scope: Scope) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let before = core::mem::replace(&mut connection.scope, scope);
        if connection.scope.is_empty() && connection.session != 0 {
            return self.bar(id);
        }
        let has_outdated_pin = self.auth.has_outdated_pin(connection);
        // A streamed multiRead is decided twice, and both passes must produce the same bytes.
        if !connection.suspended.is_empty() {
            self.close(id, Action::Abort, "the client's access changed during a large read");
        }
        self.review_access(id, &before);
        // The client reconnects, and gets the identities that its certificate has now.
        if has_outdated_pin {
            self.close(
                id,
                Action::Close,
                "the pin of the client's certificate was added or removed",
            );
        }
    }

    /// Brings a connection's watches and its wait for a line in step with its scope, which was `before`. Call it after
    /// a login, and after a change of the lines.
    pub(super) fn review_access(&mut self, id: u64, before: &Scope) {
        if self.connections.get(id).is_some_and(|c| c.scope != *before) {
            self.release_events(id, before);
            self.review_held_zxid(id, before);
        }
        self.review_login(id);
    }

    /// Holds a connection's zxid at that of its `setWatches` request, if this member may keep an event of those watches
    /// from it that another list would allow. Call it before the header of the response is written.
    pub(super) fn hold_zxid_for_restored(&mut self, id: u64, body: &[u8]) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        // Without its identity, the client fails the ACL checks of events inside its scope too.
        let lacks_pin = self.auth.lacks_pin(connection);
        if connection.scope == Scope::Tree && !lacks_pin {
            return;
        }
        self.machine.meter().charge_processing(body.len());
        let is_withheld = |path: &str| lacks_pin || !may_watch(&connection.scope, path);
        if let Ok(Some(since)) = since_if_any_one_shot(body, is_withheld) {
            connection.held_zxid = Some(since.min(connection.held_zxid.unwrap_or(since)));
        }
    }

    /// Holds a connection's zxid if a one-shot watch has left its scope, and releases it once none is outside.
    fn review_held_zxid(&mut self, id: u64, before: &Scope) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        let is_outside = |path: &str| !may_watch(&connection.scope, path);
        if connection.held_zxid.is_none() {
            let is_lost = |path: &str| may_watch(before, path) && is_outside(path);
            if !connection.scope.includes(before) && self.watches.has_one_shot(id, is_lost) {
                connection.held_zxid = Some(self.machine.visible_zxid());
            }
            return;
        }
        // A suspended `setWatches` has not set all its watches yet.
        let is_needed = self.auth.lacks_pin(connection)
            || !connection.suspended.is_empty()
            || self.watches.has_one_shot(id, is_outside);
        connection.held_zxid = connection.held_zxid.filter(|_| is_needed);
    }

    /// Sends a connection the events that were withheld because they were outside its scope `before`.
    fn release_events(&mut self, id: u64, before: &Scope) {
        let Some(connection) = self.connections.get(id).filter(|c| !before.includes(&c.scope))
        else {
            return;
        };
        let is_gained = |path: &str| may_watch(&connection.scope, path) && !may_watch(before, path);
        let released = self.watches.release(id, is_gained);
        for (kind, path) in &released.events {
            let Some(connection) = self.connections.open_output(id) else { return };
            connection.xid_width.put_event(&mut connection.out, *kind as i32, CATCH_UP_ZXID, path);
            connection.metrics.sent += 1;
        }
        // A client with a persistent watch reads the znodes again after it reconnects.
        if released.has_gap {
            self.close(id, Action::Close, "the client has gained znodes that it was watching");
        }
    }

    /// Starts or ends the wait for a line. Call it when a connection has gained a session or an identity.
    pub(super) fn review_login(&mut self, id: u64) {
        let Some(connection) = self.connections.get(id) else { return };
        if !connection.scope.is_empty() {
            self.unlisted.forget(connection.session);
        } else if connection.session != 0 && !connection.read_only {
            self.unlisted.await_line(connection.session, self.logins_of(connection));
        }
    }

    fn logins_of(&self, connection: &Connection) -> Logins {
        let identities = self.auth.ids(connection.auth).iter();
        identities.map(|identity| self.config.hash_identity(identity)).collect()
    }

    /// Returns whether a connection must not resume `session`. A certificate or an address with a line lifts the bar.
    pub(super) fn is_barred(&self, id: u64, session: i64) -> bool {
        self.unlisted.is_barred(session)
            && self.connections.get(id).is_some_and(|c| c.scope.is_empty())
    }

    /// Returns whether a request may proceed. Otherwise, it has been refused.
    pub(super) fn confine(
        &mut self,
        id: u64,
        (xid, op): (i64, i32),
        body: &[u8],
        now_us: i64,
    ) -> bool {
        let Some(connection) = self.connections.get(id) else { return false };
        if connection.scope == Scope::Tree {
            return true;
        }
        // Clients repeat their logins before anything else, so this one will get no line.
        let has_finished_login = connection.has_resumed
            && !matches!(op, ops::AUTH | ops::SASL | ops::IMPORT_STATUS | ops::CLOSE_SESSION);
        if has_finished_login && connection.scope.is_empty() {
            self.auth.audit_refusal(connection, op, body);
            self.bar(id);
            return false;
        }
        let Err(denial) = access::decide(&connection.scope, op, body, &self.machine) else {
            return true;
        };
        self.auth.audit_refusal(connection, op, body);
        self.record_denial(id, &denial);
        let response = StatusResponse {
            failed_part: denial.part,
            ..StatusResponse::error(ErrorCode::NO_AUTH)
        };
        self.queue_status(id, xid, op, response, now_us);
        false
    }

    /// Bars the sessions that have been here for their whole timeout without a line.
    pub(super) fn check_unlisted(&mut self) {
        // A client cannot log in while this member has no leader, or while its login waits behind others.
        let is_excused = self.read_only() || self.sessions.has_login_backlog();
        let clock_us = self.sessions.clock_us();
        for session in self.unlisted.tick(clock_us, is_excused, &self.machine, self.config.origin) {
            if let Some(id) = self.sessions.conn(session) {
                self.bar(id);
            }
        }
    }

    /// Closes a connection that has no line, and keeps its session from being resumed here.
    fn bar(&mut self, id: u64) {
        let Some(connection) = self.connections.get(id).filter(|c| c.state != State::Closed) else {
            return;
        };
        if !connection.read_only {
            self.unlisted.bar(connection.session, self.logins_of(connection));
        }
        let identities = own_ids(self.auth.ids(connection.auth), self.config.skip_acl);
        self.rejections.record_unlisted(&connection.address, identities);
        self.close(id, Action::Close, UNLISTED);
    }

    fn record_denial(&mut self, id: u64, denial: &Denial<'_>) {
        if let Some(connection) = self.connections.get(id) {
            let identities = own_ids(self.auth.ids(connection.auth), self.config.skip_acl);
            self.rejections.record_denial(&connection.address, identities, denial.path);
        }
    }
}

/// Returns the zxid of a `setWatches` request, if it has a one-shot watch on a path for which `is_wanted` is true.
fn since_if_any_one_shot(
    body: &[u8],
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Option<i64>, Malformed> {
    let mut reader = Reader::new(body);
    let since = reader.i64()?;
    for _ in 0..ONE_SHOT_LISTS {
        for _ in 0..reader.vec_len()?.unwrap_or(0) {
            if is_wanted(reader.string()?) {
                return Ok(Some(since));
            }
        }
    }
    Ok(None)
}
