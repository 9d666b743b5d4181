"""The bootstrap ConfigMap, which controls whether starting pods may create the ensemble.

Containers read it at startup. Once it forbids bootstrapping, a new container never creates a second
ensemble, regardless of its disk's contents.
"""

from typing import Final

from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

MEMBERS: Final = "members"
BOOTSTRAP: Final = "bootstrap"
JOIN: Final = "join"
HOLD: Final = "hold"
OPENED_MS: Final = "opened-ms"
CLUSTER_ID: Final = "cluster-id"
SOURCE: Final = "source"
"""The key that records which backup the ensemble is restored from. Nodes do not read it."""
RECOVERY: Final = "recovery"
OUTDATED_PODS: Final = "recovery-outdated-pods"
"""The ConfigMap key that lists the UIDs of the pods that predate an isolation or a forced recovery."""
REQUEST: Final = "recovery-request"
"""The key that records which request was carried out, in the same write that carries it out."""
LISTEN: Final = "listen"
"""The key that overrides the listen address for clients and peers while the members are isolated."""
SUSPENDED_RECOVERY: Final = "recovery-suspended"
"""The key that keeps the last recovery while the members are isolated. Nodes do not read it."""

VARIABLES: Final = {
    "RAFTKEEPER__ENSEMBLE__MEMBERS": MEMBERS,
    "RAFTKEEPER__ENSEMBLE__BOOTSTRAP": BOOTSTRAP,
    "RAFTKEEPER__ENSEMBLE__JOIN": JOIN,
    "RAFTKEEPER__ENSEMBLE__HOLD": HOLD,
    "RAFTKEEPER__ENSEMBLE__RECOVERY": RECOVERY,
    "RAFTKEEPER__CLIENT__LISTEN": LISTEN,
    "RAFTKEEPER__PEER__LISTEN": LISTEN,
}
"""Maps each of the node's environment variables to its source key in the bootstrap ConfigMap."""

OPTIONAL: Final = frozenset({HOLD, RECOVERY, LISTEN})
"""Keys that may be absent from the ConfigMap."""


def build_bootstrap_config(
    cluster: ClusterContext,
    members: tuple[tuple[int, str], ...],
    now_ms: int,
    recovery: str = "",
) -> Object:
    """Build a bootstrap ConfigMap that lets the given (member ID, address) pairs create the ensemble.

    Without any pairs, the ConfigMap forbids bootstrapping.
    """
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
    """Build a ConfigMap that forbids bootstrapping, so that nodes with empty disks wait to be added."""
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
    cluster: ClusterContext,
    cluster_id: str,
    recovery: str,
    outdated_pods: tuple[str, ...],
    request: str,
) -> Object:
    """Build a bootstrap ConfigMap that forbids bootstrapping and names the epoch and survivor of a forced recovery."""
    config_map = build_closed_bootstrap_config(cluster, cluster_id, recovery)
    config_map["data"][OUTDATED_PODS] = ",".join(outdated_pods)
    config_map["data"][REQUEST] = request
    return config_map


def build_isolation_config(
    cluster: ClusterContext,
    cluster_id: str,
    last_recovery: str,
    outdated_pods: tuple[str, ...],
    request: str,
) -> Object:
    """Build a bootstrap ConfigMap under which members listen for clients and peers only on loopback.

    Nodes do not get the last recovery. They would set aside any copies that predate it, and the isolation fences
    old disks just as well.
    """
    config_map = build_recovery_config(cluster, cluster_id, "", outdated_pods, request)
    config_map["data"] |= {
        LISTEN: "127.0.0.1",
        SUSPENDED_RECOVERY: last_recovery,
    }
    return config_map


def _config_map(cluster: ClusterContext, data: dict[str, str]) -> Object:
    # The closed variants need this too, because a restarted member may be the one that writes the first entry.
    if cluster.importing:
        data = data | {HOLD: "true"}
    source = cluster.wanted_source if data[BOOTSTRAP] == "true" else cluster.actual_source
    # The source of an import can still be corrected, so only the claims record it.
    if source and cluster.spec.bootstrap.import_ is None:
        data = data | {SOURCE: source}
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": cluster.metadata(cluster.names.bootstrap_config, component="bootstrap"),
        "data": data,
    }
