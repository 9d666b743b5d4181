"""Reproducible randomness: independent integer streams derived from one seed.

Only the Mersenne Twister's `getrandbits` is used, because it is stable across Python versions. Each component has its
own stream, so an extra draw in one does not affect the others.
"""

import random
import zlib
from collections.abc import Sequence

PER_MILLE = 1000


class RandomStream:
    """A deterministic stream of random integers."""

    __slots__ = ("_seed", "bits")

    def __init__(self, seed: int) -> None:
        self._seed = seed
        self.bits = random.Random(seed).getrandbits

    def stream(self, name: str) -> RandomStream:
        """Derive an independent stream. The same name always gives the same stream."""
        return RandomStream((self._seed << 32) ^ zlib.crc32(name.encode()) ^ 0x5EED)

    def below(self, count: int) -> int:
        """Return an integer from 0 to `count` - 1."""
        return self.bits(62) % count

    def between(self, low: int, high: int) -> int:
        """Return an integer from `low` to `high`, inclusive."""
        return low + self.bits(62) % (high - low + 1)

    def happens(self, per_mille: int) -> bool:
        return per_mille > 0 and self.bits(30) % PER_MILLE < per_mille

    def pick[T](self, items: Sequence[T]) -> T:
        return items[self.below(len(items))]

    def sample[T](self, items: Sequence[T], count: int) -> list[T]:
        """Return up to `count` distinct items in random order."""
        rest = list(items)
        return [rest.pop(self.below(len(rest))) for _ in range(min(count, len(rest)))]

    def octets(self, count: int) -> bytes:
        return self.bits(8 * count).to_bytes(count, "little") if count else b""

    def twister(self) -> random.Random:
        """Return a standard `random.Random` for use by `FaultyFiles`.

        This is reproducible, because `FaultyFiles` calls only `random()`, whose output is the same in every Python
        version.
        """
        return random.Random(self.bits(62))
