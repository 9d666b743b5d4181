"""A client that writes continuously and records every acknowledged write.

Each write creates a znode that the test can verify later. When a write gets no response, the client reconnects,
syncs, and checks whether the znode exists. A write that is missing at that point must never take effect later.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from raftkeeper.protocol.wire import NODE_EXISTS, OK

from .client import Client, Expired, Unknown

ROOT_PATH = "/load"
# Besides creating znodes, each writer updates a counter znode (its "register") to detect lost updates. The counter
# is updated once every `SET_EVERY` creates.
SET_EVERY = 5
RECONNECT_PAUSE_S = 0.05
RECONNECT_PAUSE_MAX_S = 0.5
# Maximum number of error messages to keep. Further errors are only counted.
ERRORS_KEPT_MAX = 20
# A wait for an acknowledgement that lasts this long is listed in the report, up to a limit for each writer.
LONG_GAP_MS = 500
LONG_GAPS_KEPT_MAX = 100


@dataclass(slots=True)
class Record:
    """The outcomes of one client's writes."""

    acknowledged: set[str] = field(default_factory=set)
    sent: int = 0
    unknown: int = 0
    """The number of writes that got no response. The writer checks afterwards whether each was applied."""
    applied: int = 0
    """The number of writes that got no response but had been applied."""
    reconnects: int = 0
    refused: int = 0
    """The number of failed connection attempts."""
    expired: int = 0
    errors: list[str] = field(default_factory=list)
    error_count: int = 0
    gap_max_ms: int = 0
    long_gaps: list[str] = field(default_factory=list)
    """The end and the duration of each long wait for an acknowledgement."""
    last_set: int = 0
    last_set_sent: int = 0

    def error(self, text: str) -> None:
        self.error_count += 1
        if len(self.errors) < ERRORS_KEPT_MAX:
            self.errors.append(f"{time.strftime('%H:%M:%S')} {text}")


class Writer:
    """A workload client that creates znodes under its own parent until stopped, and records the outcomes."""

    def __init__(self, client: Client, name: str, pause_s: float) -> None:
        self.directory = f"{ROOT_PATH}/{name}"
        self.register = f"{ROOT_PATH}/{name}-register"
        self.record = Record()
        self.stopping = False
        self._client = client
        self._pause_s = pause_s
        self._last_response = 0.0

    async def run(self) -> None:
        """Write until `stopping` is set, then close the session."""
        await self._connect()
        for path in (ROOT_PATH, self.directory, self.register):
            await self._prepare(path)
        self._last_response = time.monotonic()
        while not self.stopping:
            started = time.monotonic()
            await self._write_one()
            await asyncio.sleep(max(0.0, self._pause_s - (time.monotonic() - started)))
        await self._client.close()

    async def _write_one(self) -> None:
        self.record.sent += 1
        number = self.record.sent
        if number % SET_EVERY == 0:
            self.record.last_set_sent = number
            await self._retry_until_done(
                lambda: self._client.set_data(self.register, str(number).encode())
            )
            self.record.last_set = number
        name = f"n{number:07d}"
        path = f"{self.directory}/{name}"
        while True:
            try:
                code = await self._client.create(path, name.encode())
            except Unknown:
                self.record.unknown += 1
                if await self._resolve(path):
                    self.record.applied += 1
                    break
                if self.stopping:
                    return
                continue
            if code == OK:
                break
            if code == NODE_EXISTS:
                self.record.error(f"{path} exists, although a read after sync did not find it")
                return
            self.record.error(f"create {path}: {code}")
            return
        self.record.acknowledged.add(name)
        self._record_response()

    async def _resolve(self, path: str) -> bool:
        """Return whether a write that got no response was applied."""
        while True:
            try:
                await self._connect()
                return await self._client.exists(path)
            except Unknown:
                continue

    async def _retry_until_done(self, request: Callable[[], Awaitable[int]]) -> None:
        while True:
            try:
                code = await request()
            except Unknown:
                await self._connect()
                continue
            if code != OK:
                self.record.error(f"set: {code}")
            return

    async def _prepare(self, path: str) -> None:
        while True:
            try:
                code = await self._client.create(path, b"0")
            except Unknown:
                await self._connect()
                continue
            if code not in {OK, NODE_EXISTS}:
                self.record.error(f"create {path}: {code}")
            return

    async def _connect(self) -> None:
        pause = RECONNECT_PAUSE_S
        self.record.reconnects += 1
        while True:
            try:
                await self._client.connect()
                return
            except Expired:
                self.record.expired += 1
            except OSError:
                self.record.refused += 1
                await asyncio.sleep(pause)
                pause = min(pause * 2, RECONNECT_PAUSE_MAX_S)

    def _record_response(self) -> None:
        now = time.monotonic()
        gap = round((now - self._last_response) * 1000)
        if gap > self.record.gap_max_ms:
            self.record.gap_max_ms = gap
        if gap >= LONG_GAP_MS and len(self.record.long_gaps) < LONG_GAPS_KEPT_MAX:
            self.record.long_gaps.append(f"{time.strftime('%H:%M:%S')} {gap} ms")
        self._last_response = now
