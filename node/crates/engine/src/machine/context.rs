//! What an operation knows of the request that it carries out, apart from the request's own fields.

use core::cell::RefCell;
use std::collections::BTreeMap;

use crate::auth::AuthId;
use crate::error::ErrorCode;

use super::acl::{self, AclTable};

#[derive(Debug)]
pub struct Context<'a> {
    pub zxid: i64,
    /// The time of the log entry.
    pub time_ms: i64,
    /// The session, or why it may not write. Operations ask at their own point in the order of checks.
    pub session: Result<i64, ErrorCode>,
    pub auth: &'a [AuthId],
    /// Whether what exceeds the hard limit of a quota is refused.
    pub enforces_quotas: bool,
    /// Whether TTL znodes are off where the request comes from.
    pub refuses_ttl: bool,
    /// The permissions of `auth` by each ACL that was checked so far, by the ACL's id. A multi may check the same one
    /// 45,000 times. Ids of ACLs are not reused within a request.
    pub granted: RefCell<BTreeMap<u32, i32>>,
}

impl Context<'_> {
    /// Whether the requester has one of the permissions by this list.
    pub fn allows(&self, acls: &AclTable, id: u32, perms: i32) -> bool {
        if id == acl::OPEN {
            return true;
        }
        let mut known = self.granted.borrow_mut();
        *known.entry(id).or_insert_with(|| acls.granted(id, self.auth)) & perms != 0
    }
}

/// `expected` −1 is any version. Returns the next version, which wraps as ZooKeeper's does.
pub fn next_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != -1 && expected != current {
        return Err(ErrorCode::BAD_VERSION);
    }
    Ok(current.wrapping_add(1))
}
