"""What the writer of the log needs of the threads that work for it, and how they wake its loop."""

from typing import Protocol

from raftkeeper.storage.files import DiskWrite


class Wakeup(Protocol):
    """How other threads wake the loop; the engine's `EventFdWakeup` or a twin of it."""

    def notify(self) -> None: ...
    def drain(self) -> None: ...


class Disk(Protocol):
    """What the engine's DiskThread does, and its faulty twin."""

    def write_sync(
        self, fd: int, offset: int, data: bytes, note: DiskWrite | None = None
    ) -> int: ...
    def done(self) -> tuple[int, str, int]: ...
    def fsync_us(self) -> list[int]: ...
    def close(self) -> None: ...
