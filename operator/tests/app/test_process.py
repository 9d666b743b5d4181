"""The operator as a process, against the fake API server, from its start to its end."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml
from tests.fake_api.objects import Object
from tests.fake_api.server import FakeApi

from harness.polling import WaitTimeoutError, wait_until
from raftkeeper_operator.app.failpoints import EXIT_FAILPOINT
from raftkeeper_operator.app.lease import EXIT_LOST

LEASE = ("leases", "operators", "raftkeeper-operator")
CLUSTER = ("raftkeeperclusters", "ns", "zoo")
DEADLINE_S = 40.0
"""Starting Python with all its modules takes a second, or ten on a busy machine."""
AS_INSTALLED = ("-m", "raftkeeper_operator")
WITHOUT_FALLBACK_TIMERS = (
    "-c",
    """
import runpy
from raftkeeper_operator.app import reconciler, supervisor
reconciler.IDLE_S = supervisor.SHUTDOWN_GRACE_S = 3600
runpy.run_module("raftkeeper_operator", run_name="__main__")
""",
)
"""An operator that waits for one of these timers instead of reacting to an event misses every deadline."""


class Operator:
    """One process."""

    def __init__(
        self, directory: Path, api: FakeApi, *flags: str, program: tuple[str, str]
    ) -> None:
        user = {"name": "test", "user": {}}
        cluster = {"name": "test", "cluster": {"server": api.url}}
        context = {"name": "test", "context": {"cluster": "test", "user": "test"}}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "clusters": [cluster],
            "contexts": [context],
            "users": [user],
        }
        kubeconfig = directory / "kubeconfig"
        kubeconfig.write_text(yaml.safe_dump(config))
        self.log = directory / f"log-{time.monotonic_ns()}"
        with self.log.open("wb") as out:
            self.process = subprocess.Popen(
                [
                    sys.executable,
                    *program,
                    "--lease-namespace=operators",
                    "--listen=127.0.0.1",
                    "--port=0",
                    *flags,
                ],
                env={**os.environ, "KUBECONFIG": str(kubeconfig)},
                stdout=out,
                stderr=out,
            )

    def wait_for(self, condition: Callable[[], bool]) -> None:
        """Waits until the condition holds, while the process runs."""

        def check() -> bool:
            if condition():
                return True
            assert self.process.poll() is None, self.log.read_text()
            return False

        try:
            wait_until(check, timeout_s=DEADLINE_S)
        except WaitTimeoutError as error:
            error.add_note(self.log.read_text())
            raise

    def ends_with(self) -> int:
        return self.process.wait(DEADLINE_S)


@pytest.fixture
def start(tmp_path: Path, api: FakeApi) -> Iterator[Callable[..., Operator]]:
    """Starts operators, and ends those that still run after the test."""
    started: list[Operator] = []

    def begin(*flags: str, program: tuple[str, str] = AS_INSTALLED) -> Operator:
        started.append(Operator(tmp_path, api, *flags, program=program))
        return started[-1]

    yield begin
    for operator in started:
        operator.process.kill()
        operator.process.wait(DEADLINE_S)


def ask_for_cluster(api: FakeApi) -> None:
    meta = {"namespace": "ns", "name": "zoo"}
    kind = {"apiVersion": "raftkeeper.io/v1", "kind": "RaftKeeperCluster"}
    api.put({**kind, "metadata": meta, "spec": {"replicas": 3}})


def there(api: FakeApi, *key: str) -> bool:
    return key in api.objects.by_key


def cluster(api: FakeApi) -> Object:
    return api.objects.get(CLUSTER)


def holder(api: FakeApi) -> str:
    lease = api.objects.by_key.get(LEASE, {"spec": {}})
    return str(lease["spec"].get("holderIdentity") or "")


def test_life_of_a_process(api: FakeApi, start: Callable[..., Operator]) -> None:
    """One process takes the Lease, creates a cluster, changes it, deletes it, and ends in time."""
    operator = start("--identity=one", program=WITHOUT_FALLBACK_TIMERS)
    operator.wait_for(lambda: holder(api) == "one")
    ask_for_cluster(api)
    operator.wait_for(lambda: there(api, "statefulsets", "ns", "zoo"))
    operator.wait_for(
        lambda: cluster(api)["metadata"].get("finalizers") == ["raftkeeper.io/finalizer"]
    )
    operator.wait_for(lambda: "plan" in cluster(api).get("status", {}))

    # The operator gets an event for a change of the spec, and for a change of an owned object.
    api.objects.merge(CLUSTER, {"spec": {"paused": True}}, status=False)
    operator.wait_for(lambda: cluster(api)["status"]["plan"]["reason"] == "Paused")
    api.objects.merge(CLUSTER, {"spec": {"paused": False}}, status=False)
    operator.wait_for(lambda: cluster(api)["status"]["plan"]["reason"] == "Bootstrapping")

    # There is no StatefulSet controller here, so the test writes its status.
    stateful_set = ("statefulsets", "ns", "zoo")
    api.objects.get(stateful_set)["status"] = {"observedGeneration": 1}
    api.objects.touch(stateful_set)
    api.objects.delete(CLUSTER, {})
    operator.wait_for(lambda: not there(api, *CLUSTER))

    operator.process.send_signal(signal.SIGTERM)
    assert operator.ends_with() == 0, operator.log.read_text()
    assert holder(api) == ""
    assert "Traceback" not in operator.log.read_text()


@pytest.mark.slow
def test_it_annotates_nothing_on_the_cluster(api: FakeApi, start: Callable[..., Operator]) -> None:
    """The library kopf stores nothing in the annotations of RaftKeeperClusters."""
    ask_for_cluster(api)
    operator = start()
    operator.wait_for(lambda: there(api, "statefulsets", "ns", "zoo"))
    assert not cluster(api)["metadata"].get("annotations")
    assert set(cluster(api).get("status", {})) & {"kopf"} == set()


@pytest.mark.slow
def test_a_standby_takes_over_and_goes_on(api: FakeApi, start: Callable[..., Operator]) -> None:
    """When the first operator is killed, the other one continues its work."""
    ask_for_cluster(api)
    one = start("--identity=one", "--failpoint=after:CreateBootstrapConfig")
    assert one.ends_with() == EXIT_FAILPOINT
    assert there(api, "configmaps", "ns", "zoo-bootstrap")
    assert not there(api, "statefulsets", "ns", "zoo")
    two = start("--identity=two")
    two.wait_for(lambda: holder(api) == "two")
    two.wait_for(lambda: there(api, "statefulsets", "ns", "zoo"))


@pytest.mark.slow
def test_a_lost_lease_ends_the_process(api: FakeApi, start: Callable[..., Operator]) -> None:
    """The new holder must be the only one that acts."""
    operator = start("--identity=one")
    operator.wait_for(lambda: holder(api) == "one")
    api.objects.merge(LEASE, {"spec": {"holderIdentity": "two"}}, status=False)
    assert operator.ends_with() == EXIT_LOST
    assert holder(api) == "two"


@pytest.mark.slow
def test_a_standby_ends_when_it_is_told(api: FakeApi, start: Callable[..., Operator]) -> None:
    """A process that waits for the Lease ends on a signal, and does not touch the Lease of the other one."""
    meta = {"namespace": "operators", "name": "raftkeeper-operator"}
    spec = {"holderIdentity": "two", "leaseDurationSeconds": 3600}
    api.put({"kind": "Lease", "metadata": meta, "spec": spec})
    operator = start("--identity=one")
    operator.wait_for(lambda: b"lease.waiting" in operator.log.read_bytes())
    operator.process.send_signal(signal.SIGTERM)
    assert operator.ends_with() == 0
    assert holder(api) == "two"


@pytest.mark.slow
def test_wrong_settings_end_the_process(api: FakeApi, start: Callable[..., Operator]) -> None:
    """There is one line in the log, and an exit code that means that a restart does not help."""
    operator = start("--failpoint=sometimes")
    assert operator.ends_with() == 78
    assert "is no failpoint" in operator.log.read_text()
