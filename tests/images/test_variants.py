"""Tests of the drop-in replacements for the official and Bitnami ZooKeeper images, on real ZooKeeper data."""

import re
import secrets
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from e2e.framework.docker import Engine
from e2e.framework.shell import CommandFailed
from harness.cluster import Ensemble, Server, ZooKeeper
from harness.cluster.zookeeper import jars
from harness.polling import TIMEOUT_S, wait_until
from raftkeeper.migration.container.stop_mark import STOP_MARK

SECRET = {"RAFTKEEPER_PEER_SECRET": "0123456789abcdef" * 2}

LIVENESS_CHECKS = (
    "echo ruok | nc -w 2 localhost 2181 | grep imok",
    "echo ruok | nc -q 1 localhost 2181 | grep imok",
    "nc -z localhost 2181",
    "exec 3<>/dev/tcp/127.0.0.1/2181 && echo ruok >&3 && grep imok <&3",
    "curl -s -m 20 http://localhost:8080/commands/ruok | grep error | grep null",
    "wget -qO- http://localhost:8080/commands/ruok | grep error | grep null",
)
READINESS_CHECKS = (
    "zkServer.sh status | grep Mode",
    "echo stat | nc -w 20 localhost 2181 | grep Mode",
    "curl -fs http://localhost:8080/commands/stats | grep server_state",
    "zkCli.sh -server localhost:2181 ls / | grep zookeeper",
    "echo 'ls /' | zkCli.sh | grep zookeeper",
)


@dataclass(frozen=True)
class Variant:
    """Describes a ZooKeeper image that RaftKeeper can replace: its paths, user and variables."""

    target: str
    mounts: tuple[str, ...]
    data_dir: str
    log_dir: str
    uid: int
    id_variable: str
    server_format: str
    liveness_checks: tuple[str, ...]
    readiness_checks: tuple[str, ...]

    def member_variables(self, number: int) -> dict[str, str]:
        """Return a member's environment. Its own address is listed as 0.0.0.0, as in many Compose files."""
        servers = (
            self.server_format.format(n=n, host="0.0.0.0" if n == number else f"zoo{n}")
            for n in (1, 2, 3)
        )
        return {self.id_variable: str(number), "ZOO_SERVERS": " ".join(servers)}


OFFICIAL = Variant(
    target="zookeeper",
    mounts=("/data", "/datalog"),
    data_dir="/data",
    log_dir="/datalog",
    uid=1000,
    id_variable="ZOO_MY_ID",
    server_format="server.{n}={host}:2888:3888;2181",
    liveness_checks=LIVENESS_CHECKS,
    readiness_checks=(*READINESS_CHECKS, "./bin/zkServer.sh status"),
)
BITNAMI = Variant(
    target="bitnami-zookeeper",
    mounts=("/bitnami",),
    data_dir="/bitnami/zookeeper/data",
    log_dir="/bitnami/zookeeper/data",
    uid=1001,
    id_variable="ZOO_SERVER_ID",
    server_format="{host}:2888:3888",
    liveness_checks=(*LIVENESS_CHECKS, "/opt/bitnami/scripts/zookeeper/healthcheck.sh"),
    readiness_checks=(*READINESS_CHECKS, "/opt/bitnami/zookeeper/bin/zkServer.sh status"),
)


@dataclass(frozen=True)
class Deployment:
    """The containers of one image variant, on their own Docker network."""

    docker: Engine
    variant: Variant
    image: str
    run_container: Callable[..., str]

    def create_volumes(self) -> str:
        """Create a new set of volumes, held by an idle container that runs as root.

        Return the container's ID, for use with `--volumes-from`.
        """
        mounts = [f"--volume={path}" for path in self.variant.mounts]
        return self.run_container("--user=0", *mounts, "--entrypoint=sleep", self.image, "infinity")

    def copy_in(self, server: Server, volumes: str) -> None:
        """Copy a stopped ZooKeeper server's files to the directories in which the original image stores them."""
        variant = self.variant
        self.docker.call("cp", server.data_directory, f"{volumes}:/tmp/old")
        data, log = f"{variant.data_dir}/version-2", f"{variant.log_dir}/version-2"
        self.shell(
            volumes,
            f"mkdir -p {data} {log} && mv /tmp/old/version-2/log.* {log} && cp -r /tmp/old/. {variant.data_dir}"
            f" && rm -r /tmp/old && chown -R {variant.uid} {variant.data_dir} {variant.log_dir}",
        )

    def start(
        self, volumes: str, variables: Mapping[str, str], *args: str, command: Sequence[str] = ()
    ) -> str:
        variables = {"ZOO_4LW_COMMANDS_WHITELIST": "stat, ruok", **variables}
        if self.variant is BITNAMI:
            variables = {"ALLOW_ANONYMOUS_LOGIN": "yes", **variables}
        options = [f"--env={name}={value}" for name, value in variables.items()]
        return self.run_container(
            f"--volumes-from={volumes}", *options, *args, self.image, *command
        )

    def start_member(self, number: int, volumes: str, variables: Mapping[str, str]) -> str:
        variables = {**self.variant.member_variables(number), **variables}
        return self.start(volumes, variables, f"--network-alias=zoo{number}")

    def shell(self, container: str, script: str) -> str:
        return self.docker.call("exec", container, "bash", "-c", script, timeout_s=TIMEOUT_S)

    def eventually(self, container: str, script: str) -> str:
        return wait_until(
            lambda: self.shell(container, script) or "no output",
            f"`{script}` succeeds",
            interval_s=0.5,
            retry_on=(CommandFailed,),
        )

    def wait_until_serving(self, container: str) -> str:
        """Wait until the container serves clients, and return the mode that `zkServer.sh status` reports."""
        return self.eventually(container, "zkServer.sh status").split()[-1]

    def uid_of_node(self, container: str) -> int:
        """Return the user ID of the node, which must be the only child of the container's init process."""
        (child,) = self.shell(container, "ps -ww -o uid=,args= --ppid 1").splitlines()
        assert "raftkeeper" in child
        return int(child.split()[0])

    def wait_for_log(self, container: str, text: str) -> None:
        wait_until(lambda: text in self.docker.logs(container), text, interval_s=0.5)

    def refusal(self, container: str) -> str:
        assert self.docker.call("wait", container, timeout_s=TIMEOUT_S).strip() == "1"
        return self.docker.logs(container)

    def stop(self, container: str) -> None:
        self.docker.call("stop", "--time=60", container)
        assert self.docker.call("wait", container).strip() == "0"

    def describe_old_files(self, volumes: str) -> str:
        directories = f"{self.variant.data_dir}/version-2 {self.variant.log_dir}/version-2"
        files = f"find {directories} -type f ! -name {STOP_MARK}"
        return self.shell(volumes, f"{files} -printf '%U %T@ ' -exec cksum {{}} ';'")


