//! The state of a request that may span several engine calls: a single read, a `multiRead` or a `setWatches`.
//!
//! A task reads its result from one fixed version of the tree. If writes are applied in the meantime, the task sets
//! its watches only after the read. As after a client reconnect, such a watch fires immediately if its znode has
//! changed since the version that was read.

use std::collections::VecDeque;

use super::ReadContext;
use super::clickhouse::{has_extension, is_extension_in_multi_read};
use crate::error::ErrorCode;
use crate::front::confinement::access::may_watch;
use crate::front::connection::framing::XidWidth;
use crate::front::watch::{CHILD, DATA, PERSISTENT, RECURSIVE};
use crate::jute::Reader;
use crate::machine::{
    EventKind, Query, Read, ReadRequest, STEPS_PER_PATH, path_offset, put_end, put_error,
    put_header, read_header,
};
use crate::ops;

/// The zxid in the header of a catch-up event: a watch event for a change that happened before the watch was set.
pub const CATCH_UP_ZXID: i64 = -1;
/// The number of lists of one-shot watches in `setWatches`. `setWatches2` has the persistent ones after them.
pub const ONE_SHOT_LISTS: usize = 3;

#[derive(Debug, Default)]
pub struct Task {
    work: Option<Work>,
    /// The watches that remain to be set, each with the offset of its path in the request.
    watches: VecDeque<(u32, Watch)>,
    /// The zxid of the state that the client has seen. A watch fires immediately if its znode changed after this zxid.
    since: i64,
    /// Encoded watch events for the znodes that changed after the zxid `since`, before their watches could be
    /// set.
    events: Vec<u8>,
    /// Whether a multiRead uses ClickHouse's format.
    is_clickhouse: bool,
    /// Whether this is the second pass of a streamed response. The first pass has already recorded the watches.
    is_repeated: bool,
    /// The seed of shuffled lists, which must be equal in both passes of a streamed response.
    pub(super) seed: u64,
}

#[derive(Debug)]
enum Work {
    Single(Read),
    /// A multiRead in progress. `offset` is where its next sub-request starts in the request body.
    Multi {
        offset: usize,
        current: Option<SubRead>,
    },
}

#[derive(Debug)]
struct SubRead {
    /// The unfinished part of the sub-request, or `None` if its result is already written.
    read: Result<Option<Read>, ErrorCode>,
    result_op: i32,
    /// The number of bytes written so far for this sub-request's result, including its header. If the
    /// sub-request fails, those bytes are replaced with an error.
    written: usize,
    /// If the sub-request asks for a watch: the offset of its path in the request, and the kind of read.
    watch: Option<(u32, Query)>,
}

/// The kinds of watches, in the order of the lists in setWatches2.
#[derive(Clone, Copy, Debug)]
enum Watch {
    Data,
    Absent,
    Children,
    Persistent,
    Recursive,
}

impl Watch {
    /// Returns the kind of watch to set after a read of type `query` has finished with `error`. Only `exists`
    /// sets a watch on a missing znode.
    const fn after(query: Query, error: Option<ErrorCode>) -> Option<Self> {
        match (query, error) {
            (Query::Exists, Some(ErrorCode::NO_NODE)) => Some(Self::Absent),
            (Query::Exists | Query::Data, None) => Some(Self::Data),
            (Query::Children(_), None) => Some(Self::Children),
            _ => None,
        }
    }

    const fn bit(self) -> u8 {
        match self {
            Self::Data | Self::Absent => DATA,
            Self::Children => CHILD,
            Self::Persistent => PERSISTENT,
            Self::Recursive => RECURSIVE,
        }
    }
}

impl Task {
    /// Returns whether the task is still reading the tree. While it is, the version of the tree that it reads
    /// must be retained.
    pub const fn is_reading(&self) -> bool {
        self.work.is_some()
    }

    pub fn is_finished(&self) -> bool {
        self.work.is_none() && self.watches.is_empty()
    }

    pub fn memory_bytes(&self) -> usize {
        let read = match &self.work {
            Some(
                Work::Single(read)
                | Work::Multi { current: Some(SubRead { read: Ok(Some(read)), .. }), .. },
            ) => read.memory_bytes(),
            _ => 0,
        };
        read + self.watches.capacity() * size_of::<(u32, Watch)>() + self.events.capacity()
    }

    /// Returns the number of bytes at the end of the output that the task may still modify or read back. All
    /// earlier bytes are final.
    pub const fn revisable_bytes(&self) -> usize {
        match &self.work {
            Some(Work::Single(read)) => read.revisable_bytes(),
            Some(Work::Multi { current: Some(sub), .. }) => sub.written,
            _ => 0,
        }
    }

    /// Returns the encoded events of the watches whose znodes changed before the watch could be set.
    pub fn events(&self) -> &[u8] {
        &self.events
    }

