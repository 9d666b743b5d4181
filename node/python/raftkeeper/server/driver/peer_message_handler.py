"""Dispatches events from the peer transport to the driver's components.

Raft messages and forwarded request batches run the driver immediately. Other events are coalesced into one driver
run per event loop iteration.
"""

from raftkeeper.raft import Append, InvalidMessage, MemberId, Message
from raftkeeper.server.driver.driver import Driver
from raftkeeper.server.interfaces import (
    Capacity,
    ControlMessage,
    Demand,
    Digest,
    DiskReport,
    Eligibility,
    ForwardedBatch,
    LeaseGrant,
    ReconfigRequest,
    ReconfigResult,
    Touches,
)
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.storage import SnapshotMeta

log = get_logger(__name__)


class PeerMessageHandler:
    """Passes messages and connection events from the peer transport to the driver's components.

    It implements `server.interfaces.PeerHandler`.
    """

    def __init__(self, driver: Driver) -> None:
        self._driver = driver

    def on_message(self, message: Message) -> None:
        """Pass a Raft message to the core.

        While the disk is full, appends that carry entries are dropped, as if the network had lost them.
        """
        driver, writer = self._driver, self._driver.writer
        has_no_room = writer.full or (writer.expects_space and not writer.available_bytes)
        if (
            driver.runner.stopped
            or (has_no_room and isinstance(message, Append) and message.entries)
            or isinstance(message, driver.non_voter_memory.refused)
        ):
            return
        try:
            driver.core.step(message)
            if driver.core.may_have_ready:
                driver.advance()
        except InvalidMessage as error:
            log.error("peer.invalid_message", member=message.sender, reason=str(error))
            driver.links.drop(message.sender, str(error))
        except Exception as error:  # noqa: BLE001  inlines `StepRunner.guarded` to save a function call
            driver.runner.fail(error)

    def on_batch(self, sender: MemberId, batch: ForwardedBatch) -> None:
        self._driver.runner.guarded(self._take_batch, sender, batch)

    def on_control(self, sender: MemberId, message: ControlMessage) -> None:
        driver, guarded = self._driver, self._driver.runner.guarded
        match message:
            case Touches(term, touches, granted_us):
                guarded(driver.peering.on_echo, sender, term, granted_us)
                guarded(driver.leases.on_touches, sender, term, touches)
                driver.runner.schedule()
            case LeaseGrant():
                guarded(driver.leases.on_grant, sender, message)
            case Eligibility():
                guarded(driver.peering.on_eligibility, sender, message)
            case Capacity() | Demand():
                guarded(driver.memory_alarm.on_report, sender, message)
            case DiskReport(fsync_us):
                guarded(driver.disk_latency.on_report, sender, fsync_us)
            case Digest(index, zxid, digest):
                guarded(driver.consistency.on_digest, sender, index, zxid, digest)
            case ReconfigRequest(number, body):
                guarded(self._take_reconfig, sender, number, body)
            case ReconfigResult(number, error, config_index):
                guarded(driver.reconfigs.on_reconfig_result, sender, number, error, config_index)
                driver.runner.schedule()

    def on_contact(self, member: MemberId, *, is_inbound: bool) -> None:
        self._driver.core.note_contact(member, is_inbound=is_inbound)

    def on_link_up(self, member: MemberId) -> None:
        self._driver.runner.guarded(self._driver.peering.link_up, member)
        self._driver.runner.schedule()

    def on_link_lost(self, member: MemberId, *, reset: bool) -> None:
        def lost() -> None:
            self._driver.peering.link_lost(member, reset=reset)
            self._driver.reconfigs.link_lost(member)

        self._driver.runner.guarded(lost)
        self._driver.runner.schedule()

    def on_snapshot(self, meta: SnapshotMeta | None) -> None:
        self._driver.runner.guarded(self._driver.installer.on_snapshot, meta)
        self._driver.runner.schedule()

    def _take_reconfig(self, sender: MemberId, number: int, body: bytes) -> None:
        driver = self._driver
        now_us = driver.clock.now_us()
        if driver.core.leader is None or driver.peering.deadlines.admits(sender, now_us):
            driver.reconfigs.on_reconfig_request(sender, number, body)

    def _take_batch(self, sender: MemberId, batch: ForwardedBatch) -> None:
        if self._driver.peering.on_batch(sender, batch):
            self._driver.advance()
