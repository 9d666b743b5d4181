//! The encoding of a znode: as a block in memory, and as a record in a snapshot.
//!
//! ```text
//! block  = flags u8, [DIR: child_changes, first child u32, children u32], rest
//! record = length u32 (bytes after it), slot u32, parent u32, sibling u32, flags u8, [DIR: child_changes], rest
//! sibling = slot − slot of the previous sibling (wrapping), or 0 for a first child
//! child_changes = pzxid i64, lower half of creates u32
//! rest   = name length v, name, czxid v, ctime v,
//!          [CHANGED: mzxid − czxid v, mtime − ctime v, version v], [OWNER: owner i64],
//!          [ACL: aversion v, acl v], [WIDE: upper half of creates v], [DATA: length v, data]
//! ```
//!
//! Integers are big-endian, and `v` is a LEB128 varint of the two's complement. Without DIR, a znode has pzxid = czxid,
//! creates = 0 and no children. Without DATA, its data is null. A block is self-delimiting, so it can be parsed from a
//! longer slice. The name comes early because every index lookup compares it.

use super::Meta;
use super::slots::NIL;
use crate::jute::{Malformed, Reader, Writer};

const DIR: u8 = 1;
const CHANGED: u8 = 2;
const OWNER: u8 = 4;
const ACL: u8 = 8;
const DATA: u8 = 16;
const WIDE: u8 = 32;
const KNOWN: u8 = DIR | CHANGED | OWNER | ACL | DATA | WIDE;

const CHILD_CHANGES_BYTES: usize = 8 + 4;
const LINKS_BYTES: usize = 4 + 4;
const CHILD_CHANGES_AT: usize = 1;
const LINKS_AT: usize = CHILD_CHANGES_AT + CHILD_CHANGES_BYTES;
const DIR_BYTES: usize = CHILD_CHANGES_BYTES + LINKS_BYTES;

/// The typical growth of an encoded znode on its first update: 3 bytes for the mzxid, 4 for the mtime and 1 for the
/// version. These fields are varints, so an update long after the znode's creation needs more.
const CHANGE_BYTES: usize = 3 + 4 + 1;

/// A znode's first child and its number of children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Links {
    pub first: u32,
    pub count: u32,
}

impl Links {
    pub(super) const NONE: Self = Self { first: u32::MAX, count: 0 };
}

/// A decoded znode, from an in-memory block or a snapshot record.
#[derive(Clone, Copy, Debug)]
pub(super) struct View<'a> {
    pub name: &'a [u8],
    pub meta: Meta,
    pub data: Option<&'a [u8]>,
    /// Encoded size of the block.
    pub length: usize,
}

/// One znode record of a snapshot.
pub(super) struct Record<'a> {
    pub slot: u32,
    pub parent: u32,
    /// The slot number of the previous sibling, or `NIL` for a first child.
    pub previous: u32,
    pub view: View<'a>,
    flags: u8,
    rest: &'a [u8],
}

impl Record<'_> {
    /// Returns false if the znode certainly has no children.
    pub(super) const fn can_have_children(&self) -> bool {
        self.flags & DIR != 0
    }

    /// Appends the znode's block to `out`. The block has no children.
    pub(super) fn put_block(&self, out: &mut Vec<u8>) {
        out.push(self.flags);
        if self.can_have_children() {
            put_child_fields(out, &self.view.meta, Links::NONE);
        }
        out.extend_from_slice(self.rest);
    }
}

