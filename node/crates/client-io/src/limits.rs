//! The fixed limits of this crate, with the rationale for each value.

use std::time::Duration;

// Limits on I/O threads

/// Maximum number of I/O threads. More threads would only wait for the engine: one thread serves about 170,000 requests
/// per second, and the engine about a million.
pub const THREADS_MAX: usize = 8;
/// Maximum number of poll loop iterations for which an I/O thread delays waking the event loop, so that more
/// writes can join the current batch.
pub const BATCH_TURNS_MAX: u32 = 2;

// Limits per iteration of the poll loop

/// Maximum socket events per poll. A lower value sends responses earlier, so clients send their next request
/// sooner. In a benchmark with 300 connections, 64 gave higher read throughput than 16 or 256.
pub const EVENTS_MAX: usize = 64;
/// Maximum bytes read from one socket per iteration of the poll loop.
pub const READ_BYTES_MAX: usize = 64 * 1024;
/// Maximum encrypted bytes per socket read. The decrypted data must fit in `READ_BYTES_MAX`, so this leaves room
/// for one partial TLS record from the previous read.
pub const ENCRYPTED_BYTES_MAX: usize = READ_BYTES_MAX - TLS_RECORD_BYTES_MAX;
/// Size of the buffer for all input of one iteration of the poll loop. Any remaining input is read in the next
/// iteration.
pub const INPUT_BYTES: usize = 8 * READ_BYTES_MAX;
/// The number of request and response bytes that an I/O thread processes before it releases the engine lock.
/// This corresponds to a few hundred small requests, or about 0.25 ms.
pub const ENGINE_BYTES_MAX: usize = 64 * 1024;
/// Each disconnect counts as this many bytes toward `ENGINE_BYTES_MAX`. A disconnect takes a few microseconds, so a
/// mass disconnect would otherwise hold the engine lock for too long.
pub const DISCONNECT_BYTES: usize = 1024;
/// The amount of work after which an I/O thread releases the engine lock, in steps of about 10 ns (see the engine's
/// `machine/work.rs`).
pub const ENGINE_STEPS_MAX: u64 = 20_000;
/// The amount of work after which an I/O thread postpones unfinished requests and polls its sockets again: about a
/// millisecond, in steps of about 10 ns.
pub const ROUND_STEPS_MAX: u64 = 100_000;
/// The extra work allowed after an I/O thread reaches `ROUND_STEPS_MAX`, as a multiple of the work limit of one
/// engine call. It is used to serve input that has already been read. Split among 64 sockets, it covers about a
/// hundred small reads each.
pub const ROUND_FULL_TURNS: usize = 3;
/// Maximum connections accepted per iteration of the poll loop, so that a reconnect storm does not starve existing
/// clients.
pub const ACCEPTS_MAX: usize = 64;
/// While events or new connections are waiting, a TLS handshake starts once in this many iterations of the poll loop.
/// A thread then handles 256 events per signature, and handshakes still get about a third of its time.
pub const BUSY_TURNS_PER_HANDSHAKE: u32 = 4;

// Socket timeouts and buffer sizes

/// Delay before retrying a failed `accept`, to avoid a busy loop. The usual cause is a lack of file
/// descriptors.
pub const ACCEPT_RETRY: Duration = Duration::from_millis(250);
/// Interval between checks for idle sockets and for clients that have stopped reading their responses.
pub const SWEEP_EVERY_US: i64 = 500_000;
/// Timeout for a new socket's first bytes, as in ZooKeeper. It also applies to the TLS handshake, which takes at most
/// two seconds even on a bad network.
pub const FIRST_BYTES_US_MAX: i64 = 10_000_000;
/// How long a client may stall while receiving the output of a four-letter command.
pub const COMMAND_STALL_US_MAX: i64 = 10_000_000;
/// Maximum number of concurrent TLS handshakes across all threads. Each takes up to a millisecond of CPU time.
pub const HANDSHAKES_MAX: usize = 256;
/// One concurrent TLS handshake is allowed per this many bytes of `client.memory_bytes_max`. A handshake can buffer
/// 64 KiB, so handshakes exceed that memory budget by at most 25%.
pub const BUDGET_BYTES_PER_HANDSHAKE: usize = 256 * 1024;
/// Grace period before a stalled handshake or a connection without a session can be evicted.
pub const SLOT_GRACE_US: i64 = 2_000_000;
/// The estimated memory use of an idle TLS connection: its keys, its state and the smallest receive buffer.
pub const TLS_STATE_BYTES: usize = 8 * 1024;
/// The increment by which rustls grows its receive buffer.
pub const TLS_BUFFER_STEP_BYTES: usize = 4 * 1024;
/// The maximum size of a TLS record, including its overhead.
pub const TLS_RECORD_BYTES_MAX: usize = 18 * 1024;
/// The maximum number of bytes that rustls buffers in each direction.
pub const TLS_BUFFER_BYTES_MAX: usize = 64 * 1024;
/// The engine may hand up to this many response bytes to the I/O threads at once without charging the client memory
/// budget. Each charge takes a second engine call to release, which is too costly for small responses.
pub const UNCHARGED_MAIL_BYTES: usize = 32 * 1024;
/// High watermark for unsent output. Above it, the I/O thread stops reading from the connection.
pub const UNSENT_HIGH_BYTES: usize = 16 * 1024;
/// Low watermark for unsent output, at which reading resumes. The gap to the high watermark prevents flapping.
pub const UNSENT_LOW_BYTES: usize = 4 * 1024;
/// Limit on the unsent bytes in a socket's kernel buffer. Without this limit, the kernel would buffer
/// megabytes for a stalled client, and the node would not notice the stall.
pub const KERNEL_UNSENT_BYTES: u32 = 128 * 1024;
/// An output buffer is compacted once it holds this many bytes of sent data, and more sent than unsent data.
pub const SENT_PREFIX_BYTES_MAX: usize = 64 * 1024;

// Limits on notifications to the Python event loop

/// Maximum number of notices (log events and four-letter commands) that the I/O threads queue for the event
/// loop. Beyond this limit, log events are dropped.
pub const NOTICES_MAX: usize = 1000;
/// Maximum length of a client certificate's subject. It is limited because the subject is replicated with
/// every batch that contains the client's writes.
pub const SUBJECT_BYTES_MAX: usize = 4096;
