"""The copy of a finished backup's status in its annotation, which survives a restore of the namespace."""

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
        return status
    try:
        recorded = BackupStatus.model_validate(_record(body).get("status"))
    except pydantic.ValidationError:
        return status
    return (
        recorded.model_dump(by_alias=True, exclude_defaults=True)
        if recorded.phase in ENDED
        else status
    )


def is_from_other_namespace(body: Object) -> bool:
    """Return whether the backup was taken in another namespace, which may still rely on its file."""
    return _record(body).get("namespace") not in (None, body["metadata"]["namespace"])


def _record(body: Object) -> Object:
    record = parse_json_object(annotation(body, labels.RESULT))
    return record if record.get("backup") == _identity(body) else {}


def _identity(body: Object) -> list[object]:
    """Identify a backup, so that an edited copy of its manifest does not pass for a finished one."""
    return [name_of(body), body["spec"].get("cluster"), body["spec"].get("destination")]
