"""Where an ensemble's first data came from, and where the spec says that it should come from.

A cluster that is created under an old name adopts the retained claims. Neither the spec nor the data shows whether
`spec.bootstrap` has ever run on them, so the operator records it:

    a restore ──► the bootstrap ConfigMap that allows it ──┐
                                                           ├──► a label on each member's claim
    an import ──► the spec, while the ensemble is held ────┘

A *source* is a digest of the backup's location or of the import's origin. A backup's checksum follows after a dot, if
it is known. An ensemble that started empty has the source ''.
"""

from dataclasses import replace

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.imports import ImportSpec
from raftkeeper_operator.api.operations import RestoreSpec
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import BACKUPS, VOLUME_CLAIMS
from raftkeeper_operator.manifests.backup_storage import backup_storage_of
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.node_config import digest
from raftkeeper_operator.observe.backup_record import status_of
from raftkeeper_operator.observe.claim_ownership import is_sealed
from raftkeeper_operator.observe.fields import controller_of, label
from raftkeeper_operator.observe.imports import list_import_jobs
from raftkeeper_operator.observe.members import MemberResponses
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import (
    BootstrapConfig,
    PreviousStatus,
    is_same_source,
)

DIGEST_CHARACTERS = 16


async def read_wanted_source(kube: Kube, cluster: ClusterContext) -> str:
    """Return the source that the spec names, or '' if it has neither a restore nor an import."""
    bootstrap = cluster.spec.bootstrap
    if bootstrap.import_ is not None:
        return _source_of_import(bootstrap.import_)
    if bootstrap.restore is not None:
        return await _source_of_restore(kube, cluster.namespace, bootstrap.restore)
    return ""


async def _source_of_restore(kube: Kube, namespace: str, restore: RestoreSpec) -> str:
    if (source := restore.source) is not None:
        address = backup_storage_of(source, read_only=True).address
        place = [source.volume.claim_name if source.volume else "", address, source.file]
        checksum = source.sha256
    else:
        place = [restore.backup_name or ""]
        # Retention may have deleted the backup since it was restored.
        backup = await kube.get(BACKUPS, namespace, place[0])
        checksum = status_of(backup).get("sha256") if backup is not None else None
    name = digest(["restore", place], DIGEST_CHARACTERS)
    return f"{name}.{digest(checksum, DIGEST_CHARACTERS)}" if checksum else name


def _source_of_import(spec: ImportSpec) -> str:
    servers = spec.ensemble.servers if spec.ensemble else ()
    members = spec.volumes.members if spec.volumes else ()
    places = [*servers, *(f"{one.data.claim_name}/{one.data.path}" for one in members)]
    return digest(["import", sorted(places), spec.path], DIGEST_CHARACTERS)


def read_actual_source(
    cluster: ClusterContext,
    objects: Objects,
    bootstrap: BootstrapConfig | None,
    responses: MemberResponses,
    previous: PreviousStatus,
) -> str:
    """Return the source of the ensemble's data, or '' if none is recorded."""
    if bootstrap is not None and (bootstrap.open or bootstrap.source):
        return bootstrap.source
    # A claim that was emptied keeps its labels until its new member has been seen.
    running = {node.cluster_id for node in responses.nodes.values()} - {""}
    claims = filter(is_sealed, objects.of(VOLUME_CLAIMS).values())
    recorded = {
        label(claim, labels.SOURCE)
        for claim in claims
        if not label(claim, labels.RETIRED)
        and (not running or label(claim, labels.ENSEMBLE) in running)
    } - {""}
    ensemble = responses.ensemble
    if cluster.spec.bootstrap.import_ is not None and ensemble is not None:
        # The source can be corrected until the import is complete. Later, only this object's status vouches for it.
        lacks_labels = previous.completed_import is not None and not recorded
        if ensemble.is_held or lacks_labels:
            return cluster.wanted_source
    return recorded.pop() if len(recorded) == 1 else ""


async def without_other_import(
    kube: Kube, cluster: ClusterContext, responses: MemberResponses, previous: PreviousStatus
) -> MemberResponses:
    """Hide the record of an import that is not known to be the spec's, so that the spec's is not called complete.

    A new cluster gets this far if it has adopted the bootstrap ConfigMap too, or claims that were labeled by hand.
    Its import then fails.
    """
    ensemble, source = responses.ensemble, cluster.actual_source
    if ensemble is None or ensemble.import_record is None or previous.completed_import is not None:
        return responses
    if source:
        is_own = is_same_source(source, cluster.wanted_source)
    else:
        # The import may have ended before the claims were labeled. Its Job was created for a held ensemble.
        jobs = await list_import_jobs(kube, cluster)
        is_own = any(controller_of(job) == cluster.uid for job in jobs)
    if is_own:
        return responses
    return replace(responses, ensemble=replace(ensemble, import_record=None))
