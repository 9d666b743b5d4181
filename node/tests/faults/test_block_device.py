"""Tests on real file systems over an emulated drive: of the drive, of the in-memory fake, and of the node."""

import errno
import json
import os
import random
import re
import shutil
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from harness import block_device
from harness.block_device import BlockDevice, FileSystem, Speed
from harness.cluster import Node
from harness.command import run_command
from harness.faults import power, volume
from harness.faulty_files import FaultyFiles, Survival
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire
from raftkeeper.storage.files import Files, RealFiles, opened, read_whole, replace_file
from raftkeeper.storage.layout import SEGMENT_SUFFIX
from raftkeeper.storage.segments import SegmentAllocator

UNSUPPORTED = block_device.why_unsupported()
pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(UNSUPPORTED), reason=UNSUPPORTED)]

FILES = RealFiles()
OLD, NEW = b"old." * 16_384, b"new." * 16_384
NO_DIRECT_IO = "data=journal"
"""With this option, ext4 accepts O_DIRECT but uses the page cache."""


def client_of(node: Node) -> RawClient:
    return RawClient(node.port, timeout_s=60).handshake(40_000)


@pytest.mark.parametrize("has_cache", [False, True])
def test_power_failure_loses_only_what_is_in_the_cache(tmp_path: Path, has_cache: bool) -> None:
    with BlockDevice(tmp_path / "volume", has_cache=has_cache) as device:
        replace_file(FILES, path := device.path / "file", OLD)
        with opened(FILES, FILES.open_direct(path)) as fd:
            FILES.write(fd, NEW, 0)
            device.cut_power()
        device.remount()
        assert set(path.read_bytes()[::512]) == set(b"on" if has_cache else b"n")


def test_hung_drive_completes_its_writes_later(tmp_path: Path) -> None:
    with ThreadPoolExecutor() as pool, BlockDevice(tmp_path / "volume") as device:
        device.hang()
        writing = pool.submit(replace_file, FILES, device.path / "file", NEW)
        assert not wait([writing], timeout=0.3).done
        device.hang(is_hung=False)
        writing.result(60)


def test_held_write_is_overtaken_and_lost_in_a_power_failure(tmp_path: Path) -> None:
    with ThreadPoolExecutor() as pool, BlockDevice(tmp_path / "volume") as device:
        replace_file(FILES, path := device.path / "file", OLD)
        device.hold_writes(containing="new.")
        with opened(FILES, FILES.open_direct(path)) as fd:
            writing = pool.submit(FILES.write, fd, NEW, 0)
            wait_until(lambda: device.counters().held)
            pool.submit(replace_file, FILES, other := device.path / "other", OLD).result(60)
            device.cut_power()
            assert isinstance(writing.exception(60), OSError)
        device.remount()
        assert path.read_bytes() == other.read_bytes() == OLD


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_fake_loses_a_failed_fsync_as_linux_does(tmp_path: Path, file_system: FileSystem) -> None:
    def read_after_failure(files: Files) -> bytes:
        with opened(files, files.open(path)) as fd:
            files.write(fd, NEW, 0)
            with pytest.raises(OSError, match="Input/output"):
                files.sync(fd)
        with opened(files, files.open(path)) as fd:
            files.sync(fd)
        return read_whole(files, path)

    with BlockDevice(tmp_path / "volume", file_system) as device:
        fake, path = FaultyFiles(), device.path / "file"
        fake.make_directory(device.path)
        for files in (fake, FILES):
            replace_file(files, path, OLD)
        fake.fail_at[fake.steps + 2] = errno.EIO
        device.fail_writes(100, containing="new.")
        assert read_after_failure(FILES) == read_after_failure(fake) == NEW
        device.fail_writes(0)
        device.remount()
        for survival in (Survival.KILLED, Survival.KEPT):
            fake = fake.after_crash(survival, random.Random(0))
        assert read_whole(FILES, path) == read_whole(fake, path) == OLD


def test_reading_a_live_segment_caches_nothing(tmp_path: Path) -> None:
    with BlockDevice(tmp_path / "volume") as device:
        segment = SegmentAllocator(
            FILES, device.path, segment_bytes=1 << 20, cluster_id=b"", random_bytes=os.urandom
        ).make(1)
        segment.open_for_writing(FILES, 4)
        assert segment.read(FILES, 512, 1024) == bytes(512)
        FILES.write(segment.fd, NEW, 1024)
        assert segment.read(FILES, 1024, 1536) == NEW[:512]
        segment.close(FILES)
        device.cut_power()
        with opened(FILES, FILES.open(segment.path)) as fd:
            for offset in (0, 1 << 19):
                with pytest.raises(OSError, match="Input/output"):
                    FILES.read(fd, 1, offset)


