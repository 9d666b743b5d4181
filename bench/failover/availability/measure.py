"""Run events against ensembles with the operator's settings, and record how long each client is interrupted."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from operator_defaults import render_config

from harness.faults.ensemble.controller import Ensemble
from harness.faults.ensemble.node import CLIENT_PORT

from ..testbed_process import run_on_testbed, running_ensemble
from .clients import Operation, create_znode, interrupted_s, running, spread_clients
from .events import EVENTS, Event, wait_until_served

ENSEMBLES = 2
"""The number of ensembles that run concurrently. Most of an event's time is spent waiting for timeouts."""
EVENT_DEADLINE_S = 180.0
AFTERMATH_S = 1.0
"""How long the clients keep running after recovery, in case the rejoining member interrupts them again."""


class ClientResult(NamedTuple):
    """The effect of one event on one client."""

    operation: Operation
    session_timeout_s: float
    interrupted_s: float
    sessions_lost: int


Repetition = list[ClientResult]
"""The results of all clients for one occurrence of an event."""


def measure_events(names: Sequence[str], repetitions: int) -> dict[str, list[Repetition]]:
    """Run each of the named events repeatedly, and return the results by name.

    Raises:
        UnsupportedError: This machine cannot run the testbed.
        MeasurementError: An ensemble or its clients did not recover from an event.
    """
    schedule = [name for name in names for _ in range(repetitions)]
    shares = [schedule[first::ENSEMBLES] for first in range(min(ENSEMBLES, len(schedule)))]
    results: dict[str, list[Repetition]] = {name: [] for name in names}
    with ThreadPoolExecutor(ENSEMBLES) as pool:
        futures = [
            pool.submit(run_on_testbed, _measure, len(share) * EVENT_DEADLINE_S, names=share)
            for share in shares
        ]
    for share, future in zip(shares, futures, strict=True):
        for name, rows in zip(share, future.result(), strict=True):
            results[name].append([ClientResult(*row) for row in rows])
    return results


async def _measure(directory: Path, names: Sequence[str]) -> list[Repetition]:
    config = directory / "raftkeeper.toml"
    config.write_text(render_config())
    async with running_ensemble(directory, {"config": config}) as ensemble:
        await create_znode((ensemble.nodes[await ensemble.leader()].host, CLIENT_PORT))
        return [await _measure_event(ensemble, EVENTS[name]) for name in names]


async def _measure_event(ensemble: Ensemble, event: Event) -> Repetition:
    clients = spread_clients({slot: (host, CLIENT_PORT) for slot, host in ensemble.addresses()})
    async with running(clients):
        await wait_until_served(clients)
        for client in clients:
            del client.successes_s[:-1]
        await event.run(ensemble, clients)
        await ensemble.wait_healthy(progress=False)
        await asyncio.sleep(AFTERMATH_S)
        await wait_until_served(clients)
    results = [
        ClientResult(
            client.operation,
            client.session_timeout_s,
            interrupted_s(client.successes_s),
            client.sessions_lost,
        )
        for client in clients
    ]
    longest_s = max(result.interrupted_s for result in results)
    print(f"{event.title}: the worst client was interrupted for {longest_s:.1f} s", flush=True)
    return results
