"""Tests of spec.applications, with the manifests of the production page and of the guide for existing clusters."""

import json
import secrets
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
import yaml

from e2e.apps import clickhouse_engine, hbase, s3
from e2e.apps.clickhouse import Inserter, QueryFailed
from e2e.apps.pods import execute, restricted_container, restricted_pod
from e2e.framework import images
from e2e.framework.api import Api, Object
from e2e.framework.backups import VOLUME, make_backup, make_claim, wait_for_backup
from e2e.framework.ensemble import DEFAULTS, SHARED_NODES, Ensemble, is_ready, name_of, pod_uids
from e2e.framework.hardened import HardenedEnsemble
from e2e.framework.namespaces import create_namespace, vacate_namespace
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider
from e2e.framework.shell import CommandFailed
from e2e.load import TLS_PORT, Load
from e2e.test_previous_release import ROLLOUT_TIMEOUT_S, command, previous_operator, roll
from e2e.test_quick_start import kubectl
from harness.guides import code_blocks

__all__ = ["previous_operator"]

GUIDE = "applications/existing-cluster.md"
LOGINS = "applications/logins.md"
TLS = {"client": {"mode": "Required"}}
ADMITTED = {"uses-zoo": "true"}


@pytest.fixture
def production(provider: Provider, ensemble: Ensemble) -> Iterator[Ensemble]:
    """Yield the production page's cluster, with smaller requests and room for five members on three nodes."""
    (manifest,) = code_blocks("operating/checklist.md", "On Kubernetes", "yaml")
    priority, cluster, _ = yaml.safe_load_all(manifest)
    name, spec = name_of(priority), cluster["spec"]
    kubectl(provider, "create", "priorityclass", name, f"--value={priority['value']}")
    del spec["storage"]["data"]["storageClassName"]
    spec["resources"]["requests"] = DEFAULTS["resources"]["requests"]
    spec["placement"] |= SHARED_NODES
    ensemble.apply(**spec)
    yield ensemble
    kubectl(provider, "delete", "priorityclass", name)


def wait_enforced(ensemble: Ensemble, replicas: int = 3) -> None:
    def is_enforced() -> bool:
        ensemble.check_settled(replicas)
        condition = ensemble.condition("ApplicationsEnforced")
        assert condition["status"] == "True", condition
        return True

    ensemble.wait("the list to be enforced", is_enforced, ROLLOUT_TIMEOUT_S)


def superuser(provider: Provider, ensemble: Ensemble, *words: str) -> str:
    return command(provider, ensemble, ensemble.leader(), *words)


def test_production_page_serves_hbase_and_clickhouse_apart(
    provider: Provider, api: Api, namespace: str, request: pytest.FixtureRequest
) -> None:
    provider.load_image(hbase.image())
    provider.load_image(clickhouse_engine.image())
    ensemble: Ensemble = request.getfixturevalue("production")
    # The pods start before their Secrets exist, as when everything is applied at once.
    tables = hbase.HBase(provider, api, namespace)
    tables.start_with("zoo-app-hbase", ADMITTED)
    wait_enforced(ensemble)
    engine = clickhouse_engine.Engine(provider, api, namespace)
    engine.start_with("zoo-app-clickhouse", ADMITTED)
    tables.create("rows")

    def master_session() -> object:
        return json.loads(superuser(provider, ensemble, "stat", "/hbase/master", "--json"))

    session = master_session()
    with Inserter(engine, api) as inserter, tables.writing("rows", 2 * ROLLOUT_TIMEOUT_S):
        inserter.wait_for_progress()
        ensemble.restart()
        inserter.wait_for_progress()
        ensemble.scale(5)
        wait_enforced(ensemble, 5)
        inserter.wait_for_progress()
    engine.check(inserter.batches)

    assert "numbers" in engine.children("/clickhouse")
    with pytest.raises(QueryFailed, match="Not authenticated"):
        engine.children("/hbase")
    assert "master" in tables.java_client("ls", "/hbase")
    with pytest.raises(CommandFailed, match="Insufficient permission"):
        tables.java_client("ls", "/clickhouse")

    make_claim(api, namespace)
    make_backup(ensemble, "once", VOLUME)
    assert wait_for_backup(ensemble, "once")["phase"] == "Succeeded"

    pods = pod_uids(ensemble)
    ensemble.change(applications=[{"name": "hbase"}])
    wait_enforced(ensemble, 5)
    assert api.find("secrets", namespace, "zoo-app-clickhouse") is None
    with pytest.raises(QueryFailed):
        engine.children("/clickhouse")
    ensemble.wait(
        "ClickHouse's session to expire",
        lambda: (
            "is_active"
            not in superuser(provider, ensemble, "ls", "/clickhouse/numbers/replicas/first")
        ),
    )
    tables.create("later")
    tables.put("later", 0, 100)
    assert master_session() == session
    assert (tables.restarts("master"), tables.restarts("region")) == (0, 0)
    assert pod_uids(ensemble) == pods
    print(f"{inserter.batches} batches, the slowest took {inserter.longest_s:.1f} s")