def test_data_directory_moves_between_sector_sizes_and_io_modes(tmp_path: Path) -> None:
    volumes = [(512, "defaults"), (4096, "defaults"), (512, "defaults"), (512, NO_DIRECT_IO)]
    (copy := tmp_path / "copy").mkdir()
    for number, (sector, options) in enumerate(volumes):
        node = Node(tmp_path / str(number), storage_segment_bytes=1 << 20)
        data = node.data_directory
        with BlockDevice(data, sector_bytes=sector, mount_options=options):
            shutil.copytree(copy, data, dirs_exist_ok=True)
            with node, client_of(node) as client:
                assert not client.create(f"/{number}").error
                assert not any(client.exists(f"/{one}").error for one in range(number))
            is_buffered = options == NO_DIRECT_IO
            assert len(node.events("storage.buffered_writes")) == is_buffered
            assert FILES.direct_sector_bytes(data / "hard_state") == (0 if is_buffered else sector)
            shutil.rmtree(copy)
            shutil.copytree(data, copy)


@pytest.mark.parametrize("is_direct", [True, False])
def test_writes_after_a_failed_one_survive_a_remount(tmp_path: Path, is_direct: bool) -> None:
    node = Node(tmp_path, storage_segment_bytes=1 << 20)
    node.environment |= power.injection(is_direct=is_direct)
    with BlockDevice(node.data_directory) as device, node:
        device.fail_writes(100, containing="new.")
        with client_of(node) as client, pytest.raises((EOFError, ConnectionError)):
            client.create("/failed", NEW)
        assert node.wait() != 0
        device.fail_writes(0)
        with client_of(node.start()) as client:
            before = client.exists("/failed").error
            assert not client.create("/later").error
        node.stop()
        device.remount()
        with client_of(node.start()) as client:
            assert (client.exists("/failed").error, client.exists("/later").error) == (before, 0)


def test_small_log_writes_overlap_in_the_drive(tmp_path: Path) -> None:
    node = Node(tmp_path, storage_segment_bytes=4 << 20)
    with BlockDevice(node.data_directory) as device, node, client_of(node) as client:
        wait_until(lambda: len(list(device.path.glob(f"log/*{SEGMENT_SUFFIX}"))) == 2)
        device.set_speed(Speed(latency_ms=40))
        before = device.counters().overlapping

        def have_overlapped() -> bool:
            client.send(wire.SET_DATA, wire.set_body("/", b"small"))
            return device.counters().overlapping > before + 50

        wait_until(have_overlapped, interval_s=0.01)


@pytest.mark.parametrize(("options", "depths"), [("defaults", [1, 4]), (NO_DIRECT_IO, [1])])
def test_disk_benchmark_sees_the_drive_as_the_log_does(
    tmp_path: Path, options: str, depths: list[int]
) -> None:
    with BlockDevice(tmp_path / "volume", mount_options=options) as device:
        device.set_speed(Speed(latency_ms=10, operations_per_s=100))
        done = run_command("bench", "--disk", device.path, "--duration", "1", "--json")
    results = json.loads(done.stdout)["fsync"]
    assert [one["depth"] for one in results] == depths
    # These bounds follow from the drive's speed, so a slow machine cannot break them.
    assert all(one["p50_us"] >= 10_000 and one["per_second"] <= 101 for one in results)


@pytest.mark.parametrize("setup", [power.SETUPS[0], power.SETUPS[-1]])
def test_acknowledged_writes_survive_power_failures(tmp_path: Path, setup: power.Setup) -> None:
    assert power.check(setup, tmp_path, rounds=2, seed=1) == ""


@pytest.mark.parametrize("skipped", power.SYNCED_SUFFIXES)
def test_power_failures_find_a_missing_sync(tmp_path: Path, skipped: str) -> None:
    failure = power.check(power.SETUPS[0], tmp_path, rounds=100, seed=1, skip_sync=skipped)
    assert re.search(r"ViolationError|SessionExpiredError|ConnectionLostError|corrupt", failure)


def test_small_state_never_fills_the_smallest_volume(tmp_path: Path) -> None:
    assert volume.check(tmp_path, times=2, value_bytes=500_000) == []
