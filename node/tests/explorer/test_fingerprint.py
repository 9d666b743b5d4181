"""Tests that a fingerprint covers the whole state of a member, so that the search merges only equal states."""

from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any

import pytest

from harness.explorer.fingerprint import VALUES, freeze, thaw
from harness.scenarios.cluster_runner import ClusterScenario, Node
from raftkeeper.raft import HeartbeatReply, RaftCore, Receipt
from raftkeeper.raft.leader import Leader


@pytest.fixture
def nodes() -> list[Node]:
    """Return a leader, a follower and a candidate, each with work in progress."""
    scenario = ClusterScenario()
    for command in ("nodes 3", "elect 1", "forward 1 2 a", "read 1 1", "read 2 2", "deliver to=2"):
        scenario.do(command)
    scenario.do("force 3")
    return list(scenario.nodes.values())


def list_attributes(value: Any, seen: set[int]) -> Iterator[tuple[object, str]]:
    """Yield each attribute of each mutable object that `value` refers to. This shares no code with `freeze`."""
    if type(value) in VALUES or id(value) in seen:
        return
    seen.add(id(value))
    if isinstance(value, dict | list | tuple | deque):
        parts = list(value.values() if isinstance(value, dict) else value)
    else:
        state = value.__getstate__()
        tables = state if isinstance(state, tuple) else (state,)
        attributes = {name: part for table in tables for name, part in (table or {}).items()}
        yield from ((value, name) for name in attributes)
        parts = list(attributes.values())
    for part in parts:
        yield from list_attributes(part, seen)


def test_change_of_any_attribute_changes_the_fingerprint(nodes: list[Node]) -> None:
    attributes = list(list_attributes(nodes, set()))
    owners = {type(owner).__name__ for owner, _ in attributes}
    assert owners >= {"RaftCore", "Leader", "Progress", "Candidate", "_Forwarded", "Disk"}
    before = freeze(nodes)
    for owner, name in attributes:
        value = getattr(owner, name)
        setattr(owner, name, "changed")
        assert freeze(nodes) != before, f"{type(owner).__name__}.{name} is not in the fingerprint"
        setattr(owner, name, value)


def test_new_attribute_is_covered_without_being_listed(nodes: list[Node]) -> None:
    before = freeze(nodes[0])
    vars(nodes[0].alive.leader)["new_field"] = [1]
    assert freeze(nodes[0]) != before
    assert thaw(freeze(nodes[0])).alive.leader.new_field == [1]


@pytest.mark.parametrize(
    "value", [bytearray(b"a"), Counter("a"), deque([1], maxlen=1), iter([1]), object(), len, 0.5]
)
def test_new_attribute_of_an_unknown_type_is_refused(nodes: list[Node], value: object) -> None:
    vars(nodes[0].alive.leader)["new_field"] = value
    with pytest.raises(TypeError, match="cannot fingerprint"):
        freeze(nodes[0])


def test_values_are_immutable_and_compare_all_their_fields() -> None:
    for kind in VALUES:
        if is_dataclass(kind):
            assert vars(kind)["__dataclass_params__"].frozen
            assert all(one.compare for one in fields(kind))
        else:
            assert issubclass(kind, Enum | int | str | bytes | frozenset | None)


def test_equal_messages_of_different_types_differ() -> None:
    assert freeze([Receipt(2, 1, 2, 3)]) != freeze([HeartbeatReply(2, 1, 2, 3)])


def test_thawed_member_shares_nothing_with_the_original(nodes: list[Node]) -> None:
    before = freeze(nodes[0])
    copy = thaw(before)
    assert freeze(copy) == before
    copy.alive.propose(b"b")
    copy.take()
    copy.persist()
    assert freeze(nodes[0]) == before


def test_references_between_the_parts_of_a_core_are_kept(nodes: list[Node]) -> None:
    core: RaftCore = thaw(freeze(nodes[0].alive))
    assert isinstance(core.leader, Leader)
    assert core.leader._state is core
    assert core.leader.transfer._followers is core.leader.followers
    shared: list[int] = []
    assert freeze([shared, shared]) != freeze([[], []])
