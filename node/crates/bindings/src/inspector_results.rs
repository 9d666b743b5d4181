//! Converts the results of `Inspector` to the dictionaries that `_engine.pyi` describes.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use raftkeeper_engine::front::{
    ClosedConnection, ConnectionInfo, EndCause, EndedSession, Hot, HotPaths, SessionDetail,
    SessionInfo, SessionPage, SlowRequest, SlowRequests, ThrottleInfo, ThrottleTarget, WatchInfo,
};
use raftkeeper_engine::machine::{
    ChildInfo, ChildListUsage, ChildPage, Kind, SubtreeUsage, Usage, ZnodeInfo,
};

pub type Row<'py> = Bound<'py, PyDict>;
pub type Dict<'py> = PyResult<Row<'py>>;

/// Builds a dictionary from the listed fields of `source`, followed by any `key = value` items.
macro_rules! dict {
    ($py:ident, $source:expr => [$($field:ident),*] $(, $key:ident = $value:expr)* $(,)?) => {{
        let dict = PyDict::new($py);
        $(dict.set_item(pyo3::intern!($py, stringify!($field)), &$source.$field)?;)*
        $(dict.set_item(pyo3::intern!($py, stringify!($key)), $value)?;)*
        Ok(dict)
    }};
}
pub(crate) use dict;

pub fn rows<'py, T>(
    py: Python<'py>,
    items: &[T],
    convert: fn(Python<'py>, &T) -> Dict<'py>,
) -> PyResult<Vec<Row<'py>>> {
    items.iter().map(|item| convert(py, item)).collect()
}

pub fn znode<'py>(py: Python<'py>, znode: &ZnodeInfo) -> Dict<'py> {
    let ttl_ms = if let Kind::Ttl(ttl_ms) = znode.kind { Some(ttl_ms) } else { None };
    dict!(py, znode => [acl, stat], kind = kind(znode.kind), ttl_ms = ttl_ms)
}

pub fn child_page<'py>(py: Python<'py>, page: &ChildPage) -> Dict<'py> {
    let cursor = page.cursor.map(|cursor| cursor.to_string());
    dict!(py, page => [total], children = rows(py, &page.children, child)?, cursor = cursor)
}

fn child<'py>(py: Python<'py>, child: &ChildInfo) -> Dict<'py> {
    dict!(py, child => [name, stat], kind = kind(child.kind))
}

const fn kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Persistent => "persistent",
        Kind::Ephemeral(_) => "ephemeral",
        Kind::Container => "container",
        Kind::Ttl(_) => "ttl",
    }
}

pub fn usage<'py>(py: Python<'py>, usage: &Usage) -> Dict<'py> {
    dict!(py, usage => [],
        total = subtree(py, &usage.total)?,
        subtrees = rows(py, &usage.subtrees, subtree)?,
        child_lists = rows(py, &usage.child_lists, child_list)?,
    )
}

fn subtree<'py>(py: Python<'py>, subtree: &SubtreeUsage) -> Dict<'py> {
    dict!(py, subtree => [path, znodes, data_bytes, total_bytes])
}

fn child_list<'py>(py: Python<'py>, list: &ChildListUsage) -> Dict<'py> {
    dict!(py, list => [path, children, response_bytes])
}

pub fn watch_list<'py>(py: Python<'py>, watches: &[WatchInfo], total: usize) -> Dict<'py> {
    dict!(py, watches => [], watches = rows(py, watches, watch)?, total = total)
}

fn watch<'py>(py: Python<'py>, watch: &WatchInfo) -> Dict<'py> {
    dict!(py, watch => [session, address, path, kinds])
}

pub fn session_page<'py>(py: Python<'py>, page: &SessionPage, ports: &[u16]) -> Dict<'py> {
    dict!(py, page => [total, cursor], sessions = sessions(py, &page.sessions, ports)?)
}

/// Converts a list of sessions to Python dictionaries, adding the remote port of each session's connection.
pub fn sessions<'py>(
    py: Python<'py>,
    sessions: &[SessionInfo],
    ports: &[u16],
) -> PyResult<Vec<Row<'py>>> {
    sessions.iter().zip(ports).map(|(info, &port)| session(py, info, port)).collect()
}

pub fn session_detail<'py>(py: Python<'py>, detail: &SessionDetail, port: u16) -> Dict<'py> {
    let dict = session(py, &detail.info, port)?;
    dict.set_item("ephemeral_paths", &detail.ephemeral_paths)?;
    dict.set_item("watches", rows(py, &detail.watches, watch)?)?;
    Ok(dict)
}

fn session<'py>(py: Python<'py>, info: &SessionInfo, port: u16) -> Dict<'py> {
    let local = info.connection.as_ref().map(|info| connection(py, info, port)).transpose()?;
    dict!(py, info => [session, timeout_ms, ephemerals, address, member], connection = local)
}

fn connection<'py>(py: Python<'py>, info: &ConnectionInfo, port: u16) -> Dict<'py> {
    dict!(py, info => [
        identities, established_us, idle_ms, requests, writes, received_bytes, sent_bytes,
        requests_per_second, bytes_per_second, queued, watches, throttle
    ], port = port)
}

pub fn ended_session<'py>(py: Python<'py>, ended: &EndedSession) -> Dict<'py> {
    let cause = match ended.cause {
        EndCause::Closed => "closed",
        EndCause::Expired => "expired",
        EndCause::ClosedByAdmin => "closed_by_admin",
    };
    let last = ended.last_connection.as_ref();
    let disconnect = last.and_then(|last| last.disconnect.as_ref());
    dict!(py, ended => [session, time_ms, zxid, ephemerals, idle_ms],
        cause = cause,
        timeout_ms = last.map(|last| last.timeout_ms),
        address = last.map(|last| &*last.address),
        member = last.map(|last| last.member),
        disconnect_reason = disconnect.map(|disconnect| &*disconnect.reason),
    )
}

pub fn closed_connection<'py>(py: Python<'py>, closed: &ClosedConnection) -> Dict<'py> {
    dict!(py, closed => [session, address, time_us, reason])
}

pub fn hot_paths<'py>(py: Python<'py>, hot: &HotPaths) -> Dict<'py> {
    dict!(py, hot => [window_ms],
        paths = rows(py, &hot.paths, hot_row)?,
        parents = rows(py, &hot.parents, hot_row)?,
        addresses = rows(py, &hot.addresses, hot_row)?,
        identities = rows(py, &hot.identities, hot_row)?,
        operations = rows(py, &hot.operations, hot_row)?,
    )
}

fn hot_row<'py>(py: Python<'py>, hot: &Hot) -> Dict<'py> {
    dict!(py, hot => [name, reads, writes, bytes, session])
}

pub fn slow_requests<'py>(py: Python<'py>, slow: &SlowRequests) -> Dict<'py> {
    dict!(py, slow => [threshold_us, total], requests = rows(py, &slow.requests, slow_request)?)
}

fn slow_request<'py>(py: Python<'py>, slow: &SlowRequest) -> Dict<'py> {
    dict!(py, slow => [time_us, operation, path, session, address, latency_us, request_bytes])
}

pub fn throttle<'py>(py: Python<'py>, throttle: &ThrottleInfo) -> Dict<'py> {
    let (session, address) = match &throttle.target {
        ThrottleTarget::Session(session) => (Some(session), None),
        ThrottleTarget::Address(address) => (None, Some(address)),
    };
    dict!(py, throttle => [requests_per_second, remaining_ms], session = session, address = address)
}
