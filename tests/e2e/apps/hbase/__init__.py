"""HBase in one pod: a master, a region server and a client that share a directory.

They discover each other through RaftKeeper. Building the image requires `mvn` and `javac`.
"""

import functools
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from e2e.framework import archive, debian
from e2e.framework.api import Api, Object
from e2e.framework.cache import built_once, progress
from e2e.framework.provider import Provider
from e2e.framework.shell import CommandFailed, require, run
from harness.polling import wait_until

HERE = Path(__file__).resolve().parent
IMAGE = "localhost/hbase:2.6"
POD = "hbase"
PACKAGES = ("openjdk-17-jre-headless", "tini")
FETCH_TIMEOUT_S = 600
COMPILE_TIMEOUT_S = 120
# A new master waits for its region server and assigns regions, which can take minutes on two busy
# CPUs.
READY_TIMEOUT_S = 420
CLIENT_TIMEOUT_S = 120
# Allowance for the overhead of `kubectl exec`.
EXEC_TIMEOUT_S = 30

# Hadoop requires a user name, so use Debian's `nobody` account.
USER = 65534
# The tables are tiny. Each JVM needs about as much off-heap memory as heap.
SERVER_HEAP = "512m"
CLIENT_HEAP = "128m"
MEMORY_LIMITS = {"master": "1Gi", "region": "1Gi", "client": "384Mi"}
# Log to stderr, where Kubernetes collects the output.
LOGGING = """\
log4j.rootLogger=INFO,console
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.target=System.err
log4j.appender.console.layout=org.apache.log4j.PatternLayout
log4j.appender.console.layout.ConversionPattern=%d{ISO8601} %p %c{2}: %m%n
"""

# The processes run only for a short time, so a quick start is better than an optimizing compiler.
QUICK = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
OPENED = [
    *("--add-opens", "java.base/java.lang=ALL-UNNAMED"),
    *("--add-opens", "java.base/java.nio=ALL-UNNAMED"),
]
PROPERTIES = {
    "hbase.cluster.distributed": "true",
    "hbase.rootdir": "file:///data/hbase",
    "hbase.tmp.dir": "/data/tmp",
    "hbase.unsafe.stream.capability.enforce": "false",
    "hbase.wal.provider": "filesystem",
    # The jars do not contain their web pages.
    "hbase.master.info.port": "-1",
    "hbase.regionserver.info.port": "-1",
    "hbase.master.hostname": "localhost",
    "hbase.regionserver.hostname": "localhost",
    "zookeeper.session.timeout": "30000",
    "hbase.client.retries.number": "8",
    "hbase.rpc.timeout": "20000",
    "hbase.client.operation.timeout": "60000",
}


def image() -> Path:
    """Return the image archive: Debian with Java, plus HBase and the test client."""
    root = debian.root("java", PACKAGES)
    sources = [HERE / "pom.xml", HERE / "Table.java"]
    inputs = b"".join(path.read_bytes() for path in sources)
    inputs += f"{root.name} {USER}".encode()

    def write(target: Path) -> None:
        directory = jars()
        classes = target.with_suffix(".classes")
        require(["javac"], ["openjdk-17-jdk-headless"])
        run(
            *["javac", "-cp", f"{directory}/*", "-d", classes, HERE / "Table.java"],
            timeout_s=COMPILE_TIMEOUT_S,
        )
        files = {f"/hbase/jars/{path.name}": path for path in directory.glob("*.jar")}
        files |= {f"/hbase/classes/{path.name}": path for path in classes.glob("*.class")}
        layer = archive.layer_of(target, files)
        archive.write_layers(target, IMAGE, [root, layer], ["tini", "--"], user=str(USER))
        run("rm", "-rf", classes)

    return built_once("images", "hbase.tar", inputs, write)


def jars() -> Path:
    """Return the directory with HBase's jars, downloading them on first use."""

    def fetch(target: Path) -> None:
        progress("downloading HBase")
        require(["mvn"], ["maven"])
        args = ["mvn", "-q", "-B", "-f", HERE / "pom.xml", "dependency:copy-dependencies"]
        args += [f"-DoutputDirectory={target}", "-DincludeScope=runtime"]
        run(*args, timeout_s=FETCH_TIMEOUT_S)

    return built_once("peers", "hbase-jars", (HERE / "pom.xml").read_bytes(), fetch)


