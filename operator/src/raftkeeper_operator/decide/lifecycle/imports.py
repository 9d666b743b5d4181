"""The rule that imports another ensemble's data into a new cluster.

The ensemble is created held, so it admits no clients until the entry that completes the import.

An import overwrites the cluster, so repeating it after clients have written would lose their writes. Recording its
completion in a Kubernetes object is not enough to prevent that:

-   The record is lost if the namespace is restored.
-   A paused operator can create a Job after its successor has finished the import.
-   A pod on a partitioned node can outlive its Job.

Instead, the importer records its completion in the ensemble's own replicated state, and that record fences every other
importer. The operator reads it from the leader. Creating or deleting a Job is therefore safe at any time:

    ensemble copy Job: copying ──► following ── cutover ──► verifying ──► record complete, hold lifted ◄─┐
    volumes  one rehearsal Job per member ── cutover ──► one inspection Job per member ──► copy Job ─────┘

A failed Job is replaced after a delay, unless it failed during the cutover. A failed cutover usually means that a
client is still writing to the source. A retry could succeed between two of those writes, and the later writes would
be lost. A takeover Job that dies during its cutover is replaced at once, because its successor restores the source.
"""

import json
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.api.kubectl_command import kubectl_command
from raftkeeper_operator.api.plan_reasons import Activity, PlanReason
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import (
    DeleteImportJob,
    InspectSource,
    Plan,
    RequestCutover,
    StartImport,
    act,
    wait,
)
from raftkeeper_operator.observe.ensemble import Ensemble
from raftkeeper_operator.observe.observed_import import COPY, ImportJob, ImportRecord, ImportRequest

RETRY_MS: Final = 30_000
"""How long a failed import Job is kept before it is replaced."""
AWAITING_RECHECK_MS: Final = 10_000
"""Reconcile interval while waiting for the user to request the cutover, which may take days."""
HOW_TO_CUT_OVER: Final = "then set spec.bootstrap.import.cutover to true"
HOW_TO_REPEAT: Final = (
    ". To request it again, set spec.bootstrap.import.cutover to false and then to true"
)


def import_data(facts: Facts) -> Plan | None:
    """Run the Jobs that import another ensemble's data, and delete the Jobs once the import is complete."""
    state = facts.state
    request = facts.desired.import_request
    if request is None or not state.importing:
        return _conclude(facts)
    if plan := _discard_jobs(facts, request):
        return plan
    if state.ensemble is None:
        return wait(Activity.STARTING_IMPORT, "the import is waiting for a leader")
    if (job := state.imports.job(COPY)) is not None:
        return _follow(state.ensemble, request, job)
    if state.ensemble.admits_clients:
        return wait(
            Reason.IMPORT_FAILED,
            "the cluster adopted the volumes of an ensemble that admits clients, which an import would overwrite. "
            "Import into a cluster of another name. To keep this data, set storage.retention.whenDeleted to Retain, "
            "and only then delete the cluster and apply it without the import",
        )
    if state.ensemble.leader_state != "held":
        return wait(
            Activity.STARTING_IMPORT, "the import is waiting for the leader to become ready"
        )
    if request.may_drop_login:
        return _object_to_login(request)
    if _may_be_running(facts, request):
        return _rehearse(facts, state.ensemble, request)
    if request.members:
        return _inspect_volumes(facts, state.ensemble, request)
    return act(
        StartImport(_targets(facts, state.ensemble)),
        Activity.STARTING_IMPORT,
        "starting the import Job",
    )


def released_record(facts: Facts) -> ImportRecord | None:
    """Return the record of an import that admits clients, in the phase to report. The phase `complete` is final."""
    state = facts.state
    request = facts.desired.import_request
    record = state.previous.completed_import
    current = state.ensemble.import_record if state.ensemble is not None else None
    is_final = record is not None and record.phase == "complete"
    if current and current.complete and not is_final:
        record = current
    if request is None or record is None or state.importing:
        return None
    job = state.imports.job(COPY)
    # The leader's status can be older than the end of the Job.
    is_gone = job is None or (job.finished_ms > 0 and job.finished_ms + RETRY_MS <= state.now_ms)
    if record.phase == "released" and is_gone:
        message = f"the importer ended before it saw the clients arrive; {record.message}"
        record = replace(record, phase="clients missing", message=message)
    is_accepted = record.phase == "clients missing" and request.accepts_missing_clients
    return replace(record, phase="complete") if is_accepted else record


