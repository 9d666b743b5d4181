"""The core's view of the log: terms of all entries, the payloads of the recent ones. No disk here.

Terms are kept as runs (first index, term), a few numbers for millions of entries. Payloads are kept
for entries that are not durable or not in a Ready as committed yet, and beyond that up to
`cache_bytes_max`, for followers that are a little behind; older ones are read from disk by the driver.
Whether an entry is applied does not matter here: while a snapshot is loaded, no entry is applied for a long time.

    compacted │ on disk only          │ cached (in memory too)         │
              first_index             first_cached                     last_index
"""

from bisect import bisect_right
from collections.abc import Iterable

from raftkeeper.raft.errors import broken, invariant
from raftkeeper.raft.messages import Entry, Index, Term


class RaftLog:
    """Indexes are contiguous from `first_index` to `last_index`; terms never fall. How far it is durable,
    committed and applied is in `RaftState`.
    """

    __slots__ = (
        "_cache_bytes_max",
        "_cached",
        "_run_starts",
        "_run_terms",
        "cached_bytes",
        "first_cached",
        "first_index",
        "last_index",
    )

    def __init__(
        self,
        *,
        snapshot: tuple[Index, Term],
        term_starts: Iterable[tuple[Index, Term]],
        last_index: Index,
        cache_bytes_max: int,
    ) -> None:
        runs = list(term_starts)
        snapshot_index, snapshot_term = snapshot
        self.first_index: Index = runs[0][0] if runs else snapshot_index + 1
        if self.first_index == snapshot_index + 1:
            runs.insert(0, snapshot)
        elif self.first_index == 1:
            runs.insert(0, (0, 0))
        self._run_starts = [start for start, _ in runs]
        self._run_terms = [term for _, term in runs]
        self.last_index: Index = last_index
        self._cached: list[Entry] = []
        self.first_cached: Index = last_index + 1
        self.cached_bytes = 0
        self._cache_bytes_max = cache_bytes_max
        self.check()
        invariant(
            self.first_index <= snapshot_index + 1 <= last_index + 1
            and self.term_at(snapshot_index) == snapshot_term,
            f"the log {self.first_index}..{last_index} continues the snapshot at {snapshot}",
        )

    def term_at(self, index: Index) -> Term | None:
        """The term of the entry, also of the last one compacted; None where it is not known."""
        if index > self.last_index:
            return None
        run = bisect_right(self._run_starts, index) - 1
        return self._run_terms[run] if run >= 0 else None

    @property
    def last_term(self) -> Term:
        return self._run_terms[-1]

    @property
    def base_index(self) -> Index:
        """The first index whose term is known: what comes behind it can be sent. The entry before
        the log, or the first of the log if it was read from disk without the one before.
        """
        return max(self.first_index - 1, self._run_starts[0])

    def is_up_to_date(self, last_index: Index, last_term: Term) -> bool:
        """Whether a log that ends there holds at least what this one does (Raft, section 5.4.1)."""
        return (last_term, last_index) >= (self._run_terms[-1], self.last_index)

    def find_conflict_by_term(self, index: Index, term: Term) -> tuple[Index, Term]:
        """The last entry at or before `index` whose term is not above `term`, with its term.

        The other log has `term` at `index`, and terms never fall. So entries here of a higher term cannot be
        in it, and one question skips all of them. The answer may lie before the first entry whose term is
        known. Then the logs cannot be compared, and the follower needs a snapshot.
        """
        index = min(index, self.last_index)
        run = min(bisect_right(self._run_starts, index), bisect_right(self._run_terms, term)) - 1
        if run < 0:
            return max(min(index, self.base_index - 1), 0), 0
        if run + 1 < len(self._run_starts):
            index = min(index, self._run_starts[run + 1] - 1)
        return index, self._run_terms[run]

    def append(self, entry: Entry) -> None:
        if entry.index != self.last_index + 1:
            broken(f"entry {entry.index} is the next")
        last_term = self._run_terms[-1]
        if entry.term != last_term:
            invariant(entry.term > last_term, f"the term of entry {entry.index} has not fallen")
            self._run_starts.append(entry.index)
            self._run_terms.append(entry.term)
        self.last_index = entry.index
        self._cached.append(entry)
        self.cached_bytes += len(entry.payload)

    def truncate_from(self, index: Index) -> None:
        """Cuts off the entry at `index` and all behind it. The caller makes sure that none of them is committed."""
        invariant(self.first_index <= index, f"entry {index} to cut off is not compacted")
        keep = bisect_right(self._run_starts, index - 1)
        del self._run_starts[keep:]
        del self._run_terms[keep:]
        kept_cached = max(index - self.first_cached, 0)
        self.cached_bytes -= sum(len(entry.payload) for entry in self._cached[kept_cached:])
        del self._cached[kept_cached:]
        self.first_cached = min(self.first_cached, index)
        self.last_index = index - 1

    def entries(self, first: Index, last: Index, bytes_max: int = 0) -> tuple[Entry, ...]:
        """The entries first..last, which must be in memory. With `bytes_max` only as many as fit, but one at least."""
        start = first - self.first_cached
        if start < 0:
            broken(f"entry {first} is in memory")
        stop = last + 1 - self.first_cached
        if bytes_max and first < last:
            for position in range(start, stop):
                bytes_max -= len(self._cached[position].payload)
                if bytes_max < 0:
                    stop = max(position, start + 1)
                    break
        return tuple(self._cached[start:stop])

    def restore(self, index: Index, term: Term) -> None:
        """Nothing is left: a snapshot that ends with this entry stands for all."""
        self._run_starts = [index]
        self._run_terms = [term]
        self.first_index = index + 1
        self.last_index = index
        self._cached = []
        self.first_cached = index + 1
        self.cached_bytes = 0

    def evict(self, applying_index: Index) -> None:
        """Forgets payloads that were given out to be applied, and so are durable. To be called once `cached_bytes`
        is above the bound; it goes down to half of it, so this happens rarely and in bulk.
        """
        # Below zero after a restart, while entries that are on disk only are given out to be applied.
        evictable = max(applying_index + 1 - self.first_cached, 0)
        count = 0
        for entry in self._cached[:evictable]:
            if self.cached_bytes <= self._cache_bytes_max // 2:
                break
            self.cached_bytes -= len(entry.payload)
            count += 1
        del self._cached[:count]
        self.first_cached += count

    def compact(self, index: Index) -> None:
        """Entries up to `index` are gone from disk; the term of the last of them stays known."""
        term = self.term_at(index)
        if index < self.first_index or term is None:
            return
        keep = bisect_right(self._run_starts, index)
        self._run_starts[:keep] = [index]
        self._run_terms[:keep] = [term]
        self.first_index = index + 1
        dropped = self._cached[: max(index + 1 - self.first_cached, 0)]
        self.cached_bytes -= sum(len(entry.payload) for entry in dropped)
        del self._cached[: len(dropped)]
        self.first_cached = max(self.first_cached, index + 1)

    def check(self) -> None:
        """Invariants of the log alone."""
        invariant(
            self._run_starts == sorted(set(self._run_starts)), "12: runs of terms are in order"
        )
        invariant(self._run_terms == sorted(self._run_terms), "13: terms never fall")
        invariant(self._run_starts[-1] <= self.last_index, "14: no run starts behind the log")
        invariant(
            self.first_cached + len(self._cached) == self.last_index + 1,
            "15: what is in memory ends where the log ends",
        )
