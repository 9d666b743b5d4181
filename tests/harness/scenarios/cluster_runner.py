"""Runs a multi-member scenario one command at a time, and returns a transcript for review.

Nothing happens automatically: messages stay in the network until they are delivered or dropped, and writes are durable
only after `persist` or `settle`. Below, M and X are member IDs, and FILTER is any of from=M to=M kind=Name,
and nth=2 to select only the second of those messages.

    nodes 3 learners=4            create a bootstrapped ensemble
    limits name=1                 set RaftConfig fields for members created later
    new 5                         create a member with an empty disk
    elect M                       run `forget` on others with no leader, let M campaign, and settle
    forget M                      let an election timeout pass on M without campaigning
    campaign M / tick M 3         start an election / advance by three ticks
    force M                       start an election without a pre-vote, as for a leadership transfer
    timeout M 7                   set the election timeout
    propose M text / read M 7     propose an entry / request a linearizable read with token 7
    forward M X text              propose an entry on leader M that the clients of X (or of X,Y) are waiting for
    confirm M 7                   ask a quorum to confirm the leadership of M, with token 7
    change M add A | promote X | remove X | replace X Y | members V L | priority X P | raise L
                                  change the membership
    transfer M X                  transfer leadership to X, or to the best voter if X is 0
    ineligible M X reason         tell leader M that X should not lead; without a reason, that it may
    preferred M                   show the member that leader M prefers to itself
    unreachable M X               break M's connection to X
    deliver FILTER                deliver pending messages in order
    repeat FILTER / drop FILTER   deliver them and keep a copy / discard them
    cut M X / heal                partition M from X, or from all members / end all partitions
    persist M / persist M 1       persist all pending writes / only the oldest
    stall M / resume M            buffer the pending entries, as when the disk is late / stop buffering
    apply M                       apply committed entries
    read_disk M                   perform pending disk reads for followers
    settle                        deliver, persist, apply and read until all members are idle
    crash M / restart M           lose volatile state / recover from disk
    crash M torn=2                crash after two records of the oldest pending write have reached the disk
    copy M / rollback M           save a copy of the disk / restart from that copy
    lose M 7                      truncate the log of crashed member M from entry 7, detectably
    snapshot M keep=2             snapshot the applied state and purge all but `keep` entries
    fetch M                       complete the pending snapshot fetch
    state M… / log M              show the Raft state / the log entries
    followers M                   show leader M's replication progress
"""

from collections.abc import Callable
from copy import deepcopy

from harness.raft_checks import check_core
from harness.scenarios.fake_disk import Disk, Write
from harness.scenarios.transcript import show_effects, show_followers, show_message, show_state
from raftkeeper.raft import (
    AddLearner,
    Change,
    ChangeRejected,
    DiskRead,
    Entry,
    InvariantViolation,
    Membership,
    Message,
    NotLeader,
    Promote,
    RaftConfig,
    RaftCore,
    RaiseLevel,
    Ready,
    Remove,
    Replace,
    SetMembers,
    SnapshotFetch,
    SnapshotMeta,
    TimeoutNow,
    TransferRejected,
    Update,
)

SETTLE_ROUNDS_MAX = 100
NONCE_STEP = 100
"""The distance between the read request IDs of one start of a member and the next."""