def _conclude(facts: Facts) -> Plan | None:
    """Wait for the clients, delete the Jobs, and report what the user must repair. A release is never undone."""
    observed = facts.state.imports
    record = released_record(facts)
    if record is not None and record.phase == "released":
        return wait(
            Activity.AWAITING_CLIENTS, "waiting for the source's clients to resume their sessions"
        )
    if record is not None and observed.jobs and facts.state.previous.completed_import is None:
        # A Job may be the only proof that the import was this cluster's (`observe/data_source.py`).
        return wait(Activity.IMPORT_COMPLETED, "the import has ended; recording that in the status")
    if plan := _delete(facts, observed.jobs, Activity.IMPORT_COMPLETED, "the import has ended"):
        return plan
    if observed.restarted:
        return wait(
            Activity.SOURCE_RESTARTED,
            f"the import is complete, but StatefulSet {observed.restarted} runs again. Clients that reach "
            "it share no data or locks with the others. Scale it to zero, and check the selector of its Service",
        )
    if observed.ungated:
        gate = {"spec": {"template": {"spec": {"schedulingGates": [{"name": labels.SUPERSEDED}]}}}}
        words = ("patch", f"statefulset/{observed.ungated}", "--patch", json.dumps(gate))
        return wait(
            Activity.SOURCE_NOT_GATED,
            f"the import is complete, but `helm upgrade` could start StatefulSet {observed.ungated} on its old data, "
            f"because it lacks the scheduling gate. Run `{kubectl_command(facts.state.namespace, *words)}`",
            recheck_ms=AWAITING_RECHECK_MS,
        )
    if record is not None and record.phase == "clients missing":
        advice = "When the applications work, add `clients` to spec.bootstrap.import.accept"
        return wait(
            Activity.CLIENTS_MISSING, f"{record.message}. {advice}", recheck_ms=AWAITING_RECHECK_MS
        )
    return None


def _discard_jobs(facts: Facts, request: ImportRequest) -> Plan | None:
    """Delete import Jobs that have failed or are outdated, and report each failure until its Job is deleted."""
    observed = facts.state.imports
    jobs, copy = observed.jobs, observed.job(COPY)
    if not request.cutover:
        begun = (job for job in jobs if job.cutover or job.cutover_failed)
        if plan := _delete(facts, begun, Activity.STARTING_IMPORT, "the cutover was canceled"):
            return plan
    if copy is not None and copy.cutover_failed:
        return wait(
            Reason.IMPORT_FAILED,
            f"the cutover failed: {copy.problem}. To resume following the source, set "
            "spec.bootstrap.import.cutover to false",
            target=copy.name,
        )
    if facts.state.ensemble is None:
        return None  # the import may be complete, and a Job may be the only proof that it was this cluster's
    record = facts.state.ensemble.import_record
    # Only this Job knows that the request was refused. A replacement would cut over, perhaps days later.
    is_outdated = copy is not None and copy.cutover and not copy.current
    is_ending = copy is not None and (copy.finished_ms or is_outdated)
    would_cut_over = is_ending and request.cutover
    if would_cut_over and record is not None and record.phase == "refused":
        return wait(Reason.IMPORT_FAILED, record.message + HOW_TO_REPEAT)
    is_early = _may_be_running(facts, request)
    why = "the source may be running" if is_early else "the source has stopped"
    if plan := _delete(
        facts, (job for job in jobs if job.is_rehearsal != is_early), Activity.STARTING_IMPORT, why
    ):
        return plan
    outdated = (job for job in jobs if not job.current)
    if plan := _delete(facts, outdated, Activity.STARTING_IMPORT, "the spec has changed"):
        return plan
    may_be_down = request.takeover and record is not None and record.phase == "cutting over"
    for job in jobs:
        if not job.finished_ms or (job.succeeded and job is not copy):
            continue
        is_due = facts.state.now_ms - job.finished_ms >= RETRY_MS
        if job.succeeded and not is_due:
            continue  # the copy just succeeded, and the leader's status may not show that yet
        why = f"Job {job.name} failed: {job.problem or 'it reported no result'}"
        if not (is_due or may_be_down):
            return wait(Reason.IMPORT_FAILED, f"{why}; retrying shortly", target=job.name)
        # If the copy Job failed, delete the inspection Jobs too, because their results may be out of date. Delete
        # the copy Job last, so that an operator that crashes partway still finds the failed Job and resumes the
        # cleanup.
        stale = sorted(jobs, key=lambda other: other is copy) if job is copy else [job]
        return _delete(facts, stale, Reason.IMPORT_FAILED, why)
    return None


def _object_to_login(request: ImportRequest) -> Plan:
    """Refuse to fill an open cluster from volumes. Unlike a running source, files do not tell who may log in."""
    if request.wants_login:
        return wait(
            Activity.STARTING_IMPORT, "the import is waiting until every member requires the login"
        )
    return wait(
        Reason.IMPORT_FAILED,
        "[login] this cluster admits clients without a login, and the volumes do not show whether the source did. "
        "If the source requires one, set applications, auth.requireSasl or tls.client.clientAuth: Need. Otherwise, add "
        "`login` to spec.bootstrap.import.accept",
        recheck_ms=AWAITING_RECHECK_MS,
    )


def _may_be_running(facts: Facts, request: ImportRequest) -> bool:
    """Return whether the import is from volumes, and their servers are not known to have stopped."""
    return bool(request.members and (not request.cutover or facts.state.imports.volume_users))


def _delete(facts: Facts, jobs: Iterable[ImportJob], reason: PlanReason, why: str) -> Plan | None:
    return facts.first_possible(
        act(DeleteImportJob(job.name, job.uid), reason, f"{why}; deleting Job {job.name}", job.name)
        for job in jobs
    )