/// Encodes a znode in its in-memory format (a block) and appends it to `out`.
pub(super) fn encode(
    out: &mut Vec<u8>,
    links: Links,
    name: &[u8],
    meta: &Meta,
    data: Option<&[u8]>,
) {
    let changed = meta.mzxid != meta.czxid || meta.mtime != meta.ctime || meta.version != 0;
    let dir = links.count != 0 || meta.pzxid != meta.czxid || meta.creates != 0;
    let acl = meta.aversion != 0 || meta.acl != 0;
    let upper_creates = meta.creates >> 32;
    let flag = |set: bool, flag: u8| if set { flag } else { 0 };
    out.push(
        flag(dir, DIR)
            | flag(changed, CHANGED)
            | flag(meta.owner != 0, OWNER)
            | flag(acl, ACL)
            | flag(upper_creates != 0, WIDE)
            | flag(data.is_some(), DATA),
    );
    if dir {
        put_child_fields(out, meta, links);
    }
    put_varint(out, name.len() as u64);
    out.extend_from_slice(name);
    put_varint(out, meta.czxid as u64);
    put_varint(out, meta.ctime as u64);
    if changed {
        put_varint(out, meta.mzxid.wrapping_sub(meta.czxid) as u64);
        put_varint(out, meta.mtime.wrapping_sub(meta.ctime) as u64);
        put_varint(out, u64::from(meta.version as u32));
    }
    if meta.owner != 0 {
        out.put_i64(meta.owner);
    }
    if acl {
        put_varint(out, u64::from(meta.aversion as u32));
        put_varint(out, meta.acl.into());
    }
    if upper_creates != 0 {
        put_varint(out, upper_creates);
    }
    if let Some(data) = data {
        put_varint(out, data.len() as u64);
        out.extend_from_slice(data);
    }
}

fn put_child_fields(out: &mut Vec<u8>, meta: &Meta, links: Links) {
    out.put_i64(meta.pzxid);
    out.put_u32(meta.creates as u32);
    out.put_u32(links.first);
    out.put_u32(links.count);
}

/// Returns how many bytes a znode's first update typically adds to its encoding. Returns 0 for a znode that was already
/// updated.
pub(super) fn update_slack(block: &[u8]) -> usize {
    if block.first().is_some_and(|flags| flags & CHANGED != 0) { 0 } else { CHANGE_BYTES }
}

pub(super) fn parse(block: &[u8]) -> Result<View<'_>, Malformed> {
    let mut reader = Reader::new(block);
    let flags = reader.u8()?;
    let child_changes = read_child_changes(flags, &mut reader)?;
    if flags & DIR != 0 {
        reader.take(LINKS_BYTES)?;
    }
    let mut view = parse_rest(flags, child_changes, &mut reader)?;
    view.length = block.len() - reader.rest().len();
    Ok(view)
}

/// Decodes only the znode's name from its encoded block. Used by index lookups.
#[inline]
pub(super) fn name(block: &[u8]) -> &[u8] {
    let is_dir = block.first().is_some_and(|flags| flags & DIR != 0);
    let at = if is_dir { 1 + DIR_BYTES } else { 1 };
    let mut reader = Reader::new(block.get(at..).unwrap_or_default());
    varint(&mut reader).and_then(|length| reader.take(length as usize)).unwrap_or_default()
}

/// Returns the first child and the child count of an encoded znode, or `None` if the block has no `DIR` section for
/// child metadata.
#[inline]
pub(super) fn links(block: &[u8]) -> Option<Links> {
    let flags = block.first()?;
    if flags & DIR == 0 {
        return None;
    }
    let mut reader = Reader::new(block.get(LINKS_AT..)?);
    Some(Links { first: reader.u32().ok()?, count: reader.u32().ok()? })
}

/// Updates the child links of an encoded znode in place. The encoding must include the optional child
/// metadata.
pub(super) fn set_links(block: &mut [u8], links: Links) {
    if let Some(field) = block.get_mut(LINKS_AT..LINKS_AT + LINKS_BYTES) {
        field[..4].copy_from_slice(&links.first.to_be_bytes());
        field[4..].copy_from_slice(&links.count.to_be_bytes());
    }
}

/// Updates the pzxid and the lower half of the child creation count of an encoded znode in place. The encoding must
/// include the optional child metadata.
pub(super) fn set_child_changes(block: &mut [u8], pzxid: i64, creates: u32) {
    if let Some(field) = block.get_mut(CHILD_CHANGES_AT..CHILD_CHANGES_AT + CHILD_CHANGES_BYTES) {
        field[..8].copy_from_slice(&pzxid.to_be_bytes());
        field[8..].copy_from_slice(&creates.to_be_bytes());
    }
}

