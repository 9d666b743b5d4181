"""Evaluates alerting rules on recorded metrics, with the real `promtool test rules`."""

import json
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

DEADLINE_S = 120.0

Samples = Mapping[str, float | None]
"""The values at one moment, by series name. None means that the series exists, but is not scraped at this moment."""


def series_name(metric: str, labels: Mapping[str, str]) -> str:
    """Return a name such as `up{job="raftkeeper"}`."""
    pairs = ",".join(f'{key}="{value}"' for key, value in labels.items())
    return f"{metric}{{{pairs}}}"


def check_query(
    groups: Sequence[Mapping[str, Any]],
    moments: Sequence[Samples],
    step_s: int,
    query: str,
    expected: Sequence[Mapping[str, str]],
) -> str:
    """Evaluate rules over time, and then compare the result of a query at the last moment with the expected one.

    Args:
        groups: The rule groups. Each is evaluated at its `interval`, or else once a minute, as in Prometheus.
        moments: The samples, oldest first. A series that is missing from one is stale, as after a failed scrape.
        step_s: The time between two moments. The first is at Unix time 0.
        query: A PromQL expression, which may use the series `ALERTS`.
        expected: The labels of each series that the query should return, with the value 1.

    Returns:
        promtool's description of the difference, or '' if there is none.
    """
    (interval,) = {group.get("interval", "1m") for group in groups}
    series = [
        {"series": name, "values": " ".join(_format(one.get(name, "stale")) for one in moments)}
        for name in set().union(*moments)
    ]
    check = {
        "expr": query,
        "eval_time": f"{(len(moments) - 1) * step_s}s",
        "exp_samples": [{"labels": series_name("", labels), "value": 1} for labels in expected],
    }
    test = {"interval": f"{step_s}s", "input_series": series, "promql_expr_test": [check]}
    files = {
        "rules.json": {"groups": groups},
        # promtool ignores the interval of a group.
        "test.json": {
            "rule_files": ["rules.json"],
            "evaluation_interval": interval,
            "tests": [test],
        },
    }
    with tempfile.TemporaryDirectory() as directory:
        for name, body in files.items():
            Path(directory, name).write_text(json.dumps(body), encoding="utf-8")
        done = subprocess.run(
            ["promtool", "test", "rules", "test.json"],
            cwd=directory,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )
    return " ".join(done.stdout.split()) if done.returncode else ""


def _format(value: float | str | None) -> str:
    if value is None:
        return "_"
    # promtool would take the sign of an exponent for its notation of a repeated step.
    return value if isinstance(value, str) else f"{value:f}"
