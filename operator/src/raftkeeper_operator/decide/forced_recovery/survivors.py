"""What a forced recovery could start from: each pod's copy of the data, and the risk of choosing it.

The status shows the result, and `recovery_requests.py` judges a request by it. A request is therefore accepted only
if the status has offered it.

A recovery is possible in three situations:

-   The majority is lost, or truncated logs prevent an election (`quorum.py`).
-   The volumes have moved to other addresses (`address_change.py`).
-   The members are isolated, because their volumes were restored (`restored_volumes.py`).

Invariant: a copy has no warning only if no other copy is known to be ahead of it, and every voter's volume is
accounted for. The last backup counts as a copy, unless the administrator has chosen to return to restored volumes.
"""

from dataclasses import dataclass, replace

from raftkeeper_operator.api.status import CopyState, CopyStatus
from raftkeeper_operator.decide.availability.address_change import (
    describe_moved_loss,
    has_reported,
    moved_nodes,
    why_addresses_are_pending,
)
from raftkeeper_operator.decide.availability.last_copies import why_claim_needs_pod
from raftkeeper_operator.decide.availability.leaderless import why_leader_unreachable
from raftkeeper_operator.decide.availability.local_volumes import why_restart_strands
from raftkeeper_operator.decide.availability.lost_files import why_pods_must_stay
from raftkeeper_operator.decide.availability.quorum import (
    known_voters,
    logged_voters,
    needs_recovery,
    why_unavailable,
    why_volume_lost,
)
from raftkeeper_operator.decide.availability.rejoining import why_secrets_unusable
from raftkeeper_operator.decide.facts import Facts, Slot, quorum
from raftkeeper_operator.observe.ensemble import NodeStatus
from raftkeeper_operator.observe.observed_state import Pod

IF_RESTORED = "If the volumes were restored from copies, see docs/operating/restoring-volumes.md"


@dataclass(frozen=True, slots=True)
class RecoveryOptions:
    """The choices that an administrator has now."""

    blocked_by: str = ""
    """Why no recovery can start, whatever its survivor. Empty if one can."""
    waiting_for: str = ""
    """What the operator has yet to learn, which may change these options. Empty if they are final."""
    copies: tuple[CopyStatus, ...] = ()
    """The copies, the most recent first. Empty while `blocked_by` is set."""
    loss: str = ""
    """What a recovery loses, even from the most recent copy."""

    @property
    def proposed_survivor(self) -> str:
        """The pod that can be chosen without a warning, or '' if there is none."""
        safe = (copy.pod for copy in self.copies if copy.can_survive and not copy.warning)
        return next(safe, "")


@dataclass(frozen=True, slots=True)
class _Copy:
    """What is known about the volumes of one pod."""

    pod: str
    state: CopyState
    problem: str = ""
    """Why the copy cannot be the survivor, or '' if it can."""
    node: NodeStatus | None = None
    """The node's report, if the copy has a log whose position can be compared."""
    is_superseded: bool = False
    """Whether the copy is of a sole voter, and another copy has a later membership."""

    @property
    def position(self) -> tuple[int, ...]:
        """The key by which logs are ordered. Logs of one ensemble are compared as in a Raft election."""
        if self.node is None:
            return ()
        # A copy from after an earlier recovery is newer than any from before it.
        return self.node.recovery_epoch, not self.is_superseded, *self.node.log_end


