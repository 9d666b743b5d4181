"""Runs the driver's work on the event loop, and stops the node at the first unexpected error."""

from collections.abc import Callable

from raftkeeper.server.interfaces import Loop


class StepRunner:
    """Runs work on the Raft core and the engine, and stops the node if that work raises an exception.

    Components use it to schedule another run of the driver, so they need no reference to the driver
    itself.
    """

    def __init__(self, loop: Loop, on_fatal: Callable[[BaseException], None]) -> None:
        self.stopped = False
        self.on_scheduled: Callable[[], None] = lambda: None
        """The callback that `schedule` runs in the next loop iteration."""
        self._loop = loop
        self._on_fatal = on_fatal
        self._is_scheduled = False

    def schedule(self) -> None:
        """Schedule a run of the driver for the next event loop iteration.

        Call this after giving the Raft core or the engine any input.
        """
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._run_scheduled)

    def guarded(self, step: Callable[..., object], *arguments: object) -> None:
        """Call `step(*arguments)` unless the node has stopped. Any exception, including a failed fsync, is fatal."""
        if self.stopped:
            return
        try:
            step(*arguments)
        except Exception as error:  # noqa: BLE001  top-level handler
            self.fail(error)

    def stop(self) -> None:
        """Stop running work on the Raft core and the engine. The log writer still completes writes in flight."""
        self.stopped = True

    def fail(self, error: BaseException) -> None:
        """Stop and report a fatal error. Only the first error is reported."""
        if not self.stopped:
            self.stopped = True
            self._on_fatal(error)

    def _run_scheduled(self) -> None:
        # Clear the flag first, because the callback may call `schedule` again.
        self._is_scheduled = False
        if self.stopped:
            return
        try:
            self.on_scheduled()
        except Exception as error:  # noqa: BLE001  inlines `guarded` to save a call on the write path
            self.fail(error)
