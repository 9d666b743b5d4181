"""Flow tests for a NetworkPolicy that Kubernetes rejects."""

import pytest
from tests.fake_api.objects import ApiError
from tests.flow.test_flow import KEY, STEPS_MAX, World, world

from raftkeeper_operator.observe.fields import condition

__all__ = ["world"]

VALID = {"enabled": True, "clients": [{"podSelector": {}}]}
MISSPELLED = {"enabled": True, "clients": [{"podSelecter": {}}]}


@pytest.mark.parametrize(
    ("before", "accepted"),
    [
        pytest.param(None, "ObjectNotApplied", id="new cluster"),
        pytest.param({}, "OpenToExternalClients", id="no policy"),
        pytest.param(VALID, "ObjectNotApplied", id="previous policy"),
    ],
)
async def test_rejected_policy_is_reported_until_it_is_applied(
    world: World, before: dict[str, object] | None, accepted: str
) -> None:
    def reason(kind: str) -> str | None:
        return condition(world.cluster(), kind).get("reason")

    if before is not None:
        accepting = {"client": {"type": "NodePort", "allowUnauthenticated": True}}
        world.want(replicas=1, networkPolicy=before, services=accepting)
        await world.settle("")
    world.want(replicas=1, services={"client": {"type": "NodePort"}})
    invalid = ApiError(422, "Invalid", "must specify a peer")
    world.api.faults.append(
        lambda method, path: invalid if method != "GET" and "networkpolicies" in path else None
    )
    world.want(networkPolicy=MISSPELLED)
    step = world.start("")
    for _ in range(STEPS_MAX):
        await step(KEY)
        assert (reason("SpecAccepted") == "OpenToExternalClients") == (before == {})
        if reason("Stalled"):
            break

    await world.start("")(KEY)  # a new operator has no backoff
    assert (reason("Stalled"), reason("SpecAccepted")) == ("ObjectNotApplied", accepted)
    is_exposed = world.controllers.of("services")["zoo"]["spec"]["type"] == "NodePort"
    assert is_exposed == (before is not None)
    message = condition(world.cluster(), "Stalled")["message"]
    assert message.startswith("NetworkPolicy zoo")
    assert "must specify a peer" in message

    world.api.faults.clear()
    world.want(networkPolicy=VALID | {"monitoring": VALID["clients"]})
    await step(KEY)
    assert reason("Stalled") is None, "the error was that of another spec"
    await world.settle("")
    assert reason("SpecAccepted") == "SpecValid"
