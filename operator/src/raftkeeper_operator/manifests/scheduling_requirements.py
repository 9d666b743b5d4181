"""The scheduling requirements of a pod template.

Templates with equal requirements fit on the same Kubernetes nodes. If a rollout leaves the requirements unchanged,
an unschedulable pod cannot be blamed on the new template.
"""

from typing import Any, Final

from raftkeeper_operator.manifests.cluster_context import Object
from raftkeeper_operator.manifests.node_config import digest

POD_FIELDS: Final = (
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
"""Pod spec fields that affect scheduling, admission or sandbox setup."""
CONFIG_VOLUME: Final = "config"
"""Name of the node configuration volume, which is left out of the digest of the scheduling requirements.

The name of its ConfigMap changes often, but never affects scheduling.
"""


def requirements_of(template: Object) -> str:
    """Return a digest of the template's scheduling requirements."""
    spec = template.get("spec") or {}
    found: Object = {name: spec[name] for name in POD_FIELDS if spec.get(name)}
    found["volumes"] = [
        volume for volume in spec.get("volumes") or [] if volume.get("name") != CONFIG_VOLUME
    ]
    for kind in ("containers", "initContainers"):
        found[kind] = [_container_requirements(container) for container in spec.get(kind) or []]
    return digest(found)


def _container_requirements(container: Object) -> list[Any]:
    ports = [port for port in container.get("ports") or [] if port.get("hostPort")]
    return [
        container.get("resources") or {},
        ports,
        container.get("restartPolicy"),
        container.get("volumeDevices") or [],
    ]
