//! Encodes the `Stat` that is sent to clients. Also converts between znode types and values of the ephemeral owner
//! field.

use crate::jute::Writer;
use crate::store::{Meta, NodeId, Store, Znode};

/// The encoded size of each `Stat` field, in wire order.
pub const FIELD_BYTES: [usize; 11] = [8, 8, 8, 8, 4, 4, 4, 8, 4, 4, 8];
pub const BYTES: usize = 68;

/// The value of the ephemeral owner field that marks a container znode.
pub const CONTAINER_OWNER: i64 = i64::MIN;
/// The maximum TTL, about 34 years. The owner field has 40 bits for it.
pub const TTL_MS_MAX: i64 = 0xff_ffff_ffff;
/// The bits of the ephemeral owner field that mark a TTL znode.
const TTL_MARK: i64 = 0xff_u64.cast_signed() << 56;
/// The mask of the ephemeral owner bits that do not hold the TTL value.
const TTL_MARK_MASK: i64 = !TTL_MS_MAX;

/// The type of a znode, as encoded in its owner field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Persistent,
    Ephemeral(i64),
    Container,
    Ttl(i64),
}

impl Kind {
    pub const fn of(owner: i64) -> Self {
        if owner == 0 {
            Self::Persistent
        } else if owner == CONTAINER_OWNER {
            Self::Container
        } else if owner & TTL_MARK_MASK == TTL_MARK {
            Self::Ttl(owner & TTL_MS_MAX)
        } else {
            Self::Ephemeral(owner)
        }
    }

    /// Returns the `flags` value of a create request for a znode of this type.
    pub const fn create_mode(self) -> i64 {
        match self {
            Self::Persistent => 0,
            Self::Ephemeral(_) => 1,
            Self::Container => 4,
            Self::Ttl(_) => 5,
        }
    }

    /// Returns the value of the ephemeral owner field that encodes this type of znode.
    pub const fn owner(self) -> i64 {
        match self {
            Self::Persistent => 0,
            Self::Ephemeral(session) => session,
            Self::Container => CONTAINER_OWNER,
            Self::Ttl(ttl_ms) => TTL_MARK | ttl_ms,
        }
    }
}

/// Returns the `Stat` of a znode in wire format.
pub fn encode_stat(znode: &Znode<'_>) -> Vec<u8> {
    let mut out = Vec::with_capacity(BYTES);
    put(&znode.meta, znode.data.map_or(0, <[u8]>::len), znode.num_children, &mut out);
    out
}

/// Returns the cversion that clients see: the number of child creations plus child deletions. Only creations
/// are stored, so it is computed as twice the creations minus the current number of children.
const fn cversion(meta: &Meta, num_children: u32) -> i32 {
    (meta.creates as i32).wrapping_mul(2).wrapping_sub(num_children as i32)
}

/// Returns the session that owns an ephemeral znode, and 0 for any other type of znode.
const fn ephemeral_owner(meta: &Meta) -> i64 {
    match Kind::of(meta.owner) {
        Kind::Ephemeral(session) => session,
        _ => 0,
    }
}

/// Appends the `Stat` of a znode.
pub fn put_stat(store: &Store, id: NodeId, out: &mut Vec<u8>) {
    if let Some(znode) = store.read(id) {
        put(&znode.meta, znode.data.map_or(0, <[u8]>::len), znode.num_children, out);
    }
}

/// Encodes a `Stat` from a znode's metadata, data length and child count, and appends it to `out`.
pub fn put(meta: &Meta, data_bytes: usize, num_children: u32, out: &mut Vec<u8>) {
    put_with_owner(meta, ephemeral_owner(meta), data_bytes, num_children, out);
}

/// Like `put`, but writes `owner` as the `ephemeralOwner` field.
pub fn put_with_owner(
    meta: &Meta,
    owner: i64,
    data_bytes: usize,
    num_children: u32,
    out: &mut Vec<u8>,
) {
    out.put_i64(meta.czxid);
    out.put_i64(meta.mzxid);
    out.put_i64(meta.ctime);
    out.put_i64(meta.mtime);
    out.put_i32(meta.version);
    out.put_i32(cversion(meta, num_children));
    out.put_i32(meta.aversion);
    out.put_i64(owner);
    out.put_i32(data_bytes as i32);
    out.put_i32(num_children as i32);
    out.put_i64(meta.pzxid);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jute::Reader;

    #[test]
    fn znode_type_round_trips_through_the_ephemeral_owner_field() {
        for kind in [
            Kind::Persistent,
            Kind::Container,
            Kind::Ephemeral(1),
            Kind::Ephemeral(0x0100_0000_0000_0001),
            Kind::Ttl(1),
            Kind::Ttl(TTL_MS_MAX),
        ] {
            assert_eq!(Kind::of(kind.owner()), kind);
        }
        assert_eq!(Kind::Ttl(5).owner().cast_unsigned(), 0xff00_0000_0000_0005);
    }

    #[test]
    fn stat_fields_are_encoded_in_wire_order() {
        let meta = Meta {
            czxid: 1,
            mzxid: 2,
            pzxid: 3,
            ctime: 4,
            mtime: 5,
            version: 6,
            creates: 7,
            aversion: 8,
            owner: CONTAINER_OWNER,
            acl: 0,
        };
        let mut out = Vec::new();
        put(&meta, 9, 4, &mut out);
        assert_eq!(out.len(), 68);
        let mut reader = Reader::new(&out);
        let longs: Vec<i64> = (0..4).filter_map(|_| reader.i64().ok()).collect();
        let ints: Vec<i32> = (0..3).filter_map(|_| reader.i32().ok()).collect();
        assert_eq!((longs, ints), (vec![1, 2, 4, 5], vec![6, 2 * 7 - 4, 8]));
        assert_eq!(reader.i64(), Ok(0), "a container shows no owner");
        assert_eq!((reader.i32(), reader.i32(), reader.i64()), (Ok(9), Ok(4), Ok(3)));
    }
}
