"""Tests of migrating from ZooKeeper with spec.bootstrap.import."""

from collections.abc import Callable

import pytest
import yaml

from e2e.apps import clickhouse, zookeeper
from e2e.apps.clickhouse import ClickHouse, Inserter
from e2e.apps.pods import execute
from e2e.apps.zookeeper import ZooKeeper
from e2e.framework.api import Api, Object
from e2e.framework.cache import REPOSITORY
from e2e.framework.ensemble import (
    IMPORT_TIMEOUT_S,
    SHARED_NODES,
    Ensemble,
    image_of,
    is_ready,
    name_of,
)
from e2e.framework.provider import Provider
from e2e.framework.shell import CommandFailed

ROLLOUT_TIMEOUT_S = 600


@pytest.fixture
def source(provider: Provider, api: Api, namespace: str) -> ZooKeeper:
    provider.load_image(zookeeper.image())
    found = ZooKeeper(api, namespace)
    found.start()
    return found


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
        ensemble.apply(bootstrap=example_bootstrap("import.yaml"), placement=SHARED_NODES)
        ensemble.wait_for_import("ReadyForCutOver")
        before.wait_for_progress()
        (first,) = import_pods(ensemble)
        api.delete("pods", ensemble.namespace, first, grace_s=0)
        ensemble.wait("another importer", lambda: set(import_pods(ensemble)) - {first})
        ensemble.wait_for_import("ReadyForCutOver")
        before.wait_for_progress()
    assert service_addresses(ensemble), "the hold keeps clients out, not the Service"
    assert ensemble.condition("Ready")["reason"] == "Importing"

    server.stop()
    ensemble.change(bootstrap={"import": {"cutOver": True}})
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
    bootstrap["import"]["volumes"]["members"].reverse()  # list the stale member first
    bootstrap["import"]["volumes"]["supplementalGroups"] = [2000]  # wrong group ID, corrected below
    ensemble.apply(bootstrap=bootstrap, networkPolicy={"enabled": True})
    ensemble.wait_for_import("ReadyForCutOver")

    def cli(host: str, *arguments: str) -> str:
        command = ("raftkeeper", *arguments, f"--server={host}:2181")
        pod = f"{ensemble.name}-0"
        return execute(provider, ensemble.namespace, pod, *command, container="raftkeeper").strip()

    cli(source.hosts[0], "create", "/early", "on all members")
    source.scale(2)
    ensemble.wait(
        "ZooKeeper to accept a write",
        lambda: succeeds(lambda: cli(source.hosts[0], "set", "/early", "on a majority")),
    )
    assert not succeeds(lambda: cli(ensemble.host, "ls", "/"))

    ensemble.change(bootstrap={"import": {"cutOver": True}})
    ensemble.wait(
        "the running members to be reported",
        lambda: "in use by zookeeper-0, zookeeper-1" in ensemble.status()["import"]["message"],
    )
    source.scale(0)
    # The wrong `supplementalGroups` value usually makes the ZooKeeper volumes unreadable, so the import fails. The
    # import can still succeed if the storage provisioner creates world-readable volumes.
    ensemble.wait(
        "the import to fail or complete",
        lambda: ensemble.status()["import"]["phase"] in {"Failed", "Completed"},
        IMPORT_TIMEOUT_S,
    )
    if failure := ensemble.status()["import"].get("lastFailure"):
        assert f"supplementalGroups to [{zookeeper.OFFICIAL_IMAGE_ID}]" in failure
        ensemble.change(bootstrap={"import": {"volumes": {"supplementalGroups": None}}})
    print(ensemble.wait_for_import("Completed"))
    ensemble.wait_settled(3)
    ensemble.wait("the Service to have endpoints", lambda: len(service_addresses(ensemble)) == 3)
    assert cli(ensemble.host, "get", "/early") == "on a majority"

    # Delete the cluster and recreate it on the same volumes. The volumes already hold the imported data, so the
    # import must not run again and overwrite the newer write.
    cli(ensemble.host, "set", "/early", "after the cut-over")
    ensemble.delete()
    bootstrap["import"]["cutOver"] = True
    ensemble.apply(bootstrap=bootstrap)
    ensemble.wait_for_import("Completed")
    ensemble.wait_settled(3)
    assert cli(ensemble.host, "get", "/early") == "after the cut-over"
    assert not import_pods(ensemble)


def succeeds(command: Callable[[], object]) -> bool:
    try:
        command()
    except CommandFailed:
        return False
    return True


def example_bootstrap(name: str) -> Object:
    found: Object = yaml.safe_load((REPOSITORY / "examples" / name).read_text())["spec"][
        "bootstrap"
    ]
    return found


def import_pods(ensemble: Ensemble) -> list[str]:
    pods = ensemble.api.list("pods", ensemble.namespace, "app.kubernetes.io/component=import")
    return [name_of(pod) for pod in pods]


def service_addresses(ensemble: Ensemble) -> list[Object]:
    subsets = ensemble.api.get("endpoints", ensemble.namespace, ensemble.name).get("subsets", [])
    return [address for subset in subsets for address in subset.get("addresses", [])]
