//! What is local to a node: connections, order within a session, watches, replies.
//!
//! ```text
//! bytes ─ feed ─► splitter ─► handshake | requests ─┬─ reads, watches ───────► replies
//!                                                   ├─ sync ─► barrier ──────► replies
//!                                                   └─ writes ─► batch ─► the leader's log
//! the log ─ apply ─► machine ─► outcomes: events, replies, then the reads that waited
//! ```
//!
//! A connection's requests are answered strictly in order. Reads that wait for nothing are answered
//! in `feed`; a read behind a write of its own connection waits, and is answered inside `apply`,
//! after that write and before the next. Events are written before a reply that shows what they
//! tell. Nothing here may change the replicated state except by what it puts into a batch.

mod admission;
mod apply;
mod audit;
mod auth_sets;
mod barriers;
mod batch;
mod budget;
mod certificates;
mod clickhouse;
mod connections;
mod digest_scheme;
mod drain;
mod entry_time;
mod fan_out;
mod feed;
mod flow;
mod forwarding;
mod handshake;
mod housekeeping;
mod import;
mod keyed_hash;
mod lease;
mod ledger;
pub mod limits;
mod listings;
mod local;
mod logins;
mod memory;
mod metrics;
mod outcomes;
mod prompt_clients;
mod proposals;
mod read_only;
mod read_task;
mod reconfig;
mod replies;
mod requests;
mod session_creators;
mod session_tracker;
mod splitter;
mod streaming;
mod suspended;
mod touches;
mod views;
mod watch_index;
mod watches;

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};

use admission::Admission;
use apply::Progress;
use audit::Audit;
use auth_sets::AuthSets;
use barriers::Barriers;
use batch::Batches;
use budget::Budget;
pub use budget::SocketReport;
use connections::Connections;
use entry_time::EntryTime;
use forwarding::{Numbering, PendingBatches};
use keyed_hash::KeyedState;
use lease::MemberLease;
use limits::{HELD_FRAMES_MIN, SHARE_OF_WATCHES};
use metrics::Metrics;
use proposals::ProposalQueue;
pub use proposals::{BatchRefused, Proposal};
use session_creators::SessionCreators;
use session_tracker::SessionTracker;
use touches::Touches;
use watches::Watches;

use crate::entry::{BatchBuilder, Rules};
use crate::machine::{Effects, Machine};

pub use digest_scheme::DigestAlgorithm;
pub use import::SuperuserToken;
pub use listings::{ConnectionView, Cursor};
pub use logins::LoginStep;
pub use metrics::LATENCY_BOUNDS_US;
pub use views::Value;

/// What the node was configured with.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch of its own")]
pub struct Config {
    /// Names this process of this node. It also keys the hashes, so it must be random and no client
    /// may know it.
    pub origin: u64,
    /// Which member of the ensemble it is.
    pub member: u32,
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    pub frame_bytes_max: usize,
    pub batch_bytes_max: usize,
    /// Requests of one connection that may wait for an answer before it is not read any more.
    pub connection_outstanding_max: usize,
    /// The same for all connections together.
    pub outstanding_max: usize,
    /// Bytes of answers that may be made for one connection at once; with more, it is cut off.
    pub unsent_bytes_max: usize,
    /// Memory that all clients together can make this node hold beside the tree; see `budget.rs`.
    pub held_bytes_max: usize,
    /// The hash of scheme `digest`; `None` switches the scheme off.
    pub digest_algorithm: Option<DigestAlgorithm>,
    pub super_digest: String,
    pub superuser_token: Option<SuperuserToken>,
    /// Schemes of which a client must have an id before it is answered anything; empty for none.
    pub required_schemes: Vec<String>,
    /// What clients may call this ensemble by scheme `ensemble`; empty where there is no such scheme.
    pub ensemble_names: Vec<String>,
    pub skip_acl: bool,
    /// The driver can carry out logins by SASL.
    pub sasl_enabled: bool,
    pub reconfig_enabled: bool,
    pub ttl_enabled: bool,
    /// How long a container may stay that never had a child; 0 for ever.
    pub container_unused_ms: i64,
    /// The zone this node is in, for clients that prefer their own; empty if it was told none.
    pub zone: String,
    /// Every read waits until this node knows what all others wrote before.
    pub linearizable_reads: bool,
    /// Without a leader, clients that ask for it are served for reading.
    pub read_only_mode: bool,
    /// Steps of work (`machine::work`) after which `apply` returns, so that others have their turn; at least 1.
    pub apply_steps_max: usize,
}

/// What the driver is to do with a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Close it after everything was written.
    Close = 1,
    /// Close it at once.
    Abort = 2,
    StopReading = 3,
    ReadAgain = 4,
}

/// The log and the state do not fit: the node must stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal(pub Cow<'static, str>);

