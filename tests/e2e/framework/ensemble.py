"""Manages a RaftKeeperCluster as a user would, observing only its status and its pods."""

import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any, Self

from e2e.framework.api import Api, ApiError, Object
from harness.polling import wait_until

CLIENT_PORT = 2181
CLUSTER_LABEL = "raftkeeper.io/cluster"
KIND = "raftkeeperclusters"
# Use a long timeout, because starting three members can take a minute on two busy CPUs.
READY_TIMEOUT_S = 180
# Timeout for adding or restarting one member, including the time that the operator waits between steps.
STEP_TIMEOUT_S = 180
IMPORT_TIMEOUT_S = 420
WATCH_INTERVAL_S = 0.3
# The default cluster spec. It uses small resource requests and short delays to keep the tests fast.
DEFAULTS: Object = {
    "replicas": 3,
    "storage": {"data": {"size": "1Gi"}},
    "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}},
    "upgrade": {"minHealthySeconds": 2, "progressDeadline": "60s"},
}
# The volumes are local, so a hibernation, and the drain of a sole voter, need this `disruption`.
FIXED_NODES: Object = {"nodesAreNeverDeleted": True}
# Placement for tests that run more members than there are Kubernetes nodes. All other tests use the
# default placement.
SHARED_NODES: Object = {"nodeAntiAffinity": "Preferred"}


@dataclass(frozen=True, slots=True)
class Member:
    """An entry of status.members."""

    id: int
    pod: str
    role: str
    state: str
    zone: str


