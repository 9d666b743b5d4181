//! A session's unsent bytes, and its requests that await a response.

use std::collections::VecDeque;
use std::io;
use std::time::Instant;

use crate::wire::{self, Multi, Op};

/// The role of a request within its workload. Latency is reported separately for each role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Get,
    Set,
    Create,
    Delete,
    List,
    AllocateBlock,
    CommitPart,
    ListLog,
    ReadLog,
    Enqueue,
    FindSource,
    ExecuteEntry,
    ReadParts,
    ProposeMerge,
    ReadPointers,
    TrimLog,
    TrimBlocks,
    Ping,
    Close,
}

impl Step {
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::List => "list",
            Self::AllocateBlock => "allocate block",
            Self::CommitPart => "commit part",
            Self::ListLog => "list log",
            Self::ReadLog => "read log",
            Self::Enqueue => "enqueue",
            Self::FindSource => "find source",
            Self::ExecuteEntry => "execute entry",
            Self::ReadParts => "read parts",
            Self::ProposeMerge => "propose merge",
            Self::ReadPointers => "read pointers",
            Self::TrimLog => "trim log",
            Self::TrimBlocks => "trim blocks",
            Self::Ping => "ping",
            Self::Close => "close",
        }
    }
}

/// A request that awaits its response.
#[derive(Clone, Copy)]
pub struct Pending {
    xid: i32,
    pub step: Step,
    pub is_multi: bool,
    pub sent: Instant,
    /// The scheduled time of the operation that this request belongs to, or `None` for background work.
    pub operation: Option<Instant>,
}

pub struct Outbox {
    pub bytes: Vec<u8>,
    pub pending: VecDeque<Pending>,
    /// The send time that is recorded for new requests.
    pub now: Instant,
    /// The number of workload operations in flight. Each has exactly one pending request. Background requests are
    /// not counted.
    operations: usize,
    last_xid: i32,
}

impl Outbox {
    pub fn new(now: Instant) -> Self {
        Self { bytes: Vec::new(), pending: VecDeque::new(), now, operations: 0, last_xid: 0 }
    }

    pub fn operations_in_flight(&self) -> usize {
        self.operations
    }

    pub fn request(&mut self, step: Step, operation: Option<Instant>, op: Op<'_>) {
        self.push(step, operation, op.code(), |out| op.put_body(out));
    }

    pub fn multi(
        &mut self,
        step: Step,
        operation: Option<Instant>,
        build: impl FnOnce(&mut Multi<'_>),
    ) {
        self.push(step, operation, wire::OP_MULTI, |out| Multi::put_body(out, build));
    }

    pub fn multi_read(&mut self, step: Step, build: impl FnOnce(&mut Multi<'_>)) {
        self.push(step, None, wire::OP_MULTI_READ, |out| Multi::put_body(out, build));
    }

    /// Removes and returns the oldest pending request. Fails unless it has the given xid.
    pub fn complete(&mut self, xid: i32) -> io::Result<Pending> {
        if self.pending.front().is_some_and(|request| request.xid == xid)
            && let Some(request) = self.pending.pop_front()
        {
            self.operations -= usize::from(request.operation.is_some());
            return Ok(request);
        }
        Err(io::Error::other("the server sent a response out of order"))
    }

    /// Gives up on the operations in flight, and returns their scheduled start times. Their requests stay pending,
    /// so that late responses can still be matched.
    pub fn abandon_operations(&mut self) -> impl Iterator<Item = Instant> {
        self.operations = 0;
        self.pending.iter_mut().filter_map(|request| request.operation.take())
    }

    fn push(
        &mut self,
        step: Step,
        operation: Option<Instant>,
        code: i32,
        body: impl FnOnce(&mut Vec<u8>),
    ) {
        // Negative xids are reserved, so wrap around to 1.
        let xid = self.last_xid.checked_add(1).unwrap_or(1);
        self.last_xid = xid;
        wire::put_request(&mut self.bytes, xid, code, body);
        let is_multi = matches!(code, wire::OP_MULTI | wire::OP_MULTI_READ);
        self.pending.push_back(Pending { xid, step, is_multi, sent: self.now, operation });
        self.operations += usize::from(operation.is_some());
    }
}
