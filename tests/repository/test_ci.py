"""Tests `.ci/run` in a temporary repository with shell commands as stages, and checks the workflows that call it."""

import os
import re
import shlex
import sys
from pathlib import Path
from typing import Any

import ci_runner
import ci_stages
import pytest
import yaml
from ci_runner import git, run, summarize
from ci_stages import Stage
from tree import ROOT

COMMIT = "git commit --quiet --allow-empty --message change"
PYTEST = f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {sys.executable} -m pytest build --junitxml=$REPORTS/tests.xml"
TESTS = """
import pytest

def test_passes(): print("99 failed")
def test_fails(): assert False, "the reason"
def test_errs(missing_fixture): ...
def test_skips(): pytest.skip("no helm")
"""


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in list(os.environ):
        if name.startswith("GIT_") or name in ci_runner.ADAPTING:
            monkeypatch.delenv(name)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
    (tmp_path / ".gitignore").write_text("/build/\n")
    (tmp_path / "page.md").write_text("old\n")
    (tmp_path / "build").mkdir()
    (tmp_path / "build/test_sample.py").write_text(TESTS)
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "config", "user.name", "Test")
    git(tmp_path, "config", "user.email", "test@example.test")
    git(tmp_path, "add", ".")
    git(tmp_path, *COMMIT.split()[1:])
    return tmp_path


def stage(name: str, *scripts: str, **options: Any) -> Stage:
    return Stage(name, "", tuple(f"sh -c {shlex.quote(text)}" for text in scripts), **options)


def outcomes(root: Path, *stages: Stage, resume: bool = False) -> str:
    return " ".join(result.outcome for result in run(root, stages, resume=resume))


def summary(root: Path, *stages: Stage) -> str:
    return summarize(root, stages, run(root, stages))


def test_results_come_from_the_reports_of_a_real_pytest(root: Path) -> None:
    text = summary(root, stage("a", f"{PYTEST} -s"), stage("b", f"{PYTEST} -k skips"))
    assert "test_fails: AssertionError: the reason" in text
    assert "1 skipped: no helm" in text
    assert re.findall(r"(?m)^[ab] +(\w+)", text) == ["failed", "skipped"]
    assert text.endswith("\n1 passed, 2 failed, 2 skipped")


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo panicked; exit 101", "exited with 101\npanicked"),
        ("echo '<testsuite' >$REPORTS/cut.xml", "cannot read"),
        ("echo new >page.md", "the tree changed"),
        (COMMIT, "the tree changed"),
    ],
)
def test_stage_can_fail_without_a_failed_test(root: Path, script: str, reason: str) -> None:
    (result,) = run(root, [stage("a", script, "true")])
    assert result.outcome == "failed"
    assert reason in result.failures[0]


@pytest.mark.parametrize(
    ("script", "outcome"),
    [
        (f"{PYTEST} -k passes", "passed"),
        (f"{PYTEST} -k 'passes or skips'", "failed"),
        (f"{PYTEST} -k skips", "failed"),
        ("true", "failed"),
    ],
    ids=["no skip", "one skip", "only skips", "no test"],
)
def test_stage_can_require_every_test_to_run(root: Path, script: str, outcome: str) -> None:
    assert outcomes(root, stage("a", script, requires_every_test=True)) == outcome


def test_summary_lists_the_slowest_tests(root: Path) -> None:
    cases = "".join(f'<testcase classname="c" name="t{n}" time="{n}.1"/>' for n in range(8))
    text = summary(root, stage("a", f"echo '<testsuite>{cases}</testsuite>' >$REPORTS/tests.xml"))
    assert re.findall(r"(\d+) s  c\.t\1", text) == ["7", "6", "5", "4", "3"]


def test_every_end_to_end_test_belongs_to_one_stage_of_a_release() -> None:
    commands = " ".join(each.commands[-1] for each in ci_stages.RELEASE if "e2e" in each.name)
    files = [path.name for path in (ROOT / "tests/e2e").glob("test_*.py")]
    assert sorted(re.findall(r"test_\w+\.py", commands)) == sorted(files)


