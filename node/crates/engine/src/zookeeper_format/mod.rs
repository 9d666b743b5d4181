//! Files of other servers: read into a machine, and written from one.
//!
//! A file comes in pieces that are cut anywhere, without its compression. [`FileReader`] keeps what is not a whole
//! record yet, and knows where in the file it is; a [`Format`] reads one record after the other. So ten million znodes
//! take no more memory than the tree that they become.
//!
//! | file | what it is |
//! |---|---|
//! | `zookeeper_snapshot`, `zookeeper_log`, `zookeeper_transaction` | ZooKeeper 3.4 to 3.9 |
//! | `zookeeper_export` | a snapshot for a ZooKeeper, of our own state |
//! | `checksums`, `snappy` | what such files are guarded and compressed with |

mod checksums;
mod export;
mod log;
mod snappy;
mod snapshot;
#[cfg(test)]
mod tests;
mod transaction;

use core::fmt;

use crate::jute::Malformed;
use crate::machine::{StateImport, ZnodeHash, no_hash};

pub use export::ZookeeperExport;
pub use snappy::uncompress as uncompress_snappy;

/// No server writes longer records: ZooKeeper takes a megabyte from a client unless it is told to take more. A damaged
/// length is noticed when so much was read in vain.
const RECORD_BYTES_MAX: usize = 256 << 20;

/// Where a file is not what was written, in bytes from its start, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damaged {
    pub offset: u64,
    pub what: &'static str,
}

impl fmt::Display for Damaged {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "at byte {}: {}", self.offset, self.what)
    }
}

/// Why a format cannot take a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Not all of it is there.
    Short,
    Damaged(&'static str),
}

impl From<Malformed> for Stop {
    fn from(_: Malformed) -> Self {
        Self::Short
    }
}

impl From<&'static str> for Stop {
    fn from(what: &'static str) -> Self {
        Self::Damaged(what)
    }
}

/// One kind of file.
pub trait Format: Send {
    /// Takes one record from the front of `bytes`; returns its length.
    fn next(&mut self, bytes: &[u8], state: &mut StateImport) -> Result<usize, Stop>;

    /// The file ends, and `rest` is no whole record.
    fn end(&mut self, rest: &[u8], state: &mut StateImport) -> Result<(), &'static str>;

    /// What a person should know of a file that was read to its end.
    fn remark(&self) -> Option<String> {
        None
    }
}

/// The reader for a kind of file, and the hash of the znodes of its server.
pub fn format_named(name: &str) -> Option<Box<dyn Format>> {
    Some(match name {
        "zookeeper snapshot" => Box::new(snapshot::SnapshotFormat::default()),
        "zookeeper log" => Box::new(log::LogFormat::default()),
        _ => return None,
    })
}

/// How a server hashes its znodes.
pub fn hash_of_server(name: &str) -> ZnodeHash {
    match name {
        "zookeeper" => checksums::hash_znode,
        _ => no_hash,
    }
}

/// One file under way.
pub struct FileReader {
    format: Box<dyn Format>,
    /// The beginning of a record whose end has not come yet.
    pending: Vec<u8>,
    /// Where `pending` starts in the file.
    offset: u64,
}

impl FileReader {
    pub const fn new(format: Box<dyn Format>) -> Self {
        Self { format, pending: Vec::new(), offset: 0 }
    }

    /// Takes the next bytes of the file. After an error the state is of no use.
    pub fn take(&mut self, piece: &[u8], state: &mut StateImport) -> Result<(), Damaged> {
        self.pending.extend_from_slice(piece);
        let mut used = 0;
        let result = loop {
            let rest = self.pending.get(used..).unwrap_or_default();
            if rest.is_empty() {
                break Ok(());
            }
            match self.format.next(rest, state) {
                Ok(length) => used += length,
                Err(Stop::Short) if rest.len() > RECORD_BYTES_MAX => break Err(TOO_LONG),
                Err(Stop::Short) => break Ok(()),
                Err(Stop::Damaged(what)) => break Err(what),
            }
        };
        self.pending.drain(..used);
        self.offset += used as u64;
        result.map_err(|what| Damaged { offset: self.offset, what })
    }

    /// The file has no more bytes. Returns what is to be said about it.
    pub fn end(mut self, state: &mut StateImport) -> Result<Option<String>, Damaged> {
        let ended = self.format.end(&self.pending, state);
        ended.map_err(|what| Damaged { offset: self.offset, what })?;
        Ok(self.format.remark())
    }
}

const TOO_LONG: &str = "no record begins here, or it is longer than any server writes";
