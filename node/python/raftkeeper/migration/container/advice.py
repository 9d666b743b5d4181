"""Logs what to change in a deployment whose member cannot serve.

Everything is logged as an error, because charts set the log level to ERROR.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from enum import Enum
from pathlib import Path
from time import monotonic
from typing import NamedTuple

from raftkeeper.protocol.serving_state import ServingState
from raftkeeper.server.basics import limits
from raftkeeper.server.lifecycle.bootstrap import parse_members
from raftkeeper.server.lifecycle.serving import assess_serving
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.peers.peer_metrics import PeerError
from raftkeeper.server.settings.config import Config

log = get_logger(__name__)

PATIENCE_S = 10.0
"""How long a problem must last before it is logged. The strictest charts' liveness probes allow 30 s."""

GUIDE = "docs/operating/image-variants.md"

INTERRUPTED = {
    "reason": "this member was stopped before it had joined the ensemble; it continues where it stopped",
    "hint": "a joining member fails all probes. If its liveness probe stopped it, add a startupProbe or raise "
    "livenessProbe.failureThreshold",
}

_START_TOGETHER = (
    "In a StatefulSet, set podManagementPolicy: Parallel, and publishNotReadyAddresses: true on the headless "
    "Service. With Compose, do not make a member wait until another is healthy"
)


class Finding(Enum):
    """What an empty member has found at the address of another."""

    MEMBER = "is a member of an ensemble"
    SERVING = "serves clients, but does not accept this member on its peer port"
    JOINING = "has no data, but has seen an ensemble"
    EMPTY = "has no data"
    UNVERIFIED = "is running, but does not accept this member"
    ABSENT = "is unreachable"


class Advice(NamedTuple):
    """A problem and its fix."""

    event: str
    reason: str
    hint: str


class Reporter:
    """Logs a problem once it has lasted `PATIENCE_S`, and then periodically."""

    def __init__(self) -> None:
        self._event = ""
        self._due_s = 0.0

    def report(self, advice: Advice | None) -> None:
        """Note the current problem, or that there is none."""
        now_s, event = monotonic(), advice.event if advice else ""
        if event != self._event:
            self._event, self._due_s = event, now_s + PATIENCE_S
        elif advice is not None and now_s >= self._due_s:
            log.error(event, reason=advice.reason, hint=advice.hint)
            self._due_s = now_s + limits.MISSING_MEMBERS_LOG_INTERVAL_S


def explain_waiting(
    findings: Mapping[str, Finding],
    config: Config,
    marker: Path | None,
    errors: Sequence[PeerError],
) -> Advice:
    """Explain why an empty member still waits. `marker` is its record that it has found an ensemble, if it has one."""
    found = list(findings.values())
    reason = "; ".join(
        [f"{address} {finding.value}" for address, finding in findings.items()]
        + [error.message for error in errors]
    )
    voters = set(parse_members(config.ensemble.members).values()) or findings.keys()
    with_data = sum(findings.get(address) is Finding.MEMBER for address in voters)
    if Finding.SERVING in found or Finding.UNVERIFIED in found:
        hint = (
            "give all members the same RAFTKEEPER_PEER_SECRET and TLS settings. If that server is a single node, "
            "or checks certificates against an older list, restart it with the new ZOO_SERVERS, but only if it has a "
            "persistent volume. If it is ZooKeeper, migrate as in docs/migrating instead of with a rolling update"
        )
    elif Finding.MEMBER in found:
        hint = (
            f"check that the members can reach this one at {config.peer_address}, that no other member has its ID, "
            "and that the headless Service has publishNotReadyAddresses: true. The leader's log may say more"
        )
        if with_data <= len(voters) // 2:
            hint = (
                "only a majority with data can add this member, so start the missing members on their volumes, "
                f'and do not restart those that have data. If the volumes are lost, see "Lost quorum" in {GUIDE}. '
                f"If the ensemble has a leader, {hint}"
            )
    elif marker is not None or Finding.JOINING in found:
        hint = (
            "an ensemble existed, but no member with its data responds. Start the members on their volumes, and "
            "make the volumes persistent. To give up the data and create an empty ensemble, stop all members, and "
            f"delete their volumes or the directory {marker or 'raftkeeper/joining'} on each"
        )
    elif Finding.ABSENT in found:
        hint = (
            "a new ensemble forms only once all voting members run, or a sole voter and its observers. "
            f"{_START_TOGETHER}"
        )
    else:
        hint = (
            "only the member with the lowest ID creates an ensemble. Check its log, that all members have the same "
            "ZOO_SERVERS and different IDs, and that RAFTKEEPER_CONVERT_FROM is not set without data to convert"
        )
    event = "ensemble.cannot_form" if marker is None else "ensemble.cannot_join"
    return Advice(event, f"this member has no data and serves no clients: {reason}", hint)


async def watch_member(view: NodeView, *, listed: Collection[str], votes: bool) -> None:
    """Log the lasting problems of a running member, until canceled.

    Args:
        view: The node.
        listed: The peer addresses of the other listed members.
        votes: Whether this member is listed as a voter.
    """
    state_reporter, list_reporter = Reporter(), Reporter()
    while True:
        await asyncio.sleep(limits.HOUSEKEEPING_EVERY_S)
        state_reporter.report(_explain_state(view, votes=votes))
        list_reporter.report(await _explain_split(view, listed) or _explain_unlisted(view, listed))


def _explain_state(view: NodeView, *, votes: bool) -> Advice | None:
    serving, parts = assess_serving(view), view.parts
    if parts is None:
        return None
    if serving.state is ServingState.REMOVED:
        hint = f"to let it join again, delete {view.config.storage.data_dir} and restart it"
        return Advice("ensemble.not_a_member", serving.reason, hint)
    if serving.state in {ServingState.NO_QUORUM, ServingState.READ_ONLY}:
        errors = [error.message for error in parts.links.errors()] if parts.links else []
        hint = (
            f"start the other members on their volumes. {_START_TOGETHER}. If a majority of the volumes is lost, do "
            f'not restart this member, and see "Lost quorum" in {GUIDE}'
        )
        return Advice("ensemble.cannot_serve", "; ".join([serving.reason, *errors]), hint)
    is_caught_up = parts.driver.serving_gate.why_closed() is None
    if votes and is_caught_up and view.member_id in parts.core.membership.learners:
        return Advice(
            "ensemble.not_a_voter",
            f"this member (ID {view.member_id}) is listed as a participant, but does not vote",
            f"check the leader's log, or run `raftkeeper member promote {view.member_id}` there",
        )
    return None


async def _explain_split(view: NodeView, listed: Collection[str]) -> Advice | None:
    """Look for listed servers in another ensemble, such as nodes that each ran alone before they got the list."""
    if view.parts is None or view.transport is None or view.identity is None:
        return None
    linked = {one.address for one in view.parts.driver.members() if one.link_up}
    for address in sorted(set(listed) - linked):
        node = await view.transport.discover(address, limits.DISCOVERY_TIMEOUT_S)
        if node and node.member_id and node.cluster_id != view.identity.cluster_id:
            return Advice(
                "ensemble.split",
                f"{address} is listed, but belongs to another ensemble, so its clients see different data",
                "choose the ensemble whose data to keep. On the members of the other, move "
                f"{view.config.storage.data_dir} elsewhere while all of them are stopped",
            )
    return None


def _explain_unlisted(view: NodeView, listed: Collection[str]) -> Advice | None:
    members = view.parts.driver.members() if view.parts else ()
    gone = [one for one in members if not one.link_up and one.address not in listed]
    # A member at this one's own address is its former self, which the leader replaces.
    gone = [one for one in gone if one.address != view.config.peer_address]
    if not gone:
        return None
    names = ", ".join(f"{one.role} {one.id} at {one.address}" for one in gone)
    return Advice(
        "ensemble.unlisted_members",
        f"the ensemble still has members that are unreachable and not in this member's server list: {names}",
        "a shorter list does not remove members, and voters still count toward the quorum. If they are gone for "
        f"good, run `raftkeeper member remove {gone[0].id}` for each on the leader. If there is no leader, first "
        "start them again. If they were renamed, do not remove them, and look for peer.address_mismatch in the log",
    )
