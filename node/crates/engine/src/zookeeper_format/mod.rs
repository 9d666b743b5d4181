//! Reads ZooKeeper's snapshots and transaction logs, and writes its snapshots.
//!
//! Files are streamed: the caller decompresses them and passes in chunks that may be split anywhere. [`FileReader`]
//! buffers incomplete records and tracks the offset, and a [`Format`] parses one record at a time. An import therefore
//! needs little more memory than the resulting tree.
//!
//! | module | purpose |
//! |---|---|
//! | `snapshot`, `log`, `transaction` | reading the files of ZooKeeper 3.4 to 3.10 |
//! | `export` | writing a snapshot for ZooKeeper |
//! | `checksums`, `snappy` | checksums and decompression |

mod checksums;
mod export;
mod log;
mod snappy;
mod snapshot;
#[cfg(test)]
mod tests;
mod transaction;

use crate::jute::Malformed;
use crate::machine::{StateImport, ZnodeHash, no_hash};

pub use export::ZookeeperExport;
pub use log::replay;
pub use snappy::uncompress as uncompress_snappy;

/// Limit on a record's size, which bounds the memory that a corrupt length field can consume. ZooKeeper's default
/// request limit is 1 MB.
const RECORD_BYTES_MAX: usize = 256 << 20;

/// Why a record could not be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParseError {
    /// More input is needed to parse the record.
    Incomplete,
    Corrupt(&'static str),
}

impl From<Malformed> for ParseError {
    fn from(_: Malformed) -> Self {
        Self::Incomplete
    }
}

impl From<&'static str> for ParseError {
    fn from(reason: &'static str) -> Self {
        Self::Corrupt(reason)
    }
}

/// A parser for one file format.
pub trait Format: Send {
    /// Imports the first record in `bytes` and returns its length.
    ///
    /// # Errors
    /// Fails if the record is incomplete or corrupt.
    fn next(&mut self, bytes: &[u8], state: &mut StateImport) -> Result<usize, ParseError>;

    /// Handles the end of the file. `rest` holds the bytes after the last complete record.
    ///
    /// # Errors
    /// Fails if the file is truncated or its trailer is corrupt.
    fn end(&mut self, rest: &[u8], state: &mut StateImport) -> Result<(), &'static str>;

    /// Returns a warning for the user about a file that was read successfully, such as an ignored torn entry.
    fn warning(&self) -> Option<String> {
        None
    }

    /// Returns whether the last record of a stream that continues with other data has been read.
    fn is_complete(&self) -> bool {
        false
    }
}

/// Returns the parser for the file format with this name, or `None` if the name is unknown.
pub fn format_named(name: &str) -> Option<Box<dyn Format>> {
    Some(match name {
        "zookeeper snapshot" => Box::new(snapshot::SnapshotFormat::default()),
        "zookeeper snapshot body" => Box::new(snapshot::SnapshotFormat::of_body()),
        "zookeeper log" => Box::new(log::LogFormat::default()),
        _ => return None,
    })
}

/// Returns the function that the named source server uses to hash a znode for its tree digest.
pub fn hash_of_server(name: &str) -> ZnodeHash {
    match name {
        "zookeeper" => checksums::hash_znode,
        _ => no_hash,
    }
}

/// A reader that parses one source file, chunk by chunk, and adds its content to an import.
pub struct FileReader {
    format: Box<dyn Format>,
    /// Buffers a partially received record until the rest arrives.
    pending: Vec<u8>,
    /// Where `pending` starts in the file.
    offset: u64,
}

impl FileReader {
    pub const fn new(format: Box<dyn Format>) -> Self {
        Self { format, pending: Vec::new(), offset: 0 }
    }

    /// Imports the next chunk of the file.
    ///
    /// # Errors
    /// Fails if the file is corrupt. Discard the import afterwards.
    pub fn feed(&mut self, chunk: &[u8], state: &mut StateImport) -> Result<(), String> {
        self.pending.extend_from_slice(chunk);
        let mut used = 0;
        let result = loop {
            let rest = self.pending.get(used..).unwrap_or_default();
            if rest.is_empty() {
                break Ok(());
            }
            match self.format.next(rest, state) {
                Ok(length) => used += length,
                Err(ParseError::Incomplete) if rest.len() > RECORD_BYTES_MAX => {
                    break Err(TOO_LONG);
                }
                Err(ParseError::Incomplete) => break Ok(()),
                Err(ParseError::Corrupt(reason)) => break Err(reason),
            }
        };
        self.pending.drain(..used);
        self.offset += used as u64;
        result.map_err(|reason| self.locate(reason))
    }

    /// Returns the bytes that follow a complete stream, or `None` if the stream is incomplete.
    pub fn rest(&self) -> Option<&[u8]> {
        self.format.is_complete().then_some(&self.pending)
    }

    /// Finishes reading the file. Returns a warning for the user if there is one, for example about an
    /// ignored torn entry.
    ///
    /// # Errors
    /// Fails if the file is truncated or its trailer is corrupt.
    pub fn end(mut self, state: &mut StateImport) -> Result<Option<String>, String> {
        let ended = self.format.end(&self.pending, state);
        ended.map_err(|reason| self.locate(reason))?;
        Ok(self.format.warning())
    }

    fn locate(&self, reason: &str) -> String {
        format!("at byte {}: {reason}", self.offset)
    }
}

const TOO_LONG: &str = "a record is invalid or larger than 256 MiB";
