"""The event trace of a simulation, which is identical for identical seeds.

    time (µs)  source  event           details
      1234567  m2      becomes         leader of term 3, log 17
      1234890  m2>m1   Append          term=3 prev_index=16 …      (`m2x>m1` if the message was lost)

`m2` means machine 2, which need not have member ID 2. The source `--` is used for network, fault, client and
administrator events. Rows are formatted lazily.
"""

import hashlib
from collections import Counter
from collections.abc import Iterator

Row = tuple[int, str, str, object]


class Trace:
    """The events of one simulation."""

    __slots__ = ("_rows", "counts")

    def __init__(self) -> None:
        self._rows: list[Row] = []
        self.counts: Counter[str] = Counter()

    def add(self, now_us: int, source: str, event: str, details: object = "") -> None:
        """Record an event. `details` must be immutable, because it is formatted later."""
        self._rows.append((now_us, source, event, details))
        self.counts[event] += 1

    def lines(self, last: int | None = None) -> Iterator[str]:
        """Yield the formatted events, or only the `last` ones."""
        rows = self._rows if last is None else self._rows[-last:]
        for now_us, source, event, details in rows:
            yield f"{now_us:>10}  {source:<6} {event:<18} {_text(details)}".rstrip()

    def digest(self) -> str:
        """Return the SHA-256 of the formatted trace."""
        sha = hashlib.sha256()
        for line in self.lines():
            sha.update(line.encode())
            sha.update(b"\n")
        return sha.hexdigest()


def _text(details: object) -> str:
    fields = getattr(details, "_fields", None)
    if fields is None:
        return str(details)
    return " ".join(f"{name}={_value(getattr(details, name))}" for name in fields[2:])


def _value(value: object) -> str:
    if isinstance(value, tuple):  # the entries of an Append message
        return f"{len(value)}x" + ",".join(f"{entry[0]}:{entry[1]}" for entry in value[:4])
    return value.hex() if isinstance(value, bytes) else str(value)
