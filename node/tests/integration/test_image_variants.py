"""Tests for the startup scripts of the Docker image variants, run without a container.

The tests in tests/images run the real images.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from kazoo.security import make_digest_acl_credential
from tests.unit.migration.offline import zookeeper_files

from harness.cluster import Server
from harness.cluster.ports import free_port, free_ports
from harness.polling import TIMEOUT_S, wait_until

SCRIPTS = Path(__file__).parents[3] / "images/common/bin"
SECRET = "0123456789abcdef" * 2


class Container(Server):
    """A simulated container, which runs the image entrypoint's setup step and then `zkServer.sh start-foreground`."""

    kind = "variant"

    def __init__(self, directory: Path, variant: str, variables: dict[str, str]) -> None:
        super().__init__(directory)
        self.http_port = free_port()
        self.log_directory = directory / "datalog"
        (directory / "conf").mkdir()
        self.environment = {
            "PATH": os.pathsep.join([str(SCRIPTS), str(Path(sys.executable).parent), os.defpath]),
            "TMPDIR": str(directory),
            "RAFTKEEPER_IMAGE_VARIANT": variant,
            "RAFTKEEPER__ADMIN__PORT": str(free_port()),
            "RAFTKEEPER__HTTP__PORT": str(self.http_port),
            "ZOOCFGDIR": str(directory / "conf"),
            "ZOO_CONF_DIR": str(directory / "conf"),
            "ZOO_DATA_DIR": str(self.data_directory),
            "ZOO_DATA_LOG_DIR": str(self.log_directory),
            "ZOO_PORT_NUMBER": str(self.port),
            "ZOO_SERVERS": f"server.1=localhost:2888:3888;{self.port}" * (variant == "official"),
            **variables,
        }

    def command(self) -> Sequence[str]:
        setup = "python3 -m raftkeeper.cli.zk_server setup"
        return ["sh", "-c", f"{setup} && exec zkServer.sh start-foreground"]

    def run(self, script: str, *arguments: str, stdin: str = "") -> tuple[int, str]:
        done = subprocess.run(
            [SCRIPTS / script, *arguments],
            env=os.environ | self.environment,
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        return done.returncode, done.stdout

    def cli(self, *arguments: str, stdin: str = "") -> tuple[int, str]:
        return self.run("zkCli.sh", "-server", self.address, *arguments, stdin=stdin)

    def refusal(self) -> str:
        self.log_path.unlink(missing_ok=True)
        assert self.launch().wait() == 1
        return self.log_path.read_text()

    def wait_for_log(self, text: str) -> None:
        wait_until(lambda: self.check_ready() or text in self.log_path.read_text(), text)

    def write_zookeeper_data(self, *paths: str) -> None:
        """Write the data files of a ZooKeeper server that contains the znodes at `paths`."""
        model = zookeeper_files.Server()
        snapshot = zookeeper_files.snapshot(model.tree.items(), {}, model.acls)
        for path in paths:
            model.begin()
            model.record(*model.create(path, b"old"))
        for directory in (self.data_directory, self.log_directory):
            (directory / "version-2").mkdir(parents=True, exist_ok=True)
        (self.data_directory / "version-2/snapshot.0").write_bytes(snapshot)
        if paths:
            log = zookeeper_files.log(model.transactions)
            (self.log_directory / "version-2/log.1").write_bytes(log)

    def zookeeper_files(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in self.directory.glob("*/version-2/*")}


Make = Callable[..., Container]


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Make]:
    with ExitStack() as stack:

        def make(variant: str, name: str = "node", **variables: str) -> Container:
            container = Container(tmp_path / name, variant, variables)
            stack.callback(container.kill)
            return container

        yield make


def make_ensemble(make: Make, **variables: str) -> list[Container]:
    servers = ",".join(f"127.0.0.1:{port}:{port + 1}" for port in free_ports(3))
    variables |= {"ZOO_SERVERS": servers, "RAFTKEEPER_PEER_SECRET": SECRET}
    return [make("bitnami", str(n), ZOO_SERVER_ID=str(n), **variables) for n in (1, 2, 3)]


def wait_until_serving(members: list[Container]) -> None:
    """Wait until all members serve clients.

    Each poll checks every member. If one member has exited, the error then names that member, not a healthy one
    that is waiting for a quorum.
    """
    wait_until(lambda: sum(member.check_ready() for member in members) == len(members), "all serve")


def http_get(port: int, path: str) -> str:
    with urlopen(f"http://127.0.0.1:{port}{path}", timeout=TIMEOUT_S) as response:
        return str(response.read().decode())


def assert_alive_but_not_serving(member: Container) -> None:
    assert wait_until(lambda: member.four_letter("ruok"), retry_on=(OSError,)) == "imok"
    assert '"error": null' in http_get(member.http_port, "/commands/ruok")
    assert "not currently serving" in member.four_letter("srvr")
    assert member.run("zkServer.sh", "status")[0] == 1


def test_standalone_node_converts_zookeeper_data_once(
    make: Make,
) -> None:
    node = make("official")
    node.write_zookeeper_data("/a")
    original = node.zookeeper_files()
    node.start()
    code, status = node.run("zkServer.sh", "status")
    assert (code, status.splitlines()[-1]) == (0, "Mode: standalone")
    assert node.cli("create", "/new") == (0, "Created /new\n")
    assert node.restart().cli("ls", "/") == (0, "[a, new, zookeeper]\n")
    node.stop()
    assert node.zookeeper_files() == original

    node.write_zookeeper_data("/a", "/b")
    assert "log is now log.1 up to zxid 0x2 (was log.1 up to zxid 0x1)" in node.refusal()
    shutil.rmtree(node.data_directory / "raftkeeper")
    assert node.start().cli("ls", "/") == (0, "[a, b, zookeeper]\n")


