//! The hold, which keeps clients out of an ensemble while a migration fills it, and the import records that control it
//! (docs/design/migration.md#the-import-record).
//!
//! ```text
//! control = 0xff, kind u8, fields
//! 1 hold     closes all imported sessions
//! 2 session  ID i64, timeout i32          a timeout of 0 closes the session
//! 3 release  zxid i64, znodes u64, sessions u64, the body of a setData for the import record
//! ```
//!
//! A held ensemble expires nothing, and accepts sessions, ephemeral znodes and quotas in an import. The release
//! succeeds only together with its compare-and-swap on the import record, and only if the ensemble has the stated
//! numbers of znodes and sessions. Zero znodes skip that comparison. An ensemble is never held again after its release.

use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader};

use super::context::Context;
use super::effects::Effects;
use super::path::{CONFIG, IMPORT_RECORD, PROC, QUOTA};
use super::sessions::Sessions;
use super::set::SetData;
use super::tree::Tree;

/// The first byte of a control record. No record of a znode has all flags.
pub const CONTROL: u8 = 0xff;

/// Whether a migration keeps clients out of the ensemble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Hold {
    #[default]
    Never,
    Held,
    Released,
}

/// An import record that does not describe a znode.
#[derive(Clone, Copy, Debug)]
pub enum Control<'a> {
    Hold,
    Session { session: i64, timeout_ms: i32 },
    Release { zxid: i64, contents: (u64, u64), record: SetData<'a> },
}

impl<'a> Control<'a> {
    /// Decodes a control record after its first byte.
    pub fn read(body: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(match body.u8()? {
            1 => Self::Hold,
            2 => Self::Session { session: body.i64()?, timeout_ms: body.i32()? },
            3 => Self::Release {
                zxid: body.i64()?,
                contents: (body.u64()?, body.u64()?),
                record: SetData::read(body)?,
            },
            _ => return Err(Malformed),
        })
    }

    pub(super) fn apply(
        &self,
        tree: &mut Tree,
        sessions: &mut Sessions,
        context: &Context<'_>,
        effects: &mut Effects,
    ) -> Result<(), ErrorCode> {
        match *self {
            Self::Hold if sessions.hold != Hold::Released => {
                sessions.hold = Hold::Held;
                tree.store.meter().charge(sessions.live.len());
                for session in sessions.imported().collect::<Vec<_>>() {
                    sessions.close(session, effects);
                }
            }
            Self::Session { session, timeout_ms } if sessions.hold == Hold::Held => {
                if sessions.get(session).is_some_and(|view| !view.awaits_client()) {
                    return Err(ErrorCode::NODE_EXISTS);
                }
                if timeout_ms > 0 {
                    sessions.insert_imported(session, timeout_ms);
                    effects.sessions_imported.push(session);
                } else {
                    sessions.close(session, effects);
                }
            }
            Self::Release { zxid, contents, record } if record.path == IMPORT_RECORD => {
                tree.store.meter().charge(sessions.live.len());
                if contents.0 != 0 && contents != count_contents(tree, sessions) {
                    return Err(ErrorCode::RUNTIME_INCONSISTENCY);
                }
                let results = effects.body.len();
                record.run(tree, context, effects)?;
                effects.body.truncate(results);
                if sessions.hold == Hold::Held {
                    sessions.hold = Hold::Released;
                    sessions.allow_imported_resume(zxid);
                    effects.sessions_imported.extend(sessions.imported());
                }
            }
            _ => return Err(ErrorCode::BAD_ARGUMENTS),
        }
        Ok(())
    }
}

/// Returns the numbers of znodes and imported sessions, without the system znodes that a source may lack.
pub(super) fn count_contents(tree: &Tree, sessions: &Sessions) -> (u64, u64) {
    let system = [PROC, QUOTA, CONFIG, IMPORT_RECORD].into_iter();
    let present = system.filter(|path| tree.find(path).is_ok()).count();
    (tree.store.node_count() - present as u64, sessions.imported().count() as u64)
}