    /// Completes the response that starts at offset `at`, and adds the events of any watches that fired
    /// immediately.
    ///
    /// For `setWatches`, the events precede the response. For a read they follow it, because a client registers a
    /// watch only when it receives the response.
    pub fn finish(
        &self,
        op: i32,
        error: ErrorCode,
        xid_width: XidWidth,
        out: &mut Vec<u8>,
        at: usize,
    ) {
        xid_width.end_reply(out, at, error);
        if !self.events.is_empty() {
            let at = if is_set_watches(op) { at } else { out.len() };
            out.splice(at..at, self.events.iter().copied());
        }
    }
}

pub const fn is_set_watches(op: i32) -> bool {
    matches!(op, ops::SET_WATCHES | ops::SET_WATCHES2)
}

impl ReadContext<'_> {
    /// Starts a single read. Work that exceeds the work limit of this call is left in `task`.
    pub fn begin_single(
        &mut self,
        request: ReadRequest<'_>,
        task: &mut Task,
    ) -> Result<(), ErrorCode> {
        let outcome = self.begin_read(request).and_then(|read| {
            if let Some(mut read) = read
                && !self.resume_read(&mut read)?
            {
                task.work = Some(Work::Single(read));
            }
            Ok(())
        });
        if request.watch
            && let Some(watch) = Watch::after(request.query, outcome.err())
        {
            self.watches.add(self.conn, request.path, watch.bit());
        }
        outcome
    }

    pub fn begin_multi(&mut self, body: &[u8], task: &mut Task) {
        if !*self.is_clickhouse_client {
            self.machine.meter().charge_copy(body.len());
            *self.is_clickhouse_client = has_extension(body) == Ok(true);
        }
        task.since = self.machine.last_zxid();
        task.is_clickhouse = *self.is_clickhouse_client;
        task.work = Some(Work::Multi { offset: 0, current: None });
    }

    /// Restarts a finished read so that its response can be streamed. The first pass only measured the
    /// response, and this second pass produces the same bytes for sending.
    pub fn repeat(&self, op: i32, body: &[u8], task: &mut Task) -> Result<(), ErrorCode> {
        task.is_repeated = true;
        task.work = Some(if op == ops::MULTI_READ {
            Work::Multi { offset: 0, current: None }
        } else {
            let request = ReadRequest::decode(op, &mut Reader::new(body))?.seeded(task.seed);
            Work::Single(self.machine.begin_read(request, self.viewer)?)
        });
        Ok(())
    }

    /// Decodes a whole setWatches request into `task` before any watch is set, so that a malformed request has no
    /// effect. Watches outside the client's scope are set too, unless it has no line, and their events are withheld.
    pub fn begin_set_watches(
        &mut self,
        op: i32,
        body: &[u8],
        task: &mut Task,
    ) -> Result<(), ErrorCode> {
        let lists =
            [Watch::Data, Watch::Absent, Watch::Children, Watch::Persistent, Watch::Recursive];
        let mut reader = Reader::new(body);
        self.machine.meter().charge_processing(body.len());
        task.since = reader.i64()?;
        for watch in lists.into_iter().take(if op == ops::SET_WATCHES { ONE_SHOT_LISTS } else { 5 })
        {
            for _ in 0..reader.vec_len()?.unwrap_or(0) {
                if self.is_in_scope(ops::ADD_WATCH, reader.rest()) || !self.scope.is_empty() {
                    task.watches.push_back(((body.len() - reader.rest().len()) as u32, watch));
                }
                reader.string()?;
            }
        }
        Ok(())
    }

    /// Continues a task until it is finished or the work limit of this call is reached.
    pub fn resume(&mut self, task: &mut Task, body: &[u8]) -> Result<(), ErrorCode> {
        while !task.is_finished() && !self.machine.is_over(self.turn) {
            if task.is_reading() {
                self.read_some(task, body)?;
            } else if self.machine.is_unfinished() {
                // A write is only partly applied, and restoring a watch requires a consistent tree. Stop here, and
                // continue after the write has finished.
                break;
            } else if let Some((offset, watch)) = task.watches.pop_front() {
                self.catch_up(path_at(body, offset), watch, task);
            }
        }
        Ok(())
    }

    fn read_some(&mut self, task: &mut Task, body: &[u8]) -> Result<(), ErrorCode> {
        let is_clickhouse = task.is_clickhouse;
        let (offset, current) = match &mut task.work {
            None => return Ok(()),
            Some(Work::Single(read)) => {
                if self.resume_read(read)? {
                    task.work = None;
                }
                return Ok(());
            }
            Some(Work::Multi { offset, current }) => (offset, current),
        };
        if current.is_none() {
            *current = self.begin_sub_read(body, offset, is_clickhouse, task.seed)?;
        }
        let Some(sub) = current else {
            put_end(self.out);
            task.work = None;
            return Ok(());
        };
        let at = self.out.len() - sub.written;
        let outcome = match &mut sub.read {
            Ok(Some(read)) => self.resume_read(read),
            Ok(None) => Ok(true),
            Err(error) => Err(*error),
        };
        if outcome == Ok(false) {
            let is_final = matches!(&sub.read, Ok(Some(read)) if read.only_appends());
            sub.written = if is_final { 0 } else { self.out.len() - at };
            return Ok(());
        }
        if let Err(error) = outcome {
            self.out.truncate(at);
            if is_clickhouse {
                put_header(sub.result_op, false, error.0, self.out);
            } else {
                put_error(error, self.out);
            }
        }
        if let Some((offset, query)) = sub.watch.filter(|_| !task.is_repeated)
            && let Some(watch) = Watch::after(query, outcome.err())
        {
            // Set the watch now if the read uses the current version of the tree. Otherwise leave it to `catch_up`,
            // which reports any change since the version that was read.
            //
            // Watches on the virtual /keeper znodes are always set now. These znodes are not in the tree, so
            // `catch_up` would report them as deleted.
            if self.viewer.version.is_none() || matches!(sub.read, Ok(None)) {
                self.watches.add(self.conn, path_at(body, offset), watch.bit());
            } else {
                task.watches.push_back((offset, watch));
            }
        }
        *current = None;
        Ok(())
    }

    /// Starts the next sub-request of a multiRead. Returns `None` after the last one.
    fn begin_sub_read(
        &mut self,
        body: &[u8],
        offset: &mut usize,
        is_clickhouse: bool,
        seed: u64,
    ) -> Result<Option<SubRead>, ErrorCode> {
        let mut reader = Reader::new(body.get(*offset..).unwrap_or_default());
        let Some(op) = read_header(&mut reader)? else { return Ok(None) };
        let result_op = match op {
            ops::GET_DATA | ops::GET_CHILDREN => op,
            ops::FILTERED_LIST if is_clickhouse => ops::GET_CHILDREN2,
            _ if is_clickhouse && is_extension_in_multi_read(op) => op,
            _ => return Err(ErrorCode::MARSHALLING_ERROR),
        };
        let is_in_scope = self.is_in_scope(op, reader.rest());
        let path_start = (body.len() - reader.rest().len() + path_offset(op)) as u32;
        let (at, request) = (self.out.len(), ReadRequest::decode(op, &mut reader)?.seeded(seed));
        *offset = body.len() - reader.rest().len();
        self.machine.meter().charge(STEPS_PER_PATH);
        put_header(result_op, false, 0, self.out);
        // Serve virtual znodes only for ClickHouse's multi-read. ZooKeeper's multiRead has no virtual znodes,
        // and ignores the watch flag.
        let read = if !is_in_scope {
            Err(ErrorCode::NO_AUTH)
        } else if is_clickhouse {
            self.begin_read(request)
        } else {
            self.machine.begin_read(request, self.viewer).map(Some)
        };
        let watch = (is_clickhouse && request.watch).then_some((path_start, request.query));
        Ok(Some(SubRead { read, result_op, written: self.out.len() - at, watch }))
    }

    #[inline]
    fn begin_read(&mut self, request: ReadRequest<'_>) -> Result<Option<Read>, ErrorCode> {
        if self.read_keeper_znode(request) {
            return Ok(None);
        }
        self.machine.begin_read(request, self.viewer).map(Some)
    }

    #[inline]
    fn resume_read(&mut self, read: &mut Read) -> Result<bool, ErrorCode> {
        self.machine.resume_read(read, self.viewer, self.turn, self.out)
    }

    /// Sets a watch, or sends its event immediately if the znode has already changed. If the client may not read the
    /// znode, only sets the watch, because an event would leak information.
    fn catch_up(&mut self, path: &str, watch: Watch, task: &mut Task) {
        self.machine.meter().charge(2 * STEPS_PER_PATH);
        let missed = match (watch, self.machine.readable_zxids(path, self.viewer.auth)) {
            (Watch::Data | Watch::Children, Err(ErrorCode::NO_NODE)) => Some(EventKind::Deleted),
            (Watch::Data, Ok(zxids)) if zxids.mzxid > task.since => Some(EventKind::DataChanged),
            (Watch::Children, Ok(zxids)) if zxids.pzxid > task.since => {
                Some(EventKind::ChildrenChanged)
            }
            (Watch::Absent, Ok(_)) => Some(EventKind::Created),
            _ => None,
        };
        if !may_watch(self.scope, path) {
            self.watches.add(self.conn, path, watch.bit());
            self.watches.withhold(self.conn, path, missed);
        } else if let Some(missed) = missed {
            self.xid_width.put_event(&mut task.events, missed as i32, CATCH_UP_ZXID, path);
        } else {
            self.watches.add(self.conn, path, watch.bit());
        }
    }
}

/// Returns the already validated path at `offset` in a request body.
fn path_at(body: &[u8], offset: u32) -> &str {
    Reader::new(body.get(offset as usize..).unwrap_or_default()).string().unwrap_or_default()
}
