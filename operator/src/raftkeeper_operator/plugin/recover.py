"""The `recover` command, which shows what a forced recovery would do, asks, requests it, and waits for the result.

The operator decides what is possible, and publishes it in status.recovery. This module only presents that. Each request
names the token of the status that was shown, so the operator refuses it if anything has changed in the meantime.
"""

from dataclasses import dataclass

from rich.text import Text

from raftkeeper_operator.api.conditions import RECOVER_APPLICATIONS
from raftkeeper_operator.api.labels import RECOVER
from raftkeeper_operator.api.recovery_request import REQUEST_NAME, RecoveryRequest
from raftkeeper_operator.api.status import ClusterStatus, CopyStatus, RecoveryStatus, RequestStatus
from raftkeeper_operator.plugin import views
from raftkeeper_operator.plugin.commands import CommandContext, TimedOut
from raftkeeper_operator.plugin.resources_api import CLUSTERS, Object, RequestFailed

ATTEMPTS_MAX = 5
"""How often a request is shown and sent again, if the cluster keeps changing before the operator reads it."""
ANSWER_TIMEOUT_S = 120.0
"""How long the operator may take to answer a request. This covers a failover between its replicas."""


@dataclass(frozen=True, slots=True)
class RecoverOptions:
    """The flags of `kubectl raftkeeper recover`."""

    restored: bool = False
    survivor: str = ""
    yes: bool = False
    accept_older_copy: bool = False
    timeout_s: float = 1_800.0


def recover(context: CommandContext, name: str, options: RecoverOptions) -> None:
    """Run a forced recovery, and return once the recovered ensemble serves.

    With `options.restored`, isolate the members first. If the cluster hibernates, return after that.

    Raises:
        RequestFailed: The user or the operator refused, or the recovery stalled.
        TimedOut: The operator did not answer, or the recovery did not finish in time.
    """
    command = _Recovery(context, name, options)
    if options.restored:
        command.isolate()
        if (context.api.get(CLUSTERS, name).get("spec") or {}).get("hibernate"):
            command.say(
                "Restore the volumes now. Then set spec.hibernate to false, and run "
                f"`kubectl raftkeeper recover {name}`."
            )
            return
    command.start()
    command.wait_for_result()


