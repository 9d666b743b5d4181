"""The metrics page, in Prometheus' text: ZooKeeper's names and types, and histograms of our own.

Built anew at each scrape, so nothing is counted twice and a request costs nothing for it. ZooKeeper's latencies are
summaries, which cannot be added up over nodes; the histograms can.
"""

from collections.abc import Iterator, Mapping

from raftkeeper.admin import monitoring, node_metrics
from raftkeeper.admin.monitoring import describe_mode
from raftkeeper.admin.node_metrics import ensemble_metrics, member_progress
from raftkeeper.server.view import NodeParts, NodeView
from raftkeeper.server.write_path.driver_metrics import Histogram

COUNTERS = node_metrics.COUNTERS | frozenset(
    (
        "session_leases_expired "
        "audit_lines_dropped batches_discarded batches_skipped clients_ahead_count connections_shed "
        "reads_aborted reads_streamed reads_suspended writes_too_large "
        "log_lines_suppressed remote_work_seconds_total "
        "engine_lock_wait_seconds_total http_connections_evicted loop_stalls process_cpu_seconds_total "
        "quota_exceeded_count memory_rejected_writes_total client_memory_waits connection_slots_evicted "
        "peer_window_waits"
    ).split()
)
"""Metrics that only grow: ZooKeeper's counters, and our own."""

DURATIONS = {
    "fsynctime": "log_fsync_seconds",
    "sync_process_time": "log_block_seconds",
    "commit_process_time": "apply_seconds",
    "snapshottime": "snapshot_seconds",
    "readlatency": "request_read_latency_seconds",
    "updatelatency": "request_write_latency_seconds",
}
"""Names of our own histograms, by the name of ZooKeeper's summary of the same values."""

QUANTILES = (0.5, 0.9, 0.99)


def build_page(view: NodeView) -> bytes:
    """The text of /metrics. It takes a millisecond or two, in which nobody else is served."""
    return "".join(_families(view)).encode()


def _families(view: NodeView) -> Iterator[str]:
    has_lease = view.parts is not None and not view.parts.engine.read_only
    yield _family("serving", "gauge", {"": int(has_lease and not view.not_serving())})
    labels = f'{{version="{view.version}",mode="{describe_mode(view)}"}}'
    yield _family("raftkeeper_info", "gauge", {labels: 1})
    if view.parts is not None:
        yield from _metrics(view, view.parts)


def _metrics(view: NodeView, parts: NodeParts) -> Iterator[str]:
    metrics = monitoring.read_metrics(parts)
    summaries = node_metrics.read_summaries(view, parts, metrics)
    numbers = node_metrics.read_numbers(view, parts, metrics, summaries)
    for name, value in {**numbers, **ensemble_metrics(view, parts)}.items():
        if not isinstance(value, str):
            yield _family(name, "counter" if name in COUNTERS else "gauge", {"": value})
    yield from _progress(parts)
    for name, summary in summaries.items():
        yield _family(name, "summary", _summary(*summary))
    for key, name in DURATIONS.items():
        yield _family(name, "histogram", _histogram(summaries[key].values))
    yield _family("snapshot_slice_seconds", "histogram", _histogram(parts.snapshotter.slice_times))


def _progress(parts: NodeParts) -> Iterator[str]:
    """On the leader, how far each other member is."""
    rows = member_progress(parts)
    if rows:
        match = {f'{{member="{member}"}}': index for member, index, _ in rows}
        behind = {f'{{member="{member}"}}': lag for member, _, lag in rows}
        yield _family("raft_member_match_index", "gauge", match)
        yield _family("raft_member_lag_entries", "gauge", behind)


def _summary(values: Histogram, divisor: int) -> dict[str, float]:
    """Quantiles since the start of the node. As in ZooKeeper there are none before the first value."""
    samples = {
        f'{{quantile="{share}"}}': values.quantile(share) / divisor
        for share in (QUANTILES if values.count else ())
    }
    return {**samples, "_count": values.count, "_sum": values.total / divisor}


def _histogram(values: Histogram) -> dict[str, float]:
    """Microseconds become seconds, as Prometheus has it."""
    samples: dict[str, float] = {}
    seen = 0
    for bound, count in zip(values.bounds, values.counts, strict=False):
        seen += count
        samples[f'_bucket{{le="{bound / 1_000_000}"}}'] = seen
    samples['_bucket{le="+Inf"}'] = values.count
    return {**samples, "_count": values.count, "_sum": values.total / 1_000_000}


def _family(name: str, kind: str, samples: Mapping[str, float]) -> str:
    """The text of one metric. `samples`: values by what follows the metric's name, a suffix or labels."""
    text = OWN.get(name, f"ZooKeeper's {name}")
    lines = "".join([f"{name}{suffix} {float(value)}\n" for suffix, value in samples.items()])
    return f"# HELP {name} {text}\n# TYPE {name} {kind}\n{lines}"


