"""Tests of migrating from ZooKeeper with spec.bootstrap.import."""

import re
import shutil
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
import yaml

from e2e.apps import clickhouse, hbase, zookeeper
from e2e.apps.clickhouse import ClickHouse, Inserter
from e2e.apps.pods import execute
from e2e.apps.zookeeper import ZooKeeper
from e2e.framework.api import Api, Object
from e2e.framework.authority import Authority, make_tls_secret
from e2e.framework.cache import REPOSITORY
from e2e.framework.ensemble import (
    IMPORT_TIMEOUT_S,
    SHARED_NODES,
    Ensemble,
    image_of,
    is_ready,
    name_of,
)
from e2e.framework.hardened import HARDENED
from e2e.framework.provider import Provider
from e2e.framework.shell import CommandFailed
from e2e.load import CLIENTS, Load
from e2e.test_quick_start import run_in_namespace
from harness.guides import shell_blocks
from harness.polling import wait_until

ROLLOUT_TIMEOUT_S = 600


@pytest.fixture
def source(provider: Provider, api: Api, namespace: str, tmp_path: Path) -> ZooKeeper:
    provider.load_image(zookeeper.image())
    found = ZooKeeper(provider, api, namespace, tmp_path)
    found.start()
    return found


def test_hbase_runs_through_a_takeover(
    ensemble: Ensemble, source: ZooKeeper, provider: Provider, api: Api, load: Load
) -> None:
    provider.load_image(hbase.image())
    quorum = f"<property><name>hbase.zookeeper.quorum</name><value>{source.host}</value></property>"
    site = {"hbase-site.xml": f"<configuration>{quorum}</configuration>"}
    config = {"metadata": {"name": f"{zookeeper.NAME}-discovery"}, "data": site}
    api.create("configmaps", ensemble.namespace, config)
    server = hbase.HBase(provider, api, ensemble.namespace)
    server.start(zookeeper.NAME)
    server.create("before")
    load.start(source.host, ensemble.image)
    grant_role(ensemble)
    ensemble.apply(bootstrap=example_bootstrap("import.yaml"))
    print(ensemble.wait_for_import("ReadyForCutover"))

    def registrations() -> list[str]:
        """Return the Stat, which includes the session, of the master's and the region server's znodes."""
        region_server = cli(provider, ensemble, source.host, "ls", "/hbase/rs")
        paths = ("/hbase/master", f"/hbase/rs/{region_server}")
        return [cli(provider, ensemble, source.host, "stat", path) for path in paths]

    before = registrations()
    # One client writes throughout. One that exited during the pause could not close its session, and would be missing.
    with server.writing("before", IMPORT_TIMEOUT_S):
        ensemble.change(bootstrap={"import": {"cutover": True}})
        message = ensemble.wait_for_import("Completed")["message"]
    expiry = time.monotonic() + int(hbase.PROPERTIES["zookeeper.session.timeout"]) / 1000 + 5
    assert source.specs()[0]["replicas"] == 0

    server.create("after")
    server.put("after", 0, 100)
    ensemble.wait("a session that did not reconnect to expire", lambda: time.monotonic() > expiry)
    assert registrations() == before
    assert (server.restarts("master"), server.restarts("region")) == (0, 0)
    load.wait_for_progress()
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    assert re.search(r"writes paused for [\d.]+ s", message)
    (resumed,) = re.findall(r"; (\d+) of \d+ sessions resumed", message)
    assert int(resumed) >= CLIENTS + 3, message  # the master, the region server and the writer
    print(f"{message}; clients: {report}")


def test_helm_does_not_revive_the_source_until_the_way_back(
    ensemble: Ensemble, source: ZooKeeper, provider: Provider
) -> None:
    original = source.specs()
    grant_role(ensemble)
    ensemble.apply(bootstrap=example_bootstrap("import.yaml"))
    ensemble.wait_for_import("ReadyForCutover")
    assert source.specs() == original
    ensemble.change(bootstrap={"import": {"cutover": True}})
    ensemble.wait_for_import("Completed")

    def are_gated() -> bool:
        reasons = [
            one.get("reason")
            for pod in source.pods()
            for one in pod["status"].get("conditions", ())
        ]
        assert reasons == ["SchedulingGated"] * zookeeper.REPLICAS
        return True

    # The local cluster has Helm 3, and CI puts the newest one in PATH.
    newest = shutil.which("helm")
    for helm in (provider.helm, [newest] if newest else provider.helm):
        source.scale(0)
        source.upgrade(helm)
        ensemble.wait("the gate to hold ZooKeeper's pods", are_gated)
    ensemble.wait_settled(3)

    *_, way_back = shell_blocks("migrating/kubernetes.md", "The way back")
    run_in_namespace(provider, ensemble.namespace, way_back)
    source.wait_for(zookeeper.REPLICAS)
    assert source.specs() == original


