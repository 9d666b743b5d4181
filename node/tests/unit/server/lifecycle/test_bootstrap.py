"""Tests that one member bootstraps the ensemble once all initial members are reachable and have no data."""

import asyncio
from collections.abc import Callable
from itertools import product
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from structlog.testing import capture_logs

from harness.faulty_files import FaultyFiles
from harness.polling import async_wait_until
from raftkeeper.raft import Member, Membership
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.lifecycle.bootstrap import (
    check_sole_member,
    find_identity,
    permit_founding,
    resume_bootstrap,
    warn_on_member_config_mismatch,
)
from raftkeeper.server.peers.handshake import Hello, LocalMember, Purpose
from raftkeeper.server.settings.config import Config
from raftkeeper.storage import DataDirectory, Identity, StorageOptions

MEMBERS = ("1=a:1", "2=b:1", "3=c:1")


class Network:
    """A fake peer network through which members discover each other and join the ensemble."""

    def __init__(self) -> None:
        self.identities: dict[str, Identity] = {}
        self.details: dict[str, tuple[str, int]] = {}
        """The zone and priority that each address reports."""
        self.levels: dict[str, int] = {}
        """Feature level overrides, keyed by address."""
        self.probed: list[str] = []
        self.probed_twice = asyncio.Event()
        self.adopt: Callable[[bytes, int], None] | None = None

    def wait(self, incarnation: bytes, on_adopted: Callable[[bytes, int], None]) -> None:
        self.adopt = on_adopted

    def why_unreachable(self) -> str:
        return "c:1: connection refused"

    async def discover(self, address: str, timeout_s: float) -> Hello | None:
        self.probed.append(address)
        if len(self.probed) >= 4:
            self.probed_twice.set()  # Each of the two peers has been probed twice.
        who = self.identities.get(address)
        if who is None:
            return None
        zone, priority = self.details.get(address, ("", 1))
        level = self.levels.get(address, 2)
        local = LocalMember(
            who.cluster_id,
            who.member_id,
            who.incarnation,
            1,
            address=address,
            zone=zone,
            priority=priority,
            feature_level=level,
        )
        return Hello.of(local, Purpose.DISCOVERY)


def config_of(member: int, *, bootstrap: bool = True, **more: Any) -> Any:
    values = {"members": MEMBERS, "join": False, "zone": "z", "priority": 2, "recovery": "", **more}
    return SimpleNamespace(
        ensemble=SimpleNamespace(bootstrap=bootstrap, **values),
        listed_member_id=member,
        is_founder=member == 1 and bool(values["members"]),
        peer_address=f"own{member}:1",
        client=SimpleNamespace(address=f"own{member}:2181"),
        has_peer_port=True,
        storage=SimpleNamespace(data_dir=Path("/d")),
    )