def steps_of(heading: str) -> list[Object]:
    """Return the specs in a section of the guide, with the load's znode for the application `app`."""
    specs = [yaml.safe_load(block)["spec"] for block in code_blocks(GUIDE, heading, "yaml")]
    for spec in specs:
        for application in spec.get("applications", ()):
            if application["name"] == "app":
                application["znodes"] = ["/load"]
    return specs


def follow(ensemble: Ensemble, step: Object, load: Load) -> None:
    ensemble.change(**step)
    wait_enforced(ensemble)
    load.wait_for_progress()


def move_open_cluster(ensemble: Ensemble, old: Load) -> None:
    admit_both, remove_anyone, close_port = steps_of("A cluster without logins")
    follow(ensemble, admit_both, old)
    new = Load(ensemble.api, ensemble.namespace, "moved")
    new.start(ensemble.published_hosts(), images.NODE_IMAGE, rate=20, secret="open-app-app")
    reports = [old.finish(ensemble.addresses())]
    follow(ensemble, remove_anyone, new)
    follow(ensemble, close_port, new)
    reports.append(new.finish(ensemble.addresses(TLS_PORT)))
    assert [report.counts["expired"] for report in reports] == [0, 0]
    print(*reports, sep="\n")


def move_hardened_cluster(provider: Provider, ensemble: Ensemble, load: Load) -> None:
    heading = "A cluster that requires a login"
    list_logins, add_certificates = steps_of(heading)
    follow(ensemble, list_logins, load)
    (line,) = code_blocks(GUIDE, heading, "sh")
    superuser(provider, ensemble, *line.partition("-- raftkeeper")[2].split())
    follow(ensemble, add_certificates, load)
    Shell(provider, ensemble, "hbase")("raftkeeper create /hbase")
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


class Shell:
    """A pod in which `raftkeeper` uses an application's Secret, as the page on logins says."""

    def __init__(self, provider: Provider, ensemble: Ensemble, application: str) -> None:
        self._provider, self._namespace = provider, ensemble.namespace
        self._pod = f"{application}-{secrets.token_hex(3)}"
        container = restricted_container("shell", images.NODE_IMAGE, ["infinity"], "256Mi")
        container["command"] = ["sleep"]
        container["volumeMounts"].append({"name": "keeper", "mountPath": hbase.SECRET_DIR})
        secret = {"name": "keeper", "secret": {"secretName": f"{ensemble.name}-app-{application}"}}
        pod = restricted_pod(self._pod, [container], [secret])
        pod["metadata"]["labels"] = {"app": "load"}
        ensemble.api.create("pods", self._namespace, pod)
        ensemble.wait(
            f"pod {self._pod}",
            lambda: is_ready(ensemble.api.get("pods", self._namespace, self._pod)),
            ROLLOUT_TIMEOUT_S,
        )

    def __call__(self, script: str) -> str:
        (block,) = code_blocks(LOGINS, "The Secret", "sh")
        exports = block.rpartition("raftkeeper ls")[0]
        words = ("sh", "-ec", exports + script)
        return execute(
            self._provider, self._namespace, self._pod, *words, container="shell"
        ).strip()


