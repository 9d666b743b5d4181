"""Wakes a controller when Kubernetes objects change.

Controllers are level-triggered, so duplicate or late notifications are harmless.
"""

import threading
import time
from collections.abc import Sequence

from e2e.framework.api import Api, ApiError, path_of

# The resync interval. If a watch event is lost, the controller still wakes up after this long.
WATCH_S = 20
RETRY_S = 1.0


class Changes:
    """Watches resource types in all namespaces, and notifies a controller when an object changes."""

    def __init__(self, api: Api, kinds: Sequence[str]) -> None:
        self._api = api
        self._kinds = kinds
        self._changed = threading.Event()

    def start(self) -> None:
        for kind in self._kinds:
            threading.Thread(target=self._watch, args=(kind,), daemon=True).start()

    def clear(self) -> None:
        """Discard the pending notification."""
        self._changed.clear()

    def wait(self) -> None:
        """Wait for a change or for the resync interval."""
        self._changed.wait(WATCH_S)

    def _watch(self, kind: str) -> None:
        while True:
            try:
                version = self._api.call("GET", path_of(kind), query={"limit": "1"})["metadata"]
                self._changed.set()
                for _ in self._api.watch(kind, version["resourceVersion"], seconds=WATCH_S):
                    self._changed.set()
            except ApiError, OSError, ValueError:
                time.sleep(RETRY_S)
