"""All metrics of a node as plain values: ZooKeeper's (without the `zk_` prefix) and RaftKeeper's own.

ZooKeeper's metrics keep their names and types, so that existing dashboards and alerts work. Some processing stages
that ZooKeeper times separately are a single stage here, so their metrics have identical values. Metrics for
features that RaftKeeper lacks are always 0. A few metrics have no equivalent and are omitted;
docs/operating/monitoring.md lists them. `metric_catalog` declares each key that is used here.
"""

import resource
from collections.abc import Iterable
from pathlib import Path
from time import process_time
from typing import Any, NamedTuple

from raftkeeper._engine import Histogram
from raftkeeper.admin.metric_catalog import ALWAYS_EMPTY, ALWAYS_ZERO
from raftkeeper.admin.monitoring import Value, describe_mode, describe_version, read_metrics
from raftkeeper.admin.problems import grant_age_ms
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.lifecycle.view import NodeParts, NodeView
from raftkeeper.server.logs.background_writer import dropped_line_count
from raftkeeper.server.logs.logger import limiter
from raftkeeper.server.peers.peer_metrics import PeerMetrics

US_PER_MS = 1000

WATCH_EVENTS = ("created", "deleted", "changed", "children")

PERCENTILES = {"p50": 0.5, "p95": 0.95, "p99": 0.99, "p999": 0.999}
LATENCY_NAMES = {"latency_read_us": "readlatency", "latency_write_us": "updatelatency"}

_PEER_STATES = {
    "leader": "leading - broadcast",
    "follower": "following - broadcast",
    "observer": "observing - broadcast",
}


class Summary(NamedTuple):
    """The data of a ZooKeeper summary metric. Values are divided by `divisor` to convert them to ZooKeeper's unit."""

    values: Histogram
    divisor: int = US_PER_MS


def monitor(view: NodeView, parts: NodeParts) -> dict[str, Value]:
    """Return the `mntr` values in output order, without the `zk_` prefix."""
    metrics = read_metrics(parts)
    values: dict[str, Value] = {
        "version": describe_version(view),
        "server_state": describe_mode(view),
    }
    values.update(ensemble_metrics(view, parts))
    summaries = read_summaries(view, parts, metrics)
    values.update(read_numbers(view, parts, metrics, summaries))
    for name, (histogram, divisor) in summaries.items():
        values |= {
            f"avg_{name}": round(histogram.average / divisor, 4),
            f"min_{name}": histogram.minimum // divisor,
            f"max_{name}": histogram.maximum // divisor,
            f"cnt_{name}": histogram.count,
            f"sum_{name}": histogram.total // divisor,
        }
    for name in LATENCY_NAMES.values():
        histogram, divisor = summaries[name]
        for label, rank in PERCENTILES.items():
            values[f"{label}_{name}"] = histogram.quantile(rank) // divisor
    return values


def read_numbers(
    view: NodeView, parts: NodeParts, metrics: dict[str, Any], summaries: Iterable[str]
) -> dict[str, int | float]:
    """Return all gauges and counters, except those whose names are in `summaries`."""
    numbers = read_zookeeper_numbers(view, parts, metrics)
    for name, value in metrics.items():
        # The other values are histogram data.
        if isinstance(value, (int, float)) and not name.startswith("latency_"):
            numbers[name] = value
    numbers |= process_metrics(view, parts)
    for name in summaries:
        numbers.pop(name, None)
    return numbers


