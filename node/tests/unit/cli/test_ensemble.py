"""Tests for the `member`, `leader` and `snapshot` commands, against the real admin API and a fake ensemble."""

import asyncio
import hashlib
import json
import socket
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer, TestClient
from click.testing import Result
from tests.unit.admin.admin_node import TOKEN, AdminNode, serving
from tests.unit.admin.fake_ensemble import FakeEnsemble
from typer.testing import CliRunner

from raftkeeper.admin import snapshot_api
from raftkeeper.cli.app import app
from raftkeeper.cli.ensemble_tables import format_members, format_statuses
from raftkeeper.client.admin import Access, AdminClient, AdminError
from raftkeeper.diagnostics.leader import LeaderClient
from raftkeeper.process.daemon_threads import run_in_daemon_thread
from raftkeeper.protocol.member_reports import STALLED_DISK
from raftkeeper.raft import Remove
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL

Client = TestClient[Any, Any]


@pytest.fixture
def node(tmp_path: Path) -> AdminNode:
    """Return a node that is the leader of a fake three-member ensemble."""
    node = AdminNode(tmp_path, FakeEnsemble())
    node.open()
    return node


def endpoint(client: Client) -> str:
    return f"127.0.0.1:{client.server.port}"


def json_of(result: Result) -> Any:
    """Parse the command's JSON, skipping any log lines from the in-process node."""
    return json.loads(result.output[result.output.index("{\n") :])


async def run(endpoints: str, node: AdminNode, *arguments: str, timeout: str = "2") -> Result:
    """Run a CLI command in a thread, so that the event loop stays free to serve the admin API."""
    options = ["--endpoints", endpoints, "--token-file", str(node.token_file), "--timeout", timeout]
    return await asyncio.to_thread(CliRunner().invoke, app, [*arguments, *options])


async def test_status_lists_reachable_and_unreachable_endpoints(node: AdminNode) -> None:
    async with serving(node) as client:
        address = endpoint(client)
        result = await run(f"{address},127.0.0.1:1", node, "member", "list")
    assert result.exit_code == 0, result.output
    line = next(line for line in result.output.splitlines() if line.startswith(address))
    assert line.split() == [
        address,
        "1",
        "leader",
        "1",
        "3",
        "10",
        "10",
        "3",
        *f"1 of {FEATURE_LEVEL}".split(),
    ]
    assert "cannot reach 127.0.0.1:1: Connection refused" in result.output


@pytest.mark.parametrize(("columns", "tables"), [(80, 2), (120, 1)])
async def test_member_list_fits_the_terminal_with_the_guides_host_names(
    node: AdminNode, monkeypatch: pytest.MonkeyPatch, columns: int, tables: int
) -> None:
    monkeypatch.setenv("COLUMNS", str(columns))
    node.ensemble.silent, node.ensemble.config_index = {2}, 10**11
    async with serving(node) as client:
        listed = json_of(
            await run(endpoint(client), node, "member", "list", "--json", timeout="60")
        )
    for member in listed["members"]:
        member.update(address=f"keeper-{member['id']}.example.net:2888", zone="eu-west-1b")
    (status,) = listed["endpoints"].values()
    address = "keeper-1.example.net:8081"
    members, statuses = format_members(address, listed), format_statuses({address: status})
    assert max(map(len, f"{members}\n{statuses}".splitlines())) <= columns
    assert (members.count("ID "), statuses.count("ENDPOINT ")) == (tables, tables)
    assert members.count(".example.net:2888  eu-west-1b") == 3


async def test_status_shows_the_memory_warning(node: AdminNode) -> None:
    async with serving(node) as client:
        output = (await run(endpoint(client), node, "member", "list")).output
        assert f"{endpoint(client)}: memory warning: the state exceeds" in output


async def test_endpoint_url_with_a_non_http_scheme_is_rejected(node: AdminNode) -> None:
    async with serving(node) as client:
        result = await run(f"http://{endpoint(client)}", node, "member", "list", "--json")
        assert json_of(result)["endpoints"][f"http://{endpoint(client)}"]["role"] == "leader"
        rejected = await run(f"ftp://{endpoint(client)}", node, "member", "list")
    assert rejected.exit_code == 1
    assert "expected host:port" in rejected.output


