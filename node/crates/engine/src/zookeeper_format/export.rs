//! Writes a snapshot that ZooKeeper 3.9 can load. See `snapshot.rs` for the format.
//!
//! The output ends after the first checksum, because the trailer is optional in all releases.

use adler2::Adler32;

use super::checksums::as_stored;
use super::snapshot::{MAGIC, OPEN, VERSION};
use crate::jute::{Writer, patch_i32};
use crate::machine::{Kind, Machine, Numbering, OPEN_ACL};
use crate::store::{NodeId, ROOT, Store};

/// Maximum number of paths in `overflowed_counters`, to keep the warning readable.
const OVERFLOWED_PATHS_MAX: usize = 100;

/// The part of the ZooKeeper snapshot to write next.
#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Head,
    Znodes(NodeId),
    Done,
}

/// An export in progress. The machine must not change until it is complete.
#[derive(Debug, Default)]
pub struct ZookeeperExport {
    stage: Stage,
    checksum: Adler32,
    largest_znode_bytes: usize,
    has_ttl_znodes: bool,
    overflowed: Vec<String>,
}

impl ZookeeperExport {
    /// Returns the size of the largest znode record written so far, counting its path, data and `Stat`.
    pub const fn largest_znode_bytes(&self) -> usize {
        self.largest_znode_bytes
    }

    /// Returns whether a znode written so far has a TTL.
    pub const fn has_ttl_znodes(&self) -> bool {
        self.has_ttl_znodes
    }

    /// Returns the paths of the first znodes written so far whose sequence counter is too high for ZooKeeper. Only the
    /// lower 32 bits of such a counter are exported.
    pub fn overflowed_counters(&self) -> &[String] {
        &self.overflowed
    }

    fn note_counter(&mut self, store: &Store, id: NodeId) {
        if store.meta(id).creates >= Numbering::ZooKeeper.limit()
            && self.overflowed.len() < OVERFLOWED_PATHS_MAX
        {
            let mut path = Vec::new();
            store.push_path(id, &mut path);
            self.overflowed.push(String::from_utf8_lossy(&path).into_owned());
        }
    }

    /// Appends the next chunk of about `bytes_max` bytes. Appends nothing once the export is complete.
    pub fn next(&mut self, machine: &Machine, bytes_max: usize, out: &mut Vec<u8>) {
        let start = out.len();
        while out.len() - start < bytes_max {
            let record = out.len();
            self.stage = match self.stage {
                Stage::Head => {
                    put_head(machine, out);
                    Stage::Znodes(ROOT)
                }
                Stage::Znodes(id) => {
                    put_znode(machine.store(), id, out);
                    self.note_counter(machine.store(), id);
                    let kind = Kind::of(machine.store().meta(id).owner);
                    self.has_ttl_znodes |= matches!(kind, Kind::Ttl(_));
                    self.largest_znode_bytes = self.largest_znode_bytes.max(out.len() - record);
                    machine.store().next_below(ROOT, id).map_or(Stage::Done, Stage::Znodes)
                }
                Stage::Done => return,
            };
            self.checksum.write_slice(out.get(record..).unwrap_or_default());
            if matches!(self.stage, Stage::Done) {
                let end = out.len();
                out.put_string("/");
                self.checksum.write_slice(out.get(end..).unwrap_or_default());
                out.put_i64(as_stored(self.checksum));
                out.put_string("/");
            }
        }
    }
}

fn put_head(machine: &Machine, out: &mut Vec<u8>) {
    out.extend_from_slice(MAGIC);
    out.put_i32(VERSION);
    out.put_i64(-1);
    put_counted(out, machine.sessions(), |out, (session, view)| {
        out.put_i64(session);
        out.put_i32(view.timeout_ms);
    });
    put_counted(out, machine.acls(), |out, (id, list)| {
        out.put_i64(id.into());
        out.extend_from_slice(list);
    });
}

fn put_counted<T>(
    out: &mut Vec<u8>,
    items: impl Iterator<Item = T>,
    put: impl Fn(&mut Vec<u8>, T),
) {
    let count_at = out.len();
    out.put_i32(0);
    let mut count = 0;
    for item in items {
        put(out, item);
        count += 1;
    }
    patch_i32(out, count_at, count);
}

fn put_znode(store: &Store, id: NodeId, out: &mut Vec<u8>) {
    let Some(znode) = store.read(id) else { return };
    let (length_at, meta) = (out.len(), znode.meta);
    out.put_i32(0);
    if id != ROOT {
        store.push_path(id, out);
    }
    let length = (out.len() - length_at - 4) as i32;
    patch_i32(out, length_at, length);
    out.put_buf(znode.data);
    out.put_i64(if meta.acl == OPEN_ACL { OPEN } else { meta.acl.into() });
    for number in [meta.czxid, meta.mzxid, meta.ctime, meta.mtime] {
        out.put_i64(number);
    }
    for number in [meta.version, meta.creates as i32, meta.aversion] {
        out.put_i32(number);
    }
    out.put_i64(meta.owner);
    out.put_i64(meta.pzxid);
}
