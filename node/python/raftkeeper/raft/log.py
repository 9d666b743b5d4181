"""The core's in-memory view of the log: the terms of all entries and the payloads of recent ones.

Terms are stored as one (first index, term) pair per term, so they take almost no memory.

A payload stays cached at least until its entry is durable and has been passed to the driver as committed. After
that, up to `cache_bytes_max` is retained for followers that lag slightly, and the driver reads older entries from
disk. Eviction does not wait for entries to be applied, because nothing is applied while a snapshot loads.

    compacted │ on disk only          │ cached (in memory too)         │
              first_index             first_cached                     last_index
"""

from bisect import bisect_right
from collections.abc import Iterable

from raftkeeper.raft.errors import invariant, raise_violation
from raftkeeper.raft.messages import Entry, Index, Term


class RaftLog:
    """A log with consecutive indexes from `first_index` to `last_index` and non-decreasing terms.

    The persisted, commit and applied indexes are in `RaftState`.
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
            f"the log {self.first_index}..{last_index} must continue the snapshot at {snapshot}",
        )

    def term_at(self, index: Index) -> Term | None:
        """Return the term of the entry at `index`, or None if it is unknown.

        The term of the last compacted entry is still available.
        """
        if index > self.last_index:
            return None
        run = bisect_right(self._run_starts, index) - 1
        return self._run_terms[run] if run >= 0 else None

    @property
    def last_term(self) -> Term:
        return self._run_terms[-1]

    @property
    def base_index(self) -> Index:
        """The first index whose term is known. Only entries after it can be sent.

        This is the last compacted entry or, if its term was lost in a restart, the first entry in
        the log.
        """
        return max(self.first_index - 1, self._run_starts[0])

    def is_up_to_date(self, last_index: Index, last_term: Term) -> bool:
        """Return whether a log with this last entry is at least as up to date as this one (Raft, section 5.4.1)."""
        return (last_term, last_index) >= (self._run_terms[-1], self.last_index)

    def find_conflict_by_term(self, index: Index, term: Term) -> tuple[Index, Term]:
        """Return the index and term of the last entry at or before `index` whose term is at most `term`.

        This finds the next index to probe after a rejected append. The other member's log has `term` at `index`,
        and terms never decrease, so local entries with a higher term cannot match and are all skipped at once. If
        the result is before `base_index`, the logs cannot be compared and the follower needs a snapshot.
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
            raise_violation(
                f"appended entry {entry.index} must directly follow entry {self.last_index}"
            )
        last_term = self._run_terms[-1]
        if entry.term != last_term:
            invariant(entry.term > last_term, f"the term must not decrease at entry {entry.index}")
            self._run_starts.append(entry.index)
            self._run_terms.append(entry.term)
        self.last_index = entry.index
        self._cached.append(entry)
        self.cached_bytes += len(entry.payload)

    def truncate_from(self, index: Index) -> None:
        """Remove the entries from `index` onward. The caller must ensure that none is committed."""
        invariant(self.first_index <= index, f"truncation index {index} must not be compacted")
        keep = bisect_right(self._run_starts, index - 1)
        del self._run_starts[keep:]
        del self._run_terms[keep:]
        kept_cached = max(index - self.first_cached, 0)
        self.cached_bytes -= sum(len(entry.payload) for entry in self._cached[kept_cached:])
        del self._cached[kept_cached:]
        self.first_cached = min(self.first_cached, index)
        self.last_index = index - 1

    def entries(self, first: Index, last: Index, bytes_max: int = 0) -> tuple[Entry, ...]:
        """Return the cached entries from `first` to `last`.

        `bytes_max` limits their total size, but at least one entry is always returned.
        """
        start = first - self.first_cached
        if start < 0:
            raise_violation(
                f"entry {first} must be cached, but the cache starts at {self.first_cached}"
            )
        stop = last + 1 - self.first_cached
        if bytes_max and first < last:
            for position in range(start, stop):
                bytes_max -= len(self._cached[position].payload)
                if bytes_max < 0:
                    stop = max(position, start + 1)
                    break
        return tuple(self._cached[start:stop])

    def restore(self, index: Index, term: Term) -> None:
        """Discard all entries, because a snapshot that ends at `index` and `term` replaces them."""
        self._run_starts = [index]
        self._run_terms = [term]
        self.first_index = index + 1
        self.last_index = index
        self._cached = []
        self.first_cached = index + 1
        self.cached_bytes = 0

    def evict(self, last: Index) -> None:
        """Evict the oldest cached payloads, but none after entry `last`.

        The cache is reduced to half of its size limit, so that eviction is rarely needed.
        """
        # After a restart, the entries being applied may be older than the first cached entry. The count would then
        # be negative, so clamp it at 0.
        evictable = max(last + 1 - self.first_cached, 0)
        count = 0
        for entry in self._cached[:evictable]:
            if self.cached_bytes <= self._cache_bytes_max // 2:
                break
            self.cached_bytes -= len(entry.payload)
            count += 1
        del self._cached[:count]
        self.first_cached += count

    def compact(self, index: Index) -> None:
        """Drop the entries up to `index`, keeping the term of the last one."""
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
        """Raise InvariantViolation unless the log's own invariants hold."""
        invariant(
            self._run_starts == sorted(set(self._run_starts)), "12: term runs are ordered by index"
        )
        invariant(self._run_terms == sorted(self._run_terms), "13: terms never decrease")
        invariant(
            self._run_starts[-1] <= self.last_index, "14: every term run starts within the log"
        )
        invariant(
            self.first_cached + len(self._cached) == self.last_index + 1,
            "15: the cache ends at the last entry",
        )
