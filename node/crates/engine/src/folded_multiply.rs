//! The mixing function of the engine's non-cryptographic hashes. Its result is the same on every platform.

/// Returns the XOR of the high and low halves of the 128-bit product.
#[inline]
pub const fn folded_multiply(left: u64, right: u64) -> u64 {
    let product = (left as u128) * (right as u128);
    (product as u64) ^ ((product >> 64) as u64)
}
