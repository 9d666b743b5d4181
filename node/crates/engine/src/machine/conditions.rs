//! The check operations that ClickHouse Keeper adds to ZooKeeper's multi request.

use crate::error::ErrorCode;
use crate::jute::{Malformed, Reader};

use super::acl;
use super::context::Context;
use super::path;
use super::set::Check;
use super::stat;
use super::tree::Tree;

/// A check that succeeds if the znode does not exist, or if its version differs from the given one. With version −1,
/// the znode must not exist.
#[derive(Clone, Copy, Debug)]
pub struct CheckNotExists<'a> {
    path: &'a str,
    version: i32,
}

impl<'a> CheckNotExists<'a> {
    pub fn read(body: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self { path: body.path()?, version: body.i32()? })
    }

    pub fn run(&self, tree: &Tree, context: &Context<'_>) -> Result<(), ErrorCode> {
        context.session?;
        path::validate(self.path)?;
        let Ok(id) = tree.find(self.path) else { return Ok(()) };
        // On ZooKeeper, ClickHouse makes this check by creating and deleting the znode, which needs no permission on
        // it. Only the version is protected: `exists` also tells any client whether a znode exists.
        if self.version == -1 {
            return Err(ErrorCode::NODE_EXISTS);
        }
        let meta = tree.store.meta(id);
        if !context.allows(&tree.acls, meta.acl, acl::READ) {
            return Err(ErrorCode::NO_AUTH);
        }
        if self.version == meta.version { Err(ErrorCode::NODE_EXISTS) } else { Ok(()) }
    }
}

/// A check that compares a znode's `Stat` with an expected one. Expected fields that are −1 are ignored.
#[derive(Clone, Copy, Debug)]
pub struct CheckStat<'a> {
    check: Check<'a>,
    expected: &'a [u8],
}

impl<'a> CheckStat<'a> {
    pub fn read(body: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self { check: Check::read(body)?, expected: body.take(stat::BYTES)? })
    }

    pub fn run(&self, tree: &Tree, context: &Context<'_>) -> Result<(), ErrorCode> {
        self.check.run(tree, context)?;
        let mut found = Vec::with_capacity(stat::BYTES);
        stat::put_stat(&tree.store, tree.find(self.check.path)?, &mut found);
        let (mut found, mut expected) = (Reader::new(&found), Reader::new(self.expected));
        for bytes in stat::FIELD_BYTES {
            let (actual, wanted) = (found.take(bytes)?, expected.take(bytes)?);
            if actual != wanted && wanted.iter().any(|&byte| byte != 0xff) {
                return Err(ErrorCode::BAD_VERSION);
            }
        }
        Ok(())
    }
}
