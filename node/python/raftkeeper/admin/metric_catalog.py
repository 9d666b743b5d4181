"""The declaration of every metric: its name, type and help text.

The code that reads a value refers to its metric by a key, which is also its name in `mntr`. A key that is not
declared here cannot be exported, so a new metric cannot appear with a wrong type or without its prefix.
"""

from dataclasses import dataclass
from typing import Final, Literal

Kind = Literal["counter", "gauge", "histogram", "summary"]

COUNTER: Final = "counter"
GAUGE: Final = "gauge"
HISTOGRAM: Final = "histogram"
SUMMARY: Final = "summary"


@dataclass(frozen=True, slots=True)
class Declaration:
    key: str
    name: str
    """The name in /metrics."""
    kind: Kind
    help: str


def declaration_of(key: str) -> Declaration:
    """Return the declaration of a metric. Raise LookupError if it has none."""
    if key not in _BY_KEY:
        raise LookupError(f"metric {key} is not declared; add it to admin/metric_catalog.py")
    return _BY_KEY[key]


def _own(key: str, kind: Kind, help_text: str) -> Declaration:
    """Declare a metric that ZooKeeper does not have. Its name has our prefix, and ends in `_total` if it counts."""
    name = f"raftkeeper_{key}"
    if kind == COUNTER:
        name = name.removesuffix("_total").removesuffix("_count") + "_total"
    return Declaration(key, name, kind, help_text)


def _zookeeper(kind: Kind, keys: str) -> list[Declaration]:
    """Declare metrics with ZooKeeper's names and types, even where those break Prometheus's conventions."""
    return [Declaration(key, key, kind, f"ZooKeeper's {key}") for key in keys.split()]


