//! Snappy's raw blocks, uncompressed. ZooKeeper can write its snapshots in them, and nothing else here needs them.

use crate::jute::{Malformed, Reader};

/// ZooKeeper's writer makes blocks of 32 KiB. A longer one is damage.
const BLOCK_BYTES_MAX: usize = 1 << 26;

/// Source: `format_description.txt` of Snappy.
pub fn uncompress(block: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut reader = Reader::new(block);
    let length = varint(&mut reader)?;
    if length > BLOCK_BYTES_MAX {
        return Err(Malformed);
    }
    let mut out = Vec::with_capacity(length);
    while !reader.is_empty() {
        let tag = reader.u8()?;
        let (kind, upper) = (tag & 3, usize::from(tag >> 2));
        if kind == 0 {
            let count = if upper < 60 { upper } else { little_endian(&mut reader, upper - 59)? };
            out.extend_from_slice(reader.take(count + 1)?);
        } else {
            let (count, offset) = match kind {
                1 => ((upper & 7) + 4, (upper >> 3) << 8 | little_endian(&mut reader, 1)?),
                2 => (upper + 1, little_endian(&mut reader, 2)?),
                _ => (upper + 1, little_endian(&mut reader, 4)?),
            };
            copy_back(&mut out, offset, count)?;
        }
        if out.len() > length {
            return Err(Malformed);
        }
    }
    if out.len() == length { Ok(out) } else { Err(Malformed) }
}

/// What is copied may overlap what it makes.
fn copy_back(out: &mut Vec<u8>, offset: usize, count: usize) -> Result<(), Malformed> {
    let from = out.len().checked_sub(offset).filter(|_| offset > 0).ok_or(Malformed)?;
    for at in from..from + count {
        out.push(out[at]);
    }
    Ok(())
}

fn little_endian(reader: &mut Reader<'_>, bytes: usize) -> Result<usize, Malformed> {
    let bytes = reader.take(bytes)?.iter().rev();
    Ok(bytes.fold(0, |number, &byte| number << 8 | usize::from(byte)))
}

fn varint(reader: &mut Reader<'_>) -> Result<usize, Malformed> {
    let mut value = 0;
    for shift in (0..35).step_by(7) {
        let byte = reader.u8()?;
        value |= usize::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed)
}
