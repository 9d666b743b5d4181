"""Tests for the admin API client. Most use a real node, and the TLS and error tests use fake servers."""

import socket
import ssl
import time
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path

import pytest
from aiohttp import web
from tests.flow.keepers import Disk, Keepers, KeeperServers, Node
from tests.manifests.clusters import make_cluster

from harness import cluster
from harness.cluster.node import TOKEN
from harness.cluster.ports import free_port
from harness.polling import async_wait_until, wait_until
from raftkeeper_operator.act.member_actions import operation_of
from raftkeeper_operator.clients import keeper as keeper_module
from raftkeeper_operator.clients.keeper import (
    JsonObject,
    KeeperAccess,
    KeeperClient,
    KeeperError,
    open_session,
    trust,
)
from raftkeeper_operator.decide import plan as plans
from raftkeeper_operator.manifests.node_config import node_settings
from raftkeeper_operator.observe.members import query_members
from raftkeeper_operator.tls.rotation import renew_authority, renew_leaf

START_S = 40.0


@pytest.fixture
async def client() -> AsyncIterator[KeeperClient]:
    async with open_session() as session:
        yield KeeperClient(session)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Start a single-member ensemble, and yield its admin endpoint."""
    pytest.importorskip("raftkeeper._engine", reason="the node is not built in this environment")
    peer_port = free_port()
    with cluster.Node(
        tmp_path_factory.mktemp("node"),
        admin=True,
        peer_port=peer_port,
        peer_address=f"127.0.0.1:{peer_port}",
        ensemble_members=f"1=127.0.0.1:{peer_port}",
        ensemble_bootstrap="true",
        ensemble_bootstrap_managed=node_settings(make_cluster({}))["ensemble"]["bootstrap_managed"],
    ) as started:
        yield f"127.0.0.1:{started.admin_port}"


async def error_code(request: object) -> str:
    """Await a request that must fail, and return its error code."""
    with pytest.raises(KeeperError) as caught:
        await request  # type: ignore[misc]
    return caught.value.code


ACCESS = KeeperAccess(TOKEN)


async def change(client: KeeperClient, node: str, action: plans.MembershipAction) -> JsonObject:
    key = plans.operation_id("uid", 1, action)
    return await client.operate(ACCESS, node, operation_of(action), key, action.config_index)


async def test_client_parses_responses_from_a_real_node(client: KeeperClient, node: str) -> None:
    async def responses_with_an_ensemble() -> object:
        found = await query_members(client, ACCESS, {"zoo-0": node})
        return found.ensemble is not None and found

    responses = await async_wait_until(
        responses_with_an_ensemble, timeout_s=START_S, interval_s=0.05
    )
    status, ensemble = responses.nodes["zoo-0"], responses.ensemble
    assert (status.state, status.member_id, status.role) == ("member", 1, "leader")
    assert len(status.incarnation) == 32
    assert status.version
    assert ensemble.cluster_id == status.cluster_id
    assert (ensemble.leader_id, ensemble.settled, ensemble.is_joint) == (1, True, False)
    (member,) = ensemble.members
    assert member.votes
    assert member.active
    assert member.caught_up
    assert member.incarnation == status.incarnation
    assert ensemble.next_id == 2


async def test_admin_requests_against_a_real_node(client: KeeperClient, node: str) -> None:
    async def has_leader() -> bool:
        return bool((await client.status(ACCESS, node)).leader_id)

    await async_wait_until(has_leader, timeout_s=START_S, interval_s=0.05)
    index = (await client.members(ACCESS, node)).config_index
    send = partial(change, client, node)
    add = plans.AddLearner("zoo-1", "127.0.0.1:9", "0" * 32, "z", index)
    added = await send(add)
    assert await send(add) == added
    index = added["config_index"]
    learner = added["member_id"]
    assert await error_code(send(plans.PromoteLearner(learner, index))) == "NOT_CAUGHT_UP"
    assert await error_code(send(plans.ReplaceMember(1, learner, index))) == "NOT_CAUGHT_UP"
    index = (await send(plans.RemoveMember(learner, index)))["config_index"]
    assert await error_code(send(plans.RemoveMember(1, index))) == "LAST_VOTER"
    assert await error_code(send(plans.RemoveMember(99, index))) == "UNKNOWN_MEMBER"
    assert await error_code(send(plans.UpdateMember(1, "z", index - 1))) == "CONFIG_INDEX_STALE"
    assert (await send(plans.UpdateMember(1, "zone-1", index)))["changed"]
    operate = partial(client.operate, ACCESS, node)
    transfer = operate(operation_of(plans.TransferLeadership(1, 99, 1)), "uid/1/Test/t")
    assert await error_code(transfer) in {"TRANSFER_REJECTED", "UNKNOWN_MEMBER"}
    drained = await operate(operation_of(plans.DrainMember("zoo-0", "uid", 1)))
    undrained = await operate(operation_of(plans.UndrainMember("zoo-0", "uid", 1)))
    assert (drained["operation"], undrained["operation"]) == ("drain", "undrain")


async def test_finalization_raises_the_level_of_a_real_node(
    client: KeeperClient, tmp_path: Path
) -> None:
    pytest.importorskip("raftkeeper._engine", reason="the node is not built in this environment")
    (tmp_path / "sitecustomize.py").write_text(
        "from raftkeeper.server.basics import feature_level\nfeature_level.FEATURE_LEVEL += 1\n"
    )
    with cluster.Node(tmp_path / "node", admin=True) as upgraded:
        upgraded.kill()
        upgraded.environment["PYTHONPATH"] = str(tmp_path)
        upgraded.start()
        node = f"127.0.0.1:{upgraded.admin_port}"
        before = await query_members(client, ACCESS, {"zoo-0": node})
        assert before.ensemble is not None
        index, level = before.ensemble.config_index, before.ensemble.members[0].feature_level
        assert before.nodes["zoo-0"].ensemble_feature_level == level - 1
        too_high = change(client, node, plans.FinalizeUpgrade(level + 1, index))
        assert await error_code(too_high) == "FEATURE_LEVEL_TOO_LOW"
        await change(client, node, plans.FinalizeUpgrade(level, index))
        assert (await client.status(ACCESS, node)).ensemble_feature_level == level


async def test_wrong_token_is_rejected_and_hidden_from_repr(
    client: KeeperClient, node: str
) -> None:
    wrong = KeeperAccess("wrong")
    assert await error_code(client.status(wrong, node)) == "UNAUTHENTICATED"
    assert "wrong" not in repr(wrong)


async def test_member_certificate_must_match_the_ca_and_service_name(
    client: KeeperClient, tmp_path: Path
) -> None:
    now_ms = time.time_ns() // 1_000_000
    name = "zoo-members.ns.svc"
    ca = renew_authority({}, {}, "zoo", now_ms)
    keepers = Keepers(TOKEN)
    servers = KeeperServers(keepers, tmp_path)
    keeper = Node("zoo-0", "a:1", Disk("0" * 32), {})
    await servers.start("127.0.0.1", keeper, renew_leaf({}, ca, [name], now_ms), port=0)
    endpoint = servers.endpoint("zoo-0")
    try:
        good = KeeperAccess(TOKEN, trust(ca["tls.crt"]), name)
        assert (await client.status(good, endpoint)).role == "waiting"
        other_ca = renew_authority({}, {}, "zoo", now_ms)
        for bad in (
            KeeperAccess(TOKEN, trust(other_ca["tls.crt"]), name),
            KeeperAccess(TOKEN, trust(ca["tls.crt"]), "other.ns.svc"),
            KeeperAccess(TOKEN),
        ):
            assert await error_code(client.status(bad, endpoint)) == "UNREACHABLE"
    finally:
        await servers.stop_all()


async def test_timeout_or_invalid_response_is_reported_as_unreachable(
    client: KeeperClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(keeper_module, "STATUS_DEADLINE_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as unresponsive:
        host, port = unresponsive.getsockname()
        assert await error_code(client.status(ACCESS, f"{host}:{port}")) == "UNREACHABLE"
    assert await error_code(client.status(ACCESS, "127.0.0.1:9")) == "UNREACHABLE"

    async def page(request: web.Request) -> web.Response:
        return web.Response(text="<html>" * (keeper_module.RESPONSE_BYTES_MAX // 3))

    async def incomplete(request: web.Request) -> web.Response:
        return web.json_response({"leader_id": 1})

    app = web.Application()
    app.router.add_get("/v1/status", page)
    app.router.add_get("/v1/members", incomplete)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    host, port = runner.addresses[0]
    monkeypatch.setattr(keeper_module, "STATUS_DEADLINE_S", 10)
    assert await error_code(client.status(ACCESS, f"{host}:{port}")) == "UNREACHABLE"
    with pytest.raises(keeper_module.KeeperError, match="term: Field required"):
        await client.members(ACCESS, f"{host}:{port}")
    await runner.cleanup()


def test_invalid_ca_certificate_is_rejected_immediately() -> None:
    with pytest.raises(ssl.SSLError):
        trust("no certificate")


async def test_real_node_says_that_it_is_low_on_space(client: KeeperClient, tmp_path: Path) -> None:
    pytest.importorskip("raftkeeper._engine", reason="the node is not built in this environment")
    (tmp_path / "sitecustomize.py").write_text(
        "import shutil\nusage = shutil.disk_usage('/')._replace(used=43 << 30, free=7 << 30)\n"
        "shutil.disk_usage = lambda _path: usage\n"
    )
    low = cluster.Node(tmp_path / "node", admin=True)
    low.environment["PYTHONPATH"] = str(tmp_path)
    with low:
        # The node measures its volume in the background.
        wait_until(lambda: 'nearly-full",severity="warning"} 1' in low.http_get("/metrics"))
        responses = await query_members(client, ACCESS, {"zoo-0": f"127.0.0.1:{low.admin_port}"})
    assert responses.nodes["zoo-0"].disk_warning.endswith("(14%) free on its data disk")
