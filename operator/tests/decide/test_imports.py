"""Tests for what an import may hold back or delete while its completion is not stored."""

from dataclasses import replace

import pytest
from tests.decide.states import healthy_cluster

from raftkeeper_operator.decide.backups.backup_plan import why_backups_wait
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.lifecycle.imports import import_data
from raftkeeper_operator.decide.plan import DeleteImportJob
from raftkeeper_operator.observe.observed_import import ImportJob, ImportRequest, ObservedImport


@pytest.mark.parametrize(
    ("leader_state", "is_held", "waits"),
    [
        ("held", True, True),
        ("draining", True, True),
        ("no_lease", False, True),  # the entry that holds a new ensemble is not applied yet
        ("serving", False, False),
        ("draining", False, False),
    ],
)
def test_backups_wait_for_an_import_only_while_clients_do(
    *, leader_state: str, is_held: bool, waits: bool
) -> None:
    state = healthy_cluster(import_request=ImportRequest())
    ensemble = replace(state.ensemble, leader_state=leader_state, is_held=is_held)
    assert bool(why_backups_wait(Facts(replace(state, ensemble=ensemble)))) == waits


@pytest.mark.parametrize(
    "job",
    [ImportJob("j", "u", current=False), ImportJob("j", "u", finished_ms=1, succeeded=True)],
    ids=["outdated", "succeeded"],
)
def test_job_is_kept_while_no_leader_tells_whether_it_has_completed(job: ImportJob) -> None:
    state = healthy_cluster(import_request=ImportRequest(cutover=True))
    plan = import_data(Facts(replace(state, ensemble=None, imports=ObservedImport((job,)))))
    assert plan.action is None


def test_cutover_is_canceled_without_a_leader() -> None:
    state = healthy_cluster(import_request=ImportRequest())
    jobs = ObservedImport((ImportJob("j", "u", cutover=True),))
    plan = import_data(Facts(replace(state, ensemble=None, imports=jobs)))
    assert plan.action == DeleteImportJob("j", "u")
