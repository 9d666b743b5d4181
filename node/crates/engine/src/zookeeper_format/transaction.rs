//! What a transaction of ZooKeeper does to the tree, also if the tree has seen it, or later ones, already.
//!
//! A snapshot is written while transactions go on, so those behind it are carried out on a tree that knows some of
//! them. A transaction says what a znode is afterwards, not what is added to it. So the state is right as soon as the
//! last one is carried out.
//!
//! The rules are those of `DataTree.processTxn`, with one difference. If a create finds its znode, ZooKeeper raises the
//! counter of the parent only for the plain operation. Here all kinds do, so that no sequential name is given twice.

use super::Stop;
use super::checksums::DIGEST_VERSION;
use super::snapshot::read_list;
use crate::jute::{Malformed, Reader};
use crate::machine::{Kind, StateImport};
use crate::ops;
use crate::store::Meta;

/// Bytes of a digest behind a transaction: version i32, digest i64.
const DIGEST_BYTES: usize = 4 + 8;

/// What is in front of every transaction.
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

/// Carries out a transaction. Returns the digest of the tree behind it, if the transaction names one.
pub fn carry_out(
    header: &Header,
    reader: &mut Reader<'_>,
    state: &mut StateImport,
) -> Result<Option<u64>, Stop> {
    match header.kind {
        ops::CREATE_SESSION => state.put_session(header.session, reader.i32()?),
        ops::CLOSE_SESSION => {
            for path in paths_to_delete(reader)? {
                state.delete(path, header.zxid);
            }
            state.end_session(header.session, header.zxid);
        }
        ops::MULTI => multi(header, reader, state)?,
        _ => carry_out_one(header, reader, state)?,
    }
    if reader.rest().len() != DIGEST_BYTES {
        return if reader.is_empty() { Ok(None) } else { Err(Stop::Short) };
    }
    let (version, digest) = (reader.i32()?, reader.u64()?);
    Ok(Some(digest).filter(|_| version == DIGEST_VERSION))
}

/// The znodes that a closed session had. Before 3.6 they were not named.
fn paths_to_delete<'a>(reader: &mut Reader<'a>) -> Result<Vec<&'a str>, Malformed> {
    let mut ahead = *reader;
    let is_digest = reader.rest().len() == DIGEST_BYTES && ahead.i32() == Ok(DIGEST_VERSION);
    if reader.is_empty() || is_digest {
        return Ok(Vec::new());
    }
    let count = reader.vec_len()?.unwrap_or(0);
    (0..count).map(|_| reader.string()).collect()
}

/// All or nothing: if one operation of it is an error, it has changed nothing.
fn multi(header: &Header, reader: &mut Reader<'_>, state: &mut StateImport) -> Result<(), Stop> {
    let count = reader.vec_len()?.unwrap_or(0);
    let parts = (0..count).map(|_| Ok((reader.i32()?, reader.buf()?.unwrap_or_default())));
    let parts = parts.collect::<Result<Vec<_>, Malformed>>()?;
    if parts.iter().any(|(kind, _)| *kind == ops::ERROR) {
        return Ok(());
    }
    for (kind, body) in parts {
        let mut body = Reader::new(body);
        carry_out_one(&Header { kind, ..*header }, &mut body, state)?;
        if !body.is_empty() {
            return Err(Stop::Short);
        }
    }
    Ok(())
}

/// Carries out what may also be a part of a multi.
fn carry_out_one(
    header: &Header,
    reader: &mut Reader<'_>,
    state: &mut StateImport,
) -> Result<(), Stop> {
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
        _ => Err(Stop::Damaged("a transaction is of a kind that this program does not know")),
    }
}

fn create(header: &Header, reader: &mut Reader<'_>, state: &mut StateImport) -> Result<(), Stop> {
    let (path, data) = (reader.string()?, reader.buf()?);
    let acl = state.acl(read_list(reader)?)?;
    let is_ephemeral = matches!(header.kind, ops::CREATE | ops::CREATE2) && reader.bool()?;
    // ZooKeeper 3.3 did not write the counter of the parent.
    let counter = if reader.is_empty() { -1 } else { reader.i32()? };
    let kind = match header.kind {
        ops::CREATE_CONTAINER => Kind::Container,
        ops::CREATE_TTL => Kind::Ttl(reader.i64()?),
        _ if is_ephemeral => Kind::Ephemeral(header.session),
        _ => Kind::Persistent,
    };
    let (parent_path, name) = path.rsplit_once('/').ok_or(Stop::Short)?;
    let Some(parent) = state.find(parent_path) else { return Ok(()) };
    let before = state.read(parent).meta;
    let counter = if counter == -1 { before.creates.wrapping_add(1) } else { counter };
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
    if counter > before.creates {
        state.set_meta(parent, &Meta { creates: counter, pzxid: header.zxid, ..before });
    }
    Ok(())
}
