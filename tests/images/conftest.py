"""Fixtures for the image tests: a Docker engine, images, containers and volumes."""

import hashlib
import os
import secrets
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path

import pytest

from e2e.framework import images
from e2e.framework.cache import REPOSITORY
from e2e.framework.docker import BUILD_TIMEOUT_S, Engine, engine
from e2e.framework.shell import run

# The archive that `make release` writes for each Dockerfile target.
RELEASED = {
    "node": "raftkeeper-[0-9]*[0-9].oci.tar",
    "zookeeper": "raftkeeper-*-zookeeper.oci.tar",
    "bitnami-zookeeper": "raftkeeper-*-bitnami.oci.tar",
}


@pytest.fixture(scope="session")
def docker_engine() -> Iterator[Engine]:
    checkout = hashlib.sha256(bytes(REPOSITORY)).hexdigest()[:8]
    with engine(f"engine-{checkout}") as started:
        yield started


@pytest.fixture(scope="session")
def build_image(
    docker_engine: Engine, tmp_path_factory: pytest.TempPathFactory
) -> Callable[[str], str]:
    """Return a function that builds a Dockerfile target once and returns the image name.

    Call the function from a session-scoped fixture. A build may download a base image, and network access may be
    unavailable during a test. If ARCHIVES names the output directory of `make release`, its images are loaded instead.
    """
    archives = os.environ.get("ARCHIVES")
    if not archives:
        images.make_wheels()

    @cache
    def build(target: str) -> str:
        name = f"localhost/raftkeeper-test:{target}"
        if archives:
            found = list((REPOSITORY / archives).glob(RELEASED[target]))
            assert len(found) == 1, f"expected one {RELEASED[target]} in {archives}, found {found}"
            load(docker_engine, found[0], name, tmp_path_factory.mktemp(target) / "image.tar")
        else:
            images.build_target(docker_engine, target, name)
        return name

    return build


def load(docker: Engine, archive: Path, name: str, converted: Path) -> None:
    """Load this machine's architecture from a multi-platform OCI archive, which Docker cannot read directly."""
    source, destination = f"oci-archive:{archive}", f"docker-archive:{converted}:{name}"
    run("skopeo", "copy", "--quiet", source, destination, timeout_s=BUILD_TIMEOUT_S)
    docker.call("load", "--input", converted)
    converted.unlink()


@pytest.fixture(scope="session")
def node_image(build_image: Callable[[str], str]) -> str:
    return build_image("node")


@pytest.fixture
def docker(docker_engine: Engine) -> Iterator[Engine]:
    """Yield the Docker engine, with published ports reachable on 127.0.0.1. Other network access may be unavailable."""
    with docker_engine.network():
        yield docker_engine


@pytest.fixture
def volume(docker: Engine) -> Iterator[str]:
    name = f"raftkeeper-test-{secrets.token_hex(4)}"
    docker.call("volume", "create", name)
    yield name
    for container in docker.call("ps", "--all", "--quiet", f"--filter=volume={name}").split():
        docker.call("rm", "--force", "--volumes", container)
    docker.call("volume", "rm", name)


@pytest.fixture
def run_container(docker: Engine) -> Iterator[Callable[..., str]]:
    """Yield a function that takes the arguments of `docker run` and returns the container's ID.

    The containers are removed after the test, and their logs are shown if it fails.
    """
    label = f"raftkeeper-test={secrets.token_hex(4)}"
    yield lambda *args: docker.call("run", "--detach", "--label", label, *args).strip()
    for container in docker.call("ps", "--all", "--quiet", f"--filter=label={label}").split():
        print(f"--- logs of {container}\n{docker.logs(container)}")
        docker.call("rm", "--force", "--volumes", container)