def process_metrics(view: NodeView, parts: NodeParts) -> dict[str, int | float]:
    """Return the metrics of the process, connections, log and snapshots."""
    driver, snapshots = parts.driver.metrics, parts.snapshotter
    connections = parts.clients.metrics()
    return {
        "uptime": view.uptime_ms,
        **read_proc_metrics(),
        "max_file_descriptor_count": resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        "outstanding_tls_handshake": connections["handshakes"],
        "unsuccessful_handshake": connections["handshakes_failed"],
        "tls_handshake_exceeded": connections["handshakes_queued"],
        "connections_max": view.connection_limit.total,
        "connection_slots_evicted": connections["evicted"],
        "engine_lock_wait_seconds_total": connections["engine_lock_wait_us"] / 1_000_000,
        "quorum_size": len(parts.core.membership.voters),
        "commit_count": driver.entry_bytes.count,
        "proposal_count": driver.batches,
        "process_cpu_seconds_total": process_time(),
        "process_start_time_seconds": view.started_ms / 1000,
        "snapshot_error_count": snapshots.failed,
        "latest_snapshot_size": parts.retention.snapshot_bytes,  # ClickHouse Keeper's name
        "log_stalled": int(bool(parts.driver.storage_health.reported)),
        "log_stalls": parts.driver.storage_health.reported_count,
        "write_stalls": parts.driver.write_stalls.count,
        "memory_limit_bytes": view.memory.limit.limit_bytes,
        "memory_used_bytes": view.memory.used_bytes,
        "memory_pressure": int(view.memory.under_pressure),
        "state_capacity_bytes": view.memory.budget.state_bytes,
        "loop_stalls": driver.late_ticks,
        "http_connections_evicted": view.http_connections_evicted,
        "remote_work_seconds_total": view.scheduler.busy_us / 1_000_000,
        "remote_work_waiting": view.scheduler.waiting_count,
        "log_lines_suppressed": limiter.suppressed_count,
        "log_lines_dropped": dropped_line_count(),
        "feature_level": FEATURE_LEVEL,
        "ensemble_feature_level": parts.core.membership.level,
        "disruption_grant_age_seconds": grant_age_ms(view) // 1000,
        "raft_term": parts.core.term,
        "log_disk_slow": int(parts.driver.disk_latency.is_slow),
        "log_write_depth": parts.writer.depth,
        "peer_window_waits": parts.links.metrics.window_waits if parts.links else 0,
        "raft_has_leader": int(bool(parts.core.leader_id)),
        "raft_commit_index": parts.core.commit_index,
        "raft_applied_index": parts.core.applied_index,
        "raft_log_first_index": parts.core.first_index,
        "raft_log_last_index": parts.core.last_index,
        "snapshot_last_index": snapshots.last_index,
        "history_window_seconds": parts.retention.window_ms // 1000,
        "history_bytes": parts.retention.history_bytes,
        "history_early_releases_total": parts.retention.early_releases,
        "volume_too_small": int(bool(parts.retention.warning)),
        "writes_rejected": int(bool(parts.writer.full)),
    }


def engine_histogram(metrics: dict[str, Any], name: str) -> Histogram:
    """Return the named engine latency histogram, in microseconds."""
    counts, bounds = metrics[name], metrics["latency_bounds_us"]
    histogram = Histogram(tuple(bounds))
    histogram.counts = list(counts)
    histogram.count = sum(counts)
    histogram.total = int(metrics.get(name.replace("_us", "_sum_us"), 0))
    last = max((i for i, count in enumerate(counts) if count), default=0)
    first = min((i for i, count in enumerate(counts) if count), default=0)
    histogram.maximum = bounds[min(last, len(bounds) - 1)]
    histogram.minimum = bounds[first - 1] if first else 0
    return histogram


def ensemble_metrics(view: NodeView, parts: NodeParts) -> dict[str, int | str]:
    """Return ZooKeeper's ensemble metrics. Only the leader reports follower counts."""
    if not parts.core.members:
        return {}
    mode = describe_mode(view)
    metrics: dict[str, int | str] = {"peer_state": _PEER_STATES.get(mode, "looking")}
    if mode != "leader":
        return metrics
    others = [member for member in parts.driver.members() if member.id != view.member_id]
    voters = [member for member in others if member.role != "learner"]
    learners = [member for member in others if member.role == "learner"]
    metrics |= {
        "followers": sum(bool(member.active) for member in voters),
        "learners": sum(bool(member.active) for member in others),
        "synced_followers": sum(bool(member.in_sync) for member in voters),
        "synced_non_voting_followers": 0,
        "synced_observers": sum(bool(member.in_sync) for member in learners),
        "pending_syncs": 0,
    }
    return metrics


def read_proc_metrics() -> dict[str, int]:
    """Return the metrics that come from /proc, or an empty dict on a system without /proc."""
    try:
        virtual, resident, *_ = Path("/proc/self/statm").read_text(encoding="ascii").split()
        return {
            "open_file_descriptor_count": open_files(),
            "resident_memory_bytes": int(resident) * resource.getpagesize(),
            "virtual_memory_bytes": int(virtual) * resource.getpagesize(),
        }
    except FileNotFoundError:
        return {}


def open_files() -> int:
    """Return the number of open file descriptors.

    Since Linux 6.2 this is the size of /proc/self/fd. Older kernels report a size of 0, so the
    entries are counted, at about a microsecond each.
    """
    directory = Path("/proc/self/fd")
    return directory.stat().st_size or sum(1 for _ in directory.iterdir())