class Node:
    """One member's disk and Raft core, and the pending work that the core has requested."""

    def __init__(self, member_id: int, limits: dict[str, int]) -> None:
        self.id = member_id
        self.limits = limits
        self.disk = Disk()
        self.copy: Disk | None = None
        self.core: RaftCore | None = None
        self.starts = 0

    @property
    def alive(self) -> RaftCore:
        assert self.core is not None, f"member {self.id} has crashed"
        return self.core

    def start(self) -> None:
        config = RaftConfig(self.id, **{"nonce": self.starts * NONCE_STEP, **self.limits})  # type: ignore[arg-type]
        self.starts += 1
        self.core = RaftCore(config, self.disk.recover())
        self.to_persist: list[Write] = []
        self.to_send: list[tuple[int, Message]] = []
        self.to_apply: list[Entry] = []
        self.to_read: list[DiskRead] = []
        self.fetch: SnapshotFetch | None = None

    def take(self) -> list[Ready]:
        """Take and return every pending `Ready`, and queue its work. The caller sends its `messages`."""
        taken: list[Ready] = []
        while self.alive.may_have_ready:
            ready = self.alive.ready()
            if write := Write.of(ready):
                self.to_persist.append(write)
            self.to_send += [(ready.number, held) for held in ready.messages_after_persist]
            if ready.committed_on_disk:
                first, last = ready.committed_on_disk
                self.to_apply += [self.disk.log[index] for index in range(first, last + 1)]
            self.to_apply += ready.committed
            self.to_read += ready.disk_reads
            self.fetch = ready.snapshot_fetch or self.fetch
            taken.append(ready)
        return taken

    def persist(self, count: int | None = None) -> list[Message]:
        """Complete the oldest `count` pending writes, or all, and return the messages that waited for them."""
        done = self.to_persist[:count]
        del self.to_persist[:count]
        for write in done:
            self.disk.write(write)
        number = done[-1].number if done else 0
        sent = [message for awaited, message in self.to_send if awaited <= number]
        self.to_send = [held for held in self.to_send if held[0] > number]
        self.alive.persisted(number)
        return sent

    def read_from_disk(self) -> list[str]:
        done = [
            f"{self.id} reads {disk_read.first}..{disk_read.last} for {disk_read.to}"
            for disk_read in self.to_read
        ]
        for disk_read in self.to_read:
            found = [self.disk.log[index] for index in range(disk_read.first, disk_read.last + 1)]
            self.alive.entries_read(disk_read, found)
        self.to_read = []
        return done


