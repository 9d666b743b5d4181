//! The paths and values of the benchmark's znodes.
//!
//! Data znodes are grouped under parents of 1,000 each, so that no parent has a million children.

use std::io::Write as _;

pub const DIRECTORY_SIZE: u64 = 1000;
pub const LIST_CHILDREN: usize = 100;
/// Length in bytes of each child znode's name in the workload that lists children.
const LIST_NAME_BYTES: usize = 50;

/// Overwrites `path` with the path of data znode `number`: `<root>/d<directory>/n<number>`.
pub fn znode_path(path: &mut Vec<u8>, root: &str, number: u64) {
    path.clear();
    let _ = write!(path, "{root}/d{}/n{number}", number / DIRECTORY_SIZE);
}

pub fn directory_path(root: &str, number: u64) -> String {
    format!("{root}/d{number}")
}

pub fn list_parent(root: &str) -> String {
    format!("{root}/list")
}

pub fn list_child(root: &str, number: usize) -> String {
    let digits = LIST_NAME_BYTES - "child-".len();
    format!("{root}/list/child-{number:0digits$}")
}

/// Returns the parent path for the znodes that one connection creates during one benchmark run.
pub fn own_parent(root: &str, run: u64, connection: usize) -> String {
    format!("{root}/own-{run:x}-{connection}")
}

pub fn own_path(path: &mut Vec<u8>, parent: &str, number: u64) {
    path.clear();
    let _ = write!(path, "{parent}/k{number}");
}

/// Returns random printable bytes, so that no server benefits much from compression.
pub fn value(bytes: usize) -> Vec<u8> {
    let mut random = crate::workload::Random::new(bytes as u64);
    (0..bytes).map(|_| b'0' + (random.next() % 64) as u8).collect()
}
