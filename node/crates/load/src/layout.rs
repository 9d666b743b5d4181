//! The paths of the benchmark's znodes.
//!
//! The dataset's znodes are grouped under parents of 1,000 each, so that no parent has a million children.

use std::fmt::Write as _;
use std::ops::Range;

const DIRECTORY_SIZE: u64 = 1000;
const LIST_CHILDREN: usize = 100;
/// Length in bytes of each child znode's name in the workload that lists children.
const LIST_NAME_BYTES: usize = 50;

/// Overwrites `path` with the path of the dataset's znode `number`: `<root>/d<directory>/n<number>`.
pub fn znode_path(path: &mut String, root: &str, number: u64) {
    path.clear();
    let _ = write!(path, "{root}/d{}/n{number}", number / DIRECTORY_SIZE);
}

/// Returns the paths of the parent znodes needed for this range of dataset znodes.
pub fn dataset_directories(root: &str, znodes: &Range<u64>) -> impl Iterator<Item = String> {
    let numbers = znodes.start / DIRECTORY_SIZE..znodes.end.div_ceil(DIRECTORY_SIZE);
    numbers.map(move |number| format!("{root}/d{number}"))
}

pub fn list_parent(root: &str) -> String {
    format!("{root}/list")
}

/// Returns the paths that the list workload needs: the parent znode first, then its children.
pub fn list_paths(root: &str) -> impl Iterator<Item = String> {
    let digits = LIST_NAME_BYTES - "child-".len();
    let child = move |number| format!("{root}/list/child-{number:0digits$}");
    std::iter::once(list_parent(root)).chain((0..LIST_CHILDREN).map(child))
}

/// Returns the path of the znode under which `connection` creates its own znodes.
pub fn own_parent(root: &str, connection: usize) -> String {
    format!("{root}/own-{connection}")
}

/// Overwrites `path` with the path of a znode that one connection creates.
pub fn own_path(path: &mut String, parent: &str, number: u64) {
    path.clear();
    let _ = write!(path, "{parent}/k{number}");
}
