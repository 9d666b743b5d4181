"""Read barriers, which complete once this node has applied everything committed before they started.

Clients need barriers for `sync` and linearizable reads. The node itself needs them for catching up, admin requests
and leases. Both kinds use Raft's ReadIndex. A failed client barrier is retried, and a failed internal barrier is
reported to its caller.
"""

from collections.abc import Callable

from raftkeeper._engine import Engine
from raftkeeper.raft import NotLeader, RaftCore, ReadGrant
from raftkeeper.server.basics import limits

OnPassed = Callable[[bool], None]


class Barriers:
    """Tracks pending read barriers by token: positive for client barriers, negative for internal ones."""

    def __init__(self, engine: Engine, core: RaftCore) -> None:
        self._engine = engine
        self._core = core
        self._failed = 0
        self._last_own = 0
        self._pending: dict[int, tuple[OnPassed, bool]] = {}
        self.granted: list[tuple[int, OnPassed]] = []
        """Internal barriers whose read index is known, each waiting for that index to be applied."""

    def start_for_clients(self) -> None:
        """Start a read barrier for the client requests that are waiting for one."""
        token = self._engine.take_barrier()
        if token is not None:
            self._request(token)

    def start(self, on_passed: OnPassed, *, wait_for_apply: bool = True) -> None:
        """Start a read barrier for the node itself. `on_passed` gets the result, possibly before this call returns.

        If `wait_for_apply` is false, the barrier passes as soon as a quorum has confirmed that this
        member is the leader.
        """
        if len(self._pending) >= limits.INTERNAL_BARRIERS_MAX:
            on_passed(False)
            return
        self._last_own -= 1
        self._pending[self._last_own] = (on_passed, wait_for_apply)
        self._request(self._last_own, leadership_only=not wait_for_apply)

    def on_grants(self, grants: tuple[ReadGrant, ...]) -> None:
        """Handle barriers for which the core has confirmed a read index."""
        for grant in grants:
            token, index = grant.token, grant.index
            if token > 0:
                if token >= self._failed:
                    self._failed = 0  # a later barrier passed, so skip retrying the failed one
                self._engine.complete_barrier(token, index)
            elif token in self._pending:
                on_passed, wait_for_apply = self._pending.pop(token)
                if wait_for_apply:
                    self.granted.append((index, on_passed))
                else:
                    on_passed(True)

    def on_failed(self, tokens: tuple[int, ...]) -> None:
        """Handle barriers that the core could not confirm."""
        for token in tokens:
            self._on_failed(token)

    def retry_failed(self) -> None:
        """Retry the latest failed client barrier if a leader is known."""
        if self._failed and self._core.leader_id:
            token, self._failed = self._failed, 0
            self._request(token)

    def pass_applied(self) -> None:
        """Complete the internal barriers whose index has been applied."""
        applied = self._engine.applied_index
        passed = [on_passed for index, on_passed in self.granted if index <= applied]
        self.granted = [wait for wait in self.granted if wait[0] > applied]
        for on_passed in passed:
            on_passed(True)

    def _request(self, token: int, *, leadership_only: bool = False) -> None:
        try:
            if leadership_only:
                self._core.confirm_leadership(token)
            else:
                self._core.read_index(token)
        except NotLeader:
            self._on_failed(token)

    def _on_failed(self, token: int) -> None:
        if token > 0:
            self._failed = max(self._failed, token)
        elif token in self._pending:
            on_passed, _ = self._pending.pop(token)
            on_passed(False)
