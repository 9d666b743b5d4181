//! The replicated session table, including the connection that owns each session.
//!
//! All changes come through the log. Deciding when a session expires needs a clock, so that is done in the `front`
//! module on the leader.

use std::collections::BTreeMap;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader, Writer};

use super::digest;
use super::effects::{Attached, Effects, SessionOpened};
use super::hold::Hold;

/// Size of the cluster ID.
pub const CLUSTER_ID_BYTES: usize = 16;
/// Size of the secret from which session passwords are derived.
pub const SECRET_BYTES: usize = 32;

/// The replicated attributes of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionView {
    pub timeout_ms: i32,
    /// The longest timeout that this session had before a reconnect shortened it (0 if none did). An earlier connection
    /// may still hold a lease of that duration.
    pub former_timeout_ms: i32,
    /// The connection that owns the session, as (random ID of the member's process, connection ID).
    pub owner: (u64, u64),
    /// Whether the session came from ZooKeeper and keeps ZooKeeper's password. Replacing the password would end the
    /// session if the response with the new one were lost, or after a rollback to ZooKeeper.
    pub has_zookeeper_password: bool,
}

impl SessionView {
    pub(super) const fn new(timeout_ms: i32, owner: (u64, u64)) -> Self {
        Self { timeout_ms, former_timeout_ms: 0, owner, has_zookeeper_password: false }
    }

    /// Returns whether the session was imported, and its client has not reconnected yet.
    pub const fn awaits_client(&self) -> bool {
        self.owner.0 == IMPORTED_ORIGIN
    }
}

/// The cluster ID and secret, set by the first log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterIdentity {
    pub cluster_id: [u8; CLUSTER_ID_BYTES],
    pub secret: [u8; SECRET_BYTES],
}

#[derive(Debug, Default)]
pub struct Sessions {
    pub(super) identity: Option<ClusterIdentity>,
    pub(super) next_id: i64,
    pub(super) live: BTreeMap<i64, SessionView>,
    /// Sum of the digests of all sessions.
    pub(super) digest: u64,
    pub(super) hold: Hold,
}

