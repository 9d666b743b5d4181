"""The safety checks, and what they remember of a run.

Most are the simulator's checkers. They see a step as a `Report`, which is a value, so each pair of a history and a
report is checked only once. `check_core` runs after every command, as in any scenario.
"""

from dataclasses import dataclass, field
from functools import cache
from types import SimpleNamespace
from typing import Any

from harness.explorer.bounds import Goal
from harness.explorer.fingerprint import Fingerprint, freeze, thaw
from harness.explorer.reports import LogView, Report
from harness.explorer.steps import LEASE_TOKENS
from harness.scenarios.cluster_runner import Node
from harness.sim.checkers.base import Checker
from harness.sim.checkers.durability import is_quorum
from harness.sim.checkers.election_safety import ElectionSafety
from harness.sim.checkers.leader_completeness import LeaderCompleteness
from harness.sim.checkers.linearizable_reads import LinearizableReads
from harness.sim.checkers.log_matching import LogMatching
from harness.sim.checkers.no_lost_writes import NoLostWrites
from harness.sim.checkers.state_machine_safety import StateMachineSafety
from harness.sim.failure import Kind, SimFailure
from raftkeeper.raft import Index, MemberId, RaftCore, Role
from raftkeeper.raft.messages import Term


class LeaseConfirmation(Checker):
    """Checks that no leader is confirmed for a request that it made after a later leader was elected.

    The later leader restarts the session timeouts when it is elected. A lease that began after that could outlast its
    session (docs/design/sessions.md#leases).
    """

    def __init__(self) -> None:
        self._latest_term = 0
        self._requested: dict[int, Term] = {}

    def leads(self, machine: Any, core: RaftCore) -> None:
        self._latest_term = max(self._latest_term, core.term)

    def read_requested(self, token: int) -> None:
        self._requested[token] = self._latest_term

    def granted(self, machine: Any, token: int, index: int) -> None:
        term, latest_term = machine.node.core.term, self._requested.pop(token)
        if term < latest_term:
            self.fail(
                f"{machine.name} was confirmed as the leader of term {term}, but term "
                f"{latest_term} already had a leader when it asked"
            )


class Checkers:
    """The checkers of one run, and the last entry that any member has committed."""

    def __init__(self) -> None:
        self.reads = LinearizableReads()
        self.leases = LeaseConfirmation()
        self.all: list[Any] = [
            ElectionSafety(),
            LogMatching(),
            LeaderCompleteness(),
            StateMachineSafety(),
            NoLostWrites(),
            self.reads,
            self.leases,
        ]
        self.committed: tuple[Index, Term] = (0, 0)

    def observe(self, report: Report, reached: set[Goal]) -> None:
        """Call the hooks of the checkers in the order in which the simulator does.

        Raises:
            SimFailure: A checker found a violation.
        """
        me = report.member_id
        machine = SimpleNamespace(
            name=f"member {me}",
            member=me,
            number=me,
            runs=report.starts,
            node=SimpleNamespace(core=report),
        )
        if report.requested:
            self._checker_of(report.requested).read_requested(report.requested)
        if report.role is Role.LEADER and report.role_before is not Role.LEADER:
            # `LeaderCompleteness` reads the step number only to see whether a commit is in the step of the election.
            # A real count would make every state unique.
            self._call("leads", machine, report, step=0)
        for entries in report.entries:
            self._call("ready", machine, SimpleNamespace(entries=entries))
        if report.commit_index > report.commit_before:
            self._call("committed", machine, report, report.commit_before)
        for _, message in report.sent:
            self._call("sent", machine, message)
        for entry in report.applied:
            self._call("applied", machine, entry, 0)  # There is no state machine, and so no digest.
        for grant in report.grants:
            self._checker_of(grant.token).granted(machine, grant.token, grant.index)
        if report.commit_index > self.committed[0]:
            self.committed = (report.commit_index, report.term_at(report.commit_index) or 0)
            if report.role_before is Role.FOLLOWER:
                reached.add(Goal.FOLLOWER_COMMITS_FIRST)

    def _checker_of(self, token: int) -> Any:
        return self.leases if token >= LEASE_TOKENS else self.reads

    def _call(self, hook: str, *arguments: object, step: int = 1) -> None:
        world = SimpleNamespace(loop=SimpleNamespace(steps=step))
        for checker in self.all:
            checker.world = world
            getattr(checker, hook)(*arguments)
            del checker.world


