"""The `raftkeeper` command, which is also `python -m raftkeeper`. It must load nothing before `main`.

Libraries take most of a second to load, and Ctrl-C may come meanwhile. So it is answered here, for all commands.
"""

import gc
import signal
import sys

SERVES = "--handed-over"
"""What `handover` begins the arguments with, where a node is to run with a configuration that is checked already."""

EXIT_INTERRUPTED = 130
"""As shells have it: 128, and the number of the signal."""


def main() -> int:
    """Runs a command; the exit code of the process."""
    try:
        if sys.argv[1:2] == [SERVES]:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
            from raftkeeper.cli.serve import main as run
        else:
            from raftkeeper.cli.main import main as run
        return run()
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    finally:
        gc.freeze()  # skip the slow final collection at interpreter exit


if __name__ == "__main__":
    sys.exit(main())
