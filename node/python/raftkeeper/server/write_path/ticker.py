"""The ticks of a node: short ones for the Raft core, and every quarter of a second the rest.

A node that is alone needs the slow ones only. A tick that comes late counts once, so a stall of the
machine neither starts an election by itself nor expires a session.
"""

import math

from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.logs import get_logger
from raftkeeper.server.write_path.driver import Driver
from raftkeeper.server.write_path.interfaces import Loop

log = get_logger(__name__)


class Ticker:
    """Gives a driver its ticks, until the driver stops."""

    def __init__(self, driver: Driver, loop: Loop, clock: Clock) -> None:
        self._driver = driver
        self._loop = loop
        self._clock = clock
        self._due_us = 0
        self._slow_due_us = 0
        patience_s = limits.DISK_STALL_ELECTIONS * self._election_s
        self._disk = DiskWatch(max(2, math.ceil(patience_s / limits.SLOW_TICK_S)))

    @property
    def _election_s(self) -> float:
        settings = self._driver.settings
        return settings.tick_s * settings.election_ticks

    def start(self) -> None:
        """Starts the driver, with a first tick at once."""
        self._driver.peering.start()
        self._due_us = self._clock.now_us()
        self._tick()

    def _tick(self) -> None:
        driver, now_us = self._driver, self._clock.now_us()
        if driver.stopped:
            return
        late_us = now_us - self._due_us
        if late_us > limits.LATE_TICK_S * 1_000_000:
            driver.metrics.late_ticks += 1
            log.warning(
                "loop.stalled", late_ms=late_us // 1000, effect="sessions get that much longer"
            )
        delay_s = limits.SLOW_TICK_S if driver.peering.is_alone else driver.settings.tick_s
        self._due_us = now_us + int(delay_s * 1_000_000)
        self._loop.call_later(delay_s, self._tick)
        driver.guarded(self._on_tick, now_us)

    def _on_tick(self, now_us: int) -> None:
        driver = self._driver
        driver.core.tick()
        driver.peering.tick()
        driver.serving_gate.follow_removal()
        driver.barriers.ask_again()
        driver.reconfigs.tick()
        driver.advance()
        # A little early rather than a whole Raft tick late.
        if now_us + driver.settings.tick_s * 500_000 >= self._slow_due_us:
            self._slow_due_us = now_us + int(limits.SLOW_TICK_S * 1_000_000)
            self._on_slow_tick(now_us)

    def _on_slow_tick(self, now_us: int) -> None:
        driver = self._driver
        driver.writer.tick()
        driver.check_disk_full()
        if driver.serving.is_set():
            driver.engine.tick(now_us)
            driver.peering.send_touches()
        if driver.peering.has_others:
            stalled = self._disk.look(driver.writer.under_way)
            ineligible = driver.writer.full or driver.installer.diverged or stalled
            driver.leader_placement.tick(ineligible=ineligible)
            # A leader that does not serve yet gains nothing by moving; a follower is not to become one.
            driver.peering.send_eligibility(
                driver.leader_placement.ineligible or driver.serving_gate.waits_for()
            )
            driver.installer.tick()
            driver.consistency.tick()
        driver.peering.drop_removed_links()
        if not driver.peering.levels.tick():  # one change of the membership at a time
            driver.peering.client_addresses.tick()
        if driver.draining:
            # Those whose sockets are still being closed are not gone either.
            left = driver.engine.drain(limits.DRAIN_PER_TICK)
            driver.clients_left = max(left, driver.clients.connected)
        driver.count_fsyncs()
        driver.advance()


class DiskWatch:
    """Notices a disk that hangs: the same write is under way at many slow ticks in a row.

    Ticks are counted and not time, so that a process that stood still does not blame its disk.
    """

    def __init__(self, looks_max: int) -> None:
        self.stalled = ""
        """What is wrong; '' while writes come to an end."""
        self._looks_max = looks_max
        self._number: int | None = None
        self._looks = 0

    def look(self, under_way: int | None) -> str:
        """`under_way`: the number that the disk is working for, None when it has nothing to do."""
        if under_way is None or under_way != self._number:
            self._number, self._looks = under_way, 0
            if self.stalled:
                log.warning("storage.goes_on", effect="this member may lead again")
            self.stalled = ""
            return ""
        self._looks += 1
        if self._looks >= self._looks_max and not self.stalled:
            self.stalled = "its disk does not finish a write"
            log.error(
                "storage.stalled", reason=self.stalled, effect="another member leads, if one can"
            )
        return self.stalled
