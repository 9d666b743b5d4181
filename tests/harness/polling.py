"""Polling with a timeout, for conditions that another process or thread makes true."""

import asyncio
import inspect
import textwrap
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

# The timeout is generous, so that an overloaded CI machine does not fail a correct test.
TIMEOUT_S = 90.0
SOURCE_LENGTH_MAX = 200


class WaitTimeoutError(AssertionError):
    """A condition did not become true before the timeout."""


def wait_until[T](
    condition: Callable[[], T | None],
    description: str = "",
    *,
    timeout_s: float = TIMEOUT_S,
    interval_s: float = 0.02,
    retry_on: tuple[type[Exception], ...] = (),
) -> T:
    """Call `condition` until it returns a truthy value, and return that value.

    Args:
        condition: The function to poll.
        description: The expected state, for the error message. Example: "a leader is elected". By default, the
            message quotes the source of `condition`.
        timeout_s: How long to keep polling.
        interval_s: The pause between two calls.
        retry_on: Exception types that count as a falsy result. Other exceptions propagate.

    Raises:
        WaitTimeoutError: The timeout expired. The message includes the last retried exception.
    """
    deadline = time.monotonic() + timeout_s
    while True:
        last_error = None
        try:
            if result := condition():
                return result
        except retry_on as error:
            last_error = error
        if time.monotonic() >= deadline:
            raise _timeout(
                description or describe(condition), timeout_s, last_error
            ) from last_error
        time.sleep(interval_s)


async def async_wait_until(
    condition: Callable[[], Any],
    description: str = "",
    *,
    timeout_s: float = TIMEOUT_S,
    interval_s: float = 0.002,
    retry_on: tuple[type[Exception], ...] = (),
) -> Any:
    """Poll like `wait_until`, without blocking the event loop. `condition` may be a coroutine function."""
    deadline = time.monotonic() + timeout_s
    while True:
        last_error = None
        try:
            returned = condition()
            if result := await returned if inspect.isawaitable(returned) else returned:
                return result
        except retry_on as error:
            last_error = error
        if time.monotonic() >= deadline:
            raise _timeout(
                description or describe(condition), timeout_s, last_error
            ) from last_error
        await asyncio.sleep(interval_s)


def describe(condition: Callable[..., object]) -> str:
    """Return the source of a condition and its location, for the message of a timeout."""
    if inspect.isfunction(condition):
        with suppress(OSError):  # Code that `python -c` runs has no source.
            source = textwrap.shorten(inspect.getsource(condition), SOURCE_LENGTH_MAX)
            code = condition.__code__
            return f"`{source}` at {Path(code.co_filename).name}:{code.co_firstlineno}"
    # For a method or a partial function, this includes the object or the arguments.
    return repr(condition)


def _timeout(description: str, timeout_s: float, last_error: Exception | None) -> WaitTimeoutError:
    detail = f": {last_error}" if last_error else ""
    return WaitTimeoutError(f"timed out after {timeout_s:g} s waiting for: {description}{detail}")
