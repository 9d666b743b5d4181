"""Tests of the metrics, health and AdminServer endpoints."""

import asyncio
import json
import re
import socket
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from typing import Any

import aiohttp
import pytest
from prometheus_client.parser import text_string_to_metric_families
from tests.unit.admin.fake_node import build_view

from harness.engines import engine_with
from raftkeeper.admin.http_api import HttpApi
from raftkeeper.admin.http_commands import COMMANDS
from raftkeeper.admin.metric_catalog import COUNTER, DECLARATIONS
from raftkeeper.admin.prometheus import FAMILIES_PER_STEP, render_metrics
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.scheduler import Lane
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.settings import FOUR_LETTER_WORDS


@pytest.fixture
async def served() -> AsyncIterator[tuple[NodeView, str]]:
    """Serve a fake node and yield its view and base URL."""
    view = build_view()
    sock = socket.socket()
    sock.bind(("127.0.0.1", 0))
    api = HttpApi(view)
    await api.start(sock)
    yield view, f"http://127.0.0.1:{sock.getsockname()[1]}"
    await api.stop()


async def fetch(url: str) -> tuple[int, Any]:
    """Return the HTTP status and JSON body of a URL."""
    async with aiohttp.ClientSession() as session, session.get(url) as response:
        return response.status, json.loads(await response.text())


async def test_readiness_fails_with_a_reason_while_stopping(served: tuple[NodeView, str]) -> None:
    view, address = served
    assert (await fetch(f"{address}/health/ready"))[0] == 200
    view.stopping = "stopping"
    status, body = await fetch(f"{address}/health/ready")
    assert (status, body["ready"], body["reason"]) == (503, False, "stopping")


async def test_zabstate_needs_no_peer_address(served: tuple[NodeView, str]) -> None:
    view, address = served
    view.stopping = "stopping"
    status, body = await fetch(f"{address}/commands/zabstate")
    assert (status, body["election_address"]) == (200, {"all_addresses": []})


async def test_liveness_passes_while_data_is_loading(served: tuple[NodeView, str]) -> None:
    view, address = served
    view.parts = None
    assert (await fetch(f"{address}/health/live"))[0] == 200
    assert (await fetch(f"{address}/health/ready"))[0] == 503


async def test_readiness_fails_when_the_disk_is_full(served: tuple[NodeView, str]) -> None:
    """Creating a session is a write, so a member with a full disk must not receive new clients."""
    view, address = served
    assert view.parts is not None
    view.parts.writer.full = "no space"  # type: ignore[misc]
    status, body = await fetch(f"{address}/health/ready")
    assert (status, body["writes_rejected"]) == (503, "no space")
    assert "cannot create sessions" in body["reason"]


async def test_health_probes_report_an_expired_lease_and_stalled_storage(
    served: tuple[NodeView, str],
) -> None:
    """An expired lease or a stalled disk must fail the readiness probe.

    The liveness probe fails only if this member's disk hangs while the other members' disks work.
    """
    view, address = served
    parts: Any = view.parts
    parts.engine.read_only = True
    status, body = await fetch(f"{address}/health/ready")
    assert status == 503
    assert "lease" in body["reason"]
    parts.engine.read_only = False
    parts.driver.storage_health.stalled = parts.driver.storage_health.reported = "stalled"
    status, body = await fetch(f"{address}/health/ready")
    assert (status, body["reason"]) == (503, "stalled")
    assert (await fetch(f"{address}/health/live"))[0] == 200
    parts.driver.storage_health.why_restart = "hung"
    status, body = await fetch(f"{address}/health/live")
    assert (status, body["live"], body["reason"]) == (503, False, "hung")


@pytest.mark.parametrize("name", sorted(COMMANDS))
async def test_every_adminserver_command_succeeds(served: tuple[NodeView, str], name: str) -> None:
    _, address = served
    status, body = await fetch(f"{address}/commands/{name}")
    assert (status, body["command"], body["error"]) == (200, name, None)


@pytest.mark.parametrize(
    ("command", "method"),
    [
        ("connections", "connections"),
        ("dump", "sessions"),
        ("dump", "ephemerals"),
        ("watches", "watches"),
        ("watches_by_path", "watched_paths"),
    ],
)
async def test_long_list_responses_yield_to_the_event_loop(
    served: tuple[NodeView, str], command: str, method: str
) -> None:
    view, address = served
    assert view.parts is not None
    [row, *_] = getattr(view.parts.engine, method)()
    made = longest = 0

    def rows() -> Iterator[Any]:
        nonlocal made
        for _ in range(20 * limits.RESPONSE_CHUNK_PIECES):
            made += 1
            yield row

    async def watch_turns() -> None:
        nonlocal longest
        while True:
            before = made
            await asyncio.sleep(0)
            longest = max(longest, made - before)

    setattr(view.parts.engine, method, rows)
    watching = asyncio.create_task(watch_turns())
    status, body = await fetch(f"{address}/commands/{command}")
    watching.cancel()
    assert (status, body["error"], made) == (200, None, 20 * limits.RESPONSE_CHUNK_PIECES)
    assert 0 < longest <= limits.RESPONSE_CHUNK_PIECES


async def test_client_disconnect_mid_response_is_not_logged(
    served: tuple[NodeView, str], caplog: pytest.LogCaptureFixture
) -> None:
    """If every disconnect were logged, an unauthenticated client could flood the log."""
    view, address = served
    assert view.parts is not None
    [row, *_] = view.parts.engine.watches()
    over = asyncio.Event()

    def rows() -> Iterator[Any]:
        try:
            while True:
                yield row
        finally:
            over.set()

    setattr(view.parts.engine, "watches", rows)  # noqa: B010 - assignment would fail type checking
    async with aiohttp.ClientSession() as session:
        response = await session.get(f"{address}/commands/watches")
        await response.content.read(100)
        response.close()
    async with asyncio.timeout(30):
        await over.wait()
    assert [record.getMessage() for record in caplog.records] == []


