"""The rule for an ensemble's health. Its inputs come from `probes.py`, or from the admin API."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import NamedTuple

from raftkeeper.client.probes import MemberReport
from raftkeeper.protocol.problems import (
    NO_APPLICATIONS,
    NOT_IN_SYNC,
    Problem,
    ProblemKind,
    Runbook,
    find_waiting,
)
from raftkeeper.protocol.serving_state import ServingState
from raftkeeper.text.wording import count

DRAINED = "is drained, so it accepts no clients"

_NONE_SERVES = "no reachable member is serving clients"
_URGENCY: dict[str, int] = {runbook: rank for rank, runbook in enumerate(Runbook)}
_STATES_WITHOUT_LEADER = frozenset({ServingState.ELECTING, ServingState.NO_QUORUM})
_STATES_WITH_PROGRESS = frozenset({ServingState.STARTING, ServingState.CATCHING_UP})
"""The states whose reason says what the member is doing, such as "catching up: replaying the log (42%)"."""


class Health(StrEnum):
    """The overall state of an ensemble."""

    HEALTHY = "healthy"
    UNKNOWN = "unknown"
    """No problem is known, but a member that was reached did not reveal its own, or a majority did not respond."""
    DEGRADED = "degraded"
    """Serving, but with at least one problem."""
    UNAVAILABLE = "unavailable"
    """No reachable member accepts sessions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberCondition:
    """The state of one member, used as input to `assess_health`. It is read from the client port or the admin API."""

    id: int | None
    name: str
    voter: bool
    peer_address: str = ""
    """The member's peer address according to the membership, or '' if that is unknown."""
    responded: bool
    error: str = ""
    """Why the member did not respond. Empty if no request was sent, because its address is unknown."""
    refused: bool = False
    """Whether its client port refused the request. Unlike a timeout, that is rarely due to the caller's network."""
    state: ServingState | None = None
    """None if the member did not respond, or is not serving and does not say why."""
    reason: str = ""
    """Why the member is in that state."""
    in_sync: bool | None = None
    """Whether the leader reports the member in sync, or None if that is unknown."""
    standalone: bool = False
    problems: tuple[Problem, ...] = ()
    """The problems that the member reports. The leader's include those of the members that are behind."""
    why_unchecked: str = ""
    """Why the member's problems are unknown although it was reached, or ''."""
    applications: str = ""
    """The fingerprint of the lines of `auth.applications_file` in force, or '' if that is unknown."""
    replication: tuple[int, int] | None = None
    """The number of voters in sync and the total number of voters. Only the leader reports these."""


class Assessment(NamedTuple):
    """The health of an ensemble."""

    health: Health
    reason: str
    """The message of the first problem, or a summary if there are none."""
    problems: tuple[Problem, ...]
    """The current problems, most urgent first."""


def assess_reports(reports: Sequence[MemberReport]) -> Assessment:
    """Return the health of an ensemble from the result of `probe_ensemble`."""
    peers = {member for report in reports for member in report.peers}
    observers = {member for report in reports for member in report.observers}
    addresses = {peer: one for report in reports for peer, one in report.peer_addresses.items()}
    leader = next((one.metrics for one in reports if "synced_followers" in one.metrics), {})
    voters_in_sync = int(leader.get("synced_followers", 0)) + 1
    voters = int(leader.get("quorum_size", len(reports) - len(observers)))
    # The leader reports only totals, so a member is known to be in sync only if all of its kind are.
    in_sync = {
        True: voters_in_sync >= voters,
        False: int(leader.get("synced_observers", 0)) >= len(observers),
    }
    return assess_health(
        [
            MemberCondition(
                id=report.id,
                name=f"member {report.id}" if report.id else report.address,
                voter=report.id in peers - observers or not peers,
                peer_address=addresses.get(report.id or 0, ""),
                responded=report.responded,
                error="" if report.responded or report.why_unchecked else report.error,
                refused=report.refused,
                state=report.state,
                reason=report.reason,
                in_sync=True if leader and in_sync[report.id not in observers] else None,
                standalone=report.role == "standalone",
                problems=report.problems,
                why_unchecked=report.why_unchecked,
                applications=report.applications,
                replication=(voters_in_sync, voters)
                if leader and report.metrics is leader
                else None,
            )
            for report in reports
        ],
        {report.address: report.cluster_id for report in reports if report.cluster_id},
    )