class HBase:
    """The pod with HBase."""

    def __init__(self, provider: Provider, api: Api, namespace: str) -> None:
        self._kubectl = [*provider.kubectl, f"--kubeconfig={provider.kubeconfig}", "-n", namespace]
        self._api = api
        self._namespace = namespace

    def start(self, host: str) -> None:
        """Start HBase with `host` as its ZooKeeper quorum."""
        properties = {**PROPERTIES, "hbase.zookeeper.quorum": host}
        lines = [
            f"<property><name>{name}</name><value>{value}</value></property>"
            for name, value in properties.items()
        ]
        site = f"<configuration>{''.join(lines)}</configuration>"
        files = {"hbase-site.xml": site, "log4j.properties": LOGGING}
        config = {"metadata": {"name": POD}, "data": files}
        self._api.create("configmaps", self._namespace, config)
        self._api.create("pods", self._namespace, _pod())

    def create(self, table: str) -> None:
        """Create a table, retrying until the master is available."""
        self._client("create", table)

    def put(self, table: str, first: int, end: int) -> None:
        """Write the rows in the range [first, end). Idempotent."""
        self._client("put", table, str(first), str(end))

    def get(self, table: str, first: int, end: int) -> None:
        """Verify the values of the rows in the range [first, end)."""
        self._client("get", table, str(first), str(end))

    def kill_master(self) -> None:
        """Kill the master with SIGKILL and wait for its container to restart."""
        before = self._restarts("master")
        with suppress(CommandFailed):  # the container may end before this command does
            self._exec("master", "sh", "-c", "kill -KILL -1")
        wait_until(
            lambda: self._restarts("master") > before,
            "the master's container to restart",
            timeout_s=CLIENT_TIMEOUT_S,
            interval_s=0.25,
            retry_on=(AssertionError,),
        )

    def _client(self, *args: str) -> None:
        attempt = functools.partial(self._try, args)
        wait_until(
            attempt,
            f"HBase to run {' '.join(args)}",
            timeout_s=READY_TIMEOUT_S,
            interval_s=2,
            retry_on=(AssertionError,),
        )

    def _try(self, args: Sequence[str]) -> bool:
        # Time out inside the pod too, or a stuck client would use the memory that the next one
        # needs.
        command = ["timeout", "--signal=KILL", str(CLIENT_TIMEOUT_S)]
        command += [
            "java",
            f"-Xmx{CLIENT_HEAP}",
            *QUICK,
            *OPENED,
            "-cp",
            _class_path(),
            "Table",
            *args,
        ]
        try:
            output = self._exec("client", *command)
        except CommandFailed as error:
            raise AssertionError(str(error)[-1500:]) from error
        return output.strip().endswith("done")

    def _exec(self, container: str, *args: str) -> str:
        command = [*self._kubectl, "exec", POD, "-c", container, "--", *args]
        return run(*command, timeout_s=CLIENT_TIMEOUT_S + EXEC_TIMEOUT_S)

    def _restarts(self, container: str) -> int:
        statuses = self._api.get("pods", self._namespace, POD)["status"]["containerStatuses"]
        return sum(int(s["restartCount"]) for s in statuses if s["name"] == container)


def _class_path() -> str:
    return "/config:/hbase/classes:/hbase/jars/*"


def _pod() -> Object:
    master = _server("master", "org.apache.hadoop.hbase.master.HMaster")
    region = _server("region", "org.apache.hadoop.hbase.regionserver.HRegionServer")
    client = _container("client", ["sleep", "infinity"])
    return {
        "metadata": {"name": POD, "labels": {"app": POD}},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": False,
            "securityContext": {
                "runAsNonRoot": True,
                "runAsUser": USER,
                "fsGroup": USER,
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "containers": [master, region, client],
            "volumes": [
                {"name": "config", "configMap": {"name": POD}},
                {"name": "data", "emptyDir": {}},
            ],
        },
    }


def _server(name: str, main: str) -> Object:
    return _container(
        name, ["java", f"-Xmx{SERVER_HEAP}", *QUICK, *OPENED, "-cp", _class_path(), main, "start"]
    )


def _container(name: str, args: list[str]) -> Object:
    return {
        "name": name,
        "image": IMAGE,
        "imagePullPolicy": "Never",
        "args": args,
        "env": [{"name": "JAVA_TOOL_OPTIONS", "value": "-Djava.io.tmpdir=/data"}],
        "resources": {
            "requests": {"cpu": "20m", "memory": "64Mi"},
            "limits": {"memory": MEMORY_LIMITS[name]},
        },
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
        },
        "volumeMounts": [
            {"name": "config", "mountPath": "/config"},
            {"name": "data", "mountPath": "/data"},
        ],
    }
