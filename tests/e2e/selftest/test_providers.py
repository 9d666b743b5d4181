"""Tests of provider selection and of the `kubeconfig` provider."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from e2e.framework import provider
from e2e.framework.cache import REPOSITORY

NAMES = """
from e2e.framework import images
print(images.NODE_IMAGE, images.NEXT_NODE_IMAGE, images.OPERATOR_IMAGE)
"""
PROVIDE = """
from e2e.framework import images

class External:
    def load_image(self, archive):
        raise AssertionError("these nodes are not ours")

images.provide(External())
images.provide_next(External())
"""
TESTS = """
import pytest
from e2e.framework.provider import Unsupported

@pytest.fixture(scope="session")
def images():
    raise Unsupported("images cannot be put on nodes that are not ours")

def test_one(images):
    raise AssertionError

def test_other(images):
    raise AssertionError

def test_zone():
    raise Unsupported("zone-1 is not ours to stop")

def test_fails():
    raise ValueError("a failure stays one")
"""


def python(*args: str, registry: str = "") -> str:
    environment = {**os.environ, "PYTHONPATH": str(REPOSITORY / "tests")}
    environment |= {"RAFTKEEPER_E2E_REGISTRY": registry}
    done = subprocess.run(
        [sys.executable, "-P", *args],
        env=environment,
        check=False,
        capture_output=True,
        text=True,
        timeout=60,
    )
    return done.stdout + done.stderr


@pytest.mark.parametrize(
    ("registry", "prefix"),
    [
        ("", "localhost"),
        ("localhost", "localhost"),
        ("registry.test:5000/team/", "registry.test:5000/team"),
    ],
)
def test_image_names_use_the_configured_registry(registry: str, prefix: str) -> None:
    names = ("raftkeeper:dev", "raftkeeper:next", "raftkeeper-operator:dev")
    assert python("-c", NAMES, registry=registry).split() == [f"{prefix}/{name}" for name in names]


def test_images_are_not_built_when_a_registry_is_configured() -> None:
    assert python("-c", PROVIDE, registry="registry.test") == ""


def test_unsupported_operations_skip_the_test(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text(
        "from e2e.framework.skipping import pytest_runtest_call, pytest_runtest_setup\n"
    )
    test_file = tmp_path / "test_sample.py"
    test_file.write_text(TESTS)
    output = python(
        "-m", "pytest", "-rs", "-p", "no:cacheprovider", "--rootdir", str(tmp_path), str(test_file)
    )
    assert "1 failed, 3 skipped" in output, output
    assert "images cannot be put on nodes that are not ours" in output


@pytest.mark.parametrize(
    ("missing", "docker_works", "expected"),
    [("", True, "kind"), ("", False, "local"), ("kind", True, "local")],
)
def test_kind_is_preferred_when_it_is_usable(
    monkeypatch: pytest.MonkeyPatch, missing: str, docker_works: bool, expected: str
) -> None:
    monkeypatch.delenv(provider.CHOICE, raising=False)
    monkeypatch.setattr("shutil.which", lambda name: None if name == missing else name)
    monkeypatch.setattr(provider, "succeeds", lambda *_, **__: docker_works)
    assert provider.choose_name() == expected
    monkeypatch.setenv(provider.CHOICE, "kubeconfig")
    assert provider.choose_name() == "kubeconfig"


def test_kubeconfig_provider_requires_a_registry(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    from e2e.framework.shell import MissingTool
    from e2e.providers import existing

    monkeypatch.setattr(existing, "require", lambda *_: None)
    monkeypatch.setattr(existing, "REGISTRY", "")
    with pytest.raises(MissingTool, match="RAFTKEEPER_E2E_REGISTRY"):
        existing.ExistingCluster().check()
