//! Records recent requests whose latency reached the slow request threshold.
//!
//! During a disk stall or an overload, every request is slow. Recording all of them would add to the load and erase the
//! history within milliseconds, so the number of records per second is limited.

use super::ring::Ring;
use super::{SECOND_US, request_path};
use crate::front::connection::Connection;
use crate::ops::name_of;

const DEFAULT_THRESHOLD_US: i64 = 100_000;
const RECORDS_MAX: usize = 1024;
/// The number of slow requests that are recorded per second. Beyond this limit, a request is recorded only if
/// it is more than twice as slow as the slowest one recorded in that second.
const RECORDS_PER_SECOND: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowRequest {
    /// When the response was produced, on the monotonic clock.
    pub time_us: i64,
    pub operation: &'static str,
    pub path: String,
    pub session: i64,
    pub address: String,
    pub latency_us: i64,
    pub request_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowRequests {
    pub threshold_us: i64,
    /// The number of slow requests since startup, including those that were not recorded.
    pub total: u64,
    /// The most recently recorded slow requests, newest first.
    pub requests: Vec<SlowRequest>,
}

#[derive(Debug)]
pub struct SlowRequestLog {
    pub threshold_us: i64,
    total: u64,
    records: Ring<SlowRequest, RECORDS_MAX>,
    second_start_us: i64,
    records_this_second: usize,
    slowest_this_second_us: i64,
}

impl Default for SlowRequestLog {
    fn default() -> Self {
        Self {
            threshold_us: DEFAULT_THRESHOLD_US,
            total: 0,
            records: Ring::default(),
            second_start_us: 0,
            records_this_second: 0,
            slowest_this_second_us: 0,
        }
    }
}

impl SlowRequestLog {
    /// Counts a slow request, and records its details subject to the rate limit `RECORDS_PER_SECOND`.
    pub fn add(
        &mut self,
        connection: &Connection,
        op: i32,
        body: &[u8],
        latency_us: i64,
        now_us: i64,
    ) {
        self.total += 1;
        if now_us - self.second_start_us >= SECOND_US {
            self.second_start_us = now_us;
            (self.records_this_second, self.slowest_this_second_us) = (0, 0);
        }
        if self.records_this_second >= RECORDS_PER_SECOND
            && latency_us <= 2 * self.slowest_this_second_us
        {
            return;
        }
        self.records_this_second += 1;
        self.slowest_this_second_us = self.slowest_this_second_us.max(latency_us);
        self.records.push(SlowRequest {
            time_us: now_us,
            operation: name_of(op),
            path: request_path(op, body).unwrap_or_default().into(),
            session: connection.session,
            address: connection.address.to_string(),
            latency_us,
            request_bytes: body.len(),
        });
    }

    pub fn latest(&self, limit: usize) -> SlowRequests {
        let requests = self.records.newest_first().take(limit).cloned().collect();
        SlowRequests { threshold_us: self.threshold_us, total: self.total, requests }
    }
}