def test_source_is_restored_after_the_importer_dies_during_the_cutover(
    ensemble: Ensemble, source: ZooKeeper, api: Api, tmp_path: Path
) -> None:
    """The target requires SASL, and TLS with a certificate that has only the Service's name."""
    space, original = ensemble.namespace, source.specs()
    authority = Authority(tmp_path)
    authority.create("/CN=clients")
    issued = authority.issue("members", "/CN=zoo", ["DNS:zoo"])
    make_tls_secret(api, space, "clients", authority, issued)
    api.create("secrets", space, {"metadata": {"name": "users"}, "stringData": {"users": "a:b"}})
    role, binding = grant_role(ensemble)
    api.patch("roles", space, name_of(role), {"rules": role["rules"][:-1]})
    bootstrap = example_bootstrap("import.yaml")
    bootstrap["import"]["ensemble"]["takeover"]["serviceTlsPort"] = 2181
    ensemble.apply(
        bootstrap=bootstrap,
        tls={"client": {"mode": "Required", "secretName": "clients"}},
        auth={
            "sasl": {"digest": {"users": {"name": "users", "key": "users"}}},
            "requireSasl": True,
        },
        networkPolicy=HARDENED["networkPolicy"],
    )
    assert 'cannot get resource "pods"' in ensemble.wait_for_import("Failed")["message"]
    assert source.specs() == original
    api.patch("roles", space, name_of(role), {"rules": role["rules"]})
    ensemble.wait(
        "the preflight to find that ZooKeeper's clients would be locked out",
        lambda: "[auth.required_schemes]" in ensemble.status()["import"]["message"],
        IMPORT_TIMEOUT_S,
    )
    ensemble.change(bootstrap={"import": {"accept": ["client.plaintext", "auth.required_schemes"]}})
    ensemble.wait_for_import("ReadyForCutover")

    # Kubernetes sends SIGTERM even to a pod that is deleted by force. Without its Role, the pod cannot clean up.
    ensemble.wait("the earlier importer to end", lambda: len(import_pods(ensemble)) == 1)
    (importer,) = import_pods(ensemble)
    ensemble.change(bootstrap={"import": {"cutover": True}})
    wait_until(lambda: source.specs()[1] != original[1], timeout_s=120, interval_s=0.02)
    api.delete("rolebindings", space, name_of(binding))
    api.delete("pods", space, importer, grace_s=0)
    ensemble.change(bootstrap={"import": {"cutover": False}})
    ensemble.wait(
        "another importer to fail",
        lambda: "is forbidden" in ensemble.status()["import"].get("lastFailure", ""),
    )
    assert source.specs()[0]["replicas"] < zookeeper.REPLICAS
    api.create("rolebindings", space, binding)
    ensemble.wait_for_import("ReadyForCutover")
    assert source.specs() == original

    ensemble.change(bootstrap={"import": {"cutover": True}})
    print(ensemble.wait_for_import("Completed"))


@pytest.mark.power
def test_clickhouse_inserts_survive_import_from_zookeeper(
    ensemble: Ensemble, source: ZooKeeper, provider: Provider, api: Api, next_image: str
) -> None:
    """Both replicas must contain every batch exactly once, whether inserted before or after the import."""
    provider.load_image(clickhouse.image())
    server = ClickHouse(api, ensemble.namespace)
    server.start(source.host)
    with Inserter(server, api) as before:
        before.wait_for_progress()
        source_spec = {"servers": [f"{host}:2181" for host in source.hosts], "znodeCopy": True}
        ensemble.apply(bootstrap={"import": {"ensemble": source_spec}}, placement=SHARED_NODES)
        ensemble.wait_for_import("ReadyForCutover")
        before.wait_for_progress()
        (first,) = import_pods(ensemble)
        api.delete("pods", ensemble.namespace, first, grace_s=0)
        ensemble.wait("another importer", lambda: set(import_pods(ensemble)) - {first})
        ensemble.wait_for_import("ReadyForCutover")
        before.wait_for_progress()
    assert ensemble.routed_pods(), "the hold keeps clients out, not the Service"
    assert ensemble.condition("Ready")["reason"] == "Importing"

    server.stop()
    ensemble.change(bootstrap={"import": {"cutover": True}})
    print(ensemble.wait_for_import("Completed"))
    source.scale(0)
    server.resume(ensemble.host)

    with Inserter(server, api, batches=before.batches) as inserter:
        inserter.wait_for_progress()
        ensemble.scale(5)
        ensemble.wait_settled(5, ROLLOUT_TIMEOUT_S)
        inserter.wait_for_progress()

        ensemble.change(image={"tag": next_image.rpartition(":")[2]})

        def all_upgraded() -> bool:
            return [image_of(pod) for pod in ensemble.pods() if is_ready(pod)] == [next_image] * 5

        ensemble.wait("every pod to run the new image", all_upgraded, ROLLOUT_TIMEOUT_S)
        ensemble.wait_settled(5)
        inserter.wait_for_progress()

        # Stop the leader's zone, unless the only ClickHouse pod runs there. In that case, stop another zone.
        spared = server.zone()
        members = sorted(ensemble.members(), key=lambda member: member.role != "leader")
        zone = next(member.zone for member in members if member.zone != spared)
        provider.stop_zone(zone)
        try:
            inserter.wait_for_progress()
            ensemble.wait(
                "a member to be reported as unreachable",
                lambda: any(member.state == "Unreachable" for member in ensemble.members()),
            )
            inserter.wait_for_progress()
        finally:
            provider.start_zone(zone)
        ensemble.wait_settled(5, ROLLOUT_TIMEOUT_S)
        inserter.wait_for_progress()
    server.check(inserter.batches)
    print(
        f"{before.batches} batches on ZooKeeper, {inserter.batches} in total; the slowest on "
        f"RaftKeeper took {inserter.longest_s:.1f} s"
    )


