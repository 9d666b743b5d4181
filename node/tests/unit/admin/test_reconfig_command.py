"""Tests of reconfig requests in the ZooKeeper and ClickHouse Keeper syntaxes."""

import struct

import pytest
from tests.unit.admin.fake_ensemble import CLUSTER, FakeEnsemble

from raftkeeper.admin.membership_changes import MembershipChanges
from raftkeeper.admin.reconfig_command import (
    Joining,
    ReconfigCommand,
    ReconfigError,
    parse_request,
    parse_server,
)
from raftkeeper.raft import Remove, SetMembers, Update
from raftkeeper.server.ensemble.zookeeper_config import render_config


def body(joining: str = "", leaving: str = "", members: str = "", version: int = -1) -> bytes:
    """Encode a reconfig request body."""
    out = b""
    for text in (joining, leaving, members):
        out += struct.pack(">i", len(text) or -1) + text.encode()
    return out + struct.pack(">q", version)


def command(ensemble: FakeEnsemble) -> ReconfigCommand:
    async def sleep(_seconds: float) -> None:
        """Return immediately, so that polling does not slow down the tests."""

    changes = MembershipChanges(ensemble, ensemble, ensemble)
    return ReconfigCommand(ensemble, changes, CLUSTER, sleep)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "server.4=h:2888:3888:participant;2181",
            Joining(4, "h:2888", is_learner=False, client_address="h:2181"),
        ),
        ("server.4=h:2888:3888", Joining(4, "h:2888", is_learner=False)),
        (
            "server.4=h:2888:3888:observer;0.0.0.0:2181",
            Joining(4, "h:2888", is_learner=True, client_address="h:2181"),
        ),
        (
            "server.4=h:2888:3888;2181",
            Joining(4, "h:2888", is_learner=False, client_address="h:2181"),
        ),
        ("server.4=h:44444", Joining(4, "h:44444", is_learner=False)),
        ("server.4=h:44444;learner", Joining(4, "h:44444", is_learner=True)),
        ("server.4=h:44444;participant;5", Joining(4, "h:44444", is_learner=False, priority=5)),
        ("server.4=h:1:2;2181;0.0.0.0:2281", Joining(4, "h:1", is_learner=False)),
        ("server.4=h:1:2;;2281", Joining(4, "h:1", is_learner=False)),
        ("server.4=[::1]:2888:3888:observer", Joining(4, "[::1]:2888", is_learner=True)),
    ],
)
def test_parse_server_accepts_zookeeper_and_clickhouse_syntax(text: str, expected: Joining) -> None:
    assert parse_server(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        "",
        "server.x=h:1",
        "server.4=h",
        "server.4=h:0",
        "server.4=h:70000",
        "4=h:1",
        "server.4=h:1:2:leader",
        "server.4=h:1;participant;high",
        "server.4=h:1:2:observer:participant",
    ],
)
def test_invalid_server_specification_is_rejected(text: str) -> None:
    with pytest.raises(ReconfigError):
        parse_server(text)


def test_truncated_requests_are_rejected() -> None:
    whole = body("server.4=h:1:1", "3", "", 7)
    assert parse_request(whole).version == 7
    for length in range(len(whole)):
        with pytest.raises(ReconfigError):
            parse_request(whole[:length])
    with pytest.raises(ReconfigError):
        parse_request(struct.pack(">i", 1 << 30) + b"x" * 40)
    with pytest.raises(ReconfigError):
        parse_request(struct.pack(">i", 1) + b"\xff" + struct.pack(">iiq", -1, -1, -1))


async def test_participant_joins_as_a_learner_and_is_promoted() -> None:
    ensemble = FakeEnsemble()
    assert await command(ensemble).run(body("server.4=10.0.0.7:2888:3888:participant;2181")) == 0
    assert ensemble.membership.voters == {1, 2, 3, 4}
    assert ensemble.done[1:] == [SetMembers(frozenset({1, 2, 3, 4}), frozenset())]


async def test_joining_observer_is_added_as_a_learner_and_not_promoted() -> None:
    ensemble = FakeEnsemble()
    assert await command(ensemble).run(body("server.4=10.0.0.7:2888:3888:observer;2181")) == 0
    assert ensemble.membership.learners == {4}
    assert ensemble.done[1:] == [SetMembers(frozenset({1, 2, 3}), frozenset({4}))]


