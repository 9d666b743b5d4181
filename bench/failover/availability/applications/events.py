"""The operations and failures that the applications go through."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from .deployments import SPARES, Deployment
from .probes import Probe, wait_until_served

QUIET_S = 5.0


@dataclass(frozen=True, slots=True)
class Event:
    """An operation or failure. `run` gets the slot of the member to which all applications are connected."""

    title: str
    run: Callable[[Deployment, Sequence[Probe], int], Awaitable[None]]
    per_year: int
    """How often the event occurs in the report's example year."""
    at_leader: bool = False
    """Whether the applications start at the leader, and not at a follower."""


async def _do_nothing(_deployment: Deployment, _probes: Sequence[Probe], _slot: int) -> None:
    await asyncio.sleep(QUIET_S)


async def _restart_all(deployment: Deployment, probes: Sequence[Probe], first: int) -> None:
    leader, followers = await deployment.wait_for_roles()
    for slot in dict.fromkeys((first, *followers, leader)):
        await asyncio.to_thread(deployment.servers[slot].stop)
        deployment.servers[slot].launch()
        await deployment.wait_for_roles()
        await wait_until_served(probes)


async def _scale(deployment: Deployment, _probes: Sequence[Probe], slot: int) -> None:
    for spare in SPARES:
        await deployment.add(spare)
    for leaving in (SPARES[-1], slot):
        await deployment.remove(leaving)


async def _kill(deployment: Deployment, probes: Sequence[Probe], slot: int) -> None:
    await asyncio.to_thread(deployment.servers[slot].kill)
    await wait_until_served(probes)
    deployment.servers[slot].launch()


async def _isolate(deployment: Deployment, probes: Sequence[Probe], slot: int) -> None:
    testbed = deployment.testbed
    await asyncio.to_thread(testbed.partition_atomically, slot, deployment.members - {slot})
    await wait_until_served(probes)
    await asyncio.to_thread(testbed.heal)


EVENTS = {
    "nothing": Event("No event", _do_nothing, 0),
    "restart": Event("Rolling restart", _restart_all, 12),
    "kill": Event("Killed leader", _kill, 6, at_leader=True),
    "isolate": Event("Isolated member", _isolate, 2),
    "scale": Event("Scaling to five and back", _scale, 2),
}