_OWN = (
    _own(
        "apply_seconds",
        HISTOGRAM,
        "Event loop time spent applying committed entries and responding",
    ),
    _own(
        "audit_lines_dropped",
        COUNTER,
        "Audit records dropped because the disk was full or too slow",
    ),
    _own(
        "batches_discarded",
        COUNTER,
        "Write batches that were discarded; the connections waiting for them were closed",
    ),
    _own("batches_skipped", COUNTER, "Write batches skipped because they had already been applied"),
    _own("ca_expiry_timestamp_seconds", GAUGE, "Expiry of a certificate in a port's CA file"),
    _own(
        "certificate_expiry_timestamp_seconds",
        GAUGE,
        "Expiry of a certificate that a port presents",
    ),
    _own(
        "certificate_start_timestamp_seconds",
        GAUGE,
        "Start of the validity of a certificate that a port presents",
    ),
    _own("client_memory_waits", COUNTER, "Large requests delayed by client.memory_bytes_max"),
    _own(
        "clients_ahead_count",
        COUNTER,
        "Clients rejected because they had seen a newer zxid than this member's latest",
    ),
    _own(
        "connection_limit_info",
        GAUGE,
        "What determines the connection limit, as a label: setting, memory or open_files",
    ),
    _own(
        "connection_slots_evicted",
        COUNTER,
        "Connections evicted to free a connection or TLS handshake slot for another client",
    ),
    _own(
        "connections_max",
        GAUGE,
        "Number of client connections at which this member rejects new sessions",
    ),
    _own(
        "connections_shed",
        COUNTER,
        "Connections closed because client.memory_bytes_max was reached, one write triggered too many watch events, "
        "or too many requests waited behind a throttle",
    ),
    _own(
        "disruption_grant_age_seconds",
        GAUGE,
        "Age of the ensemble's disruption grant, or 0 if there is none",
    ),
    _own(
        "engine_lock_wait_seconds_total",
        COUNTER,
        "Time that the event loop has waited for the engine lock",
    ),
    _own("ensemble_feature_level", GAUGE, "Current feature level of the ensemble"),
    _own("feature_level", GAUGE, "Highest feature level that this member supports"),
    _own(
        "held_connections_bytes",
        GAUGE,
        "Memory used by the identities and TLS state of client connections",
    ),
    _own(
        "held_input_bytes",
        GAUGE,
        "Memory used by partially received requests and requests delayed by backpressure",
    ),
    _own("held_requests_bytes", GAUGE, "Memory used by requests that are waiting to be committed"),
    _own("held_responses_bytes", GAUGE, "Memory used by responses that clients have not read yet"),
    _own("held_watches_bytes", GAUGE, "Memory used by watches"),
    _own(
        "history_bytes",
        GAUGE,
        "Disk space of the snapshots and log segments that are kept only for point-in-time restore",
    ),
    _own(
        "history_early_releases_total",
        COUNTER,
        "Times that history was released before its retention period ended, to save space",
    ),
    _own(
        "history_window_seconds",
        GAUGE,
        "How far back this member's snapshots and log allow a point-in-time restore",
    ),
    _own(
        "http_connections_evicted",
        COUNTER,
        "HTTP and admin connections closed because of the connection limit",
    ),
    _own("info", GAUGE, "Version and mode of this node, as labels"),
    Declaration(
        "latest_snapshot_size",
        "raftkeeper_snapshot_last_bytes",
        GAUGE,
        "File size of the newest snapshot",
    ),
    _own("log_block_seconds", HISTOGRAM, "Time from submitting log entries until they are durable"),
    _own(
        "log_disk_slow",
        GAUGE,
        "1 while this member avoids leadership because its disk is much slower than its peers' disks",
    ),
    _own("log_fsync_seconds", HISTOGRAM, "Duration of fdatasync calls on the log"),
    _own("log_lines_dropped", COUNTER, "Log lines that standard error did not accept"),
    _own("log_lines_suppressed", COUNTER, "Log lines dropped by the rate limit"),
    _own("log_stalled", GAUGE, "1 while this member's disk or the whole log is stalled"),
    _own("log_stalls", COUNTER, "Times that this member's disk or the whole log has stalled"),
    _own(
        "log_write_depth",
        GAUGE,
        "Log blocks that may be in flight; above 1 on a slow disk that serves concurrent requests",
    ),
    _own("loop_stalls", COUNTER, "Event loop ticks that were more than a second late"),
    _own(
        "member_state", GAUGE, "1 for the current state of this member, and 0 for the other states"
    ),
    _own("memory_alarm", GAUGE, "1 while the ensemble rejects writes that grow the state"),
    Declaration(
        "memory_bytes",
        "raftkeeper_engine_memory_bytes",
        GAUGE,
        "Memory used by the engine's data structures",
    ),
    _own("memory_limit_bytes", GAUGE, "Memory limit of this member"),
    _own(
        "memory_pressure",
        GAUGE,
        "1 while the measured memory use of this member is close to its limit",
    ),
    _own(
        "memory_rejected_writes_total",
        COUNTER,
        "Writes and new sessions that the ensemble rejected for lack of memory",
    ),
    _own(
        "memory_reserve_used_bytes",
        GAUGE,
        "Part of the reserve for small writes during the memory alarm that is in use",
    ),
    _own(
        "memory_used_bytes",
        GAUGE,
        "Unreclaimable memory that counts against the limit of this member",
    ),
    _own(
        "peer_window_waits",
        COUNTER,
        "Times that appends or forwarded writes waited for a peer link's send window",
    ),
    _own("quota_exceeded_count", COUNTER, "Writes that exceeded a hard quota"),
    _own(
        "quotas_omitted",
        GAUGE,
        "Quotas that the per-namespace metrics omit, because of their number or path length",
    ),
    _own("raft_applied_index", GAUGE, "Index of the last applied log entry"),
    _own("raft_commit_index", GAUGE, "Index of the last committed log entry"),
    _own("raft_has_leader", GAUGE, "1 if this member knows the leader"),
    _own("raft_log_first_index", GAUGE, "Index of the oldest log entry that can be replicated"),
    _own("raft_log_last_index", GAUGE, "Index of the newest log entry"),
    _own(
        "raft_member_lag_entries", GAUGE, "Committed entries that the member has not replicated yet"
    ),
    _own("raft_member_match_index", GAUGE, "Highest log index known to be durable on the member"),
    _own("raft_term", GAUGE, "Current Raft term"),
    _own(
        "read_history_bytes",
        GAUGE,
        "Memory used by old znode values retained for long-running reads",
    ),
    _own(
        "reads_aborted",
        COUNTER,
        "Reads aborted because they exceeded the response size limit or delayed writes for too long",
    ),
    _own("reads_streamed", COUNTER, "Reads whose response was sent in parts because of its size"),
    _own(
        "reads_suspended",
        COUNTER,
        "Reads that were split into several parts so that other requests could run",
    ),
    _own("problem", GAUGE, "1 while this member reports a problem that has this runbook page"),
    _own("reload_failed", GAUGE, "1 while the current files of a setting cannot be loaded"),
    _own(
        "remote_work_seconds_total",
        COUNTER,
        "Event loop time for four-letter commands, HTTP requests, SASL and peer handshakes",
    ),
    _own(
        "remote_work_waiting",
        GAUGE,
        "Work items queued for four-letter commands, HTTP requests, SASL and peer handshakes",
    ),
    _own(
        "request_read_latency_seconds",
        HISTOGRAM,
        "Time from receiving a read request to sending its response",
    ),
    _own(
        "request_write_latency_seconds",
        HISTOGRAM,
        "Time from receiving a write request to sending its response",
    ),
    _own(
        "sequence_usage_ratio", GAUGE, "Highest sequence counter in use, as a fraction of its limit"
    ),
    _own("serving", GAUGE, "1 while this member accepts new sessions"),
    _own(
        "session_leases_expired", COUNTER, "Client connections closed because their lease expired"
    ),
    _own(
        "login_backlogs",
        COUNTER,
        "Checks that found logins waiting for 500 ms or more, which postpones session expiries",
    ),
    _own(
        "snapshot_backlog_bytes",
        GAUGE,
        "Memory used by copy-on-write records of the snapshot in progress",
    ),
    _own("snapshot_last_index", GAUGE, "Log index of the last snapshot"),
    _own("snapshot_seconds", HISTOGRAM, "Duration of snapshots"),
    _own(
        "snapshot_slice_seconds",
        HISTOGRAM,
        "Event loop time spent on each incremental step of writing a snapshot",
    ),
    _own("state_bytes", GAUGE, "Size of the replicated state, the same on all members"),
    _own("state_capacity_bytes", GAUGE, "Largest state size that this member can hold"),
    _own(
        "state_limit_bytes",
        GAUGE,
        "State size that triggers the memory alarm (the lowest capacity of any voter)",
    ),
    _own("volume_too_small", GAUGE, "1 while the state is about to outgrow its volume"),
    _own(
        "write_outage_end_timestamp_seconds",
        GAUGE,
        "Until when this member could not write, in an outage or a start of the last 2 minutes; otherwise 0",
    ),
    _own(
        "write_outage_start_timestamp_seconds",
        GAUGE,
        "Since when this member could not write, in an outage of the last 2 minutes; otherwise 0",
    ),
    _own("write_stalls", COUNTER, "Times that this member could not write for 3 s or more"),
    _own("writes_rejected", GAUGE, "1 while writes are rejected because the log cannot grow"),
    _own("writes_too_large", COUNTER, "Writes that exceeded the size limit of an atomic write"),
)

