"""Security contexts that satisfy the restricted Pod Security Standard."""

from typing import Final

from raftkeeper_operator.manifests.cluster_context import Object

USER: Final = 10_001
"""UID and GID of the image's non-root user."""


def pod_security() -> Object:
    """Return the pod-level security context."""
    return {
        "runAsNonRoot": True,
        "runAsUser": USER,
        "runAsGroup": USER,
        "fsGroup": USER,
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
