"""A record of the digest of every znode that was verified to be equal on the source and the target.

The ledger uses 16 bytes per znode. The digests of both trees can be computed from the ledger at any time, so the
cutover does not have to reread the trees while writes are paused.
"""

from array import array
from collections.abc import Iterator, Sequence
from itertools import compress
from operator import not_
from typing import Final

from raftkeeper.transfer.import_format import STAMP_SHIFT

CHANGED_MAX: Final = 200_000
"""Maximum number of buffered digest updates (about 100 bytes each) before they are merged into the compact arrays."""
BUCKETS: Final = 1 << 16
"""Number of checksum buckets used to compare the recorded znode digests with a scan of the source."""
SMALL_BYTES: Final = 2048
"""Znodes with at most this much data are read in bulk. For larger ones, the Stat is read first to learn the size."""
_MODULUS: Final = 1 << 64


class Ledger:
    """The digest of each verified znode, by path.

    Paths are stored as `hash()` values, so a ledger is valid only within one process.
    """

    def __init__(self) -> None:
        self._hashes = array("q")
        self._digests = array("Q")
        self._changed: dict[int, int] = {}
        self._large: set[int] = set()
        self.differing: dict[str, tuple[int, int]] = {}
        """The (source, target) digests of znodes that differ. A digest of 0 means that the znode does not exist."""

    def note(
        self, path: str, source: int, target: int, *, size: int = 0, is_first: bool = False
    ) -> None:
        """Record a znode's digests on the source and the target (0 where it is absent).

        Set `is_first` only if the path has never been recorded.
        """
        if size > SMALL_BYTES:
            self._large.add(hash(path))
        elif self._large:
            self._large.discard(hash(path))
        if self.differing:
            self.differing.pop(path, None)
        if source != target:
            self.differing[path] = (source, target)
            source = 0
        if is_first:
            if source:
                self._hashes.append(hash(path))
                self._digests.append(source)
            return
        self._changed[hash(path)] = source
        if len(self._changed) > CHANGED_MAX:
            self._merge_changes()

    def is_large(self, path: str) -> bool:
        """Return whether the znode exceeded SMALL_BYTES when it was last copied."""
        return hash(path) in self._large

    def digests(self) -> tuple[int, int]:
        """Return the digests of the source tree and the target tree."""
        self._merge_changes()
        common = sum(self._digests)
        pairs = self.differing.values()
        return (
            (common + sum(source for source, _ in pairs)) % _MODULUS,
            (common + sum(target for _, target in pairs)) % _MODULUS,
        )

    def __len__(self) -> int:
        self._merge_changes()
        return len(self._hashes)

    def estimate_size(self) -> int:
        """Estimate the number of znodes.

        For a large ledger, pending updates are ignored, because merging them takes linear time.
        """
        return len(self) if len(self._hashes) < CHANGED_MAX else len(self._hashes)

    def buckets(self) -> array[int]:
        """Return the sum of the znode stamps (version checksums) in each bucket. See `add_to_bucket`."""
        self._merge_changes()
        sums = array("Q", bytes(8 * BUCKETS))
        for path_hash, digest in zip(self._hashes, self._digests, strict=True):
            sums[path_hash % BUCKETS] += digest >> STAMP_SHIFT
        return sums

    def find(self, paths: Sequence[str]) -> dict[str, int]:
        """Return each path's digest, or 0 if it has none."""
        wanted = {hash(path): path for path in paths}
        found = {
            wanted[path_hash]: digest
            for path_hash, digest in self._entries()
            if path_hash in wanted
        }
        return {path: found.get(path, 0) for path in paths}

    def stamps_in(self, buckets: set[int]) -> dict[int, int]:
        """Return the znode stamps (version checksums) in these buckets, keyed by path hash."""
        return {
            path_hash: digest >> STAMP_SHIFT
            for path_hash, digest in self._entries()
            if path_hash % BUCKETS in buckets
        }

    def _entries(self) -> Iterator[tuple[int, int]]:
        self._merge_changes()
        return zip(self._hashes, self._digests, strict=True)

    def _merge_changes(self) -> None:
        changed = self._changed
        if not changed:
            return
        # Use built-in iterators instead of a slow Python loop, because this runs while client writes are
        # paused.
        kept = bytes(map(not_, map(changed.__contains__, self._hashes)))
        self._digests = array("Q", compress(self._digests, kept))
        self._hashes = array("q", compress(self._hashes, kept))
        for path_hash, digest in changed.items():
            if digest:
                self._hashes.append(path_hash)
                self._digests.append(digest)
        changed.clear()


def add_to_bucket(sums: array[int], path: str, stamp: int) -> None:
    """Add a znode's stamp (version checksum) to the sum for the bucket that its path belongs to."""
    sums[hash(path) % BUCKETS] += stamp
