"""What a pod template requires before its containers can run: a node, volumes, network.

Two templates with the same requirements fit on the same nodes. So if no node accepts a pod of the newer one,
the nodes have changed, and not the template.
"""

from typing import Any, Final

from raftkeeper_operator.manifests.cluster_context import Object
from raftkeeper_operator.manifests.node_config import digest

OF_THE_POD: Final = (
    "affinity",
    "hostIPC",
    "hostNetwork",
    "hostPID",
    "hostUsers",
    "nodeName",
    "nodeSelector",
    "os",
    "overhead",
    "preemptionPolicy",
    "priorityClassName",
    "resourceClaims",
    "resources",
    "runtimeClassName",
    "schedulerName",
    "schedulingGates",
    "serviceAccountName",
    "tolerations",
    "topologySpreadConstraints",
)
"""Fields that matter to the scheduler, to admission, and when the node prepares the pod."""
OWN_VOLUME: Final = "config"
"""Each configuration has another ConfigMap in this volume. The operator creates it before any pod needs it."""


def requirements_of(template: Object) -> str:
    """A digest, which is equal for templates with the same requirements."""
    spec = template.get("spec") or {}
    found: Object = {name: spec[name] for name in OF_THE_POD if spec.get(name)}
    found["volumes"] = [
        volume for volume in spec.get("volumes") or [] if volume.get("name") != OWN_VOLUME
    ]
    for kind in ("containers", "initContainers"):
        found[kind] = [_of_container(container) for container in spec.get(kind) or []]
    return digest(found)


def _of_container(container: Object) -> list[Any]:
    ports = [port for port in container.get("ports") or [] if port.get("hostPort")]
    return [
        container.get("resources") or {},
        ports,
        container.get("restartPolicy"),
        container.get("volumeDevices") or [],
    ]
