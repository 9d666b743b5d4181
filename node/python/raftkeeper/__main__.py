"""Entry point of the `raftkeeper` command and of `python -m raftkeeper`.

Slow imports are deferred to `main`, so that Ctrl-C is handled cleanly while libraries are loading.
"""

import atexit
import gc
import os
import signal
import sys
import threading

from raftkeeper.signals import interrupt_on_termination
from raftkeeper.thread_dump import dump_stacks_on_signals

EXIT_INTERRUPTED = 130
"""The shell's conventional exit code for SIGINT (128 + 2)."""


def main() -> int:
    """Run the command and return the process exit code."""
    is_node = sys.argv[1:2] == ["server"]
    code: int | None = None
    if not is_node:
        # The handler that is registered first runs last.
        atexit.register(lambda: _abandon_threads(code))
    code = _run(is_node=is_node)
    return code


def _run(*, is_node: bool) -> int:
    try:
        dump_stacks_on_signals()
        # Until a node installs its own handler, SIGTERM must end it even in a lookup that hangs. Only `--dev` has a
        # temporary directory to remove.
        if not is_node or "--dev" in sys.argv:
            interrupt_on_termination()
        if is_node:
            # SIGHUP would kill the node until its reload handler is installed, so block the signal for now.
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP})
        from raftkeeper.cli.main import main as run

        return run()
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    finally:
        gc.freeze()  # skip the slow final collection at interpreter exit


def _abandon_threads(code: int | None) -> None:
    """End the process with `code` before the interpreter is torn down, if daemon threads are still running (ADR 38).

    A command does not wait for the members that respond last. Python ends their threads with `pthread_exit` during its
    teardown, which can abort the process, so that a command that has succeeded appears to have failed.

    `code` is None if the command has raised an exception. The interpreter chooses the exit code then.
    """
    if code is None or threading.active_count() == 1:
        return
    try:
        for stream in filter(None, (sys.stdout, sys.stderr)):
            stream.flush()
    except (OSError, ValueError):
        return  # The interpreter reports output that it cannot write.
    os._exit(code)


if __name__ == "__main__":
    sys.exit(main())
