"""Runs a scenario: a text file of commands and the core's expected output.

Each paragraph has optional comment lines (#), one command, `----`, and the output. These commands drive a single
member's disk and state machine manually; cluster_runner.py has the commands for several members.

    start election-ticks=10     start a core from the disk
    bootstrap voters=1,2        bootstrap an ensemble
    tick 3                      advance by three ticks
    propose text                propose an entry
    read 7                      request a linearizable read with token 7
    ready                       take one Ready and show it, without processing it
    persist                     persist the Readys taken so far and notify the core
    apply                       apply their committed entries and notify the core
    run                         repeat ready, persist and apply until the core is idle
    crash                       lose everything that was not persisted
    snapshot keep=2             snapshot the applied state and purge all but `keep` entries
    state                       show the Raft state
"""

from collections.abc import Callable
from pathlib import Path

from harness.raft_checks import check_core
from harness.scenarios.cluster_runner import ClusterScenario
from raftkeeper.raft import (
    Entry,
    EntryKind,
    HardState,
    InitialState,
    InvariantViolation,
    Membership,
    NotLeader,
    RaftConfig,
    RaftCore,
    Ready,
)


class Scenario:
    """Runs the commands of a single-member scenario against a Raft core and an in-memory disk."""

    def __init__(self) -> None:
        self.hard_state = HardState(0, 0)
        self.log: dict[int, Entry] = {}
        self.snapshot = (0, 0)
        self.snapshot_membership: Membership | None = None
        self.core: RaftCore | None = None
        self.to_persist: list[Ready] = []
        self.to_apply: list[Entry] = []

    def do(self, line: str) -> str:
        """Run one command and return its output. If the Raft core raises an error, the error is the output."""
        name, *words = line.split()
        command: Callable[[list[str]], str] = getattr(self, f"do_{name}")
        try:
            text = command(words)
        except (NotLeader, InvariantViolation) as error:
            return f"{type(error).__name__}: {error}"
        if self.core is not None:
            check_core(self.core)
        return text or "ok"

    @property
    def running(self) -> RaftCore:
        assert self.core is not None, "start first"
        return self.core

    def do_start(self, words: list[str]) -> str:
        ticks = int(_options(words).get("election-ticks", "10"))
        runs: list[tuple[int, int]] = []
        for entry in self.log.values():
            if not runs or runs[-1][1] != entry.term:
                runs.append((entry.index, entry.term))
        restored = InitialState(
            hard_state=self.hard_state,
            snapshot_index=self.snapshot[0],
            snapshot_term=self.snapshot[1],
            membership=self.snapshot_membership,
            term_starts=tuple(runs),
            last_index=max(self.log, default=self.snapshot[0]),
            configs=tuple(
                (entry.index, entry.payload)
                for entry in self.log.values()
                if entry.kind == EntryKind.CONFIG
            ),
        )
        self.core = RaftCore(RaftConfig(1, election_ticks=ticks, nonce=0), restored)
        return self.do_state([])

    def do_bootstrap(self, words: list[str]) -> str:
        self.running.bootstrap(
            Membership.of(int(voter) for voter in _options(words)["voters"].split(","))
        )
        return ""

    def do_tick(self, words: list[str]) -> str:
        for _ in range(int(words[0]) if words else 1):
            self.running.tick()
        return f"{self.running.role.value} in term {self.running.term}"

    def do_propose(self, words: list[str]) -> str:
        return f"index {self.running.propose(' '.join(words).encode())}"

    def do_read(self, words: list[str]) -> str:
        self.running.read_index(int(words[0]))
        return ""

    def do_ready(self, _: list[str]) -> str:
        ready = self.running.ready()
        if is_empty(ready):
            return "nothing"
        self.to_persist.append(ready)
        if ready.committed_on_disk:
            first, last = ready.committed_on_disk
            self.to_apply += [self.log[index] for index in range(first, last + 1)]
        self.to_apply += ready.committed
        return show_ready(ready)

    def do_persist(self, _: list[str]) -> str:
        ready = None
        for ready in self.to_persist:
            self.hard_state = ready.hard_state or self.hard_state
            self.log.update({entry.index: entry for entry in ready.entries})
        self.to_persist = []
        if ready is None:
            return "nothing"
        self.running.persisted(ready.number)
        return f"durable up to entry {self.running.persisted_index}"

    def do_apply(self, _: list[str]) -> str:
        if not self.to_apply:
            return "nothing"
        self.running.applied(self.to_apply[-1].index)
        self.to_apply = []
        return f"applied up to entry {self.running.applied_index}"

    def do_run(self, _: list[str]) -> str:
        lines: list[str] = []
        while self.running.may_have_ready:
            lines += [self.do_ready([]), self.do_persist([]), self.do_apply([])]
        return "\n".join(line for line in lines if line != "nothing") or "nothing"

    def do_crash(self, _: list[str]) -> str:
        self.core = None
        self.to_persist = []
        self.to_apply = []
        return f"on disk: {self.hard_state}, entries {list(self.log)}, snapshot {self.snapshot}"

    def do_snapshot(self, words: list[str]) -> str:
        core = self.running
        index = core.applied_index
        self.snapshot = (index, core.term_at(index) or 0)
        self.snapshot_membership = core.membership_at(index)
        purged = index - int(_options(words).get("keep", "0"))
        self.log = {entry.index: entry for entry in self.log.values() if entry.index > purged}
        core.compact(purged)
        return f"of entry {index}; the log begins at {core.first_index}"

    def do_state(self, _: list[str]) -> str:
        core = self.running
        return (
            f"{core.role.value} in term {core.term}, vote {core.vote}, leader {core.leader_id}\n"
            f"log {core.first_index}..{core.last_index}, durable {core.persisted_index},"
            f" committed {core.commit_index}, applied {core.applied_index}\n"
            f"voters {sorted(core.membership.voters)}, learners {sorted(core.membership.learners)}"
        )


