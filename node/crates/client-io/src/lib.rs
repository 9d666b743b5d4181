//! Serves client connections. I/O threads own the sockets and share one engine behind one lock.
//!
//! ```text
//!  I/O thread 1..n                        one lock                event loop (Python)
//!  read all sockets that are ready ─► feed the engine  ◄───────── apply, tick, take a batch
//!  write to sockets ◄── own responses ◄──┤
//!        ▲                               │
//!        └── a mailbox for each thread ◄─┴─ responses to applied writes
//! ```
//!
//! A read is served entirely by the thread that owns its socket. Writes accumulate in the engine, and the event loop is
//! woken once per batch. `shared_engine.rs` explains how responses stay in order, and `handshake_slots.rs` how a
//! reconnect storm is admitted.
//!
//! This crate has no `unsafe` code, and makes no system calls while it holds the lock.

#![forbid(unsafe_code)]
// Allow a duplicate module, because the loom tests compile `shared_engine.rs` a second time with loom's locks.
#![cfg_attr(test, allow(clippy::duplicate_mod))]

mod accept;
mod connection;
mod connection_limits;
mod handshake_slots;
mod io_thread;
mod limits;
mod notices;
mod routed;
mod server;
mod shared_engine;
mod stream;
mod tls;

/// Synchronization primitives. The model-checking tests of `shared_engine.rs` replace them with their `loom`
/// equivalents.
mod sync {
    pub use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
    pub use std::sync::{Mutex, MutexGuard};

    /// Lets other threads run.
    #[cfg(test)]
    pub fn pause() {
        std::thread::sleep(std::time::Duration::from_micros(200));
    }
}

pub use notices::{CommandId, Notice};
pub use routed::{Broadcast, RoutedEngine};
pub use server::{LoopWakeups, Metrics, Server, Settings, default_thread_count};
pub use shared_engine::{LoopKey, SharedEngine};
pub use tls::certificate::Certificate;
pub use tls::{ClientAuth, InvalidTlsConfig, TlsConfig};

#[cfg(test)]
mod tests;