def read_zookeeper_numbers(
    view: NodeView, parts: NodeParts, engine: dict[str, Any]
) -> dict[str, int | float]:
    """Return the ZooKeeper counters and gauges that are not among the `engine` metrics."""
    driver, elections = parts.driver.metrics, parts.driver.peering.elections
    writes = sum(engine.get("latency_write_us", ()))
    links = parts.links.metrics if parts.links is not None else PeerMetrics()
    received = 0
    if parts.core.members:
        received = max(driver.entry_bytes.count + driver.replayed - driver.commit.count, 0)
    numbers: dict[str, int | float] = {declared.key: 0 for declared in ALWAYS_ZERO}
    numbers |= {
        "digest_mismatches_count": parts.driver.consistency.mismatches,
        "looking_count": elections.begun,
        "request_commit_queued": writes,
        "revalidate_count": engine.get("connection_revalidate_count", 0),
        "sessionless_connections_expired": parts.clients.metrics()["idle_timeouts"],
        "sync_processor_request_queued": writes,
        "learner_commit_received_count": received,
        "learner_proposal_received_count": received,
        "snap_count": links.snapshots_sent,
        "diff_count": max(0, links.links_established - links.snapshots_sent),
        "ensemble_auth_success": links.links_established,
        "ensemble_auth_fail": links.handshakes_failed,
    }
    if describe_mode(view) == "leader":
        numbers["leader_uptime"] = parts.driver.leader_placement.leader_age_ms
        numbers["last_proposal_size"] = driver.entry_bytes.last
        numbers["min_proposal_size"] = driver.entry_bytes.minimum
        numbers["max_proposal_size"] = driver.entry_bytes.maximum
    return numbers


def read_summaries(view: NodeView, parts: NodeParts, engine: dict[str, Any]) -> dict[str, Summary]:
    """Return ZooKeeper's summaries by name, given the `engine` metrics."""
    parts.driver.count_fsyncs()
    reads, writes = (engine_histogram(engine, name) for name in LATENCY_NAMES)
    driver = parts.driver.metrics
    summaries = {declared.key: Summary(Histogram(())) for declared in ALWAYS_EMPTY}
    times = {
        ("fsynctime", "sync_processor_queue_flush_time_ms"): driver.fsync,
        ("sync_process_time", "sync_processor_queue_and_flush_time_ms"): driver.block,
        (
            "commit_process_time",
            "write_batch_time_in_commit_processor",
            "write_final_proc_time_ms",
        ): driver.apply,
        ("proposal_latency", "quorum_ack_latency"): driver.commit,
        ("election_time", "leader_unavailable_time", "unavailable_time"): (
            parts.driver.peering.elections.times
        ),
        ("follower_sync_time",): parts.driver.serving_gate.times,
        ("snapshottime",): parts.snapshotter.durations,
        ("readlatency", "read_commitproc_time_ms", "read_final_proc_time_ms"): reads,
        (
            "updatelatency",
            "local_write_committed_time_ms",
            "server_write_committed_time_ms",
            "write_commitproc_time_ms",
        ): writes,
        ("dbinittime",): _single_sample((view.serving_us or view.started_us) - view.started_us),
        ("startup_snap_load_time",): _single_sample(view.snapshot_load_us),
        ("startup_txns_load_time",): _single_sample(max(0, view.serving_us - view.opened_us)),
    }
    for names, histogram in times.items():
        summaries |= dict.fromkeys(names, Summary(histogram))
    batches = _histogram(driver.batches, writes.count, 0, 0)
    reads_behind_writes = engine.get("reads_after_write_in_session_queue", 0)
    counts = {
        (
            "sync_processor_batch_size",
            "sync_processor_queue_size",
            "write_commit_proc_req_queued",
        ): batches,
        ("startup_txns_loaded",): _single_sample(driver.replayed),
        ("reads_after_write_in_session_queue", "reads_issued_from_session_queue"): _ones(
            reads_behind_writes
        ),
        ("read_commit_proc_issued",): _ones(reads.count),
        ("write_commit_proc_issued",): _ones(writes.count),
    }
    counts |= {
        (name,): _histogram(*engine.get(name, (0, 0, 0, 0)))
        for name in (f"node_{kind}_watch_count" for kind in WATCH_EVENTS)
    }
    for names, histogram in counts.items():
        summaries |= dict.fromkeys(names, Summary(histogram, divisor=1))
    return summaries


def _single_sample(value: int) -> Histogram:
    return _histogram(1, value, value, value)


def _ones(count: int) -> Histogram:
    """Return a histogram of `count` samples, each with the value 1.

    Used for ZooKeeper's batch size metrics where RaftKeeper does not batch.
    """
    return _histogram(count, count, min(count, 1), min(count, 1))


def _histogram(count: int, total: int, minimum: int, maximum: int) -> Histogram:
    """Return a histogram without buckets from precomputed aggregates."""
    histogram = Histogram(())
    histogram.count, histogram.total = count, total
    histogram.minimum, histogram.maximum = minimum, maximum
    return histogram
