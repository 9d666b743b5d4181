"""Flow tests for spec.applications."""

import base64
import tomllib

import pytest
from cryptography.x509 import ExtendedKeyUsage, ExtendedKeyUsageOID, Name
from tests.fake_api.objects import Object
from tests.flow.controllers import SPACE, decode
from tests.flow.test_exposure import require_login
from tests.flow.test_flow import KEY, World, world

from raftkeeper_operator.api.names import owned_labels
from raftkeeper_operator.observe.fields import condition
from raftkeeper_operator.tls.authority import (
    _leaf,
    certificates_in,
    fingerprint_of,
    identity_of,
    is_signed_by,
    issue,
    make_authority,
)

__all__ = ["world"]

TLS = {"client": {"mode": "Required"}}
CLICKHOUSE, HBASE = {"name": "clickhouse"}, {"name": "hbase"}
ANYONE = {"name": "anyone", "identity": "world:anyone", "znodes": ["/"]}
BY_SASL = {"name": "app", "identity": "sasl:app"}


async def converge(world: World, **spec: object) -> None:
    """Change the spec, and wait until the result has been recorded as good."""
    world.want(**spec)
    for _ in range(2):
        await world.settle("")
        await world.controllers.tick()
    await world.settle("")


async def reconcile(world: World, times: int = 8) -> None:
    step = world.start("")
    for _ in range(times):
        await step(KEY)
        await world.controllers.tick()


def secret(world: World, name: str) -> dict[str, str]:
    found = world.controllers.of("secrets").get(f"zoo-{name}")
    return decode(found) if found else {}


def identity(world: World, name: str) -> str:
    return identity_of(secret(world, f"app-{name}")["tls.crt"])


def pin(world: World, name: str) -> str:
    return fingerprint_of(secret(world, f"app-{name}")["tls.crt"])


def in_force(world: World) -> set[str | None]:
    return {node.applications for node in world.keepers.nodes.values()}


def enforced(world: World) -> Object:
    return dict(condition(world.cluster(), "ApplicationsEnforced"))


def client_settings(world: World) -> Object:
    volumes = world.controllers.of("pods")["zoo-0"]["spec"]["volumes"]
    name = next(one["configMap"]["name"] for one in volumes if one["name"] == "config")
    return dict(
        tomllib.loads(world.controllers.of("configmaps")[name]["data"]["raftkeeper.toml"])["client"]
    )


async def test_each_application_gets_its_own_login_despite_operator_crashes(world: World) -> None:
    world.want(tls=TLS, applications=[CLICKHOUSE, HBASE])
    await world.settle()
    lines = "".join(
        f"/{name} x509:UID={name}@raftkeeper sha256={pin(world, name)}\n"
        for name in ("clickhouse", "hbase")
    )
    assert in_force(world) == {lines}
    assert (enforced(world)["status"], enforced(world)["reason"]) == ("True", "ListEnforced")
    files, members = secret(world, "app-hbase"), secret(world, "tls")
    assert files["identity"] == identity(world, "hbase") == "x509:UID=hbase@raftkeeper"
    assert {"name": "hbase", "identity": files["identity"]} in world.cluster()["status"][
        "applications"
    ]
    assert is_signed_by(members["tls.crt"], files["ca.crt"])
    clients_authority = secret(world, "applications")["ca.crt"]
    assert is_signed_by(files["tls.crt"], clients_authority)
    assert clients_authority not in members["ca.crt"]
    assert client_settings(world)["tls_client_auth"] == "want"
    assert client_settings(world)["tls_ca"] == "/etc/raftkeeper/applications/ca.crt"


async def test_secret_appears_only_once_every_serving_member_has_its_line(world: World) -> None:
    await converge(world, tls=TLS, applications=[CLICKHOUSE])
    pods = len(world.controllers.created_pods)
    world.controllers.slow_kubelets = {"zoo-2"}
    world.want(applications=[CLICKHOUSE, HBASE])
    await reconcile(world)
    assert not secret(world, "app-hbase")
    assert secret(world, "app-clickhouse")
    assert enforced(world)["status"] == "False"
    assert enforced(world)["message"].endswith("on zoo-2")
    assert world.plan()["reason"] == "ListPending"

    # A member that is down loads the current file when it starts.
    world.controllers.bad_images.add("localhost/raftkeeper:1.0.0")
    await world.controllers.kill("zoo-2")
    await reconcile(world, 3)
    assert secret(world, "app-hbase")
    assert len(world.controllers.created_pods) == pods + 1