class _Recovery:
    """The steps of one run of the command."""

    def __init__(self, context: CommandContext, name: str, options: RecoverOptions) -> None:
        self._context = context
        self._name = name
        self._options = options
        self._last_progress = ""

    def say(self, text: str, style: str = "") -> None:
        self._context.console.print(Text(text, style))

    def isolate(self) -> None:
        """Have the members isolated, unless they are already."""
        for _ in range(ATTEMPTS_MAX):
            uid, recovery = self._wait_for_offer(needs_copies=False)
            if recovery.phase == "Isolated":
                return
            self.say(
                f"The members of {self._name} will accept no clients until a forced recovery, "
                "which ends all sessions. This cannot be canceled."
            )
            self._confirm(self._name, "isolate its members", is_given=self._options.yes)
            if self._send(RecoveryRequest(uid, recovery.token or "")):
                return
        raise self._keeps_changing()

    def start(self) -> None:
        """Show the copies, and have a recovery from the chosen one ordered."""
        for _ in range(ATTEMPTS_MAX):
            uid, recovery = self._wait_for_offer(needs_copies=True)
            if recovery.blocked_by:
                raise RequestFailed(f"cannot recover {self._name}: {recovery.blocked_by}")
            survivor = self._show(recovery)
            self._confirm(self._name, "recover it", is_given=self._options.yes)
            if survivor.warning:
                is_given = self._options.accept_older_copy
                self._confirm(survivor.pod, "keep this copy despite the warning", is_given=is_given)
            request = RecoveryRequest(
                uid, recovery.token or "", survivor.pod, bool(survivor.warning)
            )
            if self._send(request):
                return
        raise self._keeps_changing()

    def wait_for_result(self) -> None:
        """Print the progress of the recovery until its ensemble has a leader."""

        def poll() -> ClusterStatus | None:
            status = views.read_status(self._get())
            phase = status.recovery.phase if status.recovery else None
            message = status.plan.message if status.plan else ""
            if phase == "Stalled":
                raise RequestFailed(message)
            if phase == "Completed":
                return status
            if status.plan and status.plan.reason == "Recovering":
                self._show_progress(message)
            return None

        status = self._context.wait(poll, self._options.timeout_s, "the recovery did not finish")
        self.say(f"{self._name} is recovered, as ensemble {status.cluster_id}.", views.GOOD)
        self.say("Any other members now rejoin. To follow them, run:")
        self.say(f"  kubectl raftkeeper plan {self._name} -n {self._context.api.namespace} --watch")

    def _get(self) -> Object:
        return self._context.api.get(CLUSTERS, self._name)

    def _wait_for_offer(self, *, needs_copies: bool) -> tuple[str, RecoveryStatus]:
        """Return the cluster's UID, and a current status.recovery on which to decide."""

        def poll() -> tuple[str, RecoveryStatus] | None:
            body = self._get()
            status, metadata = views.read_status(body), body["metadata"]
            recovery = status.recovery
            if recovery is None or (status.observed_generation or 0) < metadata["generation"]:
                self._show_progress("waiting for the operator to observe the cluster")
                return None
            if not recovery.token:
                if status.plan and recovery.blocked_by == status.plan.message:
                    # The operator cannot observe the cluster, for example because its spec is invalid.
                    raise RequestFailed(f"cannot recover {self._name}: {recovery.blocked_by}")
                return None  # another request is being answered
            if needs_copies and recovery.waiting_for and not self._is_survivor_known(recovery):
                advice = "; --survivor proceeds without waiting"
                if recovery.blocked_by:
                    # The pods may never report, and only the user can change that.
                    advice = f"; no recovery can start yet, because {recovery.blocked_by}"
                self._show_progress(f"waiting for {recovery.waiting_for}{advice}")
                return None
            return str(metadata["uid"]), recovery

        try:
            offer: tuple[str, RecoveryStatus] = self._context.wait(
                poll, self._options.timeout_s, ""
            )
        except TimedOut:
            raise TimedOut(
                f"no recovery was requested; after {self._options.timeout_s:g}s, the command was "
                f"still {self._last_progress or 'waiting for the operator'}"
            ) from None
        return offer

    def _is_survivor_known(self, recovery: RecoveryStatus) -> bool:
        """Return whether the user has named a survivor, and its pod has nothing more to report."""
        named = self._options.survivor
        is_pending = any(copy.pod == named and copy.state == "Unknown" for copy in recovery.copies)
        return bool(named and recovery.copies) and not is_pending

    def _show(self, recovery: RecoveryStatus) -> CopyStatus:
        """Print the copies and the consequences, and return the survivor's copy."""
        pod = self._options.survivor or recovery.proposed_survivor
        self._context.console.print(views.show_copies(recovery.copies, pod))
        possible = {copy.pod: copy for copy in recovery.copies if copy.can_survive}
        if not possible:
            raise RequestFailed(
                "no copy can be recovered; restore other volumes, or a backup into a new cluster"
            )
        if pod not in possible:
            problem = (
                f"{pod} cannot be the survivor" if pod else "no copy is known to be the most recent"
            )
            raise RequestFailed(f"{problem}; pass --survivor with one of {', '.join(possible)}")
        survivor = possible[pod]
        self.say(f"\nSurvivor: {survivor.pod}", "bold")
        if survivor.warning:
            self.say(f"Warning: {survivor.warning}.", views.BAD)
        self.say(recovery.loss or "")
        self.say("The other members move their data aside and rejoin. No volume is deleted.")
        self.say(f"Stop the applications before you continue. {RECOVER_APPLICATIONS}\n")
        return survivor

    def _confirm(self, word: str, purpose: str, *, is_given: bool) -> None:
        """Return if a flag has given the consent, or the user types `word`. Otherwise raise RequestFailed."""
        if not is_given and self._context.ask(f"Type {word} to {purpose}: ").strip() != word:
            raise RequestFailed("canceled; no request was sent")

    def _send(self, request: RecoveryRequest) -> bool:
        """Send a request, and return whether it was accepted. False means that it must be shown again."""
        self._context.api.annotate(CLUSTERS, self._name, {RECOVER: request.text})

        def poll() -> RequestStatus | None:
            rows = views.read_status(self._get()).requests
            return next(
                (r for r in rows if (r.name, r.token) == (REQUEST_NAME, request.text)), None
            )

        failure = (
            f"to withdraw the request, run `kubectl annotate rk {self._name} {RECOVER}-`: the "
            "operator did not answer it"
        )
        answer = self._context.wait(poll, min(ANSWER_TIMEOUT_S, self._options.timeout_s), failure)
        if answer.result == "Refused":
            raise RequestFailed(answer.outcome)
        if answer.result == "Outdated":
            self.say(
                "The cluster has changed in the meantime, so nothing was done.\n", views.WARNING
            )
            return False
        self.say(answer.outcome)
        return True

    def _show_progress(self, message: str) -> None:
        if message != self._last_progress:
            self._last_progress = message
            self.say(message, views.DIM)

    def _keeps_changing(self) -> RequestFailed:
        return RequestFailed(
            f"{self._name} changed before each of {ATTEMPTS_MAX} requests was read, so none was "
            f"carried out; see `kubectl raftkeeper status {self._name}`"
        )
