"""Prometheus metrics: those of ZooKeeper, with the same names and types, and RaftKeeper's own.

The code refers to a metric by its key, which is also its name in `mntr`. See `exported_name` for its name here.

Values are read at scrape time, so they add no cost to requests. Latencies are exported twice: as summaries, like
ZooKeeper's, and as histograms, which can be aggregated across nodes.
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from itertools import accumulate

from prometheus_client import Metric, generate_latest
from prometheus_client.core import GaugeMetricFamily, HistogramMetricFamily, SummaryMetricFamily
from prometheus_client.registry import Collector

from raftkeeper._engine import Histogram
from raftkeeper.admin import monitoring, node_metrics
from raftkeeper.admin.monitoring import describe_mode
from raftkeeper.admin.node_metrics import ensemble_metrics
from raftkeeper.admin.problems import validity
from raftkeeper.protocol.serving_state import ServingState
from raftkeeper.server.reloading_files import watched
from raftkeeper.server.serving import assess_serving
from raftkeeper.server.state.sequence_counters import read_counter_usage
from raftkeeper.server.tls import LoadedTls
from raftkeeper.server.view import NodeParts, NodeView

COUNTERS = node_metrics.COUNTERS | frozenset(
    (
        "session_leases_expired history_early_releases_total "
        "audit_lines_dropped batches_discarded batches_skipped clients_ahead_count connections_shed "
        "reads_aborted reads_streamed reads_suspended writes_too_large "
        "log_lines_dropped log_lines_suppressed remote_work_seconds_total "
        "engine_lock_wait_seconds_total http_connections_evicted loop_stalls process_cpu_seconds_total "
        "quota_exceeded_count memory_rejected_writes_total client_memory_waits connection_slots_evicted "
        "peer_window_waits"
    ).split()
)
"""The keys of all counter metrics, both ZooKeeper's and RaftKeeper's own."""

DURATIONS = {
    "fsynctime": "log_fsync_seconds",
    "sync_process_time": "log_block_seconds",
    "commit_process_time": "apply_seconds",
    "snapshottime": "snapshot_seconds",
    "readlatency": "request_read_latency_seconds",
    "updatelatency": "request_write_latency_seconds",
}
"""Maps the name of a ZooKeeper summary metric to the name of the equivalent RaftKeeper histogram."""

PROCESS_ALIASES = {
    "process_open_fds": "open_file_descriptor_count",
    "process_max_fds": "max_file_descriptor_count",
}
"""Maps Prometheus's standard process metrics to ZooKeeper's metrics with the same values.

prometheus_client's ProcessCollector would list every file descriptor on the event loop, one per client.
"""

RENAMED = {
    "latest_snapshot_size": "raftkeeper_snapshot_last_bytes",
    "memory_bytes": "raftkeeper_engine_memory_bytes",
    "resident_memory_bytes": "process_resident_memory_bytes",
    "virtual_memory_bytes": "process_virtual_memory_bytes",
}
"""The exceptions to the rule in `exported_name`."""

QUOTA_METRICS = (
    "quota_count_limit_per_namespace",
    "quota_bytes_limit_per_namespace",
    "quota_count_usage_per_namespace",
    "quota_bytes_usage_per_namespace",
)
"""ZooKeeper's quota gauges, in the order of the values from `Engine.quota_totals`."""

QUANTILES = (0.5, 0.9, 0.99)


FAMILIES_PER_STEP = 16
"""Number of metric families rendered before yielding to the event loop."""

US_PER_S = 1_000_000


