"""Complete responses of the admin API. test_keeper_models.py compares the models that read them with openapi.json."""

from typing import Any

from raftkeeper_operator.clients.keeper_models import Status
from raftkeeper_operator.observe.admin_responses import read_status
from raftkeeper_operator.observe.ensemble import NodeStatus

IDENTITY = {
    "state": "starting",
    "member_id": 0,
    "cluster_id": "",
    "incarnation": "",
    "recovery_epoch": 0,
}
STARTING = {
    "version": "1.0.0",
    "feature_level": 0,
    "identity": IDENTITY,
    "state": "starting",
    "corruption": "",
    "reason": "",
    "progress": {"work": "", "idle_ms": 0},
    "peer_errors": [],
    "role": "starting",
    "leader_id": 0,
}
"""The status of a node that has not loaded its data."""
MEMBER = {
    "id": 1,
    "role": "voter",
    "address": "",
    "client_address": "",
    "zone": "",
    "priority": 1,
    "incarnation": "",
}
PROGRESS = MEMBER | {
    "match_index": 100,
    "caught_up": True,
    "active": True,
    "last_contact_ms": 5,
    "feature_level": 0,
    "ineligible": "",
    "fault": "",
    "unlinked": [],
    "restart_blocker": "",
    "stop": None,
    "stop_with_new_files": None,
    "removal": None,
}
MEMBERS = {
    "leader_id": 1,
    "term": 1,
    "config_index": 1,
    "commit_index": 100,
    "is_joint": False,
    "next_id": 2,
    "grant": None,
    "members": [PROGRESS],
}


def status_body(**fields: Any) -> dict[str, Any]:
    """Return a status with these fields. `identity` may be partial."""
    return STARTING | fields | {"identity": IDENTITY | fields.get("identity", {})}


def node_with(**fields: Any) -> NodeStatus:
    """Return what the operator reads from a status with these fields."""
    return read_status(Status.model_validate(status_body(**fields)))
