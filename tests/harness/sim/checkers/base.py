"""The checker base class, and the dispatcher that sends simulation events to the checkers.

`Checker` defines a hook for each event. A checker overrides the hooks that it needs, keeps its own state, and reports
violations with `fail`.
"""

from typing import TYPE_CHECKING, Any, NoReturn

from harness.raft_checks import check_core
from harness.sim.disk import DurableEntries, DurableVote
from harness.sim.failure import Kind, SimFailure
from harness.sim.history import ClientEvent
from raftkeeper.raft import Entry, InvariantViolation, RaftCore, Ready, Role
from raftkeeper.storage import Recovered, SnapshotMeta

if TYPE_CHECKING:
    from harness.sim.load import LoadClient
    from harness.sim.machine import Machine
    from harness.sim.world import World


class Checker:
    """The base class for invariant checkers. Each hook is called right after its event."""

    world: World

    def started(self, machine: Machine, core: RaftCore, recovered: Recovered) -> None:
        """Handle the start of a process, after it has recovered its state from disk."""

    def stopped(self, machine: Machine) -> None:
        """Handle a process exit."""

    def rollback(self, machine: Machine) -> None:
        """Handle the rollback of a data directory to an older copy."""

    def ready(self, machine: Machine, ready: Ready) -> None:
        """Inspect a `Ready` (a batch of output from the Raft core) before the driver processes it."""

    def sent(self, machine: Machine, message: Any) -> None:
        """Handle an outgoing Raft message."""

    def durable(self, machine: Machine, what: DurableVote | DurableEntries) -> None:
        """Handle a write reaching the disk."""

    def leads(self, machine: Machine, core: RaftCore) -> None:
        """Handle a member becoming the leader."""

    def committed(self, machine: Machine, core: RaftCore, before: int) -> None:
        """Handle the commit index advancing from `before`."""

    def applied(self, machine: Machine, entry: Entry, digest: int) -> None:
        """Handle an applied entry. `digest` describes the resulting state."""

    def restored(self, machine: Machine, meta: SnapshotMeta, digest: int) -> None:
        """Handle a state machine being loaded from a snapshot."""

    def replaced(self, machine: Machine) -> None:
        """Handle the replacement of a member's state with another member's state."""

    def diverged(self, machine: Machine) -> None:
        """Handle a member learning that its state has diverged."""

    def serves(self, machine: Machine) -> None:
        """Handle a member accepting a client connection."""

    def read_requested(self, token: int) -> None:
        """Handle a request for a linearizable read."""

    def granted(self, machine: Machine, token: int, index: int) -> None:
        """Handle the Raft core's confirmation that a linearizable read may be served at `index`."""

    def read_served(self, token: int, index: int) -> None:
        """Handle a read being served from the state at `index`."""

    def acknowledged(self, machine: Machine, entry: Entry) -> None:
        """Handle a write being acknowledged to a client."""

    def client(self, event: ClientEvent) -> None:
        """Handle an event in a client session. Only simulations of full nodes have sessions."""

    def responded(self, session: int, zxid: int, sent_us: int) -> None:
        """Handle a response to a client of the simulated lock workload.

        `sent_us` is the time at which the request was sent. `zxid` is the zxid at which the client acquired the
        lock, or 0 if it does not hold the lock.
        """

    def connection_closed(self, origin: int, conn: int) -> None:
        """Handle either side closing a client connection of the process `origin`."""

    def lease_renewed(self, machine: Machine, origin: int) -> None:
        """Handle the renewal of the lease of the process `origin`."""

    def health(self, available: list[Machine]) -> None:
        """Handle a sample of the machines that should be serving clients. Only `Incidents` takes samples."""

    def session_opened(self, session: int) -> None:
        """Handle a new session of the continuous load."""

    def load_served(self, client: LoadClient) -> None:
        """Handle the acknowledgement of a write of the continuous load."""

    def load_dropped(self, client: LoadClient, reason: str) -> None:
        """Handle the disconnect of a client of the continuous load."""

    def at_end(self) -> None:
        """Run the final checks, after all faults have ended and all members have caught up."""

    def fail(self, message: str) -> NoReturn:
        raise SimFailure(Kind.SAFETY, type(self).__name__, message)


_HOOKS = [name for name in vars(Checker) if not name.startswith("_") and name != "fail"]


class CheckerDispatcher:
    """Dispatches events to the checkers, and detects role and commit index changes after each simulation event."""

    def __init__(self, world: World, checkers: list[Checker]) -> None:
        self.checkers = checkers
        self._world = world
        self._seen: dict[int, tuple[Role, int, int]] = {}
        for checker in checkers:
            checker.world = world
        for name in _HOOKS:
            if name in {"leads", "committed", "applied", "read_served"}:
                continue
            setattr(self, name, self._dispatcher(name))
        self._leads = self._dispatcher("leads")
        self._committed = self._dispatcher("committed")
        self._applied = self._dispatcher("applied")
        self._read_served = self._dispatcher("read_served")

    def __getattr__(self, name: str) -> Any:
        """Raise AttributeError. This exists only so that type checkers accept the dynamically bound hooks."""
        raise AttributeError(name)

    def applied(self, machine: Machine, entry: Entry, digest: int) -> None:
        self._applied(machine, entry, digest)
        on_applied = getattr(self._world.clients, "applied", None)
        if on_applied is not None:
            on_applied(machine, entry)

    def read_served(self, token: int, index: int) -> None:
        self._read_served(token, index)

    def step(self, machine: Machine) -> None:
        """Check the Raft core's invariants, and notify the checkers if its role, term or commit index changed.

        To save time, simulations of full nodes check the invariants only after such a change.
        """
        node = machine.node
        core = getattr(node, "core", None)
        if core is None:
            return
        now = (core.role, core.term, core.commit_index)
        before = self._seen.get(machine.number)
        if now == before and self._world.level != "core":
            return
        self._seen[machine.number] = now
        try:
            check_core(core)
        except InvariantViolation as violation:
            raise SimFailure(
                Kind.CRASH, "check_core", f"{machine.name}: {violation}"
            ) from violation
        role, term, commit = before or (Role.FOLLOWER, 0, 0)
        if (role, term) != now[:2]:
            machine.trace(
                "becomes", f"{core.role.value} of term {core.term}, log {core.last_index}"
            )
            if core.role is Role.LEADER:
                self._leads(machine, core)
        if commit != core.commit_index:
            self._committed(machine, core, commit)

    def assume(self, machine: Machine) -> None:
        """Take a running machine's state as already observed, so that only later changes are reported."""
        core = getattr(machine.node, "core", None)
        if core is not None:
            self._seen[machine.number] = (core.role, core.term, core.commit_index)

    def forget(self, machine: Machine) -> None:
        """Forget a machine's last observed state."""
        self._seen.pop(machine.number, None)

    def _dispatcher(self, name: str) -> Any:
        """Return a function that calls the hook on every checker that overrides it."""
        hooks = [
            getattr(checker, name)
            for checker in self.checkers
            if getattr(type(checker), name) is not getattr(Checker, name)
        ]
        if len(hooks) == 1:
            return hooks[0]

        def dispatch(*arguments: Any) -> None:
            for hook in hooks:
                hook(*arguments)

        return dispatch
