"""Tests that the feature level is raised once every member supports a higher one."""

from collections.abc import Sequence
from typing import Any

from tests.unit.server.ensemble.fakes import (
    FakeCore,
    FakeLogWriter,
    RecordingLinks,
)

from raftkeeper.raft import Change, ChangeRejected, ChangeRejection, RaiseLevel
from raftkeeper.raft.membership_change import decide_change
from raftkeeper.server.ensemble.level_in_use import LevelInUse


class ChangingCore(FakeCore):
    """A fake core that applies membership changes immediately."""

    def __init__(self, voters: Sequence[int]) -> None:
        super().__init__(voters=voters)
        self.config = type("Config", (), {"member_id": 1, "level_max": 2})()
        self.changes: list[tuple[Change, int]] = []
        self.busy = False

    def change(self, change: Change, config_index: int) -> int:
        if self.busy:
            raise ChangeRejected(ChangeRejection.BUSY)
        self.changes.append((change, config_index))
        self.membership = decide_change(self.membership, change)
        self.config_index += 1
        return self.config_index


class Fixture:
    """A member that supports level 2, in an ensemble that uses level 1."""

    def __init__(self, voters: Sequence[int] = (1, 2, 3)) -> None:
        self.core = ChangingCore(voters)
        self.links = RecordingLinks()
        self.writer = FakeLogWriter()
        parts: dict[str, Any] = {"core": self.core, "writer": self.writer}
        self.levels = LevelInUse(**parts, links=self.links)
        self.levels.follow(self.core.membership)


def test_feature_level_is_raised_when_all_members_support_it() -> None:
    fixture = Fixture()
    fixture.core.lead(term=2)
    fixture.links.levels = {2: 2, 3: 1}
    assert not fixture.levels.tick()
    fixture.links.levels = {2: 2, 3: 2}
    assert fixture.levels.tick()
    assert not fixture.levels.tick()
    assert fixture.core.changes == [(RaiseLevel(2), 1)]
    assert fixture.core.membership.level == 2


def test_unreachable_member_prevents_raising_the_feature_level() -> None:
    fixture = Fixture()
    fixture.core.lead(term=2)
    fixture.links.levels = {2: 2}
    assert not fixture.levels.tick()
    assert fixture.core.changes == []


def test_feature_level_never_exceeds_what_the_leader_supports() -> None:
    fixture = Fixture()
    fixture.core.lead(term=2)
    fixture.links.levels = {2: 3, 3: 3}
    assert fixture.levels.tick()
    assert fixture.core.membership.level == 2


def test_sole_member_raises_the_feature_level() -> None:
    fixture = Fixture(voters=(1,))
    fixture.core.lead(term=2)
    assert fixture.levels.tick()


def test_level_raise_needs_leadership_disk_space_and_no_pending_change() -> None:
    fixture = Fixture()
    fixture.links.levels = {2: 2, 3: 2}
    fixture.core.follow(2, term=2)
    assert not fixture.levels.tick()
    fixture.core.lead(term=3)
    fixture.writer.full = "no space"
    assert not fixture.levels.tick()
    fixture.writer.full, fixture.core.busy = "", True
    assert not fixture.levels.tick()
    fixture.core.busy = False
    assert fixture.levels.tick()
