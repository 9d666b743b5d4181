"""Handlers for actions on the ensemble.

Each membership change is sent to the observed leader with a config index and an operation ID. These prevent a retry
or a second operator from applying the change twice.
"""

from raftkeeper_operator.act.action_context import ActionContext, PreconditionFailed
from raftkeeper_operator.clients.keeper import Change, KeeperAccess
from raftkeeper_operator.decide.plan import (
    Action,
    AddLearner,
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
from raftkeeper_operator.observe.fields import get_field, uid_of


async def change_membership(context: ActionContext, action: MembershipAction) -> None:
    """Send a membership change to the leader."""
    keeper = context.clients.keeper
    access, leader = _leader(context)
    change = Change(action.config_index, _operation_id(context, action))
    match action:
        case AddLearner(address=address, incarnation=incarnation, zone=zone):
            # With the incarnation, the node is not added if its data directory was replaced since it was observed.
            await keeper.add_learner(
                access, leader, change, address=address, incarnation=incarnation, zone=zone
            )
        case PromoteLearner():
            await keeper.promote(access, leader, change, action.member_id)
        case ReplaceMember():
            await keeper.replace(access, leader, change, action.old, action.new)
        case RemoveMember():
            await keeper.remove(access, leader, change, action.member_id)
        case UpdateMember(zone=zone, address=address):
            details = {"zone": zone} | ({"address": address} if address else {})
            await keeper.update(access, leader, change, action.member_id, details)
        case SetClientAddress():
            details = {"client_address": action.address}
            await keeper.update(access, leader, change, action.member_id, details)
        case FinalizeUpgrade():
            await keeper.finalize_upgrade(access, leader, change, action.level)
        case RequestGrant():
            request = {"holder": OPERATOR_HOLDER, "removal": action.removal}
            await keeper.set_grant(access, leader, change, action.member_id, request)
        case RevokeGrant():
            await keeper.set_grant(access, leader, change, action.member_id, None)


async def transfer(context: ActionContext, action: TransferLeadership) -> None:
    """Transfer leadership, unless the member `action.leaving` is no longer the leader."""
    if action.leaving == action.to:
        return
    access, leader = _leader(context)
    await context.clients.keeper.transfer(
        access,
        leader,
        leaving=action.leaving,
        to=action.to,
        operation_id=_operation_id(context, action),
    )


async def drain(context: ActionContext, action: DrainMember) -> None:
    """Ask a member to give up leadership and move its clients to other members."""
    access, endpoint = _pod(context, action.pod, action.uid)
    await context.clients.keeper.drain(access, endpoint)


async def undrain(context: ActionContext, action: UndrainMember) -> None:
    access, endpoint = _pod(context, action.pod, action.uid)
    await context.clients.keeper.undrain(access, endpoint)


async def shed(context: ActionContext, action: ShedClients) -> None:
    access, endpoint = _pod(context, action.pod, action.uid)
    await context.clients.keeper.shed(
        access, endpoint, action.count, action.round, action.imbalance
    )


def _leader(context: ActionContext) -> tuple[KeeperAccess, str]:
    if (leader := context.observation.responses.leader) is None:
        raise PreconditionFailed("the ensemble has no leader that the operator can reach")
    return leader


def _pod(context: ActionContext, pod: str, uid: str) -> tuple[KeeperAccess, str]:
    access, endpoint = context.observation.access, context.observation.endpoints.get(pod, "")
    observed = context.observation.state.pod(pod)
    if access is None or not endpoint or observed is None or observed.uid != uid:
        raise PreconditionFailed(f"the admin API of {pod} is unavailable")
    return access, endpoint


def _operation_id(context: ActionContext, action: Action) -> str:
    body = context.observation.body
    generation = int(get_field(body, "metadata", "generation") or 0)
    return operation_id(uid_of(body), generation, action)
