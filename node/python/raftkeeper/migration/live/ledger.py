"""What each znode was when it was last seen to be the same on both sides: 16 bytes for each.

So the digests of both trees are known at any moment, and a cut-over need not read them again while writers wait.
"""

from array import array
from collections.abc import Iterator, Sequence
from itertools import compress
from operator import not_
from typing import Final

from raftkeeper.migration.live.import_format import STAMP_SHIFT

CHANGED_MAX: Final = 200_000
"""Changes are kept apart, at some hundred bytes each, until there are so many that looking at all znodes pays."""
BUCKETS: Final = 1 << 16
"""Sums by which two trees are compared when only one of them fits into memory."""
SMALL_BYTES: Final = 2048
"""Znodes up to this size can be read in bulk without asking for their lengths first."""
_MODULUS: Final = 1 << 64


class Ledger:
    """Digests by path. A path is kept as its hash, which Python makes anew in every process."""

    def __init__(self) -> None:
        self._places = array("q")
        self._digests = array("Q")
        self._changed: dict[int, int] = {}
        self._large: set[int] = set()
        self.differing: dict[str, tuple[int, int]] = {}
        """Those that were not the same when they were read back: (source, target), 0 for none."""

    def note(
        self, path: str, source: int, target: int, *, size: int = 0, is_first: bool = False
    ) -> None:
        """What both sides have now; 0 for none. `is_first`: this path was not noted before."""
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
                self._places.append(hash(path))
                self._digests.append(source)
            return
        self._changed[hash(path)] = source
        if len(self._changed) > CHANGED_MAX:
            self._fold()

    def is_large(self, path: str) -> bool:
        """Return whether the znode exceeded SMALL_BYTES when it was last copied."""
        return hash(path) in self._large

    def digests(self) -> tuple[int, int]:
        """Of the source's tree and the target's."""
        self._fold()
        same = sum(self._digests)
        pairs = self.differing.values()
        return (
            (same + sum(source for source, _ in pairs)) % _MODULUS,
            (same + sum(target for _, target in pairs)) % _MODULUS,
        )

    def __len__(self) -> int:
        self._fold()
        return len(self._places)

    def buckets(self) -> "array[int]":
        """The sums of the stamps of groups of znodes: see `add_to_bucket`."""
        self._fold()
        sums = array("Q", bytes(8 * BUCKETS))
        for place, digest in zip(self._places, self._digests, strict=True):
            sums[place % BUCKETS] += digest >> STAMP_SHIFT
        return sums

    def find(self, paths: Sequence[str]) -> dict[str, int]:
        """The digest of each; 0 where there was none."""
        wanted = {hash(path): path for path in paths}
        found = {wanted[place]: digest for place, digest in self._entries() if place in wanted}
        return {path: found.get(path, 0) for path in paths}

    def stamps_in(self, buckets: set[int]) -> dict[int, int]:
        """Return the stamps in these buckets, by the hash of the path."""
        return {
            place: digest >> STAMP_SHIFT
            for place, digest in self._entries()
            if place % BUCKETS in buckets
        }

    def _entries(self) -> Iterator[tuple[int, int]]:
        self._fold()
        return zip(self._places, self._digests, strict=True)

    def _fold(self) -> None:
        changed = self._changed
        if not changed:
            return
        # Writers wait for this at the cut-over, so no Python code runs for each znode.
        kept = bytes(map(not_, map(changed.__contains__, self._places)))
        self._digests = array("Q", compress(self._digests, kept))
        self._places = array("q", compress(self._places, kept))
        for place, digest in changed.items():
            if digest:
                self._places.append(place)
                self._digests.append(digest)
        changed.clear()


def add_to_bucket(sums: "array[int]", path: str, stamp: int) -> None:
    """Add a stamp to the sum of its group."""
    sums[hash(path) % BUCKETS] += stamp
