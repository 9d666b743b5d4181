"""Starts the local cluster's daemons in the background and stops them by PID.

Each PID is recorded with the process's start time, so a reused PID is never signaled.
"""

import json
import os
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from glob import glob
from pathlib import Path

from harness.polling import WaitTimeoutError, wait_until

# Grace period between SIGTERM and SIGKILL.
STOP_TIMEOUT_S = 10.0
# Shell script that launches a daemon and prints its PID. If $0 names a cgroup.procs file, the shell first joins
# that cgroup, so that the daemon and its children inherit it. When the shell exits, the daemon is reparented to
# init.
START = '[ -z "$0" ] || echo $$ > "$0"; "$@" >&2 & echo $!'


class Processes:
    """A set of daemons whose PID files are in one directory."""

    def __init__(self, records: Path, logs: Path) -> None:
        self._records = records
        self._logs = logs

    def start(
        self,
        name: str,
        command: Sequence[str],
        *,
        environment: Mapping[str, str] | None = None,
        cgroup: Path | None = None,
    ) -> None:
        """Start a daemon in `cgroup` unless it is running. Its output goes to `<name>.log`."""
        if self.is_running(name):
            return
        self._records.mkdir(parents=True, exist_ok=True)
        self._logs.mkdir(parents=True, exist_ok=True)
        with (self._logs / f"{name}.log").open("ab") as log:
            started = subprocess.run(
                ["/bin/sh", "-c", START, str(cgroup / "cgroup.procs" if cgroup else ""), *command],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                env={**os.environ, **(environment or {})},
                start_new_session=True,
                cwd="/",
                check=True,
            )
        pid = int(started.stdout)
        record = {"pid": pid, "started": _start_time(pid)}
        unfinished = self._records / f"{name}.unfinished"
        unfinished.write_text(json.dumps(record))
        unfinished.rename(self._records / f"{name}.json")

    def names(self) -> list[str]:
        """Return the names of all daemons that were started and not stopped, even if they have exited."""
        return sorted(path.stem for path in self._records.glob("*.json"))

    def is_running(self, name: str) -> bool:
        return self._pid(name) is not None

    def stop(self, name: str, *, force: bool = False) -> None:
        """Stop a daemon and wait for it to exit.

        Send SIGTERM, then SIGKILL after a grace period. With `force`, send SIGKILL immediately.
        """
        pid = self._pid(name)
        if pid is not None:
            end(pid, force=force)
        (self._records / f"{name}.json").unlink(missing_ok=True)

    def _pid(self, name: str) -> int | None:
        try:
            record = json.loads((self._records / f"{name}.json").read_text())
        except FileNotFoundError, ValueError:
            return None
        pid = int(record["pid"])
        return pid if _start_time(pid) == record["started"] is not None else None


def end(pid: int, *, force: bool = False) -> None:
    """Terminate a process and wait for it to exit."""
    # This polls, because Python builds for an old glibc, such as conda-forge's, have no os.pidfd_open.
    started = _start_time(pid)

    def has_exited() -> bool:
        # The main thread can be a zombie while the other threads still hold the process's files.
        threads = [int(Path(path).name) for path in glob(f"/proc/{pid}/task/*")]  # noqa: PTH207  # it ignores errors
        return _start_time(pid) not in {started, None} or not any(map(_start_time, threads))

    for number in [signal.SIGKILL] if force else [signal.SIGTERM, signal.SIGKILL]:
        with suppress(ProcessLookupError, WaitTimeoutError):
            os.kill(pid, number)
            wait_until(has_exited, timeout_s=STOP_TIMEOUT_S, interval_s=0.005)
            return


def kill_cgroup(cgroup: Path) -> None:
    """Kill every process in a cgroup and its descendants."""
    # A process may fork while the process list is being read, so repeat until the cgroup is empty.
    for _ in range(20):
        pids = [
            int(line)
            for path in cgroup.rglob("cgroup.procs")
            for line in _lines(path)
            if int(line) != 0
        ]
        if not pids:
            return
        for pid in pids:
            end(pid, force=True)
    raise RuntimeError(f"processes in {cgroup} did not exit: {pids}")


def _lines(path: Path) -> list[str]:
    try:
        return path.read_text().split()
    except OSError:  # the cgroup was removed concurrently
        return []


def _start_time(pid: int) -> str | None:
    """Return the process's start time from /proc, or None if it has exited."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return None
    return None if fields[0] == "Z" else fields[19]
