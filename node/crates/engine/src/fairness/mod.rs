//! Data structures for sharing limited resources fairly between clients.
//!
//! `Ranking` finds the largest consumer of an exhausted resource. `FairQueue` orders the consumers that are
//! waiting for a resource, and `LoginQueue` the clients that are waiting to log in.

mod login_queue;
mod queue;
mod ranking;

pub use login_queue::LoginQueue;
pub use queue::FairQueue;
pub use ranking::Ranking;
