"""Tests of the admin API over HTTP."""

import asyncio
import hashlib
import re
from pathlib import Path
from typing import Any, cast

import pytest
from aiohttp.test_utils import TestClient
from tests.unit.admin.admin_node import TOKEN, AdminNode, serving
from tests.unit.admin.fake_ensemble import CLUSTER, FakeEnsemble, incarnation

from harness.polling import TIMEOUT_S
from raftkeeper.admin import membership_api, snapshot_api
from raftkeeper.admin.errors import Code
from raftkeeper.protocol.problems import HAS_LOST_FILES
from raftkeeper.server.basics import limits
from raftkeeper.storage.layout import SNAPSHOTS

Client = TestClient[Any, Any]
PAGE = Path(__file__).parents[4] / "docs" / "reference" / "admin-api.md"


@pytest.fixture
def node(tmp_path: Path) -> AdminNode:
    """Return the leader of a three-member ensemble."""
    node = AdminNode(tmp_path, FakeEnsemble())
    node.open()
    return node


async def error_of(client: Client, method: str, path: str, status: int, **more: Any) -> Any:
    """Send a request, assert its HTTP status, and return the error object."""
    async with client.request(method, path, **more) as response:
        assert response.status == status, await response.text()
        error = (await response.json())["error"]
        assert error["message"]
        assert error["hint"]
        return error


async def done(client: Client, method: str, path: str, **more: Any) -> Any:
    """Send a request, assert that it succeeds, and return the JSON body."""
    async with client.request(method, path, **more) as response:
        assert response.status == 200, await response.text()
        return await response.json()


CHANGE = {"If-Config-Index": "10"}
NEW = {"address": "10.0.0.7:2888"}


async def test_requests_without_a_valid_token_are_rejected(node: AdminNode) -> None:
    async with serving(node) as client:
        for authorization in ("", f"Bearer {TOKEN}x", "Bearer ", f"Basic {TOKEN}"):
            headers = {"Authorization": authorization}
            for method, path in (("GET", "/v1/status"), ("POST", "/v1/members"), ("GET", "/x")):
                error = await error_of(client, method, path, 401, headers=headers)
                assert error["code"] == "UNAUTHENTICATED"


async def test_non_utf8_token_returns_401(node: AdminNode) -> None:
    async with serving(node) as client:
        reader, writer = await asyncio.open_connection(client.host, client.port)
        writer.write(b"GET /v1/status HTTP/1.0\r\nAuthorization: Bearer \xff\xfe\r\n\r\n")
        result = await asyncio.wait_for(reader.read(), TIMEOUT_S)
        writer.close()
    assert result.split()[1] == b"401"


async def test_token_is_rotated_without_a_restart(node: AdminNode) -> None:
    async with serving(node) as client:
        new = {"Authorization": "Bearer another one that is new"}
        node.token_file.write_text(f"{TOKEN}\nanother one that is new\n")
        await done(client, "GET", "/v1/status", headers=new)
        await done(client, "GET", "/v1/status")
        node.token_file.write_text("another one that is new\n")
        await error_of(client, "GET", "/v1/status", 401)
        node.token_file.unlink()
        await error_of(client, "GET", "/v1/status", 401, headers=new)


async def test_status_is_available_before_the_node_joins(tmp_path: Path) -> None:
    node = AdminNode(tmp_path, FakeEnsemble(own=0))
    async with serving(node) as client:
        status = await done(client, "GET", "/v1/status")
        assert (status["role"], status["ready"]) == ("waiting", False)
        assert status["identity"] == {
            "state": "waiting",
            "cluster_id": "",
            "member_id": 0,
            "incarnation": incarnation(0).hex(),
            "recovery_epoch": 0,
        }
        error = await error_of(client, "GET", "/v1/members", 503)
        assert error["code"] == "NOT_SERVING"
        assert await done(client, "GET", "/v1/snapshot") == {"snapshots": []}


