//! Reads the system clocks in the units that the node uses. Each write reads them six times, so converting units in
//! Python would be costly.

use std::time::{SystemTime, UNIX_EPOCH};

use pyo3::prelude::*;

#[pyfunction]
pub fn monotonic_us() -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` outlives the call. `CLOCK_MONOTONIC` is always available on Linux.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time) };
    time.tv_sec * 1_000_000 + time.tv_nsec / 1000
}

#[pyfunction]
pub fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
