"""Tests of how SASL tokens are passed between the engine and an authentication mechanism."""

import threading
from collections import deque
from typing import cast

from harness.memory_nodes import FakeClock
from harness.polling import async_wait_until
from raftkeeper._engine import Engine
from raftkeeper.protocol.sasl import AuthenticationFailed
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.scheduler import Scheduler
from raftkeeper.server.clients.sasl.authenticator import Mechanisms, SaslAuthenticator
from raftkeeper.server.clients.sasl.mechanism import StepResult

TOKENS_PER_TURN = 20


class Echo:
    """A fake SASL mechanism that accepts the client's second token as its user name."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.steps = 0

    def begin(self) -> Echo:
        return Echo(self.member)

    def step(self, token: bytes) -> StepResult:
        self.steps += 1
        self.member.clock.us += limits.REMOTE_SLICE_US // TOKENS_PER_TURN
        self.member.threads.append(threading.current_thread())
        if token == b"wrong":
            raise AuthenticationFailed("invalid token")
        if token == b"broken":
            raise RuntimeError("a bug")
        return StepResult(b"more") if self.steps == 1 else StepResult(None, token.decode())


class Member:
    """An authenticator, and a fake engine for it that has only the SASL methods."""

    def __init__(self, *, kerberos: bool = False) -> None:
        self.clock = FakeClock()
        self.closed: list[int] = []
        self.tokens: deque[tuple[int, bytes]] = deque()
        self.taken_count = 0
        self.responses: list[tuple[object, ...]] = []
        self.threads: list[threading.Thread] = []
        """The thread that verified each token."""
        self.delivered: list[int] = []
        """The number of responses at each request to deliver them."""
        self.authenticator = SaslAuthenticator(
            cast("Engine", self),
            Mechanisms(password=Echo(self), kerberos=Echo(self) if kerberos else None),
            self.clock,
            scheduler=Scheduler(self.clock),
            super_user="root",
            on_work=lambda: self.delivered.append(len(self.responses)),
        )

    async def send(self, *tokens: tuple[int, bytes]) -> list[tuple[object, ...]]:
        """Queue (connection, token) pairs, and return all responses so far once theirs have been delivered."""
        expected = len(self.responses) + len(tokens)
        self.tokens.extend(tokens)
        self.authenticator.take_events()
        await async_wait_until(lambda: expected in self.delivered)
        return self.responses

    def take_sasl_events(self) -> list[int]:
        closed, self.closed = self.closed, []
        return closed

    def take_sasl_token(self) -> tuple[int, bytes] | None:
        assert self.taken_count == len(self.responses), "only one token may be outside the engine"
        if not self.tokens:
            return None
        self.taken_count += 1
        return self.tokens.popleft()

    def send_sasl_response(
        self, conn: int, token: bytes | None, _now_us: int, *, name: str | None, is_super: bool
    ) -> None:
        self.responses.append((conn, token, name, is_super))

    def fail_sasl(self, conn: int, _now_us: int) -> None:
        self.responses.append((conn, "rejected"))


async def exchange(*tokens: tuple[int, bytes]) -> list[tuple[object, ...]]:
    return await Member().send(*tokens)


async def test_each_connection_has_its_own_sasl_exchange() -> None:
    responses = await exchange((1, b""), (2, b""), (2, b"root"), (1, b"bob"))
    assert responses == [
        (1, b"more", None, False),
        (2, b"more", None, False),
        (2, None, "root", True),
        (1, None, "bob", False),
    ]


async def test_authentication_failure_affects_only_that_client() -> None:
    """Three clients fail: one sends a bad token, one hits a bug, and one uses a disabled mechanism."""
    responses = await exchange((1, b""), (1, b"wrong"), (2, b""), (2, b"broken"), (3, b"a ticket"))
    assert [response for response in responses if response[1] == "rejected"] == [
        (number, "rejected") for number in (1, 2, 3)
    ]


async def test_disconnect_discards_sasl_state() -> None:
    """A new connection that reuses the ID of a closed connection must start a fresh SASL exchange."""
    member = Member()
    await member.send((1, b""))
    member.closed.append(1)
    assert await member.send((1, b"")) == [(1, b"more", None, False)] * 2


async def test_only_kerberos_tokens_are_verified_in_a_thread() -> None:
    member = Member(kerberos=True)
    responses = await member.send((1, b""), (2, b"a ticket"), (1, b"bob"), (2, b""))
    assert [response[0] for response in responses] == [1, 2, 1, 2]
    assert [thread is threading.current_thread() for thread in member.threads] == [True, False] * 2


async def test_turn_verifies_as_many_tokens_as_fit_in_a_slice() -> None:
    member = Member()
    await member.send(*((conn, b"") for conn in range(2 * TOKENS_PER_TURN + 1)))
    assert member.delivered == [TOKENS_PER_TURN, 2 * TOKENS_PER_TURN, 2 * TOKENS_PER_TURN + 1]
