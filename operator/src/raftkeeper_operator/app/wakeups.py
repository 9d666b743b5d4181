"""Starts a step early when an object of the cluster has changed.

The operator has its own watches with a label selector, so that thousands of other Pods in a namespace cost
nothing. A watch only says that something has changed; the step itself reads everything again. So a watch that
has stopped costs time and nothing else. Each watch is started again after a while, and after any error.
"""

import asyncio
import threading
from collections.abc import Sequence

import structlog

from raftkeeper_operator.api import labels
from raftkeeper_operator.app.health import Key
from raftkeeper_operator.app.metrics import Metrics
from raftkeeper_operator.clients.errors import KubeError
from raftkeeper_operator.clients.kube_access import Call, KubeAccess
from raftkeeper_operator.clients.resources import JOBS, Resource
from raftkeeper_operator.observe.objects import CORE

log = structlog.get_logger(__name__)

WATCHED = (*CORE, JOBS)
"""Kinds of all objects that a cluster needs, so that a deleted Service or Secret is created again at once."""
STREAM_S = 240
"""How long the API server keeps a watch open."""
SILENCE_S = 300.0
"""A watch that has not ended by then is a dead connection."""
PAUSE_S = 2.0
PAUSE_MAX_S = 60.0
"""Pause after an error, doubled after each further one. A server in trouble needs time, and a missing
permission does not appear within a second."""


class Wakeups:
    """An event for each cluster that has a task. Use it only from the event loop, except for `from_thread`."""

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics
        self._loop: asyncio.AbstractEventLoop | None = None
        self._events: dict[Key, asyncio.Event] = {}
        self._versions: dict[Key, object] = {}

    def attach(self, loop: asyncio.AbstractEventLoop) -> None:
        """Sets the loop that the events belong to."""
        self._loop = loop

    def event(self, key: Key) -> asyncio.Event:
        """The event of a cluster; created on first use."""
        return self._events.setdefault(key, asyncio.Event())

    def forget(self, key: Key) -> None:
        self._events.pop(key, None)
        self._versions.pop(key, None)

    def wake(self, key: Key, source: str) -> None:
        """Starts a step soon. Does nothing for a cluster without a task."""
        event = self._events.get(key)
        if event is not None:
            self._metrics.wakeups.labels(source).inc()
            event.set()

    def wake_if_new(self, key: Key, source: str, version: object) -> None:
        """As `wake`, but only for a new version. Our own writes of the status do not change the version."""
        if key in self._events and self._versions.get(key) != version:
            self._versions[key] = version
            self.wake(key, source)

    def from_thread(self, key: Key, source: str) -> None:
        """As `wake`, from another thread. Does nothing after the loop has ended."""
        if self._loop is not None and not self._loop.is_closed():
            try:
                self._loop.call_soon_threadsafe(self.wake, key, source)
            except RuntimeError:
                log.debug("wakeups.loop_closed")


class Watches:
    """A thread for each kind of object and namespace. It waits for changes and wakes the clusters."""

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
        """Does not wait: a watch ends with its connection, and holds nothing."""
        self._stop.set()

    def _run(self, resource: Resource, namespace: str) -> None:
        version, pause_s = "", PAUSE_S
        while not self._stop.is_set():
            try:
                version = self._follow(resource, namespace, version)
                pause_s = PAUSE_S
            except KubeError as error:
                # Without a version the next watch begins with all objects.
                version = ""
                self._metrics.watch_restarts.labels(resource.plural).inc()
                log.warning("watch.failed", resource=resource.plural, error=str(error))
                self._stop.wait(pause_s)
                pause_s = min(2 * pause_s, PAUSE_MAX_S)

    def _follow(self, resource: Resource, namespace: str, version: str) -> str:
        """Reads one watch to its end. Returns the version that it has reached."""
        query = [
            ("labelSelector", labels.CLUSTER),
            ("allowWatchBookmarks", "true"),
            ("timeoutSeconds", str(STREAM_S)),
        ]
        query += [("resourceVersion", version)] if version else []
        for body in self._access.watch(Call("GET", resource.path(namespace), query), SILENCE_S):
            if self._stop.is_set():
                break
            meta = body.get("metadata") or {}
            version = str(meta.get("resourceVersion") or version)
            name = (meta.get("labels") or {}).get(labels.CLUSTER)
            if name:
                self._wakeups.from_thread((meta.get("namespace", ""), name), resource.plural)
        return version
