"""The history checkers accept correct histories and detect each kind of violation."""

from __future__ import annotations

import random
from collections.abc import Sequence
from pathlib import Path

import pytest
from tests.faults.history_builder import Story

from harness.faults.ensemble.checkers import judge
from harness.faults.ensemble.checkers.observations import Final
from harness.faults.ensemble.history import (
    BAD_VERSION,
    FOREVER_US,
    NO_NODE,
    NODE_EXISTS,
    SYSTEM_ERROR,
    UNANSWERED,
    History,
    Kind,
    Space,
)


def complaints(story: Story, finals: Sequence[Final] = ()) -> list[str]:
    return judge(story.history(), finals).complaints


def assert_caught(story: Story, words: str, finals: Sequence[Final] = ()) -> None:
    found = complaints(story, finals)
    assert any(words in complaint for complaint in found), found


@pytest.fixture(name="story")
def _story() -> Story:
    story = Story()
    story.make()
    story.set()
    return story


def test_correct_history_is_accepted(story: Story) -> None:
    story.get()
    old = story.register
    story.set(session=2)
    # A lagging node may return older state to a session that has not seen anything newer.
    story.get(
        session=3, zxid=story.zxid - 1, value=old[0], czxid=old[1], mzxid=old[2], version=old[3]
    )
    story.get(session=3, synced_us=story.now_us + 1)
    story.lose(done=True, session=4)
    story.get(session=4)
    story.lose(done=True, session=4)
    story.set(session=5)
    story.lose(done=False, session=4)
    story.zxid += 1
    story.add(
        kind=Kind.SET,
        value=story.new_value(),
        expected=0,
        error=BAD_VERSION,
        zxid=story.zxid,
        session=5,
    )
    story.add(kind=Kind.SET, value=story.new_value(), error=SYSTEM_ERROR, zxid=3, session=9)
    made = story.latch(Kind.CREATE)
    story.latch(Kind.CREATE, NODE_EXISTS, czxid=0)
    story.latch(Kind.GET, czxid=made.czxid, mzxid=made.czxid, value=made.value)
    story.latch(Kind.DELETE)
    story.latch(Kind.GET, NO_NODE)
    story.add(kind=Kind.PARENT, space=Space.LATCH, version=2, mzxid=story.zxid, zxid=story.zxid)
    story.append(0)
    story.append(1)
    mine = story.ephemeral(Kind.CREATE, session=6, number=7)
    story.ephemeral(Kind.GET, session=5, number=7, value=mine.value, mzxid=mine.zxid)
    story.ephemeral(Kind.CLOSE, session=6)
    story.ephemeral(Kind.GET, session=5, number=7, error=NO_NODE)
    queue = frozenset((0, 1))
    finals = [Final(node, queue, frozenset()) for node in (1, 2, 3)]
    assert complaints(story, finals) == []


def test_history_round_trips_through_a_file(story: Story, tmp_path: Path) -> None:
    story.history().save(tmp_path / "history")
    assert list(History.load(tmp_path / "history")) == story.records


def test_detects_lost_write_by_synced_read(story: Story) -> None:
    lost = story.register
    story.set()
    story.register = lost
    story.zxid -= 1
    story.get(session=2, synced_us=story.now_us + 1)
    assert_caught(story, "a synced read returned the state at")


def test_detects_lost_write_by_reused_version(story: Story) -> None:
    lost = story.register
    story.set()
    story.register = lost
    story.set()
    assert_caught(story, "after version")


def test_detects_read_older_than_its_zxid(story: Story) -> None:
    old = story.register
    story.set()
    story.get(value=old[0], mzxid=old[2], version=old[3])
    assert_caught(story, "a read at 0x3 should return 0x3")


def test_detects_value_that_was_never_written(story: Story) -> None:
    story.get(value=99)
    assert_caught(story, "which was never written")


def test_detects_value_written_to_another_znode(story: Story) -> None:
    other = story.set(number=1)
    story.get(number=0, value=other.value)
    assert_caught(story, "written to another znode")


def test_detects_visible_write_that_failed_its_version_check(story: Story) -> None:
    value = story.new_value()
    story.zxid += 1
    story.add(kind=Kind.SET, value=value, expected=0, error=BAD_VERSION, zxid=story.zxid)
    story.get(value=value, mzxid=story.zxid, version=2)
    assert_caught(story, "whose write was rejected")


