"""Executes a single action and classifies its result. Test failpoints are checked before and after.

An action that is based on stale state is not an error, because the next decision uses a fresh
observation.
"""

from collections.abc import Awaitable, Callable
from typing import Any, get_args

import structlog

from raftkeeper_operator.act import (
    application_actions,
    bootstrap_actions,
    import_actions,
    member_actions,
    object_actions,
    pod_actions,
    stateful_set_actions,
)
from raftkeeper_operator.act.action_context import (
    ActionContext,
    Clients,
    NameConflict,
    PreconditionFailed,
)
from raftkeeper_operator.act.failpoints import ANNOTATION, Failpoints
from raftkeeper_operator.clients.errors import Conflict, KubeError, NotFound, TooManyRequests
from raftkeeper_operator.clients.keeper import KeeperError
from raftkeeper_operator.decide import plan as plans
from raftkeeper_operator.decide.plan import Action
from raftkeeper_operator.observe.fields import annotation
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.report.action_report import Report, Result

log = structlog.get_logger(__name__)


Effect = Callable[[ActionContext, Any], Awaitable[None]]


EFFECTS: dict[type, Effect] = {
    plans.ApplyObject: object_actions.apply_object,
    plans.AdoptObject: object_actions.adopt_object,
    plans.RenewCertificate: object_actions.renew_certificate,
    plans.WriteApplicationList: application_actions.write_list,
    plans.SetDisruptionBudget: object_actions.set_budget,
    plans.DeleteDisruptionBudget: object_actions.delete_budget,
    plans.CreateBootstrapConfig: bootstrap_actions.create_bootstrap_config,
    plans.OpenBootstrap: bootstrap_actions.open_bootstrap,
    plans.CloseBootstrap: bootstrap_actions.close_bootstrap,
    plans.IsolateMembers: bootstrap_actions.isolate_members,
    plans.StartRecovery: bootstrap_actions.start_recovery,
    plans.RemoveRecoveryRequest: bootstrap_actions.remove_recovery_request,
    plans.CreateStatefulSet: stateful_set_actions.create_stateful_set,
    plans.UpdateStatefulSet: stateful_set_actions.update_stateful_set,
    plans.ScaleStatefulSet: stateful_set_actions.set_replicas,
    plans.RetainVolumes: stateful_set_actions.retain_volumes,
    plans.SetPodTemplate: stateful_set_actions.set_template,
    plans.OrphanStatefulSet: stateful_set_actions.orphan_stateful_set,
    plans.DeleteStatefulSet: stateful_set_actions.delete_stateful_set,
    plans.RecordGoodRevision: stateful_set_actions.record_good_revision,
    plans.RejectRevision: stateful_set_actions.reject_revision,
    plans.EvictPod: pod_actions.evict,
    plans.DeletePod: pod_actions.delete_pod,
    plans.RetireVolume: pod_actions.retire_volume,
    plans.DeleteVolume: pod_actions.delete_volume,
    plans.DeleteEmptyVolume: pod_actions.delete_empty_volume,
    plans.AdoptVolume: pod_actions.adopt_volume,
    plans.RecordRecovery: pod_actions.label_with_recovery,
    plans.RemoveVolumeOwner: pod_actions.remove_volume_owner,
    plans.ExpandVolume: pod_actions.expand_volume,
    plans.InspectSource: import_actions.inspect_source,
    plans.StartImport: import_actions.start_import,
    plans.RequestCutover: import_actions.request_cutover,
    plans.DeleteImportJob: import_actions.delete_import_job,
    **dict.fromkeys(get_args(plans.MembershipAction), member_actions.change_membership),
    plans.TransferLeadership: member_actions.transfer,
    **dict.fromkeys(get_args(plans.ClientsAction), member_actions.move_clients),
    plans.FinishDeletion: object_actions.finish_deletion,
}

STALE_CODES = frozenset({"CONFIG_INDEX_STALE", "NOT_LEADER", "UNKNOWN_MEMBER"})
"""Admin API error codes that mean the action was based on stale state."""
WAIT_CODES = frozenset(
    {
        "CHANGE_IN_PROGRESS",
        "NO_LEADER",
        "NOT_SERVING",
        "NOT_CAUGHT_UP",
        "QUORUM_AT_RISK",
        "TRANSFER_REJECTED",
        "TOO_MANY_OPERATIONS",
        "MEMBER_UNREACHABLE",
        "MEMBER_TOO_SMALL",
        "WRONG_ROLE",
        "LAST_VOTER",
        "DISRUPTION_REFUSED",
    }
)
"""Admin API error codes that mean the action should be retried later."""


class Executor:
    """Dispatches each action to its handler."""

    def __init__(self, clients: Clients, failpoints: Failpoints) -> None:
        self._clients = clients
        self._failpoints = failpoints

    async def act(self, observation: Observation, action: Action) -> Report:
        """Execute an action. Errors from the Kubernetes API or the admin API are reported in the result, not raised."""
        name = type(action).__name__
        failpoint = annotation(observation.body, ANNOTATION)
        self._failpoints.check("before", name, failpoint)
        report = await self._execute(observation, action)
        self._failpoints.check("after", name, failpoint)
        log.info(
            "reconcile.action_executed",
            namespace=observation.cluster.namespace,
            cluster=observation.cluster.name,
            action=repr(action),
            result=report.result.value,
            message=report.message,
        )
        return report

    async def _execute(self, observation: Observation, action: Action) -> Report:
        try:
            await EFFECTS[type(action)](ActionContext(observation, self._clients), action)
        except NameConflict as error:
            return Report(Result.REJECTED, str(error), foreign=True)
        except (PreconditionFailed, Conflict, NotFound) as error:
            return Report(Result.STALE, str(error))
        except TooManyRequests as error:
            return Report(Result.REJECTED, str(error))
        except KubeError as error:
            return Report(Result.FAILED, str(error))
        except KeeperError as error:
            return _classify(error)
        return Report(Result.DONE)


def _classify(error: KeeperError) -> Report:
    message = f"{error.code}: {error}" + (f" ({error.hint})" if error.hint else "")
    if error.code in STALE_CODES:
        return Report(Result.STALE, message)
    if error.code in WAIT_CODES:
        return Report(Result.REJECTED, message)
    return Report(Result.FAILED, message)
