"""The ZooKeeper ensembles on which the guide is tested, and how their clients connect."""

import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.compat.takeover.servers import NAMES, OBSERVER

from harness.cluster.certificates import CertificateAuthority, openssl
from harness.cluster.zookeeper import NEWEST, REFERENCE
from harness.faults.ensemble.testbed import RUNNER_ADDRESS, address_of

SESSION_TIMEOUT_S = 180
"""Long enough for the way back on a busy machine."""
PASSWORD = "changeit"
ZOO_CFG = f"""tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/zookeeper
maxSessionTimeout={SESSION_TIMEOUT_S * 1000}
"""
TLS_CFG = f"""sslQuorum=true
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
ssl.keyStore.location=/etc/zookeeper/tls/keystore.p12
ssl.keyStore.password={PASSWORD}
ssl.trustStore.location=/etc/zookeeper/tls/truststore.jks
ssl.trustStore.password={PASSWORD}
ssl.quorum.keyStore.location=/etc/zookeeper/tls/keystore.p12
ssl.quorum.keyStore.password={PASSWORD}
ssl.quorum.trustStore.location=/etc/zookeeper/tls/ca.pem
"""
"""Mutual TLS on the client and quorum ports, with each format of a store."""
PROMETHEUS_CFG = """admin.serverPort=9090
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
"""
"""Two HTTP ports, which ZooKeeper still holds when RaftKeeper starts."""


@dataclass(frozen=True, slots=True)
class Setup:
    """An ensemble. Its clients use TLS if it has a `tls_port`. A port that it lacks is 0."""

    port: int = 2181
    tls_port: int = 0
    has_observer: bool = False
    suffix: str = ""
    """The end of the `server.N` lines, which may contain `{host}`."""
    http: str = ""
    """The lines of zoo.cfg that configure the AdminServer and the metrics."""
    has_port_settings: bool = True
    """Whether zoo.cfg has `clientPort` and `secureClientPort`. Otherwise, only `suffix` names the ports."""
    release: str = REFERENCE

    @property
    def slots(self) -> list[int]:
        return [slot for slot in NAMES if slot != OBSERVER or self.has_observer]

    @property
    def hosts(self) -> list[str]:
        return [NAMES[slot] for slot in self.slots]

    @property
    def ensemble(self) -> str:
        return ",".join(map(self.address, self.hosts))

    def address(self, host: str) -> str:
        return f"{host}:{self.tls_port or self.port}"

    def zoo_cfg(self) -> str:
        text = ZOO_CFG + self.http
        if self.port and self.has_port_settings:
            text += f"clientPort={self.port}\n"
        if self.tls_port and self.has_port_settings:
            text += f"secureClientPort={self.tls_port}\n"
        if self.tls_port:
            text += TLS_CFG
        for slot, host in zip(self.slots, self.hosts, strict=True):
            role = ":observer" if slot == OBSERVER else ""
            text += f"server.{slot}={host}:2888:3888{role}{self.suffix.format(host=host)}\n"
        return text

    def variables(self) -> dict[str, object]:
        """Return what the reader enters in the guide's first step."""
        return {
            "OBSERVERS": NAMES[OBSERVER] if self.has_observer else "",
            "PORT": self.port or "",
            "TLS_PORT": self.tls_port or "",
            "QUORUM_TLS": "yes" if self.tls_port else "",
        }

    def kazoo_options(self, directory: Path) -> dict[str, Any]:
        if not self.tls_port:
            return {}
        own = str(directory / "workstation/workstation.pem")
        return {"use_ssl": True, "ca": f"{directory}/ca/ca.pem", "certfile": own, "keyfile": own}

    def java_options(self, directory: Path) -> list[str]:
        if not self.tls_port:
            return []
        return [
            "-Dzookeeper.client.secure=true",
            "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
            f"-Dzookeeper.ssl.keyStore.location={directory}/stores/{NAMES[2]}/keystore.p12",
            f"-Dzookeeper.ssl.keyStore.password={PASSWORD}",
            f"-Dzookeeper.ssl.trustStore.location={directory}/ca/ca.pem",
        ]


SETUPS = {
    "plain": Setup(),
    "published": Setup(suffix=";{host}:2181", http="admin.enableServer=false\n"),
    "tls-and-observer": Setup(tls_port=2281, has_observer=True),
    "tls-only": Setup(port=0, tls_port=2281, http=PROMETHEUS_CFG),
    # Since 3.10, a `server.N` line can have the TLS port too.
    "newest": Setup(
        tls_port=2281,
        has_observer=True,
        suffix=";2181;2281",
        http="admin.enableServer=false\n",
        has_port_settings=False,
        release=NEWEST,
    ),
}


def create_certificates(directory: Path) -> None:
    """Write each server's stores, which boot.sh installs, and the workstation's two files."""
    authority = CertificateAuthority(directory / "ca")
    truststore = directory / "ca/truststore.jks"
    command = ["keytool", "-importcert", "-noprompt", "-file", str(authority.file)]
    command += ["-keystore", str(truststore), "-storetype", "JKS", "-storepass", PASSWORD]
    subprocess.run(command, check=True, capture_output=True)
    for slot, host in NAMES.items():
        stores = directory / "stores" / host
        stores.mkdir(parents=True)
        pem = authority.issue(
            host, directory / f"ca/{host}.pem", [host, address_of(slot), "localhost"]
        )
        keystore = stores / "keystore.p12"
        openssl("pkcs12", "-export", "-in", pem, "-out", keystore, "-passout", f"pass:{PASSWORD}")
        for file in (truststore, authority.file):
            (stores / file.name).write_bytes(file.read_bytes())
    workstation = directory / "workstation"
    workstation.mkdir()
    (workstation / "ca.pem").write_bytes(authority.file.read_bytes())
    authority.issue("workstation", workstation / "workstation.pem", [RUNNER_ADDRESS])
