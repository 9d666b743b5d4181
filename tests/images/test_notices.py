"""Checks the license notices in the images that contain the engine."""

from collections.abc import Callable

import pytest

from e2e.framework.cache import REPOSITORY
from e2e.framework.docker import BUILD_TIMEOUT_S, Engine
from e2e.framework.shell import run

NOTICES = "/opt/raftkeeper/lib/*/site-packages/raftkeeper-*.dist-info/licenses/THIRD-PARTY-NOTICES"


@pytest.fixture(scope="session")
def linked_crates() -> set[str]:
    command = ("make", "--no-print-directory", "linked-crates")
    return set(run(*command, cwd=REPOSITORY, timeout_s=BUILD_TIMEOUT_S).splitlines())


@pytest.fixture(scope="session", params=["node", "zookeeper", "bitnami-zookeeper"])
def image(request: pytest.FixtureRequest, build_image: Callable[[str], str]) -> str:
    return build_image(request.param)


def test_image_has_the_notice_of_every_linked_crate(
    docker: Engine, image: str, linked_crates: set[str]
) -> None:
    notices = docker.call("run", "--rm", "--entrypoint=sh", image, "-c", f"cat {NOTICES}")
    assert linked_crates - set(map(str.strip, notices.splitlines())) == set()
