//! multi: several writes as one, all or none, at one zxid; and the framing that multiRead shares.

use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader, Writer};
use crate::ops;

use super::conditions::{CheckNotExists, CheckStat};
use super::context::Context;
use super::create::Create;
use super::delete::Delete;
use super::delete_subtree::{self, DeleteSubtree};
use super::effects::Effects;
use super::quota;
use super::set::{Check, SetData};
use super::tree::Tree;
use super::work::{self, Turn};

/// One operation of a multi.
#[derive(Clone, Copy, Debug)]
pub enum Operation<'a> {
    Create(Create<'a>),
    Delete(Delete<'a>),
    SetData(SetData<'a>),
    Check(Check<'a>),
    CheckNotExists(CheckNotExists<'a>),
    CheckStat(CheckStat<'a>),
    TryDelete(Delete<'a>),
    DeleteSubtree(DeleteSubtree<'a>),
}

impl<'a> Operation<'a> {
    pub fn read(op: i32, body: &mut Reader<'a>) -> Result<Self, Malformed> {
        // They all begin with a path, and ZooKeeper reads no multi that has null for one.
        let mut ahead = *body;
        ahead.path()?;
        Ok(match op {
            ops::CREATE | ops::CREATE2 | ops::CREATE_CONTAINER | ops::CREATE_TTL => {
                Self::Create(Create::read(op, body)?.in_multi()?)
            }
            ops::DELETE => Self::Delete(Delete::read(body)?),
            ops::SET_DATA => Self::SetData(SetData::read(body)?),
            ops::CHECK => Self::Check(Check::read(body)?),
            ops::CREATE_IF_NOT_EXISTS => Self::Create(Create::read(op, body)?),
            ops::CHECK_NOT_EXISTS => Self::CheckNotExists(CheckNotExists::read(body)?),
            ops::CHECK_STAT => Self::CheckStat(CheckStat::read(body)?),
            ops::TRY_REMOVE => Self::TryDelete(Delete::read(body)?),
            ops::REMOVE_RECURSIVE => Self::DeleteSubtree(DeleteSubtree::read(body)?),
            _ => return Err(Malformed),
        })
    }

    /// The type in the header of its result.
    const fn result_op(&self) -> i32 {
        match self {
            Self::Create(create) if create.answers_stat() => ops::CREATE2,
            Self::Create(create) => create.op,
            Self::Delete(_) => ops::DELETE,
            Self::SetData(_) => ops::SET_DATA,
            Self::Check(_) => ops::CHECK,
            Self::CheckNotExists(_) => ops::CHECK_NOT_EXISTS,
            Self::CheckStat(_) => ops::CHECK_STAT,
            Self::TryDelete(_) => ops::TRY_REMOVE,
            Self::DeleteSubtree(_) => ops::REMOVE_RECURSIVE,
        }
    }

    /// Returns whether it is finished. Only the deletion of a subtree may not be; `subtree` is its progress.
    pub fn run(
        &self,
        tree: &mut Tree,
        context: &Context<'_>,
        effects: &mut Effects,
        subtree: &mut Option<delete_subtree::Progress>,
        turn: Turn,
    ) -> Result<bool, ErrorCode> {
        match self {
            Self::Create(create) => create.run(tree, context, effects),
            Self::Delete(delete) => delete.run(tree, context, effects),
            Self::SetData(set) => set.run(tree, context, effects),
            Self::Check(check) => check.run(tree, context),
            Self::CheckNotExists(check) => check.run(tree, context),
            Self::CheckStat(check) => check.run(tree, context),
            Self::TryDelete(delete) => delete.run_if_possible(tree, context, effects),
            Self::DeleteSubtree(delete) => {
                return delete.resume(tree, context, effects, subtree, turn);
            }
        }
        .map(|()| true)
    }
}

/// Why the multi with this answer has failed. Such an answer has an error for each operation, OK before the failed one.
pub fn failure_in(answer: &[u8]) -> Option<ErrorCode> {
    let mut reader = Reader::new(answer);
    while reader.i32().ok()? == ops::ERROR && !reader.bool().ok()? {
        let (error, _again) = (ErrorCode(reader.i32().ok()?), reader.i32().ok()?);
        if error != ErrorCode::OK {
            return Some(error);
        }
    }
    None
}

/// How a multi ended when it did not end well.
pub enum Failure {
    /// It has this answer instead of results.
    Refused(ErrorCode),
    /// What it had done could not be taken back: the node must not go on.
    Stuck,
}

/// A multi that is carried out, in one turn or in several.
#[derive(Debug, Default)]
pub struct Multi(Option<LastApplied>);

#[derive(Clone, Copy, Debug)]
struct LastApplied {
    /// How many operations it has, how many are done, and the bytes of these.
    count: usize,
    done: usize,
    done_bytes: usize,
    /// How far the next one is, if it deletes a subtree and has begun.
    subtree: Option<delete_subtree::Progress>,
    /// Why the next one failed: the others are being taken back.
    failed: Option<ErrorCode>,
}

impl Multi {
    /// Carries out operations until the turn is over. Returns whether the multi is finished. That one of
    /// its operations failed is a success: the body of the answer tells.
    pub fn resume(
        &mut self,
        tree: &mut Tree,
        body: &[u8],
        context: &Context<'_>,
        effects: &mut Effects,
        turn: Turn,
    ) -> Result<bool, Failure> {
        let mut progress = match self.0.take() {
            Some(progress) => progress,
            None => begin(tree, body)?,
        };
        if progress.failed.is_none() {
            progress.run(tree, body, context, effects, turn);
        }
        let LastApplied { count, done, failed, .. } = progress;
        let is_finished = match failed {
            None => done == count && quota::resume(tree, turn),
            Some(_) => tree.roll_back(turn).map_err(|_| Failure::Stuck)?,
        };
        if !is_finished {
            self.0 = Some(progress);
            return Ok(false);
        }
        match failed {
            None => {
                tree.commit();
                put_end(&mut effects.body);
            }
            Some(ErrorCode::SESSION_MOVED) => {
                return Err(Failure::Refused(ErrorCode::SESSION_MOVED));
            }
            Some(error) => {
                effects.body.clear();
                effects.forget_events();
                put_errors(done, error, count, &mut effects.body);
            }
        }
        Ok(true)
    }
}

fn begin(tree: &mut Tree, body: &[u8]) -> Result<LastApplied, Failure> {
    let count =
        count_operations(body).map_err(|_| Failure::Refused(ErrorCode::MARSHALLING_ERROR))?;
    tree.begin();
    tree.store.meter().charge_processing(body.len());
    Ok(LastApplied { count, done: 0, done_bytes: 0, subtree: None, failed: None })
}

impl LastApplied {
    fn run(
        &mut self,
        tree: &mut Tree,
        body: &[u8],
        context: &Context<'_>,
        effects: &mut Effects,
        turn: Turn,
    ) {
        let mut reader = Reader::new(body.get(self.done_bytes..).unwrap_or_default());
        while self.done < self.count && quota::resume(tree, turn) && !tree.is_over(turn) {
            if let Err(error) = tree.write_size.check() {
                (self.failed, effects.too_large) = (Some(error), true);
                return;
            }
            let before = reader;
            let outcome = match next_operation(&mut reader) {
                Ok(Some(operation)) => {
                    if self.subtree.is_none() {
                        put_header(operation.result_op(), false, 0, &mut effects.body);
                    }
                    operation.run(tree, context, effects, &mut self.subtree, turn)
                }
                // All of them were read before the first one was carried out.
                Ok(None) | Err(Malformed) => Err(ErrorCode::MARSHALLING_ERROR),
            };
            tree.store.meter().charge(work::OPERATION);
            tree.store.meter().charge_processing(before.rest().len() - reader.rest().len());
            match outcome {
                Ok(true) => self.done += 1,
                Ok(false) => reader = before,
                Err(error) => {
                    self.failed = Some(error);
                    return;
                }
            }
        }
        self.done_bytes = body.len() - reader.rest().len();
    }
}

/// Whether something in it asks for a TTL znode; one that does not decode is answered when its turn comes.
pub fn asks_for_ttl(body: &[u8]) -> bool {
    let mut reader = Reader::new(body);
    while let Ok(Some(operation)) = next_operation(&mut reader) {
        if matches!(operation, Operation::Create(create) if create.asks_for_ttl()) {
            return true;
        }
    }
    false
}

/// The whole multi is read before any of it is carried out.
fn count_operations(body: &[u8]) -> Result<usize, Malformed> {
    let mut reader = Reader::new(body);
    let mut count = 0;
    while next_operation(&mut reader)?.is_some() {
        count += 1;
    }
    Ok(count)
}

pub(super) fn next_operation<'a>(
    reader: &mut Reader<'a>,
) -> Result<Option<Operation<'a>>, Malformed> {
    match read_header(reader)? {
        None => Ok(None),
        Some(op) => Operation::read(op, reader).map(Some),
    }
}

/// The type of the next sub-request; `None` at the end.
pub fn read_header(reader: &mut Reader<'_>) -> Result<Option<i32>, Malformed> {
    let (op, done, _) = (reader.i32()?, reader.bool()?, reader.i32()?);
    Ok(if done { None } else { Some(op) })
}

pub fn put_header(op: i32, done: bool, error: i32, out: &mut Vec<u8>) {
    out.put_i32(op);
    out.put_bool(done);
    out.put_i32(error);
}

pub fn put_end(out: &mut Vec<u8>) {
    put_header(-1, true, -1, out);
}

/// A result that is an error.
pub fn put_error(error: ErrorCode, out: &mut Vec<u8>) {
    put_header(ops::ERROR, false, error.0, out);
    out.put_i32(error.0);
}

/// The answer of a multi whose operation `failed` had `error`: OK before it, and after it a code that
/// says that those were not tried.
fn put_errors(failed: usize, error: ErrorCode, count: usize, out: &mut Vec<u8>) {
    for index in 0..count {
        put_error(
            match index.cmp(&failed) {
                core::cmp::Ordering::Less => ErrorCode::OK,
                core::cmp::Ordering::Equal => error,
                core::cmp::Ordering::Greater => ErrorCode::RUNTIME_INCONSISTENCY,
            },
            out,
        );
    }
    put_end(out);
}