@pytest.fixture(autouse=True)
def fast_discovery(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the discovery interval."""
    monkeypatch.setattr(limits, "DISCOVERY_EVERY_S", 0.001)


@pytest.fixture
def directory() -> DataDirectory:
    return DataDirectory.open(Path("/d"), StorageOptions(), files=FaultyFiles())


def waiting(name: bytes) -> Identity:
    return Identity.waiting(name * 16)


async def test_bootstrap_waits_for_all_members(
    directory: DataDirectory,
) -> None:
    network = Network()
    network.identities = {"b:1": waiting(b"b")}
    bootstrap = asyncio.ensure_future(find_identity(config_of(1), directory, network))
    await network.probed_twice.wait()
    assert not bootstrap.done()
    network.identities["c:1"] = waiting(b"c")
    identity, membership = await bootstrap
    assert identity.bootstraps
    assert membership is not None
    assert membership.voters == {1, 2, 3}
    assert [member.incarnation for member in membership.members] == [
        identity.incarnation,
        b"b" * 16,
        b"c" * 16,
    ]


async def test_permitted_directory_founds_without_the_setting(directory: DataDirectory) -> None:
    network = Network()
    network.identities = {"b:1": waiting(b"b"), "c:1": waiting(b"c")}
    permit_founding(directory)
    identity, membership = await find_identity(config_of(1, bootstrap=False), directory, network)
    assert membership is not None
    assert (identity.member_id, membership.voters) == (1, {1, 2, 3})
    with pytest.raises(NodeError, match="holds member 1"):
        permit_founding(directory)


async def test_permission_ends_when_an_ensemble_is_found(directory: DataDirectory) -> None:
    network = Network()
    network.identities = {"b:1": Identity(b"x" * 16, 2, b"b" * 16)}
    permit_founding(directory)
    start = asyncio.ensure_future(find_identity(config_of(1, bootstrap=False), directory, network))
    await async_wait_until(lambda: directory.identity and not directory.identity.bootstraps)
    assert not start.done()
    start.cancel()


async def test_missing_members_are_logged_periodically(
    directory: DataDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MISSING_MEMBERS_LOG_INTERVAL_S", 0.01)
    network = Network()
    network.identities = {"b:1": waiting(b"b")}
    with capture_logs() as lines:

        def events() -> list[Any]:
            return [line for line in lines if line["event"] == "ensemble.waiting_for_members"]

        bootstrap = asyncio.ensure_future(find_identity(config_of(1), directory, network))
        await async_wait_until(lambda: len(events()) >= 3)
        bootstrap.cancel()
    assert [line["missing"] for line in events()[:3]] == ["c:1"] * 3
    assert [line["log_level"] for line in events()[:3]] == ["info", "warning", "warning"]
    assert events()[1]["reason"] == "c:1: connection refused"


async def test_missing_members_are_not_logged_on_every_probe(directory: DataDirectory) -> None:
    network = Network()
    with capture_logs() as lines:
        bootstrap = asyncio.ensure_future(find_identity(config_of(1), directory, network))
        await async_wait_until(lambda: len(network.probed) >= 20)
        bootstrap.cancel()
    assert [line["event"] for line in lines].count("ensemble.waiting_for_members") == 1


async def test_initial_membership_includes_zones_and_priorities(directory: DataDirectory) -> None:
    network = Network()
    network.identities = {"b:1": waiting(b"b"), "c:1": waiting(b"c")}
    network.details = {"b:1": ("near", 5)}
    _, membership = await find_identity(config_of(1), directory, network)
    assert membership is not None
    details = [(member.zone, member.priority) for member in membership.members]
    assert details == [("z", 2), ("near", 5), ("", 1)]


@pytest.mark.parametrize(
    ("zone", "priority", "is_logged"),
    [("z", 2, False), ("z", 3, True), ("", 2, True), ("y", 2, True)],
)
def test_mismatch_between_config_and_membership_is_logged(
    zone: str, priority: int, is_logged: bool
) -> None:
    with capture_logs() as lines:
        warn_on_member_config_mismatch(config_of(2), Member(2, b"", "b:1", zone, priority))
    assert [line["event"] for line in lines] == ["ensemble.member_config_mismatch"] * is_logged


def test_default_zone_and_priority_are_not_logged_as_a_mismatch() -> None:
    """The Kubernetes operator sets zone and priority in the membership, not in the node's configuration."""
    with capture_logs() as lines:
        warn_on_member_config_mismatch(
            config_of(2, zone="", priority=1), Member(2, b"", "b:1", "z", 9)
        )
        warn_on_member_config_mismatch(config_of(2), None)
    assert lines == []


@pytest.mark.parametrize("level", [1, 2, 3])
async def test_initial_feature_level_is_the_highest_that_all_members_support(
    directory: DataDirectory, level: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftkeeper.server.lifecycle.bootstrap.FEATURE_LEVEL", 2)
    network = Network()
    network.identities = {"b:1": waiting(b"b"), "c:1": waiting(b"c")}
    network.levels = {"c:1": level}
    _, membership = await find_identity(config_of(1), directory, network)
    assert membership is not None
    assert membership.level == min(level, 2)


async def test_wiped_bootstrap_member_does_not_create_second_ensemble(
    directory: DataDirectory,
) -> None:
    network = Network()
    network.identities = {"b:1": Identity(b"k" * 16, 2, b"b" * 16), "c:1": waiting(b"c")}
    bootstrap = asyncio.ensure_future(find_identity(config_of(1), directory, network))
    await async_wait_until(lambda: network.adopt, "the member waits to be added")
    assert not bootstrap.done()
    assert len(network.probed) == 2
    assert network.adopt is not None
    network.adopt(b"k" * 16, 4)
    identity, membership = await bootstrap
    assert (identity.member_id, identity.bootstraps, membership) == (4, False, None)


@pytest.mark.parametrize("recovery", ["2@own1:1", "2@b:1"], ids=["survivor", "another"])
async def test_empty_node_does_not_bootstrap_after_forced_recovery(
    directory: DataDirectory, recovery: str
) -> None:
    network = Network()
    network.identities = {"b:1": waiting(b"b"), "c:1": waiting(b"c")}
    config = config_of(1, recovery=recovery)
    finding = asyncio.ensure_future(find_identity(config, directory, network))
    for _ in range(5):
        await asyncio.sleep(0)
    assert not finding.done()
    assert not network.probed
    assert directory.identity is not None
    assert directory.identity.recovery_epoch == 2
    assert network.adopt is not None
    network.adopt(b"k" * 16, 7)
    identity, membership = await finding
    assert (identity.member_id, identity.recovery_epoch, membership) == (7, 2, None)


@pytest.mark.parametrize(
    "config",
    [
        config_of(2),
        config_of(1, bootstrap=False),
        config_of(0, members=(), join=True),
        config_of(0),
    ],
    ids=["not first member", "bootstrap disabled", "joining", "not listed"],
)
async def test_non_bootstrap_nodes_wait_for_a_leader_to_contact_them(
    directory: DataDirectory, config: Any
) -> None:
    network = Network()
    finding = asyncio.ensure_future(find_identity(config, directory, network))
    for _ in range(5):
        await asyncio.sleep(0)
    assert not finding.done()
    assert network.adopt is not None
    network.adopt(b"k" * 16, 2)
    identity, membership = await finding
    assert (identity.cluster_id, identity.member_id, membership) == (b"k" * 16, 2, None)
    assert directory.identity == identity
    assert not identity.bootstraps
    assert network.probed == []


async def test_incarnation_of_an_unjoined_node_survives_a_restart(directory: DataDirectory) -> None:
    finding = asyncio.ensure_future(find_identity(config_of(2), directory, Network()))
    await asyncio.sleep(0)
    first = directory.identity
    finding.cancel()
    network = Network()
    again = asyncio.ensure_future(find_identity(config_of(2), directory, network))
    await asyncio.sleep(0)
    assert network.adopt is not None
    network.adopt(b"k" * 16, 2)
    identity, _ = await again
    assert first is not None
    assert identity.incarnation == first.incarnation


async def test_standalone_node_bootstraps_immediately(directory: DataDirectory) -> None:
    config = config_of(0, members=())
    identity, membership = await find_identity(config, directory, None)
    assert (identity.member_id, identity.bootstraps) == (1, True)
    assert membership is not None
    assert (membership.voters, membership.level) == ({1}, FEATURE_LEVEL)


async def test_initialized_data_directory_keeps_its_identity(directory: DataDirectory) -> None:
    bound = Identity(b"k" * 16, 3, b"i" * 16)
    directory.create(bound)
    network = Network()
    assert await find_identity(config_of(1), directory, network) == (bound, None)
    assert network.adopt is None


async def test_interrupted_bootstrap_repeats_discovery() -> None:
    network = Network()
    network.identities = {"b:1": waiting(b"b"), "c:1": waiting(b"c")}
    identity = Identity(b"k" * 16, 1, b"a" * 16, bootstraps=True)
    membership = await resume_bootstrap(config_of(1), identity, network)
    assert membership is not None
    assert membership.voters == {1, 2, 3}
    network.identities["b:1"] = Identity(b"x" * 16, 1, b"b" * 16)
    assert await resume_bootstrap(config_of(1), identity, network) is None


@pytest.mark.parametrize(
    "section",
    [
        {},
        {"join": True},
        {"members": ["1=a:1"]},
        {"members": ["5=a:1"], "member": 5},
        {"members": ["1=b:1"]},
        {"members": ["1=a:1", "2=b:1"]},
        {"members": ["1=b:1", "2=a:1"]},
    ],
    ids=str,
)
@pytest.mark.parametrize(("bootstrap", "recovery"), list(product([False, True], ["", "1@a:1"])))
async def test_founds_alone_predicts_what_an_empty_node_does_without_its_peers(
    directory: DataDirectory, section: dict[str, object], bootstrap: bool, recovery: str
) -> None:
    ensemble = {**section, "bootstrap": bootstrap, "recovery": recovery}
    config = Config.model_validate({"ensemble": ensemble, "peer": {"address": "a:1"}})
    network = Network() if config.has_peer_port else None
    finding = asyncio.ensure_future(find_identity(config, directory, network))
    for _ in range(10):
        await asyncio.sleep(0)
    assert finding.done() == config.founds_alone
    finding.cancel()


def test_added_node_without_a_log_does_not_start_with_a_founding_configuration() -> None:
    with pytest.raises(NodeError, match="second ensemble"):
        check_sole_member(Config(), Identity(b"k" * 16, 2, b"b" * 16), Membership(frozenset()))