def test_import_selects_the_zookeeper_volume_with_the_most_recent_data(
    ensemble: Ensemble, source: ZooKeeper, provider: Provider
) -> None:
    bootstrap = example_bootstrap("import-from-volumes.yaml")
    bootstrap["import"]["accept"] = ["login"]
    bootstrap["import"]["volumes"]["members"].reverse()  # list the stale member first
    bootstrap["import"]["volumes"]["supplementalGroups"] = [2000]  # wrong group ID, corrected below
    ensemble.apply(bootstrap=bootstrap, networkPolicy=HARDENED["networkPolicy"])
    run = partial(cli, provider, ensemble)
    # A ZooKeeper that has never had a session has no log, which the rehearsal reports.
    ensemble.wait("a session", lambda: succeeds(lambda: run(source.hosts[0], "ls", "/")))

    # The wrong `supplementalGroups` value makes the ZooKeeper volumes unreadable, unless the storage provisioner
    # creates world-readable ones. That must be reported while ZooKeeper still runs.
    def is_decided() -> bool:
        found = ensemble.status().get("import", {})
        return found.get("phase") == "ReadyForCutover" or "denied" in found.get("lastFailure", "")

    ensemble.wait("the rehearsal to end", is_decided, IMPORT_TIMEOUT_S)
    if failure := ensemble.status()["import"].get("lastFailure"):
        print(failure)
        assert f"supplementalGroups to [{zookeeper.OFFICIAL_IMAGE_ID}]" in failure
        ensemble.change(bootstrap={"import": {"volumes": {"supplementalGroups": None}}})
    ensemble.wait_for_import("ReadyForCutover")

    run(source.hosts[0], "create", "/early", "on all members")
    source.scale(2)
    ensemble.wait(
        "ZooKeeper to accept a write",
        lambda: succeeds(lambda: run(source.hosts[0], "set", "/early", "on a majority")),
    )
    assert not succeeds(lambda: run(ensemble.host, "ls", "/"))

    ensemble.change(bootstrap={"import": {"cutover": True}})
    ensemble.wait(
        "the running members to be reported",
        lambda: "in use by zookeeper-0, zookeeper-1" in ensemble.status()["import"]["message"],
    )
    source.scale(0)
    print(ensemble.wait_for_import("Completed"))
    ensemble.wait_settled(3)
    ensemble.wait("the Service to have endpoints", lambda: len(ensemble.routed_pods()) == 3)
    assert run(ensemble.host, "get", "/early") == "on a majority"

    # Delete the cluster and recreate it on the same volumes. The import must neither overwrite the newer write, nor
    # pass the old data off as its result.
    run(ensemble.host, "set", "/early", "after the cutover")
    ensemble.delete()
    bootstrap["import"]["cutover"] = True
    ensemble.apply(bootstrap=bootstrap)
    ensemble.wait_for_message("Stalled", "remove spec.bootstrap.import")
    ensemble.change(bootstrap={"import": None})
    ensemble.wait_settled(3)
    # The new Service has another address, and DNS caches keep the old one for up to 30 s.
    ensemble.wait(
        "the new Service to be reachable", lambda: succeeds(lambda: run(ensemble.host, "ls", "/"))
    )
    assert run(ensemble.host, "get", "/early") == "after the cutover"
    assert not import_pods(ensemble)


def succeeds(command: Callable[[], object]) -> bool:
    try:
        command()
    except CommandFailed:
        return False
    return True


def cli(provider: Provider, ensemble: Ensemble, host: str, *arguments: str) -> str:
    command = ("raftkeeper", *arguments, f"--server={host}:2181")
    pod = f"{ensemble.name}-0"
    return execute(provider, ensemble.namespace, pod, *command, container="raftkeeper").strip()


def example(name: str) -> list[Object]:
    return list(yaml.safe_load_all((REPOSITORY / "examples" / name).read_text()))


def example_bootstrap(name: str) -> Object:
    found: Object = example(name)[0]["spec"]["bootstrap"]
    return found


def grant_role(ensemble: Ensemble) -> tuple[Object, Object]:
    """Create the example's ServiceAccount, and its Role and RoleBinding, which are returned."""
    _, account, role, binding = example("import.yaml")
    for body in (account, role, binding):
        ensemble.api.create(f"{body['kind'].lower()}s", ensemble.namespace, body)
    return role, binding


def import_pods(ensemble: Ensemble) -> list[str]:
    pods = ensemble.api.list("pods", ensemble.namespace, "app.kubernetes.io/component=import")
    return [name_of(pod) for pod in pods]