def test_detects_visible_write_that_failed_with_a_system_error(story: Story) -> None:
    value = story.new_value()
    story.add(kind=Kind.SET, value=value, error=SYSTEM_ERROR, zxid=story.zxid)
    story.zxid += 1
    story.get(value=value, mzxid=story.zxid, version=2)
    assert_caught(story, "whose write was rejected")


def test_detects_write_applied_twice(story: Story) -> None:
    lost = story.lose(done=True)
    story.get(session=2)
    story.set(session=2)
    story.zxid += 1
    story.get(session=2, value=lost.value, mzxid=story.zxid, version=4)
    assert_caught(story, "was applied twice")


def test_detects_writes_ordered_against_real_time(story: Story) -> None:
    first = story.set(session=2)
    second = story.set(session=3)
    story.records[-2:] = [
        first._replace(zxid=second.zxid, mzxid=second.zxid, version=second.version),
        second._replace(zxid=first.zxid, mzxid=first.zxid, version=first.version),
    ]
    assert_caught(story, "was invoked after")


def test_concurrent_writes_may_be_in_any_order(story: Story) -> None:
    first = story.set(session=2)
    second = story.set(session=3, invoked_us=first.invoked_us)
    story.records[-2:] = [
        first._replace(zxid=second.zxid, mzxid=second.zxid, version=second.version),
        second._replace(zxid=first.zxid, mzxid=first.zxid, version=first.version),
    ]
    assert complaints(story) == []


def test_detects_reordered_pipelined_writes(story: Story) -> None:
    first = story.set()
    second = story.set(invoked_us=first.invoked_us)
    story.records[-2:] = [
        first._replace(zxid=second.zxid, mzxid=second.zxid, version=second.version),
        second._replace(zxid=first.zxid, mzxid=first.zxid, version=first.version),
    ]
    assert_caught(story, "session 1: 0x3 after 0x4")


def test_detects_late_write_from_a_previous_connection(story: Story) -> None:
    lost = story.lose(done=False)
    story.set()
    story.zxid += 1
    story.get(session=2, value=lost.value, mzxid=story.zxid, version=3)
    assert_caught(story, "session 1:")


def test_detects_session_whose_zxid_decreases(story: Story) -> None:
    old = story.register
    story.set()
    story.get(zxid=story.zxid - 1, value=old[0], mzxid=old[2], version=old[3])
    assert_caught(story, "session 1: 0x2 after 0x3")


def test_detects_duplicate_zxid(story: Story) -> None:
    story.set(session=2, number=1)
    story.set(session=3, number=2, zxid=story.zxid)
    assert_caught(story, "was assigned twice")


def test_parts_of_a_multi_may_share_a_zxid(story: Story) -> None:
    one = story.set(number=0)
    two = one._replace(number=1, value=story.new_value(), partner=one.value, version=1)
    story.records[-1] = one._replace(partner=two.value)
    story.records.append(two)
    assert complaints(story) == []


def test_detects_partially_applied_multi(story: Story) -> None:
    story.set(number=1, session=2, version=1)
    one = story.lose(done=True)
    two = story.new_value()
    story.records[-1] = one._replace(partner=two)
    story.records.append(one._replace(number=1, value=two, partner=one.value))
    story.get(session=2)
    known = next(r for r in story.records if r.number == 1)
    story.get(session=2, number=1, value=known.value, mzxid=known.mzxid, version=1)
    assert_caught(story, "register 1: a read at")


def test_detects_skipped_version(story: Story) -> None:
    story.set(version=4)
    assert_caught(story, "no write explains the gap")


def test_indeterminate_write_explains_only_one_version(story: Story) -> None:
    story.lose(done=True, session=2)
    story.set()
    assert complaints(story) == []
    story.set(version=5)
    assert_caught(story, "no write explains the gap")


def test_indeterminate_write_does_not_explain_an_earlier_gap(story: Story) -> None:
    story.set(version=3)
    story.lose(done=False, session=2)
    assert_caught(story, "no write explains the gap")


def test_detects_ignored_version_check(story: Story) -> None:
    story.set(expected=0)
    assert_caught(story, "a set on version 0 produced version 2")


def test_detects_rejection_of_the_correct_version(story: Story) -> None:
    story.zxid += 1
    value = story.new_value()
    story.add(kind=Kind.SET, value=value, expected=1, error=BAD_VERSION, zxid=story.zxid)
    story.set()
    assert_caught(story, "was current but was rejected")


def test_detects_latch_that_disappears_without_a_delete(story: Story) -> None:
    story.latch(Kind.CREATE)
    story.latch(Kind.GET, NO_NODE)
    assert_caught(story, "disappeared without a delete")