async def test_secret_waits_until_every_member_accepts_certificates(world: World) -> None:
    await converge(world, applications=[ANYONE])
    assert ":2181" in secret(world, "app-anyone")["connectString"]
    permissive = {"client": {"mode": "Permissive"}}
    world.want(tls=permissive, applications=[ANYONE, HBASE], upgrade={"strategy": "Paused"})
    await reconcile(world)
    assert "/hbase" in str(in_force(world))
    assert not secret(world, "app-hbase")
    await converge(world, upgrade={})
    assert ":2281" in secret(world, "app-hbase")["connectString"]
    assert enforced(world)["reason"] == "OpenToAnonymousClients"


@pytest.mark.parametrize("hibernate", [False, True])
async def test_removed_certificate_never_returns(world: World, hibernate: bool) -> None:
    await converge(world, replicas=1, tls=TLS, applications=[CLICKHOUSE, HBASE])
    kept, removed = pin(world, "clickhouse"), pin(world, "hbase")
    copy = world.controllers.of("secrets")["zoo-app-hbase"]
    metadata = {"namespace": SPACE, "name": "zoo-copy", "labels": copy["metadata"]["labels"]}
    world.api.put({"kind": "Secret", "metadata": metadata, "data": copy["data"]})
    world.want(hibernate=hibernate, disruption={"nodesAreNeverDeleted": True})
    await reconcile(world, 4)
    world.want(applications=[CLICKHOUSE])
    await reconcile(world, 4)
    assert not secret(world, "app-hbase")
    assert secret(world, "copy")
    await converge(world, hibernate=False, applications=[CLICKHOUSE, HBASE])
    assert pin(world, "clickhouse") == kept
    assert identity(world, "hbase") == "x509:UID=hbase@raftkeeper"
    assert pin(world, "hbase") != removed
    assert removed not in str(in_force(world))
    assert len(world.controllers.created_pods) == 1 + hibernate


@pytest.mark.parametrize("last", [HBASE, ANYONE | {"znodes": ["/public"]}])
async def test_removing_the_last_application_keeps_the_tree_closed(
    world: World, last: Object
) -> None:
    await converge(world, replicas=1, tls=TLS, applications=[last])
    await converge(world, applications=[])
    assert in_force(world) == {""}
    assert enforced(world)["reason"] == "NoApplications"
    world.api.objects.delete(("secrets", SPACE, "zoo-applications"), {})
    await world.settle("")
    assert secret(world, "applications")["applications"] == ""
    assert len(world.controllers.created_pods) == 1


@pytest.mark.parametrize("last", [ANYONE, BY_SASL])
async def test_list_ends_without_cutting_off_those_who_may_stay(world: World, last: Object) -> None:
    if last is BY_SASL:
        require_login(world)
    await converge(world, replicas=1, tls=TLS)
    revision = world.cluster()["status"]["revision"]
    await converge(world, applications=[last] if last is BY_SASL else [last, HBASE])
    world.want(applications=[], upgrade={"strategy": "Paused"})
    await reconcile(world, 4)
    assert in_force(world) == {"/app sasl:app\n" if last is BY_SASL else "/ world:anyone\n"}
    await converge(world, upgrade={})
    assert world.cluster()["status"]["revision"] == revision
    assert not enforced(world)
    assert not [name for name in world.controllers.of("secrets") if name.startswith("zoo-app")]


def store_unpinned_certificate(world: World, name: str) -> str:
    """Write the list Secret as the release before pins did, and return the application's identity."""
    now_ms, usage = world.controllers.now_ms, ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
    authority = make_authority("clients", now_ms)
    subject = f"CN={name},OU=b7b857ee7f25e6b2"
    issued = _leaf(authority, Name.from_rfc4514_string(subject), [usage], now_ms, 100)
    files = {
        "applications": f"/{name} x509:{subject}\n",
        "ca.crt": authority.certificate,
        "tls.crt": authority.certificate,
        "tls.key": authority.key,
        f"{name}.tls.crt": issued.certificate,
        f"{name}.tls.key": issued.key,
    }
    metadata = {"namespace": SPACE, "name": "zoo-applications", "labels": owned_labels("zoo")}
    world.api.put({"kind": "Secret", "metadata": metadata, "data": encoded(files)})
    return f"x509:{subject}"


def encoded(files: dict[str, str]) -> dict[str, str]:
    return {key: base64.b64encode(value.encode()).decode() for key, value in files.items()}


