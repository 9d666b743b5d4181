//! The entries of a table's replication log, in a text format of about the size of ClickHouse's.

use std::io;

use crate::wire;

const HEADER: &str = "format version: 4\ncreate_time: 2026-01-01 00:00:00\nsource replica: ";

/// An entry of the replication log, which tells every replica to add `part`. A replica builds the part by merging
/// `merged_parts`, or fetches it if `merged_parts` is empty.
#[derive(Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub source_replica: usize,
    /// The deduplication block of an insert. It is empty for a merge.
    pub block: String,
    pub part: String,
    pub merged_parts: Vec<String>,
}

impl LogEntry {
    pub fn encode(&self) -> Vec<u8> {
        let Self { source_replica, block, part, merged_parts } = self;
        let merged = merged_parts.join("\n");
        format!("{HEADER}{source_replica}\n{block}\n{part}\n{merged}").into_bytes()
    }

    pub fn decode(bytes: &[u8]) -> io::Result<Self> {
        let parse = |text: &str| {
            let mut lines = text.strip_prefix(HEADER)?.lines();
            Some(Self {
                source_replica: lines.next()?.parse().ok()?,
                block: lines.next()?.to_owned(),
                part: lines.next()?.to_owned(),
                merged_parts: lines.map(str::to_owned).collect(),
            })
        };
        parse(super::text(bytes)?).ok_or_else(wire::malformed)
    }
}