def assess_health(
    members: Sequence[MemberCondition], cluster_ids: Mapping[str, str] | None = None
) -> Assessment:
    """Return the ensemble's health and problems. Every tool that reports health uses this rule.

    The first problem is the headline, so a cause comes before its symptoms (docs/design/tools.md#diagnoses).
    `cluster_ids` has the cluster ID that each address has reported.
    """
    unchecked = _find_unchecked(members)
    if unchecked and not any(member.responded for member in members):
        # A member that rejects the request is running, and may well be serving.
        return Assessment(Health.UNKNOWN, unchecked[0].message, tuple(unchecked))
    is_serving = any(member.state and member.state.is_serving for member in members)
    problems = [problem for member in members for problem in _list_problems(member, members)]
    stalled = [member for member in members if has_stalled_disk(member.id, problems)]
    waits = _find_waits(members, problems)
    if stalled or waits:
        # Every member reports a stalled log if most disks hang, or if the quorum needs a member that is behind.
        problems = [one for one in problems if one.kind != ProblemKind.STALLED_LOG]
    # Members report a problem of the shared state separately, with slightly different figures.
    shared = {one.runbook: one for m in members for one in m.problems if one.member_id is None}
    problems += [*shared.values(), *_find_different_lists(members)]
    problems = sorted(dict.fromkeys(problems), key=_rank)
    summary = (
        "standalone node" if all(m.standalone for m in members) else "the ensemble has a leader"
    )
    # Use the leader's count of synced followers, because a member can be healthy but unreachable from this host.
    in_sync, voters = next((m.replication for m in members if m.replication), (0, 0))
    if voters:
        summary = f"{in_sync} of {voters} voters in sync"
    if waits:
        # Opening a session is a write. The ensemble has a leader, so a member that lacks its lease is a symptom.
        is_serving = False
        symptoms = {Runbook.NO_LEADER, Runbook.QUORUM_LOST}
        others = [one for one in problems if one.runbook not in symptoms and one not in waits]
        problems = [*waits, *others]
    elif not is_serving:
        others = [one for one in problems if one.runbook != Runbook.NO_LEADER]
        outage = _explain_outage(members, stalled, problems)
        if outage is None:
            cause = _find_cause(problems)
            outage = replace(cause, message=f"{_NONE_SERVES}: {cause.message}")
            others = [one for one in others if one != cause]
        problems = [outage, *others]
    elif in_sync < voters:
        is_down = any(member.voter and not member.responded for member in members)
        runbook = Runbook.MEMBER_DOWN if is_down else Runbook.MEMBER_LAGGING
        # The count is a symptom. It follows the problems that can cause it, and shares the page of the first.
        causes = [one for one in problems if _rank(one) <= _URGENCY[Runbook.MEMBER_LAGGING]]
        runbook_name = next((one.runbook for one in causes if one.member_id), runbook)
        tally = Problem(runbook=runbook_name, message=f"{summary}, {voters // 2 + 1} needed")
        problems.insert(len(causes), tally)
    if split := _find_split(cluster_ids or {}):
        # Every other finding assumes one ensemble, and may be a symptom.
        problems.insert(0, split)
    if not problems and not unchecked:
        unchecked = _find_silent_majority(members)
    if unchecked and not problems:
        return Assessment(Health.UNKNOWN, unchecked[0].message, tuple(unchecked))
    problems += unchecked
    if not problems:
        # The ensemble reports no fault of these members, so the caller probably has no route to them.
        if unreached := [member.name for member in members if not member.responded]:
            summary += f"; not reached, so not checked: {', '.join(unreached)}"
        return Assessment(Health.HEALTHY, summary, ())
    health = Health.DEGRADED if is_serving else Health.UNAVAILABLE
    return Assessment(health, problems[0].message, tuple(problems))


def has_stalled_disk(member_id: int | None, problems: Sequence[Problem]) -> bool:
    """Return whether an ensemble's problems say that this member's own disk is stalled."""
    return any(
        one.member_id == member_id and one.kind == ProblemKind.STALLED_DISK for one in problems
    )


def _find_waits(members: Sequence[MemberCondition], problems: Sequence[Problem]) -> list[Problem]:
    """Return the leader's reports that writes wait for a member to catch up, unless its disk keeps it from that."""
    full = {member.id for member in members if member.state is ServingState.DISK_FULL}
    waits = {
        one.member_id: one
        for member in members
        for one in member.problems
        if one.kind == ProblemKind.WRITES_WAIT
    }
    return [
        wait
        for member_id, wait in waits.items()
        if member_id not in full and not has_stalled_disk(member_id, problems)
    ]


