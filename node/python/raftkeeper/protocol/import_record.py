"""The znode in which `raftkeeper migrate` records its progress and its completion.

The record is replicated with the data that it describes, so it always matches that data.
"""

import json
from dataclasses import asdict, dataclass, fields
from typing import Final, Literal, Self

RECORD_BYTES_MAX: Final = 16 * 1024
"""Maximum size of the import record.

The znode is included in every status response, and a client can write arbitrary data to it.
"""

Phase = Literal[
    "copying", "following", "refused", "cutting over", "released", "clients missing", "complete"
]
"""`refused` is `following` after a failed preflight. `released` lasts while imported sessions await their clients."""


@dataclass(frozen=True, slots=True)
class ImportRecord:
    """The state of the import into an ensemble."""

    importer: str
    """The ID of the only import process that may write, as `<host name>/<random ID>`."""
    path: str
    """Root of the subtree that is imported."""
    phase: Phase = "copying"
    znodes: int = 0
    """Number of znodes copied so far."""
    message: str = ""

    @property
    def is_released(self) -> bool:
        """Whether clients may be using the target, so that the import must never continue."""
        return self.phase in ("released", "clients missing", "complete")

    def encode(self) -> bytes:
        return json.dumps(asdict(self)).encode()

    @classmethod
    def decode(cls, data: bytes) -> Self | None:
        """Parse the znode's data, ignoring unknown fields. Return None if it is not a valid import record."""
        if len(data) > RECORD_BYTES_MAX:
            return None
        try:
            values = json.loads(data)
            known = {field.name: values[field.name] for field in fields(cls)}
        except ValueError, LookupError, TypeError, RecursionError:
            return None
        types = {name: int if name == "znodes" else str for name in known}
        return cls(**known) if all(type(known[name]) is types[name] for name in known) else None
