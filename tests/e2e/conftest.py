"""Fixtures for the end-to-end tests: the cluster, the operator and a namespace per test."""

import fcntl
import os
import re
import secrets
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from e2e.framework import images
from e2e.framework.api import Api, api_of
from e2e.framework.cache import REPOSITORY, home, progress
from e2e.framework.diagnostics import collect, outline
from e2e.framework.ensemble import KIND, Ensemble
from e2e.framework.hardened import HardenedEnsemble
from e2e.framework.namespaces import create_namespace, remove_namespace, vacate_namespace
from e2e.framework.operator_release import NAMESPACE as OPERATOR_NAMESPACE
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider, choose
from e2e.framework.skipping import pytest_runtest_call, pytest_runtest_setup
from e2e.load import Load

__all__ = ["pytest_runtest_call", "pytest_runtest_setup"]

DIAGNOSTICS = REPOSITORY / "build" / "e2e"


@pytest.fixture(scope="session")
def provider() -> Iterator[Provider]:
    """Yield the provider of the Kubernetes test cluster, starting the cluster if necessary.

    A cluster started here is stopped afterwards, unless KEEP is set. A file lock serializes test runs, because
    concurrent runs would delete each other's objects.
    """
    with (home() / "tests.lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            progress("waiting for another end-to-end run to finish")
            fcntl.flock(lock, fcntl.LOCK_EX)
        chosen = choose()
        started = chosen.up()
        yield chosen
        if started and not os.environ.get("KEEP"):
            chosen.down()


@pytest.fixture(scope="session")
def api(provider: Provider) -> Iterator[Api]:
    with api_of(provider.kubectl, provider.kubeconfig) as found:
        yield found


@pytest.fixture(scope="session")
def release(provider: Provider, api: Api) -> Operator:
    images.provide(provider)
    found = Operator(provider, api)
    try:
        found.install()
    except Exception:
        _save_diagnostics(api, provider, [OPERATOR_NAMESPACE], DIAGNOSTICS / "operator")
        raise
    return found


@pytest.fixture(scope="session")
def next_image(provider: Provider) -> str:
    """Load the image that the upgrade tests use onto every Kubernetes node, and return its name."""
    images.provide_next(provider)
    return images.NEXT_NODE_IMAGE


@pytest.fixture
def operator(release: Operator) -> Iterator[Operator]:
    """Yield the operator, and scale it back to two replicas after the test."""
    yield release
    release.scale(2)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the tests that share an ensemble one after another, so that it does not exist during other tests.

    A test that installs the operator itself comes first, before the `release` fixture does.
    """
    items.sort(
        key=lambda test: (
            "bare_cluster" not in getattr(test, "fixturenames", ()),
            _shared_spec(test),
        )
    )


@pytest.fixture(scope="session")
def used_namespaces(api: Api) -> Iterator[set[str]]:
    """Yield the names of the tests' namespaces, and check at the end that nothing blocks their deletion."""
    names: set[str] = set()
    yield names
    for name in names:
        remove_namespace(api, name)


@pytest.fixture(scope="session")
def open_namespaces(api: Api) -> Iterator[dict[str, ExitStack]]:
    """Yield the namespaces that are in use, each with the stack that deletes it."""
    stacks: dict[str, ExitStack] = {}
    yield stacks
    for stack in stacks.values():
        stack.close()


@pytest.fixture
def namespace(
    request: pytest.FixtureRequest,
    api: Api,
    provider: Provider,
    used_namespaces: set[str],
    open_namespaces: dict[str, ExitStack],
) -> Iterator[str]:
    """Yield a namespace that enforces the restricted Pod Security Standard.

    It is new, unless the previous test passed and has the same `shared` marker.
    """
    test, tests = request.node, request.session.items
    spec = _shared_spec(test)
    slug = re.sub(r"[^a-z0-9]+", "-", (spec or test.name.removeprefix("test_")).lower())[:50]
    name = f"e2e-{slug.strip('-')}"
    if name not in open_namespaces:
        create_namespace(api, name)
        used_namespaces.add(name)
        stack = ExitStack()
        stack.callback(vacate_namespace, api, name)
        open_namespaces[name] = stack
    yield name
    if getattr(test, "failed", False):
        target = DIAGNOSTICS / test.name
        with open_namespaces.pop(name):
            _save_diagnostics(api, provider, [name, OPERATOR_NAMESPACE], target)
    elif not spec or spec not in map(_shared_spec, tests[tests.index(test) + 1 :]):
        open_namespaces.pop(name).close()


@pytest.fixture
def ensemble(
    request: pytest.FixtureRequest, operator: Operator, api: Api, namespace: str
) -> Ensemble:
    """Return a handle for a RaftKeeperCluster named `zoo`, which exists only if the test is marked `shared`."""
    handle = Ensemble(api, namespace, "zoo", images.NODE_IMAGE)
    if shared := request.node.get_closest_marker("shared"):
        if api.find(KIND, namespace, handle.name) is None:
            handle.apply(**shared.kwargs)
        handle.wait_settled(3)
    return handle


@pytest.fixture
def hardened(operator: Operator, api: Api, namespace: str) -> HardenedEnsemble:
    """Return a handle like `ensemble`, for a cluster with the hardened configuration."""
    return HardenedEnsemble(api, namespace, "zoo", images.NODE_IMAGE)


@pytest.fixture
def load(request: pytest.FixtureRequest, api: Api, namespace: str) -> Load:
    """Return a background write workload that has not been started yet."""
    return Load(
        api, namespace, f"load-{secrets.token_hex(3)}" if _shared_spec(request.node) else "load"
    )


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    """Record a test failure, so that the fixtures can save diagnostics."""
    outcome = yield
    report = outcome.get_result()  # type: ignore[attr-defined]  # pluggy's Result is untyped
    if report.failed:
        item.failed = True  # type: ignore[attr-defined]


def _shared_spec(test: pytest.Item) -> str:
    """Describe the ensemble that a test shares, or return "" if it shares none."""
    marker = test.get_closest_marker("shared")
    return f"shared {marker.kwargs}" if marker else ""


def _save_diagnostics(api: Api, provider: Provider, namespaces: list[str], target: Path) -> None:
    """Save objects and logs to files, and print a summary in case CI discards the files."""
    progress(f"diagnostics for {namespaces[0]} are in {target}")
    for line in outline(api, namespaces):
        progress(line)
    collect(api, namespaces, target)
    provider.collect_logs(target / "nodes")
