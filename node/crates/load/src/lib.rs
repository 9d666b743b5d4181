//! Generates load for any server that implements the ZooKeeper client protocol.
//!
//! The caller opens and authenticates a session on each [`Channel`], creates [`Plan::directories`], and starts a
//! [`Run`]. The run's threads send the requests, close the sessions and return [`Measurements`].
//!
//! A [`Fleet`] instead holds many idle sessions, and resumes them when their server fails.

#![forbid(unsafe_code)]

mod arrivals;
mod channel;
mod fleet;
mod histogram;
mod layout;
mod measurements;
mod outbox;
mod plan;
mod poller;
mod random;
mod run;
mod session;
mod tls;
mod wire;
mod worker;
mod workload;

pub use channel::Channel;
pub use fleet::{Fleet, FleetPlan, FleetStatus};
pub use histogram::Histogram;
pub use measurements::Measurements;
pub use outbox::Step;
pub use plan::{Kind, Plan};
pub use run::Run;
pub use tls::Tls;
