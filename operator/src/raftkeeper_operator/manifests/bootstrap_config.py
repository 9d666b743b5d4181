"""The bootstrap ConfigMap: whether pods that start now may create the ensemble, and with which members.

Containers read it when they start. So a container that starts after the bootstrap was closed never creates a
second ensemble, whatever is on its disk.
"""

from typing import Final

from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

MEMBERS: Final = "members"
BOOTSTRAP: Final = "bootstrap"
JOIN: Final = "join"
OPENED_MS: Final = "opened-ms"
CLUSTER_ID: Final = "cluster-id"
RECOVERY: Final = "recovery"
OUTDATED_PODS: Final = "recovery-outdated-pods"
"""UIDs of the pods that were started before the recovery."""

VARIABLES: Final = {
    "RAFTKEEPER__ENSEMBLE__MEMBERS": MEMBERS,
    "RAFTKEEPER__ENSEMBLE__BOOTSTRAP": BOOTSTRAP,
    "RAFTKEEPER__ENSEMBLE__JOIN": JOIN,
    "RAFTKEEPER__ENSEMBLE__RECOVERY": RECOVERY,
}
"""The node's variables, and the key that each of them is read from."""

OPTIONAL: Final = frozenset({RECOVERY})
"""Keys that ConfigMaps of older operators may lack."""


def build_bootstrap_config(
    cluster: ClusterContext,
    members: tuple[tuple[int, str], ...],
    now_ms: int,
    recovery: str = "",
) -> Object:
    """Open for these members (id and peer address); closed if there are none."""
    data = {
        MEMBERS: ",".join(f"{number}={address}" for number, address in members),
        BOOTSTRAP: "true" if members else "false",
        JOIN: "false" if members else "true",
        RECOVERY: recovery,
    }
    if members:
        data[OPENED_MS] = str(now_ms)
    return _config_map(cluster, data)


def build_closed_bootstrap_config(
    cluster: ClusterContext, cluster_id: str, recovery: str = ""
) -> Object:
    """Closed for ever: the ensemble with this id exists, and empty disks wait to be added to it."""
    return _config_map(
        cluster,
        {
            MEMBERS: "",
            BOOTSTRAP: "false",
            JOIN: "true",
            CLUSTER_ID: cluster_id,
            RECOVERY: recovery,
        },
    )


def build_recovery_config(
    cluster: ClusterContext, cluster_id: str, recovery: str, outdated_pods: tuple[str, ...]
) -> Object:
    """Closed, and with a forced recovery, which every container obeys that starts from now on."""
    made = build_closed_bootstrap_config(cluster, cluster_id, recovery)
    made["data"][OUTDATED_PODS] = ",".join(outdated_pods)
    return made


def _config_map(cluster: ClusterContext, data: dict[str, str]) -> Object:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": cluster.metadata(cluster.names.bootstrap_config, component="bootstrap"),
        "data": data,
    }