@pytest.fixture(scope="session", params=[OFFICIAL, BITNAMI], ids=lambda variant: variant.target)
def built(request: pytest.FixtureRequest, build_image: Callable[[str], str]) -> tuple[Variant, str]:
    jars()  # download the JARs now, because the tests run offline
    return request.param, build_image(request.param.target)


@pytest.fixture
def network(docker: Engine) -> Iterator[str]:
    name = f"raftkeeper-test-{secrets.token_hex(4)}"
    docker.call("network", "create", name)
    yield name
    docker.call("network", "rm", name)


@pytest.fixture
def deployment(
    built: tuple[Variant, str], docker: Engine, network: str, run_container: Callable[..., str]
) -> Deployment:
    return Deployment(docker, *built, lambda *args: run_container(f"--network={network}", *args))


def create(address: str, path: str) -> None:
    client = KazooClient(address, timeout=40)
    client.start(TIMEOUT_S)
    try:
        client.create(path, b"from ZooKeeper")
    finally:
        client.stop()
        client.close()


def test_standalone_node_converts_existing_zookeeper_data(
    deployment: Deployment, tmp_path: Path
) -> None:
    volumes = deployment.create_volumes()
    with ZooKeeper(directory=tmp_path) as zookeeper:
        create(zookeeper.address, "/old")
    deployment.copy_in(zookeeper, volumes)
    original = deployment.describe_old_files(volumes)

    node = deployment.start(volumes, {}, "--memory=384m")
    assert deployment.wait_until_serving(node) == "standalone"
    for check in (*deployment.variant.liveness_checks, *deployment.variant.readiness_checks):
        deployment.shell(node, check)
    assert deployment.shell(node, "zkCli.sh get /old") == "from ZooKeeper\n"
    assert deployment.uid_of_node(node) == deployment.variant.uid
    assert "RaftKeeper, version" in deployment.shell(node, "zkServer.sh version")
    deployment.shell(node, "zkCli.sh create /new")
    deployment.stop(node)

    node = deployment.start(volumes, {})
    deployment.wait_until_serving(node)
    assert deployment.shell(node, "zkCli.sh ls /") == "[new, old, zookeeper]\n"
    deployment.stop(node)
    assert deployment.describe_old_files(volumes) == original
    deployment.shell(volumes, f"test -f {deployment.variant.data_dir}/version-2/{STOP_MARK}")

    export = f"raftkeeper data export {deployment.variant.data_dir}/raftkeeper --to /tmp/export"
    deployment.shell(volumes, export)
    shutil.rmtree(zookeeper.data_directory)
    deployment.docker.call("cp", f"{volumes}:/tmp/export", zookeeper.data_directory)
    with zookeeper:
        create(zookeeper.address, "/new/after-rollback")
    deployment.copy_in(zookeeper, volumes)
    assert "ZooKeeper has written to this volume" in deployment.refusal(
        deployment.start(volumes, {})
    )


@pytest.mark.parametrize("user", ["0", "1000650000"])
def test_image_works_with_any_uid_and_a_read_only_root(deployment: Deployment, user: str) -> None:
    conf = "/conf" if deployment.variant is OFFICIAL else "/opt/bitnami/zookeeper/conf"
    writable = ["--read-only", f"--tmpfs={conf}"]
    if deployment.variant is BITNAMI:
        writable.append("--tmpfs=/opt/bitnami/zookeeper/logs")
    node = deployment.start(deployment.create_volumes(), {}, f"--user={user}", *writable)
    deployment.wait_until_serving(node)
    assert deployment.shell(node, "zkCli.sh create /a") == "Created /a\n"
    assert deployment.uid_of_node(node) == (int(user) or 1000)


