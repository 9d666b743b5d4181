"""Handlers for actions on the ensemble.

Each membership change is sent to the observed leader with a config index and an operation ID. These prevent a retry
or a second operator from applying the change twice.
"""

from raftkeeper_operator.act.action_context import ActionContext, PreconditionFailed
from raftkeeper_operator.clients.keeper import JsonObject, Operation
from raftkeeper_operator.decide.plan import (
    AddLearner,
    ClientsAction,
    DrainMember,
    FinalizeUpgrade,
    MembershipAction,
    PromoteLearner,
    RemoveMember,
    ReplaceMember,
    RequestGrant,
    RevokeGrant,
    SetClientAddress,
    ShedClients,
    TransferLeadership,
    UndrainMember,
    UpdateMember,
    operation_id,
)
from raftkeeper_operator.observe.ensemble import OPERATOR_HOLDER


def operation_of(action: MembershipAction | TransferLeadership | ClientsAction) -> Operation:
    """Return the admin API request that carries out an action."""
    body: JsonObject
    match action:
        case AddLearner(address=address, incarnation=incarnation, zone=zone):
            # With the incarnation, the node is not added if its data directory was replaced since it was observed.
            body = {"address": address, "incarnation": incarnation, "zone": zone, "priority": 1}
            return Operation("POST", "/v1/members", body)
        case PromoteLearner():
            return Operation("POST", f"/v1/members/{action.member_id}/promote", {})
        case ReplaceMember():
            return Operation("POST", "/v1/members/replace", {"old": action.old, "new": action.new})
        case RemoveMember():
            return Operation("DELETE", f"/v1/members/{action.member_id}", {})
        case UpdateMember(zone=zone, address=address):
            body = {"zone": zone} | ({"address": address} if address else {})
            return Operation("PATCH", f"/v1/members/{action.member_id}", body)
        case SetClientAddress():
            body = {"client_address": action.address}
            return Operation("PATCH", f"/v1/members/{action.member_id}", body)
        case FinalizeUpgrade():
            return Operation("POST", "/v1/upgrade/finalize", {"level": action.level})
        case RequestGrant():
            body = {
                "holder": OPERATOR_HOLDER,
                "removal": action.removal,
                "new_files": action.new_files,
            }
            return Operation("PUT", f"/v1/members/{action.member_id}/grant", body)
        case RevokeGrant():
            return Operation("DELETE", f"/v1/members/{action.member_id}/grant", {})
        case TransferLeadership():
            body = {"from": action.leaving, "to": action.to}
            return Operation("POST", "/v1/leader/transfer", body)
        case DrainMember():
            return Operation("POST", "/v1/drain", {})
        case UndrainMember():
            return Operation("DELETE", "/v1/drain", None)
        case ShedClients():
            body = {"count": action.count, "round": action.round, "imbalance": action.imbalance}
            return Operation("POST", "/v1/shed", body)


async def change_membership(context: ActionContext, action: MembershipAction) -> None:
    """Send a membership change to the leader."""
    await _send_to_leader(context, action, action.config_index)


async def transfer(context: ActionContext, action: TransferLeadership) -> None:
    """Transfer leadership, unless the member `action.leaving` is no longer the leader."""
    if action.leaving != action.to:
        await _send_to_leader(context, action)


async def move_clients(context: ActionContext, action: ClientsAction) -> None:
    """Ask the member in the observed pod to disconnect clients, or to accept them again."""
    access = context.observation.access
    endpoint = context.observation.endpoints.get(action.pod, "")
    observed = context.observation.state.pod(action.pod)
    if access is None or not endpoint or observed is None or observed.uid != action.uid:
        raise PreconditionFailed(f"the admin API of {action.pod} is unavailable")
    await context.clients.keeper.operate(access, endpoint, operation_of(action))


async def _send_to_leader(
    context: ActionContext, action: MembershipAction | TransferLeadership, config_index: int = 0
) -> None:
    state = context.observation.state
    leader = context.observation.responses.leader
    if leader is None:
        raise PreconditionFailed("the ensemble has no leader that the operator can reach")
    key = operation_id(state.uid, state.generation, action)
    await context.clients.keeper.operate(*leader, operation_of(action), key, config_index)
