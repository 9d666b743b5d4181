"""HTTP handlers for a node's status and for moving its clients to other members."""

from dataclasses import asdict
from typing import Any

from raftkeeper.admin import monitoring
from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.membership_changes import MembershipChanges
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.admin.problems import disk_warnings
from raftkeeper.admin.routing import Call, Handlers
from raftkeeper.process.progress import ProgressTracker
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.addresses import format_address
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.protocol.admin_models.route import NoParameters
from raftkeeper.protocol.import_record import ImportRecord
from raftkeeper.protocol.problems import HAS_LOST_FILES
from raftkeeper.protocol.serving_state import ServingState
from raftkeeper.protocol.system_paths import IMPORT_RECORD
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.ensemble.views import MemberStatus
from raftkeeper.server.lifecycle.serving import assess_serving
from raftkeeper.server.lifecycle.view import NodeParts
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.memory.alarm import read_alarm

log = get_logger(__name__)

API_VERSION = 1


class NodeApi:
    """Handles the status, drain and shed endpoints of one node."""

    def __init__(self, node: NodeAccess) -> None:
        self._node = node

    def handlers(self) -> Handlers:
        return {
            routes.STATUS: self._status,
            routes.DRAIN: self._drain,
            routes.UNDRAIN: self._undrain,
            routes.SUPERUSER_TOKEN: self._superuser_token,
            routes.SHED: self._shed,
        }

    async def _status(self, _call: Call[NoParameters]) -> dict[str, Any]:
        return build_status(self._node)

    async def _superuser_token(self, _call: Call[models.TokenRequest]) -> models.SuperuserToken:
        """Return the superuser token, and schedule it to expire within a minute.

        This grants no new access, because an administrator can already read the data and replace
        members.
        """
        token = self._node.view.superuser_token
        if token is None:
            raise AdminApiError(
                Code.NOT_SERVING,
                "this node has no superuser token, because it is not serving",
                "use another member",
            )
        return {"token": token.disclose().hex()}

    async def _drain(self, call: Call[models.Drain]) -> models.DrainResult:
        """Drain the node, transferring leadership first so that it can be stopped once its clients have left."""
        leadership, timeout_s = call.params.leadership, call.params.timeout_ms / 1000
        operations = self._node.operations()
        kept = await self._transfer_leadership(timeout_s) if leadership else ""
        clients_left = await operations.drain(leadership=leadership, timeout_s=timeout_s)
        result = models.DrainResult(
            operation="drain",
            leadership=kept,
            clients_left=clients_left,
            leader_id=self._node.status().leader_id,
        )
        log.info("admin.drain", **result)
        return result

    async def _transfer_leadership(self, timeout_s: float) -> str:
        """Transfer leadership away if this member is the leader. Return why the transfer failed, or '' otherwise."""
        status = self._node.status()
        if status.leader_id != status.member_id:
            return ""
        changes = MembershipChanges(self._node, self._node.operations(), None)
        try:
            await changes.transfer(0, leaving=status.member_id, timeout_s=timeout_s)
        except AdminApiError as error:
            return f"kept: {error}"
        return ""

    async def _undrain(self, _call: Call[models.Operation]) -> models.UndrainResult:
        self._node.operations().undrain()
        log.info("admin.undrain")
        return {"operation": "undrain"}

    async def _shed(self, call: Call[models.Shed]) -> models.ShedResult:
        """Disconnect some clients so that they move to other members.

        If the request includes a `round` number, clients are disconnected only if it is the next round. A retry
        therefore does not disconnect more clients.
        """
        if not self._node.status().leader_id:
            raise AdminApiError(
                Code.NO_LEADER,
                "there is no leader, so disconnected clients could not resume their sessions",
                "retry after the election",
            )
        operations = self._node.operations()
        shed = operations.shed(call.params.count, call.params.imbalance, call.params.round)
        result = models.ShedResult(operation="shed", shed=shed, changed=shed > 0)
        log.info("admin.shed", **result)
        return result


