"""Tests for the decisions of a takeover before and after its fence, which `tests/model/test_fence.py` covers."""

import asyncio
import math
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, NoReturn

import pytest
from tests.unit.migration.fake_server import FakeServer, publish_settings
from tests.unit.migration.takeover.test_mirror import mirror_to, phase, with_a_lock

from harness.polling import async_wait_until, describe
from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.session import Reply, Server
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.supervision.ownership import ALREADY_COMPLETE, is_complete
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.takeover.control import ShellControl
from raftkeeper.migration.takeover.fence import Fence
from raftkeeper.migration.takeover.phases import ClientsMissing, Takeover
from raftkeeper.migration.takeover.quorum_protocol import QuorumObserver
from raftkeeper.migration.takeover.shadow import Shadow
from raftkeeper.migration.takeover.source_ensemble import ZooKeeperEnsemble
from raftkeeper.protocol import wire

VOTERS = [Member(number, "127.0.0.1", 2888) for number in (1, 2, 3)]
OBSERVER = Member(4, "127.0.0.1", 2888, votes=False)
DEADLINE_S = 60


class QuietLink:
    """A link to a leader that commits whatever the test applies to the shadow."""

    error: Exception | None = None
    leader = VOTERS[0]

    def __init__(self, shadow: Shadow, membership: str) -> None:
        self.role = QuorumObserver(shadow, Shadow, "")
        self.role.membership = membership
        self.closed_sessions: list[int] = []

    async def close_session(self, session: int) -> None:
        self.closed_sessions.append(session)

    async def mark(self, **_: bool) -> None:
        pass

    def check(self) -> None:
        pass

    def close(self) -> None:
        pass


def serving_ensemble(
    server: FakeServer, link: QuietLink, start: str = "true", **more: Any
) -> ZooKeeperEnsemble:
    """Return three voters that always serve."""

    class Serving(ZooKeeperEnsemble):
        async def modes(self) -> dict[str, str]:
            return {"a:1": "leader", "b:1": "follower", "c:1": "follower"}

        async def observe(self, *_: object) -> Any:
            return link

    return Serving(server.server, VOTERS, ShellControl("true", start), **more)


class FenceReached(Exception):
    pass


class StoppingFence(Fence):
    async def run(self, _summarize: object) -> NoReturn:
        raise FenceReached

    def __init__(self, *_: object, **__: object) -> None:
        pass


async def until(condition: Callable[[], object], task: asyncio.Task[None]) -> None:
    """Wait for `condition`, and fail if `task` ends first."""

    def check() -> bool:
        if condition():
            return True
        assert not task.done(), task.exception()
        return False

    await async_wait_until(check, describe(condition), timeout_s=DEADLINE_S, interval_s=0.01)


async def test_request_that_a_broken_start_command_has_refused_must_be_repeated(
    source: FakeServer, target: FakeServer, tmp_path: Path
) -> None:
    """Without the start command, an abort could not restore the source."""
    publish_settings(target)
    credentials = tmp_path / "credentials"
    credentials.touch()
    zookeeper = with_a_lock()
    ensemble = serving_ensemble(source, QuietLink(zookeeper.shadow, ""), f"test -e {credentials}")
    lines: list[str] = []
    takeover = Takeover(
        ensemble, Preflight(target.server, lines.append), print, new_fence=StoppingFence
    )

    def is_on_target(path: str) -> bool:
        return target.client.call(wire.read_request(wire.EXISTS, path)).error == wire.OK

    async with mirror_to(target) as mirror:
        following = asyncio.create_task(takeover.follow(mirror))
        await until(lambda: "the preflight passed" in lines, following)
        credentials.unlink()
        takeover.cut_over()
        await until(lambda: "the cutover was refused" in str(lines), following)

        # Between two pushes, a request that was still pending would pass the preflight.
        credentials.touch()
        for path in ("/first", "/second", "/third"):
            zookeeper.add(path)
            zookeeper.send_transactions()
            await until(lambda path=path: is_on_target(path), following)

        takeover.cut_over()
        with pytest.raises(FenceReached):
            await asyncio.wait_for(following, DEADLINE_S)