async def test_reconfig_fails_while_the_new_member_lags_and_succeeds_on_retry() -> None:
    ensemble = FakeEnsemble(lagging={4})
    request = body("server.4=10.0.0.7:2888:3888")
    assert await command(ensemble).run(request) == -13
    assert ensemble.membership.learners == {4}
    ensemble.lagging.clear()
    assert await command(ensemble).run(request) == 0
    assert ensemble.membership.voters == {1, 2, 3, 4}
    assert len(ensemble.added) == 1


async def test_concurrent_membership_change_fails_reconfig_with_bad_version() -> None:
    ensemble = FakeEnsemble(lagging={4})

    async def sleep(_seconds: float) -> None:
        """Simulate a wait during which the learner catches up and another caller removes member 3."""
        ensemble.lagging.clear()
        await ensemble.change(Remove(3), ensemble.config_index, timeout_s=1)

    changes = MembershipChanges(ensemble, ensemble, ensemble)
    racing = ReconfigCommand(ensemble, changes, CLUSTER, sleep)
    assert await racing.run(body("server.4=10.0.0.7:2888:3888", "2")) == -103
    assert (ensemble.membership.voters, ensemble.membership.learners) == ({1, 2}, {4})


async def test_joining_and_leaving_are_applied_in_one_change() -> None:
    ensemble = FakeEnsemble(silent={3})
    assert await command(ensemble).run(body("server.4=10.0.0.7:2888:3888", "3")) == 0
    assert ensemble.done[1:] == [SetMembers(frozenset({1, 2, 4}), frozenset())]


async def test_leaving_member_is_removed() -> None:
    ensemble = FakeEnsemble()
    assert await command(ensemble).run(body("", "3")) == 0
    assert ensemble.done == [SetMembers(frozenset({1, 2}), frozenset())]


async def test_full_reconfig_replaces_the_voters_atomically() -> None:
    ensemble = FakeEnsemble()
    members = (
        "server.5=10.0.0.8:2888:3888:participant;2181\n"
        "server.4=10.0.0.7:2888:3888:participant;2181\n"
        "server.6=10.0.0.9:2888:3888:observer;2181\n"
        "server.1=10.0.0.1:2888:3888:participant;2181\nversion=0"
    )
    assert await command(ensemble).run(body(members=members, version=10)) == 0
    assert [change.address for change in ensemble.added] == [f"10.0.0.{n}:2888" for n in (7, 8, 9)]
    assert ensemble.membership.members[0].client_address == "10.0.0.1:2181"
    assert ensemble.done[4:] == [SetMembers(frozenset({1, 4, 5}), frozenset({6}))]
    assert (ensemble.membership.voters, ensemble.membership.learners) == ({1, 4, 5}, {6})


@pytest.mark.parametrize(
    "request_body",
    [
        body(),
        body("", "7"),
        body("server.3=10.0.0.3:2888", "3"),
        body("", "1,2,3", "server.1=10.0.0.1:2888,server.2=10.0.0.2:2888,server.3=10.0.0.3:2888"),
    ],
)
async def test_no_op_reconfig_only_increments_the_version(request_body: bytes) -> None:
    """Each request leaves the membership unchanged, as it would in ZooKeeper.

    Removing an unknown member has no effect. A member listed in both `joining` and `leaving` stays. A full member
    list overrides both `joining` and `leaving`.
    """
    ensemble = FakeEnsemble()
    before = ensemble.membership
    assert await command(ensemble).run(request_body) == 0
    assert (ensemble.membership, ensemble.config_index) == (before, 11)


async def test_one_request_can_add_remove_and_demote_several_members() -> None:
    ensemble = FakeEnsemble()
    joining = "server.5=10.0.0.8:2888,server.2=10.0.0.2:2888,server.4=10.0.0.7:2888,server.2=10.0.0.2:2888:observer"
    assert await command(ensemble).run(body(joining, "3,server.1")) == 0
    assert (ensemble.membership.voters, ensemble.membership.learners) == ({4, 5}, {2})
    assert len(ensemble.done) == 3


