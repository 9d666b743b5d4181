"""Creates temporary namespaces that enforce the restricted Pod Security Standard."""

from collections.abc import Iterator
from contextlib import contextmanager

from e2e.framework.api import Api, ApiError
from e2e.framework.ensemble import KIND, name_of
from harness.polling import wait_until

RESTRICTED = {"pod-security.kubernetes.io/enforce": "restricted"}
GONE_TIMEOUT_S = 300


@contextmanager
def fresh_namespace(api: Api, name: str) -> Iterator[None]:
    """Create a namespace, and delete it on exit.

    Its RaftKeeperClusters are deleted first, so that their finalizers can run.
    """
    _remove(api, name)
    api.create("namespaces", None, {"metadata": {"name": name, "labels": RESTRICTED}})
    yield
    _remove(api, name)


def _remove(api: Api, name: str) -> None:
    if api.find("namespaces", None, name) is None:
        return
    try:
        for cluster in api.list(KIND, name):
            api.delete(KIND, name, name_of(cluster))
    except ApiError as error:
        if error.status != 404:  # a 404 means that the CRDs are not installed yet
            raise
    api.delete("namespaces", None, name)

    def gone() -> bool:
        return api.find("namespaces", None, name) is None

    wait_until(
        gone,
        f"namespace {name} to be deleted",
        timeout_s=GONE_TIMEOUT_S,
        interval_s=0.25,
        retry_on=(AssertionError,),
    )
