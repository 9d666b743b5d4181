//! A seeded random number generator, so that every server can be sent the same sequence of requests.

/// The `SplitMix64` generator.
pub struct Random(u64);

impl Random {
    /// Returns one of many independent generators for `seed`.
    pub fn new(seed: u64, stream: u64) -> Self {
        Self(Self(Self(seed).next_u64() ^ stream).next_u64())
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number from the exponential distribution with a mean of 1.
    pub fn exponential(&mut self) -> f64 {
        let uniform = (self.next_u64() >> 11) as f64 / (1_u64 << 53) as f64;
        -(1.0 - uniform).ln()
    }

    /// Fills `value` with random printable bytes, so that no server benefits much from compression.
    pub fn fill_printable(&mut self, value: &mut [u8]) {
        for chunk in value.chunks_mut(8) {
            for (byte, random) in chunk.iter_mut().zip(self.next_u64().to_le_bytes()) {
                *byte = b'0' + random % 64;
            }
        }
    }
}
