"""Creates temporary namespaces that enforce the restricted Pod Security Standard."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from e2e.framework.api import Api, ApiError, path_of
from e2e.framework.ensemble import KIND, name_of
from harness.polling import wait_until

RESTRICTED = {"pod-security.kubernetes.io/enforce": "restricted"}
GONE_TIMEOUT_S = 300


@contextmanager
def fresh_namespace(api: Api, name: str) -> Iterator[None]:
    """Create a namespace, and delete it on exit."""
    create_namespace(api, name)
    yield
    remove_namespace(api, name)


def create_namespace(api: Api, name: str) -> None:
    """Create a namespace, after removing an earlier one of the same name."""
    remove_namespace(api, name)
    api.create("namespaces", None, {"metadata": {"name": name, "labels": RESTRICTED}})


def remove_namespace(api: Api, name: str) -> None:
    """Delete a namespace, and wait until it is gone."""
    vacate_namespace(api, name)
    _wait(f"namespace {name} to be deleted", lambda: api.find("namespaces", None, name) is None)


def vacate_namespace(api: Api, name: str) -> None:
    """Delete a namespace, and wait only for its clusters and pods, which could affect another test.

    Kubernetes removes the rest in passes that are several seconds apart.
    """
    namespace = api.find("namespaces", None, name)
    if namespace is None:
        return
    # The clusters are deleted first, so that their finalizers can run.
    for cluster in _clusters(api, name):
        api.delete(KIND, name, cluster)
    if namespace["status"]["phase"] != "Terminating":
        api.delete("namespaces", None, name)
    # Kubernetes would start with the pods only after a delay. A terminating namespace admits no new ones.
    for pod in api.list("pods", name):
        if "nodeName" in pod["spec"]:
            api.delete("pods", name, name_of(pod))

    def is_vacant() -> bool:
        pods = api.call("GET", path_of("pods", name), query={"limit": "1"})["items"]
        return not pods and not _clusters(api, name)

    _wait(f"the clusters and pods in {name} to be deleted", is_vacant)


def _clusters(api: Api, namespace: str) -> list[str]:
    try:
        return [name_of(cluster) for cluster in api.list(KIND, namespace)]
    except ApiError as error:
        if error.status != 404:  # a 404 means that the CRDs are not installed yet
            raise
        return []


def _wait(description: str, condition: Callable[[], bool]) -> None:
    wait_until(condition, description, timeout_s=GONE_TIMEOUT_S, interval_s=0.25)