def is_empty(ready: Ready) -> bool:
    """Return whether a Ready contains no work."""
    return vars(ready).keys() <= {"number"}


def show_ready(ready: Ready) -> str:
    """Format the non-empty fields of a Ready."""
    lines = [f"Ready {ready.number}"]
    if ready.soft_state:
        lines.append(f"  now {ready.soft_state.role.value}, leader {ready.soft_state.leader_id}")
    if ready.hard_state:
        lines.append(f"  persist term {ready.hard_state.term}, vote {ready.hard_state.vote}")
    lines += [f"  persist {_show_entry(entry)}" for entry in ready.entries]
    if ready.committed_on_disk:
        lines.append(
            f"  apply from disk {ready.committed_on_disk[0]}..{ready.committed_on_disk[1]}"
        )
    lines += [f"  apply {_show_entry(entry)}" for entry in ready.committed]
    lines += [f"  read {grant.token} at {grant.index}" for grant in ready.reads]
    return "\n".join(lines)


def _show_entry(entry: Entry) -> str:
    kind = EntryKind(entry.kind).name
    return f"{entry.index}/{entry.term} {kind} {entry.payload.decode()}".rstrip()


def _options(words: list[str]) -> dict[str, str]:
    return dict(word.split("=", 1) for word in words)


def replay(path: Path) -> tuple[str, str]:
    """Run a scenario file. Return the file's text, and the same text with the actual output of each command."""
    text = path.read_text()
    # Only scenarios with several members have a `nodes` command.
    is_cluster = any(line.startswith("nodes ") for line in text.splitlines())
    scenario = ClusterScenario() if is_cluster else Scenario()
    paragraphs: list[str] = []
    for paragraph in text.strip().split("\n\n"):
        head = paragraph.split("\n----", 1)[0]
        comments = [line for line in head.splitlines() if line.startswith("#")]
        commands = [line for line in head.splitlines() if not line.startswith("#")]
        if not commands:
            paragraphs.append("\n".join(comments))
            continue
        assert len(commands) == 1, f"expected one command per paragraph: {commands}"
        paragraphs.append("\n".join([*comments, *commands, "----", scenario.do(commands[0])]))
    return text, "\n\n".join(paragraphs) + "\n"