def recovery_options(facts: Facts) -> RecoveryOptions:
    """Return the copies from which a forced recovery could start now, or why there can be none."""
    if why := why_pods_must_stay(facts) or why_no_request(facts) or _why_not_needed(facts):
        return RecoveryOptions(blocked_by=why)
    if why := why_isolation_is_held(facts):
        # That pod's log is not final, and offering only the others could lead to an older copy.
        return RecoveryOptions(blocked_by=why)
    if why_secrets_unusable(facts):
        # The operator may be about to issue the certificate, as when a recreated cluster wakes.
        why = f"it restarts every pod, but {why_secrets_unusable(facts)}"
        return RecoveryOptions(why, "usable Secrets")
    copies = _read_copies(facts)
    unknown = [
        copy for copy in copies if copy.state == "Unknown" and _is_voter_pod(facts, copy.pod)
    ]
    waiting_for = ", ".join(f"{copy.pod} ({copy.problem})" for copy in unknown)
    if not (facts.is_isolated or moved_nodes(facts) or needs_recovery(facts)):
        why = (
            "a majority of the voters' volumes is not known to be lost, so the ensemble can still "
            f"recover without data loss; see docs/runbook/quorum-lost.md. {IF_RESTORED}"
        )
        return RecoveryOptions(why, waiting_for)
    if _may_have_moved(facts, copies) and (pending := why_addresses_are_pending(facts)):
        return RecoveryOptions(f"it is waiting for {pending}", pending)
    statuses = tuple(_judge(facts, copy, copies, unknown) for copy in copies)
    return RecoveryOptions("", waiting_for, statuses, _describe_loss(facts))


def why_no_request(facts: Facts) -> str:
    """Return why the cluster can be neither isolated nor recovered now, or ''."""
    if facts.state.deleting:
        return "the cluster is being deleted"
    if facts.desired.paused:
        return "spec.paused is set"
    if facts.state.bootstrap is None:
        return "the cluster has not been set up yet; see status.plan"
    if facts.has_other_sites:
        # This operator can neither stop nor fence the members of another site.
        return (
            "the other sites may have a quorum. If they are lost for good, remove them from "
            "spec.multiSite.sites first"
        )
    return ""


def why_isolation_strands(facts: Facts, pod: Pod) -> str:
    """Return why restarting the pod in isolation would strand a copy that may become the survivor, or ''."""
    is_empty = pod.node is not None and pod.node.is_blank
    if pod.terminating or is_empty or not _is_voter_pod(facts, pod.name):
        return ""
    return why_restart_strands(facts, pod)


def why_isolation_is_held(facts: Facts) -> str:
    """Return why a pod that predates the isolation is not restarted, or '' if there is no such pod."""
    bootstrap = facts.state.bootstrap
    if bootstrap is None or not bootstrap.is_isolated:
        return ""
    for pod in (pod for pod in facts.state.pods if pod.uid in bootstrap.outdated_pods):
        if why := why_claim_needs_pod(facts, pod.name) or why_isolation_strands(facts, pod):
            return f"the isolation is on hold, and clients may still be served: {why}"
    return ""


def _why_not_needed(facts: Facts) -> str:
    """Return why there is no reason to compare the copies, or ''."""
    if facts.desired.hibernate:
        # The volumes may not have been replaced yet.
        return "spec.hibernate is set, so the members cannot report their logs"
    if facts.is_recovering:
        return "a recovery is already in progress; see status.plan"
    if facts.state.ensemble is not None:
        return f"the ensemble has a leader. {IF_RESTORED}"
    if why_leader_unreachable(facts) and not facts.is_isolated:
        return why_leader_unreachable(facts)
    if not (facts.known_cluster_id or facts.is_isolated or moved_nodes(facts)):
        bootstrap = facts.state.bootstrap
        if bootstrap is not None and bootstrap.open:
            return "the ensemble has not been created yet"
    return ""


# Reading the copies


def _read_copies(facts: Facts) -> list[_Copy]:
    """Return the copy of every pod that exists, will be created, or had a vote. The most recent comes first."""
    pods = _expected_pods(facts) | {v.pod for v in known_voters(facts) if facts.is_ours(v)}
    # Among equal logs, prefer a voter of the newest membership, which the cluster is likely to keep.
    voting = {voter.pod for voter in logged_voters(facts)}
    names = [*sorted(pods & voting), *sorted(pods - voting)]
    copies = [_read_copy(facts, pod) for pod in names]
    copies = [replace(copy, is_superseded=_is_superseded(copy, copies)) for copy in copies]
    return sorted(copies, key=lambda copy: copy.position, reverse=True)


def _is_superseded(copy: _Copy, copies: list[_Copy]) -> bool:
    """Return whether a copy is from a time with one voter, which another copy has outlived.

    A sole voter elects itself even in isolation. It then has the highest term, however old its data is.
    """
    node = copy.node
    if node is None or sum(member.votes for member in node.config) != 1:
        return False
    others = (other.node for other in copies if other.node is not None)
    return any(
        other.cluster_id == node.cluster_id and other.config_index > node.config_index
        for other in others
    )


