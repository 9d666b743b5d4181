"""Entry point of the `raftkeeper` command and of `python -m raftkeeper`.

Imports are deferred to `main`, so that Ctrl-C is handled cleanly while libraries are loading.
"""

import gc
import signal
import sys

EXIT_INTERRUPTED = 130
"""The shell's conventional exit code for SIGINT (128 + 2)."""


def main() -> int:
    """Run the command and return the process exit code."""
    try:
        if sys.argv[1:2] == ["server"]:
            # SIGHUP would kill the node until its reload handler is installed, so block the signal for now. The
            # web console's process inherits the signal mask, so a SIGHUP to the whole process group does not
            # kill the console either.
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP})
        from raftkeeper.cli.main import main as run

        return run()
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    finally:
        gc.freeze()  # skip the slow final collection at interpreter exit


if __name__ == "__main__":
    sys.exit(main())