def test_detects_latch_that_appears_without_a_create(story: Story) -> None:
    story.latch(Kind.CREATE, NODE_EXISTS, czxid=0)
    assert_caught(story, "appeared without a create")


def test_indeterminate_delete_explains_only_one_disappearance(story: Story) -> None:
    story.latch(Kind.CREATE)
    story.latch(Kind.DELETE, UNANSWERED, zxid=0, returned_us=FOREVER_US, session=2)
    story.latch(Kind.GET, NO_NODE)
    story.latch(Kind.CREATE)
    assert complaints(story) == []
    story.latch(Kind.CREATE)
    assert_caught(story, "disappeared without a delete")


def test_detects_read_of_a_deleted_latch(story: Story) -> None:
    made = story.latch(Kind.CREATE)
    story.latch(Kind.DELETE)
    story.latch(Kind.GET, czxid=made.czxid, mzxid=made.czxid, value=made.value)
    assert_caught(story, "was read although it had been deleted")


def test_detects_wrong_parent_cversion(story: Story) -> None:
    story.latch(Kind.CREATE)
    story.latch(Kind.DELETE)
    story.add(kind=Kind.PARENT, space=Space.LATCH, version=1, mzxid=story.zxid, zxid=story.zxid)
    assert_caught(story, "the parent's cversion is 1, expected 2")


def test_detects_stale_parent_pzxid(story: Story) -> None:
    story.latch(Kind.CREATE)
    story.latch(Kind.DELETE)
    story.add(kind=Kind.PARENT, space=Space.LATCH, version=2, mzxid=3, zxid=story.zxid)
    assert_caught(story, "the parent's pzxid is older than")


def test_detects_duplicate_sequence_number(story: Story) -> None:
    story.append(4)
    story.append(4)
    assert_caught(story, "sequence number 4 was assigned twice")


def test_detects_decreasing_sequence_number(story: Story) -> None:
    story.append(4)
    story.append(3)
    assert_caught(story, "number 3 was assigned at")


def test_detects_queue_entry_missing_on_one_node(story: Story) -> None:
    story.append(0)
    story.append(1)
    finals = [Final(1, frozenset((0, 1)), frozenset()), Final(2, frozenset((0,)), frozenset())]
    assert_caught(story, "node 2 has lost 1 acknowledged entries", finals)


def test_detects_queue_entry_that_was_never_appended(story: Story) -> None:
    story.append(0)
    assert_caught(story, "has 1 extra entries", [Final(1, frozenset((0, 1)), frozenset())])


def test_detects_ephemeral_that_outlives_a_closed_session(story: Story) -> None:
    mine = story.ephemeral(Kind.CREATE, session=2, number=7)
    story.ephemeral(Kind.CLOSE, session=2)
    story.ephemeral(Kind.GET, session=3, number=7, value=mine.value, mzxid=mine.zxid)
    assert_caught(story, "outlived the end of its session")


def test_detects_ephemeral_that_outlives_an_expired_session(story: Story) -> None:
    mine = story.ephemeral(Kind.CREATE, session=2, number=7)
    story.ephemeral(Kind.EXPIRED, session=2, zxid=0)
    told = {"value": mine.value, "mzxid": mine.zxid}
    story.ephemeral(Kind.GET, session=3, number=7, **told)
    assert complaints(story) == []
    story.ephemeral(Kind.GET, session=3, number=7, synced_us=story.now_us + 1, **told)
    assert_caught(story, "outlived the expiry of its session")


def test_detects_ephemeral_deleted_while_its_session_is_alive(story: Story) -> None:
    story.ephemeral(Kind.CREATE, session=2, number=7)
    story.ephemeral(Kind.GET, session=3, number=7, error=NO_NODE)
    story.set(session=2)
    assert_caught(story, "was missing while its session was alive")


def test_detects_ephemeral_missing_from_the_final_state(story: Story) -> None:
    story.ephemeral(Kind.CREATE, session=2, number=7)
    assert_caught(
        story, "is missing but its session is alive", [Final(1, frozenset(), frozenset())]
    )


def test_detects_any_single_lost_write_in_a_random_history() -> None:
    rng = random.Random(7)
    for _ in range(20):
        story = Story()
        story.make()
        lost_at = rng.randrange(5, 35)
        for turn in range(40):
            before = (story.register, story.zxid)
            story.set(session=rng.randrange(1, 9))
            if turn == lost_at:
                story.register, story.zxid = before
            elif rng.random() < 0.5:
                story.get(session=rng.randrange(1, 9))
        assert complaints(story) != []