def _rank(problem: Problem) -> float:
    # A missing link does no harm until the next election, and its cause is often a fault of the member at its far end.
    if problem.kind == ProblemKind.MISSING_LINK:
        return _URGENCY[Runbook.MEMBER_LAGGING] + 0.5
    return _URGENCY.get(problem.runbook, len(_URGENCY))


def _find_unchecked(members: Sequence[MemberCondition]) -> list[Problem]:
    """Return one problem for each reason for which members did not reveal their own."""
    names: dict[str, list[str]] = {}
    for member in members:
        if member.why_unchecked:
            names.setdefault(member.why_unchecked, []).append(member.name)
    return [
        Problem(
            runbook=Runbook.NOT_CHECKED, message=f"not checked, because {why} ({', '.join(who)})"
        )
        for why, who in names.items()
    ]


def _find_silent_majority(members: Sequence[MemberCondition]) -> list[Problem]:
    """Return a problem if too few voters responded to confirm a quorum.

    The leader's word is not enough. It counts a voter as in sync for a while after that voter has failed.
    """
    voters = {member.name for member in members if member.voter}
    silent = voters - {member.name for member in members if member.responded}
    reached, quorum = len(voters) - len(silent), len(voters) // 2 + 1
    if not silent or reached >= quorum:
        return []
    message = (
        f"only {reached} of {len(voters)} voters responded, and a quorum needs {quorum}; "
        f"not reached: {', '.join(sorted(silent))}"
    )
    return [Problem(runbook=Runbook.NOT_CHECKED, message=message)]


def _find_split(cluster_ids: Mapping[str, str]) -> Problem | None:
    """Return a problem if the addresses lead to more than one ensemble."""
    ensembles: dict[str, list[str]] = {}
    for address, cluster_id in cluster_ids.items():
        ensembles.setdefault(cluster_id, []).append(address)
    if len(ensembles) < 2:
        return None
    groups = " and ".join(
        f"cluster {cluster_id[:8]} ({', '.join(addresses)})"
        for cluster_id, addresses in ensembles.items()
    )
    message = f"the servers belong to {len(ensembles)} different ensembles: {groups}"
    return Problem(runbook=Runbook.CLUSTER_ID_MISMATCH, message=message)


def _find_different_lists(members: Sequence[MemberCondition]) -> list[Problem]:
    """Return a problem if the members that serve clients do not confine them alike.

    No member reports this problem itself, so it keeps none from being stopped while an edit reaches the others.
    """
    groups: dict[str, dict[str, None]] = {}
    for member in members:
        if member.applications and member.state and member.state.is_serving:
            groups.setdefault(member.applications, {})[member.name] = None
    if len(groups) < 2:
        return []
    lists = " and ".join(
        f"{'no file' if fingerprint == NO_APPLICATIONS else f'list {fingerprint[:8]}'} ({', '.join(names)})"
        for fingerprint, names in groups.items()
    )
    message = f"the members enforce different lines of auth.applications_file: {lists}"
    return [Problem(runbook=Runbook.LISTS_DIFFER, message=message)]


def _list_problems(member: MemberCondition, members: Sequence[MemberCondition]) -> list[Problem]:
    """Return one member's problems: why it does not serve or follow the leader, and those that it reports."""
    others = [other for other in members if other.id != member.id]
    not_own = {None, *(other.id for other in others)}
    own = [one for one in member.problems if one.member_id not in not_own]
    of_state = _find_lost_member(member, others) or _find_member_problem(member)
    # A member says best what is wrong with it. If it does not respond, the leader may still be in contact with it.
    if of_state is None or not member.responded:
        relayed = (one for other in others for one in other.problems if one.member_id is not None)
        of_state = next((one for one in relayed if one.member_id == member.id), of_state)
    if of_state is None:
        return own
    if of_state.kind == ProblemKind.STALLED_DISK:
        # The state names the stalled disk too, and says what follows from it.
        own = [one for one in own if one.kind != ProblemKind.STALLED_DISK]
    return [of_state, *own]


