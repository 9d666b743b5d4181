"""Tests of the node's image, started as the documentation describes."""

import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from kazoo.client import KazooClient

from e2e.framework.cache import REPOSITORY
from e2e.framework.docker import Engine
from harness.polling import TIMEOUT_S, wait_until


@contextmanager
def connected(port: int) -> Iterator[KazooClient]:
    retry = {"max_tries": -1, "max_delay": 0.5, "deadline": TIMEOUT_S}
    client = KazooClient(f"127.0.0.1:{port}", connection_retry=retry, command_retry=retry)
    client.start(TIMEOUT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def is_ready(port: int) -> bool:
    try:
        response = urlopen(f"http://127.0.0.1:{port}/health/ready", timeout=10)
    except HTTPError as error:
        response = error  # it holds the connection, so it must be closed too
    with response:
        return bool(response.status == 200)


def test_image_serves_clients_without_configuration(
    docker: Engine, node_image: str, run_container: Callable[..., str]
) -> None:
    node = run_container("-p", "127.0.0.1::2181", "-p", "127.0.0.1::8080", node_image)
    http_port = docker.port(node, 8080)
    wait_until(lambda: is_ready(http_port), "the node is ready", retry_on=(OSError,))
    with connected(docker.port(node, 2181)) as client:
        assert client.create("/greeting", b"hello") == "/greeting"
    docker.call("stop", "--time=60", node)
    assert docker.call("wait", node).strip() == "0"


@pytest.mark.parametrize("user", ["10001", "1000650000", "4242:4242"])
def test_image_works_with_any_uid_and_a_read_only_root(
    docker: Engine, node_image: str, run_container: Callable[..., str], volume: str, user: str
) -> None:
    args = ["--user", user, "--read-only", "--cap-drop=ALL", "-p", "127.0.0.1::2181"]
    args += ["-v", f"{volume}:/var/lib/raftkeeper", node_image]
    first = run_container(*args)
    with connected(docker.port(first, 2181)) as client:
        client.create("/greeting", b"hello")
    docker.call("rm", "--force", first)
    with connected(docker.port(run_container(*args), 2181)) as client:
        assert client.get("/greeting")[0] == b"hello"


def test_image_includes_kerberos_support(docker: Engine, node_image: str) -> None:
    script = (
        "import raftkeeper.server.clients.sasl.kerberos, raftkeeper.server.peers.member_tickets"
    )
    docker.call("run", "--rm", "--read-only", "--entrypoint=python", node_image, "-c", script)


def test_image_has_no_build_tools(docker: Engine, node_image: str) -> None:
    script = "for name in cc gcc cargo maturin cython krb5-config; do command -v $name; done; true"
    assert docker.call("run", "--rm", "--entrypoint=sh", node_image, "-c", script) == ""


def test_image_has_the_bytecode_of_the_standard_library(docker: Engine, node_image: str) -> None:
    script = "import asyncio, os; os.stat(asyncio.__spec__.cached)"
    docker.call("run", "--rm", "--read-only", "--entrypoint=python", node_image, "-c", script)


def test_compose_example_survives_member_loss_and_recreation(
    docker: Engine, node_image: str
) -> None:
    project = ["--project-name", f"raftkeeper-test-{secrets.token_hex(4)}"]
    project += ["--file", str(REPOSITORY / "examples/compose/compose.yaml")]

    def compose(*args: str) -> str:
        return docker.compose(*project, *args, environment={"RAFTKEEPER_IMAGE": node_image})

    try:
        compose("up", "--no-build", "--wait")
        members = compose("exec", "-T", "keeper-1", "raftkeeper", "member", "list")
        assert all(f"keeper-{number}:2888" in members for number in (1, 2, 3))
        with connected(2181) as client:
            client.create("/before")
        compose("kill", "keeper-1")
        with connected(2182) as client:
            client.retry(client.ensure_path, "/after")
        compose("down")
        compose("up", "--no-build", "--wait")
        with connected(2181) as client:
            client.sync("/")
            assert {"before", "after"} <= set(client.get_children("/"))
    finally:
        print(compose("logs"))
        compose("down", "--volumes")
