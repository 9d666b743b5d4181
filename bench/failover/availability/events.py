"""The upgrades and failures whose cost is measured. Each one ends with all three members running again."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

from harness.faults.ensemble.controller import Ensemble
from harness.polling import async_wait_until
from raftkeeper.protocol import admin_routes

from ..testbed_process import MEMBERS
from .clients import Client

POLL_S = 0.05
HUNG_FSYNC_MS = 3_600_000
"""An fsync delay that outlasts any measurement."""

Fault = Callable[[Ensemble, Sequence[Client], int], Awaitable[None]]
"""A function that disrupts the member with the given number, and then repairs it."""


@dataclass(frozen=True, slots=True)
class Event:
    """An upgrade or failure that interrupts clients."""

    title: str
    run: Callable[[Ensemble, Sequence[Client]], Awaitable[None]]


async def wait_until_served(clients: Sequence[Client], *, avoiding: int = 0) -> None:
    """Wait until every client has completed another request, and none is connected to member number `avoiding`."""
    await async_wait_until(
        lambda: all(client.member not in {None, avoiding} for client in clients),
        "all clients are connected to healthy members",
        interval_s=POLL_S,
    )
    since_s = time.monotonic()
    await async_wait_until(
        lambda: all(client.has_succeeded_since(since_s) for client in clients),
        "all clients have completed a request",
        interval_s=POLL_S,
    )


async def _upgrade(ensemble: Ensemble, clients: Sequence[Client]) -> None:
    """Restart all members in the order of the operator's `decide/rollout.py`."""
    leader, followers = await ensemble.leader(), await ensemble.followers()
    for slot in (*followers, leader):
        if slot == leader:
            successor = await ensemble.member_id(followers[0])
            await ensemble.post(leader, admin_routes.TRANSFER_LEADERSHIP.path, {"to": successor})
        await ensemble.nodes[slot].shut_down()
        await _restart_after_clients_left(ensemble, clients, slot)


async def _rebalance(ensemble: Ensemble, clients: Sequence[Client], slot: int) -> None:
    """Make member `slot` disconnect a third of all clients, as when rebalancing after a restart."""
    await ensemble.post(slot, admin_routes.SHED.path, {"count": len(clients) // len(MEMBERS)})
    await wait_until_served(clients, avoiding=slot)


async def _crash(ensemble: Ensemble, clients: Sequence[Client], slot: int) -> None:
    await asyncio.to_thread(ensemble.nodes[slot].kill)
    await _restart_after_clients_left(ensemble, clients, slot)


async def _lose_zone(ensemble: Ensemble, clients: Sequence[Client], slot: int) -> None:
    await asyncio.to_thread(ensemble.testbed.isolate, slot)
    await wait_until_served(clients, avoiding=slot)
    await asyncio.to_thread(ensemble.testbed.heal)


async def _hang_disk(ensemble: Ensemble, clients: Sequence[Client], slot: int) -> None:
    ensemble.testbed.delay_syncs([slot], HUNG_FSYNC_MS)
    await wait_until_served(clients, avoiding=slot)
    ensemble.testbed.delay_syncs([slot], 0)


async def _restart_after_clients_left(
    ensemble: Ensemble, clients: Sequence[Client], slot: int
) -> None:
    await wait_until_served(clients, avoiding=slot)
    ensemble.nodes[slot].boot(founders=MEMBERS)
    await ensemble.wait_healthy(progress=False)


async def _on_leader(fault: Fault, ensemble: Ensemble, clients: Sequence[Client]) -> None:
    await fault(ensemble, clients, await ensemble.leader())


async def _on_follower(fault: Fault, ensemble: Ensemble, clients: Sequence[Client]) -> None:
    await fault(ensemble, clients, random.choice(await ensemble.followers()))


EVENTS = {
    "upgrade": Event("Rolling upgrade", _upgrade),
    "follower-crash": Event("Crash of a follower", partial(_on_follower, _crash)),
    "leader-crash": Event("Crash of the leader", partial(_on_leader, _crash)),
    "follower-zone": Event("Loss of a follower's zone", partial(_on_follower, _lose_zone)),
    "leader-zone": Event("Loss of the leader's zone", partial(_on_leader, _lose_zone)),
    "follower-disk": Event("Hung disk on a follower", partial(_on_follower, _hang_disk)),
    "leader-disk": Event("Hung disk on the leader", partial(_on_leader, _hang_disk)),
    "rebalance": Event("Rebalancing of clients", partial(_on_follower, _rebalance)),
}