async def test_full_reconfig_keeps_the_old_voters_until_new_servers_catch_up() -> None:
    ensemble = FakeEnsemble(lagging={5})
    request = body(members="server.1=10.0.0.1:2888,server.4=10.0.0.7:2888,server.5=10.0.0.8:2888")
    assert await command(ensemble).run(request) == -13
    assert (ensemble.membership.voters, ensemble.membership.learners) == ({1, 2, 3}, {4, 5})
    ensemble.lagging.clear()
    assert await command(ensemble).run(request) == 0
    assert (ensemble.membership.voters, ensemble.membership.learners) == ({1, 4, 5}, set())
    assert len(ensemble.added) == 2


async def test_full_reconfig_requires_a_reachable_majority() -> None:
    ensemble = FakeEnsemble(silent={3, 7})
    request = body(members="server.1=10.0.0.1:2888,server.3=10.0.0.3:2888")
    assert await command(ensemble).run(request) == -13
    request = body(members="server.1=10.0.0.1:2888,server.4=10.0.0.7:2888")
    assert await command(ensemble).run(request) == -13
    assert not ensemble.done


async def test_reconfig_updates_the_address_of_an_existing_member() -> None:
    ensemble = FakeEnsemble()
    assert await command(ensemble).run(body("server.2=10.0.1.2:2888:3888;2181")) == 0
    assert ensemble.done[0] == Update(2, "10.0.1.2:2888", "zone2", 1)


async def test_reconfig_without_a_priority_keeps_the_current_priority() -> None:
    ensemble = FakeEnsemble()
    assert await command(ensemble).run(body("server.2=10.0.0.2:2888;participant;7")) == 0
    assert await command(ensemble).run(body("server.2=10.0.1.2:2888:3888;2181")) == 0
    assert ensemble.done[2] == Update(2, "10.0.1.2:2888", "zone2", 7)


@pytest.mark.parametrize(
    ("request_body", "code"),
    [
        (body("", "3", version=9), -103),
        (body("server.9=10.0.0.7:2888:3888"), -8),
        (body("", "1,2,3"), -8),
        (body("server.2=10.0.0.3:2888:3888"), -8),
        (body("server.4=10.0.0.3:2888:3888"), -8),
        (body("server.2=10.0.0.7:2888:3888"), -8),
        (body(members="server.1=a:1:1", version=9), -103),
        (body(members="server.1=a:1:1:observer"), -8),
        (body(members="server.1=10.0.0.1:2888,server.4=10.0.0.7:2888,server.6=10.0.0.8:2888"), -8),
        (body(members="server.1=a:1:1\ngroup.1=1"), -8),
        (body(members="version=a"), -8),
        (b"", -8),
        (body("", "9" * 5000), -8),
        (body(f"server.4={'a' * 300}:2888:3888"), -8),
        (body("server.2=new host:2888:3888"), -8),
        (body("server.2=10.0.0.2:2888;participant;1001"), -8),
        (body(f"server.2=10.0.0.2:2888;participant;{'9' * 5000}"), -8),
    ],
)
async def test_rejected_requests_return_zookeeper_error_codes(
    request_body: bytes, code: int
) -> None:
    ensemble = FakeEnsemble()
    assert await command(ensemble).run(request_body) == code
    assert not ensemble.done


async def test_reconfig_fails_unless_the_leader_can_safely_apply_it() -> None:
    assert await command(FakeEnsemble(silent={3})).run(body("", "2")) == -13
    assert await command(FakeEnsemble(own=2)).run(body("", "3")) == -14
    assert await command(FakeEnsemble(busy=True)).run(body("", "3")) == -14


async def test_config_version_is_the_config_index() -> None:
    ensemble = FakeEnsemble()
    text = render_config(ensemble.membership, ensemble.config_index).decode()
    assert text.splitlines() == [
        "server.1=10.0.0.1:2888:3888:participant",
        "server.2=10.0.0.2:2888:3888:participant",
        "server.3=10.0.0.3:2888:3888:participant",
        "version=a",
    ]
    assert await command(ensemble).run(body("", "3", version=0xA)) == 0
