//! The import operation: writes znodes with the metadata that they have in another ensemble
//! (docs/design/migration.md#the-import-operation).
//!
//! ```text
//! request  = epoch u64, (record | control)…       see `hold` for control records
//! record   = flags u8, [CONDITIONAL: stamp u32], path, [unless DELETE: versions, rest]
//! versions = czxid i64, mzxid i64, ctime i64, mtime i64, version i32, aversion i32
//! rest     = owner i64, creates u64, pzxid i64, data, ACL
//! response = for each record: error i32, change u8, children u32, stamp u32, checksum u32
//! ```
//!
//! The *stamp* is the CRC-32 of `path` and `versions` with its lowest bit set, or 0 if the znode does not exist.
//! The *checksum* is the CRC-32 of `path`, `versions` and `rest`. Both are computed from the stored znode, so the
//! sender can verify the write without reading the znode back.
//!
//! Records are idempotent, and succeed or fail independently. Readers see all of a request or none of it.

use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader, Writer};
use crate::store::{Meta, NodeId};

use super::acl_list::{LIST_BYTES_MAX, RawAcl};
use super::context::Context;
use super::effects::{Effects, EventKind};
use super::hold::{CONTROL, Control, Hold};
use super::sessions::Sessions;
use super::stat::Kind;
use super::tree::{Tree, data_length};
use super::work::{self, Turn};
use super::{IMPORT_EPOCH_BITS, delete, path, quota};

/// Import record flag: delete the znode, which must have no children.
pub const DELETE: u8 = 1;
/// Import record flag: fail with `BAD_VERSION` unless the record's stamp matches the existing znode. The stamp is a
/// CRC-32 of the znode's path and versions.
pub const CONDITIONAL: u8 = 2;
/// Import record flag: append to the znode's data. This is needed because a znode of the maximum size may not
/// fit into a single import request together with its metadata.
pub const APPEND: u8 = 4;
/// Import record flag: update the parent's cversion and pzxid as an ordinary create or delete does. Used when
/// the parent znode itself is not imported.
pub const UPDATE_PARENT: u8 = 8;
/// Import record flag: never lower the znode's sequence counter or pzxid. Used when the target ensemble already has
/// running clients.
pub const KEEP_COUNTER: u8 = 16;
/// Import record flag: update only the metadata, and keep the znode's existing data. Resending the data of a very
/// large znode would take several requests, and an interruption would leave it truncated.
pub const KEEP_DATA: u8 = 32;
/// Import record flag: give the znode the zxid of this request, as an ordinary write does. Caches and clients that
/// resend their watches detect a change only by a higher zxid.
pub const NEW_WRITE: u8 = 64;
/// Import record flag: when the znode is created, update its parent's pzxid but not its sequence counter. Used when the
/// parent was restored with a counter that already includes this znode.
pub const NEW_CHILD: u8 = 128;

/// The highest epoch that an import may start. It leaves 2^56 zxids for later restores and recoveries.
const EPOCH_MAX: u64 = 0x7f00_0000_0000_0000 >> IMPORT_EPOCH_BITS;
/// An `APPEND` import record is rejected if the znode already holds more than this many bytes. This prevents
/// repeated appends from growing a znode far beyond the maximum request size.
const APPEND_TO_BYTES_MAX: usize = 2 * LIST_BYTES_MAX;

/// The effect of an import record on its znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    None = 0,
    Created = 1,
    Updated = 2,
    Deleted = 3,
}

/// A record without its flags, as (path, bytes, stamp and checksum, highest zxid).
pub type EncodedRecord = (String, Vec<u8>, u64, i64);

/// One item of an import request.
pub(super) enum Item<'a> {
    Record(Record<'a>),
    Control(Control<'a>),
}

impl<'a> Item<'a> {
    pub fn read(body: &mut Reader<'a>) -> Result<Self, Malformed> {
        match body.u8()? {
            CONTROL => Control::read(body).map(Self::Control),
            flags => Record::read(flags, body).map(Self::Record),
        }
    }

    /// Returns the path of a record, or the kind of a control record.
    pub const fn subject(&self) -> &'a str {
        match self {
            Self::Record(record) => record.path,
            Self::Control(Control::Hold) => "(hold)",
            Self::Control(Control::Session { .. }) => "(session)",
            Self::Control(Control::Release { .. }) => "(release)",
        }
    }
}

