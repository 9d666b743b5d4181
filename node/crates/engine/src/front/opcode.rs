//! Classifies request opcodes by how they are served.

use super::config::Config;
use crate::error::ErrorCode;
use crate::machine::requests_ttl;
use crate::ops;

/// How a request is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Replicated through the log.
    Write,
    /// Served from this node's state.
    Local,
    /// Served by this node after a read barrier.
    Sync,
    Auth,
    Sasl,
    Unknown,
}

pub const fn class_of(op: i32) -> Class {
    match op {
        ops::CREATE
        | ops::DELETE
        | ops::SET_DATA
        | ops::SET_ACL
        | ops::MULTI
        | ops::CREATE2
        | ops::RECONFIG
        | ops::CREATE_CONTAINER
        | ops::CREATE_TTL
        | ops::IMPORT
        | ops::CHECK_NOT_EXISTS..=ops::TRY_REMOVE
        | ops::CLOSE_SESSION => Class::Write,
        ops::EXISTS
        | ops::GET_DATA
        | ops::GET_ACL
        | ops::GET_ACL_AND_TYPE
        | ops::IMPORT_STATUS
        | ops::GET_CHILDREN
        | ops::GET_CHILDREN2
        | ops::PING
        | ops::CHECK_WATCHES
        | ops::REMOVE_WATCHES
        | ops::MULTI_READ
        | ops::SET_WATCHES
        | ops::SET_WATCHES2
        | ops::GET_EPHEMERALS
        | ops::GET_ALL_CHILDREN_NUMBER
        | ops::ADD_WATCH
        | ops::FILTERED_LIST
        | ops::LIST_WITH_STATS_AND_DATA
        | ops::LIST_RECURSIVE
        | ops::LIST_WITH_OPTIONS
        | ops::WHO_AM_I => Class::Local,
        ops::SYNC => Class::Sync,
        ops::AUTH => Class::Auth,
        ops::SASL => Class::Sasl,
        _ => Class::Unknown,
    }
}

/// Returns whether `op` reads the tree, and is therefore subject to `linearizable_reads`.
pub const fn reads_tree(op: i32) -> bool {
    matches!(
        op,
        ops::EXISTS
            | ops::GET_DATA
            | ops::GET_ACL
            | ops::GET_ACL_AND_TYPE
            | ops::GET_CHILDREN
            | ops::GET_CHILDREN2
            | ops::MULTI_READ
            | ops::GET_EPHEMERALS
            | ops::GET_ALL_CHILDREN_NUMBER
            | ops::FILTERED_LIST
            | ops::LIST_WITH_STATS_AND_DATA
            | ops::LIST_RECURSIVE
            | ops::LIST_WITH_OPTIONS
    )
}

/// Returns whether `op` goes through the log, including session creation and reattachment.
pub fn is_write(op: i32) -> bool {
    class_of(op) == Class::Write || matches!(op, ops::CREATE_SESSION | ops::ATTACH_SESSION)
}

/// Returns the name that ZooKeeper or ClickHouse Keeper uses for an operation.
pub const fn name_of(op: i32) -> &'static str {
    match op {
        ops::CREATE | ops::CREATE2 => "create",
        ops::CREATE_CONTAINER => "createContainer",
        ops::CREATE_TTL => "createTTL",
        ops::CREATE_IF_NOT_EXISTS => "createIfNotExists",
        ops::DELETE => "delete",
        ops::TRY_REMOVE => "tryRemove",
        ops::REMOVE_RECURSIVE => "removeRecursive",
        ops::EXISTS => "exists",
        ops::GET_DATA => "getData",
        ops::SET_DATA => "setData",
        ops::GET_ACL | ops::GET_ACL_AND_TYPE => "getACL",
        ops::SET_ACL => "setACL",
        ops::GET_CHILDREN | ops::GET_CHILDREN2 => "getChildren",
        ops::FILTERED_LIST => "filteredList",
        ops::LIST_WITH_STATS_AND_DATA => "filteredListWithStatsAndData",
        ops::LIST_RECURSIVE => "listRecursive",
        ops::LIST_WITH_OPTIONS => "listWithOptions",
        ops::GET_ALL_CHILDREN_NUMBER => "getAllChildrenNumber",
        ops::GET_EPHEMERALS => "getEphemerals",
        ops::CHECK => "check",
        ops::CHECK_NOT_EXISTS => "checkNotExists",
        ops::CHECK_STAT => "checkStat",
        ops::MULTI => "multi",
        ops::MULTI_READ => "multiRead",
        ops::SYNC => "sync",
        ops::PING => "ping",
        ops::AUTH => "auth",
        ops::SASL => "sasl",
        ops::RECONFIG => "reconfig",
        ops::ADD_WATCH => "addWatch",
        ops::CHECK_WATCHES => "checkWatches",
        ops::REMOVE_WATCHES => "removeWatches",
        ops::SET_WATCHES | ops::SET_WATCHES2 => "setWatches",
        ops::WHO_AM_I => "whoAmI",
        ops::IMPORT => "import",
        ops::IMPORT_STATUS => "importStatus",
        ops::CREATE_SESSION => "createSession",
        ops::ATTACH_SESSION => "resumeSession",
        ops::CLOSE_SESSION => "closeSession",
        _ => "unknown",
    }
}

/// Returns the error for a request that uses a feature disabled on this node.
///
/// The caller writes the error to the log in place of the request. Otherwise, members that have the feature
/// enabled would execute the request.
pub fn disabled(config: &Config, op: i32, body: &[u8]) -> Option<ErrorCode> {
    if op == ops::RECONFIG && !config.reconfig_enabled {
        return Some(ErrorCode::RECONFIG_DISABLED);
    }
    (!config.ttl_enabled && requests_ttl(op, body)).then_some(ErrorCode::UNIMPLEMENTED)
}
