"""The security contexts that the restricted Pod Security Standard requires, for every pod of the operator."""

from typing import Final

from raftkeeper_operator.manifests.cluster_context import Object

USER: Final = 10_001
"""The image's user. No process runs as root."""


def pod_security() -> Object:
    """Of a pod."""
    return {
        "runAsNonRoot": True,
        "runAsUser": USER,
        "runAsGroup": USER,
        "fsGroup": USER,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    }


def container_security() -> Object:
    """Of a container."""
    return {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }
