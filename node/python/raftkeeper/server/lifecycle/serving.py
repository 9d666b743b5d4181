"""Decides a member's `ServingState`. Nothing else may define whether a member is serving.

See docs/design/sessions.md#the-serving-state.
"""

from dataclasses import replace

from raftkeeper.protocol.serving_state import Serving, ServingState
from raftkeeper.raft import NO_MEMBER
from raftkeeper.server.ensemble.serving_gate import explain_no_leader
from raftkeeper.server.lifecycle.view import NodeParts, NodeView
from raftkeeper.server.peers.locator import GUIDE

NO_LEASE = (
    "the leader has not renewed this member's lease: check the network between the members, "
    "in both directions and with large packets"
)

NO_COMMITS = (
    "the log is stalled, because no quorum stores new entries: `raftkeeper status` says why"
)

BEHIND = "catching up after falling behind"

DRAINING = "this node is draining: clients are redirected to other members"

HELD = "no clients are admitted until the migration into this ensemble is complete"


def assess_serving(view: NodeView) -> Serving:
    """Return the member's current state with its reason.

    If several conditions hold, the cause wins over its effects, and a fault wins over draining.
    """
    if view.corruption:
        return Serving(ServingState.CORRUPT, view.corruption)
    if view.stopping:
        return Serving(ServingState.STOPPING, view.stopping)
    if view.parts is None:
        if view.identity is not None and view.identity.is_waiting:
            return Serving(ServingState.WAITING_TO_JOIN, "waiting for an ensemble")
        return Serving(ServingState.STARTING, _with_progress("reading the data", view))
    if view.transport is not None and view.transport.why_copy:
        # Its lack of a leader says nothing about the ensemble, and must not invite a forced recovery.
        return Serving(
            ServingState.CORRUPT, f"{view.transport.why_copy}; stop this node: see {GUIDE}"
        )
    if closed := view.parts.driver.serving_gate.why_closed():
        if closed.state is ServingState.CATCHING_UP and view.loading.latest.is_active:
            return Serving(closed.state, _with_progress("catching up", view))
        return closed
    if not view.serving_us:
        return Serving(ServingState.STARTING, "opening the client port")
    serving = _assess_open(view.parts, read_only_mode=view.config.client.read_only_mode)
    if serving.state is ServingState.CATCHING_UP and view.loading.latest.is_active:
        return replace(serving, reason=_with_progress(serving.reason, view))
    return serving


def _with_progress(reason: str, view: NodeView) -> str:
    report = view.loading.latest
    return f"{reason}: {report.describe()}" if report.is_active else reason


def _assess_open(parts: NodeParts, *, read_only_mode: bool) -> Serving:
    """Return the state of a member that accepts connections, which depends on how the engine treats a handshake."""
    driver = parts.driver
    health, has_leader = driver.storage_health, parts.core.leader_id != NO_MEMBER
    waits = "; ".join(driver.awaited_members.reported.values())
    if parts.writer.full:
        return Serving(ServingState.DISK_FULL, f"cannot create sessions: {parts.writer.full}")
    if parts.engine.read_only:
        if not has_leader:
            cause = explain_no_leader(parts.core)
        elif health.behind and health.reported:
            cause = Serving(ServingState.DISK_STALLED, health.behind)
        elif health.behind:
            cause = Serving(ServingState.CATCHING_UP, BEHIND, has_fallen_behind=True)
        else:
            # A new leader grants no lease before its first commit.
            cause = Serving(ServingState.NO_LEASE, waits or NO_LEASE, is_symptom=bool(waits))
        if read_only_mode and not (driver.draining or parts.engine.held):
            return Serving(ServingState.READ_ONLY, cause.reason, is_symptom=cause.is_symptom)
        return cause
    if not has_leader:
        return Serving(ServingState.ELECTING, explain_no_leader(parts.core).reason)
    if not driver.peering.may_serve:
        return Serving(ServingState.CATCHING_UP, "catching up with the new leader")
    if health.awaits_quorum and not health.reported:
        # This member's disk works. Only the leader knows whether other disks or a catch-up are to blame.
        return Serving(ServingState.LOG_STALLED, waits or NO_COMMITS, is_symptom=True)
    if health.stalled and not health.reported:
        return Serving(ServingState.CATCHING_UP, BEHIND, has_fallen_behind=True)
    if health.stalled:
        return Serving(ServingState.LOG_STALLED, health.stalled)
    if driver.draining:
        return Serving(ServingState.DRAINING, DRAINING)
    if parts.engine.held:
        return Serving(ServingState.HELD, HELD)
    if health.disk_fault:
        # This state promises full service, so every state that rejects sessions comes first.
        return Serving(ServingState.BUFFERING, health.reported)
    if awaited := driver.peering.voter_links.awaited(driver.clock.now_us()):
        reason = f"waiting for a link to member {min(awaited)}, without which the two could not elect a leader"
        return Serving(ServingState.LINKING, reason)
    return Serving(ServingState.SERVING)
