"""Flow tests for the connection string, the names in certificates, and the CA of a recreated cluster."""

from typing import Any

import pytest
from tests.flow.controllers import SPACE, decode
from tests.flow.test_access import condition, put_credentials
from tests.flow.test_flow import KEY, World, world

from harness.guides import clickhouse_session_timeout_ms
from raftkeeper_operator.tls.authority import issue, make_authority, read_certificate_info

__all__ = ["world"]

ROUTES = [f"zoo-client-{route}" for route in "abc"]
HOSTS = [f"{route}.{SPACE}.svc.cluster.local" for route in ROUTES]
REQUIRED = {"client": {"mode": "Required"}}


def selected(world: World, service: str) -> list[str]:
    wanted = world.controllers.of("services")[service]["spec"]["selector"].items()
    pods = world.controllers.of("pods")
    return [name for name, pod in pods.items() if wanted <= pod["metadata"]["labels"].items()]


def routes(world: World) -> list[list[str]]:
    return [selected(world, service) for service in ROUTES]


def discovery(world: World) -> dict[str, str]:
    data = world.controllers.of("configmaps")["zoo-discovery"]["data"]
    return {key: value for key, value in data.items() if key != "members"}


def in_the_past(world: World) -> None:
    """Keep the simulated clock behind the real one, against which OpenSSL checks reissued certificates."""
    world.controllers.now_ms -= 24 * 3_600_000


async def test_connection_string_reaches_every_member_through_scaling_and_zone_changes(
    world: World,
) -> None:
    await world.settle("")
    before = discovery(world)
    assert before["connectString"] == ",".join(f"{host}:2181" for host in HOSTS)
    assert all(
        host in before[key] for host in HOSTS for key in ("hbase-site.xml", "clickhouse.xml")
    )
    assert f"<session_timeout_ms>{clickhouse_session_timeout_ms()}<" in before["clickhouse.xml"]
    assert routes(world) == [["zoo-0"], ["zoo-1"], ["zoo-2"]]
    zones = {"zones": ["x", "y", "z"]}
    steps: list[tuple[dict[str, Any], list[list[str]]]] = [
        ({"replicas": 1}, [["zoo-0"]] * 3),
        (
            {"replicas": 5, "placement": zones},
            [["zoo-x-0", "zoo-x-1"], ["zoo-y-0", "zoo-y-1"], ["zoo-z-0"]],
        ),
        (
            {"replicas": 3, "observers": {"replicas": 1}},
            [["zoo-observer-0", "zoo-x-0"], ["zoo-y-0"], ["zoo-z-0"]],
        ),
    ]
    for spec, expected in steps:
        world.want(**spec)
        await world.settle("")
        await world.controllers.tick()
        assert (routes(world), discovery(world)) == (expected, before)


async def test_silent_member_is_withdrawn_and_reported_until_it_returns(world: World) -> None:
    await world.settle("")
    step, servers = world.start(""), world.controllers.servers
    node, address = world.keepers.nodes["zoo-2"], servers.endpoint("zoo-2").rpartition(":")[0]
    await servers.stop("zoo-2")  # without a tick, so Kubernetes still considers the pod ready
    await step(KEY)
    assert selected(world, "zoo") == ["zoo-0", "zoo-1"]
    assert routes(world) == [["zoo-0"], ["zoo-1"], []]
    assert world.controllers.of("poddisruptionbudgets")["zoo"]["spec"]["minAvailable"] == 3
    await step(KEY)
    assert "zoo-2 (member 3): it is not responding" in world.plan()["message"]
    assert condition(world, "Reconciling")["reason"] == "Blocked"
    await servers.start(address, node, decode(world.controllers.of("secrets")["zoo-tls"]))
    await step(KEY)
    assert (len(selected(world, "zoo")), routes(world)[2]) == (3, ["zoo-2"])
    await step(KEY)
    assert world.plan()["reason"] == "Reconciled"


async def test_members_that_the_operator_cannot_reach_stay_in_the_services(world: World) -> None:
    await world.settle("")
    await world.controllers.servers._runners.pop("zoo-2").cleanup()
    await world.start("")(KEY)
    assert len(selected(world, "zoo")) == 3, "the leader is in contact with it"
    world.keepers.token = "another"
    await world.start("")(KEY)
    assert len(selected(world, "zoo")) == 3


async def test_services_select_pods_that_are_replaced_while_the_operator_is_down(
    world: World,
) -> None:
    await world.settle("")
    pods = list(world.controllers.of("pods"))
    for pod in pods:
        await world.controllers.kill(pod)
    await world.controllers.tick()
    assert [selected(world, "zoo"), *routes(world)] == [pods] * 4


