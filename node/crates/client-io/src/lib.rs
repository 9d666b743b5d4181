//! Serves clients: I/O threads own their sockets, and share one engine behind one lock.
//!
//! ```text
//!  I/O thread 1..n                        one lock                loop's thread (Python)
//!  read all sockets that are ready ─► feed the engine  ◄───────── apply, tick, take a batch
//!  write to sockets ◄──── own answers ◄──┤
//!        ▲                               │
//!        └── a mailbox for each thread ◄─┴─ answers of applied writes
//! ```
//!
//! A read is answered by the thread that has its socket, and wakes nobody. Writes gather in the engine, and the loop's
//! thread is woken once for a batch of them. The order of answers is explained in `shared_engine.rs`.
//!
//! This crate knows no Python, and has no `unsafe`.

#![forbid(unsafe_code)]
// The model check loads `shared_engine.rs` once more, with other locks.
#![cfg_attr(test, allow(clippy::duplicate_mod))]

mod accept;
mod connection;
mod connection_limits;
mod handshake_slots;
mod io_thread;
mod limits;
mod notices;
mod served;
mod server;
mod shared_engine;
mod stream;
mod tls;

/// The model check of `shared_engine.rs` replaces these locks and atomics by those of loom.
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
pub use served::{ForAll, Served};
pub use server::{LoopWakeups, Metrics, Server, Settings, threads_for_this_machine};
pub use shared_engine::{LoopKey, SharedEngine};
pub use tls::certificate::Certificate;
pub use tls::{ClientAuth, TlsConfig, Unusable};

#[cfg(test)]
mod tests;
