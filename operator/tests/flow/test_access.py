"""Flow tests for observers, advertised addresses and credentials, with an operator that crashes after every action."""

import base64
import contextlib

from tests.fake_api.objects import Object
from tests.flow.controllers import SPACE
from tests.flow.test_flow import KEY, Crashed, World, world

from raftkeeper_operator.api import labels

__all__ = ["world"]

DOMAIN = f"zoo-members.{SPACE}.svc.cluster.local"


def advertised(world: World) -> list[str]:
    return [row.client_address for row in world.keepers.rows]


def pod_uids(world: World) -> dict[str, str]:
    return {name: pod["metadata"]["uid"] for name, pod in world.controllers.of("pods").items()}


def condition(world: World, kind: str) -> Object:
    found: list[Object] = world.cluster()["status"]["conditions"]
    return next(item for item in found if item["type"] == kind)


async def reconcile_until(world: World, reason: str) -> None:
    for _ in range(40):
        with contextlib.suppress(Crashed):
            await world.start("after:*")(KEY)
        await world.controllers.tick()
        if world.plan().get("reason") == reason:
            return
    raise AssertionError(f"expected {reason}: {world.plan()}")


def put_credentials(world: World, **values: str) -> None:
    data = {key: base64.b64encode(value.encode()).decode() for key, value in values.items()}
    if "auth" in world.controllers.of("secrets"):
        world.controllers.of("secrets")["auth"]["data"] |= data
        world.api.objects.touch(("secrets", SPACE, "auth"))
    else:
        world.api.put(
            {"kind": "Secret", "metadata": {"namespace": SPACE, "name": "auth"}, "data": data}
        )


async def test_observer_changes_do_not_restart_voters(
    world: World,
) -> None:
    await world.settle()
    voters = pod_uids(world)
    world.want(observers={"replicas": 2})
    await world.settle()
    assert [row.role for row in world.keepers.rows] == ["voter"] * 3 + ["learner"] * 2
    status = world.cluster()["status"]
    assert (status["ready"], status["observers"], status["learners"]) == ("3/3", 2, 0)
    assert [(row["role"], row["state"]) for row in status["members"][3:]] == [
        ("observer", "Healthy")
    ] * 2
    pod_labels = world.controllers.of("pods")["zoo-observer-1"]["metadata"]["labels"]
    assert pod_labels[labels.ROLE] == "observer"

    world.want(observers={"replicas": 2, "placement": {"nodeSelector": {"pool": "reads"}}})
    await world.settle()
    await world.controllers.tick()
    for name in ("zoo-observer-0", "zoo-observer-1"):
        assert world.controllers.of("pods")[name]["spec"]["nodeSelector"] == {"pool": "reads"}

    world.want(observers={"replicas": 0})
    await world.settle()
    await world.controllers.tick()
    await world.settle()
    assert pod_uids(world) == voters
    assert list(world.controllers.of("statefulsets")) == ["zoo"]


async def test_advertised_addresses_change_without_restarting_pods(world: World) -> None:
    await world.settle()
    pods = pod_uids(world)
    assert advertised(world) == [f"zoo-{number}.{DOMAIN}:2181" for number in range(3)]

    world.want(services={"members": {"type": "LoadBalancer", "allowUnauthenticated": True}})
    await reconcile_until(world, "AddressPending")
    assert advertised(world) == ["", "", ""]
    for number in range(3):
        status = {"loadBalancer": {"ingress": [{"ip": f"203.0.113.{number}"}]}}
        world.controllers.of("services")[f"zoo-{number}"]["status"] = status
    await world.settle()
    assert advertised(world) == [f"203.0.113.{number}:2181" for number in range(3)]
    assert world.cluster()["status"]["endpoints"]["advertised"] == advertised(world)

    world.want(services={"client": {"type": "NodePort", "allowUnauthenticated": True}})
    await world.settle()
    assert advertised(world) == ["", "", ""]
    assert not world.controllers.of("services").keys() & pods.keys()
    assert pod_uids(world) == pods


async def test_only_a_valid_new_superuser_digest_restarts_members(
    world: World,
) -> None:
    put_credentials(world, digest=f"super:{'A' * 27}=", users="app:one")
    world.want(
        auth={
            "superDigest": {"name": "auth", "key": "digest"},
            "sasl": {"digest": {"users": {"name": "auth", "key": "users"}}},
        }
    )
    await world.settle()
    pods = pod_uids(world)
    put_credentials(world, users="app:two")
    await world.settle()
    assert pod_uids(world) == pods

    put_credentials(world, digest="a password instead of a digest")
    await reconcile_until(world, "ObjectMissing")
    assert "spec.auth.superDigest" in condition(world, "CertificatesValid")["message"]
    assert pod_uids(world) == pods

    put_credentials(world, digest=f"super:{'B' * 27}=")
    await world.settle()
    assert not set(pod_uids(world).values()) & set(pods.values())
