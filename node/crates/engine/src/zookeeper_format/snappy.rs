//! Decompression of raw Snappy blocks, which ZooKeeper can use for its snapshots.

use crate::jute::Malformed;

/// Limit on the decompressed size of a block. ZooKeeper writes blocks of 32 KiB.
const BLOCK_BYTES_MAX: usize = 1 << 26;

/// Decompresses one raw Snappy block.
///
/// # Errors
/// Returns [`Malformed`] if the block is corrupt or declares a size above 64 MiB.
pub fn uncompress(block: &[u8]) -> Result<Vec<u8>, Malformed> {
    if snap::raw::decompress_len(block).map_err(|_| Malformed)? > BLOCK_BYTES_MAX {
        return Err(Malformed);
    }
    snap::raw::Decoder::new().decompress_vec(block).map_err(|_| Malformed)
}
