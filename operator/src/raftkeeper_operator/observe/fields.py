"""Accessors for Kubernetes objects that tolerate missing fields."""

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.scalars import parse_quantity

Object = dict[str, Any]


def get_field(body: Mapping[str, Any], *path: str) -> Any:
    """Return the nested value at `path`, or None if any key is missing."""
    value: Any = body
    for key in path:
        if not isinstance(value, Mapping):
            return None
        value = value.get(key)
    return value


def name_of(body: Mapping[str, Any]) -> str:
    return str(get_field(body, "metadata", "name") or "")


def uid_of(body: Mapping[str, Any]) -> str:
    return str(get_field(body, "metadata", "uid") or "")


def version_of(body: Mapping[str, Any]) -> str:
    return str(get_field(body, "metadata", "resourceVersion") or "")


def label(body: Mapping[str, Any], key: str) -> str:
    return str((get_field(body, "metadata", "labels") or {}).get(key) or "")


def annotation(body: Mapping[str, Any], key: str) -> str:
    return str((get_field(body, "metadata", "annotations") or {}).get(key) or "")


def is_deleting(body: Mapping[str, Any]) -> bool:
    return bool(get_field(body, "metadata", "deletionTimestamp"))


def milliseconds(time: object) -> int:
    """Parse an API timestamp into Unix milliseconds. Return 0 if it is missing or invalid."""
    if not isinstance(time, str) or not time:
        return 0
    try:
        return round(datetime.fromisoformat(time).timestamp() * 1000)
    except ValueError:
        return 0


def size(quantity: object) -> int:
    """Parse a quantity into bytes. Return 0 if it is missing or invalid."""
    try:
        return parse_quantity(str(quantity)) if quantity else 0
    except ValueError:
        return 0


def class_of(claim: Mapping[str, Any] | None) -> str:
    """Return the storage class of a claim or claim template, or '' for the default class."""
    return str(get_field(claim or {}, "spec", "storageClassName") or "")


def condition(body: Mapping[str, Any], kind: str) -> Mapping[str, Any]:
    """Return the status condition of the given type, or an empty mapping if there is none."""
    found = get_field(body, "status", "conditions") or []
    return next((item for item in found if item.get("type") == kind), {})


def ordinal_of(name: str) -> int:
    """Return the ordinal in a pod or claim name, or -1 if there is none."""
    digits = name.rpartition("-")[2]
    return int(digits) if digits.isdecimal() else -1


def is_labeled(body: Mapping[str, Any], cluster: str) -> bool:
    """Return whether the operator created the object for a cluster of this name."""
    return (label(body, labels.CLUSTER), label(body, labels.MANAGED_BY)) == (
        cluster,
        labels.MANAGER,
    )


def is_owned(body: Mapping[str, Any], cluster: str, *uids: str) -> bool:
    """Return whether the object has the cluster's labels, and no controller other than one of `uids`."""
    return is_labeled(body, cluster) and controller_of(body) in {"", *uids}


def controller_of(body: Mapping[str, Any]) -> str:
    """Return the UID of the object's controller, or '' if it has none."""
    owners = get_field(body, "metadata", "ownerReferences") or []
    return next((str(owner.get("uid")) for owner in owners if owner.get("controller")), "")


def parse_json_object(text: str) -> Object:
    """Parse `text` as a JSON object. Return an empty dict if it is not one."""
    try:
        parsed = json.loads(text)
    except ValueError, RecursionError:
        return {}
    return parsed if isinstance(parsed, dict) else {}
