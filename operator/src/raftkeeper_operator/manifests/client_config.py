"""Configuration files for ClickHouse, HBase and ZooKeeper's Java client.

No value needs escaping, because the API server restricts the characters of names and znodes.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from raftkeeper_operator.api.applications import CLICKHOUSE_HOME, HBASE_HOME, Application
from raftkeeper_operator.api.names import CLIENT_TLS_PORT

MOUNT_PATH: Final = "/etc/raftkeeper/client"
"""Where an application mounts its Secret. The files refer to each other by this path."""
CERTIFICATE, KEY, AUTHORITY = "tls.crt", "tls.key", "ca.crt"
KEY_STORE: Final = "keystore.pem"
"""The key and the certificate in one file, as the Java client reads them."""
CLICKHOUSE_SESSION_TIMEOUT_MS: Final = 10_000
"""ClickHouse never resumes a session, and its DDL queries wait until the old one has expired. Its default is 30 s."""
EARLIER_NODES_MAX: Final = 9
"""The size of the largest ensemble whose nodes an application's file removes from ClickHouse's configuration."""
SOCKET_CLASS: Final = "ClientCnxnSocketNetty"


@dataclass(frozen=True, slots=True)
class ClientConfig:
    """How a client connects, and which files it has in `MOUNT_PATH`."""

    hosts: tuple[str, ...]
    port: int
    has_authority: bool = False
    has_certificate: bool = False
    application: Application | None = None

    @property
    def uses_tls(self) -> bool:
        return self.port == CLIENT_TLS_PORT

    def instead_of(self, default: str) -> str:
        """Return the znode that must replace a program's default one, or '' if it keeps that."""
        home = default if self.application is None else self.application.home_for(default)
        return "" if home == default else home


def clickhouse_config(config: ClientConfig) -> str:
    """Return a file for ClickHouse's `config.d`."""
    secure = _element("secure", "1") if config.uses_tls else []
    # Releases before 22.3 would take a removal that matches nothing for a node. The ConfigMap also serves those.
    zookeeper = _remove_earlier_nodes() if config.application is not None else []
    for host in config.hosts:
        address = [*_element("host", host), *_element("port", str(config.port))]
        zookeeper += _element("node", [*address, *secure])
    zookeeper += _element("session_timeout_ms", str(CLICKHOUSE_SESSION_TIMEOUT_MS))
    others: list[str] = []
    # ClickHouse's `root` would be shorter, but it refuses to start unless that znode exists.
    if znode := config.instead_of(CLICKHOUSE_HOME):
        # A member recognizes ClickHouse by this part of the path, and frees its locks in a planned stop.
        zookeeper += _element("sessions_path", f"{znode}/clickhouse/sessions")
        queue = _element("path", f"{znode}/task_queue/ddl")
        queue += _element("replicas_path", f"{znode}/task_queue/replicas")
        others += _element("distributed_ddl", queue)
        others += _element("default_replica_path", znode + "/tables/{uuid}/{shard}")
    tls: list[str] = []
    if config.has_certificate:
        tls += _element("certificateFile", f"{MOUNT_PATH}/{CERTIFICATE}")
        tls += _element("privateKeyFile", f"{MOUNT_PATH}/{KEY}")
    if config.has_authority:
        tls += _element("caConfig", f"{MOUNT_PATH}/{AUTHORITY}")
    if tls:
        tls += _element("verificationMode", "strict")
        others += _element("openSSL", _element("client", tls))
    return "\n".join(_element("clickhouse", [*_element("zookeeper", zookeeper), *others])) + "\n"


def _remove_earlier_nodes() -> list[str]:
    """Return the elements that remove the nodes of an earlier `<zookeeper>` section, and keep its other settings.

    ClickHouse pairs each element with one earlier element that has the same attributes, and keeps all others.
    Replacing the whole section would also drop the user's `root` and `identity`.
    """
    indexes = [f' index="{index}"' for index in range(EARLIER_NODES_MAX + 1)]
    attributes = [*indexes, *[""] * EARLIER_NODES_MAX]
    return [f'<node{one} remove="remove"/>' for one in attributes]


def hbase_config(config: ClientConfig) -> str:
    """Return properties to include in hbase-site.xml."""
    # HBase passes the properties with this prefix to ZooKeeper's client.
    client = {"clientPort": str(config.port), **_java_properties(config)}
    if config.uses_tls:
        # The class has another package in HBase's shaded client. ZooKeeper before 3.5.10 needs the full name, though.
        client["clientCnxnSocket"] = SOCKET_CLASS
    properties = {
        "hbase.zookeeper.quorum": ",".join(config.hosts),
        **{f"hbase.zookeeper.property.{name}": value for name, value in client.items()},
    }
    if znode := config.instead_of(HBASE_HOME):
        properties["zookeeper.znode.parent"] = znode
    lines = "".join(
        f"  <property><name>{name}</name><value>{value}</value></property>\n"
        for name, value in properties.items()
    )
    return f"<configuration>\n{lines}</configuration>\n"


def java_options(config: ClientConfig) -> str:
    """Return the JVM options for ZooKeeper's client, on one line."""
    return " ".join(
        f"-Dzookeeper.{name}={value}" for name, value in _java_properties(config).items()
    )


def _java_properties(config: ClientConfig) -> Mapping[str, str]:
    """Return the properties of ZooKeeper's client, without their prefix `zookeeper.`."""
    if not config.uses_tls:
        return {}
    found = {
        "client.secure": "true",
        "clientCnxnSocket": f"org.apache.zookeeper.{SOCKET_CLASS}",
    }
    if config.has_certificate:
        found |= {"ssl.keyStore.location": f"{MOUNT_PATH}/{KEY_STORE}", "ssl.keyStore.type": "PEM"}
    if config.has_authority:
        found |= {
            "ssl.trustStore.location": f"{MOUNT_PATH}/{AUTHORITY}",
            "ssl.trustStore.type": "PEM",
        }
    return found


def _element(tag: str, content: str | list[str]) -> list[str]:
    """Return the lines of an XML element that has either text, or the lines of other elements."""
    if isinstance(content, str):
        return [f"<{tag}>{content}</{tag}>"]
    return [f"<{tag}>", *(f"  {line}" for line in content), f"</{tag}>"]
