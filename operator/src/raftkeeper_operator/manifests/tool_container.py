"""Containers that run a `raftkeeper` command other than the server, in a Job or as an init container."""

import copy
from typing import Final

from raftkeeper_operator.api.serving import PodTemplateSpec
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.overlay import apply_overlay, node_container

INHERITED_FIELDS: Final = ("image", "imagePullPolicy", "resources", "securityContext")
"""Fields that a CLI container copies from the members' main container.

Resources are included because the commands' memory grows with the znode tree.
"""
CLAIM_SOURCES: Final = frozenset({"persistentVolumeClaim", "ephemeral"})
"""Volume types that CLI containers do not inherit, because such volumes may attach to only one Kubernetes node."""


def build_tool_container(
    cluster: ClusterContext, node: Object, container: Object
) -> tuple[Object, list[Object]]:
    """Return `container` extended with the settings that it inherits from `node`, the members' main container.

    The container also gets the variables and mounts that spec.podTemplate adds to the main
    container, such as proxy settings or a CA bundle.

    Returns:
        The container, and the volumes from spec.podTemplate that it mounts.
    """
    temporary = {"name": "temporary", "mountPath": "/tmp"}  # noqa: S108  # an emptyDir volume
    own: Object = {
        "name": container["name"],
        **{name: node[name] for name in INHERITED_FIELDS if name in node},
        **container,
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [*container.get("volumeMounts", ()), temporary],
    }
    overlay = cluster.spec.pod_template.spec
    user = node_container({"spec": overlay})
    shareable = {
        volume["name"]: volume
        for volume in overlay.get("volumes", ())
        if not CLAIM_SOURCES & volume.keys()
    }
    mounts = user.get("volumeMounts")
    mounts = [
        mount
        for mount in (mounts if isinstance(mounts, list) else ())
        if isinstance(mount, dict) and mount.get("name") in shareable
    ]
    additions: Object = {name: user[name] for name in ("env", "envFrom") if name in user}
    additions |= {"name": own["name"], "volumeMounts": mounts}
    merged, _ = apply_overlay(
        {"spec": {"containers": [own]}}, PodTemplateSpec(spec={"containers": [additions]})
    )
    mounted = {mount["name"] for mount in mounts}
    volumes = [volume for name, volume in shareable.items() if name in mounted]
    return copy.deepcopy((merged["spec"]["containers"][0], volumes))
