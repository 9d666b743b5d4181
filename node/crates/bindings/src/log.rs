//! Bindings for decoding log blocks and for `Mark`, the record of where the durable part of the log ends.

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raftkeeper_engine::wal::frame;
use raftkeeper_engine::wal::mark::Mark;

/// A log record as passed to Python: (index, term, kind, payload offset, payload length).
type RecordPosition = (u64, u64, u8, usize, usize);

#[pyfunction]
#[pyo3(signature = (data, seed = 0))]
pub fn crc32c(data: &[u8], seed: u32) -> u32 {
    frame::crc32c(data, seed)
}

/// The durable end of the log as passed to Python: the `end`, `last`, `lost_tail` and `closed` fields of `Mark`.
pub type MarkFields = ((u64, u64), (u64, u64), (u64, u64), bool);

pub const fn from_fields((end, last, lost_tail, closed): MarkFields) -> Mark {
    Mark { end, last, lost_tail, closed }
}

#[pyfunction]
pub fn encode_mark(py: Python<'_>, mark: MarkFields) -> Bound<'_, PyBytes> {
    PyBytes::new(py, &from_fields(mark).encode())
}

#[pyfunction]
pub fn decode_mark(data: &[u8]) -> Option<MarkFields> {
    Mark::decode(data).map(|mark| (mark.end, mark.last, mark.lost_tail, mark.closed))
}

#[pyfunction]
pub fn scan_block(
    data: &[u8],
    offset: usize,
    salt: u64,
) -> Option<(Vec<RecordPosition>, usize, u32, u32)> {
    let block = frame::scan(data, offset, salt)?;
    let positions = block
        .records
        .iter()
        .map(|record| (record.index, record.term, record.kind, record.offset, record.length))
        .collect();
    Some((positions, block.next, block.crc, block.previous))
}

#[pyfunction]
pub fn block_overlap(data: &[u8], offset: usize, salt: u64) -> Option<usize> {
    frame::scan(data, offset, salt).map(|block| block.overlap_bytes)
}

#[pyfunction]
pub fn scan_run(
    data: &[u8],
    end: (usize, u32, u64, u64),
    offset_max: usize,
    salt: u64,
    stop_kinds: &[u8],
) -> (usize, u32, u64) {
    let (offset, crc, index, term) = end;
    let data = data.get(..offset_max).unwrap_or(data);
    let end = frame::scan_run(data, frame::ScanEnd { offset, crc, index, term }, salt, stop_kinds);
    (end.offset, end.crc, end.index)
}
