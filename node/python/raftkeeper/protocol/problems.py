"""The problems that `status`, `top` and the console report. An ensemble is healthy only if it has none.

A problem means that service or fault tolerance is reduced, or soon will be. Advice belongs elsewhere
(docs/design/tools.md#diagnoses). Each member finds its own (`admin/problems.py`), and `client.health` adds those that
follow from the members' states.

A member uses the thresholds of the shipped alerts. It reports its problems in `/v1/summary`, and without znode paths in
`envi`, because `status` has no admin token (`client/probes.py`).

See docs/design/sessions.md#the-serving-state.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

JAVA_LIST_BYTES_MAX: Final = 0xFFFFF
"""The default of `jute.maxbuffer`. A Java client drops its connection on a larger response."""
CHILD_LIST_WARNING_FRACTION: Final = 0.75
"""The share of a limit at which a child list is reported."""
COUNTER_WARNING_PERCENT: Final = 75
"""The share of its limit at which a sequence counter is reported. At 100 creates per second, two months remain."""

NO_APPLICATIONS: Final = "none"
"""What a member without `auth.applications_file` reports in place of the fingerprint of its lines."""

# Phrases that follow a member's name, and that both the members and the tools use.
HAS_STALLED_DISK: Final = "has a stalled disk"
HAS_LOST_FILES: Final = "has lost files from its data directory, and must not be restarted"
NOT_IN_SYNC: Final = "is not in sync with the leader"


class Runbook(StrEnum):
    """The pages in docs/runbook that problems link to, most urgent first."""

    CLUSTER_ID_MISMATCH = "cluster-id-mismatch"
    FILES_MISSING = "files-missing"  # before the pages that advise a restart
    QUORUM_LOST = "quorum-lost"
    LOG_TRUNCATED = "log-truncated"
    NO_LEADER = "no-leader"
    DATA_CORRUPTION = "data-corruption"
    STATE_DIVERGED = "state-diverged"
    WRITES_REJECTED = "writes-rejected"
    MEMORY_ALARM = "memory-alarm"
    STORAGE_STALL = "storage-stall"
    OUT_OF_MEMORY = "out-of-memory"
    MEMBER_DOWN = "member-down"
    MEMBER_LAGGING = "member-lagging"
    CONNECTION_LIMIT = "connection-limit"
    CERTIFICATE_EXPIRED = "certificate-expired"
    IMPORTING = "importing"
    MEMBER_DRAINED = "member-drained"
    GRANT_HELD = "grant-held"
    VOLUME_NEARLY_FULL = "volume-nearly-full"
    SNAPSHOTS_FAILING = "snapshots-failing"
    MEMORY_NEARLY_FULL = "memory-nearly-full"
    RELOAD_FAILED = "reload-failed"
    LISTS_DIFFER = "lists-differ"
    RESTART_WOULD_FAIL = "restart-would-fail"
    RENEWAL_DUE = "renewal-due"
    CHILD_LIST_NEAR_LIMIT = "child-list-near-limit"
    SEQUENCE_COUNTER_NEAR_LIMIT = "sequence-counter-near-limit"
    NOT_CHECKED = "not-checked"


CRITICAL: Final = frozenset(
    {
        Runbook.FILES_MISSING,
        Runbook.QUORUM_LOST,
        Runbook.LOG_TRUNCATED,
        Runbook.DATA_CORRUPTION,
        Runbook.STATE_DIVERGED,
        Runbook.WRITES_REJECTED,
        Runbook.MEMORY_ALARM,
        Runbook.CERTIFICATE_EXPIRED,
    }
)
"""The pages whose alert is critical, because requests fail or data is at risk. That of any other is a warning."""


class ProblemKind(StrEnum):
    """The problems that the health rule must tell from others with the same runbook page."""

    STALLED_DISK = "stalled_disk"
    STALLED_LOG = "stalled_log"
    MISSING_LINK = "missing_link"
    WRITES_WAIT = "writes_wait"
    """The leader can commit nothing until the member has caught up."""
    WAITING = "waiting"
    """The node at the member's address has no data, so it has no vote."""


@dataclass(frozen=True, kw_only=True)
class Problem:
    """Something that needs an operator's attention."""

    runbook: str
    """The name of the page in docs/runbook that says what to do, without its extension."""
    message: str
    """A sentence without capitalization or a period. It contains no znode paths, file names or secrets."""
    member_id: int | None = None
    """The affected member, or null if the problem concerns the whole ensemble."""
    path: str = ""
    """The affected znode, as far as the caller may see it."""
    kind: str = ""
    """One of `stalled_disk`, `stalled_log`, `missing_link`, `writes_wait` and `waiting`, or empty for any other."""


def find_waiting(problems: Iterable[Problem]) -> set[int | None]:
    """Return the IDs of the members that, according to these problems, run without data."""
    return {problem.member_id for problem in problems if problem.kind == ProblemKind.WAITING}
