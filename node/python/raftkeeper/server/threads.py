"""Runs blocking work that must finish before its caller releases a resource."""

import asyncio
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


async def finish_in_thread(work: Callable[[], T]) -> T:
    """Run `work` in a thread and return its result. If cancelled, wait for the thread before raising.

    A thread cannot be interrupted. With `asyncio.to_thread`, it could keep writing to the data directory after a
    shutdown has released the directory's lock.
    """
    running = asyncio.ensure_future(asyncio.to_thread(work))
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.gather(running, return_exceptions=True)
        raise
