//! The bounded reserve for small writes during the memory alarm (docs/design/limits.md#the-memory-budget).
//!
//! Deleting data often starts with creating some: a lock, or an entry in an application's own log. A plain allowance
//! for small writes would not help, because the writer that caused the alarm would use it up at once.
//!
//! The reserve therefore has a separate pool for each `Purpose`. Growth is recorded as a *loan* against three accounts
//! in its pool: the session, the parent znode and the top-level subtree. Each account may hold only a fraction of what
//! the others have left. The session's account stops a writer that spreads over the tree, and the other two stop one
//! that keeps opening sessions. Deleting or shrinking a znode repays its loan, so locks can be taken indefinitely.
//!
//! Loans are replicated state. They are canceled when the alarm ends.

use std::collections::BTreeMap;

use crate::jute::{Malformed, Reader, Writer};

use super::digest;

/// The most that one operation may borrow. Lock znodes and ClickHouse's log entries need a few hundred bytes.
const LOAN_BYTES_MAX: u64 = 4096;
/// The memory of a loan's own bookkeeping, which is charged along with it.
const RECORD_BYTES: u64 = 128;
/// The size of a pool, as a fraction of the state size limit and within fixed bounds.
const POOL_PARTS: u64 = 64;
const POOL_BYTES_MIN: u64 = 1 << 20;
const POOL_BYTES_MAX: u64 = 16 << 20;
/// The pool for plain data is this many times smaller. A ClickHouse insert writes both data and a log entry, and must
/// run out of the former first, or inserts would leave no room for the log entry that drops a partition.
const DATA_POOL_PARTS: u64 = 4;
/// The fraction of a pool that a session, a parent and a top-level subtree may hold, in the order of `Loan::accounts`.
const ACCOUNT_PARTS: [u64; 3] = [4, 8, 3];
/// The larger fractions for a session that holds at most `MODEST_BYTES_MAX` of the pool. They leave room for a lock
/// next to the znodes of a runaway writer.
const MODEST_ACCOUNT_PARTS: [u64; 3] = [4, 6, 2];
const MODEST_BYTES_MAX: u64 = 2 * LOAN_BYTES_MAX;
/// The growth up to which a data change counts as advancing a counter, such as ClickHouse's `log_pointer`.
const COUNTER_BYTES_MAX: u64 = 20;

/// What a write appears to be for, judged by its shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// An ephemeral znode.
    Lock,
    /// A sequential znode, an empty znode such as a lock's parent, or a counter.
    Entry,
    Data,
}

const PURPOSES: [Purpose; 3] = [Purpose::Lock, Purpose::Entry, Purpose::Data];

impl Purpose {
    pub const fn of_znode(is_ephemeral: bool, is_sequential: bool, data_bytes: i64) -> Self {
        if is_ephemeral {
            Self::Lock
        } else if is_sequential || data_bytes == 0 {
            Self::Entry
        } else {
            Self::Data
        }
    }

    pub const fn of_growth(bytes: u64) -> Self {
        if bytes <= COUNTER_BYTES_MAX { Self::Entry } else { Self::Data }
    }
}

/// The hash of a znode's path, and the pool.
type Key = (u64, Purpose);

#[derive(Clone, Copy, Debug)]
struct Loan {
    bytes: u64,
    /// The session ID, and the hashes of the paths of the parent and the top-level znode.
    accounts: [u64; 3],
}

#[derive(Debug, Default)]
pub struct Reserve {
    loans: BTreeMap<Key, Loan>,
    /// The bytes that each account holds, by (pool, position in `Loan::accounts`, account).
    balances: BTreeMap<(Purpose, usize, u64), u64>,
    used_bytes: [u64; 3],
    pub(super) digest: u64,
    /// The session that may borrow during the current request, and the size of a pool.
    borrower: Option<(i64, u64)>,
    /// Whether the current request has added anything to the state.
    has_grown: bool,
    /// The bytes that the current request has added without a loan, in place of data that it deleted.
    reused_bytes: u64,
    /// The previous values of the loans that the current request has changed.
    undo: Vec<(Key, Option<Loan>)>,
}

impl Reserve {
    /// Starts a request. `session` is `None` if the request may not borrow.
    pub fn begin_request(&mut self, session: Option<i64>, state_limit_bytes: u64) {
        let pool_bytes = (state_limit_bytes / POOL_PARTS).clamp(POOL_BYTES_MIN, POOL_BYTES_MAX);
        self.borrower = session.map(|session| (session, pool_bytes));
        (self.has_grown, self.reused_bytes) = (false, 0);
        self.undo.clear();
    }

