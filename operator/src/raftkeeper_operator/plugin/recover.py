"""The `recover` command, which shows what a forced recovery would do, asks, requests it, and waits for the result.

The operator decides what is possible, and publishes it in status.recovery. This module only presents that. Each request
names the token of the status that was shown, so the operator refuses it if anything has changed in the meantime.
"""

from dataclasses import dataclass
from datetime import datetime

from rich.text import Text

from raftkeeper_operator.api.conditions import RECOVER_APPLICATIONS, Reason
from raftkeeper_operator.api.labels import RECOVER
from raftkeeper_operator.api.recovery_request import REQUEST_NAME, RecoveryRequest
from raftkeeper_operator.api.status import ClusterStatus, CopyStatus, RecoveryStatus, RequestStatus
from raftkeeper_operator.plugin import views
from raftkeeper_operator.plugin.commands import CommandContext, TimedOut
from raftkeeper_operator.plugin.resources_api import (
    CLUSTERS,
    Forbidden,
    Object,
    RequestFailed,
    Unavailable,
)

ATTEMPTS_MAX = 5
"""How often a request is shown and sent again, if the cluster keeps changing before the operator reads it."""
ANSWER_TIMEOUT_S = 120.0
"""How long the operator may take to answer a request. This covers a failover between its replicas."""
RETAINED_TIMEOUT_S = 10.0
"""How long to wait, after a recovery, for the operator to report the lost volumes that block new members."""
RECENT_S = 3_600.0
"""For how long after its request a completed recovery is reported, if the command is run again."""
CONTINUES = "The recovery continues without this command."

type _Offer = tuple[str, ClusterStatus, RecoveryStatus]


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

    With `options.restored`, isolate the members first. If the cluster hibernates, return after that. Without it,
    follow a recovery that is in progress, or report one that has just completed.

    Raises:
        RequestFailed: The user or the operator refused, or the recovery stalled.
        TimedOut: The operator did not answer, or the recovery did not finish in time.
    """
    context.api.get(CLUSTERS, name)  # fail at once if the API server cannot be reached
    command = _Recovery(context, name, options)
    try:
        if options.restored:
            is_asleep = command.wait_for_hibernation()
            command.isolate()
            if is_asleep:
                command.say(
                    "Restore the volumes now. Then set spec.hibernate to false, and run "
                    f"`{context.command('raftkeeper', 'recover', name)}`."
                )
                return
        command.start()
        command.wait_for_result()
    except KeyboardInterrupt, TimedOut, Forbidden, Unavailable:
        command.say_what_continues()
        raise


def _why_pods_must_stay(status: ClusterStatus) -> str:
    """Return the operator's report of pods that have lost files, or ''."""
    return next((c.message for c in status.conditions if c.reason == Reason.FILES_MISSING), "")


