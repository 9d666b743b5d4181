//! Reads the system clocks in the units that the node uses. This is done in Rust because each client write
//! needs six clock readings, and converting units in Python would be costly.

use std::time::{SystemTime, UNIX_EPOCH};

use pyo3::prelude::*;

/// The clock behind both Rust's `Instant` and Python's `time.monotonic`. The two must match, because the I/O
/// threads compute the current time by adding `Instant::elapsed` to a timestamp from Python.
#[cfg(target_vendor = "apple")]
const MONOTONIC: libc::clockid_t = libc::CLOCK_UPTIME_RAW;
#[cfg(not(target_vendor = "apple"))]
const MONOTONIC: libc::clockid_t = libc::CLOCK_MONOTONIC;

#[pyfunction]
pub fn monotonic_us() -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` outlives the call, and the clock is always available.
    unsafe { libc::clock_gettime(MONOTONIC, &raw mut time) };
    time.tv_sec * 1_000_000 + time.tv_nsec / 1000
}

#[pyfunction]
pub fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