_PROCESS = (
    Declaration(
        "process_cpu_seconds_total",
        "process_cpu_seconds_total",
        COUNTER,
        "User and system CPU time of the process",
    ),
    Declaration("process_max_fds", "process_max_fds", GAUGE, "Limit on open file descriptors"),
    Declaration("process_open_fds", "process_open_fds", GAUGE, "Number of open file descriptors"),
    Declaration(
        "process_start_time_seconds",
        "process_start_time_seconds",
        GAUGE,
        "Start time of the process",
    ),
    Declaration(
        "resident_memory_bytes",
        "process_resident_memory_bytes",
        GAUGE,
        "Resident set size of the process",
    ),
    Declaration(
        "virtual_memory_bytes",
        "process_virtual_memory_bytes",
        GAUGE,
        "Virtual memory size of the process",
    ),
)
"""Prometheus's standard metrics of a process."""

_ZOOKEEPER = (
    *_zookeeper(
        COUNTER,
        "bytes_received_count commit_count connection_drop_count connection_rejected connection_request_count "
        "connection_revalidate_count diff_count digest_mismatches_count ensemble_auth_fail ensemble_auth_success "
        "large_requests_rejected learner_commit_received_count learner_proposal_received_count looking_count "
        "proposal_count quota_exceeded_error_per_namespace request_commit_queued response_bytes revalidate_count "
        "sessionless_connections_expired snap_count snapshot_error_count stale_sessions_expired "
        "sync_processor_request_queued throttled_ops tls_handshake_exceeded unsuccessful_handshake",
    ),
    *_zookeeper(
        GAUGE,
        "approximate_data_size auth_failed_count avg_latency ephemerals_count followers global_sessions "
        "last_client_response_size last_proposal_size leader_uptime learners max_client_response_size "
        "max_file_descriptor_count max_latency max_proposal_size min_client_response_size min_latency "
        "min_proposal_size num_alive_connections open_file_descriptor_count outstanding_requests "
        "outstanding_tls_handshake packets_received packets_sent pending_syncs quorum_size "
        "quota_bytes_limit_per_namespace quota_bytes_usage_per_namespace quota_count_limit_per_namespace "
        "quota_count_usage_per_namespace synced_followers synced_non_voting_followers synced_observers uptime "
        "watch_count znode_count",
    ),
    *_zookeeper(
        SUMMARY,
        "commit_process_time dbinittime election_time follower_sync_time fsynctime leader_unavailable_time "
        "local_write_committed_time_ms node_changed_watch_count node_children_watch_count node_created_watch_count "
        "node_deleted_watch_count proposal_latency quorum_ack_latency read_commit_proc_issued read_commitproc_time_ms "
        "read_final_proc_time_ms readlatency reads_after_write_in_session_queue reads_issued_from_session_queue "
        "server_write_committed_time_ms snapshottime startup_snap_load_time startup_txns_load_time "
        "startup_txns_loaded sync_process_time sync_processor_batch_size sync_processor_queue_and_flush_time_ms "
        "sync_processor_queue_flush_time_ms sync_processor_queue_size unavailable_time updatelatency "
        "write_batch_time_in_commit_processor write_commit_proc_issued write_commit_proc_req_queued "
        "write_commitproc_time_ms write_final_proc_time_ms",
    ),
)