/// One record of an import request: a znode to write or delete.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record<'a> {
    flags: u8,
    stamp: Option<u32>,
    path: &'a str,
    /// The znode to write, or `None` for a deletion.
    znode: Option<Imported<'a>>,
}

#[derive(Clone, Copy, Debug)]
struct Imported<'a> {
    /// The znode's metadata. Its `acl` field is not set until the record is validated.
    meta: Meta,
    data: Option<&'a [u8]>,
    acl: RawAcl<'a>,
}

impl<'a> Record<'a> {
    fn read(flags: u8, body: &mut Reader<'a>) -> Result<Self, Malformed> {
        let stamp = (flags & CONDITIONAL != 0).then(|| body.u32()).transpose()?;
        let path = body.path()?;
        if flags & DELETE != 0 {
            return Ok(Self { flags, stamp, path, znode: None });
        }
        let meta = Meta {
            czxid: body.i64()?,
            mzxid: body.i64()?,
            ctime: body.i64()?,
            mtime: body.i64()?,
            version: body.i32()?,
            aversion: body.i32()?,
            owner: body.i64()?,
            creates: body.u64()?,
            pzxid: body.i64()?,
            acl: 0,
        };
        let znode = Imported { meta, data: body.buf()?, acl: RawAcl::read(body)? };
        Ok(Self { flags, stamp, path, znode: Some(znode) })
    }
}

/// An import request in progress.
#[derive(Clone, Copy, Debug)]
pub struct Import {
    /// The first zxid of the epoch that the import request starts. Every imported zxid must be lower.
    pub zxid_floor: i64,
    /// The number of bytes of the request body that have been decoded.
    decoded_bytes: usize,
    done_bytes: usize,
}

