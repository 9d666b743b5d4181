"""Runs stages of continuous integration, after installing what they need.

Each stage's result, log and JUnit reports are kept in build/ci. A stage that
this machine cannot run is skipped, which is an error only if it was named.
"""

import argparse
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree as ET

import ci_stages
from ci_stages import CACHE, EVERY_CHANGE, RELEASE, ROOT, STAGES, Stage

OUTPUT = Path("build/ci")
# The status with which the fault injection and the end-to-end tests report a machine that cannot run them.
EXIT_UNSUPPORTED = 3
# How long an interrupted stage may take to stop its servers and its cluster.
STOP_TIMEOUT_S = 120
# These would make a stage run something other than what it says, so they are removed from the environment.
NARROWING = (
    "ARCHIVES ARGS K MAKEFLAGS MAKELEVEL MARK MINUTES PROFILE PYTEST_ADDOPTS PYTHON"
    " RAFTKEEPER_CURRENT_CLICKHOUSE RAFTKEEPER_PYTHON RUSTUP_TOOLCHAIN SEED SEEDS SKIP STEPS T"
).split()
# These adapt a stage to the machine. They are passed on, and recorded with its result.
ADAPTING = "ARCHES BASE HELM RAFTKEEPER_E2E_PROVIDER REGISTRY WHEELS_PYTHON".split()
# The summary repeats the failures, because often only the end of a log is kept.
FAILURES_MAX, MESSAGE_MAX, LOG_LINES = 20, 800, 30
SLOWEST_SHOWN = 5
NAME_WIDTH = max(map(len, STAGES))
DIRTY = "-dirty"


@dataclass(slots=True)
class Result:
    stage: str
    commit: str
    directory: str
    outcome: Literal["passed", "failed", "skipped"] = "passed"
    duration_s: int = 0
    passed: int = 0
    skipped: int = 0
    failures: list[str] = field(default_factory=list)
    """Each failed test with its message, or else the failed command with the end of its output."""
    notes: list[str] = field(default_factory=list)
    slowest: list[str] = field(default_factory=list)
    """The tests that took longest, with their durations."""


def run(root: Path, stages: Sequence[Stage], *, resume: bool = False) -> list[Result]:
    """Run stages in order until a gate fails, and return their results.

    With `resume`, a stage that has passed or failed on this commit keeps its result: an intermittent failure is a bug.
    """
    results = []
    for stage in stages:
        result = current_result(root, stage.name) if resume else None
        if result is None or result.outcome == "skipped":
            result = run_stage(root, stage)
            with (root / OUTPUT / "results.jsonl").open("a", encoding="utf-8") as file:
                print(json.dumps(asdict(result)), file=file)
        results.append(result)
        if stage.is_gate and result.outcome == "failed":
            break
    return results


def run_stage(root: Path, stage: Stage) -> Result:
    """Run a stage, and return its result."""
    print(f"\n== {stage.name}: {stage.summary}", flush=True)
    directory = OUTPUT / f"{len(read_results(root)) + 1:03}-{stage.name}"
    shutil.rmtree(root / directory, ignore_errors=True)  # left by an interrupted run
    (root / directory).mkdir(parents=True)
    result, started = Result(stage.name, commit_of(root), str(directory)), time.monotonic()
    if stage.after and not has_passed(root, stage.after):
        result.outcome, result.notes = "skipped", [f"{stage.after} has not passed on this commit"]
        return result
    run_commands(root, stage, result)
    if commit_of(root) != result.commit:
        result.failures.append(f"the tree changed during the stage:\n{changes_in(root)}")
    if result.failures:
        result.outcome = "failed"
    result.notes += [f"{name}={os.environ[name]}" for name in ADAPTING if name in os.environ]
    result.duration_s = round(time.monotonic() - started)
    return result


