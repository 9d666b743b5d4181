"""Fills a new log segment with zeros, no faster than the log needs it. See docs/design/storage.md#filling-segments.

A log write waits behind the chunk of zeros that the disk is writing. While the log is written slowly, the chunks are
therefore small, and pauses separate them. Whenever the fill falls behind the log, they are large and have no pauses.
"""

from raftkeeper.storage.files import Files
from raftkeeper.storage.storage_options import MIB

SMALL_CHUNK_BYTES = 128 * 1024
LARGE_CHUNK_BYTES = 1 * MIB
"""Each chunk is synced, so that no log write queues behind a whole segment."""

PAUSE_S = 0.004
"""The pause after a small chunk. On a fast disk, a segment of the default size then takes little more than a second."""

LEAD = 2
"""The fill tries to write this many bytes for each byte of the log, and so to end when half of a segment is left."""


class ZeroFill:
    """The pace of filling one segment. The event loop sets the attributes while a background thread calls `run`."""

    def __init__(self, log_room_bytes: int = 0) -> None:
        self.log_room_bytes = log_room_bytes
        """How much the log can still take without the new segment. With 0, the fill runs at full speed."""

    def run(self, files: Files, fd: int, size: int) -> None:
        """Durably write `size` zeros at the start of a file.

        Raises:
            OSError: A write or fsync has failed.
        """
        filled = 0
        while filled < size:
            logged_bytes = size - self.log_room_bytes
            # The log starts a segment just before its successor's fill starts, so allow for one chunk of log.
            is_ahead = logged_bytes < LARGE_CHUNK_BYTES + filled // LEAD
            wanted_bytes = SMALL_CHUNK_BYTES if is_ahead else LARGE_CHUNK_BYTES
            chunk_bytes = min(wanted_bytes, size - filled)
            files.write(fd, bytes(chunk_bytes), filled)
            files.sync(fd)
            filled += chunk_bytes
            if is_ahead and filled < size:
                files.pause(PAUSE_S)
