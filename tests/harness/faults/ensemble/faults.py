"""The faults of the ensemble schedule.

Each fault is a coroutine that breaks something, holds that state for a while, and repairs it. The
run then checks that
the ensemble recovers, and that writes continued if a majority remained.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass

from .controller import Ensemble, NotWellError
from .slow_link import Badness, SlowLink

HOLD_S = (1.0, 6.0)
FULL_DEADLINE_S = 90.0
"""The time allowed for the node to use up its preallocated log segments."""
TRANSFERS = 5
GRAY_HOLD_S = (6.0, 12.0)
"""Gray failures are detected by timeouts, so they last longer than the shortest session."""
HUNG_MS = 3_600_000


@dataclass(slots=True)
class Stage:
    """The context in which a fault runs."""

    ensemble: Ensemble
    rng: random.Random
    note: Callable[[str], None]
    """Adds a detail to the fault's line in the output."""
    renew_clients: Callable[[], None]
    """Makes all clients open new sessions."""

    async def hold(self) -> None:
        await asyncio.sleep(self.rng.uniform(*HOLD_S))

    async def hold_with_progress(self) -> None:
        """Hold a gray failure, and require acknowledged writes before it is repaired."""
        await asyncio.sleep(self.rng.uniform(*GRAY_HOLD_S))
        await self.ensemble.progress()

    async def a_leader(self) -> int:
        leader = await self.ensemble.leader()
        self.note(f"leader in slot {leader}")
        return leader

    async def a_follower(self) -> int:
        follower = self.rng.choice(await self.ensemble.followers())
        self.note(f"follower in slot {follower}")
        return follower

    async def anybody(self) -> int:
        return await (self.a_leader() if self.rng.random() < 0.5 else self.a_follower())


async def kill_leader(stage: Stage) -> None:
    await _kill(stage, await stage.a_leader())


async def kill_follower(stage: Stage) -> None:
    await _kill(stage, await stage.a_follower())


async def kill_all(stage: Stage) -> None:
    nodes = [stage.ensemble.nodes[slot] for slot in stage.ensemble.placed]
    for node in nodes:
        node.kill()
    stage.rng.shuffle(nodes)
    for node in nodes:
        node.boot()


async def kill_while_starting(stage: Stage) -> None:
    node = stage.ensemble.nodes[await stage.anybody()]
    for _ in range(3):
        node.kill()
        node.boot()
        await asyncio.sleep(stage.rng.uniform(0.1, 1.5))


async def freeze_leader(stage: Stage) -> None:
    await _freeze(stage, await stage.a_leader())


async def freeze_follower(stage: Stage) -> None:
    await _freeze(stage, await stage.a_follower())


async def cut_off_leader(stage: Stage) -> None:
    """Partition the leader from the other members, but not from the clients."""
    await _cut_off(stage, await stage.a_leader())


async def cut_off_follower(stage: Stage) -> None:
    await _cut_off(stage, await stage.a_follower())


async def isolate(stage: Stage) -> None:
    """Partition a node from both members and clients."""
    slot = await stage.anybody()
    stage.ensemble.lab.drop_clients(slot)
    await _cut_off(stage, slot)


async def cut_one_link(stage: Stage) -> None:
    """Partition two nodes from each other. Both can still reach the third."""
    slots = stage.rng.sample(sorted(stage.ensemble.placed), 2)
    stage.note(f"between slots {slots[0]} and {slots[1]}")
    stage.ensemble.lab.cut(slots[:1], slots[1:])
    await stage.hold()
    stage.ensemble.lab.heal()


async def drop_inbound(stage: Stage) -> None:
    """Drop all packets from other members to one node."""
    slot = await stage.anybody()
    stage.ensemble.lab.drop(slot, stage.ensemble.placed - {slot})
    await stage.hold()
    stage.ensemble.lab.heal()


async def drop_outbound(stage: Stage) -> None:
    """Drop all packets from one node to the other members."""
    slot = await stage.anybody()
    for other in stage.ensemble.placed - {slot}:
        stage.ensemble.lab.drop(other, {slot})
    await stage.hold()
    stage.ensemble.lab.heal()