/// Converts a znode's in-memory block to a snapshot record and appends it to `out`.
pub(super) fn put_record(out: &mut Vec<u8>, slot: u32, parent: u32, previous: u32, block: &[u8]) {
    let length = parse(block).map_or(0, |view| view.length);
    let block = block.get(..length).unwrap_or_default();
    let is_dir = block.first().is_some_and(|flags| flags & DIR != 0);
    let (head, rest) = if is_dir {
        (&block[..LINKS_AT], &block[LINKS_AT + LINKS_BYTES..])
    } else {
        block.split_at(block.len().min(1))
    };
    out.put_u32((4 + 4 + 4 + head.len() + rest.len()) as u32);
    out.put_u32(slot);
    out.put_u32(parent);
    // Store the previous sibling's ID as a difference from this znode's ID (`slot`). The same differences occur
    // repeatedly, so they compress better than the IDs.
    out.put_u32(if previous == NIL { 0 } else { slot.wrapping_sub(previous) });
    out.extend_from_slice(head);
    out.extend_from_slice(rest);
}

/// Decodes one snapshot record, including its length field.
#[inline]
pub(super) fn parse_record<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, Malformed> {
    let length = reader.u32()? as usize;
    let mut body = Reader::new(reader.take(length)?);
    let (slot, parent, sibling, flags) = (body.u32()?, body.u32()?, body.u32()?, body.u8()?);
    let previous = if sibling == 0 { NIL } else { slot.wrapping_sub(sibling) };
    let child_changes = read_child_changes(flags, &mut body)?;
    let rest = body.rest();
    let view = parse_rest(flags, child_changes, &mut body)?;
    if flags & !KNOWN != 0 || !body.is_empty() {
        return Err(Malformed);
    }
    Ok(Record { slot, parent, previous, view, flags, rest })
}

fn read_child_changes(flags: u8, reader: &mut Reader) -> Result<Option<(i64, u32)>, Malformed> {
    if flags & DIR == 0 {
        return Ok(None);
    }
    Ok(Some((reader.i64()?, reader.u32()?)))
}

#[expect(clippy::inline_always, reason = "most callers use few of the fields")]
#[inline(always)]
fn parse_rest<'a>(
    flags: u8,
    child_changes: Option<(i64, u32)>,
    reader: &mut Reader<'a>,
) -> Result<View<'a>, Malformed> {
    let name_length = varint(reader)?;
    let name = reader.take(name_length as usize)?;
    let (czxid, ctime) = (varint(reader)? as i64, varint(reader)? as i64);
    let mut meta =
        Meta { czxid, mzxid: czxid, pzxid: czxid, ctime, mtime: ctime, ..Meta::default() };
    if let Some((pzxid, creates)) = child_changes {
        (meta.pzxid, meta.creates) = (pzxid, creates.into());
    }
    if flags & CHANGED != 0 {
        meta.mzxid = czxid.wrapping_add(varint(reader)? as i64);
        meta.mtime = ctime.wrapping_add(varint(reader)? as i64);
        meta.version = varint_u32(reader)? as i32;
    }
    if flags & OWNER != 0 {
        meta.owner = reader.i64()?;
    }
    if flags & ACL != 0 {
        meta.aversion = varint_u32(reader)? as i32;
        meta.acl = varint_u32(reader)?;
    }
    if flags & WIDE != 0 {
        meta.creates |= u64::from(varint_u32(reader)?) << 32;
    }
    let data = if flags & DATA == 0 {
        None
    } else {
        let data_length = varint(reader)?;
        Some(reader.take(data_length as usize)?)
    };
    Ok(View { name, meta, data, length: 0 })
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[inline]
fn varint(reader: &mut Reader) -> Result<u64, Malformed> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = reader.u8()?;
        value |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            // The tenth byte of a varint holds only bit 63, so a larger value would overflow.
            return if shift == 63 && byte > 1 { Err(Malformed) } else { Ok(value) };
        }
    }
    Err(Malformed)
}

fn varint_u32(reader: &mut Reader) -> Result<u32, Malformed> {
    u32::try_from(varint(reader)?).map_err(|_| Malformed)
}
