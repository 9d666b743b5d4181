"""Formats the output tables of `member list`."""

import shutil
from collections.abc import Sequence

from raftkeeper.cli.output import format_table, format_value, paragraph
from raftkeeper.client.admin import AdminError
from raftkeeper.protocol.admin_models.ensemble import MemberProgress, Members, Status
from raftkeeper.protocol.disruption import explain_grant
from raftkeeper.protocol.member_reports import STALLED_DISK, is_catching_up

STATUS_COLUMNS = "ENDPOINT ID ROLE LEADER TERM COMMIT APPLIED CLIENTS LEVEL".split()
MEMBER_COLUMNS = "ID ROLE STATE MATCH LAG CONTACT ADDRESS ZONE".split()


def format_statuses(statuses: dict[str, Status | AdminError]) -> str:
    """Format one row per endpoint, followed by any errors and warnings."""
    rows: list[Sequence[object]] = [STATUS_COLUMNS]
    notes = []
    for endpoint, status in statuses.items():
        if isinstance(status, AdminError):
            rows.append([endpoint, *[None] * (len(STATUS_COLUMNS) - 1)])
            notes.append(str(status))
            continue
        rows.append(
            [
                endpoint,
                status["identity"]["member_id"] or None,
                status["role"],
                status["leader_id"] or "none",
                *map(status.get, ("term", "commit_index", "applied_index", "clients")),
                _feature_level(status),
            ]
        )
        if warning := _warning(status):
            notes.append(f"{endpoint}: {warning}")
        if (memory := status.get("memory")) and memory["level"] in {"warning", "alarm"}:
            notes.append(f"{endpoint}: memory {memory['level']}: {memory['reason']}")
    return "\n".join([_fit_table(rows, "COMMIT"), *map(paragraph, notes)])


def format_members(endpoint: str, membership: Members) -> str:
    """Format one row per member, with its lag behind the leader's commit index."""
    title = (
        f"Leader {membership['leader_id'] or 'none'}, term {membership['term']}, "
        f"config index {membership['config_index']}"
        f"{', membership change in progress' if membership['is_joint'] else ''}"
        f", according to {endpoint}"
    )
    rows: list[Sequence[object]] = [MEMBER_COLUMNS]
    notes = []
    for member in membership["members"]:
        # A new leader's match index is 0 until the member acknowledges an entry, whatever its log has.
        match, contact_ms = member["match_index"] or None, member["last_contact_ms"]
        rows.append(
            [
                member["id"],
                member["role"],
                _replication_state(member),
                match,
                None if match is None else max(0, membership["commit_index"] - match),
                None if contact_ms is None else f"{contact_ms} ms",
                member["address"],
                member["zone"],
            ]
        )
        if member["ineligible"]:
            notes.append(f"member {member['id']} is not eligible to lead: {member['ineligible']}")
    if grant := membership["grant"]:
        notes.append(explain_grant(grant.member_id, grant.holder))
    return "\n".join([paragraph(title), "", _fit_table(rows, "ADDRESS"), *map(paragraph, notes)])


def _fit_table(rows: Sequence[Sequence[object]], split_before: str) -> str:
    """Format a table. If it is wider than the terminal, split it into two that share the first column."""
    table = format_table(rows)
    if max(map(len, table.splitlines())) <= shutil.get_terminal_size().columns:
        return table
    split = rows[0].index(split_before)
    left = format_table(row[:split] for row in rows)
    right = format_table([row[0], *row[split:]] for row in rows)
    return f"{left}\n\n{right}"


def _replication_state(member: MemberProgress) -> str:
    if member["active"] is None:
        return "connected" if member["link_up"] else "disconnected"
    if not member["active"]:
        return "unreachable"
    if member["ineligible"] == STALLED_DISK:
        return "stalled"
    if member["state"] == "snapshot":
        return "snapshot"
    if is_catching_up(member["ineligible"] or ""):
        return "catching-up"
    return "in-sync" if member["caught_up"] else "lagging"


def _feature_level(status: Status) -> str:
    """Format the ensemble's feature level, and also the member's highest supported level if that is different."""
    active, supported = status.get("ensemble_feature_level"), status["feature_level"]
    return format_value(active) if active in (None, supported) else f"{active} of {supported}"


def _warning(status: Status) -> str:
    if status.get("diverged"):
        return status["diverged"]
    if status["identity"]["state"] == "waiting":
        return f"waiting to be added, incarnation {status['identity']['incarnation']}"
    if (disk := status.get("disk")) and disk["writes_rejected"]:
        return disk["writes_rejected"]
    return "" if status["ready"] else status["reason"]