@pytest.mark.parametrize("command", ["member list", "member drain", "snapshot create"])
async def test_output_is_json_only_with_the_json_flag(node: AdminNode, command: str) -> None:
    async with serving(node) as client:
        as_json = await run(endpoint(client), node, *command.split(), "--json")
        as_text = await run(endpoint(client), node, *command.split())
    assert (as_json.exit_code, as_text.exit_code) == (0, 0), as_json.output
    assert json_of(as_json)
    assert "{\n" not in as_text.output


async def test_connection_options_come_from_environment(node: AdminNode) -> None:
    async with serving(node) as client:
        variables = {
            "RAFTKEEPER_ADMIN_ENDPOINTS": endpoint(client),
            "RAFTKEEPER_ADMIN_TOKEN_FILE": str(node.token_file),
        }
        result = await asyncio.to_thread(CliRunner().invoke, app, ["member", "list"], env=variables)
    assert result.exit_code == 0, result.output


async def test_status_fails_if_no_endpoint_responds(node: AdminNode) -> None:
    result = await run("127.0.0.1:1", node, "member", "list")
    assert result.exit_code == 1


@pytest.mark.parametrize(("leader", "code"), [(2, 0), (0, 1)])
async def test_member_list_works_without_the_leader(tmp_path: Path, leader: int, code: int) -> None:
    node = AdminNode(tmp_path, FakeEnsemble(leader=leader))
    node.open()
    async with serving(node) as client:
        result = await run(endpoint(client), node, "member", "list")
        assert f"according to {endpoint(client)}" in result.output
    assert (result.exit_code, result.output.count("10.0.0.")) == (code, 3), result.output


async def test_malformed_response_is_reported_instead_of_printed(node: AdminNode) -> None:
    async def respond(_: web.BaseRequest) -> web.Response:
        return web.json_response({"identity": "not an object"})

    async with RawTestServer(respond) as server:
        for command in ("list", "drain", "undrain"):
            result = await run(f"127.0.0.1:{server.port}", node, "member", command)
            assert result.exit_code == 1
            assert "invalid response" in result.output


async def test_member_list_shows_unreachable_and_lagging_members(node: AdminNode) -> None:
    node.ensemble.silent, node.ensemble.lagging = {2}, {3}
    node.ensemble.ineligible = {3: "it is being drained"}
    async with serving(node) as client:
        result = await run(endpoint(client), node, "member", "list")
    assert result.exit_code == 0, result.output
    assert "Leader 1, term 3, config index 10" in result.output
    rows = [line.split() for line in result.output.splitlines() if "10.0.0." in line]
    assert [row[:3] for row in rows] == [
        ["1", "leader", "in-sync"],
        ["2", "voter", "unreachable"],
        ["3", "voter", "lagging"],
    ]
    assert "member 3 is not eligible to lead: it is being drained" in result.output


async def test_member_list_and_the_stop_verdict_name_a_stalled_disk(node: AdminNode) -> None:
    node.ensemble.hung_disks = node.ensemble.lagging = {3}
    node.ensemble.ineligible = {3: STALLED_DISK}
    async with serving(node) as client:
        result = await run(endpoint(client), node, "member", "list")
        members = json_of(await run(endpoint(client), node, "member", "list", "--json"))["members"]
    rows = [line.split() for line in result.output.splitlines() if "10.0.0." in line]
    assert rows[2][:5] == ["3", "voter", "stalled", "-", "-"]
    assert f"member 3 reports a fault ({STALLED_DISK})" in members[1]["stop"]["reason"]


async def test_membership_change_is_sent_to_the_leader(node: AdminNode, tmp_path: Path) -> None:
    (tmp_path / "follower").mkdir()
    follower = AdminNode(tmp_path / "follower", FakeEnsemble(own=2, leader=1))
    follower.open()
    async with serving(follower) as second, serving(node) as first:
        endpoints = f"{endpoint(second)},{endpoint(first)}"
        result = await run(endpoints, node, "member", "remove", "3", "--json")
    assert result.exit_code == 0, result.output
    assert json_of(result)["config_index"] == 11
    assert node.ensemble.done == [Remove(3)]
    assert not follower.ensemble.done


