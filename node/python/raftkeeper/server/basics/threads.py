"""Runs blocking work in threads that end before their caller releases a resource."""

import asyncio
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Final

READ_AHEAD_BYTES: Final = 1024 * 1024
"""Amount of data that the reader thread prepares while its caller processes the previous data."""


async def finish_in_thread[T](work: Callable[[], T]) -> T:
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


def read_ahead(chunks: Iterator[bytes]) -> Generator[bytes]:
    """Yield the chunks in order, while another thread produces the next ones."""

    def read_batch() -> list[bytes]:
        batch, size = [], 0
        while size < READ_AHEAD_BYTES and (chunk := next(chunks, None)) is not None:
            batch.append(chunk)
            size += len(chunk)
        return batch

    with ThreadPoolExecutor(1, thread_name_prefix="snapshot-reader") as reader:
        pending = reader.submit(read_batch)
        while batch := pending.result():
            pending = reader.submit(read_batch)
            yield from batch
