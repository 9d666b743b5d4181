"""Describes what a command did to a member, for the checkers and for the goals of a search."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from harness.explorer.bounds import FIRST_TERM, Goal
from harness.explorer.steps import LEASE_TOKENS
from harness.scenarios.cluster_runner import ClusterScenario, Node
from raftkeeper.raft import (
    Entry,
    Index,
    MemberId,
    Membership,
    Message,
    RaftCore,
    ReadGrant,
    Ready,
    Role,
)
from raftkeeper.raft.messages import Term


class LogView(NamedTuple):
    """The terms and the memberships in a member's log."""

    first_index: Index
    terms: tuple[Term | None, ...]
    """The term of each entry, from index 0 on. It is None if the entry is compacted."""
    memberships: tuple[Membership, ...]
    """The membership in effect at each entry."""

    @classmethod
    def of(cls, core: RaftCore) -> LogView:
        indexes = range(core.last_index + 1)
        return cls(
            core.first_index,
            tuple(map(core.term_at, indexes)),
            tuple(map(core.membership_at, indexes)),
        )

    @property
    def end(self) -> tuple[Term, Index]:
        """The position of the last entry, by which voters compare logs."""
        return self.terms[-1] or 0, len(self.terms) - 1

    def term_at(self, index: Index) -> Term | None:
        return self.terms[index] if index < len(self.terms) else None


class Before(NamedTuple):
    """What a report needs to know of a member before the command. The defaults describe one that is not running."""

    role: Role = Role.FOLLOWER
    commit_index: Index = 0
    unapplied: int = 0

    @classmethod
    def of(cls, node: Node) -> Before:
        core = node.core
        return cls(core.role, core.commit_index, len(node.to_apply)) if core else cls()


@dataclass(frozen=True, slots=True)
class Report:
    """What one command did to a member. To a checker, it stands for the member's `RaftCore` after the command."""

    member_id: MemberId
    starts: int
    role: Role
    term: Term
    commit_index: Index
    config_index: Index
    log: LogView

    requested: int
    """The token of the read or the confirmation of leadership that the command requested, or 0."""
    role_before: Role
    commit_before: Index
    entries: tuple[tuple[Entry, ...], ...]
    """The entries that each Ready persists."""
    sent: tuple[tuple[type, Message], ...]
    """The messages, with their types, because messages of different types can be equal."""
    applied: tuple[Entry, ...]
    grants: tuple[ReadGrant, ...]

    @classmethod
    def of(cls, node: Node, before: Before, command: str, scenario: ClusterScenario) -> Report:
        """Describe a command that has just run. The scenario's network must hold only what the command sent."""
        core, readys = node.alive, scenario.readys
        verb, *words = command.split()
        return cls(
            member_id=node.id,
            starts=node.starts,
            role=core.role,
            term=core.term,
            commit_index=core.commit_index,
            config_index=core.config_index,
            log=LogView.of(core),
            requested=int(words[1]) if verb in {"read", "confirm"} else 0,
            role_before=before.role,
            commit_before=before.commit_index,
            entries=tuple(ready.entries for ready in readys if ready.entries),
            sent=tuple((type(message), message) for message in scenario.network),
            applied=tuple(node.to_apply[before.unapplied :]),
            grants=tuple(grant for ready in readys for grant in ready.reads),
        )

    @property
    def config(self) -> Report:
        """The stand-in for `RaftCore.config`, of which the checkers read only `member_id`."""
        return self

    @property
    def first_index(self) -> Index:
        return self.log.first_index

    @property
    def membership(self) -> Membership:
        return self.log.memberships[-1]

    def term_at(self, index: Index) -> Term | None:
        return self.log.term_at(index)

    def membership_at(self, index: Index) -> Membership:
        return self.log.memberships[index]


def find_goals(node: Node, before: Before, readys: list[Ready]) -> Iterator[Goal]:
    """Yield the goals that a member has reached with its latest command."""
    core, leader = node.alive, node.alive.leader
    if core.applying_index > core.persisted_index:
        yield Goal.APPLIED_AHEAD
    if leader and core.term > FIRST_TERM and leader.has_committed_in_term:
        yield Goal.NEW_LEADER_COMMITS
    if leader and leader.reads.uncommitted:
        yield Goal.READ_WAITS
    if before.role is Role.PRE_CANDIDATE and core.role is Role.CANDIDATE:
        yield Goal.PRE_VOTE_WON
    if core.membership.is_joint:
        yield Goal.JOINT
    if core.memberships.before_current.is_joint and core.commit_index >= core.config_index:
        yield Goal.CHANGE
    if core.lost_tail > (0, 0) and not core.has_lost_entries:
        yield Goal.LOSS_REPAIRED
    for ready in readys:
        if ready.disk_reads:
            yield Goal.DISK_READ
        if ready.snapshot:
            yield Goal.SNAPSHOT
        if ready.reads_failed:
            yield Goal.READ_FAILS
        if ready.entries and ready.entries[0].index in node.disk.log:
            yield Goal.TRUNCATION
        for grant in ready.reads:
            if grant.token >= LEASE_TOKENS:
                yield Goal.LEASE
                continue
            yield Goal.READ
            if leader is None:
                yield Goal.FOLLOWER_READ
