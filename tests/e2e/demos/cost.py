"""Measures the operator's memory and CPU usage with one cluster and with fifty.

One cluster runs three members, and the other clusters are hibernated. The Kubernetes cluster must contain no other
RaftKeeperClusters. The results are written to docs/internals/operator-cost.md.
"""

import datetime as dt
import json
import os
import platform
import time
from dataclasses import dataclass

from e2e.framework.api import Api, api_of
from e2e.framework.cache import REPOSITORY, progress
from e2e.framework.ensemble import KIND, Ensemble
from e2e.framework.images import NODE_IMAGE
from e2e.framework.namespaces import fresh_namespace
from e2e.framework.operator_release import NAMESPACE as OPERATOR_NAMESPACE
from e2e.framework.operator_release import RELEASE, Operator
from e2e.framework.provider import Provider
from e2e.framework.shell import run
from harness.polling import wait_until

NAMESPACE = "operator-cost"
PAGE = REPOSITORY / "docs" / "internals" / "operator-cost.md"
CLUSTERS = 50
# The measurement period, which is long enough to include several periodic reconciles.
MEASURED_S = 120
# Delay before each measurement, so that the operator can finish processing earlier changes.
SETTLE_S = 30
HIBERNATED_TIMEOUT_S = 600

# A script that runs inside the operator's pod and prints the operator's resource usage. PID 1 is tini, so the
# script finds the operator process by its command line.
USAGE_SCRIPT = """
import json, os
for pid in filter(str.isdecimal, os.listdir("/proc")):
    words = open(f"/proc/{pid}/cmdline").read().split(chr(0))
    if "raftkeeper_operator" in words and not words[0].endswith("tini"):
        status = dict(l.split(":", 1) for l in open(f"/proc/{pid}/status") if ":" in l)
        stat = open(f"/proc/{pid}/stat").read().rpartition(")")[2].split()
        kib = lambda name: int(status[name].split()[0])
        ticks = os.sysconf("SC_CLK_TCK")
        print(json.dumps({"rss": kib("VmRSS"), "peak": kib("VmHWM"), "threads": int(status["Threads"]),
                          "cpu": (int(stat[11]) + int(stat[12])) / ticks}))
"""


@dataclass(frozen=True, slots=True)
class Cost:
    """The steady-state resource usage of the operator replica that holds the Lease."""

    clusters: int
    rss_mib: float
    peak_mib: float
    threads: int
    cpu_percent: float
    requests_per_minute: float
    """The rate of requests to the Kubernetes API server."""


def measure(provider: Provider) -> None:
    """Measure the operator with one cluster and with fifty, and write the documentation page."""
    with api_of(provider.kubectl, provider.kubeconfig) as api, fresh_namespace(api, NAMESPACE):
        operator = Operator(provider, api)
        others = api.list(KIND)
        assert not others, f"{len(others)} other clusters exist; delete them first"
        operator.restart()
        meter = _Meter(provider, api)
        Ensemble(api, NAMESPACE, "zoo", NODE_IMAGE).apply()
        Ensemble(api, NAMESPACE, "zoo", NODE_IMAGE).wait_settled(3)
        one = meter.read(1)
        for number in range(1, CLUSTERS):
            Ensemble(api, NAMESPACE, f"asleep-{number}", NODE_IMAGE).apply(hibernate=True)
        wait_until(
            lambda: _all_hibernated(api),
            "the other clusters to hibernate",
            timeout_s=HIBERNATED_TIMEOUT_S,
            interval_s=0.25,
            retry_on=(AssertionError,),
        )
        many = meter.read(CLUSTERS)
        PAGE.write_text(_page([one, many]))
        progress(f"{PAGE}: {[one, many]}")


def _all_hibernated(api: Api) -> bool:
    phases = [item.get("status", {}).get("phase") for item in api.list(KIND, NAMESPACE)]
    hibernated = phases.count("Hibernated")
    assert hibernated == CLUSTERS - 1, f"{hibernated} of {CLUSTERS - 1} are hibernated"
    return True


class _Meter:
    """Measures the resource usage of the active operator replica."""

    def __init__(self, provider: Provider, api: Api) -> None:
        self._kubectl = [*provider.kubectl, f"--kubeconfig={provider.kubeconfig}"]
        self._api = api

    def read(self, clusters: int) -> Cost:
        """Wait for `SETTLE_S` seconds, then measure the resource usage for `MEASURED_S` seconds."""
        progress(f"measuring with {clusters} clusters")
        time.sleep(SETTLE_S)
        holder = self._holder()
        before, requests, started = self._usage(holder), self._requests(holder), time.monotonic()
        time.sleep(MEASURED_S)
        after, requests_after = self._usage(holder), self._requests(holder)
        seconds = time.monotonic() - started
        assert self._holder() == holder, "the Lease moved during the measurement"
        return Cost(
            clusters,
            after["rss"] / 1024,
            after["peak"] / 1024,
            int(after["threads"]),
            100 * (after["cpu"] - before["cpu"]) / seconds,
            60 * (requests_after - requests) / seconds,
        )

    def _holder(self) -> str:
        lease = self._api.get("leases", OPERATOR_NAMESPACE, RELEASE)
        return str(lease["spec"]["holderIdentity"])

    def _usage(self, pod: str) -> dict[str, float]:
        args = ["--namespace", OPERATOR_NAMESPACE, "exec", pod, "--", "python", "-c", USAGE_SCRIPT]
        found: dict[str, float] = json.loads(run(*self._kubectl, *args))
        return found

    def _requests(self, pod: str) -> float:
        path = f"/api/v1/namespaces/{OPERATOR_NAMESPACE}/pods/{pod}:8080/proxy/metrics"
        name = "raftkeeper_operator_api_requests_total"
        lines = [line for line in self._api.text(path).splitlines() if line.startswith(name)]
        assert lines, f"the operator's metrics have no {name}"
        return sum(float(line.rpartition(" ")[2]) for line in lines)


def _page(costs: list[Cost]) -> str:
    kernel = platform.release().split("-")[0]
    today = dt.datetime.now(dt.UTC).date().isoformat()
    rows = "\n".join(
        f"| {cost.clusters} | {cost.rss_mib:.0f} MiB | {cost.peak_mib:.0f} MiB | {cost.threads} "
        f"| {cost.cpu_percent:.2f} % | {cost.requests_per_minute:.0f} |"
        for cost in costs
    )
    return f"""# Operator resource usage

Measured on {today} with `python -m e2e operator-cost`, on {os.cpu_count()} CPUs and Linux {kernel}.
The figures are for the replica that holds the Lease, restarted before the first cluster was created. Each row covers
{MEASURED_S} s without changes, after a pause of {SETTLE_S} s. One cluster has three members; the others are hibernated.

| clusters | resident memory | peak | threads | CPU (of one core) | API requests per minute |
|---|---|---|---|---|---|
{rows}

Python and its libraries account for nearly all of the memory. The standby replica uses as much memory but only polls
the Lease. Lease requests (one per second) and open watches are not counted.

Each reconcile reads the cluster's objects with about twelve small requests. It runs immediately after a change, every
two seconds while the operator is waiting, and otherwise every 30 seconds (every minute for a hibernated cluster).
Unrelated pods cost nothing, because watches are filtered by label on the server.

To measure the same process against an in-memory API server, run `python -m tests.flow.measure` in `operator/`.
"""