async def test_pipelined_requests_do_not_delay_health_probes(
    served: tuple[NodeView, str],
) -> None:
    view, address = served
    view.scheduler.pause(Lane.HTTP)
    reader, writer = await asyncio.open_connection("127.0.0.1", int(address.rpartition(":")[2]))
    writer.write(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n" * 100)
    assert (await fetch(f"{address}/health/ready"))[0] == 200
    view.http_connections_evicted = 9
    view.scheduler.resume(Lane.HTTP)
    for _ in range(100):
        await reader.readuntil(b"\nraftkeeper_http_connections_evicted_total ")
        assert await reader.readline() == b"9.0\n"
    writer.close()


async def test_four_letter_whitelist_applies_to_http_commands_and_aliases(
    served: tuple[NodeView, str],
) -> None:
    view, address = served
    for name, command in COMMANDS.items():
        names = {name, name.upper(), *command.aliases}
        assert names & {*FOUR_LETTER_WORDS} <= {command.word} <= {*FOUR_LETTER_WORDS}
        view.config = build_view(whitelist=[*{*FOUR_LETTER_WORDS} - {command.word}]).config
        assert {(await fetch(f"{address}/commands/{one}"))[0] for one in names} == {403}


async def test_disabling_sensitive_commands_hides_paths_and_session_ids(
    served: tuple[NodeView, str],
) -> None:
    """With `cons`, `dump`, `wchc` and `wchp` disabled, no other command may reveal a path or session ID."""
    view, address = served
    words = {*FOUR_LETTER_WORDS} - {"cons", "dump", "wchc", "wchp"}
    view.config = build_view(whitelist=[*words]).config
    for name in COMMANDS:
        _, body = await fetch(f"{address}/commands/{name}")
        assert not re.search(r'session_id|/app/lock|"/a"', json.dumps(body)), name


async def test_alias_response_uses_the_full_command_name(served: tuple[NodeView, str]) -> None:
    _, address = served
    status, body = await fetch(f"{address}/commands/mntr")
    assert (status, body["command"], body["znode_count"]) == (200, "monitor", 7)
    assert (await fetch(f"{address}/commands/none"))[0] == 404


async def test_metrics_are_valid_prometheus_text_and_use_zookeeper_names() -> None:
    page = (await render_metrics(build_view())).decode()
    # Strip `_total`, because the prometheus_client parser appends it to every counter name.
    samples = {
        sample.name.removesuffix("_total"): sample.value
        for family in text_string_to_metric_families(page)
        for sample in family.samples
    }
    needed = (
        "znode_count watch_count ephemerals_count approximate_data_size num_alive_connections "
        "avg_latency open_file_descriptor_count packets_received outstanding_requests"
    ).split()
    assert [name for name in needed if name not in samples] == []
    assert (samples["packets_received"], samples["znode_count"]) == (1234, 7)
    assert "# TYPE proposal_count counter" in page


async def test_monotonic_metrics_are_declared_as_counters() -> None:
    view = build_view()
    assert view.parts is not None
    engine = engine_with()
    view.parts = replace(view.parts, engine=engine)
    lines = (await render_metrics(view)).decode().splitlines()
    kinds = dict(line.split()[2:] for line in lines if line.startswith("# TYPE"))
    counters = {declared.key for declared in DECLARATIONS if declared.kind == COUNTER}
    growing = {
        name
        for name in engine.metrics()
        if re.search(r"_count$|^groups_|_rejected$|_expired$", name)
    }
    gauges = {
        "writes_rejected",
        "watch_count",
        "znode_count",
        "ephemerals_count",
        "auth_failed_count",
    }
    watched = {f"node_{kind}_watch_count" for kind in ("created", "deleted", "changed", "children")}
    assert growing - gauges - watched <= counters
    assert {kinds[name] for name in watched} == {"summary"}


async def test_undeclared_metric_is_rejected() -> None:
    view = build_view()
    assert view.parts is not None
    engine: Any = view.parts.engine
    values = engine.metrics() | {"new_events": 1}
    engine.metrics = lambda: values
    with pytest.raises(LookupError, match="metric new_events is not declared"):
        await render_metrics(view)


async def test_latency_histogram_has_cumulative_buckets_in_seconds() -> None:
    page = (await render_metrics(build_view())).decode()
    lines = [
        line for line in page.splitlines() if line.startswith("raftkeeper_request_read_latency")
    ]
    assert lines == [
        'raftkeeper_request_read_latency_seconds_bucket{le="0.0001"} 3.0',
        'raftkeeper_request_read_latency_seconds_bucket{le="0.001"} 4.0',
        'raftkeeper_request_read_latency_seconds_bucket{le="+Inf"} 4.0',
        "raftkeeper_request_read_latency_seconds_count 4.0",
        "raftkeeper_request_read_latency_seconds_sum 0.0009",
    ]


async def test_metrics_scrape_yields_to_the_event_loop() -> None:
    scrape = asyncio.create_task(render_metrics(build_view()))
    turns = 0
    while not scrape.done():
        turns += 1
        await asyncio.sleep(0)
    assert turns >= scrape.result().count(b"# TYPE") // FAMILIES_PER_STEP > 1
