"""Remembers the plans that dialogs have shown, to explain a confirmation that fails.

A confirmation always computes its plan again, so forgetting one only makes an explanation shorter.
"""

from dataclasses import dataclass
from typing import Final

from raftkeeper.client.outcome import Outcome, Wording
from raftkeeper.console.formats import shorten
from raftkeeper.console.sign_in import SignIn
from raftkeeper.protocol.plans import Plan, Step
from raftkeeper.transfer.findings import PathList

PREVIEWS_MAX: Final = 256
STEPS_MAX: Final = 100_000
"""Maximum number of steps of all previews together, which take about 25 MiB."""
PATHS_CHARACTERS_MAX: Final = 400


@dataclass(slots=True)
class Preview:
    """A plan that one sign-in was shown."""

    outcome: Outcome
    """What all confirmations of the plan have changed. The dialog stays open after a failure."""
    steps: tuple[Step, ...] | None = None
    """None if they were forgotten."""

    def begin(self) -> Outcome:
        """Start to execute the plan. All its steps remain, so no earlier confirmation has changed anything."""
        self.outcome = Outcome(self.outcome.wording)
        return self.outcome

    def explain_change(self, plan: Plan) -> str:
        """Return the refusal of a confirmation whose plan is now `plan`."""
        reason = " ".join(["the subtree has changed.", *self._compare(plan), "Check the new plan."])
        return self.outcome.explain(reason)

    def _compare(self, plan: Plan) -> list[str]:
        if self.steps is None:
            return []
        shown = {step.subject: step for step in self.steps}
        added, changed, dropped = PathList(), PathList(), PathList()
        for step in plan.steps:
            if (before := shown.pop(step.subject, None)) != step:
                (changed if before else added).add(step.subject)
        for path in shown:
            dropped.add(path)
        groups = {"New in the plan": added, "Changed": changed, "No longer in the plan": dropped}
        return [
            f"{label}: {shorten(paths.describe(), PATHS_CHARACTERS_MAX)}."
            for label, paths in groups.items()
            if paths.count
        ]


class Previews:
    """The latest previews of all sign-ins."""

    def __init__(self) -> None:
        self._previews: dict[tuple[str, str], Preview] = {}
        """By the key of the sign-in and the digest of the plan, oldest first."""

    def add(self, sign_in: SignIn, plan: Plan, wording: Wording) -> None:
        """Remember a plan that is about to be shown. It has changed nothing, because all its steps remain."""
        self._put((sign_in.key, plan.digest), Preview(Outcome(wording), plan.steps))
        room = STEPS_MAX
        for preview in reversed(self._previews.values()):
            if len(preview.steps or ()) > room:
                preview.steps = None
            room -= len(preview.steps or ())

    def find(self, sign_in: SignIn, digest: str, wording: Wording) -> Preview:
        """Return the preview that a form confirms, or an empty one if it was forgotten."""
        key = sign_in.key, shorten(digest)
        preview = self._previews.get(key) or Preview(Outcome(wording))
        self._put(key, preview)
        return preview

    def _put(self, key: tuple[str, str], preview: Preview) -> None:
        self._previews.pop(key, None)
        self._previews[key] = preview
        if len(self._previews) > PREVIEWS_MAX:
            del self._previews[next(iter(self._previews))]