def run_commands(root: Path, stage: Stage, result: Result) -> None:
    """Run a stage's commands until one fails, and record what happened in `result`."""
    log = root / result.directory / "log"
    install = shlex.join([sys.executable, ci_stages.__file__, *stage.needs.split()])
    for command in (install, *stage.commands) if stage.needs else stage.commands:
        if (status := run_command(root, command, log, stage.timeout_s)) != 0:
            break
    read_reports(log.parent, result)
    tail = log.read_text(encoding="utf-8", errors="replace").splitlines()[-LOG_LINES:]
    if status == EXIT_UNSUPPORTED and not stage.is_gate:
        result.outcome, result.notes = "skipped", tail[-1:]
    elif status != 0 and not result.failures:
        problem = f"exited with {status}" if status else f"did not finish in {stage.timeout_s:g} s"
        result.failures.append("\n".join([f"`{command}` {problem}", *tail]))
    elif stage.requires_every_test and not result.failures and not has_run_every_test(result):
        counts = f"{result.passed} passed and {result.skipped} skipped"
        result.failures.append(f"{counts}; expected at least one test, and no skip")
    elif result.skipped and not result.passed:  # pytest also succeeds if it skips every test
        result.outcome = "skipped"


def has_run_every_test(result: Result) -> bool:
    return result.passed > 0 and result.skipped == 0


