//! The client-facing side of a node: connections, sessions, watches, authentication and proposals.
//!
//! ```text
//! bytes ─► input ─► dispatch ─┬─ reads, watches ──────► respond
//!                             ├─ sync ─► barrier ─────► respond
//!                             └─ writes ─► proposal ─► the leader's log
//! the log ─► apply ─► machine ─► watch events, the response, then the reads queued behind the write
//! ```
//!
//! Each subdirectory is a component that owns its state and receives other components as arguments. [`Front`] holds
//! the components and coordinates them in `input`, `dispatch`, `respond` and `apply`. The Python server's other
//! entry points are in `control` and `snapshots`, and read-only views for monitoring are in `status`. `inspect` and
//! `administer` serve the admin API, and `record` collects statistics for it.
//!
//! A connection receives its responses strictly in request order. If its queue is empty, a read is served
//! immediately in `feed`. If a read is queued behind a write, it is served in `apply`, right after that write. A
//! watch event is sent before any response that reflects the change.
//!
//! This module changes replicated state only by proposing batches.
//!
//! # Sharing the node
//!
//! A connection's turn ends after about a millisecond of work or a megabyte of responses. A long read continues on a
//! pinned version while writes proceed (`read/suspended.rs`), and a large response is streamed. Reads wait while a
//! write is applied, so writes have a size limit; heartbeats and pings do not wait. The `longest_turns` example
//! measures the worst cases.
//!
//! When a shared resource runs low, backpressure comes first, and then the largest consumer pays
//! (docs/design/limits.md#the-largest-consumer-pays):
//!
//! | resource | when it is low | when it is exhausted |
//! |---|---|---|
//! | request and response buffers | large requests wait | the largest consumer is closed; stalled bytes weigh more |
//! | watches | the largest consumers get THROTTLEDOP | the largest consumer is closed |
//! | log bandwidth | fair queuing by connection, and by member on the leader | only connections with few pending writes are read |
//! | TLS handshake slots | addresses take turns, the newest socket first | stalled handshakes from the largest addresses are closed |
//! | sessions | addresses with many sessions get no more | no new sessions are created |
//! | connection slots | a connection without a session, or from a much larger address, is closed | if there is none, only clients that resume a session are accepted, into a reserve |

mod activity;
mod administer;
mod apply;
mod auth;
mod budget;
mod config;
mod confinement;
mod connection;
mod control;
mod dispatch;
mod error;
mod input;
mod inspect;
mod keyed_hash;
pub mod limits;
mod metrics;
mod opcode;
mod proposal;
mod read;
mod record;
mod rejections;
mod respond;
mod session;
mod snapshots;
mod status;
mod throttle;
mod turn;
mod watch;

pub use activity::hot_paths::{Hot, HotPaths};
pub use activity::session_history::{ClosedConnection, EndCause, EndedSession};
pub use activity::slow_requests::{SlowRequest, SlowRequests};
pub use auth::certificate::{ClientCertificate, is_reserved_subject};
pub use auth::digest::DigestAlgorithm;
pub use auth::sasl::SaslStep;
pub use auth::superuser::SuperuserToken;
pub use budget::SocketReport;
pub use config::Config;
pub use confinement::applications::Applications;
pub use error::FatalError;
pub use inspect::{
    ConnectionInfo, SessionDetail, SessionInfo, SessionOrder, SessionPage, SessionQuery, WatchInfo,
};
pub use metrics::{ConnectionMetrics, LATENCY_BOUNDS_US};
pub use proposal::queue::{BatchError, Proposal};
pub use rejections::{Cause, Rejection, Rejections};
pub use session::lease::LeaseTiming;
pub use status::{ConnectionView, Cursor, Value};
pub use throttle::{ThrottleInfo, ThrottleTarget, TooManyThrottles};

use activity::Activity;
use apply::ApplyState;
use auth::Authenticator;
use budget::Budget;
use budget::admission::Admission;
use confinement::unlisted::Unlisted;
use connection::Connections;
use keyed_hash::KeyedState;
use limits::{BUDGET_FRAMES_MIN, WATCH_SHARE};
use metrics::Metrics;
use proposal::Proposals;
use read::ReadExecutor;
use read::barriers::Barriers;
use session::Sessions;
use session::new_sessions::NewSessions;
use throttle::Throttles;
use turn::CurrentTurn;
use watch::Watches;

use crate::machine::Machine;

/// An operation that an I/O thread must perform on a connection's socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Close the socket after flushing its output.
    Close = 1,
    /// Close the socket immediately, discarding unsent output.
    Abort = 2,
    StopReading = 3,
    ResumeReading = 4,
}

/// The engine's main type. It handles all client connections and owns the replicated state machine.
pub struct Front {
    config: Config,
    machine: Machine,
    connections: Connections,
    sessions: Sessions,
    new_sessions: NewSessions,
    /// The sessions that a drain has yet to close, as (session, connection): at most one for each drained connection.
    abandoned: Vec<(i64, u64)>,
    watches: Watches,
    auth: Authenticator,
    unlisted: Unlisted,
    proposals: Proposals,
    barriers: Barriers,
    budget: Budget,
    applying: ApplyState,
    turn: CurrentTurn,
    metrics: Metrics,
    rejections: Rejections,
    activity: Activity,
    throttles: Throttles,
}

impl Front {
    pub fn new(mut config: Config) -> Self {
        config.memory_bytes_max =
            config.memory_bytes_max.max(BUDGET_FRAMES_MIN * config.frame_bytes_max);
        config.unsent_bytes_max = config.unsent_bytes_max.min(config.memory_bytes_max);
        // Limit responses to `i32::MAX` bytes, because the length prefix of a frame is a signed 32-bit
        // integer.
        config.unsent_bytes_max = config.unsent_bytes_max.min(i32::MAX as usize);
        config.apply_steps_max = config.apply_steps_max.max(1);
        let hash = KeyedState::new(config.origin);
        Self {
            machine: Machine::new(config.origin),
            connections: Connections::default(),
            new_sessions: NewSessions::default(),
            abandoned: Vec::new(),
            sessions: Sessions::new(hash),
            watches: Watches::new(hash, config.memory_bytes_max / WATCH_SHARE),
            auth: Authenticator::new(hash),
            unlisted: Unlisted::default(),
            proposals: Proposals::new(&config),
            barriers: Barriers::default(),
            budget: Budget::default(),
            applying: ApplyState::default(),
            turn: CurrentTurn::default(),
            metrics: Metrics::default(),
            rejections: Rejections::default(),
            activity: Activity::new(hash),
            throttles: Throttles::default(),
            config,
        }
    }

    /// Returns the replicated state machine.
    pub const fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Records the current time of the monotonic clock. Leases are enforced against the latest time recorded.
    pub fn observe(&mut self, now_us: i64) {
        self.turn.observe(now_us);
        self.sessions.observe(now_us);
    }

    /// Resets the limit on how much work one call into the engine may do. Called at the start of each such call.
    pub fn begin_turn(&mut self) {
        self.turn.begin(&self.machine);
    }

    const fn admission(&self) -> Admission<'_> {
        let Self { config, machine, connections, watches, proposals, budget, turn, .. } = self;
        Admission { config, machine, connections, watches, proposals, budget, turn }
    }

    fn read_executor(&mut self, id: u64) -> Option<ReadExecutor<'_>> {
        let Self { config, machine, connections, watches, auth, metrics, rejections, .. } = self;
        let connection = connections.get_mut(id)?;
        let auth = auth.ids(connection.auth);
        Some(ReadExecutor { config, machine, watches, metrics, rejections, connection, auth })
    }
}

#[cfg(test)]
mod tests;
