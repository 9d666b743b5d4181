"""`python -m e2e operator-cost`: memory and CPU of the operator with one cluster and with fifty.

One cluster has three members. The others are hibernated and have no pods, so they cost only the operator and
the API server. The values come from the operator's process in its pod, and the result is docs/internals/operator-cost.md.
No other clusters may exist.
"""

import datetime as dt
import json
import os
import platform
import time
from dataclasses import dataclass

from e2e.api import Api, api_of
from e2e.deadline import wait_for
from e2e.ensemble import KIND, Ensemble
from e2e.home import REPOSITORY, say
from e2e.images import NODE_IMAGE
from e2e.operator_release import NAMESPACE as OPERATOR_NAMESPACE
from e2e.operator_release import RELEASE, Operator
from e2e.provider import Provider
from e2e.shell import run
from e2e.shows.ground import fresh_namespace

NAMESPACE = "operator-cost"
PAGE = REPOSITORY / "docs" / "internals" / "operator-cost.md"
CLUSTERS = 50
# Long enough for several steps that start without an event (every half minute, or every minute).
MEASURED_S = 120
# After this time the operator has finished with the changes before.
CALM_S = 30
HIBERNATED_TIMEOUT_S = 600

# Runs in the operator's pod. The process is found by its command line, because process 1 is an init.
ASK = """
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
    """The cost of the working replica, over a time without changes."""

    clusters: int
    rss_mib: float
    peak_mib: float
    threads: int
    cpu_percent: float
    requests_a_minute: float
    """To the API server."""


def measure(provider: Provider) -> None:
    """Measures both cases, and writes the page."""
    with api_of(provider.kubectl, provider.kubeconfig) as api, fresh_namespace(api, NAMESPACE):
        operator = Operator(provider, api)
        others = api.list(KIND)
        assert not others, f"the operator looks after others: {len(others)} clusters"
        operator.restart()
        meter = _Meter(provider, api)
        Ensemble(api, NAMESPACE, "zoo", NODE_IMAGE).apply()
        Ensemble(api, NAMESPACE, "zoo", NODE_IMAGE).wait_settled(3)
        one = meter.read(1)
        for number in range(1, CLUSTERS):
            Ensemble(api, NAMESPACE, f"asleep-{number}", NODE_IMAGE).apply(hibernate=True)
        wait_for(
            "all others are hibernated", lambda: _all_asleep(api), timeout_s=HIBERNATED_TIMEOUT_S
        )
        many = meter.read(CLUSTERS)
        PAGE.write_text(_page([one, many]))
        say(f"{PAGE}: {[one, many]}")


def _all_asleep(api: Api) -> bool:
    phases = [item.get("status", {}).get("phase") for item in api.list(KIND, NAMESPACE)]
    asleep = phases.count("Hibernated")
    assert asleep == CLUSTERS - 1, f"{asleep} of {CLUSTERS - 1} are hibernated"
    return True


class _Meter:
    """Reads the values of the working replica."""

    def __init__(self, provider: Provider, api: Api) -> None:
        self._kubectl = [*provider.kubectl, f"--kubeconfig={provider.kubeconfig}"]
        self._api = api

    def read(self, clusters: int) -> Cost:
        """Measures for MEASURED_S, after a pause of CALM_S."""
        say(f"measuring with {clusters} clusters")
        _pass(CALM_S)
        holder = self._holder()
        before, asked, started = self._ask(holder), self._requests(holder), time.monotonic()
        _pass(MEASURED_S)
        after, asked_after = self._ask(holder), self._requests(holder)
        seconds = time.monotonic() - started
        assert self._holder() == holder, "the Lease has moved meanwhile"
        return Cost(
            clusters,
            after["rss"] / 1024,
            after["peak"] / 1024,
            int(after["threads"]),
            100 * (after["cpu"] - before["cpu"]) / seconds,
            60 * (asked_after - asked) / seconds,
        )

    def _holder(self) -> str:
        lease = self._api.get("leases", OPERATOR_NAMESPACE, RELEASE)
        return str(lease["spec"]["holderIdentity"])

    def _ask(self, pod: str) -> dict[str, float]:
        words = ["--namespace", OPERATOR_NAMESPACE, "exec", pod, "--", "python", "-c", ASK]
        found: dict[str, float] = json.loads(run(*self._kubectl, *words))
        return found

    def _requests(self, pod: str) -> float:
        path = f"/api/v1/namespaces/{OPERATOR_NAMESPACE}/pods/{pod}:8080/proxy/metrics"
        name = "raftkeeper_operator_api_requests_total"
        lines = [line for line in self._api.text(path).splitlines() if line.startswith(name)]
        assert lines, f"the operator's metrics have no {name}"
        return sum(float(line.rpartition(" ")[2]) for line in lines)


def _pass(seconds: float) -> None:
    """Waits for the given time."""
    until = time.monotonic() + seconds
    wait_for("the time is over", lambda: time.monotonic() >= until, timeout_s=2 * seconds)


def _page(costs: list[Cost]) -> str:
    today = dt.datetime.now(dt.UTC).date().isoformat()
    rows = "\n".join(
        f"| {cost.clusters} | {cost.rss_mib:.0f} MiB | {cost.peak_mib:.0f} MiB | {cost.threads} "
        f"| {cost.cpu_percent:.2f} % | {cost.requests_a_minute:.0f} |"
        for cost in costs
    )
    return f"""# What the operator costs

Measured on {today} by `python -m e2e operator-cost` (from the folder `tests`), on a machine with
{os.cpu_count()} processors, Linux {platform.release().split("-")[0]}.
The values belong to the replica that holds the Lease. It was restarted before the first cluster was created. Each
line is measured over {MEASURED_S} s in which nobody changes anything, after a pause of {CALM_S} s.
One cluster has three members, and all others are hibernated.

| clusters | resident memory | highest value | threads | CPU of one processor | requests to the API server per minute |
|---|---|---|---|---|---|
{rows}

Nearly all of the memory is used by Python and its libraries. The second replica needs the same memory, and only
checks the Lease. Requests for the Lease (one per second) and open watches are not counted.

A step of a cluster reads everything again, with about twelve small requests. It starts at once when something
changes, every two seconds while the operator waits for something, and otherwise every half minute (every minute for a
hibernated cluster). Pods that do not belong to RaftKeeper cost nothing, because the server selects the events by label.

`python -m tests.flow.measure`, in the folder `operator`, measures the same process without Kubernetes, against an API
server in memory.
"""
