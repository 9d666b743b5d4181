"""A simulation of full nodes without random faults, which a test drives step by step."""

from dataclasses import replace
from typing import Any, ClassVar

from harness.sim.disk import DiskOptions
from harness.sim.full_node import FullNode
from harness.sim.machine import Machine
from harness.sim.network import NetworkOptions
from harness.sim.options import FaultIntervals, draw_options
from harness.sim.world import World
from raftkeeper.server.basics import limits
from raftkeeper.server.driver.driver import Driver

SECOND_US = 1_000_000


class ScriptedWorld(World):
    """Three members that have elected a leader. Keyword arguments override the `Options`."""

    opened: ClassVar[list[World]] = []
    """The simulations of the current test, which `conftest.py` closes."""

    def __init__(self, **overrides: Any) -> None:
        quiet = replace(
            draw_options(1),
            voters=3,
            spares=0,
            network=NetworkOptions(),
            disk=DiskOptions(),
            intervals=FaultIntervals(),
            mixed_releases=False,
            read_only_mode=False,
            window_count=64,
            apply_steps_max=600_000,
            log_stall_ms=int(limits.LOG_STALL_S * 1000),
            outage_tolerances_ms=(limits.OUTAGE_TOLERANCE_MS,),
        )
        super().__init__(replace(quiet, **overrides), level="node")
        self.opened.append(self)
        self.tcp.reset_per_mille = 0
        for machine in self.machines:
            machine.start()
        self.tcp.start()
        self.wait(1)

    @property
    def current_leader(self) -> Machine:
        leader = self.leader()
        assert leader is not None
        return leader

    def followers(self) -> list[Machine]:
        return [machine for machine in self.running() if machine is not self.leader()]

    def wait(self, seconds: float) -> None:
        self.loop.run_until(self.loop.now_us + int(seconds * SECOND_US))


def driver_of(machine: Machine) -> Driver:
    assert isinstance(machine.node, FullNode)
    return machine.node.driver