def _follow(ensemble: Ensemble, request: ImportRequest, job: ImportJob) -> Plan:
    """Report the progress of the copy Job, and pass the cutover request on to its pod."""
    follows_source = bool(job.pod) and not request.members and not job.cutover
    if request.cutover and follows_source:
        return act(
            RequestCutover(job.pod, job.pod_uid),
            Activity.CUTTING_OVER,
            "starting the cutover",
            job.pod,
        )
    record = ensemble.import_record
    if job.problem or record is None or record.pod != job.pod:
        why = f"is not running: {job.problem}" if job.problem else "is starting"
        return wait(Activity.STARTING_IMPORT, f"Job {job.name} {why}", target=job.name)
    if record.phase == "refused":
        advice = HOW_TO_REPEAT if request.cutover else ""
        return wait(Reason.IMPORT_FAILED, record.message + advice, target=job.name)
    if request.cutover:
        return wait(Activity.CUTTING_OVER, record.message or "cutting over", target=job.name)
    if record.phase != "following":
        return wait(Reason.IMPORTING, record.message or "copying", target=job.name)
    first = (
        "Check that every client can reach this cluster"
        if request.takeover
        else "Sessions and ephemeral znodes will be lost. Stop all clients of the copied tree"
    )
    return wait(
        Activity.AWAITING_CUTOVER,
        f"{record.message}. {first}, {HOW_TO_CUT_OVER}",
        target=job.name,
        recheck_ms=AWAITING_RECHECK_MS,
    )


def _rehearse(facts: Facts, ensemble: Ensemble, request: ImportRequest) -> Plan:
    """Prove that the volumes can be imported, and only then ask the user to stop the source."""
    if plan := _read_volumes(facts, request, Activity.STARTING_IMPORT, _targets(facts, ensemble)):
        return plan
    if users := facts.state.imports.volume_users:
        return wait(
            Activity.STARTING_IMPORT,
            f"the source volumes are in use by {', '.join(users)}; stop these pods",
        )
    return wait(
        Activity.AWAITING_CUTOVER,
        f"stop all members of the source, {HOW_TO_CUT_OVER}",
        recheck_ms=AWAITING_RECHECK_MS,
    )


def _read_volumes(
    facts: Facts, request: ImportRequest, reason: PlanReason, rehearse_on: tuple[str, ...] = ()
) -> Plan | None:
    """Run a Job for every source member. Return None once all have succeeded, and found enough voters."""
    observed = facts.state.imports
    if plan := facts.first_possible(
        act(
            InspectSource(member, rehearse_on),
            reason,
            f"inspecting the volumes of source member {member}",
        )
        for member in range(request.members)
        if observed.job(member) is None
    ):
        return plan
    if running := [job for job in observed.jobs if not job.succeeded]:
        waits = [f"{job.name} ({job.problem})" if job.problem else job.name for job in running]
        return wait(reason, f"waiting for Jobs to read the source volumes: {', '.join(waits)}")
    return None if request.accepts_missing_voters else _require_majority(observed.jobs)


def _require_majority(jobs: Sequence[ImportJob]) -> Plan | None:
    """Refuse volumes that may lack acknowledged writes. Only a majority of the voters is sure to have them all."""
    needed = max(job.voters_needed for job in jobs)
    voting = [job.source_id for job in jobs if job.votes]
    found = len(set(voting) - {None}) + voting.count(None)
    if found >= needed:
        return None
    return wait(
        Reason.IMPORT_FAILED,
        f"expected the volumes of at least {needed} of the source's voters, but found {found}, so acknowledged "
        "writes may be missing. List every voter in spec.bootstrap.import.volumes.members. If the others are lost, "
        "or the source has no more, add `voters` to spec.bootstrap.import.accept",
        recheck_ms=AWAITING_RECHECK_MS,
    )


def _inspect_volumes(facts: Facts, ensemble: Ensemble, request: ImportRequest) -> Plan:
    """Run an inspection Job for every source member, then copy from the member with the most recent data."""
    if plan := _read_volumes(facts, request, Activity.CUTTING_OVER):
        return plan
    observed = facts.state.imports
    if len(servers := {job.server for job in observed.jobs}) > 1:
        found = " and ".join(sorted(servers))
        return wait(
            Reason.IMPORT_FAILED, f"expected the volumes of one ensemble, but found data of {found}"
        )
    newest = max(observed.jobs, key=lambda job: job.position)
    return act(
        StartImport(_targets(facts, ensemble), newest.member, newest.position),
        Activity.CUTTING_OVER,
        f"importing source member {newest.member}, which has the most recent data",
    )


def _targets(facts: Facts, ensemble: Ensemble) -> tuple[str, ...]:
    """Return the voter pods that the importer may write to, healthy ones first. The importer tries them in order."""
    voters = sorted(facts.own_voters(ensemble), key=lambda voter: not facts.healthy(voter))
    return tuple(voter.pod for voter in voters if facts.is_ours(voter))
