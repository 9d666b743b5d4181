"""Building blocks for the pods of test applications."""

from collections.abc import Sequence

from e2e.framework.api import Object
from e2e.framework.provider import Provider
from e2e.framework.shell import run

# Hadoop and Kerberos fail if the user ID has no user name, so run as Debian's `nobody` account.
USER = 65534


def restricted_pod(name: str, containers: list[Object], volumes: Sequence[Object] = ()) -> Object:
    """Return a pod that meets the restricted Pod Security Standard, with an emptyDir named `data`."""
    return {
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": False,
            "securityContext": {
                "runAsNonRoot": True,
                "runAsUser": USER,
                "fsGroup": USER,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "containers": containers,
            "volumes": [{"name": "data", "emptyDir": {}}, *volumes],
        },
    }


def restricted_container(name: str, image: str, args: list[str], memory: str) -> Object:
    """Return a container for `restricted_pod` that mounts /data and runs a preloaded image."""
    return {
        "name": name,
        "image": image,
        "imagePullPolicy": "Never",
        "args": args,
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": memory}},
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }


def execute(
    provider: Provider, namespace: str, pod: str, *args: str, container: str, timeout_s: float = 60
) -> str:
    """Run a command in a container and return its output. Raise CommandFailed if it fails."""
    kubectl = [*provider.kubectl, f"--kubeconfig={provider.kubeconfig}", "-n", namespace]
    return run(*kubectl, "exec", pod, "-c", container, "--", *args, timeout_s=timeout_s)
