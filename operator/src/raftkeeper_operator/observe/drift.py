"""Finds drift: supporting objects that are missing, different or no longer wanted.

Fields that we did not apply do not count. An object is different in two cases. Either the digest of the last
apply, in an annotation, is another one: then a field may have to be removed. Or a field that we want is missing
or changed: then somebody else has changed it.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import zone_of_label
from raftkeeper_operator.clients.resources import (
    CONFIG_MAPS,
    PODS,
    SECRETS,
    STATEFUL_SETS,
    resource_of,
)
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.credentials import build_authority_bundle
from raftkeeper_operator.manifests.node_config import node_config_name
from raftkeeper_operator.manifests.stateful_set import build_stateful_set
from raftkeeper_operator.manifests.supporting_objects import unwanted_objects, wanted_objects
from raftkeeper_operator.observe.fields import Object, annotation, label, name_of, part, version_of
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import DriftedObject
from raftkeeper_operator.observe.secret_data import decode, missing_secrets
from raftkeeper_operator.observe.stored_state import config_maps_in, templates_of
from raftkeeper_operator.tls.rotation import CERTIFICATE, trusted

APPLIED_MAX = 4096
"""The versions of so many applied objects are remembered. With more the memory is cleared, and objects are
applied once more."""

APPLIED = f"{labels.GROUP}/applied"
"""Annotation with the digest of the last apply."""
DIGEST_CHARACTERS = 16


class Applied:
    """Remembers the version of each object after our last apply.

    The API server may write a value in another way than we do. If an object differs, and still has the version
    of our last apply, then nobody has changed it. This memory ends with the process; then the object is applied
    once more.
    """

    def __init__(self) -> None:
        self._versions: dict[str, str] = {}

    def remember(self, answer: Mapping[str, Any]) -> None:
        """Remembers the API server's answer to an apply."""
        if len(self._versions) >= APPLIED_MAX:
            self._versions.clear()
        self._versions[str(part(answer, "metadata", "uid"))] = version_of(answer)

    def is_untouched(self, actual: Mapping[str, Any]) -> bool:
        """Whether nobody has changed the object since our last apply."""
        uid = str(part(actual, "metadata", "uid"))
        return bool(version_of(actual)) and self._versions.get(uid) == version_of(actual)


def is_as_wanted(desired: Object, actual: Object | None, applied: Applied) -> bool:
    """Whether the object is there, with all our fields and no old ones."""
    if actual is None or not was_applied(desired, actual):
        return False
    # Objects in a list do not name their kind.
    content = {key: value for key, value in desired.items() if key not in {"apiVersion", "kind"}}
    return contains(actual, content) or applied.is_untouched(actual)


def find_wanted(cluster: ClusterContext, objects: Objects) -> tuple[Object, ...]:
    """The supporting objects that should exist, with the CA bundle for clients."""
    wanted = wanted_objects(cluster)
    authority = decode(objects.get(SECRETS, cluster.names.ca_secret))
    if cluster.issues_certificates and authority.get(CERTIFICATE):
        wanted = (*wanted, build_authority_bundle(cluster, trusted(authority)))
    return wanted


def find_resources(
    cluster: ClusterContext, objects: Objects, applied: Applied
) -> tuple[DriftedObject, ...]:
    """All drift, in the order in which it should be corrected."""
    found = []
    admin = objects.get(SECRETS, cluster.names.admin_secret)
    if missing_secrets(admin):
        found.append(DriftedObject(SECRETS.kind, cluster.names.admin_secret, missing=admin is None))
    for desired in find_wanted(cluster, objects):
        kind, name = desired["kind"], name_of(desired)
        if kind in objects.absent_kinds or kind in objects.unreadable:
            continue
        actual = objects.get(resource_of(kind), name)
        if not is_as_wanted(desired, actual, applied):
            found.append(DriftedObject(kind, name, missing=actual is None))
    for unwanted in unwanted_objects(cluster):
        kind, name = unwanted["kind"], name_of(unwanted)
        if objects.get(resource_of(kind), name) is not None:
            found.append(DriftedObject(kind, name, unwanted=True))
    found += [
        DriftedObject(CONFIG_MAPS.kind, name, unwanted=True)
        for name in _unused_configs(cluster, objects)
    ]
    return tuple(found)


def is_current(cluster: ClusterContext, template: Object, stateful_set: Object) -> bool:
    """Whether the StatefulSet is up to date, apart from its replicas and its template."""
    zone = zone_of_label(label(stateful_set, labels.ZONE))
    wanted = build_stateful_set(cluster, zone, replicas=0, template=template, revision="")
    digest = annotation(wanted, labels.STATEFUL_SET_DIGEST)
    return annotation(stateful_set, labels.STATEFUL_SET_DIGEST) == digest


def _unused_configs(cluster: ClusterContext, objects: Objects) -> list[str]:
    """ConfigMaps with node configurations that no template, pod or StatefulSet uses any more."""
    revisions = objects.get(CONFIG_MAPS, cluster.names.revisions_config)
    used = {node_config_name(cluster)}
    for template in templates_of(revisions).values():
        used |= config_maps_in(template)
    for pod in objects.of(PODS).values():
        used |= config_maps_in(pod)
    for stateful_set in objects.of(STATEFUL_SETS).values():
        used |= config_maps_in(part(stateful_set, "spec", "template") or {})
    prefix = cluster.names.node_config("")
    return sorted(
        name for name in objects.of(CONFIG_MAPS) if name.startswith(prefix) and name not in used
    )


def with_digest(desired: Object) -> Object:
    """The object to apply, with its own digest in the annotation."""
    text = json.dumps(desired, sort_keys=True, separators=(",", ":"))
    digest = hashlib.sha256(text.encode()).hexdigest()[:DIGEST_CHARACTERS]
    metadata = desired["metadata"]
    annotations = {**(metadata.get("annotations") or {}), APPLIED: digest}
    return {**desired, "metadata": {**metadata, "annotations": annotations}}


def was_applied(desired: Object, actual: Mapping[str, Any]) -> bool:
    """Whether the last apply was of exactly this object."""
    wanted = with_digest(desired)["metadata"]["annotations"][APPLIED]
    return annotation(actual, APPLIED) == str(wanted)


def contains(actual: Any, desired: Any) -> bool:
    """Whether all desired fields are there. Empty and absent are the same."""
    if isinstance(desired, Mapping):
        there = actual if isinstance(actual, Mapping) else {}
        return all(contains(there.get(key), value) for key, value in desired.items())
    if isinstance(desired, list):
        there_list = actual if isinstance(actual, list) else []
        return len(there_list) == len(desired) and all(
            contains(mine, wanted) for mine, wanted in zip(there_list, desired, strict=True)
        )
    if desired in ("", None):
        return actual in ("", None)
    return bool(actual == desired)
