"""Adds the leader's verdicts to a modeled membership, using the node's own rule."""

from collections.abc import Collection
from dataclasses import asdict, replace

from raftkeeper.protocol.disruption import GrantStatus, Standing, check_disruption
from raftkeeper_operator.observe.ensemble import DisruptionVerdict, Ensemble, Member

LEADER_NEW_MS = 3_000
"""Three election timeouts of the operator's default settings."""


def judged(ensemble: Ensemble, now_ms: int, drained: Collection[int] = ()) -> Ensemble:
    """Return the membership with each member's verdicts. `drained` has the IDs of the draining members."""
    standings = {member.id: _standing(member, ensemble, drained) for member in ensemble.members}
    grant = GrantStatus(**asdict(ensemble.grant)) if ensemble.grant else None

    def judge(
        member: Member, *, removal: bool = False, new_files: bool = False
    ) -> DisruptionVerdict:
        verdict = check_disruption(
            standings[member.id],
            list(standings.values()),
            grant,
            removal=removal,
            is_changing=not ensemble.settled,
            is_leader_new=now_ms - ensemble.leader_since_ms < LEADER_NEW_MS,
            new_files=new_files,
        )
        return DisruptionVerdict(**vars(verdict))

    members = tuple(
        replace(
            member,
            stop=judge(member),
            stop_with_new_files=judge(member, new_files=True),
            removal=judge(member, removal=True),
        )
        for member in ensemble.members
    )
    return replace(ensemble, members=members)


def _standing(member: Member, ensemble: Ensemble, drained: Collection[int]) -> Standing:
    in_sync = member.id == ensemble.leader_id or (member.active and member.caught_up)
    fault = member.fault if in_sync else "is not in sync with the leader"
    return Standing(
        member.id,
        member.role != "learner",
        member.active,
        fault,
        member.id in drained,
        unlinked=member.unlinked,
        restart_blocker=member.restart_blocker,
    )
