//! The write-ahead log's on-disk format and write scheduling. This module performs no I/O.

pub mod frame;
pub mod mark;
pub mod writer;
