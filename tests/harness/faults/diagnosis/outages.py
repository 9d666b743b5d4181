"""Outages that are too long for the ensemble test, whose sessions must survive every fault."""

from __future__ import annotations

import asyncio

from harness.faults.ensemble.faults import Fault, FaultContext

from .expectations import Situation

OUTAGE_S = (30.0, 30.0)
"""The shortest outage for which an alert is promised within a minute."""
STALLS = 3
STALL_S = 4.0


async def hang_all_disks(context: FaultContext) -> None:
    context.victims += context.ensemble.members
    _set_disks(context, is_hung=True)
    await context.hold(OUTAGE_S)
    _set_disks(context, is_hung=False)


async def kill_majority(context: FaultContext) -> None:
    slots = (await context.pick_leader(), await context.pick_follower())
    for slot in slots:
        context.ensemble.nodes[slot].kill()
    await context.hold(OUTAGE_S)
    for slot in slots:
        context.ensemble.nodes[slot].boot()


async def stall_repeatedly(context: FaultContext) -> None:
    """Hang all disks several times, each time too briefly for a member to leave the state `serving`."""
    for _ in range(STALLS):
        _set_disks(context, is_hung=True)
        await asyncio.sleep(STALL_S)
        _set_disks(context, is_hung=False)
        await context.ensemble.progress()


OUTAGES = (
    Situation(Fault("all disks hung for 30 s", hang_all_disks)),
    Situation(Fault("majority down for 30 s", kill_majority)),
    Situation(Fault("repeated short stalls", stall_repeatedly)),
)


def _set_disks(context: FaultContext, *, is_hung: bool) -> None:
    for slot in context.ensemble.members:
        context.ensemble.testbed.devices[slot].hang(is_hung=is_hung)
