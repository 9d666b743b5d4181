"""The ticks of a node: short ones for the Raft core, and every quarter of a second the rest.

A node that is alone needs the slow ones only. A tick that comes late counts once, so a stall of the
machine neither starts an election by itself nor expires a session.
"""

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

    def start(self) -> None:
        """Starts the driver, with a first tick at once."""
        self._driver.peering.start()
        self._due_us = self._clock.now_us()
        self._tick()

    def _tick(self) -> None:
        driver, now_us = self._driver, self._clock.now_us()
        if driver.runner.stopped:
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
        driver.runner.guarded(self._on_tick, now_us)

    def _on_tick(self, now_us: int) -> None:
        driver = self._driver
        driver.core.tick()
        driver.peering.tick()
        driver.serving_gate.follow_removal()
        driver.barriers.ask_again()
        driver.reconfigs.tick()
        driver.leases.tick(now_us)
        driver.advance()
        # A little early rather than a whole Raft tick late.
        if now_us + driver.settings.tick_s * 500_000 >= self._slow_due_us:
            self._slow_due_us = now_us + int(limits.SLOW_TICK_S * 1_000_000)
            self._on_slow_tick(now_us)

    def _on_slow_tick(self, now_us: int) -> None:
        driver = self._driver
        driver.writer.tick()
        driver.check_disk_full()
        driver.storage_health.sample(driver.core, driver.writer.in_flight)
        driver.leases.follow_storage_health(now_us)
        if driver.serving.is_set():
            driver.engine.tick(now_us)
        if driver.peering.has_others:
            stalled = driver.storage_health.why_not_lead
            ineligible = driver.writer.full or driver.installer.diverged or stalled
            driver.leader_placement.tick(
                ineligible=ineligible, slow_disk=driver.disk_latency.is_slow
            )
            # A leader that does not serve yet gains nothing by moving; a follower is not to become one.
            driver.peering.send_eligibility(
                driver.leader_placement.ineligible or driver.serving_gate.waits_for()
            )
            driver.installer.tick()
            driver.consistency.tick()
        driver.memory_alarm.tick(is_current=driver.serving.is_set())
        driver.peering.drop_removed_links()
        if not driver.peering.levels.tick():  # one change of the membership at a time
            driver.peering.client_addresses.tick()
        if driver.draining:
            # Those whose sockets are still being closed are not gone either.
            left = driver.engine.drain(limits.DRAIN_PER_TICK)
            driver.clients_left = max(left, driver.clients.connected)
        driver.count_fsyncs()
        driver.disk_latency.tick(now_us)
        driver.advance()
