//! The bindings for the log's blocks and its mark: tuples to records and back. They decide nothing.

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raftkeeper_engine::wal::frame;
use raftkeeper_engine::wal::mark::Mark;

/// (index, term, kind, payload offset, payload length)
type Place = (u64, u64, u8, usize, usize);

#[pyfunction]
#[pyo3(signature = (data, seed = 0))]
pub fn crc32c(data: &[u8], seed: u32) -> u32 {
    frame::crc32c(data, seed)
}

/// (end, last, lost end, closed), as `Mark` has them.
pub type MarkFields = ((u64, u64), (u64, u64), (u64, u64), bool);

pub const fn from_fields((end, last, lost_end, closed): MarkFields) -> Mark {
    Mark { end, last, lost_end, closed }
}

#[pyfunction]
pub fn encode_mark(py: Python<'_>, mark: MarkFields) -> Bound<'_, PyBytes> {
    PyBytes::new(py, &from_fields(mark).encode())
}

#[pyfunction]
pub fn decode_mark(data: &[u8]) -> Option<MarkFields> {
    Mark::decode(data).map(|mark| (mark.end, mark.last, mark.lost_end, mark.closed))
}

#[pyfunction]
pub fn scan_block(data: &[u8], offset: usize, salt: u64) -> Option<(Vec<Place>, usize, u32, u32)> {
    let block = frame::scan(data, offset, salt)?;
    let places = block
        .records
        .iter()
        .map(|place| (place.index, place.term, place.kind, place.offset, place.length))
        .collect();
    Some((places, block.next, block.crc, block.previous))
}
