"""Labels, annotations and finalizers used by the operator. Their names are a stable API."""

from typing import Final

GROUP: Final = "raftkeeper.io"
VERSION: Final = "v1beta1"
API_VERSION: Final = f"{GROUP}/{VERSION}"

APPLICATION: Final = "raftkeeper"
MANAGER: Final = "raftkeeper-operator"

# Label keys

NAME: Final = "app.kubernetes.io/name"
INSTANCE: Final = "app.kubernetes.io/instance"
MANAGED_BY: Final = "app.kubernetes.io/managed-by"
COMPONENT: Final = "app.kubernetes.io/component"

CLUSTER: Final = f"{GROUP}/cluster"
ZONE: Final = f"{GROUP}/zone"
"""The zone of a pod's StatefulSet; `default` in a cluster without zones, and `observer` for observers."""
MEMBER: Final = f"{GROUP}/member"
"""Member ID. Set on pods, and on the volume claims that hold the member's data."""
ENSEMBLE: Final = f"{GROUP}/ensemble"
"""Ensemble ID of the data in a volume claim, or `UNKNOWN_ENSEMBLE`."""
RECOVERY: Final = f"{GROUP}/recovery"
"""Epoch of the cluster's last forced recovery, or `UNFINISHED`. Set on volume claims, which outlive the cluster."""
SOURCE: Final = f"{GROUP}/source"
"""Digest of the backup or the import from which a volume claim's ensemble was first filled."""
CLAIM: Final = f"{GROUP}/claim"
"""Digest of the name of a member's volume claim, which tells the claim from its copies."""
ROLE: Final = f"{GROUP}/role"
"""Role of a pod's member: leader, follower, learner or observer. Informational only."""
ROUTED: Final = f"{GROUP}/routed"
"""`false` on a pod whose member is known to be gone, and otherwise `true`. The shared Services select on it."""
ROUTES: Final = {route: f"{GROUP}/route-{route}" for route in "abc"}
"""For each of the Services `<cluster>-client-<route>`, the label that is `true` on the pods that it selects."""
RETIRED: Final = f"{GROUP}/retired"
"""Set to `true` on volume claims whose member has been removed."""
SCHEDULE: Final = f"{GROUP}/schedule"
"""Name of the RaftKeeperBackupSchedule that created a backup."""
BACKUP: Final = f"{GROUP}/backup"
"""Name of the RaftKeeperBackup that a Job runs."""
SUPERSEDED: Final = f"{GROUP}/superseded"
"""The scheduling gate that a takeover's Job gives to ZooKeeper's pod template."""
CLIENT: Final = f"{GROUP}/application"
"""Name of the entry of spec.applications that a Secret is for."""

# Label values

UNKNOWN_ENSEMBLE: Final = "unknown"
"""The ensemble of a claim that existed during a forced recovery, and whose node had not reported one."""
UNFINISHED: Final = "unfinished"
"""The recovery of a claim while the members are isolated, or a forced recovery is in progress."""

# Annotation keys

REVISION: Final = f"{GROUP}/revision"
"""Hash of the pod template. Set on pod templates and pods."""
STATEFUL_SET_DIGEST: Final = f"{GROUP}/stateful-set-digest"
"""Digest of a StatefulSet's mutable settings, excluding its replica count and pod template revision."""
BOOTSTRAP_CLAIMS: Final = f"{GROUP}/bootstrap-claims"
"""Set on a pod template that mounts claims needed only for bootstrap, such as a backup volume."""
PLACEMENT: Final = f"{GROUP}/placement"
"""Digest of the observers' scheduling settings. Set on the observers' pod template and pods."""
SUPERUSER: Final = f"{GROUP}/superuser"
"""Fingerprint of the superuser digest. Set on pod templates, so that a new digest starts a rollout."""
RETIRED_AT: Final = f"{GROUP}/retired-at"
"""Unix time in seconds at which a volume claim was retired."""
DELETE_AFTER: Final = f"{GROUP}/delete-after"
"""Unix time in seconds after which a retired volume claim is deleted. If absent, the claim is kept."""
IMPORT_DIGEST: Final = f"{GROUP}/import-digest"
"""Digest of the inputs from which an import Job was built."""
SOURCE_MEMBER: Final = f"{GROUP}/source-member"
"""Index of the source member whose volumes an import Job inspects."""
REHEARSAL: Final = f"{GROUP}/rehearsal"
"""Marks an import Job that tries its source member's volumes and the target, and writes nothing."""
CUTOVER: Final = f"{GROUP}/cutover"
"""Annotation that the operator sets to `true` on the import Job's pod to start the cutover."""
RESULT: Final = f"{GROUP}/result"
"""A copy of a finished RaftKeeperBackup's status, because backup tools restore annotations but no status."""
RESTART: Final = f"{GROUP}/restart"
"""Changing this RaftKeeperCluster annotation to any new value triggers a rolling restart."""
TRANSFER_LEADER: Final = f"{GROUP}/transfer-leader"
"""RaftKeeperCluster annotation of the form `<token>` or `<token>/<pod or member id>`.

Each new token triggers one leadership transfer, whose result is reported in status.requests.
"""
RECOVER: Final = f"{GROUP}/recover"
"""RaftKeeperCluster annotation that requests a forced recovery (`recovery_request.py`). The operator removes it."""

FINALIZER: Final = f"{GROUP}/finalizer"
