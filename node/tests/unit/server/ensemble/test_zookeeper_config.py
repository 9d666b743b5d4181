"""Tests of the contents of /zookeeper/config. The tests in tests/compat also check them with ZooKeeper's own parser."""

import pytest

from raftkeeper.raft import Member, Membership
from raftkeeper.server.ensemble.zookeeper_config import render_config


def line_of(address: str, client_address: str = "") -> str:
    """Return the /zookeeper/config line of the only member of an ensemble."""
    member = Member(1, address=address, client_address=client_address)
    text = render_config(Membership.initial([member]), 26).decode()
    line, version = text.splitlines()
    assert version == "version=1a"
    return line


def test_learner_is_observer_and_voter_is_participant() -> None:
    details = [Member(1, address="a:2888"), Member(2, address="b:2888")]
    text = render_config(Membership.of([1], [2], details=details), 1).decode()
    assert [line.rpartition(":")[2] for line in text.splitlines()[:2]] == [
        "participant",
        "observer",
    ]


@pytest.mark.parametrize(
    ("address", "expected"),
    [("a:2888", "a:2888:3888"), ("a:64535", "a:64535:65535"), ("a:64536", "a:64536:63536")],
)
def test_server_line_has_two_distinct_valid_ports(address: str, expected: str) -> None:
    """ZooKeeper's config parser rejects a member whose two ports are equal or invalid."""
    assert line_of(address) == f"server.1={expected}:participant"


def test_client_address_is_appended_after_a_semicolon() -> None:
    assert line_of("a:2888", "b:2181") == "server.1=a:2888:3888:participant;b:2181"
    for address in ("fd00::1", "[fd00::1]"):
        line = line_of(f"{address}:2888", f"{address}:2181")
        assert line == "server.1=[fd00::1]:2888:3888:participant;[fd00::1]:2181"
