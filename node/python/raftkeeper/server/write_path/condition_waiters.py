"""Callbacks that wait for a condition.

The driver checks the conditions each time it runs, so they must be cheap. Callbacks have no timeout. To cancel a
wait, make its condition return True.
"""

from collections.abc import Callable


class ConditionWaiters:
    """Callbacks that wait for a condition, such as the end of a membership change, leadership transfer or drain."""

    def __init__(self) -> None:
        self.waiting: list[tuple[Callable[[], bool], Callable[[], None]]] = []

    def add(self, condition: Callable[[], bool], then: Callable[[], None]) -> None:
        """Call `then` once `condition` returns True."""
        self.waiting.append((condition, then))

    def check(self) -> None:
        """Run and remove the callbacks whose conditions are true."""
        due = [wait for wait in self.waiting if wait[0]()]
        self.waiting = [wait for wait in self.waiting if wait not in due]
        for _, then in due:
            then()
