//! The checksums in ZooKeeper's files, and the hash of a znode in its digest.

use crate::jute::Writer;
use crate::store::Meta;

/// Adler-32 over bytes that come in pieces.
#[derive(Clone, Copy, Debug)]
pub struct Adler32 {
    sum: u32,
    sum_of_sums: u32,
}

const MODULUS: u32 = 65521;
/// So many bytes cannot make the sums overflow.
const RUN_BYTES: usize = 5552;

impl Default for Adler32 {
    fn default() -> Self {
        Self { sum: 1, sum_of_sums: 0 }
    }
}

impl Adler32 {
    pub fn of(bytes: &[u8]) -> i64 {
        let mut adler = Self::default();
        adler.add(bytes);
        adler.value()
    }

    pub fn add(&mut self, bytes: &[u8]) {
        for run in bytes.chunks(RUN_BYTES) {
            for &byte in run {
                self.sum += u32::from(byte);
                self.sum_of_sums += self.sum;
            }
            self.sum %= MODULUS;
            self.sum_of_sums %= MODULUS;
        }
    }

    /// As ZooKeeper writes it.
    pub const fn value(self) -> i64 {
        (self.sum_of_sums << 16 | self.sum) as i64
    }
}

/// The version of the digest that this is: the one of every release from 3.6 on.
pub const DIGEST_VERSION: i32 = 2;

/// What a znode adds to the digest. Statistics of quotas are not the same on all members, so nothing below
/// `/zookeeper` counts.
pub fn hash_znode(path: &[u8], data: Option<&[u8]>, meta: &Meta) -> u64 {
    if path.starts_with(b"/zookeeper/") {
        return 0;
    }
    let mut stat = Vec::with_capacity(60);
    for number in [meta.czxid, meta.mzxid, meta.pzxid, meta.ctime, meta.mtime] {
        stat.put_i64(number);
    }
    for number in [meta.version, meta.creates, meta.aversion] {
        stat.put_i32(number);
    }
    stat.put_i64(meta.owner);
    let mut crc = crc32fast::Hasher::new();
    crc.update(path);
    crc.update(data.unwrap_or_default());
    crc.update(&stat);
    u64::from(crc.finalize())
}
