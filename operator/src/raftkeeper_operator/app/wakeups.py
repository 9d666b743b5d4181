"""Watches that trigger a reconcile when one of a cluster's objects changes.

The watches use a label selector, so the operator receives no events for unrelated objects. Each reconcile reads all
objects again, so a stalled watch can delay a reconcile but cannot make it incorrect. Watches are restarted
periodically and after any error.
"""

import asyncio
import threading
from collections.abc import Sequence

import structlog

from raftkeeper_operator.api import labels
from raftkeeper_operator.app.health import Key
from raftkeeper_operator.clients.errors import KubeError
from raftkeeper_operator.clients.kube_access import Call, KubeAccess
from raftkeeper_operator.clients.resources import JOBS, Resource
from raftkeeper_operator.observe.objects import CORE
from raftkeeper_operator.report.metrics import Metrics

log = structlog.get_logger(__name__)

WATCHED = (*CORE, JOBS)
"""Kubernetes kinds to watch, so that the operator can immediately recreate a deleted object such as a Service."""
STREAM_S = 240
"""Server-side timeout of each watch."""
READ_TIMEOUT_S = 300.0
"""Client-side read timeout, after which the connection is presumed dead."""
PAUSE_S = 2.0
PAUSE_MAX_S = 60.0
"""Upper bound of the exponential backoff after a watch error."""


class Wakeups:
    """Holds one asyncio event per cluster. Setting the event triggers the cluster's next reconcile.

    Only `from_thread` is thread-safe.
    """

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics
        self._loop = asyncio.get_running_loop()
        self._events: dict[Key, asyncio.Event] = {}
        self._versions: dict[Key, object] = {}

    def event(self, key: Key) -> asyncio.Event:
        """Return a cluster's wakeup event, creating it on first use."""
        return self._events.setdefault(key, asyncio.Event())

    def forget(self, key: Key) -> None:
        self._events.pop(key, None)
        self._versions.pop(key, None)

    def wake(self, key: Key, source: str) -> None:
        """Trigger a reconcile of the cluster. Do nothing if the cluster has no reconcile task."""
        event = self._events.get(key)
        if event is not None:
            self._metrics.wakeups.labels(source).inc()
            event.set()

    def wake_if_new(self, key: Key, source: str, version: object) -> None:
        """Trigger a reconcile only if `version` differs from the value last passed for this cluster.

        This keeps the operator's own status writes from triggering reconciles.
        """
        if key in self._events and self._versions.get(key) != version:
            self._versions[key] = version
            self.wake(key, source)

    def from_thread(self, key: Key, source: str) -> None:
        """Call `wake` from another thread. Do nothing if the loop is closed."""
        if not self._loop.is_closed():
            try:
                self._loop.call_soon_threadsafe(self.wake, key, source)
            except RuntimeError:
                log.debug("wakeups.loop_closed")


class Watches:
    """Runs one watch thread per resource kind and namespace, and triggers a reconcile when an object changes."""

    def __init__(
        self, access: KubeAccess, wakeups: Wakeups, metrics: Metrics, namespaces: Sequence[str]
    ) -> None:
        self._access = access
        self._wakeups = wakeups
        self._metrics = metrics
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(
                target=self._run,
                args=(resource, space),
                name=f"watch-{resource.plural}",
                daemon=True,
            )
            for resource in WATCHED
            for space in (namespaces or [""])
        ]

    def start(self) -> None:
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Signal the watch threads to stop, without waiting for them to exit."""
        self._stop.set()

    def _run(self, resource: Resource, namespace: str) -> None:
        version, pause_s = "", PAUSE_S
        while not self._stop.is_set():
            try:
                version = self._follow(resource, namespace, version)
                pause_s = PAUSE_S
            except KubeError as error:
                # Restart the watch without a resource version, so that the API server sends all
                # existing objects again.
                version = ""
                self._metrics.watch_restarts.labels(resource.plural).inc()
                log.warning("watch.failed", resource=resource.plural, error=str(error))
                self._stop.wait(pause_s)
                pause_s = min(2 * pause_s, PAUSE_MAX_S)

    def _follow(self, resource: Resource, namespace: str, version: str) -> str:
        """Consume one watch stream, and return the last resource version seen."""
        query = [
            ("labelSelector", labels.CLUSTER),
            ("allowWatchBookmarks", "true"),
            ("timeoutSeconds", str(STREAM_S)),
        ]
        query += [("resourceVersion", version)] if version else []
        for body in self._access.watch(
            Call("GET", resource.path(namespace), query), READ_TIMEOUT_S
        ):
            if self._stop.is_set():
                break
            meta = body.get("metadata") or {}
            version = str(meta.get("resourceVersion") or version)
            name = (meta.get("labels") or {}).get(labels.CLUSTER)
            if name:
                self._wakeups.from_thread((meta.get("namespace", ""), name), resource.plural)
        return version
