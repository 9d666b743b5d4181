"""A copy of a running ZooKeeper's state, built by the offline converter's parser from what a leader sends to a learner.

It costs the memory of one tree, and keeps foreign formats out of the members. `mirror` sends it to the target.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from raftkeeper._engine import EngineError
from raftkeeper.client.errors import ClientError
from raftkeeper.migration.offline.content import ConversionError
from raftkeeper.migration.offline.source import new_state, reject_reserved
from raftkeeper.protocol.system_paths import VIRTUAL
from raftkeeper.protocol.wire import format_hex


class ShadowError(ClientError):
    """The source's data is malformed, incomplete or inconsistent. The shadow must be discarded."""


class Shadow:
    """The znodes and sessions of the source."""

    def __init__(self, zxid: int, *, verify_digest: bool = True) -> None:
        """Prepare for the snapshot that starts at `zxid`. Pass its bytes to `feed`."""
        self.state = new_state("zookeeper", verify_digest=verify_digest)
        self.state.zxid = zxid
        self.state.open("zookeeper snapshot body")

    @property
    def zxid(self) -> int:
        """The zxid of the last transaction."""
        return self.state.zxid

    @property
    def znodes(self) -> int:
        return self.state.contents()[0]

    def feed(self, chunk: bytes) -> bytes | None:
        """Read part of the snapshot. Return the bytes that follow its end, or None if it has not ended."""
        with self._explaining("its snapshot"):
            self.state.feed(chunk)
        return self.state.rest()

    def apply(self, transaction: bytes) -> None:
        """Apply a transaction and check its digest. One that is already applied is ignored."""
        with self._explaining("its transactions"):
            self.state.replay(transaction)

    def verify(self) -> None:
        """Check that the transactions so far have made the fuzzy snapshot consistent."""
        with self._explaining("its data"):
            self.state.verify()
            reject_reserved(self.state, VIRTUAL)

    def session_timeouts_ms(self) -> list[int]:
        """Return the timeout of each session, shortest first."""
        return sorted(self.state.session_timeouts_ms())

    @contextmanager
    def _explaining(self, what: str) -> Iterator[None]:
        try:
            yield
        except (EngineError, ConversionError) as error:
            advice = ". To copy it anyway, pass --ignore-digest" * ("digest mismatch" in str(error))
            raise ShadowError(
                f"cannot follow the source, because of {what} at zxid {format_hex(self.zxid)}: {error}{advice}"
            ) from error
