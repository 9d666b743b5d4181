"""Tests for the preflight's verdicts. `tests/integration/test_preflight.py` has those that need real members."""

from pathlib import Path

import pytest
from tests.unit.migration.fake_server import FakeServer, bootstrapped_engine, publish_settings

from harness.cluster.ports import free_port
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.migration.supervision import login_probe
from raftkeeper.migration.supervision import preflight as preflight_module
from raftkeeper.migration.supervision.client_settings import Objection, SourceSettings
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.protocol import wire


class Checks:
    """Checks whose result the test sets."""

    def __init__(self) -> None:
        self.objections: list[Objection] = []

    async def __call__(self) -> list[Objection]:
        return self.objections


async def test_request_is_refused_although_an_earlier_run_passed() -> None:
    preflight = Preflight(Server("rk"), print)
    checks = Checks()
    assert not await preflight.permits(checks, is_requested=False)
    assert preflight.progress("")[0] == "following"

    checks.objections = [Objection("a member is down")]
    assert not await preflight.permits(checks, is_requested=True)
    assert "a member is down" in preflight.progress("")[1]

    checks.objections = []
    assert await preflight.permits(checks, is_requested=True)


async def test_refusal_is_reported_after_its_cause_has_gone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(preflight_module, "RECHECK_S", 0)
    preflight = Preflight(Server("rk"), print)
    checks = Checks()
    checks.objections = [Objection("a member is down")]
    await preflight.permits(checks, is_requested=True)
    checks.objections = []
    assert not await preflight.permits(checks, is_requested=False)
    phase, message = preflight.progress("")
    assert phase == "refused"
    assert "passes now" in message


def test_shortened_failure_still_names_every_problem() -> None:
    preflight = Preflight(Server("rk"), print)
    with pytest.raises(ClientError):
        preflight.require([Objection("long " * 500, name) for name in ("", "sasl", "health")])
    beginning = preflight.progress("")[1][:200]
    assert "[sasl], [health]" in beginning
    assert "import.accept" in beginning


async def test_difference_of_all_members_does_not_list_their_addresses(target: FakeServer) -> None:
    publish_settings(target)
    settings = SourceSettings({"session.max_timeout_ms": 3_600_000})
    async with FakeServer(bootstrapped_engine()).serving() as other:
        publish_settings(other)
        both = Server(f"{target.server.addresses},{other.server.addresses}")
        preflight = Preflight(both, print, settings=settings)
        with pytest.raises(ClientError, match=r"all 2 target addresses: session\.max_timeout_ms"):
            preflight.require(await preflight.inspect([], membership=""))


async def test_unreachable_target_cannot_be_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preflight_module, "PROBE_S", 0)
    preflight = Preflight(Server(f"127.0.0.1:{free_port()}"), print, accepted=["", "members"])
    with pytest.raises(ClientError, match="the preflight failed: cannot reach"):
        preflight.require(await preflight.inspect([]))


async def test_probe_before_the_copy_counts_only_if_the_source_answers_no_other(
    source: FakeServer, target: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(login_probe, "RETRY_S", 0)
    monkeypatch.setattr(login_probe, "PROBE_S", 0.5)
    publish_settings(target)
    preflight = Preflight(target.server, print, source.server)
    source.fatal = {wire.SASL}  # This is how ZooKeeper 3.4 with Kerberos answers.
    await preflight.probe_before_copy()

    source.commands[b"srvr"] = "ClickHouse Keeper version: v25.3"
    preflight.require(await preflight.inspect([]))

    source.stop()
    with pytest.raises(ClientError, match=r"kerberos_keytab.*\[sasl\]"):
        preflight.require(await preflight.inspect([]))
    assert "as they were before the copy" in str(preflight.warnings)

    never_probed = Preflight(target.server, print, source.server)
    with pytest.raises(ClientError, match=r"\[login\]"):
        never_probed.require(await never_probed.inspect([]))


async def test_members_of_two_ensembles_are_not_one_target(target: FakeServer) -> None:
    publish_settings(target)
    async with FakeServer(bootstrapped_engine(cluster_id=bytes([1]) * 16)).serving() as other:
        publish_settings(other)
        preflight = Preflight(Server(f"{target.server.addresses},{other.server.addresses}"), print)
        with pytest.raises(ClientError, match="members of different ensembles"):
            preflight.require(await preflight.inspect([]))


async def test_difference_is_binding_if_the_clients_keep_running(target: FakeServer) -> None:
    publish_settings(target)
    settings = SourceSettings({"session.max_timeout_ms": 3_600_000})
    preflight = Preflight(target.server, print, settings=settings)
    preflight.require(await preflight.inspect([]))
    with pytest.raises(ClientError, match=r"\[session.max_timeout_ms\]"):
        preflight.require(await preflight.inspect([], membership=""))


async def test_target_that_rejects_writes_is_refused(target: FakeServer) -> None:
    publish_settings(target)
    target.commands |= {b"mntr": "zk_memory_alarm\t1\n", b"conf": "", b"envi": ""}
    preflight = Preflight(target.server, print)
    with pytest.raises(ClientError, match=r"memory alarm \[health\]"):
        preflight.require(await preflight.inspect([]))


async def test_security_setting_without_an_equivalent_is_refused(
    target: FakeServer, tmp_path: Path
) -> None:
    publish_settings(target)
    config = tmp_path / "zoo.cfg"
    config.write_text("clientPort=2181\nauthProvider.1=com.example.Provider\n")
    preflight = Preflight(target.server, print, source_config=config)
    with pytest.raises(ClientError, match=r"\[security\]"):
        preflight.require(await preflight.inspect([]))
