"""Runs calls that may hang, such as name lookups and reads from other mounts, without delaying the exit.

Python joins the threads of every executor at exit, including those of `asyncio.to_thread`. It abandons daemon threads.
Each call here starts a thread that cannot be interrupted, so the caller limits how many are in flight.

See docs/design/consensus.md#what-a-member-waits-for.
"""

import asyncio
import errno
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress


def start_in_daemon_thread[T](name: str, work: Callable[[], T]) -> Future[T]:
    """Start `work`, and return its future result, which is an OSError if no thread can be started."""
    result: Future[T] = Future()
    result.set_running_or_notify_cancel()  # so that it cannot be canceled

    def run() -> None:
        try:
            result.set_result(work())
        except BaseException as error:  # noqa: BLE001  it is raised in the caller
            result.set_exception(error)

    try:
        threading.Thread(target=run, name=name, daemon=True).start()
    except RuntimeError as error:
        result.set_exception(OSError(errno.EAGAIN, str(error)))
    return result


def run_in_daemon_thread[T](name: str, work: Callable[[], T]) -> asyncio.Future[T]:
    """Start `work`, and return a future of the running event loop. Canceling it only discards the result."""
    loop = asyncio.get_running_loop()
    result: asyncio.Future[T] = loop.create_future()

    def copy(finished: Future[T]) -> None:
        if result.cancelled():
            return
        if (error := finished.exception()) is not None:
            result.set_exception(error)
        else:
            result.set_result(finished.result())

    def on_finished(finished: Future[T]) -> None:
        with suppress(RuntimeError):  # the event loop has been closed
            loop.call_soon_threadsafe(copy, finished)

    start_in_daemon_thread(name, work).add_done_callback(on_finished)
    return result
