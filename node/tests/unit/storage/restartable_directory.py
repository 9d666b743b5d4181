"""An in-memory data directory that tests can reopen, as a restarted process would."""

from pathlib import Path

from harness.faulty_files import (
    CountingWakeup,
    FaultyDisk,
    FaultyFiles,
    InlineExecutor,
)
from raftkeeper.storage import DataDirectory, Identity, StorageOptions, Writer

ROOT = Path("/data")
CLUSTER = b"cluster-of-tests"
OPTIONS = StorageOptions(segment_bytes=8192, record_bytes_max=1500)


class RestartableDirectory:
    """One member's data directory on a fault-free fake disk, which tests can reopen to simulate a restart."""

    def __init__(self, member_id: int) -> None:
        self.files = FaultyFiles()
        self.open().create(Identity(CLUSTER, member_id, b"i" * 16))

    def open(self) -> DataDirectory:
        """Open the directory as a restarted process would, dropping the old process's locks and file descriptors."""
        self.files = self.files.copy()
        return DataDirectory.open(
            ROOT, OPTIONS, files=self.files, random_bytes=lambda count: b"s" * count
        )

    def start(self) -> tuple[DataDirectory, Writer]:
        """Open and recover the directory, and start its writer."""
        data = self.open()
        data.recover()
        writer = data.start_writer(
            wakeup=CountingWakeup(), disk=FaultyDisk(self.files), executor=InlineExecutor()
        )
        return data, writer


def settle(writer: Writer) -> None:
    """Poll until all submitted writes are durable."""
    while not writer.idle:
        writer.poll()
