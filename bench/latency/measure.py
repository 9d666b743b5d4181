"""Warms up the ensembles under comparison, and then takes samples from each in turn."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from load import Measurement

from harness.block_device import Speed
from raftkeeper.bench.options import Load, Workload

from .parts import CONNECTIONS, Case, Part, Setup
from .results import BASELINE, ZOOKEEPER, Results, describe_change, summarize
from .systems import System

NODE_WARM_UP_S = 2.0
WARM_UP_ROUNDS = 3
"""How many times the warm-up runs through its workloads.

One round is not enough: each new workload makes the JVM discard code that it compiled for the earlier ones.
"""
PROBE_DELAY_MS = 50
"""The device latency used to check that writes wait for the device. It is far above normal write latency."""
NEW_RTT_WARM_UP_S = 5.0
"""The time that RaftKeeper's flow control needs to measure a changed round-trip time."""


def warm_up(setup: Setup, systems: Sequence[System]) -> None:
    """Run the warm-up workloads of `setup` on each system."""
    cases = setup.warm_up * WARM_UP_ROUNDS
    for system in systems:
        total_s = setup.jvm_warm_up_s if system.name == ZOOKEEPER else NODE_WARM_UP_S
        for case in cases:
            system.run(case, _load(case, total_s / len(cases)))


def measure(part: Part, systems: Sequence[System], log: Callable[[str], None]) -> Results:
    """Measure all cases of a part.

    Raises:
        RuntimeError: The device latency has no effect on one of the systems.
    """
    if any(case.disk.latency_ms for case in part.cases):
        for system in systems:
            _verify_device_latency(system)
    if part.znodes:
        for system in systems:
            system.preload(part.znodes)
    results: Results = {}
    rtt_ms = 0
    for case in part.cases:
        if case.rtt_ms != rtt_ms:
            rtt_ms = case.rtt_ms
            # Let the systems settle at the new round-trip time. They share one delay proxy, so the new delay applies
            # to all of them at once, and each needs load for only part of the warm-up period.
            for system in systems:
                system.run(case, _load(case, NEW_RTT_WARM_UP_S / len(systems)))
        earlier = {system.name: system.snapshots() for system in systems}
        samples = _sample(part, case, systems)
        results[case] = {
            one.name: summarize(case, samples[one.name], len(one.snapshots() - earlier[one.name]))
            for one in systems
        }
        for name, one in results[case].items():
            log(
                f"{case.title}: {name} {one.per_second:,.0f}/s, p50 {one.p50_ms:.2f} ms,"
                f" p99 {one.p99_ms:.2f} ms, CPU {one.cpu_us:,.0f} µs, {one.errors} errors"
            )
        if BASELINE in results[case]:
            log(f"{case.title}: {describe_change(results[case])}")
    return results


def _sample(part: Part, case: Case, systems: Sequence[System]) -> dict[str, list[Measurement]]:
    timing = part.timing
    applied = replace(
        _load(case, timing.measured_s), warm_up_s=timing.warm_up_s, drain_s=timing.drain_s
    )
    samples: dict[str, list[Measurement]] = {system.name: [] for system in systems}
    for turn in range(timing.samples):
        # Rotate the order, so that no system always follows the same one.
        first = turn % len(systems)
        for system in (*systems[first:], *systems[:first]):
            # Use the same seed for every system, so that all of them receive requests on the same random schedule.
            samples[system.name].append(system.run(case, replace(applied, seed=turn)))
    return samples


def _verify_device_latency(system: System) -> None:
    case = Case(Workload.SET, 20, Speed(PROBE_DELAY_MS))
    latency = system.run(case, _load(case, 0.5)).result.latency
    fastest_ms = latency.percentile_us(1) / 1000
    if fastest_ms < PROBE_DELAY_MS:
        raise RuntimeError(
            f"the device latency has no effect on {system.name}: a write took {fastest_ms:.1f} ms,"
            f" expected at least {PROBE_DELAY_MS} ms. Check that its servers sync their logs."
        )


def _load(case: Case, seconds: float) -> Load:
    return Load(case.workload, CONNECTIONS, case.rate, warm_up_s=0, measured_s=seconds)