async def test_member_and_leader_subcommands_apply_their_changes(
    node: AdminNode,
) -> None:
    async with serving(node) as client:
        for arguments in (
            ("member", "add", "10.0.0.7:2888", "--zone", "b"),
            ("member", "promote", "4"),
            ("member", "add", "10.0.0.8:2888"),
            ("member", "replace", "2", "5"),
            ("member", "update", "3", "--zone", "c"),
            ("leader", "transfer", "3"),
        ):
            result = await run(endpoint(client), node, *arguments)
            assert result.exit_code == 0, result.output
    assert node.ensemble.membership.voters == {1, 3, 4, 5}
    third = node.ensemble.membership.member(3)
    assert third is not None
    assert (third.zone, third.address) == ("c", "10.0.0.3:2888")
    assert node.ensemble.transfers == [3]


async def test_rejection_is_reported_with_code_and_hint(node: AdminNode) -> None:
    async with serving(node) as client:
        stale = await run(endpoint(client), node, "member", "remove", "3", "--config-index", "9")
        node.ensemble.silent = {2}
        risky = await run(endpoint(client), node, "member", "remove", "3")
        forced = await run(endpoint(client), node, "member", "remove", "3", "--force")
    assert (stale.exit_code, risky.exit_code, forced.exit_code) == (1, 1, 0)
    assert "(CONFIG_INDEX_STALE)" in stale.stderr
    assert "(QUORUM_AT_RISK)" in risky.stderr
    assert "hint: " in risky.stderr
    assert node.ensemble.done == [Remove(3)]


async def test_wrong_token_fails_without_waiting_for_leader(node: AdminNode) -> None:
    async with serving(node) as client:
        node.token_file.with_name("other").write_text("not the right token\n")
        node.token_file = node.token_file.with_name("other")
        result = await run(endpoint(client), node, "member", "list", timeout="30")
    assert result.exit_code == 1
    assert "UNAUTHENTICATED" in result.stderr


async def test_membership_change_reports_why_the_leader_was_not_found(node: AdminNode) -> None:
    async with serving(node) as client:
        node.ensemble.leader = 0
        no_leader = await run(endpoint(client), node, "member", "remove", "2", timeout="0.2")
        node.ensemble.leader = 3
        other = await run(endpoint(client), node, "member", "remove", "2", timeout="0.2")
    assert "NO_LEADER" in no_leader.stderr
    assert "the leader is member 3" in other.stderr


async def test_failed_download_keeps_existing_file(node: AdminNode, tmp_path: Path) -> None:
    target = tmp_path / "backup.snap"
    async with serving(node) as client:
        assert (await run(endpoint(client), node, "snapshot", "create")).exit_code == 0
        download = AdminClient(Access((), TOKEN)).download
        await asyncio.to_thread(download, endpoint(client), "42-3", target)
        with pytest.raises(AdminError) as missing:
            await asyncio.to_thread(download, endpoint(client), "1-1", target)
    assert missing.value.code == "NOT_FOUND"
    assert target.read_bytes() == node.snapshotter.content
    assert [path.name for path in tmp_path.glob("backup*")] == ["backup.snap"]


async def test_corrupt_download_leaves_no_file(
    node: AdminNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    wrong = hashlib.sha256(b"other content").hexdigest()
    monkeypatch.setattr(snapshot_api, "compute_sha256", lambda *_: wrong)
    node.snapshotter.indexes *= 100  # the command retries until its timeout
    async with serving(node) as client:
        result = await run(
            endpoint(client), node, "backup", "create", str(tmp_path / "backup.snap")
        )
    assert result.exit_code == 1
    assert "is incomplete or corrupt" in result.stderr
    assert list(tmp_path.glob("backup*")) == []


async def test_drain_and_undrain_commands_toggle_the_draining_state(node: AdminNode) -> None:
    async with serving(node) as client:
        await run(endpoint(client), node, "member", "drain", "--no-leadership")
        assert (node.ensemble.draining, node.ensemble.leader) == (True, 1)
        await run(endpoint(client), node, "member", "undrain")
    assert not node.ensemble.draining


async def test_hung_member_does_not_delay_finding_the_leader(node: AdminNode) -> None:
    async with serving(node) as client:
        with socket.create_server(("127.0.0.1", 0)) as hung:
            endpoints = f"127.0.0.1:{hung.getsockname()[1]}", endpoint(client)
            admin = LeaderClient(Access(endpoints, TOKEN, timeout_s=3600))
            # The event loop joins the threads of `asyncio.to_thread`, so a failure would hang there for an hour.
            leader = await asyncio.wait_for(run_in_daemon_thread("find", admin.find_leader), 60)
    assert (leader.id, leader.endpoint) == (1, endpoints[1])
