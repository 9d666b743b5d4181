//! SipHash-1-3, the hash for what clients choose: without its key nobody finds names that collide.
//!
//! A hash made of few multiplications is faster by some nanoseconds, but who knows its constants can
//! look for words that undo each other whatever the key is.

use crate::folded_multiply::folded_multiply;

/// "somepseudorandomlygeneratedbytes", with which the definition begins.
const BEGIN: [u64; 4] =
    [0x736f_6d65_7073_6575, 0x646f_7261_6e64_6f6d, 0x6c79_6765_6e65_7261, 0x7465_6462_7974_6573];

/// The key, both halves.
#[derive(Clone, Copy, Debug)]
pub struct SipHash([u64; 2]);

impl SipHash {
    /// A key of what is secret and has one word.
    pub const fn new(seed: u64) -> Self {
        Self([seed, folded_multiply(seed ^ BEGIN[0], BEGIN[1] | 1)])
    }

    /// The hash of the eight bytes of `head`, the lowest first, and the bytes behind them.
    #[inline]
    pub fn hash(self, head: u64, bytes: &[u8]) -> u64 {
        let [low, high] = self.0;
        let mut state = State([low ^ BEGIN[0], high ^ BEGIN[1], low ^ BEGIN[2], high ^ BEGIN[3]]);
        state.take(head);
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            state.take(u64::from_le_bytes(*word));
        }
        let length = (bytes.len() as u64).wrapping_add(8);
        state.take((length << 56) | last_word(rest));
        state.finish()
    }
}

/// Less than eight bytes, the lowest first. Names are short, so this is worth its three branches.
#[inline]
fn last_word(bytes: &[u8]) -> u64 {
    let (fours, rest) = bytes.as_chunks::<4>();
    let (twos, ones) = rest.as_chunks::<2>();
    let mut word = ones.first().map_or(0, |&one| u64::from(one));
    if let [two] = twos {
        word = (word << 16) | u64::from(u16::from_le_bytes(*two));
    }
    if let [four] = fours {
        word = (word << 32) | u64::from(u32::from_le_bytes(*four));
    }
    word
}

struct State([u64; 4]);

impl State {
    #[inline]
    const fn take(&mut self, word: u64) {
        self.0[3] ^= word;
        self.round();
        self.0[0] ^= word;
    }

    #[inline]
    const fn finish(mut self) -> u64 {
        self.0[2] ^= 0xff;
        self.round();
        self.round();
        self.round();
        let [a, b, c, d] = self.0;
        a ^ b ^ c ^ d
    }

    #[inline]
    const fn round(&mut self) {
        let [mut a, mut b, mut c, mut d] = self.0;
        a = a.wrapping_add(b);
        b = b.rotate_left(13) ^ a;
        a = a.rotate_left(32);
        c = c.wrapping_add(d);
        d = d.rotate_left(16) ^ c;
        a = a.wrapping_add(d);
        d = d.rotate_left(21) ^ a;
        c = c.wrapping_add(b);
        b = b.rotate_left(17) ^ c;
        c = c.rotate_left(32);
        self.0 = [a, b, c, d];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes 0, 1, 2 … under the key of such bytes, as other implementations hash them.
    #[test]
    fn hashes_are_those_of_the_definition() {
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