async def slow_links(stage: Stage) -> None:
    """Add delay, jitter, loss or a bandwidth limit to all links of one node."""
    slot = await stage.anybody()
    bad = stage.rng.choice(
        (
            Badness(0.02, 0.01),
            Badness(0.1, 0.05),
            Badness(0.005, 0.004, loss=0.05),
            Badness(0.03, 0.0, bytes_per_s=100_000),
        )
    )
    await _degrade_links(stage, slot, bad, stage.hold)


async def limit_bandwidth(stage: Stage) -> None:
    """Give the leader's links less bandwidth than the load needs, behind a queue that holds several seconds."""
    bad = Badness(0.015, bytes_per_s=stage.rng.choice((40_000, 80_000)))
    await _degrade_links(stage, await stage.a_leader(), bad, stage.hold_with_progress)


async def _degrade_links(
    stage: Stage, slot: int, bad: Badness, hold: Callable[[], Awaitable[None]]
) -> None:
    others = sorted(stage.ensemble.placed - {slot})
    links = [SlowLink(slot, one, bad, random.Random(stage.rng.random())) for one in others]
    async with AsyncExitStack() as stack:
        for link in links:
            await stack.enter_async_context(link)
        await hold()
    carried = sum(link.carried for link in links)
    stage.note(f"{bad}; {carried:,} packets, {sum(link.lost for link in links):,} lost")
    if not carried:
        raise NotWellError("no packets crossed the degraded links")


async def stall_one_way(stage: Stage) -> None:
    """Stop data in one direction. TCP handshakes, acknowledgements and the other direction still work."""
    await _drop_one_way(stage, "-p", "tcp", "--tcp-flags", "PSH", "PSH")


async def drop_large_packets(stage: Stage) -> None:
    """Act as an MTU black hole. The limit is low because the load's writes are small."""
    await _drop_one_way(stage, "-m", "length", "--length", "400:65535")


async def _drop_one_way(stage: Stage, *match: str) -> None:
    lab, slot = stage.ensemble.lab, await stage.anybody()
    receivers, senders = stage.rng.sample([{slot}, stage.ensemble.placed - {slot}], 2)
    for receiver in receivers:
        lab.drop(receiver, senders, *match)
    await stage.hold_with_progress()
    dropped = sum(map(lab.count_dropped, receivers))
    stage.note(f"{dropped} packets from {sorted(senders)} to {sorted(receivers)} dropped")
    lab.heal()


async def slow_leader_disk(stage: Stage) -> None:
    await _delay_disk(stage, await stage.a_leader(), stage.rng.choice((200, 400)))


async def hang_disk(stage: Stage) -> None:
    await _delay_disk(stage, await stage.anybody(), HUNG_MS)


async def _delay_disk(stage: Stage, slot: int, delay_ms: int) -> None:
    ensemble = stage.ensemble

    async def has_other_leader() -> bool:
        return await ensemble.leader() != slot

    ensemble.lab.delay_syncs({slot}, delay_ms)
    await stage.hold_with_progress()
    await ensemble.until(has_other_leader, f"node {slot} transfers leadership")
    ensemble.lab.delay_syncs({slot}, 0)


async def slow_election(stage: Stage) -> None:
    """Kill the leader while persisting a vote takes longer than the election timeout."""
    ensemble = stage.ensemble
    leader = ensemble.nodes[await stage.a_leader()]
    ensemble.lab.delay_syncs(ensemble.placed, 300)
    await stage.hold()
    leader.kill()
    await stage.hold_with_progress()
    ensemble.lab.delay_syncs(ensemble.placed, 0)
    leader.boot()


async def fill_disk(stage: Stage) -> None:
    slot = await stage.anybody()
    ensemble = stage.ensemble

    async def rejects_writes() -> bool:
        status = await ensemble.status(slot)
        return status is not None and bool(status["disk"]["writes_rejected"])

    async def accepts_writes() -> bool:
        status = await ensemble.status(slot)
        return status is not None and not status["disk"]["writes_rejected"]

    ensemble.lab.fill(slot)
    try:
        await ensemble.until(rejects_writes, f"node {slot} rejects writes", FULL_DEADLINE_S)
        await stage.hold()
    finally:
        ensemble.lab.relieve(slot)
    await ensemble.until(accepts_writes, f"node {slot} accepts writes again")


