"""Checks of dependency pins, versions and imports that no standard linter covers."""

import re
import subprocess
import tomllib
from graphlib import TopologicalSorter
from typing import Any

import grimp
import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from tree import ROOT, files, lines_of, name_of

REQUIREMENTS = ROOT / "requirements"
NOTICES = ROOT / "node/THIRD-PARTY-NOTICES"


def read_toml(name: str) -> dict[str, Any]:
    return tomllib.loads((ROOT / name).read_text(encoding="utf-8"))


def read_pins(name: str) -> set[tuple[str, str]]:
    """Return the (package, version) pairs of a requirements file, checking that each has a hash."""
    pins = set()
    for entry in re.split(r"\n(?=\S)", (REQUIREMENTS / name).read_text(encoding="utf-8")):
        match = re.match(r"([\w.-]+)==([\w.]+)", entry)
        assert match, f"{name}: no exact version: {entry[:60]}"
        assert "--hash=sha256:" in entry, f"{name}: no hash: {match[1]}"
        pins.add((match[1], match[2]))
    return pins


def test_pinned_requirements_contain_no_registry_url() -> None:
    assert [p.name for p in REQUIREMENTS.iterdir() if "://" in p.read_text(encoding="utf-8")] == []


@pytest.mark.parametrize(
    ("member", "name"), [("node", "runtime.txt"), ("operator", "operator.txt")]
)
def test_pinned_requirements_satisfy_the_declared_dependencies(member: str, name: str) -> None:
    pins = dict(read_pins(name))
    for requirement in map(
        Requirement, read_toml(f"{member}/pyproject.toml")["project"]["dependencies"]
    ):
        version = pins.get(canonicalize_name(requirement.name))
        assert version, f"{requirement} is missing from {name}: run `make lock`"
        assert version in requirement.specifier, (
            f"{name} pins {version}, but {requirement} is required"
        )


@pytest.mark.parametrize("name", ["runtime.txt", "operator.txt", "build.txt", "installer.txt"])
def test_shipped_dependency_pins_match_the_development_pins(name: str) -> None:
    assert read_pins(name) <= read_pins("dev.txt")


def test_crates_charts_and_operator_have_the_same_version() -> None:
    manifests = [name_of(path) for path in files(".toml") if path.match("crates/*/Cargo.toml")]
    versions = {read_toml(name)["package"]["version"] for name in manifests}
    for chart in ROOT.glob("charts/*/Chart.yaml"):
        versions |= set(
            re.findall(r"^(?:appV|v)ersion: (.+)$", chart.read_text("utf-8"), re.MULTILINE)
        )
    operator = (ROOT / "operator/src/raftkeeper_operator/__init__.py").read_text(encoding="utf-8")
    assert versions == set(re.findall(r'^__version__ = "(.+)"$', operator, re.MULTILINE))


@pytest.mark.parametrize("member", ["node", "operator"])
def test_packages_include_the_license(member: str) -> None:
    assert (ROOT / member / "LICENSE").read_bytes() == (ROOT / "LICENSE").read_bytes()


@pytest.mark.timeout(600)  # Cargo may have to download the crates
def test_notices_name_every_linked_crate() -> None:
    command = ["make", "--no-print-directory", "linked-crates"]
    linked_crates = set(subprocess.check_output(command, cwd=ROOT, text=True).splitlines())
    assert linked_crates - set(map(str.strip, lines_of(NOTICES))) == set(), "run `make notices`"


def test_notices_name_every_library_of_the_console() -> None:
    assets = (ROOT / "node/build_backend/console_assets.py").read_text(encoding="utf-8")
    libraries = set(re.findall(r"# (\S+ [\d.]+) \(", assets))
    assert libraries
    assert libraries - set(map(str.strip, lines_of(NOTICES))) == set(), "update node/about.hbs"


def test_notices_have_no_placeholder_for_a_copyright_holder() -> None:
    """cargo-about falls back to a generic text if it does not recognize a crate's license file."""
    generic = re.findall(r"<year>.*", NOTICES.read_text("utf-8"))
    assert generic == [], "name the crate's license files in node/about.toml"


def test_released_images_have_the_default_base_apart_from_its_digest() -> None:
    (released,) = re.findall(r"(?m)^FROM ([^@\s]+)", (ROOT / "images/base/Dockerfile").read_text())
    assert f"\nARG BASE={released}\n" in (ROOT / "Dockerfile").read_text()


def test_base_image_has_the_pinned_python() -> None:
    version = (ROOT / ".python-version").read_text().strip()
    assert f"\nARG BASE=python:{version}-slim-" in (ROOT / "Dockerfile").read_text()


def test_operator_directory_does_not_shadow_the_stdlib_operator_module() -> None:
    assert not (ROOT / "operator" / "__init__.py").exists()


def test_server_modules_have_no_import_cycle(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "node" / "python")
    graph = grimp.build_graph("raftkeeper", cache_dir=None)
    layers = tuple(f"raftkeeper.{layer}" for layer in ("raft", "storage", "server", "admin"))
    modules = [module for module in graph.modules if module.startswith(layers)]
    imports = {module: graph.find_modules_directly_imported_by(module) for module in modules}
    TopologicalSorter(imports).prepare()  # raises CycleError if there is an import cycle