def build_status(node: NodeAccess) -> dict[str, Any]:
    """Return the body of GET /v1/status. Most fields are absent until the data is loaded."""
    view = node.view
    identity, serving = view.identity, assess_serving(view)
    report: dict[str, Any] = {
        "api": API_VERSION,
        "version": view.version,
        "feature_level": FEATURE_LEVEL,
        "uptime_ms": view.uptime_ms,
        "host": view.host_name,
        "identity": {
            "state": _identity_state(node),
            "cluster_id": identity.cluster_id.hex() if identity and identity.member_id else "",
            "member_id": identity.member_id if identity else 0,
            "incarnation": identity.incarnation.hex() if identity else "",
            "recovery_epoch": identity.recovery_epoch if identity else 0,
        },
        "ready": serving.state.is_ready,
        "state": serving.state,
        "corruption": view.corruption,
        "reason": serving.reason,
        "fallen_behind": serving.has_fallen_behind,
        "progress": _describe_work(view.loading),
        "peer_errors": list(map(asdict, view.transport.errors())) if view.transport else [],
        "client_address": format_address(view.config.client.listen, view.config.client.port),
        "applications_sha256": view.applications.sha256 if view.applications else None,
        "pins_certificates": True,
    }
    parts = view.parts
    if parts is None:
        return {**report, "role": role_without_data(serving.state), "leader_id": 0}
    status = node.status()
    index, _, digest = parts.engine.digest()
    record = ImportRecord.decode(parts.engine.znode_data(IMPORT_RECORD) or b"")
    return {
        **report,
        "role": status.role,
        "leader_id": status.leader_id,
        "leader_age_ms": parts.driver.leader_placement.leader_age_ms,
        "term": status.term,
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "last_index": status.last_index,
        "has_tree": parts.driver.serving_gate.has_tree,
        "last_term": parts.core.log.last_term,
        "lost_tail": _lost_tail(parts),
        "ensemble_feature_level": status.level_in_use,
        "quota_enforcement": "on" if node.view.config.features.enforce_quotas else "off",
        "config_index": status.config_index,
        "config": [describe_member(member) for member in node.members()],
        "next_id": node.next_id(),
        "is_joint": status.is_joint,
        "transferring_to": status.transferring,
        "draining": parts.driver.draining,
        "held": parts.engine.held,
        "diverged": status.diverged,
        "zxid": f"0x{parts.engine.last_zxid:x}",
        "digest": {"index": index, "value": f"{digest:016x}"},
        "clients": parts.clients.connected,
        "import": asdict(record) if record is not None else None,
        "shed_rounds": [asdict(done) for done in node.operations().shed_rounds()],
        "disk": _disk(node, parts),
        "memory": _memory(node, parts),
        "snapshot": {
            "running": parts.snapshotter.running,
            "last_index": parts.snapshotter.last_index,
            "last_ms": parts.snapshotter.last_ms,
            "taken": parts.snapshotter.taken,
            "failed": parts.snapshotter.failed,
            "progress": _describe_work(parts.snapshotter.progress),
        },
    }


def describe_member(member: MemberStatus) -> models.Member:
    """Return a member's replicated attributes, which are the same on every node."""
    return {
        "id": member.id,
        "role": member.role,
        "address": member.address,
        "client_address": member.client_address,
        "zone": member.zone,
        "priority": member.priority,
        "incarnation": member.incarnation.hex(),
    }


def role_without_data(state: ServingState) -> str:
    """Return the role to report while the node's data is not loaded yet."""
    roles = {ServingState.CORRUPT: "corrupt", ServingState.WAITING_TO_JOIN: "waiting"}
    return roles.get(state, "starting")


def _describe_work(tracker: ProgressTracker) -> models.WorkStatus:
    report = tracker.latest
    return {"work": report.describe() if report.is_active else "", "idle_ms": tracker.idle_ms}


def _lost_tail(parts: NodeParts) -> dict[str, int] | None:
    term, index = parts.core.lost_tail
    return {"term": term, "index": index} if parts.core.has_lost_entries else None


def _identity_state(node: NodeAccess) -> str:
    identity = node.view.identity
    if identity is None:
        return "starting"
    return "waiting" if identity.is_waiting else "member"


def _memory(node: NodeAccess, parts: NodeParts) -> dict[str, Any]:
    monitor = node.view.memory
    return {
        **asdict(read_alarm(parts.engine)),
        "capacity_bytes": monitor.budget.state_bytes,
        "limit_bytes": monitor.limit.limit_bytes,
        "limit_source": monitor.limit.source,
        "used_bytes": monitor.used_bytes,
        # The state size overstates small znodes, and the allocated memory includes the space of deleted ones.
        "tree_bytes": min(parts.engine.state_size()),
        "znodes": parts.engine.metrics()["znode_count"],
    }


def _disk(node: NodeAccess, parts: NodeParts) -> dict[str, Any]:
    config = monitoring.configuration(node.view)
    volumes = parts.retention.volumes
    return {
        "writes_rejected": parts.writer.full,
        "warning": " and ".join(disk_warnings(node.view)),
        "lost_files": HAS_LOST_FILES if parts.retention.missing_files.problem else "",
        "log_bytes": config["dataLogSize"],
        "snapshot_bytes": config["dataDirSize"],
        "free_bytes": next((one.free_bytes for one in volumes if one.has_snapshots), -1),
        "log_free_bytes": next((one.free_bytes for one in volumes if one.has_log), -1),
        "log_first_index": parts.core.first_index,
    }
