"""Compare throughput, latency and CPU time with ZooKeeper (`make bench NAME=latency`).

The benchmark has several parts. Each part updates its section of docs/internals/latency.md when it finishes.
"""

from __future__ import annotations

import argparse
import sys
import time
from functools import partial
from itertools import groupby
from pathlib import Path

import machine
from servers import REPOSITORY

from harness import block_device

from . import catch_up, idle, measure, page, systems
from .parts import PARTS, SCENARIOS, Part


def main() -> None:
    arguments = _arguments()
    machine.require_release_build()
    parts = [part for part in PARTS if not arguments.only or part.name in arguments.only]
    on_devices = [part.name for part in parts if part.setup.file_system]
    if on_devices and (reason := block_device.why_unsupported()):
        sys.exit(f"cannot run {', '.join(on_devices)}: {reason}. Select other parts with --only")
    if arguments.quick:
        parts = [part.shortened() for part in parts]
    default_output = "build/bench-report" if arguments.quick else "docs/internals"
    output = REPOSITORY / (arguments.output or default_output)
    directory = REPOSITORY / arguments.directory
    directory.mkdir(parents=True, exist_ok=True)
    # Record the environment before the benchmark starts. The benchmark raises the load average and writes its
    # results into the working tree, and the report would reflect both.
    environment = _describe_environment(directory, arguments.baseline)
    baseline = _interpreter(arguments.baseline) if arguments.baseline else None
    if baseline:
        machine.require_release_build(baseline)
    started = time.monotonic()

    def log(line: str) -> None:
        print(f"[{time.monotonic() - started:5.0f} s] {line}", flush=True)

    for setup, group in groupby(parts, key=lambda part: part.setup):
        log("starting and warming up the ensembles")
        with systems.running(setup, directory / "latency", baseline) as running:
            measure.warm_up(setup, running)
            for part in group:
                log(part.title)
                results = measure.measure(part, running, log)
                run = _describe_run(part, quick=arguments.quick)
                log(f"updated {page.publish(part, results, f'{run} {environment}', output)}")
    measure_idle = partial(idle.measure, baseline=baseline)
    for name, run_scenario in (("behind", catch_up.measure), ("idle", measure_idle)):
        if not arguments.only or name in arguments.only:
            log(SCENARIOS[name])
            text = run_scenario(directory, quick=arguments.quick)
            text += f"\n{_describe_time(quick=arguments.quick)} {environment}"
            log(f"updated {page.publish_scenario(name, text, output)}")


def _describe_time(*, quick: bool) -> str:
    warning = f"{page.SMOKE_TEST} " if quick else ""
    return f"{warning}Measured on {time.strftime('%Y-%m-%d %H:%M UTC', time.gmtime())}."


def _describe_run(part: Part, *, quick: bool) -> str:
    return (
        f"{_describe_time(quick=quick)}"
        f" Samples per system: {part.timing.samples},"
        f" of {part.timing.measured_s:g} s each. JVM warm-up: {part.setup.jvm_warm_up_s:g} s."
    )


def _describe_environment(directory: Path, baseline: Path | None) -> str:
    facts = machine.describe(directory)
    versions = f"RaftKeeper {facts['node']}"
    if baseline:
        versions += f", baseline commit {machine.commit(baseline)}"
    return (
        f"Versions: {versions}, ZooKeeper {machine.ZOOKEEPER_VERSION}, {facts['Java']}."
        f" Machine: {facts['processor']}, {facts['memory']}, {facts['system']}, {facts['other load']}."
    )


def _interpreter(checkout: Path) -> Path:
    return checkout / ".venv" / "bin" / "python"


def _built_checkout(text: str) -> Path:
    checkout = REPOSITORY / text
    if not _interpreter(checkout).exists():
        raise argparse.ArgumentTypeError(
            f"{_interpreter(checkout)} does not exist. Run `make engine PROFILE=release` in {checkout}."
        )
    return checkout


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m latency",
        description=__doc__,
        epilog="Relative paths start at the root of the repository.",
    )
    parser.add_argument(
        "--only",
        nargs="+",
        choices=[*(part.name for part in PARTS), *SCENARIOS],
        help="run only these parts",
    )
    parser.add_argument(
        "--quick", action="store_true", help="run a smoke test, and write to build/bench-report"
    )
    parser.add_argument(
        "--baseline",
        type=_built_checkout,
        metavar="CHECKOUT",
        help="also measure the RaftKeeper version that is built in this checkout",
    )
    parser.add_argument(
        "--directory",
        default="build/bench",
        help="data directory for the servers, on the disk to be measured",
    )
    parser.add_argument("--output", help="directory for the page and its charts")
    return parser.parse_args()


if __name__ == "__main__":
    main()
