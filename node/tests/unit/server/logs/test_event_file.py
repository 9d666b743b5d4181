"""Tests that the event history survives a restart, within bounds and despite a damaged file or a full disk."""

import asyncio
from itertools import count
from pathlib import Path

import pytest

from harness.polling import async_wait_until
from raftkeeper.server.basics import limits
from raftkeeper.server.logs import event_file
from raftkeeper.server.logs.event_file import EventFile
from raftkeeper.server.logs.event_history import EventHistory


class Run:
    """One run of a node that uses `directory`."""

    def __init__(self, directory: Path) -> None:
        self.history = EventHistory(count().__next__)
        self.file = EventFile(directory, self.history)
        self.file.load()

    def elect(self, term: int) -> None:
        self.history.record("info", {"event": "ensemble.leader", "leader": 1, "term": term})

    def terms(self) -> list[object]:
        return [event.fields["term"] for event in reversed(self.history.newest())]


@pytest.mark.parametrize(
    "damage",
    [b'[5, "ensemble.lea', b"\0\xff" * 99, b"[" * 9_999, b'[1, "later.release", "info", {}]\n', b"7\n",
     b'[1, "ensemble.leader", "info", {"term": []}]\n'],
    ids=["torn", "binary", "nested", "unknown", "number", "field"],
)  # fmt: skip
async def test_events_survive_restarts_and_a_damaged_line(tmp_path: Path, damage: bytes) -> None:
    for terms in ((1, 2), (3, 4)):
        run = Run(tmp_path)
        for term in terms:
            run.elect(term)
            assert await run.file.save()
        with (tmp_path / "events").open("ab") as file:
            file.write(damage)
    assert Run(tmp_path).terms() == [1, 2, 3, 4]
    assert (tmp_path / "events").stat().st_mode & 0o077 == 0


async def test_file_is_bounded_and_a_burst_loses_no_rare_event(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_file, "APPENDED_BYTES_MAX", 5_000)
    run = Run(tmp_path)
    for term in range(1_000):
        run.elect(term)
        if term % 20 == 0:
            await run.file.save()
    assert (tmp_path / "events").stat().st_size < 15_000
    run.history.record("warning", {"event": "ensemble.no_leader"})
    for term in range(2 * limits.EVENTS_KEPT):
        run.elect(term)
    await run.file.save()
    assert len(Run(tmp_path).history.newest()) == limits.EVENTS_KEPT + 1


async def test_events_are_saved_once_a_full_disk_has_space_again(tmp_path: Path) -> None:
    run = Run(tmp_path)
    await run.file.save()
    for term, name in enumerate(("events", "events.tmp")):
        (tmp_path / name).unlink(missing_ok=True)
        (tmp_path / name).symlink_to("/dev/full")
        run.elect(term)
        assert not await run.file.save()
    assert await run.file.save()
    assert Run(tmp_path).terms() == [0, 1]


@pytest.mark.parametrize("may_write", [True, False])
async def test_last_events_are_saved_at_shutdown_unless_the_directory_must_stay_empty(
    tmp_path: Path, *, may_write: bool
) -> None:
    run = Run(tmp_path)
    saving = asyncio.create_task(run.file.run(lambda: may_write))
    await asyncio.sleep(0)
    run.elect(1)
    saving.cancel()
    await asyncio.wait([saving])
    assert Run(tmp_path).terms() == ([1] if may_write else [])


async def test_event_from_another_thread_is_saved_after_an_idle_period(tmp_path: Path) -> None:
    run = Run(tmp_path)
    await run.file.save()
    saving = asyncio.create_task(run.file.run(lambda: True))
    await asyncio.sleep(0)
    await asyncio.to_thread(run.elect, 1)
    await async_wait_until(lambda: Run(tmp_path).terms() == [1])
    saving.cancel()
    await asyncio.wait([saving])