def _collect(view: NodeView) -> Iterator[Metric]:
    """Yield the metric families. All scalar values are read together, so they are consistent with each other."""
    parts = view.parts
    state = assess_serving(view).state
    yield _scalar("serving", int(state.is_serving))
    yield _labeled("member_state", "state", {one: one is state for one in ServingState})
    yield _scalar("info", 1, version=view.version, mode=describe_mode(view))
    yield _scalar("connection_limit_info", 1, source=view.connection_limit.source)
    yield from _credential_files(view)
    if parts is None:
        return
    metrics = monitoring.read_metrics(parts)
    summaries = node_metrics.read_summaries(view, parts, metrics)
    numbers = node_metrics.read_numbers(view, parts, metrics, summaries)
    progress = _replication_progress(parts)
    for name, value in {**numbers, **ensemble_metrics(view, parts)}.items():
        if not isinstance(value, str):
            yield _scalar(name, value)
    yield _scalar("sequence_usage_ratio", read_counter_usage(parts.engine))
    for name, source in PROCESS_ALIASES.items():
        if source in numbers:
            yield _scalar(name, numbers[source])
    yield from progress
    yield from _quotas(parts)
    for name, summary in summaries.items():
        yield _summary(name, *summary)
    for key, name in DURATIONS.items():
        yield _histogram(name, summaries[key].values)
    yield _histogram("snapshot_slice_seconds", parts.snapshotter.slice_times)


async def render_metrics(view: NodeView) -> bytes:
    """Return the body of /metrics, yielding to the event loop every few metric families."""
    chunks = []
    for count, family in enumerate(_collect(view), 1):
        chunk = generate_latest(_SingleFamily(family))
        if family.name in node_metrics.COUNTERS:
            # ZooKeeper's counter names have no `_total` suffix, but prometheus_client adds one in the HELP and TYPE
            # lines. Remove it, so that those lines match the sample name.
            chunk = chunk.replace(f"{family.name}_total ".encode(), f"{family.name} ".encode(), 2)
        chunks.append(chunk)
        if count % FAMILIES_PER_STEP == 0:
            await asyncio.sleep(0)
    return b"".join(chunks)


class _SingleFamily(Collector):
    def __init__(self, family: Metric) -> None:
        self._family = family

    def collect(self) -> list[Metric]:
        return [self._family]


def exported_name(key: str) -> str:
    """Return a metric's name in /metrics.

    ZooKeeper's metrics keep their names. Ours follow Prometheus's naming conventions: they have the prefix
    `raftkeeper_`, and a counter ends in `_total`.
    """
    if key in RENAMED or key not in OWN:
        return RENAMED.get(key, key)
    if key in COUNTERS:
        key = key.removesuffix("_total").removesuffix("_count") + "_total"
    return f"raftkeeper_{key}"


def _family(key: str, samples: Iterable[tuple[dict[str, str], float]]) -> Metric:
    name = exported_name(key)
    family = Metric(
        name.removesuffix("_total"), _help(key), "counter" if key in COUNTERS else "gauge"
    )
    for labels, value in samples:
        family.add_sample(name, labels, value)
    return family


def _scalar(key: str, value: float, **labels: str) -> Metric:
    return _family(key, [(labels, value)])


def _labeled(key: str, label: str, values: Mapping[str, float]) -> Metric:
    return _family(key, (({label: name}, value) for name, value in values.items()))


def _credential_files(view: NodeView) -> list[Metric]:
    """Return the reload status of each credential file, and the validity of each certificate in use."""
    failed = {name: bool(files.error) for name, files in watched.items()}
    failed["config"] = view.config_reload_failed()
    start, expiry, ca_expiry = (
        GaugeMetricFamily(exported_name(name), _help(name), labels=["setting", "position"])
        for name in (
            "certificate_start_timestamp_seconds",
            "certificate_expiry_timestamp_seconds",
            "ca_expiry_timestamp_seconds",
        )
    )
    for setting, files in watched.items():
        if isinstance(loaded := files.value, LoadedTls):
            for position, since, until in validity(loaded.chain):
                start.add_metric([setting, position], since)
                expiry.add_metric([setting, position], until)
            for position, _, until in validity(loaded.trusted):
                ca_expiry.add_metric([setting, position], until)
    return [_labeled("reload_failed", "setting", failed), start, expiry, ca_expiry]


