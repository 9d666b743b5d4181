"""Builder for the members' StatefulSets."""

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import OBSERVERS, selector, zone_label
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.data_volumes import claim_templates
from raftkeeper_operator.manifests.node_config import digest
from raftkeeper_operator.manifests.observer_placement import placement_digest
from raftkeeper_operator.manifests.pod_template import for_stateful_set


def build_stateful_set(
    cluster: ClusterContext,
    zone: str | None,
    *,
    replicas: int,
    template: Object,
    revision: str,
    data_bytes: int | None = None,
    log_bytes: int | None = None,
) -> Object:
    """Build the StatefulSet for a zone, or the cluster's only voter StatefulSet if `zone` is None.

    `template` and `revision` are either the desired pod template and its revision, or an earlier
    pair from the revisions Secret. `data_bytes` and `log_bytes` override the volume sizes in the
    spec.
    """
    retention = cluster.spec.storage.retention
    stateful_set: Object = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": cluster.metadata(
            cluster.names.stateful_set(zone),
            component="member",
            more_labels={labels.ZONE: zone_label(zone)},
        ),
        "spec": {
            "replicas": replicas,
            "serviceName": cluster.names.members_service,
            # Start all pods in parallel, because they need each other to bootstrap.
            "podManagementPolicy": "Parallel",
            # Use OnDelete, because the operator restarts the pods itself, through the Eviction API.
            "updateStrategy": {"type": "OnDelete"},
            "revisionHistoryLimit": 3,
            "minReadySeconds": 0,
            "selector": {"matchLabels": {**selector(cluster.name), labels.ZONE: zone_label(zone)}},
            "template": for_stateful_set(cluster, template, revision, zone),
            "volumeClaimTemplates": claim_templates(cluster, data_bytes, log_bytes),
            # Never let Kubernetes delete volumes on scale-down. The operator handles a volume itself, after its
            # member has been removed from the ensemble.
            "persistentVolumeClaimRetentionPolicy": {
                "whenDeleted": retention.when_deleted,
                "whenScaled": "Retain",
            },
        },
    }
    stateful_set["metadata"]["annotations"] = {
        labels.STATEFUL_SET_DIGEST: _mutable_fields_digest(stateful_set, cluster)
    }
    return stateful_set


def _mutable_fields_digest(stateful_set: Object, cluster: ClusterContext) -> str:
    """Return a digest of a StatefulSet's mutable fields, other than the replica count and the shared pod template."""
    spec = stateful_set["spec"]
    restore = None
    if cluster.restore is not None:
        # A restore may authenticate through a cloud workload identity, which is configured by ServiceAccount
        # annotations and injected only when a pod is created. Include the annotations in the digest, so that
        # correcting them recreates a pod whose restore failed.
        identity = cluster.spec.service_account.annotations
        restore = [cluster.restore.model_dump(mode="json"), identity]
    placement = cluster.spec.placement
    # The zone constraints are added to each StatefulSet separately, so changing them does not change the shared pod
    # template's revision. Include them in this digest, so that such a change is detected.
    pin: object = [placement.topology_key, placement.requires_zones] if placement.zones else None
    if stateful_set["metadata"]["labels"][labels.ZONE] == OBSERVERS:
        pin = placement_digest(cluster)
    return digest(
        [
            stateful_set["metadata"]["labels"],
            spec["persistentVolumeClaimRetentionPolicy"],
            restore,
            pin,
        ]
    )