async def test_certificate_covers_assigned_addresses_and_extra_names(world: World) -> None:
    in_the_past(world)
    extra = ["*.example.com", "2001:db8:0::1"]
    world.want(
        tls={"client": {"mode": "Required", "extraNames": extra}},
        services={"client": {"type": "LoadBalancer", "allowUnauthenticated": True}},
    )
    await world.settle("")
    services = world.controllers.of("services")
    services["zoo"]["status"] = {"loadBalancer": {"ingress": [{"hostname": "LB.example.org"}]}}
    world.want(
        services={
            "client": {"type": "LoadBalancer", "allowUnauthenticated": True},
            "members": {"type": "NodePort", "allowUnauthenticated": True},
        }
    )
    await world.run_until("has no node yet")
    for number in range(3):
        world.controllers.of("services")[f"zoo-{number}"]["spec"]["ports"][0]["nodePort"] = 30_000
    await world.settle("")
    certificate = decode(world.controllers.of("secrets")["zoo-tls"])["tls.crt"]
    nodes = {f"192.0.2.{number}" for number in (1, 2, 3)}
    expected = {*HOSTS, *nodes, "lb.example.org", "*.example.com", "2001:db8::1"}
    assert expected <= read_certificate_info(certificate).names
    assert condition(world, "CertificatesValid")["reason"] == "CertificatesCurrent"


async def test_connection_string_names_only_hosts_that_the_users_certificate_covers(
    world: World,
) -> None:
    now_ms, service = world.controllers.now_ms, f"zoo.{SPACE}.svc.cluster.local"
    world.want(tls={"client": {"mode": "Required", "secretName": "auth"}})
    pods = f"*.zoo-members.{SPACE}.svc.cluster.local"
    for names, hosts, missing in (
        ([service, pods], [service], HOSTS[0]),
        (HOSTS, HOSTS, "zoo-0.zoo-members"),
        ([f"*.{SPACE}.svc.cluster.local", pods], HOSTS, ""),
    ):
        issued = issue(make_authority("theirs", now_ms), names, now_ms)
        put_credentials(world, **{"tls.crt": issued.certificate, "tls.key": issued.key})
        await world.settle("")
        assert discovery(world)["connectString"] == ",".join(f"{host}:2281" for host in hosts)
        found = condition(world, "CertificatesValid")
        assert found["reason"] == ("NameNotCovered" if missing else "CertificatesCurrent")
        assert missing in found["message"]


async def test_connection_string_names_only_hosts_that_have_a_kerberos_principal(
    world: World,
) -> None:
    world.want(auth={"sasl": {"kerberos": {"keytab": {"name": "auth", "key": "keytab"}}}})
    for count, reason in ((1, "NameNotCovered"), (3, "CertificatesCurrent")):
        put_credentials(world, keytab="\x05\x02" + "\0zookeeper\0".join(HOSTS[:count]))
        await world.settle("")
        assert len(discovery(world)["connectString"].split(",")) == count
        assert condition(world, "CertificatesValid")["reason"] == reason


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
async def test_ca_is_retained_or_deleted_with_the_volumes(world: World, policy: str) -> None:
    in_the_past(world)
    world.want(tls=REQUIRED)
    await world.settle("")
    bundle = world.controllers.of("configmaps")["zoo-ca-bundle"]["data"]
    world.want(storage={"retention": {"whenDeleted": policy}})
    key, spec = ("raftkeeperclusters", *KEY), world.cluster()["spec"]
    world.cluster()["metadata"]["finalizers"] = ["operator"]
    world.api.objects.delete(key, {})
    step = world.start("")
    for _ in range(10):
        if (await step(KEY)).finished:
            world.api.objects.merge(key, {"metadata": {"finalizers": []}}, status=False)
            break
    assert list(world.controllers.of("secrets")) == (["zoo-ca"] if policy == "Retain" else [])
    if policy == "Delete":
        return
    for pod in world.controllers.of("pods"):
        await world.controllers.kill(pod)
    metadata = {"namespace": SPACE, "name": "zoo"}
    world.api.put({"kind": "RaftKeeperCluster", "metadata": metadata, "spec": spec})
    world.failed_voters = 3
    await world.controllers.tick()
    await world.settle()
    assert world.controllers.of("configmaps")["zoo-ca-bundle"]["data"] == bundle


async def test_status_texts_are_bounded_and_keep_their_end(world: World) -> None:
    world.want(replicas=9)
    world.controllers.admission_error = "denied " * 200 + "the end"
    step = world.start("")
    for _ in range(30):
        await step(KEY)
        await world.controllers.tick()
    status = world.cluster()["status"]
    texts = [status["plan"]["message"], *(item["message"] for item in status["conditions"])]
    assert 900 < max(map(len, texts)) <= 1_000
    assert texts[0].startswith("the ensemble is being bootstrapped: zoo-0")
    assert status["plan"]["blockedBy"][-1].endswith(texts[0][-100:])