def test_application_keeps_its_znodes_in_a_cluster_that_is_restored_elsewhere(
    ensemble: Ensemble, provider: Provider, api: Api, request: pytest.FixtureRequest
) -> None:
    """HBase then runs in the first namespace, from a copy of its Secret."""
    provider.load_image(hbase.image())
    provider.load_image(s3.image())
    first, second = ensemble.namespace, f"{ensemble.namespace}-2"
    store = s3.ObjectStore(api, first)
    store.start()
    spec = {"replicas": 1, "tls": TLS, "applications": [{"name": "orders"}, {"name": "hbase"}]}
    ensemble.apply(
        **spec, storage={"data": {"size": "1Gi"}, "retention": {"whenDeleted": "Delete"}}
    )
    wait_enforced(ensemble, 1)
    Shell(provider, ensemble, "orders")("raftkeeper create /orders kept auth::cdrwa")
    make_backup(ensemble, "once", store.destination("zoo"))
    status = wait_for_backup(ensemble, "once")
    assert status["phase"] == "Succeeded", status
    ensemble.delete()
    ensemble.wait(
        "the cluster's Secrets to be deleted",
        lambda: not api.list("secrets", first, "raftkeeper.io/cluster"),
    )

    create_namespace(api, second)
    request.addfinalizer(lambda: vacate_namespace(api, second))
    copy_secret(api, s3.CREDENTIALS, first, second)
    restored = Ensemble(api, second, ensemble.name, images.NODE_IMAGE)
    source = store.destination("zoo") | {"file": status["file"].rpartition("/")[2]}
    restored.apply(**spec, bootstrap={"restore": {"source": source}})
    wait_enforced(restored, 1)
    orders = Shell(provider, restored, "orders")
    assert orders("raftkeeper get /orders") == "kept"
    identity = orders(f"cat {hbase.SECRET_DIR}/identity")
    assert identity == "x509:UID=orders@raftkeeper"
    assert identity.removeprefix("x509:") in orders("raftkeeper acl get /orders")
    assert {"name": "orders", "identity": identity} in restored.status()["applications"]

    copy_secret(api, "zoo-app-hbase", second, first)
    tables = hbase.HBase(provider, api, first)
    tables.start_with("zoo-app-hbase", {})
    tables.create("rows")
    tables.put("rows", 0, 10)
    tables.get("rows", 0, 10)
    assert api.find("secrets", first, "zoo-app-hbase")


def copy_secret(api: Api, name: str, source: str, target: str) -> None:
    """Copy a Secret with its labels, annotations and any owner, as `kubectl get | kubectl apply` does."""
    secret = api.get("secrets", source, name)
    secret["metadata"] |= {"namespace": target, "resourceVersion": "", "uid": ""}
    api.create("secrets", target, secret)