async def test_cutover_does_not_begin_on_a_link_that_was_lost_during_the_last_push(
    source: FakeServer, target: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    publish_settings(target)
    shadow = with_a_lock().shadow
    links: list[QuietLink] = []

    class Reconnecting(ZooKeeperEnsemble):
        async def modes(self) -> dict[str, str]:
            return {"a:1": "leader", "b:1": "follower", "c:1": "follower"}

        async def observe(self, *_: object) -> Any:
            links.append(QuietLink(shadow, ""))
            return links[-1]

    ensemble = Reconnecting(source.server, VOTERS, ShellControl("true", "true"))
    lines: list[str] = []
    takeover = Takeover(
        ensemble, Preflight(target.server, lines.append), print, new_fence=StoppingFence
    )
    async with mirror_to(target) as mirror:
        following = asyncio.create_task(takeover.follow(mirror))
        await until(lambda: "the preflight passed" in lines, following)
        report = mirror.report

        async def lose_link(phase: str, *arguments: Any) -> None:
            if phase == "cutting over":
                links[0].error = ConnectionLost("the leader closed the connection")
            await report(phase, *arguments)

        monkeypatch.setattr(mirror, "report", lose_link)
        takeover.cut_over()
        with pytest.raises(FenceReached):
            await asyncio.wait_for(following, DEADLINE_S)
    assert len(links) == 2, "the fence must use a new link"


@pytest.mark.parametrize(
    ("members", "reason"),
    [
        (VOTERS, r"lacks the source's observers \[4\]"),
        ([*VOTERS, OBSERVER], "server.4 does not serve"),
    ],
)
async def test_observer_that_could_not_be_stopped_is_refused(
    source: FakeServer, target: FakeServer, members: list[Member], reason: str
) -> None:
    """An observer that survives the cutover would keep its clients from the target."""
    publish_settings(target)
    link = QuietLink(with_a_lock().shadow, "server.4=127.0.0.1:2888:3888:observer")
    ensemble = replace(serving_ensemble(source, link), members=members)
    takeover = Takeover(ensemble, Preflight(target.server, print), print)
    with pytest.raises(ClientError, match=rf"{reason}.*\[observers\]"):
        await takeover.check(resume=False)


async def test_session_that_the_login_probe_could_not_close_is_closed_through_the_leader(
    source: FakeServer, target: FakeServer
) -> None:
    publish_settings(target)
    source.call = lambda _: Reply(wire.AUTHENTICATION_REQUIRED, b"")
    link = QuietLink(with_a_lock().shadow, "")
    preflight = Preflight(target.server, print, source.server)
    with pytest.raises(ClientError, match="admits anonymous clients"):
        await Takeover(serving_ensemble(source, link), preflight, print).check(resume=False)
    assert link.closed_sessions == [1]


async def test_takeover_needs_an_answer_to_the_login_probe_from_every_server(
    source: FakeServer, target: FakeServer
) -> None:
    publish_settings(target)
    ensemble = serving_ensemble(source, QuietLink(with_a_lock().shadow, ""))
    async with FakeServer(source.engine).serving() as failing:
        failing.call = lambda _: Reply(wire.SYSTEM_ERROR, b"")
        both = Server(f"{source.server.addresses},{failing.server.addresses}")
        with pytest.raises(ClientError, match=r"cannot tell who may log in.*\[login\]"):
            await Takeover(ensemble, Preflight(target.server, print, both), print).check(
                resume=False
            )


async def test_count_that_lacks_a_running_server_excuses_no_client(source: FakeServer) -> None:
    ensemble = ZooKeeperEnsemble(source.server, VOTERS, ShellControl("", ""))
    assert await ensemble.count_connections("", stopped=2) == 8
    assert await ensemble.count_connections("", stopped=1) == math.inf


async def test_zookeeper_that_serves_after_the_release_is_reported(source: FakeServer) -> None:
    ensemble = ZooKeeperEnsemble(source.server, VOTERS, ShellControl("", ""))
    source.commands[b"srvr"] = "Zookeeper version: 3.9.7-raftkeeper-0.1.0\nMode: leader\n"
    await ensemble.check_stopped(0)
    source.commands[b"srvr"] = "Zookeeper version: 3.9.7\nMode: leader\n"
    with pytest.raises(ClientError, match="ZooKeeper serves again"):
        await ensemble.check_stopped(0)


async def test_later_run_reports_missing_clients_until_they_are_accepted(
    source: FakeServer, target: FakeServer
) -> None:
    preflight = Preflight(target.server, print)
    takeover = Takeover(
        ZooKeeperEnsemble(source.server, VOTERS, ShellControl("", "")), preflight, print
    )
    async with mirror_to(target) as mirror:
        await mirror.release(with_a_lock().shadow, "")
        assert phase(target) == "released"
        assert not await is_complete(target.server, "/")
        with pytest.raises(ClientsMissing):
            await takeover.recall()
        preflight.accepted = ["clients"]
        assert await takeover.recall() == ALREADY_COMPLETE

        preflight.accepted = []
        await mirror.conclude("complete", "")
        assert await is_complete(target.server, "/")
        assert await takeover.recall() == ALREADY_COMPLETE


@pytest.mark.parametrize("phase_name", ["check", "run"])
async def test_tree_that_does_not_fit_is_refused_before_it_is_received(
    source: FakeServer, target: FakeServer, phase_name: str
) -> None:
    source.commands[b"srvr"] = f"Mode: leader\nNode count: {10**15}\n"
    ensemble = serving_ensemble(source, QuietLink(with_a_lock().shadow, ""))
    takeover = Takeover(ensemble, Preflight(target.server, print), print)
    with pytest.raises(ClientError, match="not enough memory"):
        await asyncio.wait_for(getattr(takeover, phase_name)(resume=False), DEADLINE_S)
    assert takeover.shadow is None
