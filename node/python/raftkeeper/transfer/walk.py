"""Traverses a tree in chunks, parents first, using little memory."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

from raftkeeper.protocol.system_paths import KEEPER, ZOOKEEPER, is_reserved

CHUNK_ZNODES: Final = 2048
"""Number of znodes requested together, to amortize the round trip."""
CONCURRENT_CHUNKS: Final = 4
"""Number of chunks in flight, so that the source and the target work in parallel."""


class Visit(NamedTuple):
    """A znode to visit."""

    path: str
    is_new: bool
    """Whether this walk created the parent on the target. If so, this znode cannot exist on the target yet."""


class Walk:
    """The znodes that remain to be visited, stored as each parent's list of child names."""

    def __init__(self, root: str, *, include_reserved: bool = False, is_new: bool = False) -> None:
        self._visits_reserved = include_reserved
        self._lists: list[tuple[str, list[str], bool]] = []
        self._first: list[Visit] = [Visit(root, is_new)]

    def enter(self, parent: str, names: list[str], *, is_new: bool) -> None:
        """Queue the children of `parent` to be visited next."""
        if parent in {ZOOKEEPER, KEEPER} and not self._visits_reserved:
            names = [name for name in names if not is_reserved(f"{parent}/{name}")]
        if names:
            self._lists.append((parent.rstrip("/"), names, is_new))

    def take(self) -> list[Visit]:
        """Return the next chunk of znodes to visit. A chunk never contains both a znode and its parent.

        An empty chunk does not mean that the walk is complete, because chunks in flight may still
        queue children.
        """
        chunk, self._first = self._first, []
        while self._lists and len(chunk) < CHUNK_ZNODES:
            parent, names, is_new = self._lists[-1]
            count = CHUNK_ZNODES - len(chunk)
            chunk += [Visit(f"{parent}/{name}", is_new) for name in names[-count:]]
            del names[-count:]
            if not names:
                self._lists.pop()
        return chunk


async def visit_all(
    walk: Walk,
    visit: Callable[[Sequence[Visit]], Awaitable[None]],
    is_abandoned: Callable[[], bool] = lambda: False,
) -> None:
    """Visit chunks concurrently. `visit` must call `walk.enter` for the children of each znode.

    Once `is_abandoned` returns true, the chunks in flight are finished and no others are started.
    """
    running: set[asyncio.Task[None]] = set()

    async def run(chunk: list[Visit]) -> None:
        await visit(chunk)

    try:
        while True:
            while (
                len(running) < CONCURRENT_CHUNKS and not is_abandoned() and (chunk := walk.take())
            ):
                running.add(asyncio.create_task(run(chunk)))
            if not running:
                return
            done, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                # `task.result()` may raise. Remove tasks from `running` one at a time, so that the `finally` block
                # still cleans up the remaining ones.
                running.remove(task)
                task.result()
    finally:
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)
