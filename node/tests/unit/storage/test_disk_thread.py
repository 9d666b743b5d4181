"""Tests of the engine's disk thread on real files."""

import ctypes
import os
import re
import select
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.c_programs import C_FLAGS
from harness.polling import TIMEOUT_S
from raftkeeper._engine import DiskThread, FdWakeup
from raftkeeper.storage.wakeup import WakeupChannel

SCHED_GETATTR = {"x86_64": 315, "aarch64": 275}.get(os.uname().machine, 0)
KERNEL = tuple(int(number) for number in re.findall(r"\d+", os.uname().release)[:2])


@pytest.fixture
def notify_fd() -> Iterator[int]:
    fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
    yield fd
    os.close(fd)


def wait_for(thread: DiskThread, notify_fd: int, job: int) -> tuple[int, str, int]:
    """Wait until the job is done or the thread has failed."""
    wakeup = FdWakeup(notify_fd, notify_fd)
    while True:
        done = thread.done()
        if done[0] >= job or done[1]:
            return done
        assert select.select([notify_fd], [], [], TIMEOUT_S)[0], (
            "timed out waiting for the disk thread"
        )
        wakeup.drain()


def test_jobs_complete_in_order_and_wake_the_loop(tmp_path: Path, notify_fd: int) -> None:
    thread = DiskThread(notify_fd)
    fd = os.open(tmp_path / "f", os.O_RDWR | os.O_CREAT)
    for at in range(100):
        job = thread.write_sync(fd, at * 3, f"{at:03}".encode())
        assert job == at + 1
    assert wait_for(thread, notify_fd, 100) == (100, "", 0)
    assert (tmp_path / "f").read_bytes() == "".join(f"{at:03}" for at in range(100)).encode()
    assert len(thread.fsync_us()) == 100
    assert thread.fsync_us() == []
    thread.close()
    os.close(fd)


def test_disk_thread_executes_no_more_jobs_after_a_failure(tmp_path: Path, notify_fd: int) -> None:
    thread = DiskThread(notify_fd)
    (tmp_path / "f").touch()
    read_only = os.open(tmp_path / "f", os.O_RDONLY)
    good = os.open(tmp_path / "g", os.O_RDWR | os.O_CREAT)
    first = thread.write_sync(good, 0, b"1")
    thread.write_sync(read_only, 0, b"x")
    last = thread.write_sync(good, 1, b"2")
    done, text, number = wait_for(thread, notify_fd, last)
    assert (done, number) == (first, 9)
    assert "Bad file descriptor" in text
    thread.write_sync(good, 2, b"3")
    thread.close()
    assert (tmp_path / "g").read_bytes() == b"1"
    os.close(read_only)
    os.close(good)


def test_overlapping_jobs_are_done_in_order_whenever_their_fsyncs_end_or_fail(
    tmp_path: Path,
) -> None:
    here, library = Path(__file__).parent, tmp_path / "gated_sync.so"
    build = ["cc", *C_FLAGS, "-shared", "-fPIC", "-o", str(library), str(here / "gated_sync.c")]
    subprocess.run(build, check=True, timeout=60)
    subprocess.run(
        [sys.executable, "-P", str(here / "gated_threads.py"), str(tmp_path)],
        env=os.environ | {"LD_PRELOAD": str(library)},
        check=True,
        timeout=120,
    )


def test_racing_threads_never_leave_the_note_behind_the_done_jobs(
    tmp_path: Path, notify_fd: int
) -> None:
    thread, jobs = DiskThread(notify_fd, 4), 600
    fd, note_fd = (os.open(tmp_path / name, os.O_RDWR | os.O_CREAT) for name in ("log", "note"))
    for job in range(1, jobs + 1):
        thread.write_sync(fd, job, b"x", (note_fd, 0, job.to_bytes(2, "little")), job % 50 > 0)
    done = 0
    while done < jobs:
        done, failure, _ = wait_for(thread, notify_fd, done + 1)
        assert not failure
        assert int.from_bytes(os.pread(note_fd, 2, 0), "little") >= done
    thread.close()
    os.close(fd)
    os.close(note_fd)


def test_close_drains_queue_and_rejects_new_jobs(tmp_path: Path, notify_fd: int) -> None:
    thread = DiskThread(notify_fd)
    fd = os.open(tmp_path / "f", os.O_RDWR | os.O_CREAT)
    for at in range(50):
        thread.write_sync(fd, at, b"x")
    thread.close()
    thread.close()
    assert thread.done() == (50, "", 0)
    with pytest.raises(OSError, match="has stopped"):
        thread.write_sync(fd, 0, b"y")
    os.close(fd)


def test_invalid_descriptor_fails_with_ebadf(notify_fd: int) -> None:
    thread = DiskThread(notify_fd)
    job = thread.write_sync(-1, 0, b"x")
    assert wait_for(thread, notify_fd, job)[2] == 9
    thread.close()


@pytest.mark.parametrize("has_eventfd", [True, False])
def test_wakeup_notifications_are_coalesced(
    monkeypatch: pytest.MonkeyPatch, has_eventfd: bool
) -> None:
    if not has_eventfd:
        monkeypatch.delattr(os, "eventfd")
    channel = WakeupChannel.open()
    wakeup = channel.wakeup()
    wakeup.drain()
    for _ in range(10_000):  # more notifications than fit in a pipe buffer
        wakeup.notify()
    assert select.select([channel.read_fd], [], [], 0)[0]
    wakeup.drain()
    assert not select.select([channel.read_fd], [], [], 0)[0]
    channel.close()


@pytest.mark.skipif(
    not SCHED_GETATTR or KERNEL < (6, 12), reason="needs custom scheduler slices (Linux 6.12)"
)
def test_short_kernel_scheduler_slice_applies_only_to_the_disk_thread(
    tmp_path: Path, notify_fd: int
) -> None:
    thread = DiskThread(notify_fd)
    fd = os.open(tmp_path / "f", os.O_RDWR | os.O_CREAT)
    wait_for(thread, notify_fd, thread.write_sync(fd, 0, b"x"))
    slices = {
        (task / "comm").read_text().strip(): slice_us_of(int(task.name))
        for task in Path("/proc/self/task").iterdir()
    }
    assert slices["raftkeeper-disk"] == 100
    assert slice_us_of(os.getpid()) != 100
    thread.close()
    os.close(fd)


def slice_us_of(thread_id: int) -> int:
    """Return a thread's scheduler time slice in microseconds."""
    attributes = ctypes.create_string_buffer(48)
    libc = ctypes.CDLL(None, use_errno=True)
    assert libc.syscall(SCHED_GETATTR, thread_id, attributes, 48, 0) == 0, ctypes.get_errno()
    runtime_ns: int = struct.unpack_from("=Q", attributes, 24)[0]
    return runtime_ns // 1000
