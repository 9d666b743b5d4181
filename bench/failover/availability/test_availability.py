"""Tests of the availability benchmark's clients, configuration and calculations."""

from __future__ import annotations

import asyncio
import tomllib

from operator_defaults import SPEC, render_config

from harness.cluster import Node
from harness.cluster.ports import HOST
from harness.polling import async_wait_until
from harness.tcp_proxy import TcpProxy
from raftkeeper.server.settings.config import Config

from . import clients
from .clients import AcknowledgedWrites, Address, Client, create_znode, interrupted_s, running
from .events import wait_until_served
from .measure import ClientResult, Repetition
from .report import render


def test_interruptions_are_added_up_and_normal_pauses_are_ignored() -> None:
    assert interrupted_s([0.0, 0.125, 1.125, 1.25, 1.375, 3.875]) == 3.5
    assert interrupted_s([0.0, 0.125, 0.25]) == 0


def test_read_is_stale_only_if_it_misses_a_write_at_least_one_second_old() -> None:
    acknowledged = AcknowledgedWrites([(10.0, 5), (11.5, 6)])
    assert not acknowledged.is_stale(4, now_s=10.5)
    assert acknowledged.is_stale(4, now_s=12.0)
    assert not acknowledged.is_stale(5, now_s=12.0)


def test_clients_start_evenly_spread_and_know_all_members() -> None:
    spread = clients.spread_clients({number: (HOST, number) for number in (1, 2, 3)})
    orders = [[next(client._members)[0] for _ in range(3)] for client in spread]
    assert all(sorted(order) == [1, 2, 3] for order in orders)
    assert sorted(order[0] for order in orders) == sorted([1, 2, 3] * (len(spread) // 3))


def _repetition(*writes_s: float, read_s: float = 0.0, lost: int = 0) -> Repetition:
    """Return results in which the clients with 10 s sessions are interrupted, and those with 30 s sessions are not."""
    return [
        *(ClientResult("write", 10, write_s, 0) for write_s in writes_s),
        ClientResult("read", 10, read_s, lost),
        ClientResult("write", 30, 0.0, 0),
        ClientResult("read", 30, 0.0, 0),
    ]


def test_report_shows_the_median_and_the_worst_repetition() -> None:
    upgrades = [_repetition(1, 3), _repetition(2, 10), _repetition(0, 2, lost=1)]
    page = render({"upgrade": upgrades, "leader-crash": [_repetition(1, 1, read_s=4)]}, "")
    assert (
        "| Rolling upgrade | 10 s | 3.0 / 10.0 | 2.0 / 6.0 | 0.0 / 0.0 | 0.0 / 0.0 | 1 of 9 |"
        in page
    )


def test_rendered_configuration_has_the_default_timing_of_the_node_and_no_tls() -> None:
    config = tomllib.loads(render_config())
    ensemble = config["ensemble"]
    assert ensemble["tick_ms"] * ensemble["election_ticks"] == SPEC.raft.election_timeout_ms
    assert ensemble["tick_ms"] == Config().ensemble.tick_ms
    assert ensemble["election_ticks"] == Config().ensemble.election_ticks
    assert "tls_certificate" not in config["peer"]


def test_client_leaves_a_silent_member_after_two_thirds_of_the_session_timeout() -> None:
    async def silence_its_member(address: Address) -> Client:
        await create_znode(address)
        async with TcpProxy(address) as first, TcpProxy(address) as second:
            proxies = {1: first, 2: second}
            members = [(number, (HOST, proxy.port)) for number, proxy in proxies.items()]
            client = Client("write", 3, members, AcknowledgedWrites())
            async with running([client]):
                await wait_until_served([client])
                silent = await async_wait_until(lambda: client.member)
                proxies[silent].freeze()
                await wait_until_served([client], avoiding=silent)
                proxies[silent].thaw()
        return client

    with Node() as node:
        client = asyncio.run(silence_its_member((HOST, node.port)))
    assert interrupted_s(client.successes_s) >= 2
