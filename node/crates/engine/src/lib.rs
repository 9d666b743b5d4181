//! The data path of a RaftKeeper node: it turns ZooKeeper request frames into log entries and responses.
//!
//! | module | purpose |
//! |---|---|
//! | [`jute`] | wire serialization |
//! | [`ops`], [`error`] | operation and error codes |
//! | [`entry`] | the payload of a log entry |
//! | [`wal`] | the on-disk format of the write-ahead log |
//! | [`store`] | compact in-memory storage of znodes |
//! | [`machine`] | the replicated state machine: tree, ACLs and sessions |
//! | [`front`] | node-local state: connections, request ordering, watches and responses |
//! | [`replay`] | replaying the log in tools, for znode history and point-in-time restore |
//! | [`zookeeper_format`] | reading and writing ZooKeeper's snapshots and transaction logs |
//!
//! Invariants:
//!
//! - The same entries produce the same state on every member.
//! - Each request gets one response, in order.
//! - No input causes a panic.
//! - This crate never reads a clock, a file or a random number.
//!
//! `front` depends on `machine`, which depends on `store`.
#![forbid(unsafe_code)]

pub mod auth;
pub mod entry;
pub mod error;
pub mod fairness;
mod folded_multiply;
pub mod front;
pub mod jute;
pub mod machine;
pub mod meter;
pub mod ops;
pub mod replay;
pub mod store;
pub mod wal;
pub mod zookeeper_format;
