"""Drift detection for supporting objects that are missing, modified or no longer wanted.

An object has drifted if a desired field is missing or has a different value, or if its last-applied
digest is out of date. The digest detects fields that the operator applied earlier but no longer
wants. Fields that the operator did not apply are ignored.
"""

from collections.abc import Mapping
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import zone_of_label
from raftkeeper_operator.clients.resources import (
    CONFIG_MAPS,
    PODS,
    SECRETS,
    SERVICES,
    STATEFUL_SETS,
    resource_of,
)
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.credentials import build_authority_bundle
from raftkeeper_operator.manifests.node_config import digest, node_config_name
from raftkeeper_operator.manifests.stateful_set import build_stateful_set
from raftkeeper_operator.manifests.supporting_objects import (
    POD_SERVICE_COMPONENT,
    unwanted_objects,
    wanted_objects,
)
from raftkeeper_operator.observe.fields import (
    Object,
    annotation,
    get_field,
    is_deleting,
    label,
    name_of,
    version_of,
)
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import DriftedObject
from raftkeeper_operator.observe.secret_data import decode, missing_secrets
from raftkeeper_operator.observe.stored_state import config_maps_in, templates_of
from raftkeeper_operator.tls.rotation import CERTIFICATE, trusted

APPLIED_MAX = 4096
"""Maximum number of resource versions in the `Applied` cache.

The cache is cleared when it is full. At worst, the operator then applies some objects again.
"""

APPLIED = f"{labels.GROUP}/applied"
"""Annotation that holds the digest of the last applied object."""
DIGEST_CHARACTERS = 16


class Applied:
    """In-memory cache of each object's resource version after the operator's last apply.

    The API server may normalize values, so a freshly applied object can differ from the desired one. Such a
    difference is not drift if the object still has the cached resource version. After an operator restart, the
    cache is empty and these objects are applied once more.
    """

    def __init__(self) -> None:
        self._versions: dict[str, str] = {}

    def remember(self, response: Mapping[str, Any]) -> None:
        """Record the resource version from an apply response."""
        if len(self._versions) >= APPLIED_MAX:
            self._versions.clear()
        self._versions[str(get_field(response, "metadata", "uid"))] = version_of(response)

    def is_untouched(self, actual: Mapping[str, Any]) -> bool:
        """Return whether the object is unchanged since the last apply."""
        uid = str(get_field(actual, "metadata", "uid"))
        return bool(version_of(actual)) and self._versions.get(uid) == version_of(actual)


def is_up_to_date(desired: Object, actual: Object | None, applied: Applied) -> bool:
    """Return whether the object exists, has all desired fields, and has no obsolete ones."""
    if actual is None or not was_applied(desired, actual):
        return False
    # Ignore apiVersion and kind, because the items of a list response do not include them.
    content = {key: value for key, value in desired.items() if key not in {"apiVersion", "kind"}}
    return contains(actual, content) or applied.is_untouched(actual)


def find_wanted(cluster: ClusterContext, objects: Objects) -> tuple[Object, ...]:
    """Return the desired supporting objects, including the CA bundle for clients."""
    wanted = wanted_objects(cluster)
    authority = decode(objects.get(SECRETS, cluster.names.ca_secret))
    if cluster.issues_certificates and authority.get(CERTIFICATE):
        wanted = (*wanted, build_authority_bundle(cluster, trusted(authority)))
    return wanted


def find_drift(
    cluster: ClusterContext, objects: Objects, applied: Applied
) -> tuple[DriftedObject, ...]:
    """Return all drifted objects, in the order in which they should be reconciled."""
    found = []
    admin = objects.get(SECRETS, cluster.names.admin_secret)
    if missing_secrets(admin) and not cluster.names.shared_secret:
        found.append(DriftedObject(SECRETS.kind, cluster.names.admin_secret, missing=admin is None))
    for desired in find_wanted(cluster, objects):
        kind, name = desired["kind"], name_of(desired)
        if kind in objects.absent_kinds or kind in objects.unreadable:
            continue
        actual = objects.get(resource_of(kind), name)
        if not is_up_to_date(desired, actual, applied):
            found.append(DriftedObject(kind, name, missing=actual is None))
    for unwanted in unwanted_objects(cluster):
        kind, name = unwanted["kind"], name_of(unwanted)
        if objects.get(resource_of(kind), name) is not None:
            found.append(DriftedObject(kind, name, unwanted=True))
    found += [
        DriftedObject(CONFIG_MAPS.kind, name, unwanted=True)
        for name in _unused_configs(cluster, objects)
    ]
    found += [
        DriftedObject(SERVICES.kind, name, unwanted=True)
        for name in _unused_pod_services(cluster, objects)
    ]
    return tuple(found)


def is_current(cluster: ClusterContext, template: Object, stateful_set: Object) -> bool:
    """Return whether the StatefulSet is up to date, ignoring its replica count and pod template."""
    zone = zone_of_label(label(stateful_set, labels.ZONE))
    wanted = build_stateful_set(cluster, zone, replicas=0, template=template, revision="")
    expected = annotation(wanted, labels.STATEFUL_SET_DIGEST)
    return annotation(stateful_set, labels.STATEFUL_SET_DIGEST) == expected


def _unused_pod_services(cluster: ClusterContext, objects: Objects) -> list[str]:
    wanted = cluster.pods if cluster.spec.services.members is not None else ()
    return sorted(
        name
        for name, service in objects.of(SERVICES).items()
        if label(service, labels.COMPONENT) == POD_SERVICE_COMPONENT
        and name not in wanted
        # Skip Services that are already being deleted, because a load balancer's finalizer can
        # delay deletion for minutes.
        and not is_deleting(service)
    )


def _unused_configs(cluster: ClusterContext, objects: Objects) -> list[str]:
    """Return the node configuration ConfigMaps that no revision, pod or StatefulSet references."""
    revisions = objects.get(SECRETS, cluster.names.revisions_secret)
    used = {node_config_name(cluster)}
    for template in templates_of(revisions).values():
        used |= config_maps_in(template)
    for pod in objects.of(PODS).values():
        used |= config_maps_in(pod)
    for stateful_set in objects.of(STATEFUL_SETS).values():
        used |= config_maps_in(get_field(stateful_set, "spec", "template") or {})
    prefix = cluster.names.node_config("")
    return sorted(
        name for name in objects.of(CONFIG_MAPS) if name.startswith(prefix) and name not in used
    )


def with_digest(desired: Object) -> Object:
    """Return a copy of the object annotated with its own digest."""
    applied = digest(desired, DIGEST_CHARACTERS)
    metadata = desired["metadata"]
    annotations = {**(metadata.get("annotations") or {}), APPLIED: applied}
    return {**desired, "metadata": {**metadata, "annotations": annotations}}


def was_applied(desired: Object, actual: Mapping[str, Any]) -> bool:
    """Return whether `desired` was the last object applied, according to the digest annotation on `actual`."""
    return annotation(actual, APPLIED) == digest(desired, DIGEST_CHARACTERS)


def contains(actual: Any, desired: Any) -> bool:
    """Return whether `actual` has all fields of `desired`, treating empty and absent as equal."""
    if isinstance(desired, Mapping):
        fields = actual if isinstance(actual, Mapping) else {}
        return all(contains(fields.get(key), value) for key, value in desired.items())
    if isinstance(desired, list):
        items = actual if isinstance(actual, list) else []
        return len(items) == len(desired) and all(
            contains(item, wanted) for item, wanted in zip(items, desired, strict=True)
        )
    if desired in ("", None):
        return actual in ("", None)
    return bool(actual == desired)