class ClusterScenario:
    """Runs the commands of a multi-member scenario against Raft cores that are connected by a simulated network."""

    def __init__(self) -> None:
        self.nodes: dict[int, Node] = {}
        self.network: list[Message] = []
        self.cuts: set[frozenset[int]] = set()
        self.limits: dict[str, int] = {}
        self.readys: list[Ready] = []
        """The Readys that the latest command has produced."""

    def do(self, line: str) -> str:
        """Run one command and return its output. If the Raft core raises an error, the error is the output."""
        try:
            lines = self._start(line)
        except (NotLeader, ChangeRejected, TransferRejected, InvariantViolation) as error:
            lines = [f"{type(error).__name__}: {error}"]
        return self._finish(lines)

    def run(self, line: str) -> str:
        """Run one command and return its output. Errors of the Raft core are raised."""
        return self._finish(self._start(line))

    def _start(self, line: str) -> list[str]:
        name, *words = line.split()
        command: Callable[[list[str]], list[str]] = getattr(self, f"do_{name}")
        self.readys = []
        return command(words)

    def _finish(self, lines: list[str]) -> str:
        for node in self.nodes.values():
            if node.core is not None:
                lines += self._take(node)
                check_core(node.core)
        return "\n".join(lines) or "ok"

    def do_nodes(self, words: list[str]) -> list[str]:
        learners = [int(word) for word in _options(words).get("learners", "").split(",") if word]
        membership = Membership.of(range(1, int(words[0]) + 1), learners)
        for number in sorted(membership.member_ids):
            self.do_new([str(number)])
            self.nodes[number].alive.bootstrap(membership)
            self._take(self.nodes[number])
            self.nodes[number].persist()
        return []

    def do_new(self, words: list[str]) -> list[str]:
        node = self.nodes[int(words[0])] = Node(int(words[0]), self.limits)
        node.start()
        return []

    def do_limits(self, words: list[str]) -> list[str]:
        self.limits = {name: int(value) for name, value in _options(words).items()}
        return []

    # Scenario commands that act on a member

    def do_campaign(self, words: list[str]) -> list[str]:
        self._core(words).campaign()
        return []

    def do_force(self, words: list[str]) -> list[str]:
        core = self._core(words)
        assert core.leader is None, "a leader does not campaign"
        core.step(TimeoutNow(core.leader_id, core.config.member_id, core.term))
        return []

    def do_forget(self, words: list[str]) -> list[str]:
        core = self._core(words)
        core.set_election_timeout(10 * core.config.election_ticks)
        for _ in range(core.config.election_ticks):
            core.tick()
        core.set_election_timeout(core.config.election_ticks)
        return []

    def do_elect(self, words: list[str]) -> list[str]:
        for number, node in self.nodes.items():
            if number != int(words[0]) and node.core is not None and node.core.leader is None:
                self.do_forget([str(number)])
        self.do_campaign(words)
        self.do_settle([])
        core = self._core(words)
        return [f"{core.role.value} in term {core.term}"]

    def do_tick(self, words: list[str]) -> list[str]:
        core, lines = self._core(words), []
        for _ in range(int(words[1]) if len(words) > 1 else 1):
            core.tick()
            lines += self._take(self.nodes[int(words[0])])
        return lines

    def do_timeout(self, words: list[str]) -> list[str]:
        self._core(words).set_election_timeout(int(words[1]))
        return []

    def do_propose(self, words: list[str]) -> list[str]:
        return [f"index {self._core(words).propose(' '.join(words[1:]).encode())}"]

    def do_forward(self, words: list[str]) -> list[str]:
        payload = " ".join(words[2:]).encode()
        return [f"index {self._core(words).propose(payload, _ids(words[1]))}"]

    def do_confirm(self, words: list[str]) -> list[str]:
        self._core(words).confirm_leadership(int(words[1]))
        return []

    def do_read(self, words: list[str]) -> list[str]:
        self._core(words).read_index(int(words[1]))
        return []

    def do_change(self, words: list[str]) -> list[str]:
        core, (verb, *rest) = self._core(words), words[1:]
        changes: dict[str, Callable[[], Change]] = {
            "add": lambda: AddLearner(rest[0].encode(), rest[0]),
            "promote": lambda: Promote(int(rest[0])),
            "remove": lambda: Remove(int(rest[0])),
            "replace": lambda: Replace(int(rest[0]), int(rest[1])),
            "members": lambda: SetMembers(
                _ids(rest[0]), _ids(rest[1]) if rest[1:] else frozenset()
            ),
            "priority": lambda: Update(int(rest[0]), "", "", int(rest[1])),
            "raise": lambda: RaiseLevel(int(rest[0])),
        }
        at = int(_options(words).get("at", core.config_index))
        return [f"index {core.change(changes[verb](), at)}"]

    def do_transfer(self, words: list[str]) -> list[str]:
        self._core(words).transfer(int(words[1]))
        return []

    def do_ineligible(self, words: list[str]) -> list[str]:
        self._core(words).mark_ineligible(int(words[1]), " ".join(words[2:]))
        return []

    def do_preferred(self, words: list[str]) -> list[str]:
        return [f"member {self._core(words).preferred_leader or 'none'}"]

    def do_unreachable(self, words: list[str]) -> list[str]:
        self._core(words).leader_unreachable(int(words[1]))
        return []

    def do_persist(self, words: list[str]) -> list[str]:
        node = self.nodes[int(words[0])]
        self.network += node.persist(int(words[1]) if words[1:] else None)
        return [f"durable up to entry {node.alive.persisted_index}"]

    def do_stall(self, words: list[str]) -> list[str]:
        core = self._core(words)
        core.buffer_entries()
        return [f"buffered up to entry {core.buffered_index}"]

    def do_resume(self, words: list[str]) -> list[str]:
        self._core(words).stop_buffering()
        return []

    def do_apply(self, words: list[str]) -> list[str]:
        node = self.nodes[int(words[0])]
        if node.to_apply:
            node.alive.applied(node.to_apply[-1].index)
            node.to_apply = []
        return [f"applied up to entry {node.alive.applied_index}"]

    def do_read_disk(self, words: list[str]) -> list[str]:
        return self.nodes[int(words[0])].read_from_disk()

    def do_crash(self, words: list[str]) -> list[str]:
        node = self.nodes[int(words[0])]
        node.core = None
        if torn := int(_options(words).get("torn", "0")):
            write = node.to_persist[0]
            node.disk.write(write._replace(records=write.records[:torn]))
        log = f"{min(node.disk.log, default=0)}..{node.disk.last_index}"
        term, vote = node.disk.hard_state
        return [f"on disk: term {term}, vote {vote}, entries {log}"]

    def do_lose(self, words: list[str]) -> list[str]:
        disk = self.nodes[int(words[0])].disk
        disk.lose_from(int(words[1]))
        return [f"the log ends at {disk.last_index}, previously at {disk.lost_tail[1]}"]

    def do_restart(self, words: list[str]) -> list[str]:
        self.nodes[int(words[0])].start()
        return []

    def do_copy(self, words: list[str]) -> list[str]:
        node = self.nodes[int(words[0])]
        node.copy = deepcopy(node.disk)
        return [f"entries up to {node.copy.last_index}"]

    def do_rollback(self, words: list[str]) -> list[str]:
        node = self.nodes[int(words[0])]
        assert node.copy is not None, "copy first"
        node.disk = deepcopy(node.copy)
        node.start()
        return []

    def do_snapshot(self, words: list[str]) -> list[str]:
        node = self.nodes[int(words[0])]
        core, index = node.alive, node.alive.applied_index
        node.disk.snapshot = SnapshotMeta(
            index,
            core.term_at(index) or 0,
            core.membership_at(index),
            core.memberships.index_at(index),
        )
        purged = index - int(_options(words).get("keep", "0"))
        for purged_index in [kept for kept in node.disk.log if kept <= purged]:
            del node.disk.log[purged_index]
        core.compact(purged)
        return [f"of entry {index}; the log begins at {core.first_index}"]

    def do_fetch(self, words: list[str]) -> list[str]:
        node = self.nodes[int(words[0])]
        assert node.fetch is not None, "nothing to fetch"
        snapshot = self.nodes[node.fetch.sender].disk.snapshot
        if snapshot.index > node.disk.snapshot.index:
            node.disk.snapshot = snapshot
        node.fetch = None
        if not node.alive.install_snapshot(snapshot):
            return ["not needed"]
        node.to_apply = []
        return [f"restored to entry {snapshot.index}"]

    # Scenario commands that act on the network

    def do_deliver(self, words: list[str]) -> list[str]:
        return self._deliver(self._matching(words))

    def do_repeat(self, words: list[str]) -> list[str]:
        matching = self._matching(words)
        lines = self._deliver(matching)
        self.network = matching + self.network
        return lines

    def do_drop(self, words: list[str]) -> list[str]:
        matching = self._matching(words)
        for message in matching:
            self._remove(message)
        return [f"lost: {show_message(message)}" for message in matching]

    def do_cut(self, words: list[str]) -> list[str]:
        one = int(words[0])
        others = [int(word) for word in words[1:]] or [
            other for other in self.nodes if other != one
        ]
        self.cuts |= {frozenset((one, other)) for other in others}
        return []

    def do_heal(self, _: list[str]) -> list[str]:
        self.cuts.clear()
        return []

    def do_settle(self, words: list[str]) -> list[str]:
        lines: list[str] = []
        for _ in range(SETTLE_ROUNDS_MAX):
            for node in self.nodes.values():
                if node.core is None:
                    continue
                lines += self._take(node)
                if node.to_persist:
                    self.network += node.persist()
                lines += node.read_from_disk()
                lines += self._take(node)
                self.do_apply([str(node.id)])
            if not self.network:
                return lines
            lines += self._deliver(list(self.network))
        raise AssertionError(f"still not idle after {SETTLE_ROUNDS_MAX} rounds")

    # Scenario commands that print state

    def do_state(self, words: list[str]) -> list[str]:
        chosen = [int(word) for word in words] or sorted(self.nodes)
        lines = []
        for number in chosen:
            core = self.nodes[number].core
            lines += [f"{number}: crashed"] if core is None else show_state(core)
        return lines

    def do_followers(self, words: list[str]) -> list[str]:
        return show_followers(self._core(words))

    def do_log(self, words: list[str]) -> list[str]:
        core = self._core(words)
        terms = [f"{i}/{core.term_at(i)}" for i in range(core.first_index, core.last_index + 1)]
        return [" ".join(terms) or "empty"]

    def _core(self, words: list[str]) -> RaftCore:
        return self.nodes[int(words[0])].alive

    def _take(self, node: Node) -> list[str]:
        lines: list[str] = []
        for ready in node.take():
            self.readys.append(ready)
            self.network += ready.messages
            lines += show_effects(node.id, ready)
        return lines

    def _remove(self, message: Message) -> None:
        # Messages are tuples, so `list.remove` would take a Receipt for a HeartbeatReply with the same numbers.
        del self.network[[one is message for one in self.network].index(True)]

    def _matching(self, words: list[str]) -> list[Message]:
        wanted = _options(words)
        matching = [
            message
            for message in self.network
            if wanted.get("from", str(message.sender)) == str(message.sender)
            and wanted.get("to", str(message.to)) == str(message.to)
            and wanted.get("kind", type(message).__name__) == type(message).__name__
        ]
        return [matching[int(wanted["nth"]) - 1]] if "nth" in wanted else matching

    def _deliver(self, messages: list[Message]) -> list[str]:
        lines = []
        for message in messages:
            self._remove(message)
            node = self.nodes.get(message.to)
            if frozenset((message.sender, message.to)) in self.cuts:
                continue
            if node is not None and node.core is not None:
                lines.append(show_message(message))
                node.core.step(message)
                lines += self._take(node)
        return lines


def _ids(text: str) -> frozenset[int]:
    return frozenset(map(int, text.split(",")))


def _options(words: list[str]) -> dict[str, str]:
    return dict(word.split("=", 1) for word in words if "=" in word)
