"""Tests that every manifest in examples/ works as written, apart from its image."""

import secrets
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
import yaml

from e2e.apps import zookeeper
from e2e.apps.kerberos import Kdc
from e2e.apps.pods import execute
from e2e.framework.api import Api, Object
from e2e.framework.authority import Authority, make_tls_secret
from e2e.framework.backups import make_claim, wait_for_backup
from e2e.framework.cache import REPOSITORY
from e2e.framework.ensemble import Ensemble, is_ready, name_of
from e2e.framework.images import NODE_IMAGE
from e2e.framework.provider import Provider

EXAMPLES = REPOSITORY / "examples"
SETTLE_TIMEOUT_S = 420


@dataclass(frozen=True, slots=True)
class Site:
    """A test namespace, with helpers for applying an example manifest and its prerequisites."""

    provider: Provider
    api: Api
    namespace: str
    directory: Path

    def apply(self, example: str) -> list[Object]:
        """Create an example's objects and return them."""
        objects = list(yaml.safe_load_all((EXAMPLES / example).read_text()))
        repository, _, tag = NODE_IMAGE.rpartition(":")
        for body in objects:
            if body["kind"] == "RaftKeeperCluster":
                body["spec"]["image"] = {"repository": repository, "tag": tag}
            self.api.create(f"{body['kind'].lower()}s", self.namespace, body)
        return objects

    def secret(self, name: str, **values: str) -> None:
        """Create a Secret."""
        body = {"metadata": {"name": name}, "stringData": values}
        self.api.create("secrets", self.namespace, body)

    def ensemble(self, name: str) -> Ensemble:
        return Ensemble(self.api, self.namespace, name, NODE_IMAGE)


def prepare_backup(site: Site) -> None:
    site.apply("raftkeepercluster.yaml")
    make_claim(site.api, site.namespace)


def prepare_kerberos(site: Site) -> None:
    kdc = Kdc(site.provider, site.api, site.namespace)
    kdc.start()
    kdc.keytab_secret(
        "kerberized-keytab",
        *(f"zookeeper/kerberized-client-{x}.{site.namespace}.svc.cluster.local" for x in "abc"),
    )


def prepare_tls(site: Site) -> None:
    authority = Authority(site.directory)
    authority.create("/CN=clients of zoo")
    issued = authority.issue("members", "/CN=zoo", ["DNS:zoo"])
    make_tls_secret(site.api, site.namespace, "zoo-clients", authority, issued)
    site.secret("zoo-super", digest="super:D/InIHSb7yEEbrWz8b9l71RjZJU=")


def prepare_users(secret: str, site: Site) -> None:
    users = (f"{user}:{secrets.token_hex(16)}" for user in ("admin", "app"))
    site.secret(secret, users="\n".join(users))


def prepare_import(site: Site) -> None:
    site.provider.load_image(zookeeper.image())
    zookeeper.ZooKeeper(site.provider, site.api, site.namespace, site.directory).start()


PREREQUISITES: dict[str, Callable[[Site], None]] = {
    "authentication.yaml": partial(prepare_users, "authenticated-users"),
    "backup.yaml": prepare_backup,
    "external-clients.yaml": partial(prepare_users, "exposed-users"),
    "kerberos.yaml": prepare_kerberos,
    "import.yaml": prepare_import,
    "import-from-volumes.yaml": prepare_import,
    "tls.yaml": prepare_tls,
}
"""The setup function for each example manifest that has prerequisites, keyed by file name."""


@pytest.mark.usefixtures("operator")
# test_sites.py applies multi-site.yaml, which needs three sites.
@pytest.mark.parametrize(
    "example", sorted({path.name for path in EXAMPLES.glob("*.yaml")} - {"multi-site.yaml"})
)
def test_example_manifest_works_unmodified(
    example: str, provider: Provider, api: Api, namespace: str, tmp_path: Path
) -> None:
    site = Site(provider, api, namespace, tmp_path)
    if prepare := PREREQUISITES.get(example):
        prepare(site)
    for body in site.apply(example):
        spec = body.get("spec", {})
        if body["kind"] == "RaftKeeperCluster":
            check_cluster(site, site.ensemble(name_of(body)), spec)
        elif body["kind"] == "RaftKeeperBackup":
            status = wait_for_backup(site.ensemble(spec["cluster"]), name_of(body))
            assert status["phase"] == "Succeeded", status
        elif body["kind"] == "RaftKeeperBackupSchedule":
            check_schedule(site.ensemble(spec["cluster"]), name_of(body))


def check_cluster(site: Site, ensemble: Ensemble, spec: Object) -> None:
    def cli(host: str, *arguments: str) -> str:
        command = ("raftkeeper", *arguments, f"--server={host}:2181")
        pod = f"{ensemble.name}-0"
        return execute(site.provider, site.namespace, pod, *command, container="raftkeeper").strip()

    if source := spec.get("bootstrap", {}).get("import"):
        ensemble.wait(
            "the members", lambda: sum(map(is_ready, ensemble.pods())) == spec["replicas"]
        )
        old = zookeeper.ZooKeeper(site.provider, site.api, site.namespace, site.directory)
        cli(old.hosts[0], "create", "/imported", "from ZooKeeper")
        if "volumes" in source:  # the example leaves this choice to the user
            ensemble.wait(
                "the objection",
                lambda: "[login]" in ensemble.status().get("import", {}).get("message", ""),
            )
            ensemble.change(bootstrap={"import": {"accept": ["login"]}})
        ensemble.wait_for_import("ReadyForCutover")
        if "volumes" in source:
            old.scale(0)
        ensemble.change(bootstrap={"import": {"cutover": True}})
    observers = spec.get("observers", {}).get("replicas", 0)
    ensemble.wait_settled(spec["replicas"], SETTLE_TIMEOUT_S, observers=observers)
    accepted = ensemble.condition("SpecAccepted")
    assert accepted["status"] == "True", accepted
    if source:
        assert cli("localhost", "get", "/imported") == "from ZooKeeper"


def check_schedule(ensemble: Ensemble, name: str) -> None:
    def next_run() -> str | None:
        schedule = ensemble.api.get("raftkeeperbackupschedules", ensemble.namespace, name)
        return str(schedule.get("status", {}).get("nextScheduledAt", "")) or None

    ensemble.wait(f"{name} to be scheduled", next_run)
