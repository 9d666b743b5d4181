"""Failpoints for tests, which crash the operator before or after an action.

A failpoint has the form `after:ACTION` or `before:ACTION`. `*` matches any action, and a `#N` suffix selects the
Nth match in this process. When a failpoint matches, the process exits without any cleanup.

Failpoints are set on the command line, or for a single cluster with an annotation. Annotations are ignored unless
`--cluster-failpoints true` is set. Otherwise, anyone who can edit a cluster could crash the operator.
"""

import os
import re
from collections.abc import Callable

import structlog

from raftkeeper_operator.background_writer import flush_standard_error

log = structlog.get_logger(__name__)

ANNOTATION = "raftkeeper.io/failpoint"
EXIT_FAILPOINT = 70
_FORM = re.compile(r"(before|after):([A-Za-z]+|\*)(?:#([1-9][0-9]{0,8}))?")


class Failpoints:
    """Counts the executed actions, and exits the process when one matches a failpoint."""

    def __init__(
        self,
        global_failpoint: str = "",
        die: Callable[[], None] | None = None,
        *,
        honor_annotations: bool = False,
    ) -> None:
        if global_failpoint and not _FORM.fullmatch(global_failpoint):
            raise ValueError(
                f"invalid failpoint {global_failpoint!r}: expected a value such as "
                "after:PromoteLearner or before:*#3"
            )
        self._global_failpoint = global_failpoint
        self._obeys_annotations = honor_annotations
        self._die = die if die is not None else _exit
        self._counts: dict[tuple[str, str], int] = {}

    def check(self, position: str, action: str, annotation: str = "") -> None:
        """Exit if a failpoint matches. `position` is `before` or `after`."""
        for failpoint in (self._global_failpoint, annotation if self._obeys_annotations else ""):
            match = _FORM.fullmatch(failpoint)
            if match is None or match[1] != position or match[2] not in {action, "*"}:
                continue
            key = (failpoint, position)
            self._counts[key] = self._counts.get(key, 0) + 1
            if self._counts[key] == int(match[3] or 1):
                log.critical("failpoint.reached", failpoint=failpoint, action=action)
                self._die()


def _exit() -> None:
    flush_standard_error()
    os._exit(EXIT_FAILPOINT)
