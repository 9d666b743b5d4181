"""Records the creation, scale-up and upgrade of a cluster under continuous writes.

The demo drives the cluster with kubectl and samples its state twice a second. The recording is saved to
build/e2e/life.json.
"""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import asdict, dataclass, field

from e2e.framework.api import ApiError, Object, api_of
from e2e.framework.cache import REPOSITORY, progress
from e2e.framework.ensemble import (
    DEFAULTS,
    KIND,
    SHARED_NODES,
    Ensemble,
    image_of,
    is_ready,
    name_of,
)
from e2e.framework.images import NEXT_NODE_IMAGE, NODE_IMAGE
from e2e.framework.namespaces import fresh_namespace
from e2e.framework.provider import Provider
from e2e.framework.shell import run
from e2e.load import Load

NAMESPACE = "life"
RECORDING = REPOSITORY / "build" / "e2e" / "life.json"
SAMPLE_INTERVAL_S = 0.5
# Total writes per second. The rate is high enough for any stall to be visible in the chart of the recording.
RATE = 200
# Pause between kubectl commands, so that the recording also shows the steady state.
PAUSE_S = 6
SETTLED_TIMEOUT_S = 300


@dataclass(frozen=True, slots=True)
class Command:
    """A kubectl command and the time at which it ran."""

    at: float
    text: str


@dataclass(frozen=True, slots=True)
class Sample:
    """The state of the cluster that a user can see at one point in time."""

    at: float
    acknowledged: int
    """Total writes acknowledged so far."""
    pods: dict[str, str]
    """Every pod and its state: starting, joining, learner, follower or leader."""
    images: dict[str, str]
    """Tag of each pod's image."""


@dataclass(slots=True)
class Recording:
    """The kubectl commands and state samples recorded during one run of the lifecycle demo."""

    commands: list[Command] = field(default_factory=list)
    samples: list[Sample] = field(default_factory=list)
    settled: list[float] = field(default_factory=list)
    """The time at which the cluster converged after each command."""
    summary: dict[str, int] = field(default_factory=dict)

    def save(self) -> None:
        RECORDING.parent.mkdir(parents=True, exist_ok=True)
        RECORDING.write_text(json.dumps(asdict(self), indent=1))


def read() -> Recording:
    """Load the recording of the last run."""
    kept = json.loads(RECORDING.read_text())
    return Recording(
        [Command(**item) for item in kept["commands"]],
        [Sample(**item) for item in kept["samples"]],
        [float(at) for at in kept["settled"]],
        kept["summary"],
    )


def record(provider: Provider) -> Recording:
    """Run the scenario in a temporary namespace and save the recording."""
    with api_of(provider.kubectl, provider.kubeconfig) as api, fresh_namespace(api, NAMESPACE):
        ensemble = Ensemble(api, NAMESPACE, "zoo", NODE_IMAGE)
        load = Load(api, NAMESPACE)
        recorder = _Recorder(provider, ensemble, load)
        with recorder.watching():
            _live(recorder, ensemble, load)
        report = load.finish(ensemble.addresses())
        names = ("acknowledged", "gap_max_ms", "unknown", "reconnects", "expired", "missing_count")
        recorder.recording.summary = {name: int(report.counts[name]) for name in names}
        progress(str(report))
    recorder.recording.save()
    return recorder.recording


def _live(recorder: "_Recorder", ensemble: Ensemble, load: Load) -> None:
    repository, _, tag = NODE_IMAGE.rpartition(":")
    manifest = {
        "apiVersion": "raftkeeper.io/v1",
        "kind": "RaftKeeperCluster",
        "metadata": {"name": ensemble.name},
        "spec": {
            **DEFAULTS,
            "placement": SHARED_NODES,
            "image": {"repository": repository, "tag": tag},
        },
    }
    recorder.do("apply -f zoo.yaml", "apply", "-f", "-", stdin=json.dumps(manifest))
    load.start(ensemble.host, NODE_IMAGE, rate=RATE)
    recorder.settle(3)
    recorder.do("scale rk/zoo --replicas=5", "scale", "rk/zoo", "--replicas=5")
    recorder.settle(5)
    image = {"spec": {"image": {"tag": NEXT_NODE_IMAGE.rpartition(":")[2]}}}
    patch = ["patch", "rk/zoo", "--type=merge", "--patch", json.dumps(image)]
    recorder.do("patch rk/zoo … image: next", *patch)
    recorder.settle(5)


class _Recorder:
    """Runs the commands and samples the cluster's state."""

    def __init__(self, provider: Provider, ensemble: Ensemble, load: Load) -> None:
        self.recording = Recording()
        self._kubectl = [*provider.kubectl, f"--kubeconfig={provider.kubeconfig}"]
        self._ensemble = ensemble
        self._load = load
        self._started = time.monotonic()
        self._stop = threading.Event()

    def do(self, text: str, *args: str, stdin: str | None = None) -> None:
        """Run a kubectl command. `text` is its label in the chart."""
        if not self.recording.commands:
            self._started = time.monotonic()
        self.recording.commands.append(Command(self._now(), f"kubectl {text}"))
        progress(f"kubectl {text}")
        run(*self._kubectl, "--namespace", NAMESPACE, *args, stdin=stdin)

    def settle(self, replicas: int) -> None:
        """Wait until the cluster has converged, then pause so that the chart shows the steady state."""
        self._ensemble.wait_settled(replicas, timeout_s=SETTLED_TIMEOUT_S)
        self.recording.settled.append(self._now())
        time.sleep(PAUSE_S)

    @contextmanager
    def watching(self) -> Iterator[None]:
        thread = threading.Thread(target=self._watch, daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._stop.set()
            thread.join()

    def _now(self) -> float:
        return round(time.monotonic() - self._started, 2)

    def _watch(self) -> None:
        with closing(self._ensemble.api):
            while not self._stop.wait(SAMPLE_INTERVAL_S):
                if self.recording.commands:
                    self._sample()

    def _sample(self) -> None:
        try:
            acknowledged = self._load.report().acknowledged
        except AssertionError:
            acknowledged = 0  # the load pod has not started yet
        at = self._now()
        try:
            cluster = self._ensemble.api.find(KIND, NAMESPACE, self._ensemble.name) or {}
            pods = self._ensemble.pods()
        except (ApiError, OSError):
            return  # skip this sample
        roles = {item["pod"]: item["role"] for item in cluster.get("status", {}).get("members", [])}
        states = {name_of(pod): _state(pod, roles) for pod in pods}
        images = {name_of(pod): image_of(pod).rpartition(":")[2] for pod in pods}
        self.recording.samples.append(Sample(at, acknowledged, states, images))


def _state(pod: Object, roles: dict[str, str]) -> str:
    """Return the pod's state as it is labeled in the chart."""
    role = roles.get(name_of(pod), "joining")
    if role != "learner" and not is_ready(pod):
        return "starting"
    return role
