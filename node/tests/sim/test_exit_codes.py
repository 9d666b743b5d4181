"""Tests for the exit codes and output of the simulator's command line."""

import subprocess
import sys

import pytest

from harness.sim import __main__ as sim
from harness.sim.failure import Kind, SimFailure
from harness.sim.run import Outcome


def outcome(kind: Kind | None) -> Outcome:
    failure = SimFailure(kind, "checker", "sentence") if kind else None
    return Outcome(1, "core", failure, steps=0, simulated_ms=0, took_s=0.0)


@pytest.mark.parametrize(
    ("kinds", "code"),
    [
        ([], 0),
        ([Kind.LIVENESS], 12),
        ([Kind.LIVENESS, Kind.CRASH], 10),
        ([Kind.LIVENESS, Kind.CRASH, Kind.SAFETY], 11),
    ],
)
def test_exit_code_reflects_most_severe_failure(
    monkeypatch: pytest.MonkeyPatch, kinds: list[Kind], code: int
) -> None:
    outcomes = iter([outcome(kind) for kind in kinds])
    monkeypatch.setattr(sim, "run_job", lambda _: next(outcomes, outcome(None)))
    assert sim.main(["--seeds", "4", "--level", "core"]) == code


def test_failure_in_worker_process_is_reported() -> None:
    failed = ["--seeds", "2", "--level", "core", "--jobs", "2"]
    assert sim.main([*failed, "--mutation", "reply_before_fsync"]) == Kind.SAFETY


def test_single_seed_run_prints_options_and_result(capsys: pytest.CaptureFixture[str]) -> None:
    assert sim.main(["--seed", "1", "--level", "core"]) == 0
    printed = capsys.readouterr().out
    assert "loss_per_mille" in printed
    assert "seed 1 (core): ok" in printed


def test_command_runs_seeds_in_several_processes() -> None:
    command = [sys.executable, "-m", "harness.sim", "--jobs=2", "--seeds=2", "--level=core"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100, check=True)
    assert "2 seeds requested, 0 failed" in done.stdout
