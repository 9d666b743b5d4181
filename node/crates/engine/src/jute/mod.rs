//! Jute, the serialization format of the ZooKeeper protocol: big-endian and length-prefixed.
//!
//! A length of −1 encodes a null buffer, string or vector. The reader returns slices of its input and never allocates
//! based on an untrusted length.

mod reader;
mod writer;

pub use reader::{Malformed, Reader};
pub use writer::{Writer, patch_i32};
