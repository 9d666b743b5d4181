//! Every bound of this crate that is not a setting, each with the reason for its number.

use std::time::Duration;

// ---- threads

/// More threads than this would wait for the engine: one answers some 170,000 requests a second, and the engine
/// a million.
pub const THREADS_MAX: usize = 8;
/// Turns of an I/O thread for which a batch of writes may go on growing, while each turn brings more input.
pub const BATCH_TURNS_MAX: u32 = 2;

// ---- one turn of a thread

/// Events that are taken from the kernel at a time. Clients that are answered go on while others have their turn: with
/// 300 connections, 64 answered more gets a second than 256 and than 16.
pub const EVENTS_MAX: usize = 64;
/// Bytes that are read from one socket in a turn. A longer request comes in several.
pub const READ_BYTES_MAX: usize = 64 * 1024;
/// The same of encrypted bytes. Each read may end a TLS record that began before, and that has up to 16 KiB.
pub const ENCRYPTED_BYTES_MAX: usize = READ_BYTES_MAX - TLS_RECORD_BYTES_MAX;
/// Room for what is read in one turn from all sockets. The rest is read in the next turn.
pub const INPUT_BYTES: usize = 8 * READ_BYTES_MAX;
/// Bytes of requests and answers for which a thread keeps the engine: some hundred small requests, a quarter of a
/// millisecond. Then others may have it.
pub const ENGINE_BYTES_MAX: usize = 64 * 1024;
/// What the end of a connection counts among them: some microseconds of work, and all may end at once.
pub const DISCONNECT_BYTES: usize = 1024;
/// The same in steps of work (see the engine's `machine/work.rs`).
pub const ENGINE_STEPS_MAX: u64 = 20_000;
/// Steps after which a thread postpones unfinished requests and polls its sockets again: about a millisecond.
pub const ROUND_STEPS_MAX: u64 = 100_000;
/// After that, the input that the thread has already read shares this many full turns of the engine. With input from
/// 64 sockets, each still gets about a hundred small reads.
pub const ROUND_FULL_TURNS: usize = 3;
/// Connections that are accepted in a turn, so that a fleet that reconnects leaves time for the others.
pub const ACCEPTS_MAX: usize = 64;

// ---- sockets

/// After an accept that failed, for want of file descriptors mostly: long enough not to spin.
pub const ACCEPT_RETRY: Duration = Duration::from_millis(250);
/// How often silent sockets and slow readers are looked at, while there are any.
pub const SWEEP_EVERY_US: i64 = 500_000;
/// A socket that says nothing holds a file descriptor. ZooKeeper also gives it ten seconds. The TLS handshake has as
/// long: a distant client on a bad line is done within two.
pub const FIRST_BYTES_US_MAX: i64 = 10_000_000;
/// How long the client of a four-letter command may take none of its answer.
pub const COMMAND_STALL_US_MAX: i64 = 10_000_000;
/// TLS handshakes in progress on all threads. Each takes up to a millisecond of CPU time.
pub const HANDSHAKES_MAX: usize = 256;
/// Bytes of `client.memory_bytes_max` for each handshake slot. A handshake can buffer 64 KiB, so all of them together add
/// at most a quarter to the budget.
pub const BUDGET_BYTES_PER_HANDSHAKE: usize = 256 * 1024;
/// How long a handshake, or a connection without a session, keeps its slot against consumers of similar size.
pub const SLOT_GRACE_US: i64 = 2_000_000;
/// The memory of an idle TLS connection: keys, state and the smallest receive buffer.
pub const TLS_STATE_BYTES: usize = 8 * 1024;
/// The TLS library grows its receive buffer in steps of this size.
pub const TLS_BUFFER_STEP_BYTES: usize = 4 * 1024;
/// The largest TLS record, with its overhead.
pub const TLS_RECORD_BYTES_MAX: usize = 18 * 1024;
/// The most that the TLS library buffers in each direction.
pub const TLS_BUFFER_BYTES_MAX: usize = 64 * 1024;
/// Bytes of one delivery that are not charged between the engine and the first attempt to send them. Small responses
/// thus need no second call into the engine.
pub const UNCHARGED_MAIL_BYTES: usize = 32 * 1024;
/// Unsent bytes at which a connection is no longer read: its client takes its answers too slowly.
pub const UNSENT_HIGH_BYTES: usize = 16 * 1024;
/// Unsent bytes at which it is read again; well below the mark, so that it does not flicker.
pub const UNSENT_LOW_BYTES: usize = 4 * 1024;
/// Bytes that the kernel takes for a socket before they can be sent. Without this bound it takes megabytes for a
/// client that reads nothing, and nobody sees whether the client takes any.
pub const KERNEL_UNSENT_BYTES: u32 = 128 * 1024;
/// The part of a buffer that has been sent is removed when it is as long as this, and longer than the rest.
pub const SENT_KEPT_BYTES: usize = 64 * 1024;

// ---- what the loop's thread is told

/// Closed and refused connections that wait to be logged. More are not logged: the log has a budget of its own.
pub const NOTICES_MAX: usize = 1000;
/// Bytes of a certificate's subject. It is an identity that travels with every batch its client writes in.
pub const SUBJECT_BYTES_MAX: usize = 4096;