OWN = {
    "apply_seconds": "Loop time to apply committed entries and answer",
    "audit_lines_dropped": "Lines that the audit log lacks: its disk was full or too slow",
    "client_memory_waits": "Large requests that had to wait for memory: client.memory_bytes_max",
    "clients_ahead_count": "Clients that had seen a zxid which is not reached here: the data were set back",
    "connection_slots_evicted": "Connections that lost their connection or TLS handshake slot to another client",
    "connections_shed": "Connections closed for client.memory_bytes_max, or because one write caused too many events",
    "engine_lock_wait_seconds_total": "Time that the loop has waited for threads that serve clients",
    "ensemble_feature_level": "Feature level in use in the ensemble",
    "feature_level": "Highest feature level that this member speaks",
    "batches_discarded": "Batches of writes given up, with the connections that waited",
    "batches_skipped": "Batches of writes that came twice and counted once",
    "held_responses_bytes": "Answers that clients have not taken",
    "held_connections_bytes": "Identities and TLS state of client connections",
    "held_input_bytes": "Requests that have come in part, or wait until their client takes answers",
    "held_requests_bytes": "Requests that wait for the log",
    "held_watches_bytes": "Memory of watches",
    "http_connections_evicted": "Sockets of the HTTP and admin ports closed because too many were open",
    "log_block_seconds": "Time from handing entries to the log until they are durable",
    "log_fsync_seconds": "Time of one fdatasync of the log",
    "log_lines_suppressed": "Log lines dropped by the rate limit",
    "raft_election_backoff": "Current multiplier of the election timeout; 1 unless elections failed recently",
    "log_disk_slow": "1 while this member avoids leadership because its disk is much slower than the others",
    "peer_window_waits": "Times that appends or forwarded writes waited for a peer link's send window",
    "loop_stalls": "Ticks of the event loop that came more than a second late",
    "memory_bytes": "Memory of the engine's tables",
    "memory_alarm": "1 while the ensemble rejects writes that grow the state",
    "memory_limit_bytes": "Memory limit of this member",
    "memory_pressure": "1 while the measured memory use of this member is close to its limit",
    "memory_rejected_writes_total": "Writes and new sessions that the ensemble rejected for lack of memory",
    "memory_used_bytes": "Unreclaimable memory that counts against the limit of this member",
    "process_cpu_seconds_total": "Processor time of the process",
    "process_start_time_seconds": "When the process began, since 1970",
    "quota_exceeded_count": "Writes that a hard limit of a quota was in the way of",
    "raft_applied_index": "Last log index applied",
    "raft_commit_index": "Last log index committed",
    "raft_has_leader": "1 while this member knows a leader",
    "raft_log_first_index": "First index the log still holds",
    "raft_log_last_index": "Last index of the log",
    "raft_member_lag_entries": "Committed entries that a member lacks",
    "raft_member_match_index": "Last index that a member has durably",
    "raft_term": "Raft's term",
    "raftkeeper_info": "Version",
    "remote_work_seconds_total": "Loop time spent on commands, HTTP requests, SASL and peer handshakes",
    "remote_work_waiting": "Queued steps of commands, HTTP requests, SASL and peer handshakes",
    "read_only": "1 while this member has no lease and rejects new sessions",
    "session_leases_expired": "Client connections closed because their lease lapsed",
    "log_stalled": "1 while a log entry has stayed unapplied for five seconds",
    "read_history_bytes": "Memory of old znode values that are kept for long reads",
    "reads_aborted": "Long reads that exceeded the response limit or delayed writes for too long",
    "reads_streamed": "Reads whose response was sent in parts because of its size",
    "reads_suspended": "Reads that took more than one turn",
    "request_read_latency_seconds": "Time from a read's frame to its answer",
    "request_write_latency_seconds": "Time from a write's frame to its answer",
    "resident_memory_bytes": "Memory of the process",
    "serving": "1 while the node takes requests",
    "snapshot_backlog_bytes": "Copy-on-write records of the snapshot in progress",
    "snapshot_last_index": "Log index of the last snapshot",
    "snapshot_seconds": "Time of a whole snapshot",
    "snapshot_slice_seconds": "Loop time of one slice of a snapshot",
    "state_bytes": "Size of the replicated state, the same on all members",
    "state_capacity_bytes": "Largest state size that this member can hold",
    "state_limit_bytes": "State size that raises the memory alarm: the smallest capacity of any member",
    "writes_too_large": "Writes that exceeded the size limit of an atomic write",
    "writes_rejected": "1 while the log cannot grow and writes are answered with an error",
}
"""Help texts of the metrics that ZooKeeper does not have."""
