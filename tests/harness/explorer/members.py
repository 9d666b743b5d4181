"""Runs one step on one member, and caches the result.

A member's next state depends only on its own state and the step. The many states of the ensemble are combinations of
a few hundred states of members, so the real core runs only once for each of those and each step.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from harness.explorer.bounds import Bounds, Goal
from harness.explorer.checks import Histories, Standing
from harness.explorer.fingerprint import Fingerprint, freeze, thaw
from harness.explorer.network import Network
from harness.explorer.reports import Before, Report, find_goals
from harness.explorer.steps import Spent, Step, list_steps
from harness.scenarios.cluster_runner import ClusterScenario, Node
from harness.sim.failure import Kind, SimFailure
from raftkeeper.raft import (
    AppendReply,
    ChangeRejected,
    HeartbeatReply,
    InvariantViolation,
    MemberId,
    Message,
    ReadRequest,
    Receipt,
    SnapshotFetch,
    SnapshotMeta,
    TimeoutNow,
    TransferRejected,
    VoteReply,
)
from raftkeeper.raft.messages import Term

TO_LEADER = (AppendReply, HeartbeatReply, ReadRequest, Receipt)
"""The messages that only a leader acts on, unless they bring a new term."""


@dataclass(slots=True, eq=False)
class Member:
    """One state of a member: its core, its disk, and the writes and votes that wait for the disk."""

    id: MemberId
    fingerprint: Fingerprint
    standing: Standing
    is_leader: bool
    starts: int
    persisted_number: int
    durable_term: Term
    snapshot: SnapshotMeta
    fetch: SnapshotFetch | None

    moves: dict[Step | int, Move | None] = field(default_factory=dict)
    """The result of each step. A delivery is keyed by the bit of its message."""
    own_moves: dict[Spent, list[tuple[Move, Spent]]] = field(default_factory=dict)
    inboxes: dict[int, Inbox] = field(default_factory=dict)


class Move(NamedTuple):
    """The result of a step."""

    step: Step
    commands: tuple[str, ...]
    """The step's commands, and those that followed at once, such as `apply`."""
    after: Member
    sent: int = 0
    consumed: int = 0
    """The message that the step takes out of the network, if any."""
    reports: int = 0
    """The number from `Histories.number`."""
    is_reply: bool = False
    """Whether the step is not counted, leaves the member unchanged, and at most makes it send something."""
    failure: SimFailure | None = None
    """The exception or the broken invariant that the step ended in."""


class Inbox(NamedTuple):
    """What a member can do with the messages that are in flight to it."""

    moves: list[Move]
    """The deliveries that change the member."""
    replies: list[Move]
    """The steps that only make it send something: deliveries, and the repetition of a receipt."""
    obsolete: int
    """The messages that leave it unchanged, and belong to a term or a role that it will never return to."""


