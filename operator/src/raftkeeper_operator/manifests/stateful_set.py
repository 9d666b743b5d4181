"""The StatefulSet of a zone, or the only one of a cluster without zones."""

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import selector, zone_label
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.data_volumes import claim_templates
from raftkeeper_operator.manifests.node_config import digest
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
    """`template` and `revision` may be those of the spec or recorded ones. `…_bytes` are the sizes of new
    volumes, if they differ from the spec.
    """
    retention = cluster.spec.storage.retention
    made: Object = {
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
            # All pods start at once, because they need each other to create the ensemble.
            "podManagementPolicy": "Parallel",
            # The operator restarts the pods itself, through the Eviction API.
            "updateStrategy": {"type": "OnDelete"},
            "revisionHistoryLimit": 3,
            "minReadySeconds": 0,
            "selector": {"matchLabels": {**selector(cluster.name), labels.ZONE: zone_label(zone)}},
            "template": for_stateful_set(cluster, template, revision, zone),
            "volumeClaimTemplates": claim_templates(cluster, data_bytes, log_bytes),
            # After scaling down the operator deletes the volumes itself, when their members are removed.
            "persistentVolumeClaimRetentionPolicy": {
                "whenDeleted": retention.when_deleted,
                "whenScaled": "Retain",
            },
        },
    }
    made["metadata"]["annotations"] = {
        labels.STATEFUL_SET_DIGEST: _digest_of_the_rest(made, cluster)
    }
    return made


def _digest_of_the_rest(made: Object, cluster: ClusterContext) -> str:
    """A digest of the fields that can be changed in place, except the replicas and the template."""
    spec = made["spec"]
    restore = cluster.restore.model_dump(mode="json") if cluster.restore else None
    placement = cluster.spec.placement
    # The node affinity for the zone is not part of the common template.
    pin = [placement.topology_key, placement.requires_zones] if placement.zones else None
    return digest(
        [made["metadata"]["labels"], spec["persistentVolumeClaimRetentionPolicy"], restore, pin]
    )