class Ensemble:
    """A handle for creating, changing and inspecting one RaftKeeperCluster."""

    def __init__(self, api: Api, namespace: str, name: str, image: str) -> None:
        self.api = api
        self.namespace = namespace
        self.name = name
        self.image = image

    def apply(self, **spec: Any) -> None:
        """Create the cluster, taking omitted spec fields from `DEFAULTS`."""
        repository, _, tag = self.image.rpartition(":")
        image = {"repository": repository, "tag": tag}
        body = {
            "apiVersion": "raftkeeper.io/v1beta1",
            "kind": "RaftKeeperCluster",
            "metadata": {"name": self.name},
            "spec": {**DEFAULTS, "image": image, **spec},
        }
        self.api.create(KIND, self.namespace, body)

    def change(self, **spec: Any) -> None:
        """Apply a merge patch to the spec."""
        self.api.patch(KIND, self.namespace, self.name, {"spec": spec})

    def annotate(self, **annotations: str | None) -> None:
        """Set raftkeeper.io/NAME annotations. A value of None removes the annotation."""
        named = {f"raftkeeper.io/{key.replace('_', '-')}": v for key, v in annotations.items()}
        body = {"metadata": {"annotations": named}}
        self.api.patch(KIND, self.namespace, self.name, body)

    def restart(self) -> None:
        """Request a rolling restart, and wait until every pod has been replaced and is healthy."""
        before, voters = pod_uids(self), len(self.voters())
        self.annotate(restart=str(time.time_ns()))
        self.wait(
            "every pod to be replaced",
            lambda: not set(pod_uids(self).values()) & set(before.values()),
            len(before) * STEP_TIMEOUT_S,
        )
        self.wait_settled(voters, observers=len(before) - voters)

    def scale(self, replicas: int) -> None:
        """Scale through the scale subresource, as kubectl and autoscalers do."""
        body = {"spec": {"replicas": replicas}}
        self.api.patch(KIND, self.namespace, self.name, body, part="scale")

    def delete(self) -> None:
        """Delete the cluster and wait for its finalizer to complete."""
        self.api.delete(KIND, self.namespace, self.name)
        self.wait(
            "the cluster to be deleted",
            lambda: self.api.find(KIND, self.namespace, self.name) is None,
        )

    def status(self) -> Object:
        found: Object = self.api.get(KIND, self.namespace, self.name).get("status", {})
        return found

    def members(self) -> list[Member]:
        return [
            Member(item["id"], item["pod"], item["role"], item["state"], item.get("zone", ""))
            for item in self.status().get("members", [])
        ]

    def voters(self) -> list[Member]:
        return [member for member in self.members() if member.role in {"leader", "follower"}]

    def leader(self) -> str:
        """Return the leader's pod name. Raise AssertionError if there is no leader."""
        pod = (self.status().get("leader") or {}).get("pod")
        assert pod, "there is no leader"
        return str(pod)

    def condition(self, kind: str) -> Object:
        """Return a status condition. Raise AssertionError if it is not set yet."""
        for item in self.status().get("conditions", []):
            if item["type"] == kind:
                found: Object = item
                return found
        raise AssertionError(f"there is no condition {kind} yet")

    def pods(self) -> list[Object]:
        """Return the member pods that are not terminating, sorted by name."""
        pods = self.api.list("pods", self.namespace, f"{CLUSTER_LABEL}={self.name}")
        mine = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
        members = [pod for pod in mine if owner_kind(pod) == "StatefulSet"]
        return sorted(members, key=name_of)

    def claims(self) -> dict[str, str]:
        """Return the UIDs of the members' volume claims by name."""
        claims = self.api.list(
            "persistentvolumeclaims", self.namespace, f"{CLUSTER_LABEL}={self.name}"
        )
        return {name_of(claim): claim["metadata"]["uid"] for claim in claims}

    def allowed_disruptions(self) -> int:
        budget = self.api.find("poddisruptionbudgets", self.namespace, self.name) or {}
        return int(budget.get("status", {}).get("disruptionsAllowed", 0))

    def addresses(self, port: int = CLIENT_PORT) -> list[str]:
        """Return the client address of each pod."""
        return [f"{pod['status']['podIP']}:{port}" for pod in self.pods()]

    @property
    def host(self) -> str:
        """The host name of the Service that clients connect to."""
        return f"{self.name}.{self.namespace}.svc"

    def published_hosts(self) -> str:
        """Return the comma-separated hosts of the connection string in the discovery ConfigMap."""
        data = self.api.get("configmaps", self.namespace, f"{self.name}-discovery")["data"]
        return str(data["connectString"].replace(f":{data['port']}", ""))

    def published_ips(self) -> str:
        """Return `published_hosts` as cluster IPs, for clients that must keep their sessions when a zone stops.

        The test cluster has no node-local DNS cache, so a third of their queries would go to the silent node.
        """
        names = (host.partition(".")[0] for host in self.published_hosts().split(","))
        services = (self.api.get("services", self.namespace, name) for name in names)
        return ",".join(service["spec"]["clusterIP"] for service in services)

    def routed_pods(self) -> set[str]:
        """Return the pods to which the client Service routes."""
        subsets = self.api.get("endpoints", self.namespace, self.name).get("subsets", [])
        return {one["targetRef"]["name"] for item in subsets for one in item.get("addresses", [])}

    def wait[Found](
        self, what: str, check: Callable[[], Found | None], timeout_s: float = STEP_TIMEOUT_S
    ) -> Found:
        """Wait for a condition. The timeout error includes the cluster's status."""
        try:
            return wait_until(
                check,
                f"{self.name}: {what}",
                timeout_s=timeout_s,
                interval_s=0.5,
                retry_on=(AssertionError,),
            )
        except AssertionError as error:
            found = self.api.find(KIND, self.namespace, self.name) or {}
            status = found.get("status", {})
            summary = {key: status.get(key) for key in ("phase", "ready", "plan", "members")}
            raise AssertionError(f"{error}\nstatus: {summary}") from error

    def wait_for_message(self, kind: str, text: str) -> None:
        """Wait until the message of a condition contains `text`."""

        def is_quoted() -> bool:
            message = self.condition(kind)["message"]
            assert text in message, message
            return True

        self.wait(f"{kind} to report {text!r}", is_quoted)

    def wait_for_rollback_target(self) -> None:
        """Wait until the operator has recorded a revision as good."""

        def is_recorded() -> bool:
            secret = self.api.find("secrets", self.namespace, f"{self.name}-revisions") or {}
            return bool(secret.get("data", {}).get("good"))

        self.wait("a rollback target", is_recorded)

    def wait_settled(
        self, replicas: int, timeout_s: float = READY_TIMEOUT_S, *, observers: int = 0
    ) -> None:
        """Wait until the voters and observers are healthy and up to date, and the operator is idle."""
        self.wait(
            f"{replicas} healthy voters", lambda: self.check_settled(replicas, observers), timeout_s
        )

    def wait_for_import(self, phase: str) -> Object:
        """Wait until status.import is in this phase, and return it."""

        def reached() -> Object:
            found: Object = self.status().get("import", {})
            assert found.get("phase") == phase, found
            return found

        return self.wait(f"the import to be {phase}", reached, IMPORT_TIMEOUT_S)

    def check_settled(self, replicas: int, observers: int = 0) -> bool:
        """Return True if the cluster has converged, or raise an AssertionError that explains why not."""
        cluster = self.api.get(KIND, self.namespace, self.name)
        status = cluster.get("status", {})
        seen, current = status.get("observedGeneration", 0), cluster["metadata"]["generation"]
        assert seen == current, f"observed generation is {seen}, expected {current}"
        members = [member for member in self.members() if "." not in member.pod]  # of this site
        voters = [member for member in self.voters() if member in members]
        healthy = [m for m in members if m.state == "Healthy"]
        assert len(healthy) == len(members) == replicas + observers, f"members: {members}"
        assert len(voters) == replicas, f"members: {members}"
        pods = self.pods()
        ready = [name_of(pod) for pod in pods if is_ready(pod)]
        assert len(ready) == len(pods) == len(members), f"Ready: {ready} of {len(pods)} pods"
        self.leader()
        plan = status.get("plan") or {}
        assert not plan.get("action"), f"pending action: {plan}"
        for kind in ("Ready", "SizeAligned", "Upgraded"):
            condition = self.condition(kind)
            assert condition["status"] == "True", f"{kind}: {condition.get('reason')}"
        return True


