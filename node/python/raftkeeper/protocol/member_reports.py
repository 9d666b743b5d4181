"""The reports of a member on which its leader and the tools act.

A member tells the leader why it should not lead, and why it could not restart, as text (`Eligibility`). The texts below
decide leadership transfers and stop verdicts, also between releases, so they are **frozen codes of the wire format**.
They read like sentences only because that is how the first members sent them. Never reword one: change `describe`,
which makes the sentence for people. Any other text is shown as it is, and counts as a fault.
"""

from typing import Final

from raftkeeper.protocol.problems import HAS_LOST_FILES

STALLED_DISK: Final = "a disk write is stalled"
SLOW_DISK: Final = "its disk is much slower than the other voters' disks"
DRAINED: Final = "it is being drained"
UNLINKED: Final = "it has no link to another voter"
CATCHING_UP: Final = "it is catching up"
"""The member's progress may follow. See `report_catch_up`."""
LOST_FILES: Final = "has lost files from its data directory, and must not be restarted"

_SENTENCES: Final = {
    STALLED_DISK: "a disk write is stalled",
    SLOW_DISK: "its disk is much slower than the other voters' disks",
    DRAINED: "it is being drained",
    UNLINKED: "it has no link to another voter",
    LOST_FILES: HAS_LOST_FILES,
}


def report_catch_up(progress: str) -> str:
    """Return the report of a member that is catching up. `progress` is for people, and may be empty."""
    return f"{CATCHING_UP}: {progress}" if progress else CATCHING_UP


def is_catching_up(report: str) -> bool:
    return report.startswith(CATCHING_UP)


def catch_up_progress(report: str) -> str:
    """Return the progress in a report as a suffix for a sentence, such as ": Receiving a snapshot", or ''."""
    return report.removeprefix(CATCHING_UP) if is_catching_up(report) else ""


def describe(report: str) -> str:
    """Return a report in words for people."""
    if is_catching_up(report):
        return f"it is catching up{catch_up_progress(report)}"
    return _SENTENCES.get(report, report)