impl Import {
    /// Starts an import request, after checking that the client is a superuser and the epoch is not stale. `last_zxid`
    /// is the zxid of the previous request.
    pub fn begin(body: &[u8], context: &Context<'_>, last_zxid: i64) -> Result<Self, ErrorCode> {
        context.session?;
        if !context.is_superuser() {
            return Err(ErrorCode::NO_AUTH);
        }
        let mut reader = Reader::new(body);
        let epoch = reader.u64()?;
        let done_bytes = body.len() - reader.rest().len();
        if epoch > EPOCH_MAX {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        // A request from an earlier import connection may arrive late, and would overwrite newer data. Reject it if
        // its epoch is older than the epoch of the last zxid.
        let epoch = epoch as i64;
        if last_zxid >> IMPORT_EPOCH_BITS > epoch {
            return Err(ErrorCode::BAD_VERSION);
        }
        Ok(Self { zxid_floor: epoch << IMPORT_EPOCH_BITS, decoded_bytes: done_bytes, done_bytes })
    }

    /// Decodes import records until the work limit `turn` is reached. Returns true when all are decoded. All records
    /// are decoded before any is applied, so that a malformed request changes nothing.
    pub fn decode(&mut self, tree: &Tree, body: &[u8], turn: Turn) -> Result<bool, Malformed> {
        let mut reader = Reader::new(body.get(self.decoded_bytes..).unwrap_or_default());
        while !reader.is_empty() && !tree.is_over(turn) {
            Item::read(&mut reader)?;
            let end = body.len() - reader.rest().len();
            tree.store.meter().charge_processing(end - self.decoded_bytes);
            self.decoded_bytes = end;
        }
        Ok(reader.is_empty())
    }

    /// Applies import records until the work limit `turn` is reached. Returns whether the request is finished.
    pub fn resume(
        &mut self,
        tree: &mut Tree,
        sessions: &mut Sessions,
        body: &[u8],
        context: &Context<'_>,
        effects: &mut Effects,
        turn: Turn,
    ) -> bool {
        let mut reader = Reader::new(body.get(self.done_bytes..).unwrap_or_default());
        while quota::resume(tree, turn) && !tree.is_over(turn) {
            // Every record has already been validated, so decoding fails only at the end of the body.
            let Ok(item) = Item::read(&mut reader) else { return true };
            let end = body.len() - reader.rest().len();
            tree.store.meter().charge(work::OPERATION);
            tree.store.meter().charge_processing(2 * (end - self.done_bytes));
            self.done_bytes = end;
            match item {
                Item::Record(record) => {
                    let outcome = self.apply(&record, tree, sessions, context, effects);
                    put_result(tree, &record, outcome, &mut effects.body);
                }
                Item::Control(control) => {
                    let error = control.apply(tree, sessions, context, effects).err();
                    effects.body.put_i32(error.unwrap_or(ErrorCode::OK).0);
                    effects.body.extend_from_slice(&[0; 13]);
                }
            }
        }
        reader.is_empty()
    }

    /// Applies one import record. Returns what changed, and the znode if it exists afterwards.
    fn apply(
        &self,
        record: &Record<'_>,
        tree: &mut Tree,
        sessions: &Sessions,
        context: &Context<'_>,
        effects: &mut Effects,
    ) -> Result<(Change, Option<NodeId>), ErrorCode> {
        path::validate(record.path)?;
        let is_held = sessions.hold == Hold::Held;
        if path::is_within(record.path, path::CONFIG)
            || !is_held && path::is_within(record.path, path::QUOTA)
        {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let existing = tree.find(record.path).ok();
        if let Some(expected) = record.stamp
            && expected != existing.map_or(0, |id| stamp_of(record.path, &tree.store.meta(id)).0)
        {
            return Err(ErrorCode::BAD_VERSION);
        }
        let Some(znode) = record.znode else {
            let Some(id) = existing else { return Ok((Change::None, None)) };
            remove(record, id, tree, context, effects)?;
            return Ok((Change::Deleted, None));
        };
        let mut meta = self.checked_meta(record.path, &znode, tree, sessions)?;
        if record.flags & NEW_WRITE != 0 {
            meta.mzxid = context.zxid;
            match existing {
                Some(_) => meta.mtime = context.time_ms,
                None => meta.pzxid = context.zxid,
            }
        }
        let write = Write { record, data: znode.data, meta, context };
        let is_ephemeral = |meta: Meta| matches!(Kind::of(meta.owner), Kind::Ephemeral(_));
        match existing {
            Some(id) if !is_held && is_ephemeral(tree.store.meta(id)) => {
                Err(ErrorCode::NODE_EXISTS)
            }
            Some(id) if is_ephemeral(meta) && tree.store.num_children(id) > 0 => {
                Err(ErrorCode::NO_CHILDREN_FOR_EPHEMERALS)
            }
            Some(id) => Ok((write.update(id, tree, effects)?, Some(id))),
            None => Ok((Change::Created, Some(write.create(tree, effects)?))),
        }
    }

    /// Validates the metadata of an import record, and returns that metadata with its ACL ID filled in.
    fn checked_meta(
        &self,
        path: &str,
        znode: &Imported<'_>,
        tree: &mut Tree,
        sessions: &Sessions,
    ) -> Result<Meta, ErrorCode> {
        let Meta { czxid, mzxid, pzxid, owner, .. } = znode.meta;
        let is_valid_kind = match Kind::of(owner) {
            Kind::Persistent => true,
            Kind::Ttl(0) => false,
            Kind::Ephemeral(session) => {
                sessions.hold == Hold::Held
                    && sessions.get(session).is_some()
                    && !path::is_special(path)
            }
            Kind::Container | Kind::Ttl(_) => !path::is_special(path),
        };
        let is_earlier = |zxid| (0..self.zxid_floor).contains(zxid);
        if !is_valid_kind || ![czxid, mzxid, pzxid].iter().all(is_earlier) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        // Do not validate the imported ACL's entries. An entry with a scheme that this ensemble does not support is
        // harmless, because it matches no client.
        let encoded = znode.acl.encoded.filter(|list| list.len() <= LIST_BYTES_MAX);
        let encoded = encoded.ok_or(ErrorCode::INVALID_ACL)?;
        tree.acls.meter.charge(encoded.len());
        Ok(Meta { acl: tree.acls.intern(encoded)?, ..znode.meta })
    }
}

/// A validated import record that creates or updates a znode.
struct Write<'a> {
    record: &'a Record<'a>,
    data: Option<&'a [u8]>,
    meta: Meta,
    context: &'a Context<'a>,
}

impl Write<'_> {
    fn create(&self, tree: &mut Tree, effects: &mut Effects) -> Result<NodeId, ErrorCode> {
        let Record { path, flags, .. } = *self.record;
        if flags & (APPEND | KEEP_DATA) != 0 {
            return Err(ErrorCode::NO_NODE);
        }
        let (parent_path, _) = path::split(path)?;
        let parent = tree.find(parent_path)?;
        let mut parent_meta = tree.store.meta(parent);
        if matches!(Kind::of(parent_meta.owner), Kind::Ephemeral(_)) {
            return Err(ErrorCode::NO_CHILDREN_FOR_EPHEMERALS);
        }
        self.check_quota(tree, 1, data_length(self.data), effects)?;
        let id = tree.create(parent, path, self.data, &self.meta, false)?;
        if flags & UPDATE_PARENT != 0 {
            parent_meta.creates = parent_meta.creates.wrapping_add(1);
        }
        if flags & (UPDATE_PARENT | NEW_CHILD) != 0 {
            parent_meta.pzxid = self.context.zxid;
        }
        tree.set_child_changes(parent, path, &parent_meta);
        let at = effects.add_path(path);
        let mode = Kind::of(self.meta.owner).create_mode();
        effects.add_detailed_event(EventKind::Created, at, self.meta.acl, mode);
        effects.add_parent_event(at, parent_meta.acl);
        Ok(id)
    }