def _expected_pods(facts: Facts) -> set[str]:
    """Return the pods that exist, or that the operator or a StatefulSet will create."""
    pods = {slot.pod for slot in facts.occupied_slots} | {pod.name for pod in facts.state.pods}
    for stateful_set in facts.state.stateful_sets:
        pods |= {Slot(stateful_set.name, ordinal).pod for ordinal in range(stateful_set.replicas)}
    return pods


def _read_copy(facts: Facts, pod: str) -> _Copy:
    node = _final_report(facts, pod)
    if node is None:
        return _read_silent_copy(facts, pod)
    if problem := node.corruption or node.diverged:
        return _Copy(pod, "Corrupt", problem)
    if node.state == "waiting":
        return _Copy(pod, "Empty", "it has no data")
    # Restored volumes may hold an earlier ensemble. Otherwise, only the cluster's own ensemble is recovered.
    if not facts.is_isolated and facts.cluster_id not in {"", node.cluster_id}:
        return _Copy(pod, "Foreign", f"it belongs to ensemble {node.cluster_id}")
    if not _is_voter_pod(facts, pod):
        return _Copy(pod, "Intact", "it is an observer", node)
    for volume in facts.volumes_at(Slot.of(pod)):
        if volume.terminating:
            # The recovery restarts the survivor, and Kubernetes would then delete its data.
            return _Copy(pod, "Intact", f"its volume {volume.name} is being deleted", node)
    return _Copy(pod, "Intact", "", node)


def _final_report(facts: Facts, name: str) -> NodeStatus | None:
    """Return the status of a node that has read its disk, or None if its log may still change."""
    pod, bootstrap = facts.state.pod(name), facts.state.bootstrap
    if pod is None or not has_reported(facts, Slot.of(name)):
        return None
    if facts.is_isolated and bootstrap is not None and pod.uid in bootstrap.outdated_pods:
        return None  # it started before the isolation, and may still have a leader
    return pod.node


def _read_silent_copy(facts: Facts, pod: str) -> _Copy:
    slot = Slot.of(pod)
    volume = facts.volume_at(slot)
    # An isolated pod's claim may be about to be restored, so only its node can say that it is empty.
    is_pending = facts.is_isolated and pod in _expected_pods(facts)
    if facts.node_in(pod) is None and not is_pending:
        if why := why_volume_lost(facts, slot):
            return _Copy(pod, "Lost", why)
        if volume is not None and volume.unbound:
            return _Copy(pod, "Empty", f"its volume {volume.name} was never bound")
    return _Copy(pod, "Unknown", why_unavailable(facts, pod) or "it is starting")


def _is_voter_pod(facts: Facts, pod: str) -> bool:
    return Slot.of(pod).stateful_set != facts.observer_set


def _may_have_moved(facts: Facts, copies: list[_Copy]) -> bool:
    """Return whether a possible survivor may have a new address, by which the order would name it."""
    memberships = [copy.node.config for copy in copies if copy.node is not None]
    if not memberships:
        return facts.is_isolated  # the survivor would be corrupt, and report no membership
    return not all(any(map(facts.is_ours, members)) for members in memberships)


# Judging the copies


def _judge(facts: Facts, copy: _Copy, copies: list[_Copy], unknown: list[_Copy]) -> CopyStatus:
    """Return a copy's entry in the status. `unknown` has the voters' copies that have not been reported."""
    warnings = []
    if not copy.problem:
        warnings = _doubts(facts, copy, copies, unknown)
    elif _is_last_resort(facts, copy, copies, unknown):
        warnings = ["it is corrupt, and the recovery stalls if it cannot read the data"]
    return CopyStatus(
        pod=copy.pod,
        state=copy.state,
        term=copy.node.last_term if copy.node else None,
        last_index=copy.node.last_index if copy.node else None,
        can_survive=not copy.problem or bool(warnings),
        problem=copy.problem or None,
        warning="; ".join(warnings) or None,
    )