def _find_lost_member(member: MemberCondition, others: Sequence[MemberCondition]) -> Problem | None:
    """Return how to complete a replacement, if another member runs at the address of one that is gone."""
    if member.responded or member.in_sync or not member.peer_address:
        return None
    running = (one for one in others if one.responded or one.in_sync)
    successor = next((one for one in running if one.peer_address == member.peer_address), None)
    if successor is None:
        return None
    needs_promotion = member.voter and not successor.voter
    command = f"replace {member.id} {successor.id}" if needs_promotion else f"remove {member.id}"
    # The advice has a condition, because a member that has kept its data can return at another address
    # (docs/design/membership.md#moves-and-copies).
    message = (
        f"{member.name} is unreachable, and {successor.name} has its address; "
        f"if {member.name} has lost its data, run `raftkeeper member {command}`"
    )
    return Problem(runbook=Runbook.MEMBER_DOWN, message=message, member_id=member.id)


def _find_member_problem(member: MemberCondition) -> Problem | None:
    """Return why a member does not serve clients or follow the leader, or None if it does."""
    state, runbook, kind = member.state, Runbook.MEMBER_DOWN, ""
    if not member.responded:
        # The leader's count means only that the member has the log, and not that it accepts clients.
        if (member.in_sync and not member.refused) or not member.error:
            return None
        phrase = f"is unreachable ({member.error})"
    elif state is None:
        phrase = "is not serving clients"
    elif not state.is_ready:
        phrase, runbook, kind = state.fault or DRAINED, state.runbook, state.problem_kind
        if state in _STATES_WITH_PROGRESS and member.reason:
            phrase = f"is {member.reason}"
    elif member.in_sync is False:
        phrase, runbook = NOT_IN_SYNC, Runbook.MEMBER_LAGGING
    else:
        return None
    return Problem(
        runbook=runbook, message=f"{member.name} {phrase}", member_id=member.id, kind=kind
    )


def _explain_outage(
    members: Sequence[MemberCondition],
    stalled: Sequence[MemberCondition],
    problems: Sequence[Problem],
) -> Problem | None:
    """Return why no member serves clients, or None if the ensemble's state does not say and a member's fault must.

    `stalled` are the members with a stalled disk.
    """
    voters = {member.name: member for member in members if member.voter}.values()
    # The leader reports only on members that it is in contact with. Their client ports may be closed.
    relayed = {one.member_id for member in members for one in member.problems if one.member_id}
    relayed -= find_waiting(problems)
    reached = sum(bool(v.responded or v.why_unchecked or v.id in relayed) for v in voters)
    quorum = len(voters) // 2 + 1
    votes = f"{reached} of {count(len(voters), 'voter')}, {quorum} needed"
    # Only a member that has a leader reports that it is held or drained.
    if any(member.state is ServingState.HELD for member in members):
        message = "the ensemble is held for a migration, so it accepts no clients"
        return Problem(runbook=Runbook.IMPORTING, message=message)
    has_leader = any(member.state is ServingState.DRAINING for member in members)
    if not any(member.responded for member in members):
        return Problem(runbook=Runbook.QUORUM_LOST, message="no member responded")
    if reached < quorum and not has_leader:
        return Problem(runbook=Runbook.QUORUM_LOST, message=f"no quorum: reached {votes}")
    truncated = {one.member_id for one in problems if one.runbook == Runbook.LOG_TRUNCATED}
    if not has_leader and (names := [voter.name for voter in voters if voter.id in truncated]):
        message = f"no leader is elected, and the log is truncated on {', '.join(names)}"
        return Problem(runbook=Runbook.LOG_TRUNCATED, message=message)
    # Votes need a disk too, so this comes before the lack of a leader.
    hung = {member.name: member.id for member in stalled if member.voter}
    if hung and reached - len(hung) < quorum:
        disks = "disks" if len(hung) > 1 else "disk"
        message = f"writes wait for the stalled {disks} of {', '.join(hung)}"
        return Problem(
            runbook=Runbook.STORAGE_STALL, message=message, member_id=next(iter(hung.values()))
        )
    if all(member.state in _STATES_WITHOUT_LEADER for member in members if member.responded):
        return Problem(runbook=Runbook.NO_LEADER, message="no reachable member has a leader")
    if has_leader:
        return Problem(runbook=Runbook.MEMBER_DRAINED, message=_NONE_SERVES)
    return None


def _find_cause(problems: Sequence[Problem]) -> Problem:
    """Return the fault that best explains an outage. `problems` are in order of urgency."""
    # One member lacks a leader because of what is wrong with the others.
    faults = [one for one in problems if _rank(one) <= _URGENCY[Runbook.MEMBER_LAGGING]]
    return next((one for one in faults if one.runbook != Runbook.NO_LEADER), problems[0])