def _quotas(parts: NodeParts) -> Iterator[Metric]:
    totals, omitted = parts.engine.quota_totals()
    for column, name in enumerate(QUOTA_METRICS):
        yield _labeled(name, "key", {top: values[column] for top, values in totals.items()})
    yield _labeled("quota_exceeded_error_per_namespace", "key", parts.engine.quota_errors())
    yield _scalar("quotas_omitted", omitted)


def _replication_progress(parts: NodeParts) -> list[Metric]:
    """Return gauges of each member's match index and lag, or an empty list if this member is not the leader."""
    match = {
        str(member.id): member.match_index
        for member in parts.driver.members()
        if member.match_index is not None and member.id != parts.core.config.member_id
    }
    lag = {member: max(0, parts.core.commit_index - index) for member, index in match.items()}
    gauges = {"raft_member_match_index": match, "raft_member_lag_entries": lag}
    return [_labeled(key, "member", values) for key, values in gauges.items() if values]


def _summary(name: str, values: Histogram, divisor: int) -> Metric:
    """Return a summary metric of all samples since startup. As in ZooKeeper, an empty summary has no quantiles."""
    family = SummaryMetricFamily(name, _help(name), values.count, values.total / divisor)
    for rank in QUANTILES if values.count else ():
        family.add_sample(name, {"quantile": str(rank)}, values.quantile(rank) / divisor)
    return family


def _histogram(name: str, values_us: Histogram) -> Metric:
    bounds = (str(bound / US_PER_S) for bound in values_us.bounds)
    buckets = [*zip(bounds, accumulate(values_us.counts), strict=False), ("+Inf", values_us.count)]
    return HistogramMetricFamily(
        exported_name(name), _help(name), buckets, values_us.total / US_PER_S
    )


def _help(name: str) -> str:
    return OWN.get(name) or f"ZooKeeper's {name}"