impl Sessions {
    /// Applies the `BOOTSTRAP` request, which sets the cluster identity, the first session ID and optionally the hold.
    /// Fails if the cluster is already bootstrapped.
    pub fn bootstrap(&mut self, body: &[u8]) -> Result<(), ErrorCode> {
        let mut reader = Reader::new(body);
        let identity =
            ClusterIdentity { cluster_id: array(reader.buf()?)?, secret: array(reader.buf()?)? };
        let first = reader.i64()?;
        if self.identity.is_some() || first <= 0 {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        self.identity = Some(identity);
        self.next_id = first;
        if reader.bool() == Ok(true) {
            self.hold = Hold::Held;
        }
        Ok(())
    }

    pub fn get(&self, session: i64) -> Option<SessionView> {
        self.live.get(&session).copied()
    }

    /// Derives a session's password from the cluster secret, so that it is unguessable and valid only in this cluster.
    /// An imported session keeps the password that it had.
    pub fn password(&self, session: i64) -> [u8; 16] {
        if self.get(session).is_some_and(|view| view.has_zookeeper_password) {
            return zookeeper_password(session);
        }
        let mut password = [0; 16];
        let secret: &[u8] = self.identity.as_ref().map_or(&[], |identity| &identity.secret);
        // HMAC accepts keys of any length, so this cannot fail.
        if let Ok(mut hmac) = Hmac::<Sha256>::new_from_slice(secret) {
            hmac.update(&session.to_be_bytes());
            password.copy_from_slice(&hmac.finalize().into_bytes()[..16]);
        }
        password
    }

    /// Returns whether the client of an imported session has seen a later zxid than the imported data includes.
    pub fn has_seen_lost_writes(&self, session: i64, last_zxid_seen: i64) -> bool {
        self.get(session)
            .is_some_and(|view| view.awaits_client() && last_zxid_seen > view.owner.1 as i64)
    }

    /// Lets clients resume imported sessions if their last seen zxid is at most `zxid`.
    pub(super) fn allow_imported_resume(&mut self, zxid: i64) {
        self.update_all(|view| {
            if view.awaits_client() {
                (view.owner.1, view.has_zookeeper_password) = (zxid as u64, true);
            }
        });
    }

    /// Sets a new identity, which invalidates the password of every session.
    pub(super) fn replace_identity(&mut self, identity: ClusterIdentity) {
        self.identity = Some(identity);
        self.update_all(|view| view.has_zookeeper_password = false);
    }

    fn update_all(&mut self, update: impl Fn(&mut SessionView)) {
        self.digest = 0;
        for (session, view) in &mut self.live {
            update(view);
            self.digest = self.digest.wrapping_add(digest_of(*session, *view));
        }
    }

    /// Checks that the session exists and that this connection owns it.
    pub fn check(&self, session: i64, owner: (u64, u64)) -> Result<i64, ErrorCode> {
        match self.live.get(&session) {
            None => Err(ErrorCode::SESSION_EXPIRED),
            Some(view) if view.owner != owner => Err(ErrorCode::SESSION_MOVED),
            Some(_) => Ok(session),
        }
    }

    /// Raises the next session ID to one that contains `time_ms`, for a client of the process `origin`.
    ///
    /// A disk that is restored from a copy has forgotten the sessions that were opened since, but their clients have
    /// not. A counter would issue those IDs again, and with them the passwords. The invariants are:
    ///
    /// 1. IDs only rise, so one history never repeats an ID.
    /// 2. An ID contains the time of its entry, within `AHEAD_MAX`, so a later history does not repeat it either.
    /// 3. If the clock repeats itself too, `origin` still separates two sessions of one millisecond, except by chance.
    pub(super) fn advance_to(&mut self, time_ms: i64, origin: u64) {
        let dated = id_at(self.next_id, time_ms) + (origin % FIRST_COUNTS) as i64;
        if self.next_id.saturating_sub(dated) <= AHEAD_MAX {
            self.next_id = self.next_id.max(dated);
        } else if let Some(above) = dated.checked_add(FIRST_ID) {
            // The IDs were imported, or the clock was once wrong. The next value of the top byte restores invariant 2.
            self.next_id = above;
        }
    }

    pub fn create(
        &mut self,
        body: &[u8],
        owner: (u64, u64),
        effects: &mut Effects,
    ) -> Result<(), ErrorCode> {
        let timeout_ms = Reader::new(body).i32()?;
        if self.identity.is_none() {
            return Err(ErrorCode::SYSTEM_ERROR);
        }
        // An imported session may have any ID.
        while self.live.contains_key(&self.next_id) {
            self.next_id = self.next_id.wrapping_add(1);
        }
        let session = self.next_id;
        self.next_id = session.wrapping_add(1);
        let view = SessionView::new(timeout_ms, owner);
        self.live.insert(session, view);
        self.digest = self.digest.wrapping_add(digest_of(session, view));
        effects.session_opened =
            Some(SessionOpened { session, timeout_ms, password: self.password(session) });
        Ok(())
    }

    /// Makes a connection the session's owner, and applies the renegotiated timeout if the request body
    /// contains one.
    pub fn attach(
        &mut self,
        session: i64,
        body: &[u8],
        owner: (u64, u64),
        effects: &mut Effects,
    ) -> Result<(), ErrorCode> {
        let password = self.password(session);
        let view = self.live.get_mut(&session).ok_or(ErrorCode::SESSION_EXPIRED)?;
        let before = *view;
        if !body.is_empty() {
            view.timeout_ms = Reader::new(body).i32()?;
        }
        if view.timeout_ms < before.timeout_ms {
            view.former_timeout_ms = view.former_timeout_ms.max(before.timeout_ms);
        }
        view.owner = owner;
        let timeout_ms = view.timeout_ms;
        let (old, new) = (digest_of(session, before), digest_of(session, *view));
        self.digest = self.digest.wrapping_sub(old).wrapping_add(new);
        let previous_owner = (before.owner != owner).then_some(before.owner);
        effects.attached = Some(Attached { session, timeout_ms, password, previous_owner });
        Ok(())
    }

    /// Closes a session, if it exists. `Machine::next_event` deletes its ephemeral znodes.
    pub fn close(&mut self, session: i64, effects: &mut Effects) {
        if let Some(view) = self.live.remove(&session) {
            self.digest = self.digest.wrapping_sub(digest_of(session, view));
            effects.sessions_closed.push(session);
        }
    }

    /// Closes each listed session, unless it moved to another connection after the leader decided to expire it.
    pub fn expire(&mut self, body: &[u8], effects: &mut Effects) -> Result<(), ErrorCode> {
        let mut reader = Reader::new(body);
        let count = reader.vec_len()?.unwrap_or(0);
        // Check the length before closing any session, so that a truncated request has no effect.
        if reader.rest().len() != count * EXPIRY_BYTES {
            return Err(ErrorCode::MARSHALLING_ERROR);
        }
        while !reader.is_empty() {
            let (session, owner) = (reader.i64()?, (reader.u64()?, reader.u64()?));
            if self.check(session, owner).is_ok() {
                self.close(session, effects);
            }
        }
        Ok(())
    }

    /// Iterates over the imported sessions whose clients have not reconnected yet.
    pub(super) fn imported(&self) -> impl Iterator<Item = i64> + '_ {
        self.live.iter().filter(|(_, view)| view.awaits_client()).map(|(session, _)| *session)
    }

