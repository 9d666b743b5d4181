"""Tests for the packaging of the operator."""

import importlib.metadata
import operator
import subprocess
import sys

import raftkeeper_operator


def test_installed_version_matches_package_version() -> None:
    installed = importlib.metadata.version("raftkeeper-operator")
    assert installed == raftkeeper_operator.__version__


def test_importing_the_operator_does_not_import_the_node() -> None:
    program = (
        "import raftkeeper_operator, sys; print([n for n in sys.modules if n == 'raftkeeper'])"
    )
    found = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert found.stdout.strip() == b"[]"


def test_operator_directory_does_not_shadow_the_stdlib_operator_module() -> None:
    assert operator.add(1, 1) == 2