/// The node's side of all client connections, and the replicated state behind it.
pub struct Front {
    config: Config,
    machine: Machine,
    connections: Connections,
    auth_sets: AuthSets,
    batches: Batches,
    numbering: Numbering,
    unsettled: PendingBatches,
    proposals: ProposalQueue,
    barriers: Barriers,
    /// What this node decided as the leader, for its next entry.
    decisions: BatchBuilder,
    snapshot_backlog_bytes_max: usize,
    large_write_bytes_max: usize,
    leading: bool,
    entry_time: EntryTime,
    /// The rules of the entries that this node builds.
    rules: Rules,
    lease: MemberLease,
    /// The latest id of a read-only session. These ids are negative, unlike those of replicated sessions.
    local_sessions: i64,
    draining: bool,
    touches: Touches,
    watches: Watches,
    budget: Budget,
    admission: Admission,
    clock: SessionTracker,
    metrics: Metrics,
    /// Only if there is to be an audit log.
    audit: Option<Audit>,
    actions: Vec<(u64, Action, Cow<'static, str>)>,
    /// Changes of the membership that clients ask for.
    reconfigs: Vec<(u64, Box<[u8]>)>,
    /// Tokens of SASL that clients have sent.
    logins: logins::Logins,
    /// Connections that have something to be written, each once.
    dirty: Vec<u64>,
    /// Connections that are not read; looked at when something was answered.
    stopped: Vec<u64>,
    /// Reply buffers for reuse.
    buffers: Vec<Vec<u8>>,
    /// The machine's count of work when this turn began.
    steps_before: u64,
    /// The monotonic clock when it was last told.
    seen_us: i64,
    /// Requests in the queues of all connections.
    outstanding: usize,
    /// Why writes are refused, if they are.
    refusing: Option<Box<str>>,
    /// When connections that have not asked for a session are given up, in order.
    handshakes: VecDeque<(i64, u64)>,
    /// COLLECT requests on their way through the log: while there are any, none is added.
    collecting: usize,
    effects: Effects,
    creators: SessionCreators,
    reached: Vec<u64>,
    write_events: fan_out::EventCount,
    /// How far an entry is applied that takes more than one turn, and what `digest` said before it.
    progress: Option<Progress>,
    digest_before: Option<(u64, i64, u64)>,
    /// Connections that have something to do once a request is finished that takes more than one turn.
    postponed: BTreeSet<u64>,
    /// Steps of suspended reads for which writes have waited since they last proceeded.
    overdue_steps: u64,
}

impl Front {
    pub fn new(mut config: Config) -> Self {
        config.held_bytes_max = config.held_bytes_max.max(HELD_FRAMES_MIN * config.frame_bytes_max);
        config.unsent_bytes_max = config.unsent_bytes_max.min(config.held_bytes_max);
        // The length of an answer has 31 bits.
        config.unsent_bytes_max = config.unsent_bytes_max.min(i32::MAX as usize);
        config.apply_steps_max = config.apply_steps_max.max(1);
        let hash = KeyedState::new(config.origin);
        Self {
            machine: Machine::new(config.origin),
            connections: Connections::default(),
            auth_sets: AuthSets::new(hash),
            batches: Batches::new(config.batch_bytes_max, config.sasl_enabled),
            numbering: Numbering::default(),
            unsettled: PendingBatches::default(),
            proposals: ProposalQueue::default(),
            barriers: Barriers::default(),
            decisions: BatchBuilder::default(),
            snapshot_backlog_bytes_max: usize::MAX,
            large_write_bytes_max: 0,
            leading: true,
            entry_time: EntryTime::default(),
            rules: Rules::default(),
            lease: MemberLease::default(),
            local_sessions: 0,
            draining: false,
            touches: Touches::default(),
            watches: Watches::new(hash, config.held_bytes_max / SHARE_OF_WATCHES),
            budget: Budget::default(),
            admission: Admission::default(),
            clock: SessionTracker::new(hash),
            metrics: Metrics::default(),
            audit: None,
            actions: Vec::new(),
            reconfigs: Vec::new(),
            logins: logins::Logins::default(),
            dirty: Vec::new(),
            stopped: Vec::new(),
            buffers: Vec::new(),
            steps_before: 0,
            seen_us: 0,
            outstanding: 0,
            refusing: None,
            handshakes: VecDeque::new(),
            collecting: 0,
            effects: Effects::default(),
            creators: SessionCreators::default(),
            reached: Vec::new(),
            write_events: fan_out::EventCount::default(),
            progress: None,
            digest_before: None,
            postponed: BTreeSet::new(),
            overdue_steps: 0,
            config,
        }
    }

    /// The replicated state, to be read.
    pub const fn machine(&self) -> &Machine {
        &self.machine
    }

    /// `take_barrier` has something.
    pub const fn wants_barrier(&self) -> bool {
        self.barriers.is_gathering()
    }

    /// `take_actions` has something.
    pub fn wants_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    /// `take_replies` has something.
    pub fn wants_replies(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Takes the actions that are due, in order. Replies must be written first.
    pub fn take_actions(&mut self) -> Vec<(u64, Action, Cow<'static, str>)> {
        core::mem::take(&mut self.actions)
    }
}

#[cfg(test)]
mod tests;
