"""An Apache ZooKeeper, standalone or a member, resolved from Maven Central once and kept in the cache.
kept in the user's cache.

`jars()` is also what Java clients of other suites (its shell, its bench) put on their class path.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from .ports import HOST, free_port
from .process import ProcessError, cache_directory
from .server import Membership, Server, ServerProfile

POM = Path(__file__).with_name("pom.xml")

FETCH_DEADLINE_S = 300.0
"""40 small files; ten seconds on a good day."""


class ZooKeeper(Server):
    """ZooKeeper 3.9: fsync on, every four-letter word, extended types, no AdminServer."""

    kind = "zookeeper"

    def __init__(
        self,
        profile: ServerProfile | None = None,
        *,
        directory: Path | None = None,
        port: int | None = None,
        membership: Membership | None = None,
    ) -> None:
        super().__init__(directory, port=port, membership=membership)
        self.profile = profile or ServerProfile()
        self.environment |= self.profile.environment
        self.metrics_port = free_port() if self.profile.metrics else 0

    def command(self) -> Sequence[str]:
        profile = self.profile
        configuration = self.directory / "zoo.cfg"
        if not configuration.exists():  # ZooKeeper changes the one of a member by itself
            configuration.write_text(self._configuration())
        if self.membership:
            self.data_directory.mkdir(exist_ok=True)
            (self.data_directory / "myid").write_text(f"{self.membership.number}\n")
        return [
            java(),
            f"-Xmx{profile.java_heap}",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            f"-Dreadonlymode.enabled={str(profile.read_only_mode).lower()}",
            f"-Dznode.container.checkIntervalMs={profile.collect_interval_ms}",
            *self._authentication(),
            "-cp",
            class_path(),
            "org.apache.zookeeper.server."
            + ("quorum.QuorumPeerMain" if self.membership else "ZooKeeperServerMain"),
            str(configuration),
        ]

    def _authentication(self) -> Sequence[str]:
        profile, digest = self.profile, "-Dzookeeper.DigestAuthenticationProvider."
        properties = [f"{digest}superDigest={profile.super_digest}"]
        if profile.digest_algorithm == "none":
            properties.append(f"{digest}enabled=false")
        else:
            properties.append(f"{digest}digestAlg={profile.digest_algorithm}")
        if profile.required_schemes:
            properties.append("-Dzookeeper.enforce.auth.enabled=true")
            properties.append(f"-Dzookeeper.enforce.auth.schemes={profile.required_schemes}")
        if profile.ensemble_names:
            provider = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider"
            properties.append(f"-Dzookeeper.authProvider.1={provider}")
            properties.append(f"-Dzookeeper.ensembleAuthName={profile.ensemble_names}")
        return properties

    def _configuration(self) -> str:
        profile = self.profile
        lines = {
            "tickTime": profile.tick_ms,
            "minSessionTimeout": profile.min_session_timeout_ms,
            "maxSessionTimeout": profile.max_session_timeout_ms,
            "dataDir": self.data_directory,
            "maxClientCnxns": 0,
            "4lw.commands.whitelist": "*",
            "admin.enableServer": "false",
            "extendedTypesEnabled": "true",
            "enforceQuota": str(profile.enforce_quotas).lower(),
            "forceSync": "yes" if profile.fsync else "no",
        }
        if self.metrics_port:
            provider = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
            lines |= {"metricsProvider.className": provider}
            lines |= {"metricsProvider.httpPort": self.metrics_port}
        if self.membership is None:
            lines |= {"clientPort": self.port, "clientPortAddress": HOST}
        else:
            # Ticks; the defaults of the sample configuration that comes with ZooKeeper.
            lines |= {"initLimit": 10, "syncLimit": 5}
            lines["reconfigEnabled"] = str(profile.reconfig).lower()
            # A member without a quorum can give a session by itself, or none at all.
            lines["localSessionsEnabled"] = str(profile.read_only_mode).lower()
            lines["localSessionsUpgradingEnabled"] = str(profile.read_only_mode).lower()
            for number, ports in enumerate(self.membership.members, 1):
                lines[f"server.{number}"] = (
                    f"{HOST}:{ports.quorum}:{ports.election}:participant;{HOST}:{ports.client}"
                )
        return "".join(f"{key}={value}\n" for key, value in lines.items())


def java() -> str:
    """The java command; JAVA_HOME wins over PATH."""
    home = os.environ.get("JAVA_HOME")
    found = str(Path(home) / "bin" / "java") if home else shutil.which("java")
    if not found:
        raise ProcessError("java is missing; `apt-get install openjdk-17-jre-headless` brings it")
    return found


def class_path() -> str:
    return f"{jars()}/*"


def jars() -> Path:
    """The folder with ZooKeeper's jars."""
    return fetch_jars(POM, "zookeeper")


def fetch_jars(pom: Path, name: str) -> Path:
    """The folder with all that `pom` depends on; fetched on the first call, once per version of the pom."""
    folder = cache_directory() / f"{name}-{hashlib.sha256(pom.read_bytes()).hexdigest()[:12]}"
    if not folder.exists():
        _resolve(pom, folder)
    return folder


def _resolve(pom: Path, folder: Path) -> None:
    """The folder appears whole or not at all."""
    maven = shutil.which("mvn")
    if not maven:
        raise ProcessError("mvn is missing; `apt-get install maven` brings it")
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as aside:
        target = Path(aside) / "jars"
        done = subprocess.run(
            [
                *(maven, "-B", "-q", "-f", str(pom), "dependency:copy-dependencies"),
                *(f"-DoutputDirectory={target}", "-DincludeScope=runtime"),
            ],
            capture_output=True,
            text=True,
            timeout=FETCH_DEADLINE_S,
            check=False,
        )
        if done.returncode != 0:
            raise ProcessError(f"mvn could not resolve {pom}:\n{done.stdout[-4000:]}")
        try:
            target.rename(folder)
        except OSError:
            if not folder.exists():  # another run may have been faster: its copy serves as well
                raise