def test_applications_of_the_previous_release_keep_running_through_an_upgrade(
    previous_operator: Operator, operator: Operator, provider: Provider, ensemble: Ensemble
) -> None:
    api, namespace = ensemble.api, ensemble.namespace
    live: list[Object] = [{"name": name, "znodes": ["/load"]} for name in ("first", "second")]
    orders, removed, added = ({"name": name} for name in ("orders", "removed", "added"))

    def has_secret(name: str) -> bool:
        return api.find("secrets", namespace, f"zoo-app-{name}") is not None

    def change(*applications: Object) -> None:
        ensemble.change(applications=[*live, *applications])
        # Otherwise, each kubelet would take up to 90 s to update the file.
        for pod in ensemble.pods():
            touched = {"metadata": {"annotations": {"example.com/touched": secrets.token_hex(4)}}}
            api.patch("pods", namespace, name_of(pod), touched)

    previous_operator.install()
    ensemble.image = images.PREVIOUS_NODE_IMAGE
    ensemble.apply(tls=TLS, applications=[*live, orders, removed])
    wait_enforced(ensemble)
    loads = [Load(api, namespace, one["name"]) for one in live]
    for load, one in zip(loads, live, strict=True):
        secret = f"zoo-app-{one['name']}"
        load.start(ensemble.published_hosts(), images.NODE_IMAGE, rate=20, secret=secret)
    old = Shell(provider, ensemble, "orders")
    old("raftkeeper create /orders top auth::cdrwa; raftkeeper create /orders/a kept auth::cdrwa")

    operator.install()
    change(orders, added)
    ensemble.wait_for_message("ApplicationsEnforced", "no certificate is issued for added")
    ensemble.wait(
        "the removed application's Secret to be deleted", lambda: not has_secret("removed")
    )
    assert not has_secret("added")
    assert "ownerReferences" not in api.get("secrets", namespace, "zoo-app-first")["metadata"]
    roll(ensemble, loads[0], images.NODE_IMAGE)
    wait_enforced(ensemble)
    newcomer = Shell(provider, ensemble, "added")
    newcomer("raftkeeper create /added; cp -rL /etc/raftkeeper/client /data/removed")

    # The changelog's steps for a stable identity. The name `added` returns at the same time.
    new_identity = "x509:UID=orders@raftkeeper"
    old(
        f'raftkeeper acl set -R /orders "$(cat {hbase.SECRET_DIR}/identity):cdrwa,{new_identity}:cdrwa"'
    )
    ensemble.change(applications=live)
    ensemble.wait(
        "the Secrets to be deleted", lambda: not (has_secret("orders") or has_secret("added"))
    )
    change(orders, added)
    wait_enforced(ensemble)
    moved = Shell(provider, ensemble, "orders")
    assert (
        moved(f"raftkeeper acl set -R /orders {new_identity}:cdrwa >&2; raftkeeper get /orders/a")
        == "kept"
    )
    Shell(provider, ensemble, "added")("raftkeeper ls /added")
    with pytest.raises(CommandFailed, match="permission denied"):
        newcomer(
            "raftkeeper ls /added --certificate=/data/removed/tls.crt --key=/data/removed/tls.key"
        )

    for load in loads:
        load.wait_for_progress()
        report = load.finish(ensemble.addresses(TLS_PORT))
        assert report.counts["expired"] == 0, report
        print(report)


def test_clusters_of_the_previous_release_move_to_applications(
    previous_operator: Operator, operator: Operator, provider: Provider, api: Api, namespace: str
) -> None:
    """Both clusters move at the same time, because the operator's upgrade affects all."""
    previous_operator.install()
    plain = Ensemble(api, namespace, "open", images.PREVIOUS_NODE_IMAGE)
    hardened = HardenedEnsemble(api, namespace, "zoo", images.PREVIOUS_NODE_IMAGE)
    for ensemble in (plain, hardened):
        ensemble.apply()
    for ensemble in (plain, hardened):
        ensemble.wait_settled(3)
    plain_load, hardened_load = Load(api, namespace, "plain"), Load(api, namespace, "hardened")
    plain_load.start(plain.published_hosts(), images.NODE_IMAGE, rate=20)
    hardened.start_load(hardened_load, rate=20)
    superuser(provider, hardened, "acl", "set", "/load", "sasl:app:cdrwa")
    superuser(provider, hardened, "acl", "set", "/", "world:anyone:r")

    pods = pod_uids(plain) | pod_uids(hardened)
    operator.install()
    for ensemble in (plain, hardened):
        ensemble.wait_settled(3)
    assert pod_uids(plain) | pod_uids(hardened) == pods

    def move_first() -> None:
        with closing(api):  # each thread has a connection of its own
            roll(plain, plain_load, images.NODE_IMAGE)
            move_open_cluster(plain, plain_load)

    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(move_first)
        roll(hardened, hardened_load, images.NODE_IMAGE)
        move_hardened_cluster(provider, hardened, hardened_load)
        first.result()
