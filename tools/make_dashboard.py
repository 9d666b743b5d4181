"""Generates the Grafana dashboard of the operator's chart (`make generate`).

The panel definitions below are easier to review than Grafana's JSON. A test checks that the
committed JSON is current and that every metric in it exists.
"""

import json
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

TARGET = Path(__file__).parent.parent / "charts/raftkeeper-operator/files/dashboard.json"

PANELS_PER_ROW = 3
COLUMNS = 24
HEIGHT = 8
# Label selectors that match one cluster's node metrics and operator metrics. The ServiceMonitor adds the
# `raftkeeper_cluster` label to the node metrics.
NODE = '{namespace="$namespace",raftkeeper_cluster="$cluster"}'
OPERATOR = '{namespace="$namespace",cluster="$cluster"}'


@dataclass(frozen=True)
class Panel:
    """A time series panel. Each query is a PromQL expression and its legend."""

    title: str
    queries: tuple[tuple[str, str], ...]
    unit: str = "short"
    text: str = ""


def rate(name: str) -> str:
    return f"sum by (pod) (rate({name}{NODE}[$__rate_interval]))"


def operator_rate(name: str, labels: str) -> str:
    return f"sum by ({labels}) (rate({name}[$__rate_interval]))"


def quantile(share: float, name: str) -> str:
    inner = f"rate({name}_bucket{NODE}[$__rate_interval])"
    return f"histogram_quantile({share}, sum by (le, pod) ({inner}))"


ROWS: dict[str, tuple[Panel, ...]] = {
    "Cluster": (
        Panel(
            "Problems",
            (
                (f'raftkeeper_problem{NODE[:-1]},member=""}} == 1', "{{runbook}} {{pod}}"),
                (
                    f'raftkeeper_problem{NODE[:-1]},member!=""}} == 1',
                    "{{runbook}} member {{member}}",
                ),
                # Without this series, a healthy cluster would show "No data".
                (f"sum(raftkeeper_problem{NODE})", "total"),
            ),
            text="The problems that the members report. Each has the name of its runbook page.",
        ),
        Panel(
            "Serving",
            ((f"raftkeeper_serving{NODE}", "{{pod}}"),),
            "bool",
            "1 while the member is serving requests.",
        ),
        Panel(
            "Voters",
            (
                (f"raftkeeper_operator_cluster_voters{OPERATOR}", "committed"),
                (f"raftkeeper_operator_cluster_voters_desired{OPERATOR}", "desired"),
            ),
        ),
        Panel(
            "Time blocked",
            ((f"raftkeeper_operator_plan_blocked_seconds{OPERATOR}", "{{reason}}"),),
            "s",
            "How long the operator's next step has been blocked. The runbook has a page for each reason.",
        ),
    ),
    "Clients": (
        Panel("Requests", ((rate("packets_received"), "{{pod}}"),), "reqps"),
        Panel("Connections", ((f"num_alive_connections{NODE}", "{{pod}}"),)),
        Panel("Sessions", ((f"global_sessions{NODE}", "{{pod}}"),)),
        Panel(
            "Read latency (p99)",
            ((quantile(0.99, "raftkeeper_request_read_latency_seconds"), "{{pod}}"),),
            "s",
        ),
        Panel(
            "Write latency (p50, p99)",
            (
                (quantile(0.5, "raftkeeper_request_write_latency_seconds"), "p50 {{pod}}"),
                (quantile(0.99, "raftkeeper_request_write_latency_seconds"), "p99 {{pod}}"),
            ),
            "s",
        ),
        Panel("Outstanding requests", ((f"outstanding_requests{NODE}", "{{pod}}"),)),
    ),
    "Consensus": (
        Panel(
            "Leader",
            ((f'raftkeeper_info{NODE[:-1]},mode="leader"}}', "{{pod}}"),),
            "short",
            "The current leader.",
        ),
        Panel(
            "Term",
            ((f"max(raftkeeper_raft_term{NODE})", "term"),),
            text="Increases with each election.",
        ),
        Panel(
            "Replication lag",
            ((f"raftkeeper_raft_member_lag_entries{NODE}", "member {{member}}"),),
            text="Committed entries that each member has not replicated, as reported by the leader.",
        ),
        Panel("Commits", ((rate("commit_count"), "{{pod}}"),), "ops"),
        Panel(
            "Log fsync duration (p99)",
            ((quantile(0.99, "raftkeeper_log_fsync_seconds"), "{{pod}}"),),
            "s",
        ),
        Panel(
            "Apply duration (p99)", ((quantile(0.99, "raftkeeper_apply_seconds"), "{{pod}}"),), "s"
        ),
    ),
    "Data and process": (
        Panel("Znodes", ((f"znode_count{NODE}", "{{pod}}"),)),
        Panel("Watches", ((f"watch_count{NODE}", "{{pod}}"),)),
        Panel(
            "Memory",
            (
                (f"process_resident_memory_bytes{NODE}", "process {{pod}}"),
                (f"raftkeeper_engine_memory_bytes{NODE}", "tables {{pod}}"),
                (f"raftkeeper_memory_limit_bytes{NODE}", "limit {{pod}}"),
            ),
            "bytes",
        ),
        Panel(
            "State size and capacity",
            (
                (f"max(raftkeeper_state_bytes{NODE})", "state"),
                (f"raftkeeper_state_capacity_bytes{NODE}", "capacity {{pod}}"),
            ),
            "bytes",
        ),
        Panel(
            "Memory alarm",
            (
                (f"max(raftkeeper_memory_alarm{NODE})", "alarm"),
                (f"raftkeeper_memory_pressure{NODE}", "pressure {{pod}}"),
            ),
        ),
        Panel(
            "Event loop stalls",
            ((rate("raftkeeper_loop_stalls_total"), "{{pod}}"),),
            text="Any stall suggests that the member needs more CPU.",
        ),
        Panel(
            "Snapshot duration (p99)",
            ((quantile(0.99, "raftkeeper_snapshot_seconds"), "{{pod}}"),),
            "s",
        ),
        Panel(
            "Writes rejected",
            ((f"raftkeeper_writes_rejected{NODE}", "{{pod}}"),),
            "bool",
            "1 while a member rejects writes because its log cannot grow, usually because its volume is full.",
        ),
    ),
    "Operator": (
        Panel("Active replica", (("raftkeeper_operator_leader", "{{pod}}"),), "bool"),
        Panel(
            "Actions",
            (
                (
                    operator_rate("raftkeeper_operator_actions_total", "action, result"),
                    "{{action}} {{result}}",
                ),
            ),
            "ops",
        ),
        Panel(
            "Requests to the API server",
            (
                (
                    operator_rate("raftkeeper_operator_api_requests_total", "method, result"),
                    "{{method}} {{result}}",
                ),
            ),
            "reqps",
        ),
    ),
}