class AvailabilityWatch:
    """Records the largest set of member pods that were unavailable at the same time.

    A new pod does not count as unavailable until it has been ready once, so a scale-up is not mistaken for an
    outage.
    """

    def __init__(self, *sites: Ensemble) -> None:
        self._sites = sites
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._watch, daemon=True)
        self._been_ready: set[str] = set()
        self.most_unavailable: list[str] = []
        self.samples = 0

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        assert self.samples > 0, "the watch took no samples"

    def _watch(self) -> None:
        with ExitStack() as stack:
            for site in self._sites:
                stack.callback(site.api.close)
            while not self._stop.wait(WATCH_INTERVAL_S):
                self._sample()

    def _sample(self) -> None:
        try:
            pods = [(at, pod) for at, site in enumerate(self._sites) for pod in site.pods()]
        except ApiError, OSError:
            return  # the API server may be restarting, so skip this sample
        self.samples += 1
        ready = {f"{name_of(pod)} at site {at}" for at, pod in pods if is_ready(pod)}
        self._been_ready |= ready
        unavailable = sorted(self._been_ready - ready)
        if len(unavailable) > len(self.most_unavailable):
            self.most_unavailable = unavailable


def pod_uids(ensemble: Ensemble) -> dict[str, str]:
    """Return the UIDs of the member pods by name."""
    return {name_of(pod): pod["metadata"]["uid"] for pod in ensemble.pods()}


def name_of(item: Object) -> str:
    return str(item["metadata"]["name"])


def owner_kind(item: Object) -> str:
    """Return the kind of the object's owner, or '' if it has none."""
    owners = item["metadata"].get("ownerReferences") or [{"kind": ""}]
    return str(owners[0]["kind"])


def is_ready(pod: Object) -> bool:
    conditions = pod.get("status", {}).get("conditions", [])
    return any(item["type"] == "Ready" and item["status"] == "True" for item in conditions)


def image_of(pod: Object) -> str:
    return str(pod["spec"]["containers"][0]["image"])