OWN = {
    "apply_seconds": "Event loop time spent applying committed entries and responding",
    "audit_lines_dropped": "Audit records dropped because the disk was full or too slow",
    "batches_discarded": "Write batches that were discarded; the connections waiting for them were closed",
    "batches_skipped": "Write batches skipped because they had already been applied",
    "client_memory_waits": "Large requests delayed by client.memory_bytes_max",
    "clients_ahead_count": "Clients rejected because they had seen a newer zxid than this member's latest",
    "connection_slots_evicted": "Connections evicted to free a connection or TLS handshake slot for another client",
    "connection_limit_info": "What determines the connection limit, as a label: setting, memory or open_files",
    "connections_max": "Number of client connections at which this member rejects new sessions",
    "connections_shed": "Connections closed because client.memory_bytes_max was reached, one write triggered too "
    "many watch events, or too many requests waited behind a throttle",
    "disruption_grant_age_seconds": "Age of the ensemble's disruption grant, or 0 if there is none",
    "engine_lock_wait_seconds_total": "Time that the event loop has waited for the engine lock",
    "ensemble_feature_level": "Current feature level of the ensemble",
    "feature_level": "Highest feature level that this member supports",
    "held_connections_bytes": "Memory used by the identities and TLS state of client connections",
    "held_input_bytes": "Memory used by partially received requests and requests delayed by backpressure",
    "held_requests_bytes": "Memory used by requests that are waiting to be committed",
    "held_responses_bytes": "Memory used by responses that clients have not read yet",
    "held_watches_bytes": "Memory used by watches",
    "history_bytes": "Disk space of the snapshots and log segments that are kept only for point-in-time restore",
    "history_early_releases_total": "Times that history was released before its retention period ended, to save space",
    "history_window_seconds": "How far back this member's snapshots and log allow a point-in-time restore",
    "http_connections_evicted": "HTTP and admin connections closed because of the connection limit",
    "latest_snapshot_size": "File size of the newest snapshot",
    "log_block_seconds": "Time from submitting log entries until they are durable",
    "log_disk_slow": "1 while this member avoids leadership because its disk is much slower than its peers' disks",
    "log_write_depth": "Log blocks that may be in flight; above 1 on a slow disk that serves concurrent requests",
    "log_fsync_seconds": "Duration of fdatasync calls on the log",
    "log_lines_dropped": "Log lines that standard error did not accept",
    "log_lines_suppressed": "Log lines dropped by the rate limit",
    "log_stalled": "1 while a log entry has stayed unapplied for five seconds",
    "loop_stalls": "Event loop ticks that were more than a second late",
    "memory_alarm": "1 while the ensemble rejects writes that grow the state",
    "memory_bytes": "Memory used by the engine's data structures",
    "memory_limit_bytes": "Memory limit of this member",
    "memory_pressure": "1 while the measured memory use of this member is close to its limit",
    "memory_rejected_writes_total": "Writes and new sessions that the ensemble rejected for lack of memory",
    "memory_reserve_used_bytes": "Part of the reserve for small writes during the memory alarm that is in use",
    "memory_used_bytes": "Unreclaimable memory that counts against the limit of this member",
    "peer_window_waits": "Times that appends or forwarded writes waited for a peer link's send window",
    "quota_exceeded_count": "Writes that exceeded a hard quota",
    "raft_applied_index": "Index of the last applied log entry",
    "raft_commit_index": "Index of the last committed log entry",
    "raft_has_leader": "1 if this member knows the leader",
    "raft_log_first_index": "Index of the oldest retained log entry",
    "raft_log_last_index": "Index of the newest log entry",
    "raft_member_lag_entries": "Committed entries that the member has not replicated yet",
    "raft_member_match_index": "Highest log index known to be durable on the member",
    "raft_term": "Current Raft term",
    "ca_expiry_timestamp_seconds": "Expiry of a certificate in a port's CA file",
    "certificate_expiry_timestamp_seconds": "Expiry of a certificate that a port presents",
    "certificate_start_timestamp_seconds": "Start of the validity of a certificate that a port presents",
    "info": "Version and mode of this node, as labels",
    "member_state": "1 for the current state of this member, and 0 for the other states",
    "sequence_usage_ratio": "Highest sequence counter in use, as a fraction of its limit",
    "quotas_omitted": "Quotas that the per-namespace metrics omit, because of their number or path length",
    "reload_failed": "1 while the current files of a setting cannot be loaded",
    "read_history_bytes": "Memory used by old znode values retained for long-running reads",
    "reads_aborted": "Reads aborted because they exceeded the response size limit or delayed writes for too long",
    "reads_streamed": "Reads whose response was sent in parts because of its size",
    "reads_suspended": "Reads that were split into several parts so that other requests could run",
    "remote_work_seconds_total": "Event loop time for four-letter commands, HTTP requests, SASL and peer handshakes",
    "remote_work_waiting": "Work items queued for four-letter commands, HTTP requests, SASL and peer handshakes",
    "request_read_latency_seconds": "Time from receiving a read request to sending its response",
    "request_write_latency_seconds": "Time from receiving a write request to sending its response",
    "resident_memory_bytes": "Resident set size of the process",
    "serving": "1 while this member accepts new sessions",
    "session_leases_expired": "Client connections closed because their lease expired",
    "snapshot_backlog_bytes": "Memory used by copy-on-write records of the snapshot in progress",
    "snapshot_last_index": "Log index of the last snapshot",
    "snapshot_seconds": "Duration of snapshots",
    "snapshot_slice_seconds": "Event loop time spent on each incremental step of writing a snapshot",
    "state_bytes": "Size of the replicated state, the same on all members",
    "state_capacity_bytes": "Largest state size that this member can hold",
    "state_limit_bytes": "State size that triggers the memory alarm (the lowest capacity of any voter)",
    "virtual_memory_bytes": "Virtual memory size of the process",
    "volume_too_small": "1 while the state is about to outgrow its volume",
    "writes_rejected": "1 while writes are rejected because the log cannot grow",
    "writes_too_large": "Writes that exceeded the size limit of an atomic write",
}
"""The descriptions of the metrics that ZooKeeper does not have, by key."""
