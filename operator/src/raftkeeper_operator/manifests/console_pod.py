"""The temporary pod in which `kubectl raftkeeper console` runs the web console.

The console never runs in a member's pod, where it would count toward that member's memory limit.
"""

from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.job_pod import admin_mounts, admin_volumes, build_job_pod
from raftkeeper_operator.manifests.node_config import CLIENT_TLS_DIR
from raftkeeper_operator.manifests.pod_security import secret_source

CONSOLE_COMPONENT: Final = "console"
CONTAINER: Final = "console"
IDENTITY_DIR: Final = "/etc/raftkeeper/console-identity"
LIFETIME_S: Final = 12 * 3_600
"""The time after which the console pod stops, even if the kubectl plugin could not delete it."""


def console_selector(cluster: str) -> dict[str, str]:
    """Return the label selector for a cluster's console pods."""
    return {labels.CLUSTER: cluster, labels.COMPONENT: CONSOLE_COMPONENT}


def build_console_pod(
    cluster: ClusterContext,
    member: Object,
    name: str,
    *,
    memory: str,
    uses_client_tls: bool,
    client_secret: str | None,
) -> Object:
    """Build a pod that idles until the plugin starts the console in it.

    The plugin uses `kubectl exec`, which keeps sign-in links out of the pod's log.

    Args:
        cluster: The cluster to connect to.
        member: A member pod, which supplies the image and the pod settings.
        name: The pod's name.
        memory: The console's memory limit, as a Kubernetes quantity.
        uses_client_tls: Mount the CA of the client port.
        client_secret: A kubernetes.io/tls Secret with the certificate to present to the client port.
    """
    mounts, volumes = admin_mounts(), admin_volumes(cluster)
    if uses_client_tls:
        authority = secret_source(cluster.client_tls_secret, "ca.crt")
        authority["secret"]["optional"] = True  # ca.crt may be absent with a public CA
        volumes.append({"name": "client-authority", **authority})
        mounts.append({"name": "client-authority", "mountPath": CLIENT_TLS_DIR, "readOnly": True})
    if client_secret:
        volumes.append({"name": "identity", **secret_source(client_secret, "tls.crt", "tls.key")})
        mounts.append({"name": "identity", "mountPath": IDENTITY_DIR, "readOnly": True})
    container = {
        "name": CONTAINER,
        "command": ["tini", "--", "sleep", str(LIFETIME_S)],
        "volumeMounts": mounts,
    }
    pod = build_job_pod(
        cluster,
        member,
        container,
        pod_labels={**cluster.owned(), **console_selector(cluster.name)},
        volumes=volumes,
    )
    # Override the resources inherited from the member or Job pod template, which are sized to hold
    # the whole data tree.
    console = next(item for item in pod["spec"]["containers"] if item["name"] == CONTAINER)
    console["resources"] = {
        "requests": {"cpu": "50m", "memory": memory},
        "limits": {"cpu": "1", "memory": memory},
    }
    pod["spec"]["activeDeadlineSeconds"] = LIFETIME_S
    owner = {
        "apiVersion": labels.API_VERSION,
        "kind": "RaftKeeperCluster",
        "name": cluster.name,
        "uid": cluster.uid,
    }
    pod["metadata"] |= {"name": name, "namespace": cluster.namespace, "ownerReferences": [owner]}
    return {"apiVersion": "v1", "kind": "Pod", **pod}
