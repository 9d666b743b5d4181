"""Tests of how an operator finds the leader at another site, and what it learns if there is none."""

import asyncio
from typing import Any, cast

import pytest
from tests.clients.responses import MEMBERS, PROGRESS, status_body

from raftkeeper_operator.api.names import Names
from raftkeeper_operator.clients.keeper import UNREACHABLE, KeeperAccess, KeeperClient, KeeperError
from raftkeeper_operator.clients.keeper_models import Members, Status
from raftkeeper_operator.observe.members import LEADERS_MAX, MemberResponses, query_members

NAMES = Names("zoo", "ns", site_domain="a.example", other_sites=(("b", "b.a.example"),))
ROWS = [
    PROGRESS | {"id": 1, "role": "voter", "address": "zoo-0.a.example:2888"},
    PROGRESS | {"id": 2, "role": "leader", "address": "zoo-0.b.a.example:2888"},
]
EMPTY = {"identity": {"state": "waiting"}}


def member(number: int, leader_id: int) -> dict[str, Any]:
    role = "leader" if number == leader_id else "follower"
    identity = {"state": "member", "member_id": number}
    return {"identity": identity, "role": role, "leader_id": leader_id, "config": ROWS}


class Network:
    """Answers for the given hosts. Site b's domain resolves to 10.0.0.1 and 10.0.0.2."""

    def __init__(self, statuses: dict[str, dict[str, Any]]) -> None:
        self.statuses = statuses

    async def resolve(self, host: str) -> list[str]:
        assert host == "b.a.example"
        return ["10.0.0.1", "10.0.0.2"]

    async def status(self, _access: KeeperAccess, endpoint: str) -> Status:
        if (host := endpoint.removesuffix(":8081")) not in self.statuses:
            raise KeeperError(UNREACHABLE, f"{endpoint}: no response")
        return Status.model_validate(status_body(**self.statuses[host]))

    async def members(self, _access: KeeperAccess, _endpoint: str) -> Members:
        return Members.model_validate(MEMBERS | {"leader_id": 2, "members": ROWS})


async def query(statuses: dict[str, dict[str, Any]]) -> MemberResponses:
    access = KeeperAccess("token", server_name="a.example", names=NAMES)
    keeper = cast("KeeperClient", Network(statuses))
    return await query_members(keeper, access, {"zoo-0": "local:8081"})


async def test_leader_at_another_site_is_verified_under_its_own_name() -> None:
    found = await query({"local": member(1, 2), "zoo-0.b.a.example": member(2, 2)})
    assert found.leader is not None
    assert found.leader.access.server_name == "zoo-0.b.a.example"
    assert found.ensemble is not None
    assert [one.pod for one in found.ensemble.members] == ["zoo-0", "zoo-0.b.a.example"]


async def test_empty_site_finds_the_leader_through_the_domains() -> None:
    found = await query({"local": EMPTY, "10.0.0.1": EMPTY, "10.0.0.2": member(2, 2)})
    assert found.leader is not None
    assert (found.leader.endpoint, found.leader.access.server_name) == (
        "10.0.0.2:8081",
        "b.a.example",
    )


@pytest.mark.parametrize(
    ("second_pod", "has_problem", "has_ensemble"),
    [
        pytest.param({"10.0.0.2": EMPTY}, False, False, id="empty"),
        pytest.param({}, True, False, id="silent"),
        pytest.param({"10.0.0.2": {"identity": {"state": "starting"}}}, True, False, id="starting"),
        pytest.param({"10.0.0.2": member(2, 0)}, True, True, id="member"),
    ],
)
async def test_site_is_empty_only_if_every_one_of_its_pods_says_so(
    second_pod: dict[str, Any], has_problem: bool, has_ensemble: bool
) -> None:
    found = await query({"10.0.0.1": EMPTY} | second_pod)
    assert bool(found.other_sites[0].problem) is has_problem
    assert found.other_sites[0].has_ensemble is has_ensemble


async def test_pods_that_claim_to_lead_are_asked_at_once_and_only_a_few() -> None:
    together, asked = asyncio.Barrier(LEADERS_MAX), []

    class Silent(Network):
        async def members(self, _access: KeeperAccess, _endpoint: str) -> Members:
            asked.append(await asyncio.wait_for(together.wait(), 60))
            raise KeeperError(UNREACHABLE, "no response")

    pods = {f"zoo-{n}": f"zoo-{n}:8081" for n in range(30)}
    keeper = cast("KeeperClient", Silent(dict.fromkeys(pods, member(2, 2))))
    found = await query_members(keeper, KeeperAccess("token"), pods)
    assert (found.leader, len(asked)) == (None, LEADERS_MAX)
