"""The copy of a finished backup's status in its annotation, which survives a restore of the namespace.

Backup tools restore an object without its status. A finished backup would then look new, and run again.

Invariant: a record counts only for a backup with the same name, cluster and destination. An edited copy of a manifest
has the annotation too, and must not pass for a finished backup.
"""

import json
from typing import Final

import pydantic

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupStatus
from raftkeeper_operator.observe.fields import Object, annotation, name_of, parse_json_object

ENDED: Final = ("Succeeded", "Failed")


def encode_record(body: Object, status: Object) -> str:
    """Return the annotation's value for a backup that has ended with `status`."""
    namespace = body["metadata"]["namespace"]
    return json.dumps({"namespace": namespace, "backup": _identity(body), "status": status})


def status_of(body: Object) -> Object:
    """Return a backup's status, or the recorded one if it has ended and then lost its status."""
    status: Object = body.get("status") or {}
    if status.get("phase") in ENDED:
        return status  # the status is final, and the annotation only copies it
    try:
        recorded = BackupStatus.model_validate(_record(body).get("status"))
    except pydantic.ValidationError:
        return status  # there is no record, or someone has edited it
    if recorded.phase not in ENDED:
        return status  # the operator writes no such record
    return recorded.model_dump(by_alias=True, exclude_defaults=True)


def is_from_other_namespace(body: Object) -> bool:
    """Return whether the backup was taken in another namespace, which may still rely on its file."""
    taken_in = _record(body).get("namespace")
    return taken_in is not None and taken_in != body["metadata"]["namespace"]


def _record(body: Object) -> Object:
    """Return the backup's record, or an empty object if it has none or that of another backup."""
    record = parse_json_object(annotation(body, labels.RESULT))
    return record if record.get("backup") == _identity(body) else {}


def _identity(body: Object) -> list[object]:
    return [name_of(body), body["spec"].get("cluster"), body["spec"].get("destination")]