async def lose_volume(stage: Stage) -> None:
    """Wipe a voter's disk, then add the node as a new member that replaces the old one."""
    ensemble = stage.ensemble
    slot = await stage.anybody()
    old = await ensemble.member_id(slot)
    ensemble.nodes[slot].kill()
    ensemble.serving.discard(slot)
    ensemble.placed.discard(slot)
    ensemble.nodes[slot].wipe()
    await ensemble.leader()
    new = await ensemble.join(slot)
    await ensemble.admin("member", "replace", str(old), str(new))
    ensemble.serving.add(slot)
    stage.note(f"member {old} was replaced by {new}")


async def restart_one_by_one(stage: Stage) -> None:
    """Do a rolling restart with SIGTERM, waiting for recovery after each node."""
    for slot in sorted(stage.ensemble.placed):
        node = stage.ensemble.nodes[slot]
        await node.shut_down()
        node.boot()
        await stage.ensemble.well(progress=False)


async def grow_and_shrink(stage: Stage) -> None:
    """Grow to five members, fail two of them, then remove two random members, possibly the leader."""
    ensemble = stage.ensemble
    free = [slot for slot in ensemble.nodes if slot not in ensemble.placed][:2]
    for slot in free:
        member = await ensemble.join(slot)
        await ensemble.admin("member", "promote", str(member))
        ensemble.serving.add(slot)
        await ensemble.well(progress=False)
    await _fail_two(stage)
    leaving = stage.rng.sample(sorted(ensemble.placed), len(free))
    stage.note(f"added slots {free}, removed {leaving}")
    for slot in leaving:
        member = await ensemble.member_id(slot)
        await ensemble.admin("member", "remove", str(member))
        ensemble.leave(slot)
        await ensemble.leader()


async def _fail_two(stage: Stage) -> None:
    """Kill the leader and freeze a follower at the same time."""
    ensemble = stage.ensemble
    dead = ensemble.nodes[await ensemble.leader()]
    frozen = ensemble.nodes[stage.rng.choice(sorted(ensemble.placed - {dead.slot}))]
    dead.kill()
    frozen.freeze()
    await stage.hold()
    dead.boot()
    frozen.thaw()
    await ensemble.well(progress=False)


async def transfer(stage: Stage) -> None:
    """Transfer leadership several times under load."""
    for _ in range(TRANSFERS):
        to = stage.rng.choice(await stage.ensemble.followers())
        member = await stage.ensemble.member_id(to)
        try:
            await stage.ensemble.admin("leader", "transfer", str(member))
        except NotWellError as error:
            # A transfer to a lagging follower may be rejected, which is not a failure.
            stage.note(str(error))
        await stage.ensemble.leader()


async def _kill(stage: Stage, slot: int) -> None:
    node = stage.ensemble.nodes[slot]
    node.kill()
    await stage.hold()
    node.boot()


async def _freeze(stage: Stage, slot: int) -> None:
    node = stage.ensemble.nodes[slot]
    node.freeze()
    await stage.hold()
    node.thaw()


async def _cut_off(stage: Stage, slot: int) -> None:
    stage.ensemble.lab.cut({slot}, stage.ensemble.placed - {slot})
    await stage.hold()
    stage.ensemble.lab.heal()


@dataclass(frozen=True, slots=True)
class Fault:
    name: str
    body: Callable[[Stage], Awaitable[None]]
    majority: bool = True
    """Whether a majority remains available, so that writes must continue."""


FAULTS = (
    Fault("leader killed", kill_leader),
    Fault("follower killed", kill_follower),
    Fault("all killed", kill_all, majority=False),
    Fault("killed while starting", kill_while_starting),
    Fault("leader frozen", freeze_leader),
    Fault("follower frozen", freeze_follower),
    Fault("leader partitioned", cut_off_leader),
    Fault("follower partitioned", cut_off_follower),
    Fault("isolated", isolate),
    Fault("one link cut", cut_one_link),
    Fault("inbound packets dropped", drop_inbound),
    Fault("outbound packets dropped", drop_outbound),
    Fault("slow links", slow_links),
    Fault("limited bandwidth", limit_bandwidth),
    Fault("one-way stall", stall_one_way),
    Fault("large packets lost", drop_large_packets),
    Fault("slow leader disk", slow_leader_disk),
    Fault("all disks slow", slow_election),
    Fault("disk hung", hang_disk),
    Fault("disk full", fill_disk),
    Fault("volume lost", lose_volume),
    Fault("restarted one by one", restart_one_by_one),
    Fault("3 to 5 to 3 members", grow_and_shrink),
    Fault("leadership transferred", transfer),
)
