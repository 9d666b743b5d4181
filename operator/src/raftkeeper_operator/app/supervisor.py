"""The supervisor, which wires the operator's components together and runs kopf.

The supervisor also feeds the liveness check. It sends heartbeats and periodically lists all clusters. The listing
reveals any cluster that has no reconcile task, even if a watch has silently stalled.
"""

import asyncio
import threading

import structlog

from raftkeeper_operator.act.action_context import Clients
from raftkeeper_operator.act.executor import Executor
from raftkeeper_operator.act.failpoints import Failpoints
from raftkeeper_operator.api import labels
from raftkeeper_operator.app import kopf_app
from raftkeeper_operator.app.backup_reconciler import export_deadlines, report_orphans
from raftkeeper_operator.app.health import Key, Progress
from raftkeeper_operator.app.reconcile_loop import ReconcileLoops
from raftkeeper_operator.app.reconciler import ClusterReconciler
from raftkeeper_operator.app.settings import Settings
from raftkeeper_operator.app.wakeups import Wakeups, Watches
from raftkeeper_operator.clients.errors import KubeError, NotFound
from raftkeeper_operator.clients.keeper import KeeperClient, open_session
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.kube_access import KubeAccess
from raftkeeper_operator.clients.resources import CLUSTERS
from raftkeeper_operator.manifests.cluster_context import OperatorContext
from raftkeeper_operator.observe.drift import Applied
from raftkeeper_operator.observe.fields import Object, get_field, is_deleting, name_of
from raftkeeper_operator.observe.infrastructure import Infrastructure
from raftkeeper_operator.observe.observer import Observer
from raftkeeper_operator.report.events import EventRecorder
from raftkeeper_operator.report.metrics import Metrics
from raftkeeper_operator.report.reporter import Reporter

log = structlog.get_logger(__name__)

BEAT_S = 1.0
LIST_S = 60.0
CRD_RETRY_S = 5.0
SHUTDOWN_GRACE_S = 15.0
"""Grace period for in-flight reconciles at shutdown. The next leader resumes any interrupted work."""


class Supervisor:
    """Creates and runs the operator's components while this process holds the Lease."""

    def __init__(
        self,
        access: KubeAccess,
        settings: Settings,
        operator: OperatorContext,
        metrics: Metrics,
        progress: Progress,
    ) -> None:
        self._access = access
        self._settings = settings
        self._operator = operator
        self._metrics = metrics
        self._progress = progress
        self._shutting_down = asyncio.Event()

    async def run(self, failpoints: Failpoints, stop_requested: threading.Event) -> None:
        """Run the operator until shutdown is requested."""
        kube = Kube(self._access)
        session = open_session()
        wakeups = Wakeups(self._metrics)
        watches = Watches(self._access, wakeups, self._metrics, self._settings.namespaces)
        background = [
            asyncio.ensure_future(self._beat(stop_requested)),
            asyncio.ensure_future(self._list_clusters(kube)),
        ]
        try:
            reconcile = self._make_reconciler(kube, KeeperClient(session), failpoints)
            loops = ReconcileLoops(reconcile, wakeups, self._progress, self._metrics)
            if await self._wait_for_crds(kube):
                watches.start()
                await self._run_kopf(loops, wakeups)
        finally:
            watches.stop()
            for task in background:
                task.cancel()
            await session.close()
            await kube.close()

    def _make_reconciler(
        self, kube: Kube, keeper: KeeperClient, failpoints: Failpoints
    ) -> ClusterReconciler:
        applied = Applied()
        observer = Observer(kube, keeper, Infrastructure(kube), self._operator, applied=applied)
        executor = Executor(Clients(kube, keeper, applied), failpoints)
        events = EventRecorder(kube, self._settings.identity)
        return ClusterReconciler(kube, observer, executor, Reporter(kube, events, self._metrics))

    async def _run_kopf(self, loops: ReconcileLoops, wakeups: Wakeups) -> None:
        stop = asyncio.Event()
        registry = kopf_app.build_registry(self._access, loops, wakeups)
        kopf = asyncio.ensure_future(
            kopf_app.run(registry, self._settings.namespaces, stop, self._shutting_down.set)
        )
        shutting_down = asyncio.ensure_future(self._shutting_down.wait())
        await asyncio.wait({kopf, shutting_down}, return_when=asyncio.FIRST_COMPLETED)
        # Stop the reconcile loops before stopping kopf, so that kopf does not cancel a reconcile in
        # progress.
        await loops.shut_down(SHUTDOWN_GRACE_S)
        stop.set()
        shutting_down.cancel()
        await kopf

    async def _beat(self, stop_requested: threading.Event) -> None:
        while True:
            self._progress.beat()
            if stop_requested.is_set():
                self._shutting_down.set()
            await asyncio.sleep(BEAT_S)

    async def _list_clusters(self, kube: Kube) -> None:
        while True:
            await self.check_clusters(kube)
            await asyncio.sleep(LIST_S)

    async def check_clusters(self, kube: Kube) -> None:
        """List the clusters, and tell the liveness check which of them should have a reconcile task."""
        try:
            bodies = await self._clusters(kube)
        except KubeError as error:
            log.warning("operator.list_clusters_failed", error=str(error))
            return
        self._progress.clusters_listed({_key(body) for body in bodies if needs_task(body)})
        await self._check_backups(kube, {_key(body) for body in bodies})

    async def _check_backups(self, kube: Kube, found: set[Key]) -> None:
        try:
            await export_deadlines(kube, self._settings.namespaces, self._metrics)
            await report_orphans(kube, self._settings.namespaces, found)
        except KubeError as error:
            log.warning("operator.list_backups_failed", error=str(error))

    async def _clusters(self, kube: Kube) -> list[Object]:
        found = []
        for namespace in self._settings.namespaces or ("",):
            found += await kube.list_objects(CLUSTERS, namespace)
        return found

    async def _wait_for_crds(self, kube: Kube) -> bool:
        """Wait until the CRDs are installed, because kopf discovers them only at startup."""
        while not self._shutting_down.is_set():
            try:
                await self._clusters(kube)
                return True
            except NotFound:
                log.warning(
                    "operator.crds_missing",
                    next="waiting for the CRDs; install them from crds/ or the raftkeeper-crds chart",
                )
            except KubeError as error:
                log.warning("operator.api_unreachable", error=str(error))
            await asyncio.sleep(CRD_RETRY_S)
        return False


def needs_task(body: Object) -> bool:
    """Return whether the cluster should have a reconcile task.

    A terminating cluster needs no task once the operator's finalizer is gone. Other finalizers can keep the cluster
    around indefinitely, for example when foreground deletion waits for a pod on a dead node.
    """
    return not is_deleting(body) or labels.FINALIZER in (
        get_field(body, "metadata", "finalizers") or ()
    )


def _key(body: Object) -> Key:
    return str(get_field(body, "metadata", "namespace")), name_of(body)
