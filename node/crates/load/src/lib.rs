//! Generates load for any server that implements the ZooKeeper client protocol.
//!
//! The caller opens and authenticates a session on each [`Channel`], creates [`Plan::directories`], and starts a
//! [`Run`]. The run's threads send the requests, close the sessions and return [`Measurements`].
//!
//! The hidden modules are public only for `examples/fleet`, which our own tests and benchmarks run.
//!
//! `worker` is a thread's event loop, `arrivals` is the open-loop schedule, and `workload` generates the requests. The
//! `fleet` example, which is not shipped, holds idle sessions that reconnect. This crate has no `unsafe` code.

#![forbid(unsafe_code)]

mod arrivals;
mod channel;
mod histogram;
mod layout;
mod measurements;
mod outbox;
mod plan;
#[doc(hidden)]
pub mod poller;
#[doc(hidden)]
pub mod random;
mod run;
mod session;
mod tls;
#[doc(hidden)]
pub mod wire;
mod worker;
mod workload;

pub use channel::Channel;
pub use histogram::Histogram;
pub use measurements::Measurements;
pub use outbox::Step;
pub use plan::{Kind, Plan};
pub use run::Run;
pub use tls::Tls;