class Members:
    """The states of members that a search has found, and the moves between them."""

    def __init__(self, bounds: Bounds, histories: Histories, reached: set[Goal]) -> None:
        self._bounds = bounds
        self._histories = histories
        self._reached = reached
        self._known: dict[Fingerprint, Member] = {}
        self._network = Network()
        self._unchanged: tuple[Member, Node] | None = None
        """The objects of the latest step that changed nothing. They save the next step on that member a `thaw`."""

    def set_up(self) -> tuple[list[Member], int, int]:
        """Return the members' first states, the messages in flight, and the number of the reports on them."""
        scenario = ClusterScenario()
        for command in self._bounds.setup():
            scenario.run(command)
        nodes = list(scenario.nodes.values())
        reports = tuple(Report.of(node, Before(), "state", ClusterScenario()) for node in nodes)
        network = 0
        for message in scenario.network:
            network |= self._network.bit_of(message)
        for node in nodes:
            network |= self._take_acknowledgements(node)
        return [self._intern(node) for node in nodes], network, self._histories.number(reports)

    def own_moves(self, member: Member, spent: Spent) -> list[tuple[Move, Spent]]:
        """Return the moves that need no other member, each with the counts after it."""
        if spent not in member.own_moves:
            node = self._take_node(member)
            steps = list(list_steps(node, self._bounds, spent))
            self._unchanged = (member, node)
            moves = filter(None, (self._move(member, step, step) for step in steps))
            member.own_moves[spent] = [(move, spent.plus(move.step.counts_as)) for move in moves]
        return member.own_moves[spent]

    def fetch(self, member: Member, snapshot: SnapshotMeta) -> Move | None:
        """Return the move in which a member completes its fetch with `snapshot`."""
        step = Step((f"fetch {member.id}",), snapshot=snapshot)
        return self._move(member, step, step)

    def inbox(self, member: Member, network: int, spent: Spent) -> Inbox:
        """Return what a member can do with its part of the messages in `network`."""
        messages = network & self._network.addressed_to[member.id]
        inbox = member.inboxes.get(messages)
        if inbox is None:
            inbox = member.inboxes[messages] = self._sort_inbox(member, messages)
            # These steps are not counted, so they are the same for any `spent`.
            inbox.replies.extend(move for move, _ in self.own_moves(member, spent) if move.is_reply)
        return inbox

    def network_after(self, network: int, before: Member, move: Move) -> int:
        """Return the messages in flight after a member has made a move."""
        after = move.after
        if after.starts != before.starts:
            network &= ~self._network.held_by[after.id]
        elif after.persisted_number != before.persisted_number:
            network = self._network.release(network, after.id, after.persisted_number)
        return network & ~move.consumed | move.sent

    def _sort_inbox(self, member: Member, messages: int) -> Inbox:
        moves, replies, obsolete = [], [], 0
        for bit, message, _ in self._network.list_messages(messages):
            move = self._move(member, bit, Step(("deliver",), message=message))
            assert move is not None
            if not move.is_reply:
                moves.append(move)
                continue
            if move.sent:
                replies.append(move)
            # A crash would lose a reply that waits for the disk, and the message could then cause it again.
            is_held = move.sent & self._network.held_by[member.id]
            if self._bounds.forgets and _is_obsolete(message, member) and not is_held:
                obsolete |= bit
        return Inbox(moves, replies, obsolete)

    def _move(self, member: Member, key: Step | int, step: Step) -> Move | None:
        if key not in member.moves:
            member.moves[key] = self._run(member, step)
        return member.moves[key]

    def _run(self, member: Member, step: Step) -> Move | None:
        """Run a step on the real core, in a scenario with only this member. Return None if the core refuses it."""
        node = self._take_node(member)
        scenario = ClusterScenario()
        scenario.nodes[node.id] = node
        if step.snapshot is not None and member.fetch is not None:
            sender = scenario.nodes[member.fetch.sender] = Node(member.fetch.sender, {})
            sender.disk.snapshot = step.snapshot
        commands: list[str] = []
        reports: list[Report] = []
        sent = 0
        for command in self._with_follow_ups(step, node):
            commands.append(command)
            before = Before.of(node)
            scenario.network = [step.message] if step.message and command == "deliver" else []
            try:
                scenario.run(command)
            except ChangeRejected, TransferRejected:
                return None
            except Exception as error:
                return Move(step, tuple(commands), member, failure=_failure_of(node, error))
            if node.core is None:
                continue
            for message in scenario.network:
                sent |= self._network.bit_of(message)
            reports.append(Report.of(node, before, command, scenario))
            self._reached.update(find_goals(node, before, scenario.readys))
        sent |= self._take_acknowledgements(node)
        after = self._intern(node)
        if after is member:
            self._unchanged = (member, node)
        elif isinstance(step.message, Receipt) and member.is_leader and after.is_leader:
            self._reached.add(Goal.RECEIPT)
        elif isinstance(step.message, TimeoutNow) and node.alive.term > step.message.term:
            self._reached.add(Goal.TRANSFER)
        elif after.starts > member.starts:
            self._reached.add(Goal.RESTART)
        # A leader starts a new round for every copy of a read request, so repeating one would never end.
        consumed = 0
        if isinstance(step.message, ReadRequest):
            consumed = self._network.bit_of(step.message)
        number = self._histories.number(tuple(reports))
        is_reply = after is member and not step.counts_as
        return Move(step, tuple(commands), after, sent, consumed, number, is_reply)

    def _with_follow_ups(self, step: Step, node: Node) -> Iterator[str]:
        """Yield a step's commands, and then those for the work that the search does not delay."""
        yield from step.commands
        while True:
            if node.to_persist and node.id not in self._bounds.slow:
                yield f"persist {node.id}"
            elif node.to_read:
                yield f"read_disk {node.id}"
            elif node.to_apply:
                yield f"apply {node.id}"
            else:
                return

    def _take_node(self, member: Member) -> Node:
        unchanged, self._unchanged = self._unchanged, None
        return unchanged[1] if unchanged and unchanged[0] is member else thaw(member.fingerprint)

    def _take_acknowledgements(self, node: Node) -> int:
        """Move the messages that wait for the disk to the network, except for votes, and return them.

        `ElectionSafety` must see a vote at the moment when it is sent.
        """
        votes, held = [], 0
        for awaited, message in node.to_send:
            if not isinstance(message, VoteReply):
                held |= self._network.bit_of(message, awaited)
            elif (awaited, message) not in votes:  # A repeated request gets the same vote again.
                votes.append((awaited, message))
        node.to_send = list(votes)
        return held

    def _intern(self, node: Node) -> Member:
        fingerprint = freeze(node)
        member = self._known.get(fingerprint)
        if member is None:
            member = self._known[fingerprint] = Member(
                node.id,
                fingerprint,
                Standing.of(node),
                node.alive.leader is not None,
                node.starts,
                node.alive.persisted_number,
                node.disk.hard_state.term,
                node.disk.snapshot,
                node.fetch,
            )
        return member


def _is_obsolete(message: Message, member: Member) -> bool:
    if message.term != member.durable_term:
        return message.term < member.durable_term
    # A member leads a term at most once.
    return isinstance(message, VoteReply if member.is_leader else TO_LEADER)


def _failure_of(node: Node, error: Exception) -> SimFailure:
    name = "invariant" if isinstance(error, InvariantViolation) else type(error).__name__
    return SimFailure(Kind.CRASH, name, f"member {node.id}: {error}")
