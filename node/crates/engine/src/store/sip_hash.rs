//! Keyed SipHash-1-3 for znode names, so that clients cannot provoke hash collisions.
//!
//! Multiplicative hashes are a few nanoseconds faster, but an attacker can construct names that collide under any
//! key.

use core::hash::Hasher;

use siphasher::sip::SipHasher13;

use crate::folded_multiply::folded_multiply;

/// Arbitrary constants for deriving the second half of the hash key from the seed.
const KEY_MIX: [u64; 2] = [0x736f_6d65_7073_6575, 0x646f_7261_6e64_6f6d];

/// A 128-bit `SipHash` key.
#[derive(Clone, Copy, Debug)]
pub struct SipHash([u64; 2]);

impl SipHash {
    /// Derives a key from a secret 64-bit seed.
    pub const fn new(seed: u64) -> Self {
        Self([seed, folded_multiply(seed ^ KEY_MIX[0], KEY_MIX[1] | 1)])
    }

    /// Hashes `head` in little-endian order, followed by `bytes`.
    #[inline]
    pub fn hash(self, head: u64, bytes: &[u8]) -> u64 {
        let mut hasher = SipHasher13::new_with_keys(self.0[0], self.0[1]);
        hasher.write_u64(head);
        hasher.write(bytes);
        hasher.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sip_hash_matches_reference_vectors() {
        let key = SipHash([0x0706_0504_0302_0100, 0x0f0e_0d0c_0b0a_0908]);
        let bytes: Vec<u8> = (8..63).collect();
        for (length, expected) in [
            (8, 0x3690_9511_8d29_9a8e),
            (9, 0x25a4_8eb3_6c06_3de4),
            (15, 0xd320_d86d_2a51_9956),
            (16, 0xcc4f_dd1a_7d90_8b66),
            (23, 0x525a_0e7f_dae6_c123),
            (63, 0x9d19_9062_b7bb_b3a8_u64),
        ] {
            assert_eq!(key.hash(key.0[0], &bytes[..length - 8]), expected, "{length}");
        }
    }
}
