//! The checksum used in ZooKeeper's files, and the znode hash used in its tree digest.

use adler2::Adler32;

use crate::jute::Writer;
use crate::store::Meta;

/// Returns an Adler-32 checksum as the i64 that ZooKeeper stores.
pub fn as_stored(checksum: Adler32) -> i64 {
    checksum.checksum().into()
}

/// Returns the stored checksum of a log entry.
pub fn entry_checksum(entry: &[u8]) -> i64 {
    adler2::adler32_slice(entry).into()
}

/// The digest algorithm version used since ZooKeeper 3.6.
pub const DIGEST_VERSION: i32 = 2;

/// Returns a znode's contribution to ZooKeeper's digest. Znodes below `/zookeeper` are excluded, because quota
/// statistics differ between servers.
pub fn hash_znode(path: &[u8], data: Option<&[u8]>, meta: &Meta) -> u64 {
    if path.starts_with(b"/zookeeper/") {
        return 0;
    }
    let mut stat = Vec::with_capacity(60);
    for number in [meta.czxid, meta.mzxid, meta.pzxid, meta.ctime, meta.mtime] {
        stat.put_i64(number);
    }
    for number in [meta.version, meta.creates as i32, meta.aversion] {
        stat.put_i32(number);
    }
    stat.put_i64(meta.owner);
    let mut crc = crc32fast::Hasher::new();
    crc.update(path);
    crc.update(data.unwrap_or_default());
    crc.update(&stat);
    u64::from(crc.finalize())
}
