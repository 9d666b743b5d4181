"""Run real nodes under load and a schedule of faults, and check what the clients observed.

The seed determines the faults and the workload, but not their exact timing.

Exit codes: 0 passed; 1 failed, and the logs and data are kept; 3 this machine cannot run the schedule.
"""

import argparse
import random
import shutil
import sys
import tempfile
from pathlib import Path

from harness import block_device

from . import power, soak, volume
from .diagnosis import schedule as diagnosis
from .ensemble import schedule as ensemble
from .ensemble import testbed
from .kill import schedule as kill

# Each schedule module provides `add_arguments(parser)` and `run(arguments, directory, seed)`, which
# returns a list of failures.
SCHEDULES = {
    "kill": kill,
    "power": power,
    "volume": volume,
    "ensemble": ensemble,
    "diagnosis": diagnosis,
    "soak": soak,
}


def main() -> int:
    """Run the fault injection test that the command line selects, and return the exit code."""
    arguments = _parse_arguments()
    schedule = SCHEDULES[arguments.schedule]
    if schedule in {ensemble, diagnosis}:
        try:
            testbed.enter()
        except testbed.UnsupportedError as error:
            print(f"cannot run this schedule on this machine: {error}", file=sys.stderr)
            return testbed.EXIT_UNSUPPORTED
    if schedule in {ensemble, diagnosis, power, volume} and (
        reason := block_device.why_unsupported()
    ):
        print(f"cannot run this schedule on this machine: {reason}", file=sys.stderr)
        return testbed.EXIT_UNSUPPORTED
    seed = random.randrange(1 << 32) if arguments.seed is None else arguments.seed
    prefix = f"raftkeeper-{arguments.schedule}-"
    directory = Path(tempfile.mkdtemp(prefix=prefix, dir=arguments.directory)).absolute()
    print(f"seed {seed}, logs in {directory}", flush=True)
    if failures := schedule.run(arguments, directory, seed):
        print(*(f"FAILED: {failure}" for failure in failures), sep="\n")
        print(f"seed {seed}, logs and data kept in {directory}")
        return 1
    shutil.rmtree(directory)
    print("PASSED")
    return 0


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m harness.faults", description=__doc__)
    subparsers = parser.add_subparsers(dest="schedule", required=True)
    for name, schedule in SCHEDULES.items():
        description = schedule.__doc__ or ""
        subparser = subparsers.add_parser(
            name, help=description.partition("\n")[0], description=description
        )
        subparser.add_argument("--seed", type=int, help="random seed (default: a new one)")
        subparser.add_argument(
            "--directory", type=Path, help="parent directory for logs and data (default: $TMPDIR)"
        )
        schedule.add_arguments(subparser)
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