    fn update(
        &self,
        id: NodeId,
        tree: &mut Tree,
        effects: &mut Effects,
    ) -> Result<Change, ErrorCode> {
        let Record { path, flags, .. } = *self.record;
        let (before, old_data) = (tree.store.meta(id), tree.store.data(id));
        let (mut meta, mut data) = (self.meta, self.data);
        if flags & KEEP_COUNTER != 0 {
            meta.creates = meta.creates.max(before.creates);
            meta.pzxid = meta.pzxid.max(before.pzxid);
        }
        let (kept, joined);
        // This ensemble counts the usage of a quota itself.
        if flags & KEEP_DATA != 0 || quota::is_stats(path) {
            // `resume` charges each record against the work limit by the record's own size. This record also copies
            // and checksums the znode's existing data, so charge for that too.
            tree.store.meter().charge_processing(2 * old_data.map_or(0, <[u8]>::len));
            kept = old_data.map(<[u8]>::to_vec);
            data = kept.as_deref();
        } else if flags & APPEND != 0 {
            let start = old_data.filter(|start| start.len() <= APPEND_TO_BYTES_MAX);
            joined = [start.ok_or(ErrorCode::BAD_ARGUMENTS)?, data.unwrap_or_default()].concat();
            data = Some(&joined);
        }
        let has_same_data = data == old_data;
        if has_same_data && meta == before {
            return Ok(Change::None);
        }
        self.check_quota(tree, 0, tree.data_growth(id, data), effects)?;
        tree.replace(id, path, data, &meta)?;
        // As with ordinary requests, the data watch does not fire if only the ACL, cversion or pzxid changed.
        let writes = |meta: &Meta| (meta.czxid, meta.mzxid, meta.version);
        if !has_same_data || writes(&meta) != writes(&before) {
            let at = effects.add_path(path);
            effects.add_event(EventKind::DataChanged, at, meta.acl);
        }
        Ok(Change::Updated)
    }

    fn check_quota(
        &self,
        tree: &Tree,
        znodes: i64,
        bytes: i64,
        effects: &mut Effects,
    ) -> Result<(), ErrorCode> {
        if !self.context.enforces_quotas {
            return Ok(());
        }
        quota::check(tree, self.record.path, znodes, bytes)
            .inspect_err(|_| effects.over_quota = Some(quota::namespace(self.record.path)))
    }
}

