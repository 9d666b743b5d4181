"""The operator's event loop, whose name lookups cannot delay the exit.

See docs/design/consensus.md#what-a-member-waits-for.
"""

import asyncio
import socket
import threading
from contextlib import suppress
from functools import partial
from typing import Any

Query = tuple[Any, Any, int, int, int, int]
"""The arguments of `socket.getaddrinfo`."""


class EventLoop(asyncio.SelectorEventLoop):
    """Looks up names in daemon threads, with at most one thread for each query.

    asyncio would use its default executor. With a silent name server, abandoned lookups queue up there, and the
    exit waits for all of them.
    """

    def __init__(self) -> None:
        super().__init__()
        self._lookups: dict[Query, set[asyncio.Future[Any]]] = {}
        """The callers that wait for each lookup in flight."""

    async def getaddrinfo(
        self,
        host: Any,
        port: Any,
        *,
        family: int = 0,
        type: int = 0,  # noqa: A002  the name is asyncio's
        proto: int = 0,
        flags: int = 0,
    ) -> Any:
        """Return the result of `socket.getaddrinfo`. The caller limits the time."""
        query = (host, port, family, type, proto, flags)
        if query not in self._lookups:
            thread = threading.Thread(
                target=self._look_up, args=(query,), name="lookup", daemon=True
            )
            thread.start()
            # Record it only now, so that a thread that cannot start leaves no lookup that never ends.
            self._lookups[query] = set()
        waiting = self._lookups[query]
        answer = self.create_future()
        waiting.add(answer)
        try:
            return await answer
        finally:
            waiting.discard(answer)

    def _look_up(self, query: Query) -> None:
        try:
            finish = partial(self._finish, query, socket.getaddrinfo(*query), None)
        except Exception as error:  # noqa: BLE001  it is raised in the callers
            finish = partial(self._finish, query, [], error)
        with suppress(RuntimeError):  # the event loop has been closed
            self.call_soon_threadsafe(finish)

    def _finish(self, query: Query, found: list[Any], error: Exception | None) -> None:
        for answer in self._lookups.pop(query):
            if answer.cancelled():
                continue  # its caller has timed out, but has not run since
            if error is not None:
                answer.set_exception(error)
            else:
                answer.set_result(list(found))