def _is_last_resort(facts: Facts, copy: _Copy, copies: list[_Copy], unknown: list[_Copy]) -> bool:
    """Return whether a restored copy on which the node refuses to start may be the survivor.

    The recovery can use some such directories. But the other pods set their data aside before that is known, so this
    is allowed only if none of them has usable data.
    """
    has_alternative = bool(unknown) or any(not other.problem for other in copies)
    node = facts.node_in(copy.pod)
    is_corrupt = copy.state == "Corrupt" and node is not None and bool(node.corruption)
    is_restored_voter = facts.is_isolated and _is_voter_pod(facts, copy.pod)
    return is_restored_voter and is_corrupt and not has_alternative


def _doubts(facts: Facts, copy: _Copy, copies: list[_Copy], unknown: list[_Copy]) -> list[str]:
    """Return the reasons for which another copy is, or may be, more recent than this one."""
    doubts = []
    ensembles = _ensembles_to_compare(facts, copies)
    if len(ensembles) > 1:
        # The log positions of different ensembles cannot be compared.
        listed = ", ".join(sorted(ensembles))
        doubts.append(f"the cluster and its volumes belong to different ensembles ({listed})")
    elif ahead := [other.pod for other in copies if other.position > copy.position]:
        doubts.append(f"it is behind {', '.join(ahead)}")
    if unknown:
        listed = ", ".join(other.pod for other in unknown)
        doubts.append(f"{listed} may have a more recent log, or still serve clients")
    elif facts.is_isolated and (why := _why_minority(facts, copies)):
        doubts.append(why)
    if not facts.is_isolated and (why := _why_backup_is_ahead(facts, copy)):
        doubts.append(why)
    return doubts


def _why_backup_is_ahead(facts: Facts, copy: _Copy) -> str:
    """Return a warning if the last backup has committed entries that the copy lacks, or ''."""
    backup, node = facts.state.previous.last_backup, copy.node
    if backup is None or node is None or backup.cluster_id != node.cluster_id:
        return ""
    # A longer log from an earlier term ends with entries that were never committed.
    if (backup.index or 0) <= node.last_index and (backup.term or 0) <= node.last_term:
        return ""
    return (
        f"the backup {backup.name} is more recent (term {backup.term}, index {backup.index}); "
        "see docs/runbook/permanent-quorum-loss.md"
    )


def _ensembles_to_compare(facts: Facts, copies: list[_Copy]) -> set[str]:
    """Return the ensemble IDs that must agree before a copy is proposed.

    Each recovery changes the ID, so only the IDs from the latest recovery epoch on the volumes are compared.
    """
    nodes = [copy.node for copy in copies if copy.node is not None]
    epoch = max(node.recovery_epoch for node in nodes)
    found = {node.cluster_id for node in nodes if node.recovery_epoch == epoch}
    predates_recovery = facts.order is not None and epoch < facts.order.epoch
    if facts.cluster_id and not predates_recovery:
        found.add(facts.cluster_id)
    return found


def _why_minority(facts: Facts, copies: list[_Copy]) -> str:
    """Return a warning if fewer than a majority of the voters' volumes were restored, or ''.

    A StatefulSet creates an empty claim in place of one that has not been restored yet. Without a majority, the
    missing copies may have committed writes that none of these has.
    """
    newest = next(copy.node for copy in copies if copy.node is not None)
    voters = sum(member.votes for member in newest.config)
    restored = sum(
        copy.state in {"Intact", "Corrupt"}
        for copy in copies
        if _is_voter_pod(facts, copy.pod)  # an observer's copy is no part of a majority
    )
    if restored < quorum(voters):
        return f"only {restored} of {voters} voters' volumes have data"
    return ""


def _describe_loss(facts: Facts) -> str:
    if facts.is_isolated:
        loss = "Writes that were made after the survivor's copy are lost."
    elif moved_nodes(facts):
        loss = f"{describe_moved_loss(facts)}."
    else:
        loss = "Acknowledged writes that did not reach the survivor are lost, and cannot be identified."
    if reached := max((member.match_index for member in facts.state.previous.members), default=0):
        loss += f" The log had at least {reached} entries when the operator last saw a leader."
    return f"{loss} All sessions expire."