async def test_huge_integers_and_deep_nesting_return_400(node: AdminNode) -> None:
    """These inputs make Python's parsers raise unusual exceptions. The API must return 400, not 500."""
    many = "9" * 5000
    async with serving(node) as client:
        await done(client, "POST", "/v1/snapshot")
        for method, path, more in (
            ("DELETE", f"/v1/members/{many}", {"headers": CHANGE}),
            ("DELETE", "/v1/members/2", {"headers": {"If-Config-Index": many}}),
            ("POST", "/v1/members", {"headers": CHANGE, "data": "[" * 60_000}),
            ("GET", "/v1/snapshot/newest", {"headers": {"Range": f"bytes={many}-"}}),
        ):
            error = await error_of(client, method, path, 400, **more)
            assert error["code"] == "BAD_REQUEST"
            assert len(error["message"]) < 200


async def test_status_is_available_without_a_leader(node: AdminNode) -> None:
    node.ensemble.leader = 0
    async with serving(node) as client:
        status = await done(client, "GET", "/v1/status")
    assert (status["role"], status["leader_id"], status["term"]) == ("follower", 0, 3)
    assert status["identity"]["cluster_id"] == CLUSTER.hex()
    assert [member["id"] for member in status["config"]] == [1, 2, 3]
    assert status["config_index"] == 10
    assert (status["last_term"], status["draining"]) == (3, False)
    assert (status["leader_age_ms"], status["corruption"]) == (700, "")
    assert status["fallen_behind"] is False
    assert status["digest"] == {"index": 42, "value": "0000000000d16e57"}


async def test_status_reports_lost_files_without_a_leader(node: AdminNode) -> None:
    node.ensemble.leader = 0
    async with serving(node) as client:
        assert (await done(client, "GET", "/v1/status"))["disk"]["lost_files"] == ""
        cast("Any", node.view.parts).retention.missing_files.problem = HAS_LOST_FILES
        assert (await done(client, "GET", "/v1/status"))["disk"]["lost_files"] == HAS_LOST_FILES


async def test_member_list_includes_replication_progress(node: AdminNode) -> None:
    async with serving(node) as client:
        members = await done(client, "GET", "/v1/members?linearizable=1")
        assert (members["leader_id"], members["config_index"]) == (1, 10)
        row = members["members"][1]
        assert (row["id"], row["role"], row["match_index"], row["last_contact_ms"]) == (
            (2, "voter", 10, 5)
        )
        node.ensemble.leader_confirmed = False
        error = await error_of(client, "GET", "/v1/members?linearizable=1", 503)
        assert error["code"] == "NO_LEADER"
        await done(client, "GET", "/v1/members")
        node.ensemble.leader = 2
        error = await error_of(client, "GET", "/v1/members?linearizable=1", 421)
        assert (error["leader_id"], error["leader_address"]) == (2, "10.0.0.2:2888")


async def test_retry_with_the_same_operation_id_returns_the_cached_result(
    node: AdminNode,
) -> None:
    async with serving(node) as client:
        headers = {**CHANGE, "Op-Id": "add-7"}
        first, second = await asyncio.gather(
            *(done(client, "POST", "/v1/members", json=NEW, headers=headers) for _ in range(2))
        )
        third = await done(
            client, "POST", "/v1/members", json={**NEW, "timeout_ms": 9}, headers=headers
        )
        assert first == second == third
        assert first["changed"]
        assert len(node.ensemble.done) == 1
        other = {"address": "10.0.0.8:2888"}
        error = await error_of(client, "POST", "/v1/members", 409, json=other, headers=headers)
        assert error["code"] == "OPERATION_ID_REUSED"


async def test_rejected_operation_can_be_retried_with_the_same_id(node: AdminNode) -> None:
    node.ensemble.lagging = {4}
    async with serving(node) as client:
        await done(client, "POST", "/v1/members", json=NEW, headers=CHANGE)
        headers = {"If-Config-Index": "11", "Op-Id": "promote-4"}
        error = await error_of(client, "POST", "/v1/members/4/promote", 409, headers=headers)
        assert error["code"] == "NOT_CAUGHT_UP"
        node.ensemble.lagging = set()
        await done(client, "POST", "/v1/members/4/promote", headers=headers)