def test_zookeeper_data_conversion_is_retried_after_a_crash(
    make: Make,
) -> None:
    node = make("official")
    node.write_zookeeper_data("/a")
    blocker = node.data_directory / "version-2/currentEpoch"
    os.mkfifo(blocker)  # the conversion blocks when it reads this file
    node.launch().wait_for_log("converting")
    assert_alive_but_not_serving(node)
    node.kill()
    blocker.unlink()
    partial = node.data_directory / "raftkeeper/staging/snapshots"
    partial.mkdir(parents=True)
    (partial / "partial.tmp").write_bytes(b"incomplete")
    assert node.start().cli("ls", "/") == (0, "[a, zookeeper]\n")


def test_zookeeper_data_conversion_fails_if_the_log_volume_is_missing(make: Make) -> None:
    node = make("official")
    node.write_zookeeper_data("/a")
    shutil.rmtree(node.log_directory)
    assert "Mount the volume with the log" in node.refusal()
    assert not (node.data_directory / "raftkeeper").exists()


def test_bitnami_startup_fails_if_zookeeper_wrote_after_the_conversion(make: Make) -> None:
    metrics_port = free_port()
    node = make(
        "bitnami",
        ZOO_ENABLE_PROMETHEUS_METRICS="yes",
        ZOO_PROMETHEUS_METRICS_PORT_NUMBER=str(metrics_port),
    )
    node.write_zookeeper_data()
    node.start()
    assert "znode_count" in http_get(metrics_port, "/metrics")
    with pytest.raises(HTTPError, match="404") as error:
        http_get(metrics_port, "/commands/ruok")
    error.value.close()
    assert '"error": null' in http_get(node.http_port, "/commands/configuration")
    assert "not in the whitelist" in node.four_letter("conf")
    node.stop()
    node.write_zookeeper_data("/a")
    assert "ZooKeeper has written to this volume" in node.refusal()


def test_zkcli_matches_zookeeper_syntax_and_output(make: Make) -> None:
    node = make("official").start()
    script = """
        addauth digest ann:secret
        create /app 'two words'
        create -s /app/item- x
        create /private x auth::rw
        set /app new -v 0
        get /app
        ls -R /app
        deleteall /app
        get /app
        quit
        create /ignored
    """
    expected = (
        "Created /app\nCreated /app/item-0000000000\nCreated /private\nnew\n/app\n/app/item-0000000000\n"
        "Node does not exist: /app\n"
    )
    assert node.cli(stdin=script) == (1, expected)
    assert node.cli("get", "/private") == (1, "Insufficient permission : /private\n")
    code, output = node.cli(stdin="nonsense\nstat /\n")
    assert (code, output.splitlines()[-1]) == (0, "numChildren = 2")
    assert output.startswith("Command not found: nonsense")


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 3])
def test_enabling_authentication_restricts_the_root_acl(make: Make, size: int) -> None:
    auth = {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": "ann", "ZOO_SERVER_PASSWORDS": "secret"}
    digest = make_digest_acl_credential("super", "user")
    auth["JVMFLAGS"] = f"-Dzookeeper.DigestAuthenticationProvider.superDigest={digest}"
    members = make_ensemble(make, **auth) if size > 1 else [make("bitnami", **auth)]
    for member in members:
        member.launch()
    wait_until_serving(members)
    for member in members:
        for path in ("/a", "/zookeeper/a", "/zookeeper/quota/a"):
            assert member.cli("create", path) == (1, f"Insufficient permission : {path}\n")
        acl = member.cli(stdin="addauth digest super:user\ngetAcl /")
        assert acl == (0, "'sasl,'ann\n: cdrwa\n")


def test_member_responds_to_ruok_before_the_ensemble_forms(make: Make) -> None:
    first, *others = make_ensemble(make)
    first.launch().wait_for_log("node.waiting")
    assert_alive_but_not_serving(first)
    for member in others:
        member.launch()
    wait_until_serving([first, *others])
    assert first.cli("create", "/a") == (0, "Created /a\n")


@pytest.mark.slow
def test_ensemble_converts_data_of_the_selected_zookeeper_server(
    make: Make,
) -> None:
    first, second, third = members = make_ensemble(make)
    for member in members:
        member.write_zookeeper_data(*(["/a", "/b"] if member is second else ["/a"]))
    positions = [re.findall(r"zxid\): (\S+)", member.refusal())[0] for member in members]
    assert positions == ["1:0:0x1", "2:0:0x2", "3:0:0x1"]

    second.environment["RAFTKEEPER_CONVERT_FROM"] = positions[0]
    assert "but this member is at 2:0:0x2" in second.refusal()

    for member in members:
        member.environment["RAFTKEEPER_CONVERT_FROM"] = positions[1]
    first.launch().wait_for_log("node.waiting")
    second.launch().wait_for_log("ensemble.waiting_for_members")
    for member in (first, second):
        assert_alive_but_not_serving(member)
    third.launch()
    wait_until_serving(members)
    for member in members:
        assert member.cli("ls", "/") == (0, "[a, b, zookeeper]\n")

    second.kill()
    wait_until(lambda: "leader" in {first.mode(), third.mode()}, "a new leader is elected")
    wait_until(lambda: first.cli("create", "/c")[0] == 0, "a write succeeds")
    shutil.rmtree(second.data_directory / "raftkeeper")
    second.launch().wait_for_log("the other members already form an ensemble")
    second.wait_for_log("to be added to an ensemble")
    assert_alive_but_not_serving(second)
    del third.environment["RAFTKEEPER_CONVERT_FROM"]
    assert third.restart().cli(stdin="sync /\nls /")[1].endswith("[a, b, c, zookeeper]\n")