def test_sasl_users_work_with_a_custom_entrypoint_script(deployment: Deployment) -> None:
    """The test replaces the image's entrypoint with its own script, as Helm charts do."""
    if deployment.variant is BITNAMI:
        script = "unset ALLOW_ANONYMOUS_LOGIN"
        script += "; export ZOO_ENABLE_AUTH=yes ZOO_SERVER_USERS=ann ZOO_SERVER_PASSWORDS=secret"
        script += "; exec /entrypoint.sh /run.sh"
    else:
        script = """
            printf 'dataDir=/data\\nclientPort=2181\\nsessionRequireClientSASLAuth=true\\n' > /conf/zoo.cfg
            echo 'Server { DigestLoginModule required user_ann="secret"; };' > /conf/jaas
            echo 'JVMFLAGS=-Djava.security.auth.login.config=$ZOOCFGDIR/jaas' > /conf/java.env
            exec zkServer.sh start-foreground
        """
    volumes = deployment.create_volumes()
    node = deployment.start(volumes, {}, "--entrypoint=bash", command=["-c", script])
    deployment.wait_until_serving(node)
    assert deployment.shell(node, "cat /tmp/raftkeeper-*/sasl-users") == "ann:secret\n"
    assert "Created" not in deployment.shell(node, "! zkCli.sh -timeout 5000 create /a")
    deployment.stop(node)


def test_new_ensemble_forms_only_once_the_peer_secret_is_set(
    deployment: Deployment,
) -> None:
    volumes = {number: deployment.create_volumes() for number in (1, 2, 3)}
    assert "RAFTKEEPER_PEER_SECRET" in deployment.refusal(
        deployment.start_member(1, volumes[1], {})
    )

    members = {1: deployment.start_member(1, volumes[1], SECRET)}
    deployment.wait_for_log(members[1], "node.waiting")
    for check in deployment.variant.liveness_checks:
        deployment.eventually(members[1], check)
    deployment.shell(members[1], "! zkServer.sh status")

    members |= {n: deployment.start_member(n, volumes[n], SECRET) for n in (2, 3)}
    for member in members.values():
        assert deployment.wait_until_serving(member) in {"leader", "follower"}
    deployment.eventually(members[2], "zkCli.sh create /a x || zkCli.sh get /a")

    # Recreate member 1's container. The member must rejoin under its configured address, although the container has
    # a new ID and host name.
    deployment.stop(members[1])
    members[1] = deployment.start_member(1, volumes[1], SECRET)
    deployment.eventually(members[1], "zkCli.sh get /a")
    assert "server.1=zoo1:2888" in deployment.shell(members[1], "zkCli.sh get /zookeeper/config")


def test_member_with_a_lost_volume_replaces_itself(deployment: Deployment) -> None:
    members = [deployment.start_member(n, deployment.create_volumes(), SECRET) for n in (1, 2, 3)]
    deployment.eventually(members[0], "zkCli.sh create /a x || zkCli.sh get /a")
    deployment.stop(members.pop())
    empty = deployment.start_member(3, deployment.create_volumes(), SECRET)
    deployment.eventually(empty, "zkCli.sh get /a")
    assert "server.4=zoo3:2888" in deployment.shell(empty, "zkCli.sh get /zookeeper/config")


def test_ensemble_converts_zookeeper_data_only_from_a_chosen_member(
    deployment: Deployment, tmp_path: Path
) -> None:
    with Ensemble(tmp_path, server=ZooKeeper) as old:
        create(old.address, "/everywhere")
        stale = 1 if old.leader() != 1 else 2
        old.nodes[stale].stop()
        create(old.nodes[3].address, "/on-two-members")
    volumes = {number: deployment.create_volumes() for number in old.nodes}
    for number, server in old.nodes.items():
        deployment.copy_in(server, volumes[number])
    original = [deployment.describe_old_files(each) for each in volumes.values()]

    positions = {}
    for refused in [deployment.start_member(n, volumes[n], SECRET) for n in volumes]:
        output = deployment.refusal(refused)
        assert "Stop the applications and all ZooKeeper members" in output
        [(position, epoch, zxid)] = re.findall(r"zxid\): (\d+:(\d+):(\w+))", output)
        positions[position] = (int(epoch), int(zxid, 16))

    variables = SECRET | {"RAFTKEEPER_CONVERT_FROM": max(positions, key=positions.__getitem__)}
    for member in [deployment.start_member(n, volumes[n], variables) for n in volumes]:
        assert deployment.wait_until_serving(member) in {"leader", "follower"}
        listed = deployment.eventually(member, "zkCli.sh ls /")
        assert listed == "[everywhere, on-two-members, zookeeper]\n"
    assert [deployment.describe_old_files(each) for each in volumes.values()] == original