    pub fn cancel_loans(&mut self) {
        if !self.loans.is_empty() {
            *self = Self::default();
        }
    }

    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.iter().sum()
    }

    /// Lends `bytes` for the znode at `path`, if all of its accounts have room. Returns whether it did.
    pub fn lend(&mut self, path: &str, purpose: Purpose, bytes: u64) -> bool {
        let Some((session, pool_bytes)) = self.borrower else { return false };
        if bytes > LOAN_BYTES_MAX {
            return false;
        }
        let pool_bytes = pool_bytes / if purpose == Purpose::Data { DATA_POOL_PARTS } else { 1 };
        let key = (hash(path), purpose);
        let (loan, charge) = match self.loans.get(&key) {
            Some(loan) => (Loan { bytes: loan.bytes + bytes, ..*loan }, bytes),
            None => (Loan { bytes, accounts: self.accounts(session, path) }, bytes + RECORD_BYTES),
        };
        let balance =
            |at: usize| self.balances.get(&(purpose, at, loan.accounts[at])).copied().unwrap_or(0);
        let is_modest = balance(0) + charge <= MODEST_BYTES_MAX;
        let parts = if is_modest { MODEST_ACCOUNT_PARTS } else { ACCOUNT_PARTS };
        let has_room = parts.into_iter().enumerate().all(|(at, parts)| {
            let others = self.used_bytes[purpose as usize] - balance(at);
            balance(at) + charge <= pool_bytes.saturating_sub(others) / parts
        });
        if has_room {
            self.has_grown = true;
            self.change(key, loan);
        }
        has_room
    }

    /// Records that the current request added `bytes` without a loan.
    pub const fn note_growth(&mut self, bytes: u64) {
        self.has_grown = true;
        self.reused_bytes += bytes;
    }

    /// Repays the loans of a deleted znode of `bytes` bytes, once its request has committed.
    ///
    /// Space that the same request has filled again repays nothing. Otherwise a client could borrow without limit by
    /// replacing borrowed znodes.
    pub fn repay_deleted(&mut self, path: &str, bytes: u64) {
        self.repay(path, if self.has_grown { bytes } else { u64::MAX });
        self.undo.clear();
    }

    /// Repays up to `bytes` of a znode's loans, and returns the amount.
    pub fn repay(&mut self, path: &str, mut bytes: u64) -> u64 {
        if self.loans.is_empty() {
            return 0;
        }
        let (path, mut repaid) = (hash(path), 0);
        for purpose in PURPOSES.into_iter().rev() {
            let Some(&loan) = self.loans.get(&(path, purpose)) else { continue };
            let freed = bytes.min(loan.bytes);
            let reused = freed.min(self.reused_bytes);
            self.reused_bytes -= reused;
            bytes -= freed;
            repaid += freed - reused;
            self.change((path, purpose), Loan { bytes: loan.bytes - (freed - reused), ..loan });
        }
        repaid
    }

    /// Restores the loans as they were before the current request.
    pub fn roll_back(&mut self) {
        while let Some((key, loan)) = self.undo.pop() {
            self.replace(key, loan);
        }
    }

    /// Encodes each loan as (path u64, purpose u8, bytes u64, accounts 3 × u64).
    pub fn put(&self, out: &mut Vec<u8>) {
        for (&(path, purpose), loan) in &self.loans {
            out.put_u64(path);
            out.put_u8(purpose as u8);
            out.put_u64(loan.bytes);
            loan.accounts.iter().for_each(|account| out.put_u64(*account));
        }
    }

    pub fn restore(&mut self, record: &mut Reader<'_>) -> Result<(), Malformed> {
        while !record.is_empty() {
            let key = (record.u64()?, *PURPOSES.get(usize::from(record.u8()?)).ok_or(Malformed)?);
            let bytes = Some(record.u64()?).filter(|bytes| *bytes <= POOL_BYTES_MAX);
            let accounts = [record.u64()?, record.u64()?, record.u64()?];
            self.replace(key, Some(Loan { bytes: bytes.ok_or(Malformed)?, accounts }));
        }
        Ok(())
    }

    fn accounts(&self, session: i64, path: &str) -> [u64; 3] {
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        let top = hash(parent.split('/').nth(1).map_or("", |name| &parent[..=name.len()]));
        // Top-level znodes that are themselves borrowed share the root's account. Otherwise a writer could create
        // new accounts.
        let is_borrowed = PURPOSES.iter().any(|purpose| self.loans.contains_key(&(top, *purpose)));
        [session as u64, hash(parent), if is_borrowed { hash("") } else { top }]
    }

    fn change(&mut self, key: Key, loan: Loan) {
        let before = self.replace(key, (loan.bytes > 0).then_some(loan));
        self.undo.push((key, before));
    }

    /// Replaces or removes a loan, updates the sums, and returns the previous loan.
    fn replace(&mut self, key: Key, loan: Option<Loan>) -> Option<Loan> {
        let before = match loan {
            Some(loan) => self.loans.insert(key, loan),
            None => self.loans.remove(&key),
        };
        let (path, purpose) = key;
        for (loan, sign) in [(before, -1_i64), (loan, 1)] {
            let Some(Loan { bytes, accounts }) = loan else { continue };
            let add = |sum: &mut u64, value: u64| {
                *sum = sum.wrapping_add(value.wrapping_mul(sign as u64));
            };
            let [session, parent, top] = accounts;
            let hash = digest::of_words(&[path, purpose as u64, bytes, session, parent, top]);
            add(&mut self.digest, hash);
            add(&mut self.used_bytes[purpose as usize], bytes + RECORD_BYTES);
            for (at, account) in accounts.into_iter().enumerate() {
                let balance = self.balances.entry((purpose, at, account)).or_default();
                add(balance, bytes + RECORD_BYTES);
                if *balance == 0 {
                    self.balances.remove(&(purpose, at, account));
                }
            }
        }
        before
    }
}

fn hash(path: &str) -> u64 {
    digest::of_bytes(path.as_bytes())
}