async def test_new_certificate_waits_until_the_members_pin_it(world: World) -> None:
    world.controllers.old_images.add("localhost/raftkeeper:1.0.0")
    old = store_unpinned_certificate(world, "clickhouse")
    by_address = {"name": "office", "identity": "ip:192.0.2.0/24"}
    await converge(world, replicas=1, tls=TLS, applications=[CLICKHOUSE, by_address])
    assert secret(world, "app-clickhouse")["identity"] == old

    world.want(applications=[CLICKHOUSE, HBASE])
    await reconcile(world, 4)
    assert condition(world.cluster(), "Stalled")["reason"] == "VersionSkew"
    assert enforced(world)["reason"] == "VersionSkew"
    assert in_force(world) == {f"/clickhouse {old}\n"}
    assert not secret(world, "app-office")
    assert not secret(world, "app-hbase")

    await converge(world, image={"tag": "new"})
    assert enforced(world)["reason"] == "ListEnforced"
    assert identity(world, "clickhouse") == old
    assert identity(world, "hbase") == "x509:UID=hbase@raftkeeper"

    await converge(world, image={})
    assert "does not pin certificates" in condition(world.cluster(), "Upgraded")["message"]
    assert world.plan()["reason"] == "RolledBack"


async def test_new_cluster_on_an_old_image_publishes_no_certificate(world: World) -> None:
    world.controllers.old_images.add("localhost/raftkeeper:1.0.0")
    world.want(replicas=1, tls=TLS, applications=[HBASE, ANYONE])
    await reconcile(world, 30)
    assert in_force(world) == {"/ world:anyone\n"}
    assert secret(world, "app-anyone")
    assert world.cluster()["status"]["ready"] == "1/1"
    assert enforced(world)["reason"] == "VersionSkew"
    assert not secret(world, "app-hbase")


async def test_secret_can_be_copied_and_annotated(world: World) -> None:
    annotated = HBASE | {"secretAnnotations": {"example.com/mirror": "data"}}
    await converge(world, replicas=1, tls=TLS, applications=[annotated])
    metadata = world.controllers.of("secrets")["zoo-app-hbase"]["metadata"]
    assert metadata["annotations"]["example.com/mirror"] == "data"
    assert "ownerReferences" not in metadata


async def test_line_that_was_added_by_hand_is_removed(world: World) -> None:
    await converge(world, replicas=1, tls=TLS, applications=[HBASE])
    before = secret(world, "applications")
    for text in ("/ world:anyone", "nonsense\n"):
        edited = {"applications": before["applications"] + text}
        world.controllers.of("secrets")["zoo-applications"]["data"] |= encoded(edited)
        await reconcile(world, 2)
        assert secret(world, "applications") == before


async def test_list_counts_as_a_login_once_no_member_has_an_open_entry(world: World) -> None:
    def service_type() -> str:
        return str(world.controllers.of("services")["zoo"]["spec"]["type"])

    by_address = {"name": "office", "identity": "ip:192.0.2.0/24"}
    await converge(world, replicas=1, tls=TLS, applications=[HBASE, by_address])
    world.want(services={"client": {"type": "NodePort"}})
    await reconcile(world, 3)
    assert condition(world.cluster(), "Stalled")["reason"] == "ServiceWithheld"
    world.controllers.slow_kubelets = {"zoo-0"}
    world.want(applications=[HBASE])
    await reconcile(world, 4)
    assert service_type() == "ClusterIP"
    assert not condition(world.cluster(), "Stalled")
    world.controllers.slow_kubelets = set()
    await world.settle("")
    assert service_type() == "NodePort"

    world.controllers.slow_kubelets = {"zoo-0"}
    world.want(applications=[HBASE, CLICKHOUSE])
    await reconcile(world, 3)
    assert condition(world.cluster(), "SpecAccepted")["reason"] == "SpecValid"


async def recreate(world: World, **spec: object) -> None:
    """Delete the cluster as the garbage collector would, and create it again."""
    body = world.cluster()
    for key, item in list(world.api.objects.by_key.items()):
        if key[0] != "persistentvolumeclaims" and item["metadata"].get("ownerReferences"):
            del world.api.objects.by_key[key]
    del world.api.objects.by_key["raftkeeperclusters", *KEY]
    await world.controllers.tick()
    metadata = {"namespace": SPACE, "name": "zoo"}
    kind = {name: body[name] for name in ("apiVersion", "kind")}
    world.api.put(kind | {"metadata": metadata, "spec": body["spec"]})
    await converge(world, **spec)