fn remove(
    record: &Record<'_>,
    id: NodeId,
    tree: &mut Tree,
    context: &Context<'_>,
    effects: &mut Effects,
) -> Result<(), ErrorCode> {
    let parent = tree.store.parent(id).filter(|_| !path::is_special(record.path));
    let parent = parent.ok_or(ErrorCode::BAD_ARGUMENTS)?;
    if tree.store.num_children(id) > 0 {
        return Err(ErrorCode::NOT_EMPTY);
    }
    let parent_meta = tree.store.meta(parent);
    delete::remove(tree, id, record.path, context.zxid, effects)?;
    if record.flags & UPDATE_PARENT == 0 {
        tree.set_child_changes(parent, record.path, &parent_meta);
    }
    Ok(())
}

fn put_result(
    tree: &Tree,
    record: &Record<'_>,
    outcome: Result<(Change, Option<NodeId>), ErrorCode>,
    out: &mut Vec<u8>,
) {
    let (change, id) = outcome.unwrap_or((Change::None, None));
    out.put_i32(outcome.err().unwrap_or(ErrorCode::OK).0);
    out.push(change as u8);
    let Some(znode) = id.and_then(|id| tree.store.read(id)) else {
        return out.extend_from_slice(&[0; 12]);
    };
    let mut meta = znode.meta;
    // The sender compares the checksum below with that of the record it sent. With `KEEP_COUNTER`, the znode may
    // have a higher cversion and pzxid than the record, so cap both at the record's values to avoid a false
    // mismatch.
    if let Some(sent) = record.znode.filter(|_| record.flags & KEEP_COUNTER != 0) {
        meta.creates = meta.creates.min(sent.meta.creates);
        meta.pzxid = meta.pzxid.min(sent.meta.pzxid);
    }
    if let Some(sent) = record.znode.filter(|_| record.flags & NEW_WRITE != 0) {
        (meta.mzxid, meta.mtime, meta.pzxid) = (sent.meta.mzxid, sent.meta.mtime, sent.meta.pzxid);
    }
    let sent = record.znode.filter(|_| quota::is_stats(record.path));
    let data = sent.map_or(znode.data, |sent| sent.data);
    let (stamp, mut checksum) = stamp_of(record.path, &meta);
    checksum.update(&meta.owner.to_be_bytes());
    checksum.update(&meta.creates.to_be_bytes());
    checksum.update(&meta.pzxid.to_be_bytes());
    checksum.update(&data.map_or(-1, |data| data.len() as i32).to_be_bytes());
    checksum.update(data.unwrap_or_default());
    checksum.update(tree.acls.encoded(meta.acl));
    out.put_u32(znode.num_children);
    out.put_u32(stamp);
    out.put_u32(checksum.finalize());
}

/// Encodes the record that writes a znode into another ensemble.
pub(super) fn encode(tree: &Tree, id: NodeId, path: String) -> EncodedRecord {
    let (meta, mut out) = (tree.store.meta(id), Vec::new());
    out.put_string(&path);
    for number in [meta.czxid, meta.mzxid, meta.ctime, meta.mtime] {
        out.put_i64(number);
    }
    out.put_i32(meta.version);
    out.put_i32(meta.aversion);
    out.put_i64(meta.owner);
    out.put_u64(meta.creates);
    out.put_i64(meta.pzxid);
    out.put_buf(tree.store.data(id));
    out.extend_from_slice(tree.acls.encoded(meta.acl));
    let digest = u64::from(stamp_of(&path, &meta).0) << 32 | u64::from(crc32fast::hash(&out));
    (path, out, digest, meta.czxid.max(meta.mzxid).max(meta.pzxid))
}

/// Returns the CRC-32 of a znode's path and versions (its *stamp*). Also returns the hasher, so that the
/// caller can continue hashing to get the checksum of the whole znode.
fn stamp_of(path: &str, meta: &Meta) -> (u32, crc32fast::Hasher) {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(path.len() as u32).to_be_bytes());
    hasher.update(path.as_bytes());
    let longs = [meta.czxid, meta.mzxid, meta.ctime, meta.mtime].map(i64::to_be_bytes);
    hasher.update(longs.as_flattened());
    hasher.update([meta.version, meta.aversion].map(i32::to_be_bytes).as_flattened());
    (hasher.clone().finalize() | 1, hasher)
}