def build_dashboard() -> dict[str, Any]:
    """Return the dashboard's JSON model."""
    panels: list[dict[str, Any]] = []
    height = 0
    for title, row in ROWS.items():
        panels.append(
            {
                "id": len(panels) + 1,
                "type": "row",
                "title": title,
                "collapsed": False,
                "gridPos": {"x": 0, "y": height, "w": COLUMNS, "h": 1},
                "panels": [],
            }
        )
        height += 1
        width = COLUMNS // PANELS_PER_ROW
        for index, panel in enumerate(row):
            across, down = index % PANELS_PER_ROW, index // PANELS_PER_ROW
            position = {"x": across * width, "y": height + down * HEIGHT, "w": width, "h": HEIGHT}
            panels.append(_graph(panel, len(panels) + 1, position))
        height += -(-len(row) // PANELS_PER_ROW) * HEIGHT
    return {
        "uid": "raftkeeper",
        "title": "RaftKeeper",
        "tags": ["raftkeeper"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "30s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {
            "list": [
                _source(),
                _variable("namespace", "label_values(raftkeeper_serving, namespace)"),
                _variable(
                    "cluster",
                    'label_values(raftkeeper_serving{namespace="$namespace"}, raftkeeper_cluster)',
                ),
            ]
        },
        "panels": panels,
    }


def _graph(panel: Panel, number: int, position: dict[str, int]) -> dict[str, Any]:
    source = {"type": "prometheus", "uid": "${source}"}
    return {
        "id": number,
        "type": "timeseries",
        "title": panel.title,
        "description": panel.text,
        "gridPos": position,
        "datasource": source,
        "fieldConfig": {"defaults": {"unit": panel.unit, "min": 0}, "overrides": []},
        "options": {"legend": {"displayMode": "list", "placement": "bottom"}},
        "targets": [
            {
                "refId": chr(ord("A") + index),
                "datasource": source,
                "expr": expression,
                "legendFormat": legend,
            }
            for index, (expression, legend) in enumerate(panel.queries)
        ],
    }


def _source() -> dict[str, Any]:
    return {"name": "source", "type": "datasource", "query": "prometheus", "label": "Prometheus"}


def _variable(name: str, query: str) -> dict[str, Any]:
    return {
        "name": name,
        "type": "query",
        "datasource": {"type": "prometheus", "uid": "${source}"},
        "query": {"query": query, "refId": name},
        "refresh": 2,
        "sort": 1,
    }


def written() -> str:
    """Return the contents of dashboard.json."""
    return json.dumps(build_dashboard(), indent=1) + "\n"


if __name__ == "__main__":
    TARGET.write_text(written(), encoding="utf-8")
    sys.stdout.write(f"wrote {TARGET.name}\n")