@dataclass(slots=True, eq=False)
class History:
    """What the checkers remember of a run. Runs of which they remember the same share one instance."""

    fingerprint: Fingerprint
    committed: tuple[Index, Term]
    successors: dict[int, History] = field(default_factory=dict)
    """The history after each list of reports, by the number of that list."""


class Histories:
    """Finds the history that follows a step."""

    def __init__(self, reached: set[Goal]) -> None:
        self._reached = reached
        self._known: dict[Fingerprint, History] = {}
        self._numbers: dict[tuple[Report, ...], int] = {}
        self._reports: list[tuple[Report, ...]] = []
        self.empty = self._intern(Checkers())

    def number(self, reports: tuple[Report, ...]) -> int:
        """Return a number that stands for the reports of a step, and is faster to look up."""
        number = self._numbers.setdefault(reports, len(self._reports))
        if number == len(self._reports):
            self._reports.append(reports)
        return number

    def after(self, history: History, number: int) -> History:
        """Check the reports with this number, and return the new history.

        Raises:
            SimFailure: A checker found a violation.
        """
        if number not in history.successors:
            checkers: Checkers = thaw(history.fingerprint)
            for report in self._reports[number]:
                checkers.observe(report, self._reached)
            history.successors[number] = self._intern(checkers)
        return history.successors[number]

    def _intern(self, checkers: Checkers) -> History:
        # The checkers use their dictionaries only as tables, so the order in which a run filled them must not matter.
        for checker in checkers.all:
            for name, value in vars(checker).items():
                if isinstance(value, dict):
                    setattr(checker, name, dict(sorted(value.items())))
        fingerprint = freeze(checkers)
        return self._known.setdefault(fingerprint, History(fingerprint, checkers.committed))


@dataclass(frozen=True, slots=True, eq=False)
class Standing:
    """What decides a member's part in the next election. Equal standings share one instance."""

    member_id: MemberId
    logs: tuple[LogView, LogView]
    """The log as it is, and as a crash would leave it."""
    lost_tail: tuple[Term, Index]

    @staticmethod
    def of(node: Node) -> Standing:
        restarted = RaftCore(node.alive.config, thaw(freeze(node.disk)).recover())
        logs = (LogView.of(node.alive), LogView.of(restarted))
        return _shared_standing(node.id, logs, node.disk.lost_tail)

    def could_vote_for(self, log: LogView) -> bool:
        return log.end >= self.lost_tail and any(log.end >= own.end for own in self.logs)


_shared_standing = cache(Standing)


def check_next_election(committed: tuple[Index, Term], standings: tuple[Standing, ...]) -> None:
    """Check that no member that lacks a committed entry could win an election, even after any members crash.

    This extends leader completeness by one more election and any number of crashes than the bounds allow. It also
    shows a premature commit in the step that makes it.

    Raises:
        SimFailure: There is such a member.
    """
    index, term = committed
    for candidate in standings:
        for log in candidate.logs:
            has_entry = index < log.first_index or log.term_at(index) == term
            if has_entry or log.end < candidate.lost_tail:
                continue  # A member whose disk lost entries does not campaign.
            votes = {voter.member_id for voter in standings if voter.could_vote_for(log)}
            if is_quorum(log.memberships[-1], votes):
                raise SimFailure(
                    Kind.SAFETY,
                    "NextElection",
                    f"entry {index}/{term} is committed, but members {sorted(votes)} could elect "
                    f"member {candidate.member_id} without it, if need be after a crash",
                )