ALWAYS_ZERO = (
    *_zookeeper(
        COUNTER,
        "add_dead_watcher_stall_time dead_watchers_cleared dead_watchers_queued ensemble_auth_skip "
        "outstanding_changes_queued outstanding_changes_removed prep_processor_request_queued "
        "quit_leading_due_to_disloyal_voter request_throttle_wait_count response_packet_cache_hits "
        "response_packet_cache_misses response_packet_get_children_cache_hits "
        "response_packet_get_children_cache_misses restore_error_count restore_rate_limited_count "
        "skip_learner_request_to_next_processor_count snapshot_rate_limited_count stale_replies stale_requests "
        "stale_requests_dropped unrecoverable_error_count",
    ),
    *_zookeeper(GAUGE, "connection_drop_probability local_sessions"),
)
"""ZooKeeper counters and gauges that are always 0.

RaftKeeper has no prep processor, request throttler, response cache, delayed watcher cleanup or
local sessions, and it exits after an unrecoverable error.
"""

ALWAYS_EMPTY = _zookeeper(
    SUMMARY,
    "close_session_prep_time commit_commit_proc_req_queued concurrent_request_processing_in_commit_processor "
    "connection_token_deficit dead_watchers_cleaner_latency netty_queued_buffer_capacity "
    "om_commit_process_time_ms om_proposal_process_time_ms prep_process_time prep_processor_queue_size "
    "prep_processor_queue_time_ms read_commit_proc_req_queued request_throttle_queue_time_ms restore_time "
    "time_waiting_empty_pool_in_commit_processor_read_ms",
)
"""ZooKeeper summary metrics for processing stages that RaftKeeper does not have. They never have samples."""

DECLARATIONS = (*_OWN, *_PROCESS, *_ZOOKEEPER, *ALWAYS_ZERO, *ALWAYS_EMPTY)

_BY_KEY = {declared.key: declared for declared in DECLARATIONS}
