"""Flow test of a peer Secret with which no member could start, and of its repair."""

import base64

from tests.flow.controllers import SPACE
from tests.flow.test_access import condition, pod_uids, reconcile_until
from tests.flow.test_flow import KEY, World, world

from raftkeeper_operator.tls.authority import Issued, issue, make_authority

__all__ = ["world"]

DOMAIN = f"zoo-members.{SPACE}.svc"
NAMES = (DOMAIN, f"*.{DOMAIN}", f"*.{DOMAIN}.cluster.local")


def put_secret(world: World, name: str, authority: Issued, certificate: str, key: str) -> None:
    files = {"ca.crt": authority.certificate, "tls.crt": certificate, "tls.key": key}
    data = {file: base64.b64encode(text.encode()).decode() for file, text in files.items()}
    if name in world.controllers.of("secrets"):
        world.controllers.of("secrets")[name]["data"] = data
        world.api.objects.touch(("secrets", SPACE, name))
    else:
        world.api.put(
            {"kind": "Secret", "metadata": {"namespace": SPACE, "name": name}, "data": data}
        )


def min_available(world: World) -> int:
    (budget,) = world.controllers.of("poddisruptionbudgets").values()
    return int(budget["spec"]["minAvailable"])


async def test_mismatched_key_stops_restarts_until_the_spec_names_a_good_secret(
    world: World,
) -> None:
    authority = make_authority("theirs", world.controllers.now_ms)
    first, second = (issue(authority, NAMES, world.controllers.now_ms) for _ in range(2))
    put_secret(world, "peers", authority, first.certificate, first.key)
    world.want(tls={"peer": {"secretName": "peers"}})
    await world.settle("")
    pods = pod_uids(world)
    assert min_available(world) == 2

    # The kubelet has not refreshed the members' files yet. The budget closes no later than the condition changes.
    put_secret(world, "peers", authority, second.certificate, first.key)
    await world.start("")(KEY)
    assert condition(world, "CertificatesValid")["status"] == "False"
    assert "tls.key does not match" in condition(world, "CertificatesValid")["message"]
    assert min_available(world) == 3
    world.want(logging={"level": "debug"})
    await reconcile_until(world, "ObjectMissing")
    assert (pod_uids(world), min_available(world)) == (pods, 3)

    for node in world.keepers.nodes.values():
        node.restart_blocker = "cannot reload peer.tls"
    put_secret(world, "repaired", authority, second.certificate, second.key)
    world.want(tls={"peer": {"secretName": "repaired"}})
    await world.settle("")
    assert not set(pod_uids(world).values()) & set(pods.values())
    assert min_available(world) == 2
