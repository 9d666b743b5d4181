"""Restores of any subset of the disks, from copies that were taken at different moments.

Raft's guarantees end here, and the ensemble may be left without a leader. Still, no leader or healthy member may stop,
the members that serve must share one history, no session may be issued twice, and a forced recovery must bring the
service back.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING
from unittest.mock import patch

from harness.engines import engine_with
from harness.faulty_files import FaultyFiles, Survival
from harness.sim.checkers.base import CheckerDispatcher
from harness.sim.checkers.one_history import OneHistory
from harness.sim.checkers.sessions import SessionIds
from harness.sim.core_node import ROOT
from harness.sim.full_node import RECORD_BYTES_MAX, SEGMENT_BYTES
from harness.sim.loop import WALL_START_MS
from harness.sim.machine import Machine
from raftkeeper.server.state import forced_recovery
from raftkeeper.server.state.forced_recovery import Survivor, recover_as_sole_member
from raftkeeper.server.state.recovered_state import TERM_CLOCK_START_S
from raftkeeper.storage import DataDirectory

if TYPE_CHECKING:
    from harness.sim.world import World

PAUSE_MAX_US = 900_000
"""The longest time between two steps: enough for an election and some writes."""
WATCH_US = 1_500_000
"""How long restored members get to do harm."""
RESTORE_MS = 60_000
"""The wall-clock time that a restore takes."""

Copies = dict[Machine, FaultyFiles]


class Restores:
    """Copies and restores the disks of a healthy ensemble while its clients continue."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("restores")
        self.members = [machine for machine in world.running() if machine.member]
        world.start_load(interval_us=40_000, value_bytes=10)
        # The simulated calendar starts before the date from which terms are counted.
        for machine in world.machines:
            machine.clock.wall_offset_ms = TERM_CLOCK_START_S * 1000 - WALL_START_MS

    def run(self) -> None:
        """Run one scenario, drawn from the seed."""
        rng = self._rng
        if any(machine.is_incomplete or machine.is_diverged for machine in self.members):
            return  # The member could fail at any time, when it notices the earlier fault.
        moments = []
        for _ in range(rng.between(1, 3)):
            moments.append(self.copy())
            rng.pick([self._pause, self.restart_leader, self.restart_all])()
            self._pause()
            self.take_snapshots(rng.sample(self.members, rng.below(len(self.members) + 1)))
            self._pause()
        restored = rng.sample(self.members, rng.between(1, len(self.members)))
        stopped = self.members if rng.happens(700) else restored
        self.restore({machine: rng.pick(moments)[machine] for machine in restored}, stopped)
        for machine in rng.sample(stopped, len(stopped)):
            machine.start()
            if rng.happens(700):
                self._pause()
        self.watch()
        if rng.happens(300):
            self.restart_leader()
            self.watch()
        self.force_recovery(rng.pick([machine for machine in self.members if machine.member]))

    def copy(self) -> Copies:
        """Return a copy of each member's disk, as a volume snapshot takes it."""
        return {machine: machine.files.copy() for machine in self.members}

    def restart_leader(self) -> None:
        leader = self._world.leader()
        if leader is not None:
            leader.crash(Survival.KILLED, "restarted")
            self._pause()
            leader.start()

    def restart_all(self) -> None:
        for machine in self.members:
            machine.crash(Survival.KILLED, "restarted")
        for machine in self.members:
            machine.start()

    def take_snapshots(self, machines: Sequence[Machine]) -> None:
        for machine in machines:
            if machine.node is not None and machine.loop is not None:
                machine.loop.soon(machine.node.take_snapshot)

    def restore(self, copies: Mapping[Machine, FaultyFiles], stopped: Sequence[Machine]) -> None:
        """Stop some machines, and replace the disks of those in `copies`. The caller starts them again."""
        world = self._world
        for machine in stopped:
            machine.crash(Survival.KILLED, "stopped for a restore")
        for machine, files in copies.items():
            machine.trace("restored", "from an older copy of its disk")
            machine.restore_files(files.copy())
        for machine in world.machines:
            machine.clock.wall_offset_ms += RESTORE_MS
            machine.is_rolled_back = True  # Any member may be the one whose history loses.
        self._replace_checkers()
        for machine in world.running():
            world.checks.assume(machine)

    def watch(self) -> None:
        self._world.loop.run_until(self._world.loop.now_us + WATCH_US)

    def force_recovery(self, survivor: Machine) -> None:
        """Make one member a new ensemble, let the others join with empty disks, and require that it serves."""
        world = self._world
        for machine in world.machines:
            if machine is not survivor:
                machine.wipe()
        survivor.crash(Survival.KILLED, "stopped for a forced recovery")
        options = world.options.draw_storage(self._rng, SEGMENT_BYTES, RECORD_BYTES_MAX)
        data = DataDirectory.open(
            ROOT, options, files=survivor.files, random_bytes=self._rng.octets
        )
        try:
            # The new zxids and session IDs come from the wall clock. The host's would make every run differ.
            with patch.object(forced_recovery, "SystemClock", survivor.clock):
                recover_as_sole_member(data, engine_with(), Survivor(1, survivor.address))
            identity = data.identity
        finally:
            data.close()
        assert identity is not None
        survivor.trace("recovered", f"as member {identity.member_id} of a new ensemble")
        survivor.bind(identity.member_id)
        survivor.incarnation = identity.incarnation
        survivor.is_rejected = survivor.is_rolled_back = False
        world.cluster_id = identity.cluster_id
        self._replace_checkers()
        world.require_recovery()

    def _replace_checkers(self) -> None:
        # The other checkers expect that nothing committed is ever lost.
        kept = [one for one in self._world.checks.checkers if isinstance(one, SessionIds)]
        self._world.checks = CheckerDispatcher(self._world, [OneHistory(), *kept])

    def _pause(self) -> None:
        self._world.loop.run_until(self._world.loop.now_us + self._rng.below(PAUSE_MAX_US))
