//! Replays ZooKeeper transactions, including those whose effects are already in the snapshot.
//!
//! A fuzzy snapshot contains the effects of some later transactions. A transaction states a znode's resulting values
//! rather than a delta, so replay is idempotent and the state is correct after the last one.
//!
//! The rules follow `DataTree.processTxn`, with one difference. If a create finds that its znode exists, ZooKeeper
//! advances the parent's cversion only for plain creates. Here all kinds of create do, so that no sequential name is
//! reused.

use super::ParseError;
use super::checksums::DIGEST_VERSION;
use super::snapshot::read_list;
use crate::jute::{Malformed, Reader};
use crate::machine::{Kind, StateImport};
use crate::ops;
use crate::store::Meta;

/// Size of the digest after a transaction: version i32, digest i64.
const DIGEST_BYTES: usize = 4 + 8;

/// The header of a transaction.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    pub session: i64,
    pub zxid: i64,
    pub time_ms: i64,
    pub kind: i32,
}

impl Header {
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (session, _cxid) = (reader.i64()?, reader.i32()?);
        Ok(Self { session, zxid: reader.i64()?, time_ms: reader.i64()?, kind: reader.i32()? })
    }
}

/// Applies a transaction. Returns the tree digest stored with the transaction, or `None` if it has none.
pub fn apply(
    header: &Header,
    reader: &mut Reader<'_>,
    state: &mut StateImport,
) -> Result<Option<u64>, ParseError> {
    match header.kind {
        ops::CREATE_SESSION => state.put_session(header.session, reader.i32()?),
        ops::CLOSE_SESSION => {
            for path in paths_to_delete(reader)? {
                state.delete(path, header.zxid);
            }
            state.end_session(header.session, header.zxid);
        }
        ops::MULTI => multi(header, reader, state)?,
        _ => apply_operation(header, reader, state)?,
    }
    if reader.rest().len() != DIGEST_BYTES {
        return if reader.is_empty() { Ok(None) } else { Err(ParseError::Incomplete) };
    }
    let (version, digest) = (reader.i32()?, reader.u64()?);
    Ok((version == DIGEST_VERSION).then_some(digest))
}

/// Reads the ephemeral paths of a closeSession transaction. Releases before 3.6 do not list them.
fn paths_to_delete<'a>(reader: &mut Reader<'a>) -> Result<Vec<&'a str>, Malformed> {
    let mut ahead = *reader;
    let is_digest = reader.rest().len() == DIGEST_BYTES && ahead.i32() == Ok(DIGEST_VERSION);
    if reader.is_empty() || is_digest {
        return Ok(Vec::new());
    }
    let count = reader.vec_len()?.unwrap_or(0);
    (0..count).map(|_| reader.string()).collect()
}

/// Applies a multi transaction. Does nothing if any of its operations is an error record, which means that the multi
/// failed.
fn multi(
    header: &Header,
    reader: &mut Reader<'_>,
    state: &mut StateImport,
) -> Result<(), ParseError> {
    let count = reader.vec_len()?.unwrap_or(0);
    let parts = (0..count).map(|_| Ok((reader.i32()?, reader.buf()?.unwrap_or_default())));
    let parts = parts.collect::<Result<Vec<_>, Malformed>>()?;
    if parts.iter().any(|(kind, _)| *kind == ops::ERROR) {
        return Ok(());
    }
    for (kind, body) in parts {
        let mut body = Reader::new(body);
        apply_operation(&Header { kind, ..*header }, &mut body, state)?;
        if !body.is_empty() {
            return Err(ParseError::Incomplete);
        }
    }
    Ok(())
}

/// Applies a single operation, standalone or within a multi.
fn apply_operation(
    header: &Header,
    reader: &mut Reader<'_>,
    state: &mut StateImport,
) -> Result<(), ParseError> {
    match header.kind {
        ops::CREATE | ops::CREATE2 | ops::CREATE_CONTAINER | ops::CREATE_TTL => {
            create(header, reader, state)
        }
        ops::DELETE | ops::DELETE_CONTAINER => {
            state.delete(reader.string()?, header.zxid);
            Ok(())
        }
        ops::SET_DATA | ops::RECONFIG => {
            let (path, data, version) = (reader.string()?, reader.buf()?, reader.i32()?);
            let Some(id) = state.find(path) else { return Ok(()) };
            let before = state.read(id).meta;
            let meta = Meta { mzxid: header.zxid, mtime: header.time_ms, version, ..before };
            Ok(state.set_data(id, data, &meta)?)
        }
        ops::SET_ACL => {
            let (path, acl) = (reader.string()?, state.acl(read_list(reader)?)?);
            let aversion = reader.i32()?;
            if let Some(id) = state.find(path) {
                state.set_acl(id, acl, aversion);
            }
            Ok(())
        }
        ops::CHECK => {
            reader.string()?;
            reader.i32()?;
            Ok(())
        }
        ops::ERROR => {
            reader.i32()?;
            Ok(())
        }
        _ => Err(ParseError::Corrupt("unknown transaction type")),
    }
}

fn create(
    header: &Header,
    reader: &mut Reader<'_>,
    state: &mut StateImport,
) -> Result<(), ParseError> {
    let (path, data) = (reader.string()?, reader.buf()?);
    let acl = state.acl(read_list(reader)?)?;
    let is_ephemeral = matches!(header.kind, ops::CREATE | ops::CREATE2) && reader.bool()?;
    // ZooKeeper 3.3 did not record the parent's cversion in a create transaction. Use -1 if it is missing.
    let counter = if reader.is_empty() { -1 } else { reader.i32()? };
    let kind = match header.kind {
        ops::CREATE_CONTAINER => Kind::Container,
        ops::CREATE_TTL => Kind::Ttl(reader.i64()?),
        _ if is_ephemeral => Kind::Ephemeral(header.session),
        _ => Kind::Persistent,
    };
    let (parent_path, name) = path.rsplit_once('/').ok_or(ParseError::Incomplete)?;
    let Some(parent) = state.find(parent_path) else { return Ok(()) };
    let before = state.read(parent).meta;
    let counter = if counter == -1 { (before.creates as i32).wrapping_add(1) } else { counter };
    if let Some(id) = state.find(path) {
        let aversion = state.read(id).meta.aversion;
        state.set_acl(id, acl, aversion);
    } else {
        let (zxid, time) = (header.zxid, header.time_ms);
        let meta = Meta {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            owner: kind.owner(),
            acl,
            ..Meta::default()
        };
        state.create(parent, name, data, &meta)?;
    }
    if counter > before.creates as i32 {
        let creates = counter.cast_unsigned().into();
        state.set_meta(parent, &Meta { creates, pzxid: header.zxid, ..before });
    }
    Ok(())
}
