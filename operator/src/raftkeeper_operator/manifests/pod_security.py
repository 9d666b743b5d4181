"""Security contexts that satisfy the restricted Pod Security Standard."""

from typing import Final

from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

USER: Final = 10_001
"""UID and GID of the image's non-root user."""
SECRET_MODE: Final = 0o440


def pod_security(cluster: ClusterContext) -> Object:
    """Return the pod-level security context."""
    ids = {"runAsUser": USER, "runAsGroup": USER, "fsGroup": USER}
    return {
        "runAsNonRoot": True,
        **(ids if cluster.has_fixed_user_ids else {}),
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    }


def container_security() -> Object:
    """Return the container-level security context."""
    return {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }


def make_secrets_readable(spec: Object) -> None:
    """Make a pod's Secret files world-readable if the pod has no fsGroup.

    Without an fsGroup the files belong to root, so the non-root container could not read them.
    """
    if "fsGroup" in (spec.get("securityContext") or {}):
        return
    for volume in spec["volumes"]:
        for source in ("secret", "projected"):
            if source in volume:
                volume[source]["defaultMode"] = 0o444


def secret_source(secret: str, *keys: str) -> Object:
    """Return the volume source for a Secret, limited to `keys` if any are given."""
    source: Object = {"secretName": secret, "defaultMode": SECRET_MODE}
    if keys:
        source["items"] = [{"key": key, "path": key} for key in keys]
    return {"secret": source}