async def test_oldest_operation_ids_are_evicted_when_the_result_cache_is_full(
    node: AdminNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(membership_api, "CACHED_RESULTS_MAX", 2)
    ids = membership_api.OperationIds()

    async def work() -> dict[str, Any]:
        return {}

    for number in range(4):
        await ids.run(str(number), "same", work)
    assert [(await ids.run(name, "same", work))[1] for name in ("3", "0")] == [True, False]


async def test_membership_change_requires_the_current_config_index(node: AdminNode) -> None:
    async with serving(node) as client:
        error = await error_of(client, "DELETE", "/v1/members/3", 428)
        assert error["code"] == "CONFIG_INDEX_REQUIRED"
        headers = {"If-Config-Index": "9"}
        error = await error_of(client, "DELETE", "/v1/members/3", 412, headers=headers)
        assert (error["code"], error["config_index"]) == ("CONFIG_INDEX_STALE", 10)
        assert not node.ensemble.done


async def test_membership_endpoints_add_replace_promote_update_and_remove_members(
    node: AdminNode,
) -> None:
    async with serving(node) as client:

        async def change(method: str, path: str, **body: Any) -> Any:
            headers = {"If-Config-Index": str(node.ensemble.config_index)}
            return await done(client, method, path, json=body, headers=headers)

        await change("POST", "/v1/members", address="10.0.0.7:2888", zone="b", priority=3)
        await change("POST", "/v1/members/replace", old=3, new=4)
        await change("POST", "/v1/members", address="10.0.0.8:2888", role="learner")
        await change("POST", "/v1/members/5/promote")
        await change("PATCH", "/v1/members/5", address="10.0.0.9:2888")
        await change("DELETE", "/v1/members/2")
    assert node.ensemble.membership.voters == {1, 4, 5}
    four, five = node.ensemble.membership.members[1:]
    assert (four.zone, four.priority, five.address) == ("b", 3, "10.0.0.9:2888")


async def test_malformed_request_error_names_the_field(node: AdminNode) -> None:
    async with serving(node) as client:
        for body, word in (
            (b"{", "JSON"),
            (b"[]", "object"),
            (b'{"adress": "h:1"}', "adress"),
            (b'{"zone": "a"}', "address"),
            (b'{"address": 1}', "a valid string"),
            (b'{"address": "h"}', "host:port"),
            (b'{"address": "h:1", "incarnation": "12"}', "incarnation"),
            (b'{"address": "h:1", "timeout_ms": 0}', "timeout_ms"),
            (b'{"address": "h:1", "role": "voter"}', "learner"),
            (b"\xff", "JSON"),
        ):
            error = await error_of(client, "POST", "/v1/members", 400, data=body, headers=CHANGE)
            assert word in error["message"] + error["hint"], error
        await error_of(client, "POST", "/v1/members/x/promote", 400, headers=CHANGE)
        await error_of(client, "DELETE", "/v1/members/2?force=yes", 400, headers=CHANGE)
        await error_of(client, "GET", "/v1/nothing", 404)
        await error_of(client, "PUT", "/v1/status", 404)
    assert not node.ensemble.done


async def test_drain_continues_if_leadership_transfer_fails(
    node: AdminNode,
) -> None:
    async with serving(node) as client:
        result = await done(client, "POST", "/v1/drain")
        assert (result["leadership"], result["clients_left"], result["leader_id"]) == ("", 0, 2)
        assert (node.ensemble.draining, node.ensemble.drained) == (True, True)
        await done(client, "POST", "/v1/drain", json={"leadership": False})
        assert not node.ensemble.drained
        await done(client, "DELETE", "/v1/drain")
        assert not node.ensemble.draining
        node.ensemble.leader, node.ensemble.hangs = 1, True
        result = await done(client, "POST", "/v1/drain")
        assert result["leadership"].startswith("kept: ")
        assert result["clients_left"] == 0


async def test_repeating_a_load_shedding_round_disconnects_no_more_clients(
    node: AdminNode,
) -> None:
    node.ensemble.clients = 9
    async with serving(node) as client:
        for expected in (4, 0):
            result = await done(
                client, "POST", "/v1/shed", json={"count": 4, "round": 1, "imbalance": 9}
            )
            assert result["shed"] == expected
        assert (await done(client, "POST", "/v1/shed", json={"count": 7}))["shed"] == 5
        rounds = (await done(client, "GET", "/v1/status"))["shed_rounds"]
    assert [(row["number"], row["imbalance"], row["shed"]) for row in rounds] == [
        (1, 9, 4),
        (2, 0, 5),
    ]


async def test_load_shedding_requires_a_valid_count_and_a_leader(node: AdminNode) -> None:
    async with serving(node) as client:
        for body in ({}, {"count": 0}, {"count": -1}, {"count": 501}):
            await error_of(client, "POST", "/v1/shed", 400, json=body)
        node.ensemble.leader = 0
        error = await error_of(client, "POST", "/v1/shed", 503, json={"count": 1})
    assert (error["code"], node.ensemble.rounds) == ("NO_LEADER", ())


async def test_leadership_is_transferred_to_the_requested_member(node: AdminNode) -> None:
    async with serving(node) as client:
        result = await done(client, "POST", "/v1/leader/transfer", json={"to": 3})
        assert (result["leader_id"], result["changed"]) == (3, True)
        again = await done(client, "POST", "/v1/leader/transfer", json={"to": 3, "from": 1})
        assert not again["changed"]


async def test_snapshot_download_includes_its_digest(node: AdminNode) -> None:
    content = node.snapshotter.content
    async with serving(node) as client:
        await error_of(client, "GET", "/v1/snapshot/newest", 404)
        taken = await done(client, "POST", "/v1/snapshot")
        assert taken == {"id": "42-3", "index": 42, "term": 3, "bytes": 3_000_000, "zxid": "0x2a"}
        listed = await done(client, "GET", "/v1/snapshot")
        assert [found["id"] for found in listed["snapshots"]] == ["42-3"]
        for name in ("42-3", "newest"):
            async with client.get(f"/v1/snapshot/{name}") as response:
                assert await response.read() == content
                digest = response.headers["Snapshot-SHA256"]
                assert digest == hashlib.sha256(content).hexdigest()
        headers = {"Range": "bytes=2999990-"}
        async with client.get("/v1/snapshot/42-3", headers=headers) as response:
            assert (response.status, await response.read()) == (206, content[-10:])
        headers = {"Range": "bytes=3000000-"}
        await error_of(client, "GET", "/v1/snapshot/42-3", 400, headers=headers)
        for name in ("42-4", "../token", "x"):
            await error_of(client, "GET", f"/v1/snapshot/{name}", 404)


async def test_deleted_snapshot_is_taken_again(node: AdminNode) -> None:
    node.snapshotter.indexes = [42, 42]
    async with serving(node) as client:
        await done(client, "POST", "/v1/snapshot")
        (file,) = (node.view.config.storage.data_dir / SNAPSHOTS).iterdir()
        file.unlink()
        assert (await done(client, "POST", "/v1/snapshot"))["index"] == 42
    assert file.exists()


async def test_request_gives_up_on_snapshots_that_never_reach_its_entry(node: AdminNode) -> None:
    node.snapshotter.indexes = [41] * 10
    async with serving(node) as client:
        error = await error_of(client, "POST", "/v1/snapshot", 500)
    assert "no durable snapshot of entry 42 after 3 attempts" in error["message"]
    assert len(node.snapshotter.indexes) == 7


async def test_snapshots_are_found_after_the_working_directory_has_changed(
    node: AdminNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    storage = node.view.config.storage
    monkeypatch.chdir(storage.data_dir.parent)
    relative = storage.model_copy(update={"data_dir": Path(storage.data_dir.name)})
    node.view.config = node.view.config.model_copy(update={"storage": relative})
    async with serving(node) as client:
        monkeypatch.chdir(storage.data_dir)
        assert (await done(client, "POST", "/v1/snapshot"))["index"] == 42


async def test_stalled_snapshot_download_releases_its_slot(
    node: AdminNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_api, "DOWNLOADS_MAX", 1)
    monkeypatch.setattr(limits, "DOWNLOAD_STALL_S", 0.1)
    node.snapshotter.content = bytes(32 << 20)  # more than the sockets buffer
    async with serving(node) as client, asyncio.timeout(60):
        await done(client, "POST", "/v1/snapshot")
        async with client.get("/v1/snapshot/newest"):
            status = 429
            while status == 429:
                async with client.get("/v1/snapshot/1-1") as response:
                    status = response.status
    assert status == 404


@pytest.mark.parametrize("header", ["", "Report-Progress: true\r\n"])
async def test_snapshot_may_outlast_its_timeout_while_it_advances(
    node: AdminNode, monkeypatch: pytest.MonkeyPatch, header: str
) -> None:
    # The steps and the checks share an event loop, so a busy machine delays both alike.
    monkeypatch.setattr(limits, "STALL_CHECK_S", 0.005)
    node.snapshotter.pauses_s = [0.005] * 50
    body = '{"timeout_ms": 100}'
    async with serving(node) as client:
        reader, writer = await asyncio.open_connection(client.host, client.port)
        writer.write(
            f"POST /v1/snapshot HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {TOKEN}\r\n{header}"
            f"Connection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
        )
        response = await asyncio.wait_for(reader.read(), TIMEOUT_S)
        writer.close()
    assert b"HTTP/1.1 200" in response
    assert (b"/50 Writing a snapshot" in response) == bool(header)


async def test_stalled_snapshot_times_out(node: AdminNode) -> None:
    node.snapshotter.pauses_s = [0, TIMEOUT_S]
    async with serving(node) as client:
        error = await error_of(client, "POST", "/v1/snapshot", 504, json={"timeout_ms": 10})
    assert error["message"] == "the snapshot made no progress for 10 ms"


async def test_failed_snapshot_returns_500(node: AdminNode) -> None:
    node.snapshotter.works = False
    async with serving(node) as client:
        error = await error_of(client, "POST", "/v1/snapshot", 500)
        assert error["code"] == "SNAPSHOT_FAILED"


async def test_snapshot_is_retaken_if_the_first_one_is_out_of_date(
    node: AdminNode,
) -> None:
    node.snapshotter.indexes = [40, 45]
    async with serving(node) as client:
        assert (await done(client, "POST", "/v1/snapshot"))["index"] == 45


def test_every_error_code_is_documented_with_its_http_status() -> None:
    rows = re.findall(r"^\| `([A-Z_]+)` \| (\d+) \|", PAGE.read_text(), re.MULTILINE)
    assert {name: int(status) for name, status in rows} == {c.name: c.status for c in Code}


@pytest.mark.parametrize(
    ("target", "body", "message"),
    [
        ("POST /v1/shed", {}, "required field 'count' is missing"),
        ("POST /v1/shed", {"count": "1"}, "'count' must be a valid integer, not '1'"),
        ("POST /v1/shed", {"count": True}, "'count' must be a valid integer, not True"),
        ("POST /v1/shed", {"count": 1.0}, "'count' must be a valid integer, not 1.0"),
        ("POST /v1/shed", {"count": None}, "'count' must be a valid integer, not None"),
        ("POST /v1/shed", {"count": 501}, "'count' must be less than or equal to 500, not 501"),
        ("POST /v1/shed", {"count": {"token": "canary"}}, "integer, not an object"),
        ("POST /v1/shed", {"count": 1, "token": "canary"}, "unknown field 'token'"),
        ("POST /v1/drain", {"leadership": 0}, "'leadership' must be a valid boolean, not 0"),
        ("POST /v1/leader/transfer", {"from_": 1}, "unknown field 'from_'"),
        ("POST /v1/leader/transfer", {"from": -1}, "'from' must be greater than or equal to 0"),
        ("POST /v1/members", {"address": "\ud800"}, "'address' must be a valid string"),
        ("POST /v1/members", {"address": "a:1", "role": "voter"}, "'role' must be 'learner'"),
        ("POST /v1/members", {"address": "a:1", "role": "\ud800"}, "'role' must be"),
        ("POST /v1/superuser-token", {"purpose": "a\n"}, "'purpose' must be one line of text"),
        ("POST /v1/superuser-token", {"purpose": "a" * 1025}, "at most 1024 characters"),
        ("DELETE /v1/members/2.0", None, "'id' must be a valid integer, not '2.0'"),
        ("DELETE /v1/members/2?force=on", None, "'force' must be a valid boolean, not 'on'"),
        ("GET /v1/events?limit=1_0", None, "'limit' must be a valid integer, not '1_0'"),
        ("GET /v1/status?token=canary", None, "unknown query parameter 'token'"),
        ("GET /v1/znode?path=/a/", None, "'path' must be an absolute path"),
    ],
)
async def test_invalid_parameter_is_rejected_with_its_name_and_requirement(
    node: AdminNode, target: str, body: object, message: str
) -> None:
    method, path = target.split()
    async with serving(node) as client:
        error = await error_of(client, method, path, 400, json=body, headers=CHANGE)
    assert message in error["message"]
    assert "canary" not in str(error)
