"""The outcome of an action, which `act` produces and the status and metrics publish."""

from dataclasses import dataclass
from enum import Enum


class Result(Enum):
    """The outcome of an action."""

    DONE = "done"
    STALE = "stale"
    """Not executed, because the state changed after the observation. Reconcile again immediately."""
    REJECTED = "rejected"
    """Not executed, because the action cannot succeed yet. `Report.message` gives the reason."""
    FAILED = "failed"
    """The action failed in a way that leaves its outcome unknown until the next observation."""


@dataclass(frozen=True, slots=True)
class Report:
    """The result of executing an action. If the action did not succeed, `message` explains why."""

    result: Result
    message: str = ""
    foreign: bool = False
    """Whether the action was rejected because an object with the same name has a different owner."""
