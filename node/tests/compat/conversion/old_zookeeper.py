"""Runs any ZooKeeper release since 3.4, downloaded from Maven Central."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from harness.cluster import ServerProfile, ZooKeeper
from harness.cluster.process import cache_directory
from harness.cluster.server import Membership
from harness.cluster.zookeeper import fetch_jars

RELEASES = ("3.4.14", "3.5.10", "3.6.4", "3.7.2", "3.8.4", "3.9.7")

TRANSACTIONS_PER_SNAPSHOT = 200
"""ZooKeeper's `snapCount` setting.

The value is low so that ZooKeeper takes snapshots during the write workload of every test.
"""

POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>raftkeeper.compat</groupId><artifactId>old-zookeeper</artifactId><version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>{version}</version>
    </dependency>
    <dependency>
      <groupId>io.dropwizard.metrics</groupId><artifactId>metrics-core</artifactId><version>4.1.12.1</version>
    </dependency>
    <dependency>
      <groupId>org.xerial.snappy</groupId><artifactId>snappy-java</artifactId><version>1.1.10.5</version>
    </dependency>
  </dependencies>
</project>
"""


class OldZooKeeper(ZooKeeper):
    """A ZooKeeper server of a specific release."""

    def __init__(
        self,
        version: str,
        profile: ServerProfile | None = None,
        *,
        compression: str = "",
        directory: Path | None = None,
        membership: Membership | None = None,
    ) -> None:
        super().__init__(profile, directory=directory, membership=membership)
        self.version = version
        self.compression = compression
        self._upgrade_flags: list[str] = []

    def upgrade(self) -> None:
        """Run the newest release from the next start on."""
        self.version = RELEASES[-1]
        # The files of ZooKeeper 3.4 may have no snapshot, which later releases refuse by default.
        self._upgrade_flags = ["-Dzookeeper.snapshot.trust.empty=true"]

    def command(self) -> Sequence[str]:
        java, *rest = super().command()
        rest[rest.index("-cp") + 1] = f"{jars_of(self.version)}/*"
        return [
            java,
            f"-Dzookeeper.snapCount={TRANSACTIONS_PER_SNAPSHOT}",
            f"-Dzookeeper.snapshot.compression.method={self.compression}",
            "-Dzookeeper.preAllocSize=64",
            *self._upgrade_flags,
            *rest,
        ]


def jars_of(version: str) -> Path:
    """Return the directory with a release's JARs, downloading them if necessary."""
    pom = cache_directory() / f"zookeeper-{version}.xml"
    if not pom.exists():
        pom.parent.mkdir(parents=True, exist_ok=True)
        pom.write_text(POM.format(version=version))
    return fetch_jars(pom, f"zookeeper-{version}")
