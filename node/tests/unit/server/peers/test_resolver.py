"""Tests of name resolution with a slow or failing name server."""

import asyncio
import socket
import subprocess
import sys
from typing import Any

import pytest

from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.peer_connection import DialFailed, NameNotResolved
from raftkeeper.server.peers.peer_metrics import PeerError
from raftkeeper.server.peers.resolver import Resolver, look_up_in_thread

FAILURE = socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
NO_SUCH_NAME = socket.gaierror(socket.EAI_NONAME, "Name or service not known")


class NameServer:
    """Answers a resolver's lookups when the test says so."""

    def __init__(self) -> None:
        self.pending: list[asyncio.Future[Any]] = []
        self.resolver = Resolver(self._look_up)

    def _look_up(self, _host: str, _port: int) -> asyncio.Future[Any]:
        self.pending.append(asyncio.get_running_loop().create_future())
        return self.pending[-1]

    async def answer(self, outcome: str | OSError) -> None:
        lookup = self.pending.pop()
        if isinstance(outcome, OSError):
            lookup.set_exception(outcome)
        else:
            lookup.set_result([(socket.AF_INET, socket.SOCK_STREAM, 6, "", (outcome, 2888))])
        await asyncio.wait([lookup])

    async def outcome(self) -> str:
        """Return the IP address of a name, or else whether the name counts as vacant."""
        try:
            ((*_, (ip, _)),) = await self.resolver.resolve("zoo:2888")
        except DialFailed as error:
            return "vacant" if PeerError.from_exception(error).is_vacant else "unknown"
        return str(ip)


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> NameServer:
    monkeypatch.setattr(link_limits, "RESOLVE_TIMEOUT_S", 0.001)
    monkeypatch.setattr(link_limits, "RESOLVE_AGAIN_WAIT_S", 0.001)
    return NameServer()


@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        (["10.0.0.1"], "10.0.0.1"),
        (["10.0.0.1", "10.0.0.2"], "10.0.0.2"),
        (["10.0.0.1", FAILURE], "10.0.0.1"),
        (["10.0.0.1", NO_SUCH_NAME], "10.0.0.1"),
        (["10.0.0.1", NO_SUCH_NAME, FAILURE], "10.0.0.1"),
        ([NO_SUCH_NAME], "unknown"),
        ([NO_SUCH_NAME, "10.0.0.1"], "10.0.0.1"),
        ([FAILURE], "unknown"),
    ],
)
async def test_late_answers_are_used_while_the_next_lookup_is_pending(
    server: NameServer, answers: list[str | OSError], expected: str
) -> None:
    assert await server.outcome() == "unknown"
    for answer in answers:
        await server.answer(answer)
        outcome = await server.outcome()
    assert outcome == expected


async def test_prompt_answer_wins_over_the_last_one(
    server: NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    await server.outcome()
    await server.answer("10.0.0.1")
    monkeypatch.setattr(link_limits, "RESOLVE_AGAIN_WAIT_S", 600)
    waiting = asyncio.create_task(server.outcome())
    await asyncio.sleep(0)
    await server.answer("10.0.0.2")
    assert await waiting == "10.0.0.2"


async def test_callers_share_one_lookup_and_do_not_cancel_it(server: NameServer) -> None:
    canceled = asyncio.create_task(server.outcome())
    await asyncio.sleep(0)
    canceled.cancel()
    await server.outcome()
    assert [lookup.done() for lookup in server.pending] == [False]


async def test_lookups_in_flight_are_limited(
    server: NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link_limits, "NAMES_KEPT", 1)
    await server.outcome()
    with pytest.raises(NameNotResolved, match="too many lookups"):
        await server.resolver.resolve("other:2888")
    await server.answer("10.0.0.1")
    with pytest.raises(NameNotResolved, match="timed out"):
        await server.resolver.resolve("other:2888")


async def test_system_resolver_answers_for_names_and_ip_addresses() -> None:
    resolver = Resolver(look_up_in_thread)
    assert await resolver.ips_of("127.0.0.1:7") == ("127.0.0.1:7",)
    await look_up_in_thread("localhost", 7)
    assert await resolver.ips_of("a..invalid:7") == ()


def test_lookup_that_hangs_does_not_delay_the_exit() -> None:
    program = """
import asyncio, socket, threading
from raftkeeper.server.peers.resolver import look_up_in_thread
socket.getaddrinfo = lambda *_, **__: threading.Event().wait()
async def main():
    look_up_in_thread("zoo", 2888)
asyncio.run(main())
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)