def test_stage_that_hangs_is_stopped(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ci_runner, "STOP_TIMEOUT_S", 1)
    assert "did not finish" in summary(root, stage("a", "exec sleep 600", timeout_s=0.1))


def test_only_a_gate_ends_the_run(root: Path) -> None:
    stages = stage("a", "false"), stage("b", "exit 3", is_gate=True), stage("c", "true")
    assert outcomes(root, *stages) == "failed failed"


@pytest.mark.parametrize(
    ("code", "words", "status"),
    [(0, "a", 0), (1, "", 1), (3, "", 0), (3, "a", 1), (3, "--release", 1)],
)
def test_skipped_stage_is_an_error_only_if_it_is_required(
    root: Path, monkeypatch: pytest.MonkeyPatch, code: int, words: str, status: int
) -> None:
    only = stage("a", f"exit {code}")
    for name, value in {"STAGES": {"a": only}, "EVERY_CHANGE": [only], "RELEASE": [only]}.items():
        monkeypatch.setattr(ci_runner, name, value)
    assert ci_runner.main(words.split(), root) == status


def test_release_check_refuses_a_dirty_tree(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (root / "untracked").touch()
    with pytest.raises(SystemExit):
        ci_runner.main(["--release"], root)
    assert "uncommitted changes" in capsys.readouterr().err


def test_resuming_keeps_the_results_of_this_commit_only(root: Path) -> None:
    assert outcomes(root, stage("a", "false"), stage("b", "exit 3")) == "failed skipped"
    fixed = stage("a", "true"), stage("b", "true")
    assert outcomes(root, *fixed, resume=True) == "failed passed"
    git(root, *COMMIT.split()[1:])
    assert outcomes(root, stage("c", "true", after="b")) == "skipped"
    assert (
        outcomes(root, *fixed, stage("c", "true", after="b"), resume=True) == "passed passed passed"
    )


def test_retry_does_not_hide_an_intermittent_failure(root: Path) -> None:
    run(root, [stage("a", "false")])
    assert "failed on this commit; see build/ci/001-a" in summary(root, stage("a", "true"))


def test_variables_cannot_narrow_a_stage_unnoticed(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("K", "one")
    monkeypatch.setenv("ARCHES", "amd64")
    (result,) = run(root, [stage("a", 'test "$K$ARCHES" = amd64')])
    assert (result.outcome, result.notes) == ("passed", ["ARCHES=amd64"])


def test_stages_use_make_targets_that_exist() -> None:
    commands = [shlex.split(one) for each in ci_stages.STAGES.values() for one in each.commands]
    used = {
        word for words in commands if words[0] == "make" for word in words[1:] if "=" not in word
    }
    assert {"test"} < used <= set(re.findall(r"(?m)^([\w-]+):", (ROOT / "Makefile").read_text()))


@pytest.mark.parametrize("member", ["node", "operator"])
def test_oldest_tested_python_is_the_declared_one(member: str) -> None:
    declared = (ROOT / member / "pyproject.toml").read_text()
    assert f'requires-python = ">={ci_stages.OLDEST}"' in declared


@pytest.mark.parametrize(
    ("workflow", "stages"),
    [("test", ci_stages.EVERY_CHANGE[1:]), ("nightly", (*ci_stages.LONG, *ci_stages.OTHERS))],
)
def test_workflows_run_every_stage(workflow: str, stages: tuple[Stage, ...]) -> None:
    jobs = yaml.safe_load((ROOT / f".github/workflows/{workflow}.yml").read_text())["jobs"]
    named = set(" ".join(jobs["stages"]["strategy"]["matrix"]["stages"]).split())
    assert {each.name for each in stages} <= named <= set(ci_stages.STAGES)


def test_actions_are_pinned_by_commit() -> None:
    text = "".join(file.read_text() for file in (ROOT / ".github").rglob("*.yml"))
    unpinned = set(re.findall(r"uses: ([\w/-]+)@(?![0-9a-f]{40} # v)", text))
    assert not unpinned
