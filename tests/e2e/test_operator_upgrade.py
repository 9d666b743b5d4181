"""Test of the order in which clusters restart after the operator is upgraded."""

from itertools import pairwise

from e2e.framework.api import Api, Object
from e2e.framework.ensemble import Ensemble, pod_uids
from e2e.framework.images import NODE_IMAGE
from e2e.framework.operator_release import Operator

QUEUE_TIMEOUT_S = 600
# With `userIds: Platform`, the operator expects the Kubernetes platform to set each pod's fsGroup. The test cluster
# does not do that, so set fsGroup here to keep the volumes writable.
OWN_VOLUMES = {"spec": {"securityContext": {"fsGroup": 10_001}}}


def test_operator_upgrade_restarts_one_cluster_at_a_time(
    operator: Operator, api: Api, namespace: str
) -> None:
    """Simulate an operator upgrade by changing `userIds`, which alters every cluster's pod template."""
    clusters = [Ensemble(api, namespace, name, NODE_IMAGE) for name in ("a", "b", "c")]
    for cluster in clusters:
        cluster.apply(replicas=1, podTemplate=OWN_VOLUMES)
    revisions = [settled_operator_revision(cluster) for cluster in clusters]
    old_pods = [pod_uids(cluster) for cluster in clusters]

    operator.install_operator_chart(userIds="Platform")
    try:
        for cluster, revision, pods in zip(clusters, revisions, old_pods, strict=True):
            settled_operator_revision(cluster, other_than=revision)
            assert pod_uids(cluster) != pods
        restarts = sorted(startup_interval(cluster.pods()[0]) for cluster in clusters)
        for (_, ready), (next_created, _) in pairwise(restarts):
            assert ready <= next_created, f"the restarts overlap: {restarts}"
    finally:
        operator.install_operator_chart()


def settled_operator_revision(cluster: Ensemble, other_than: str = "") -> str:
    """Wait until the cluster is healthy on a new operator revision, and return that revision."""

    def rolled_out() -> str:
        revision = str(cluster.status().get("operatorRevision", ""))
        assert revision not in {"", other_than}, f"the operator revision is {revision!r}"
        cluster.check_settled(1)
        return revision

    return cluster.wait("a new operator revision", rolled_out, QUEUE_TIMEOUT_S)


def startup_interval(pod: Object) -> tuple[str, str]:
    """Return the timestamps at which the pod was created and became ready."""
    (ready,) = (item for item in pod["status"]["conditions"] if item["type"] == "Ready")
    return pod["metadata"]["creationTimestamp"], ready["lastTransitionTime"]