    /// Inserts or replaces an imported session.
    pub(super) fn insert_imported(&mut self, session: i64, timeout_ms: i32) {
        let view = SessionView::new(timeout_ms, (IMPORTED_ORIGIN, 0));
        self.remove_imported(session);
        self.digest = self.digest.wrapping_add(digest_of(session, view));
        self.live.insert(session, view);
    }

    /// Removes an imported session.
    pub(super) fn remove_imported(&mut self, session: i64) {
        if let Some(view) = self.live.remove(&session) {
            self.digest = self.digest.wrapping_sub(digest_of(session, view));
        }
    }

    /// Finishes an import: sets the cluster identity, and starts new session IDs above the imported ones.
    pub(super) fn begin_after(&mut self, identity: ClusterIdentity) {
        let highest = self.live.last_key_value().map_or(0, |(session, _)| *session);
        self.next_id = highest.max(FIRST_ID).saturating_add(1);
        self.identity = Some(identity);
    }

    pub(super) fn put(session: i64, view: SessionView, out: &mut Vec<u8>) {
        out.put_i64(session);
        out.put_i32(view.timeout_ms);
        out.put_i32(view.former_timeout_ms);
        out.put_u64(view.owner.0);
        out.put_u64(view.owner.1);
        if view.has_zookeeper_password {
            out.put_bool(true);
        }
    }

    pub(super) fn restore(&mut self, record: &mut Reader<'_>) -> Result<(), Malformed> {
        let session = record.i64()?;
        let (timeout_ms, former_timeout_ms) = (record.i32()?, record.i32()?);
        let owner = (record.u64()?, record.u64()?);
        let has_zookeeper_password = !record.is_empty() && record.bool()?;
        let view = SessionView { timeout_ms, former_timeout_ms, owner, has_zookeeper_password };
        self.digest = self.digest.wrapping_add(digest_of(session, view));
        match self.live.insert(session, view) {
            None => Ok(()),
            Some(_) => Err(Malformed),
        }
    }
}

/// A placeholder for the owning process of an imported session, used until its client reconnects. No real process
/// has this ID. The other half of the owner is then the highest zxid that the client may have seen.
const IMPORTED_ORIGIN: u64 = 0;
/// The `superSecret` constant from which ZooKeeper derives session passwords.
const PASSWORD_SEED: i64 = 0xB341_5C00;

/// Returns the password that ZooKeeper issues for a session: the first 16 bytes of Java's `Random`.
pub fn zookeeper_password(session: i64) -> [u8; 16] {
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let seed = session ^ PASSWORD_SEED;
    let (mut state, mut out) = ((seed as u64 ^ MULTIPLIER) & MASK, [0; 16]);
    for word in out.as_chunks_mut::<4>().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(11) & MASK;
        word.copy_from_slice(&((state >> 16) as u32).to_le_bytes());
    }
    out
}

/// The lowest session ID of a ZooKeeper server with ID 1. ZooKeeper stores the server ID in the top byte.
const FIRST_ID: i64 = 1 << 56;

/// Returns a starting session ID that is derived from the time, so that earlier IDs are not reused.
///
/// As in ZooKeeper, the ID consists of a server ID byte (copied from the session ID `like`), the time in
/// milliseconds, and a 16-bit counter.
pub const fn id_at(like: i64, now_ms: i64) -> i64 {
    like & !TIME_BITS | (now_ms << 16) & TIME_BITS
}

const TIME_BITS: i64 = 0x00FF_FFFF_FFFF_FFFF;
/// The number of values at which the counter of a millisecond may start. The upper half is left for counting.
const FIRST_COUNTS: u64 = 1 << 15;
/// How far a burst of sessions may carry the IDs ahead of the time: 100 ms, which is less than a restart takes.
const AHEAD_MAX: i64 = 100 << 16;

/// Encoded size of one session in `EXPIRE_SESSIONS`: session i64, origin u64, connection u64.
const EXPIRY_BYTES: usize = 8 + 8 + 8;

fn digest_of(session: i64, view: SessionView) -> u64 {
    let (origin, conn) = view.owner;
    let timeouts =
        (u64::from(view.former_timeout_ms as u32) << 32) | u64::from(view.timeout_ms as u32);
    digest::of_words(&[session as u64, timeouts, origin, conn])
        .wrapping_add(view.has_zookeeper_password.into())
}

fn array<const N: usize>(bytes: Option<&[u8]>) -> Result<[u8; N], Malformed> {
    bytes.unwrap_or_default().try_into().map_err(|_| Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected bytes come from `new Random(…).nextBytes` in Java 17.
    #[test]
    fn random_bytes_match_the_java_random_generator() {
        let java = [81, 208, 175, 74, 183, 96, 250, 197, 234, 242, 159, 143, 90, 150, 66, 58];
        assert_eq!(zookeeper_password(5), java);
    }
}