async def test_credentials_and_the_closed_tree_outlive_the_cluster(world: World) -> None:
    world.controllers.now_ms -= (
        3_600_000  # the members' next certificates must be valid in real time
    )
    await converge(world, replicas=1, tls=TLS, applications=[HBASE])
    before = secret(world, "app-hbase")
    await recreate(world)
    assert secret(world, "app-hbase") == before
    await recreate(world, applications=[])
    assert in_force(world) == {""}


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
async def test_credentials_are_deleted_only_with_the_volumes(world: World, policy: str) -> None:
    storage = {"retention": {"whenDeleted": policy}}
    await converge(world, replicas=1, tls=TLS, applications=[HBASE], storage=storage)
    world.cluster()["metadata"]["deletionTimestamp"] = world.controllers.timestamp()
    await reconcile(world, 3)
    metadata = world.controllers.of("secrets")["zoo-applications"]["metadata"]
    assert ("ownerReferences" in metadata) == (policy == "Delete")
    assert not secret(world, "app-hbase")


@pytest.mark.parametrize("has_finalizer", [True, False])
async def test_secrets_stay_with_orphaned_members(world: World, has_finalizer: bool) -> None:
    await converge(world, replicas=1, tls=TLS, applications=[HBASE])
    world.cluster()["metadata"]["deletionTimestamp"] = world.controllers.timestamp()
    if has_finalizer:
        world.cluster()["metadata"]["finalizers"] = ["orphan"]
    else:
        del world.controllers.of("statefulsets")["zoo"]["metadata"]["ownerReferences"]
    await reconcile(world, 3)
    assert secret(world, "app-hbase")


async def test_secrets_are_deleted_with_a_cluster_whose_spec_is_invalid(world: World) -> None:
    await converge(world, replicas=1, tls=TLS, applications=[HBASE])
    world.want(replicas="many")
    world.cluster()["metadata"]["deletionTimestamp"] = world.controllers.timestamp()
    await reconcile(world, 1)
    assert not secret(world, "app-hbase")


@pytest.mark.parametrize("restores", [False, True])
async def test_leftover_list_closes_a_new_cluster_only_if_it_gets_data(
    world: World, restores: bool
) -> None:
    store_unpinned_certificate(world, "hbase")
    source = {"volume": {"claimName": "backups"}, "file": "one.snap"}
    await converge(world, replicas=1, bootstrap={"restore": {"source": source}} if restores else {})
    assert in_force(world) == {"" if restores else None}
    assert bool(secret(world, "applications")) == restores


async def test_name_conflict_is_reported_and_blocks_no_rollout(world: World) -> None:
    world.api.put({"kind": "Secret", "metadata": {"namespace": SPACE, "name": "zoo-app-hbase"}})
    await converge(world, replicas=1, tls=TLS, applications=[HBASE, CLICKHOUSE])
    await converge(world, image={"tag": "new"})
    assert len(world.controllers.created_pods) == 2
    assert secret(world, "app-clickhouse")
    assert enforced(world)["status"] == "False"
    assert condition(world.cluster(), "Stalled")["reason"] == "NameConflict"


@pytest.mark.parametrize("client_auth", ["None", "Want", "Need"])
async def test_users_authority_is_trusted_only_if_the_spec_verifies_with_it(
    world: World, client_auth: str
) -> None:
    authority = make_authority("theirs", world.controllers.now_ms)
    port = issue(authority, ["zoo.ns.svc.cluster.local"], world.controllers.now_ms)
    files = {"tls.crt": port.certificate, "tls.key": port.key, "ca.crt": authority.certificate}
    world.api.put(
        {"kind": "Secret", "metadata": {"namespace": SPACE, "name": "own"}, "data": encoded(files)}
    )
    mode = "Required" if client_auth == "Need" else "Permissive"
    client = {"mode": mode, "secretName": "own", "clientAuth": client_auth}
    await converge(world, replicas=1, tls={"client": client}, applications=[HBASE])
    published = secret(world, "app-hbase")
    assert published["ca.crt"] == authority.certificate
    assert published["connectString"] == "zoo.ns.svc.cluster.local:2281"

    def trusted() -> list[str]:
        return certificates_in(secret(world, "applications")["ca.crt"])

    theirs = [] if client_auth == "None" else [authority.certificate]
    ours = secret(world, "applications")["tls.crt"]
    assert trusted() == [ours, *theirs]
    world.api.objects.delete(("secrets", SPACE, "own"), {})
    await reconcile(world, 3)
    assert (trusted(), secret(world, "app-hbase")) == ([ours, *theirs], published)
    if client_auth == "Need":
        world.want(applications=[ANYONE])
        await reconcile(world, 3)
        assert trusted() == theirs
