//! The two structures behind every shared limit on clients.
//!
//! `Ranking` finds the largest consumer of a resource that has run out. `FairQueue` orders the consumers that wait
//! for one. The engine and the I/O threads both use them.

mod queue;
mod ranking;

pub use queue::FairQueue;
pub use ranking::Ranking;