class _Recovery:
    """The steps of one run of the command."""

    def __init__(self, context: CommandContext, name: str, options: RecoverOptions) -> None:
        self._context = context
        self._name = name
        self._options = options
        self._last_progress = ""
        self._lost: list[str] = []
        """The pods whose volumes were shown as lost."""
        self._consequence = ""
        """What the requests so far have started, and the operator continues without this command."""

    def say(self, text: str, style: str = "") -> None:
        self._context.console.print(Text(text, style))

    def say_what_continues(self) -> None:
        """Say that ending the command has canceled nothing, if it has requested anything."""
        if self._consequence:
            self.say(f"\n{self._consequence} To continue, run:", views.WARNING)
            self.say(f"  {self._context.command('raftkeeper', 'recover', self._name)}")

    def isolate(self) -> None:
        """Have the members isolated, unless they are already."""
        for _ in range(ATTEMPTS_MAX):
            uid, status, recovery = self._wait_for_offer(needs_copies=False)
            if recovery.phase == "Isolated":
                return
            if why := _why_pods_must_stay(status):
                raise RequestFailed(f"cannot isolate {self._name}: {why}")
            self._show_cluster()
            if status.leader is not None:
                clients = sum(member.clients or 0 for member in status.members)
                serving = f"{status.leader.pod} is its leader, and it has {clients} clients"
                self.say(f"Warning: {self._name} is serving: {serving}.", views.BAD)
            if recovery.phase == "Recovering":
                self.say(
                    "Warning: a recovery is in progress. Omit --restored to follow it.", views.BAD
                )
            self.say(
                f"The members of {self._name} will accept no clients until a forced recovery, "
                "which ends all sessions. This cannot be canceled."
            )
            self._confirm(self._name, "isolate its members", is_given=self._options.yes)
            if self._send(RecoveryRequest(uid, recovery.token or "")):
                return
        raise self._keeps_changing()

    def start(self) -> None:
        """Show the copies, and have a recovery from the chosen one ordered, unless there has just been one."""
        for _ in range(ATTEMPTS_MAX):
            uid, status, recovery = self._wait_for_offer(needs_copies=True)
            if self._is_repeated(status, recovery):
                self.say(f"A recovery from {recovery.survivor} was already requested.")
                self._consequence = CONTINUES
                return
            if recovery.blocked_by:
                raise RequestFailed(f"cannot recover {self._name}: {recovery.blocked_by}")
            survivor = self._show(status, recovery)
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

    def _is_repeated(self, status: ClusterStatus, recovery: RecoveryStatus) -> bool:
        """Return whether the recovery that the user asks for is in progress, or has just completed."""
        if self._options.survivor not in {"", recovery.survivor}:
            return False  # this is another request, which the operator refuses
        if recovery.phase == "Recovering":
            return True
        rows = (row for row in status.requests if row.name == REQUEST_NAME)
        accepted_at = next((row.at for row in rows if row.result == "Accepted"), None)
        if recovery.phase != "Completed" or status.leader is None or accepted_at is None:
            return False
        age = self._context.now() - datetime.fromisoformat(accepted_at)
        return age.total_seconds() < RECENT_S

    def wait_for_hibernation(self) -> bool:
        """Return whether the spec hibernates the cluster. If it does, return only once all members have stopped."""
        if not (self._get().get("spec") or {}).get("hibernate"):
            return False

        def poll() -> bool | None:
            body = self._get()
            status = views.read_status(body)
            is_current = (status.observed_generation or 0) >= body["metadata"]["generation"]
            if not is_current or status.plan is None:
                return None
            if status.phase not in {None, "Hibernated"}:
                raise RequestFailed(f"{self._name} is not hibernated: {status.plan.message}")
            return True if status.plan.reason == Reason.HIBERNATED else None

        self._context.wait(poll, self._options.timeout_s, "the members did not stop")
        return True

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
            if why := _why_pods_must_stay(status):
                raise RequestFailed(f"the recovery is on hold: {why}")
            if status.plan and status.plan.reason == Reason.RECOVERING:
                self._show_progress(message)
            return None

        status = self._context.wait(poll, self._options.timeout_s, "the recovery did not finish")
        self.say(f"{self._name} is recovered, as ensemble {status.cluster_id}.", views.GOOD)
        if self._lost:
            self._explain_lost_volumes()
        self.say("To follow the other members as they rejoin, run:")
        self.say(f"  {self._context.command('raftkeeper', 'plan', self._name, '--watch')}")

    def _explain_lost_volumes(self) -> None:
        """Print the operator's command for deleting lost claims. Only the operator knows which ones are still lost."""

        def poll() -> str:
            plan = views.read_status(self._get()).plan
            return plan.message if plan and plan.reason == Reason.VOLUME_RETAINED else ""

        try:
            message = self._context.wait(poll, RETAINED_TIMEOUT_S, "")
        except TimedOut:
            message = (
                f"{', '.join(self._lost)} had lost volumes, and a recovery deletes none. If the plan "
                "becomes VolumeRetained, it names the claims to delete."
            )
        self.say(message, views.WARNING)

    def _get(self) -> Object:
        return self._context.api.get(CLUSTERS, self._name)

    def _wait_for_offer(self, *, needs_copies: bool) -> _Offer:
        """Return the cluster's UID, its current status, and the status.recovery on which to decide."""

        def poll() -> _Offer | None:
            body, freshness = self._context.verify(self._get())
            status, metadata = views.read_status(body), body["metadata"]
            recovery = status.recovery
            if recovery is None or (status.observed_generation or 0) < metadata["generation"]:
                self._show_progress("waiting for the operator to observe the cluster")
                return None
            if freshness.why_outdated:
                # Neither a leader nor a refusal in this status can be believed, and no request would be answered.
                self._show_progress(f"waiting for the operator. {freshness.warning}")
                return None
            if freshness.warning:
                self._show_progress(freshness.warning)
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
            return str(metadata["uid"]), status, recovery

        try:
            offer: _Offer = self._context.wait(poll, self._options.timeout_s, "")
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

    def _show_cluster(self) -> None:
        api = self._context.api
        where = f"namespace {api.namespace}, context {api.context}"
        self.say(f"Cluster {self._name} ({where})", "bold")

    def _show(self, status: ClusterStatus, recovery: RecoveryStatus) -> CopyStatus:
        """Print the copies and the consequences, and return the survivor's copy."""
        pod = self._options.survivor or recovery.proposed_survivor
        self._lost = [copy.pod for copy in recovery.copies if copy.state == "Lost"]
        self._show_cluster()
        self._context.console.print(views.show_copies(recovery.copies, pod))
        backup = status.last_backup
        if backup and backup.index and backup.cluster_id == status.cluster_id:
            self.say(f"The last backup, {backup.name}, has the entries up to index {backup.index}.")
        possible = {copy.pod: copy for copy in recovery.copies if copy.can_survive}
        if not possible:
            raise RequestFailed(
                "no copy can be recovered; restore other volumes, or a backup into a new cluster"
            )
        if pod not in possible:
            problem = (
                f"{pod} cannot be the survivor" if pod else "no copy is known to be the most recent"
            )
            raise RequestFailed(
                f"{problem}; read the notes above before you pass --survivor with one of {', '.join(possible)}"
            )
        survivor = possible[pod]
        self.say(f"\nSurvivor: {survivor.pod}", "bold")
        if survivor.warning:
            self.say(f"Warning: {survivor.warning}.", views.BAD)
        self.say(recovery.loss or "")
        self.say("The other members move their data aside and rejoin. No volume is deleted.")
        self.say(f"Stop the applications before you continue. {RECOVER_APPLICATIONS}.\n")
        return survivor

    def _confirm(self, word: str, purpose: str, *, is_given: bool) -> None:
        """Return if a flag has given the consent, or the user types `word`. Otherwise raise RequestFailed."""
        if not is_given and self._context.ask(f"Type {word} to {purpose}: ").strip() != word:
            raise RequestFailed("canceled; no request was sent")

    def _send(self, request: RecoveryRequest) -> bool:
        """Send a request, and return whether it was accepted. False means that it must be shown again."""
        before = self._consequence
        # The request may have arrived even if the call is interrupted.
        self._consequence = "The request was sent, and the operator carries it out if it is valid."
        self._context.api.annotate(CLUSTERS, self._name, {RECOVER: request.text})

        def poll() -> RequestStatus | None:
            rows = views.read_status(self._get()).requests
            return next(
                (r for r in rows if (r.name, r.token) == (REQUEST_NAME, request.text)), None
            )

        command = self._context.command("annotate", "rk", self._name, f"{RECOVER}-")
        failure = f"to withdraw the request, run `{command}`: the operator did not answer it"
        answer = self._context.wait(poll, min(ANSWER_TIMEOUT_S, self._options.timeout_s), failure)
        self._consequence = before
        if answer.result == "Refused":
            raise RequestFailed(answer.outcome)
        if answer.result == "Outdated":
            self.say(
                "The cluster has changed in the meantime, so nothing was done.\n", views.WARNING
            )
            return False
        self._consequence = CONTINUES if request.survivor else "The members stay isolated."
        self.say(answer.outcome)
        return True

    def _show_progress(self, message: str) -> None:
        if message != self._last_progress:
            self._last_progress = message
            self.say(message, views.DIM)

    def _keeps_changing(self) -> RequestFailed:
        return RequestFailed(
            f"{self._name} changed before each of {ATTEMPTS_MAX} requests was read, so none was "
            f"carried out; see `{self._context.command('raftkeeper', 'status', self._name)}`"
        )
