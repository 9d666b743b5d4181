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