def run_command(root: Path, command: str, log: Path, timeout_s: float) -> int | None:
    """Run a command, copying its output to `log`. Return its exit status, or None if it timed out."""
    environment = {name: value for name, value in os.environ.items() if name not in NARROWING}
    environment |= {
        "REPORTS": str(log.parent),
        "PATH": f"{CACHE / 'bin'}:{os.environ['PATH']}:/usr/sbin:/sbin",
    }
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    environment.pop("JAVA_HOME", None)  # It would override the JDK that the stage installs.
    deadline = time.monotonic() + timeout_s
    # The output is a file and not a pipe, which a leaked server would keep open.
    with log.open("ab") as output, log.open(encoding="utf-8", errors="replace") as written:
        written.seek(0, os.SEEK_END)
        process = subprocess.Popen(
            ["env", *shlex.split(command)],
            cwd=root,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            while process.returncode is None and time.monotonic() < deadline:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(0.2)
                print(written.read(), end="", flush=True)
            return process.returncode
        finally:
            if process.poll() is None:
                # SIGINT lets pytest tear down its fixtures.
                for stop in (signal.SIGINT, signal.SIGKILL):
                    with suppress(ProcessLookupError, subprocess.TimeoutExpired):
                        os.killpg(process.pid, stop)
                        process.wait(STOP_TIMEOUT_S)


def read_reports(directory: Path, result: Result) -> None:
    """Add the tests of the JUnit reports in `directory` to `result`."""
    skips = Counter[str]()
    durations_s = Counter[str]()
    for report in sorted(directory.glob("*.xml")):
        try:
            cases = ET.parse(report).iter("testcase")
        except ET.ParseError as error:
            result.failures.append(f"cannot read {report}: {error}")
            continue
        for case in cases:
            name = f"{case.get('classname')}.{case.get('name')}"
            durations_s[name] += round(float(case.get("time", 0)))
            if problems := [*case.iter("failure"), *case.iter("error")]:
                message = problems[0].get("message", "")[:MESSAGE_MAX]
                result.failures.append(f"{name}: {message}")
            elif (skip := case.find("skipped")) is not None:
                skips[skip.get("message", "")] += 1
            else:
                result.passed += 1
    slowest = durations_s.most_common(SLOWEST_SHOWN)
    result.slowest = [f"{seconds:4} s  {name}" for name, seconds in slowest if seconds]
    result.skipped = skips.total()
    result.notes += [f"{count} skipped: {reason}" for reason, count in skips.items()]


def summarize(root: Path, stages: Sequence[Stage], results: Sequence[Result]) -> str:
    """Return the failures, the last of each stage's `results`, and the totals."""
    latest, history = {result.stage: result for result in results}, read_results(root)
    shown = [latest[stage.name] for stage in stages if stage.name in latest]
    failures = [f"FAILED in {one.stage}: {text}" for one in shown for text in one.failures]
    lines = [*failures[:FAILURES_MAX], ""]
    for stage in stages:
        if (last := latest.get(stage.name)) is None:
            lines.append(f"{stage.name:{NAME_WIDTH}} not run")
            continue
        duration = f"{last.duration_s // 60:3} min {last.duration_s % 60:2} s"
        tests = f"{last.passed:7,} tests" if last.passed else ""
        lines.append(f"{stage.name:{NAME_WIDTH}} {last.outcome:8} {duration}  {last.commit}{tests}")
        lines += [f"  {note}" for note in (*last.notes, *last.slowest)]
        lines += [
            f"  failed on this commit; see {earlier.directory}"
            for earlier in history
            if (earlier.stage, earlier.commit, earlier.outcome)
            == (last.stage, last.commit, "failed")
        ]
    passed, skipped = sum(one.passed for one in shown), sum(one.skipped for one in shown)
    return "\n".join([*lines, "", f"{passed} passed, {len(failures)} failed, {skipped} skipped"])


def read_results(root: Path) -> list[Result]:
    """Return all recorded results, oldest first."""
    path = root / OUTPUT / "results.jsonl"
    lines = path.read_text(encoding="utf-8").splitlines() if path.exists() else []
    return [Result(**json.loads(line)) for line in lines]


def current_result(root: Path, stage: str) -> Result | None:
    """Return the result of a stage's latest run, or None unless that run was on the current commit."""
    runs = [result for result in read_results(root) if result.stage == stage]
    return runs[-1] if runs and runs[-1].commit == commit_of(root) else None


def has_passed(root: Path, stage: str) -> bool:
    result = current_result(root, stage)
    return result is not None and result.outcome == "passed"


def commit_of(root: Path) -> str:
    """Return the current commit, followed by DIRTY if the tree differs from it."""
    return git(root, "rev-parse", "HEAD")[:8] + (DIRTY if changes_in(root) else "")


def changes_in(root: Path) -> str:
    return git(root, "status", "--porcelain", "--untracked-files=normal")


def git(root: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=root, text=True).rstrip()


def main(words: Sequence[str], root: Path = ROOT) -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(
        prog=".ci/run",
        description=__doc__,
        epilog="stages:\n"
        + "\n".join(f"  {s.name:{NAME_WIDTH}} {s.summary}" for s in STAGES.values()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    default = " ".join(stage.name for stage in EVERY_CHANGE)
    parser.add_argument("stages", nargs="*", metavar="STAGE", help=f"default: {default}")
    parser.add_argument(
        "--release",
        action="store_true",
        help="require a clean tree, and by default run a release's unfinished stages",
    )
    parser.add_argument("--results", action="store_true", help="only print the latest results")
    options = parser.parse_args(words)
    if unknown := [name for name in options.stages if name not in STAGES]:
        parser.error(f"unknown stage {unknown[0]}; expected one of: {' '.join(STAGES)}")
    named = tuple(stage for stage in STAGES.values() if stage.name in options.stages)
    stages = named or (RELEASE if options.release else EVERY_CHANGE)
    if options.results:
        print(summarize(root, stages, read_results(root)))
        return 0
    if options.release and (changes := changes_in(root)):
        parser.error(f"the tree has uncommitted changes. Commit or stash them:\n{changes}")
    results = run(root, stages, resume=options.release and not named)
    print(f"\n== Summary\n{summarize(root, stages, results)}")
    allowed = {"passed"} if named or options.release else {"passed", "skipped"}
    return 0 if all(result.outcome in allowed for result in results) else 1


if __name__ == "__main__":
    # A stage has its own process group, and would outlive this process. nohup stays in effect.
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(".ci/run: interrupted")
