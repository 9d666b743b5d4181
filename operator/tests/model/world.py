"""The complete model of a cluster, which combines the models of Kubernetes and of the ensemble.

`observe` returns the state that the operator would see. `execute` checks an action's precondition, applies the
action and verifies the invariants. `tick` advances time.
"""

from dataclasses import replace
from typing import Any

from tests.model.ensemble import Disk, InvariantViolation, ModelEnsemble, Rejected
from tests.model.invariants import (
    check_answer,
    check_claims_remain,
    check_commitment,
    check_deleted_claims,
    check_deletion,
    check_drain,
    check_empty_deletion,
    check_no_spread,
    check_observer_removal,
    check_observer_restart,
    check_removal,
    check_roles,
    check_rollback_can_start,
    check_way_back,
)
from tests.model.kubernetes import (
    NO_DNS_REVISION,
    OBSERVER_SET,
    ModelClaim,
    ModelKubernetes,
    ModelPod,
    ModelStatefulSet,
    corruption_reason,
)
from tests.model.losses import check_survivor, majority_is_gone
from tests.model.releases import can_interoperate, is_compatible, level_of
from tests.model.scheduler import NEW_POOL_REVISION
from tests.model.view import observe

from harness.eviction import PodState, allows_eviction
from raftkeeper_operator.api.recovery_request import RecoveryRequest
from raftkeeper_operator.api.status import RecoveryStatus
from raftkeeper_operator.decide import plan as acts
from raftkeeper_operator.decide.availability.version_skew import level_in_use
from raftkeeper_operator.decide.backoff import key_of
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.forced_recovery.recovery_requests import answer_to_request
from raftkeeper_operator.decide.rollouts.change_order import repair_revision
from raftkeeper_operator.decide.rollouts.finalization import soaking_since_ms
from raftkeeper_operator.manifests.supporting_objects import UNHEALTHY_POD_EVICTION_POLICY
from raftkeeper_operator.observe.desired_state import DesiredState
from raftkeeper_operator.observe.ensemble import Member
from raftkeeper_operator.observe.observed_state import (
    DriftedObject,
    ObservedState,
    PreviousStatus,
    RecoveryOrder,
    Revisions,
)
from raftkeeper_operator.report.cluster_status import recovery_status

TICK_MS = 2_000
SUFFIX = ".x-members.ns.svc.cluster.local:2888"


def first_desired(
    replicas: int, zones: tuple[str, ...], *, budget: bool = True, log: bool = False
) -> DesiredState:
    """Return an initial spec with timeouts shortened to a few ticks."""
    return DesiredState(
        replicas=replicas,
        revision="v1",
        address_suffix=SUFFIX,
        zones=zones,
        storage_bytes=1,
        log_bytes=int(log),
        pod_disruption_budget=budget,
        when_scaled="Quarantine",
        quarantine_ttl_ms=20_000,
        soak_period_ms=5_000,
        min_healthy_ms=4_000,
        progress_deadline_ms=20_000,
        replace_after_ms=30_000,
    )


class World:
    """The complete state of a modeled cluster: its spec, its Kubernetes objects and its ensemble."""

    def __init__(self, desired: DesiredState, *, has_releases: bool = False) -> None:
        self.desired = desired
        self.now_ms = 1_000_000
        self.kube = ModelKubernetes(bad_revisions={"bad"}, oversized_revisions={"greedy"})
        self.kube.log_volumes = bool(desired.log_bytes)
        self.ensemble = ModelEnsemble()
        self.replaced: list[ModelEnsemble] = []
        """Old ensembles replaced by a forced recovery. None of them may elect a leader again."""
        self.uid = "uid-x"
        self.recovery_request = ""
        """The value of the recover annotation."""
        self.recovery_requests: list[str] = []
        """Every request that was ever made. A manifest in Git, or a backup, can bring any of them back."""
        self.consent = ""
        """The request that the administrator has just made, until it is carried out, refused or replaced."""
        self.carried_out: set[str] = set()
        """The requests that have led to an isolation or a recovery."""
        self.answered: set[str] = set()
        self.offer = RecoveryStatus()
        """The last status.recovery, from which the administrator builds a request."""
        self.lost_disks: dict[str, Disk] = {}
        """Lost disks, by claim name. They may be restored later."""
        self.revisions = Revisions()
        self.previous = PreviousStatus()
        self.was_outage_reported = False
        """Whether the last status had no leader, although the cluster was not hibernated."""
        self.is_change_first = False
        """Whether the spec got its revision before the status showed an outage, or it has had a leader since."""
        self.taken_down: set[str] = set()
        """Pods that the operator stopped and that are not ready again yet."""
        self.restarted_at: dict[str, int] = {}
        """When each pod that the operator stopped became ready again."""
        self.lose_change = False
        self.deleting = False
        self.is_connected = True
        """Whether this site can reach the members that have a quorum, if any do."""
        self.is_budget_late = False
        """Whether the disruption budget was last written from an outdated observation."""
        self.unreachable_ticks = 0
        """While this countdown is positive, the operator cannot reach any member.

        This models an outage such as a regenerated admin token.
        """
        self.rejected_actions: set[str] = set()
        """Backoff key prefixes. The modeled API server rejects any action whose key starts with one of them."""
        self.drifted: tuple[DriftedObject, ...] = ()
        self.generation = 1
        self.has_releases = has_releases
        """Whether the test may switch the cluster between releases that have different feature levels."""
        self.level_in_use = 0
        """The feature level with which the ensemble started, or to which the operator has raised it."""

    @property
    def is_isolated(self) -> bool:
        return self.kube.bootstrap is not None and bool(self.kube.bootstrap["isolated"])

    @property
    def is_recovering(self) -> bool:
        """Whether a forced recovery has been ordered, and its survivor has not applied it yet."""
        order = RecoveryOrder.parse((self.kube.bootstrap or {}).get("recovery", ""))
        return order is not None and self.ensemble.recovery_epoch < order.epoch

    @property
    def may_lose_volumes(self) -> bool:
        """Whether a node that has no pod may be deleted with a volume on it."""
        is_local = self.kube.pool is not None and self.kube.pool.binding == "node"
        return is_local and not self.desired.nodes_are_never_deleted

    def tick(self) -> None:
        """Advance the modeled Kubernetes controllers and the ensemble by one tick, without running the operator."""
        self.now_ms += TICK_MS
        self.unreachable_ticks = max(0, self.unreachable_ticks - 1)
        self.kube.tick(self.now_ms)
        self._run_nodes()
        for ensemble in (self.ensemble, *self.replaced):
            ensemble.tick(self.now_ms, lose_change=self.lose_change)
        self._check_replaced()
        self.follow_ensemble()

    def follow_ensemble(self) -> None:
        """Update the disks and the readiness of the pods after the ensemble has advanced."""
        self._replicate()
        for pod in self.kube.pods.values():
            self._probe(pod)
        here = {pod.name for pod in self.kube.pods.values() if pod.ready_since_ms}
        voters = {member.pod for member in self.ensemble.members if member.votes}
        back = self.taken_down & voters & here
        self.restarted_at |= {name: self.kube.pods[name].ready_since_ms for name in back}
        self.taken_down = (self.taken_down & voters) - here

    def _run_nodes(self) -> None:
        running = {pod.name: pod for pod in self.kube.pods.values() if pod.running}
        for pod in running.values():
            self._apply_recovery(pod)
        self._bootstrap(running)
        for ensemble in (self.ensemble, *self.replaced):
            disks = [
                self.claim_of(pod).disk for pod in running.values() if self.is_operational(pod)
            ]
            ensemble.up = {d.member_id for d in disks if d.cluster_id == ensemble.cluster_id} - {0}
        member_ids = {member.incarnation: member.id for member in self.ensemble.members}
        for pod in running.values():
            disk, log = self.claim_of(pod).disk, self.log_of(pod)
            if not self.is_operational(pod):
                continue
            if not disk.member_id and self.ensemble.leader_id and self.ensemble.before is None:
                disk.member_id = member_ids.get(disk.incarnation, 0)
                disk.cluster_id = self.ensemble.cluster_id if disk.member_id else ""
                disk.has_old_data &= not disk.member_id
                self.ensemble.up |= {disk.member_id} - {0}
            if disk.member_id and log is not None:
                log.written_by = disk.incarnation
        self.level_in_use = self.level_in_use or self.common_level()

    def common_level(self) -> int:
        """Return the highest feature level that all members support, or 0 if any member is down."""
        members = {member.id for member in self.ensemble.members}
        pods = [pod for pod in self.kube.pods.values() if self.member_of(pod) in members]
        all_up = pods and members <= self.ensemble.up
        return min(level_of(pod.revision) for pod in pods) if all_up else 0

    def is_operational(self, pod: ModelPod) -> bool:
        """Return whether the pod's node can take part in an ensemble."""
        if pod.is_isolated or pod.revision in self.kube.cut_off_revisions:
            return False
        if pod.revision == NO_DNS_REVISION and not self._has_voter_with_dns():
            return False
        corruption = corruption_reason(self.claim_of(pod), self.log_of(pod))
        return not corruption and is_compatible(pod.revision, self.level_in_use)

    def _has_voter_with_dns(self) -> bool:
        pods = (pod for pod in self.kube.pods.values() if pod.running and not pod.is_observer)
        return any(pod.revision != NO_DNS_REVISION and self.is_operational(pod) for pod in pods)

    def _apply_recovery(self, pod: ModelPod) -> None:
        """Apply a pending forced recovery to a node that is starting.

        This models `ensemble.recovery`, which runs before the node contacts any peer.
        """
        order, claim = RecoveryOrder.parse(pod.order), self.claim_of(pod)
        if order is None or claim.disk.recovery_epoch >= order.epoch:
            return
        incarnation = self.kube.fresh("life")
        if order.pod != pod.name:
            if self.ensemble.recovery_epoch >= order.epoch and self.member_of(pod):
                raise InvariantViolation(
                    f"{pod.name} discarded data that belongs to the recovered ensemble"
                )
            has_old_data = claim.disk.has_old_data or bool(claim.disk.member_id)
            claim.disk = Disk(incarnation, recovery_epoch=order.epoch, has_old_data=has_old_data)
        elif not claim.disk.member_id:
            claim.disk.recovery_epoch = order.epoch
        else:
            if order.epoch <= self.ensemble.recovery_epoch:
                raise InvariantViolation(f"{pod.name} repeated a forced recovery")
            self.replaced.append(self.ensemble)
            old = next(one for one in self.replaced if one.cluster_id == claim.disk.cluster_id)
            self.ensemble = old.recover_from(claim.disk, order.survivor, order.epoch, incarnation)

    def _check_replaced(self) -> None:
        for ensemble in self.replaced:
            if ensemble.leader_id:
                raise InvariantViolation(
                    f"replaced ensemble {ensemble.cluster_id} elected a leader"
                )

    def _replicate(self) -> None:
        """Copy the leader's log position to the members that have caught up."""
        for pod in self.kube.pods.values():
            member = self.member_of(pod)
            if member and self.ensemble.leader_id and self.ensemble.caught_up(member):
                disk = self.claim_of(pod).disk
                disk.term, disk.last_index = self.ensemble.term, self.ensemble.last_index

    def member_of(self, pod: ModelPod) -> int:
        """Return the pod's member ID in the current ensemble, or 0 if it is not running or not a member."""
        disk = self.claim_of(pod).disk if pod.running else None
        mine = disk is not None and disk.cluster_id == self.ensemble.cluster_id
        return disk.member_id if disk is not None and mine else 0

    def is_removed(self, pod: ModelPod) -> bool:
        """Return whether the removal of the pod's member is committed."""
        members = (*self.ensemble.members, *(self.ensemble.before or [()])[0])
        return self.member_of(pod) not in {0, *(member.id for member in members)}

    def _bootstrap(self, running: dict[str, ModelPod]) -> None:
        for pod in running.values():
            if not pod.may_bootstrap:
                continue
            addresses = [entry.partition("=")[2] for entry in pod.may_bootstrap.split(",")]
            pods = [running.get(address.partition(".")[0]) for address in addresses]
            if addresses[0].partition(".")[0] != pod.name:
                continue
            # If a peer already belongs to an ensemble, this pod must not bootstrap a second one. The pod gives up
            # on bootstrapping until it restarts.
            others = [other for other in pods if other and other is not pod]
            if any(self.claim_of(p).disk.member_id and self.is_operational(p) for p in others):
                pod.may_bootstrap = ""
                continue
            initial_members = [
                (at, self.claim_of(p).disk) for at, p in zip(addresses, pods, strict=True) if p
            ]
            if len(initial_members) == len(addresses) and not any(
                disk.member_id for _, disk in initial_members
            ):
                if any(corruption_reason(self.claim_of(p), self.log_of(p)) for p in pods if p):
                    return
                if not can_interoperate(p.revision for p in pods if p):
                    return
                self.ensemble.bootstrap(initial_members)
                for p in pods:
                    if p is not None and (log := self.log_of(p)) is not None:
                        log.written_by = self.claim_of(p).disk.incarnation
                return

    def claim_of(self, pod: ModelPod) -> ModelClaim:
        claims = self.kube.claims.values()
        return next(claim for claim in claims if claim.uid == pod.claim_uid)

    def log_of(self, pod: ModelPod) -> ModelClaim | None:
        """Return the pod's log claim, or None if the log has no separate volume."""
        claims = self.kube.claims.values()
        return next((claim for claim in claims if pod.log_uid and claim.uid == pod.log_uid), None)

    def _probe(self, pod: ModelPod) -> None:
        member = self.member_of(pod)
        # A learner becomes ready only once it has caught up.
        mine = any(
            m.id == member and (m.votes or self.ensemble.caught_up(member))
            for m in self.ensemble.members
        )
        leads = bool(self.ensemble.leader_id) and pod.running and self.is_connected
        serves = leads and mine and not pod.draining and self.is_operational(pod)
        if serves and not pod.ready_since_ms:
            pod.ready_since_ms, pod.unready_since_ms = self.now_ms, 0
            pod.has_been_ready = True
        elif not serves and (pod.ready_since_ms or not pod.unready_since_ms):
            pod.ready_since_ms, pod.unready_since_ms = 0, self.now_ms

    def delete_cluster_and_apply_again(self) -> None:
        """Delete all owned objects except the volumes, and create a cluster with the same name."""
        for claim in self.kube.claims.values():
            if claim.owner_uids and not claim.terminating:
                raise InvariantViolation(
                    f"volume {claim.name} must be retained, but would be deleted with the cluster"
                )
        self.deleting = False
        self.kube.stateful_sets.clear()
        self.kube.pods.clear()
        self.kube.bootstrap = None
        self.kube.budget = None
        self.kube.budget_version += 1
        self.revisions = Revisions()
        self._replace_object()
        self.taken_down.clear()
        self.restarted_at.clear()

    def restore_namespace(self) -> None:
        """Create all objects again as a backup tool does: with new UIDs, no owners and no status."""
        kube = self.kube
        kube.pods.clear()
        for claim in kube.claims.values():
            claim.uid, claim.owner_uids = kube.fresh("pvc"), frozenset()
        for stateful_set in kube.stateful_sets.values():
            stateful_set.uid, stateful_set.observed = kube.fresh("stateful_set"), False
            kube.orphans.add(stateful_set.uid)
        self._replace_object()
        self.taken_down.clear()
        self.restarted_at.clear()

    def _replace_object(self) -> None:
        """Give the RaftKeeperCluster a new UID and no status. Its annotations are copied, but no consent is."""
        self.uid = self.kube.fresh("uid-x")
        self.previous = PreviousStatus()
        self.offer = RecoveryStatus()
        self.consent = ""

    # Building the state that the operator observes

    def observe(self) -> ObservedState:
        """Return the current observed state."""
        return observe(self)

    def spec_facts(self) -> Facts:
        """Return the facts that follow from the spec alone, such as the wanted slots, without observing."""
        state = ObservedState(self.now_ms, self.uid, "x", "ns", 0, self.desired, self.deleting)
        return Facts(state)

    def allowed_zones(self, stateful_set: str) -> tuple[str, ...]:
        """Return the zones allowed for the observer StatefulSet, or () for any other StatefulSet."""
        return self.desired.observer_zones if stateful_set == OBSERVER_SET else ()

    def may_evict(self, pod: ModelPod) -> bool:
        """Return whether the PodDisruptionBudget, if there is one, allows the eviction of a pod."""
        if self.kube.budget is None or pod.is_observer:
            return True
        state: PodState = "unready" if pod.has_started else "pending"
        covered = (one for one in self.kube.pods.values() if not one.is_observer)
        return allows_eviction(
            "ready" if pod.ready_since_ms else state,
            ready_pods=sum(bool(one.ready_since_ms) for one in covered),
            min_available=self.kube.budget,
            policy=UNHEALTHY_POD_EVICTION_POLICY,
        )

    def report(self, state: ObservedState, decided: acts.Plan) -> None:
        """Write the labels and status, as the operator does at the end of a reconcile."""
        for pod in self.kube.pods.values():
            if not pod.running or corruption_reason(self.claim_of(pod), self.log_of(pod)):
                continue
            disk = self.claim_of(pod).disk
            if not disk.member_id:
                continue
            for claim in self.kube.claims.values():
                if claim.uid in {pod.claim_uid, pod.log_uid}:
                    claim.label_member, claim.label_cluster = disk.member_id, disk.cluster_id
        old = self.previous
        ensemble = state.ensemble
        since = old.leaderless_since_ms or self.now_ms
        facts = Facts(state)
        self.offer = recovery_status(facts, {})
        if answer := answer_to_request(facts):
            check_answer(self, state.recovery_request, answer)
            self.answered.add(state.recovery_request)
        if answer and self.consent == state.recovery_request:
            self.consent = ""
        self.was_outage_reported = ensemble is None and not state.desired.hibernate
        self.is_change_first |= ensemble is not None
        same = old.plan_reason == decided.reason
        self.previous = PreviousStatus(
            cluster_id=facts.cluster_id,
            leaderless_since_ms=0 if ensemble else since,
            outage_revision=state.desired.revision if self.was_outage_reported else "",
            repair_revision=repair_revision(facts),
            members=ensemble.members if ensemble else old.members,
            lost_files=facts.lost_files,
            order=facts.order,
            is_isolated=self.offer.phase == "Isolated",
            answered_request=state.recovery_request if answer else old.answered_request,
            answered_ms=self.now_ms if answer else old.answered_ms,
            plan_reason=decided.reason,
            plan_since_ms=old.plan_since_ms if same else self.now_ms,
            rejections=facts.rejections,
            feature_level=level_in_use(facts),
            soaking_since_ms=soaking_since_ms(facts),
            last_backup=old.last_backup,
        )

    # Events that are outside the operator's control

    def drain(self, name: str) -> None:
        """Evict a pod as a node drain would, if the PodDisruptionBudget allows it."""
        pod = self.kube.pods[name]
        if pod.terminating or not self.may_evict(pod):
            return
        check_drain(self, pod)
        self.kube.stop(pod)

    def lose_node(self, name: str) -> None:
        """Fail a pod's Kubernetes node, along with its local volumes."""
        for kind in ("data", "log"):
            if (claim := self.kube.claims.get(f"{kind}-{name}")) is not None:
                claim.lost_since_ms = self.now_ms
        self.kube.stop(self.kube.pods[name])

    # Executing the operator's actions

    def execute(self, action: acts.Action, *, late: bool, fresh: bool) -> None:
        """Execute one action.

        Args:
            action: The action to execute.
            late: The action was decided on an old state, so its preconditions must catch any
                conflict.
            fresh: The action was decided on the current state, so it must be correct.
        """
        if key_of(action).startswith(tuple(self.rejected_actions)):
            raise Rejected("the object belongs to another owner")
        self._do(action, late=late, fresh=fresh)
        check_roles(self)

    def _do(self, action: acts.Action, *, late: bool, fresh: bool) -> None:
        match action:
            case (
                acts.AddLearner()
                | acts.PromoteLearner()
                | acts.ReplaceMember()
                | acts.RemoveMember()
            ):
                self._change_membership(action, late=late, fresh=fresh)
            case acts.UpdateMember(member_id, zone, index):
                members = [
                    replace(m, zone=zone) if m.id == member_id else m for m in self.ensemble.members
                ]
                self.ensemble.change(index, members)
            case acts.RequestGrant(member_id, removal, index):
                self.ensemble.set_grant(index, member_id, removal=removal)
            case acts.FinalizeUpgrade(level, index):
                if self.common_level() < level:
                    raise Rejected("FEATURE_LEVEL_TOO_LOW")
                self.ensemble.change(index, list(self.ensemble.members))
                self.level_in_use = max(self.level_in_use, level)
            case acts.RevokeGrant(member_id, index):
                self.ensemble.set_grant(index, member_id, removal=None)
            case acts.TransferLeadership(leaving, to):
                self.ensemble.transfer(leaving, to)
            case acts.DrainMember(pod, uid):
                self.kube.pod_with(pod, uid).draining = True
            case acts.UndrainMember(pod, uid):
                self.kube.pod_with(pod, uid).draining = False
            case acts.EvictPod(name, uid):
                pod = self.kube.pod_with(name, uid)
                if not self.may_evict(pod):
                    if fresh and not pod.ready_since_ms:
                        raise InvariantViolation(f"the repair of {name} waits for the budget")
                    raise Rejected("TooManyRequests: the budget allows nothing")
                self._take_down(pod, fresh=fresh)
            case acts.DeletePod(name, uid):
                self._take_down(self.kube.pod_with(name, uid), fresh=fresh)
            case acts.DeleteVolume(name, uid):
                claim = self.kube.claim_with(name, uid)
                check_deletion(self, claim, late=late)
                claim.terminating = True
            case acts.DeleteEmptyVolume(name, uid):
                claim = self.kube.claim_with(name, uid)
                check_empty_deletion(self, claim, fresh=fresh)
                claim.terminating = True
            case acts.RetireVolume(name, uid):
                self.kube.claim_with(name, uid).retired_ms = self.now_ms
            case acts.AdoptVolume(name, uid, reuse):
                claim = self.kube.claim_with(name, uid)
                claim.retired_ms = 0 if reuse else claim.retired_ms
            case acts.RecordRecovery(name, uid, recovery, cluster_id):
                claim = self.kube.claim_with(name, uid)
                claim.label_recovery = recovery
                claim.label_cluster = claim.label_cluster or cluster_id
            case acts.RemoveVolumeOwner(name, uid):
                self.kube.claim_with(name, uid).owner_uids = frozenset()
            case acts.ExpandVolume(name, uid, size):
                self.kube.claim_with(name, uid).bytes = size
            case _:
                self._change_kubernetes(action, late=late, fresh=fresh)

    def _change_membership(self, action: acts.MembershipAction, *, late: bool, fresh: bool) -> None:
        members = list(self.ensemble.members)
        found = {member.id: member for member in members}
        match action:
            case acts.AddLearner(_, address, incarnation, zone, index):
                if incarnation in {member.incarnation for member in members}:
                    return
                new = Member(self.ensemble.next_id, "learner", address, incarnation, zone)
                if fresh:
                    check_claims_remain(self, new)
                self.ensemble.change(index, [*members, new], adds=True)
            case acts.PromoteLearner(member_id, index):
                self._check_role(found, member_id, "learner")
                if fresh:
                    check_claims_remain(self, found[member_id])
                members = [replace(m, role="voter") if m.id == member_id else m for m in members]
                self.ensemble.change(index, members)
            case acts.ReplaceMember(old, new, index):
                self._check_role(found, old, "voter")
                self._check_role(found, new, "learner")
                if fresh:
                    check_claims_remain(self, found[new])
                members = [replace(m, role="voter") if m.id == new else m for m in members]
                self.ensemble.change(index, [m for m in members if m.id != old])
            case acts.RemoveMember(member_id, index):
                if member_id not in found:
                    return
                if member_id == self.ensemble.leader_id and not late:
                    raise InvariantViolation(f"member {member_id} is removed while it leads")
                if fresh and found[member_id].votes:
                    check_removal(self, found[member_id])
                elif fresh:
                    check_observer_removal(self, found[member_id])
                self.ensemble.change(index, [m for m in members if m.id != member_id])

    def _check_role(self, found: dict[int, Member], member_id: int, role: str) -> None:
        if member_id not in found or found[member_id].role != role:
            raise Rejected("WRONG_ROLE")

    def _take_down(self, pod: ModelPod, *, fresh: bool) -> None:
        member = self.member_of(pod)
        voters = {m.id: m for m in self.ensemble.members if m.votes}
        serving = member in voters and self.ensemble.has_quorum() and self.ensemble.leader_id
        healthy = bool(pod.ready_since_ms)
        if fresh:
            check_commitment(self, pod)
            check_deleted_claims(self, pod)
            check_observer_restart(self, pod)
            check_way_back(self, pod)
            check_no_spread(self, pod)
            check_rollback_can_start(self, pod)
        self.kube.stop(pod)
        # The administrator has consented to the outage of a forced recovery.
        if not serving or self.is_isolated or self.is_recovering:
            return
        if member == self.ensemble.leader_id and len(voters) > 1:
            raise InvariantViolation(f"{pod.name} was taken down while it led")
        self.taken_down.add(pod.name)
        if len(self.taken_down) > 1:
            raise InvariantViolation(f"taken down at the same time: {sorted(self.taken_down)}")
        if fresh and healthy:
            self._check_others(
                pod, {m.pod for m in voters.values() if not m.is_foreign} - {pod.name}
            )

    def _check_others(self, pod: ModelPod, others: set[str]) -> None:
        """Check that all other voters are ready and stable before a healthy pod is stopped."""
        healthy_ms = self.now_ms - self.desired.min_healthy_ms
        for name in sorted(others):
            other = self.kube.pods.get(name)
            if other is None or not (other.ready_since_ms or other.draining):
                raise InvariantViolation(f"{pod.name} was taken down while {name} was unavailable")
            if self.restarted_at.get(name) == other.ready_since_ms > healthy_ms:
                raise InvariantViolation(f"{pod.name} was taken down before {name} had settled")

    def _change_kubernetes(self, action: acts.Action, *, late: bool, fresh: bool) -> None:
        kube = self.kube
        match action:
            case acts.CreateBootstrapConfig(members, recovery):
                if kube.bootstrap is not None:
                    raise Rejected("AlreadyExists: bootstrap")
                self._write_bootstrap(members, recovery=recovery)
            case acts.OpenBootstrap(members, seen):
                self._check_bootstrap(seen)
                self._write_bootstrap(members)
            case acts.CloseBootstrap(cluster_id, seen, recovery):
                self._check_bootstrap(seen)
                self._write_bootstrap((), cluster_id=cluster_id, recovery=recovery)
            case acts.IsolateMembers():
                self._isolate(action, fresh=fresh)
            case acts.RemoveRecoveryRequest(request):
                if request != self.recovery_request:
                    raise Rejected("Conflict: annotation")
                if fresh and request != self.previous.answered_request:
                    raise InvariantViolation("a request was removed without an answer")
                self.recovery_request = ""
            case acts.StartRecovery():
                self._start_recovery(action, fresh=fresh)
            case acts.CreateStatefulSet(name, zone, replicas, revision, size, log_size):
                if name in kube.stateful_sets:
                    raise Rejected(f"AlreadyExists: {name}")
                uid = kube.fresh("stateful_set")
                kube.stateful_sets[name] = ModelStatefulSet(
                    name,
                    "" if name == OBSERVER_SET else zone,
                    uid,
                    replicas,
                    revision,
                    size,
                    kube.made,
                )
                kube.stateful_sets[name].allowed_zones = self.allowed_zones(name)
                kube.stateful_sets[name].deletes_volumes = self.desired.delete_volumes
                kube.stateful_sets[name].storage_class = self.desired.data_class
                kube.stateful_sets[name].log_bytes = log_size
            case acts.UpdateStatefulSet(name, seen):
                kube.stateful_set_with(name, seen).deletes_volumes = self.desired.delete_volumes
                kube.stateful_sets[name].allowed_zones = self.allowed_zones(name)
            case acts.RetainVolumes(name, seen):
                kube.stateful_set_with(name, seen).deletes_volumes = False
            case acts.ScaleStatefulSet(name, replicas, seen):
                self._set_replicas(name, replicas, seen, fresh=fresh)
            case acts.SetPodTemplate(name, revision, seen):
                if revision not in {*self.revisions.known, self.desired.revision}:
                    raise (Rejected if late else InvariantViolation)(
                        f"template {revision} is not known"
                    )
                kube.stateful_set_with(name, seen).revision = revision
                known = tuple({*self.revisions.known, revision})
                self._write_record(replace(self.revisions, known=known))
            case acts.OrphanStatefulSet(name, uid) | acts.DeleteStatefulSet(name, uid):
                self._drop_stateful_set(name, uid)
            case acts.AdoptObject(_, name):
                kube.orphans -= {one.uid for one in kube.stateful_sets.values() if one.name == name}
            case acts.ApplyObject(kind, name):
                self.drifted = tuple(r for r in self.drifted if (r.kind, r.name) != (kind, name))
            case acts.RecordGoodRevision(revision, rejected, level, seen, pins):
                self._check_record(seen)
                known = tuple({revision, rejected} - {""})
                record = Revisions(
                    revision, rejected, known, good_level=level, good_pins_certificates=pins
                )
                self._write_record(record)
            case acts.RejectRevision(revision, _, seen):
                self._check_record(seen)
                wrong = kube.faulty_revisions | kube.oversized_revisions | self._too_demanding()
                if fresh and revision not in wrong and is_compatible(revision, self.level_in_use):
                    raise InvariantViolation(f"revision {revision} is rejected although it works")
                self._write_record(replace(self.revisions, rejected=revision))
            case acts.SetDisruptionBudget(_, seen) | acts.DeleteDisruptionBudget(seen):
                if seen != ("" if kube.budget is None else str(kube.budget_version)):
                    raise Rejected("Conflict: budget")
                kube.budget, self.is_budget_late = getattr(action, "min_available", None), late
                kube.budget_version += 1
            case acts.FinishDeletion():
                pass
            case _:
                raise InvariantViolation(f"the model does not implement {action}")

    def _too_demanding(self) -> frozenset[str]:
        """Return the revisions that may be why a member has no place in the pool."""
        names = (member.pod for member in self.ensemble.members)
        pods = (self.kube.pods.get(name) for name in names if not name.startswith(OBSERVER_SET))
        pool, templates = self.kube.pool, {one.revision for one in self.kube.stateful_sets.values()}
        is_held = pool and pool.binding == "node" and self.desired.revision == NEW_POOL_REVISION
        if is_held and templates & self.kube.faulty_revisions:
            return frozenset({NEW_POOL_REVISION})  # its hold keeps the bad template in place
        if pool is None or all(pod is not None and pod.node for pod in pods):
            return frozenset()
        return self.kube.other_requirements(self.revisions.good)

    def _drop_stateful_set(self, name: str, uid: str) -> None:
        if name not in self.kube.stateful_sets or self.kube.stateful_sets[name].uid != uid:
            raise Rejected(f"Conflict: {name}")
        del self.kube.stateful_sets[name]
        for claim in self.kube.claims.values():
            claim.owner_uids -= {uid}

    def _check_record(self, seen: str) -> None:
        if seen != self.revisions.resource_version:
            raise Rejected("Conflict: revisions")

    def _write_record(self, record: Revisions) -> None:
        version = str(int(self.revisions.resource_version or 0) + 1)
        self.revisions = replace(record, resource_version=version)

    def _set_replicas(self, name: str, replicas: int, seen: str, *, fresh: bool) -> None:
        pods, claims = self.kube.pods.values(), self.kube.claims.values()
        stopping = [pod for pod in pods if pod.stateful_set == name and pod.ordinal >= replicas]
        intact = {claim.uid for claim in claims if not claim.terminating}
        self.kube.stateful_set_with(name, seen).replicas = replicas
        for pod in stopping if fresh else ():
            check_deleted_claims(self, pod, with_all_others=self.desired.hibernate and not replicas)
        # Stopping a voter is normally a violation. However, the operator may scale to zero before it learns that
        # the ensemble has bootstrapped. Allow that case, because the volumes are kept and no data is lost.
        unexpected = not self.previous.cluster_id and not (self.kube.bootstrap or {})["cluster_id"]
        for pod in stopping if replicas or not unexpected else ():
            voter = any(m.pod == pod.name and m.votes for m in self.ensemble.members)
            lost = pod.terminating and pod.claim_uid not in intact
            if voter and not lost and not self.desired.hibernate:
                raise InvariantViolation(f"{pod.name} is deleted while it is still a voter")

    def _check_bootstrap(self, seen: str) -> None:
        if self.kube.bootstrap is None or seen != str(self.kube.bootstrap_version):
            raise Rejected("Conflict: bootstrap")

    def _start_recovery(self, action: acts.StartRecovery, *, fresh: bool) -> None:
        """Check the action's preconditions against the current state, and record the recovery."""
        self._check_bootstrap(action.resource_version)
        existing = {pod.uid for pod in self.kube.pods.values()}
        existing |= {claim.uid for claim in self.kube.claims.values()}
        if existing - {*action.pods, *action.volumes}:
            raise Rejected("something appeared since the observation")
        if not self.is_isolated and self.ensemble.view() is not None:
            raise (InvariantViolation if fresh else Rejected)(
                "recovery started while there is a leader"
            )
        if not self.is_isolated and not self.majority_is_gone():
            raise (InvariantViolation if fresh else Rejected)(
                "recovery started while a majority is intact"
            )
        request = RecoveryRequest.parse(action.request)
        if fresh and request and not request.accepts_older_copy:
            voters = {member.id for member in self.ensemble.members if member.votes}
            reachable = [pod for pod in self.kube.pods.values() if self.member_of(pod) in voters]
            disks = {pod.name: self.claim_of(pod).disk for pod in reachable}
            check_survivor(action.survivor.partition(".")[0], disks)
        self._use_consent(action.request, fresh=fresh)
        self._write_bootstrap(
            (),
            cluster_id=action.cluster_id,
            recovery=f"{action.epoch}@{action.survivor}",
            outdated_pods=action.pods,
            request=action.request,
        )

    def _isolate(self, action: acts.IsolateMembers, *, fresh: bool) -> None:
        if action.resource_version:
            self._check_bootstrap(action.resource_version)
            self._use_consent(action.request, fresh=fresh)
        elif self.kube.bootstrap is not None:
            raise Rejected("AlreadyExists: bootstrap")
        elif not self.carried_out:
            raise InvariantViolation("the members were isolated, although nobody ever asked for it")
        self._write_bootstrap(
            (), cluster_id=action.cluster_id, outdated_pods=action.pods, request=action.request
        )
        assert self.kube.bootstrap is not None
        last = RecoveryOrder.completed(action.last_epoch).text if action.last_epoch else ""
        self.kube.bootstrap |= {"isolated": "true", "suspended": last}

    def _use_consent(self, request: str, *, fresh: bool) -> None:
        """Check that the administrator has just made this request, and that it has not been carried out."""
        if request != self.consent:
            raise (InvariantViolation if fresh else Rejected)("recovery started without consent")
        self.consent = ""
        self.carried_out.add(request)

    def majority_is_gone(self) -> bool:
        """Return whether a majority of the voters' disks is permanently lost."""
        return majority_is_gone(self.kube.claims.values(), self.ensemble.members)

    def _write_bootstrap(
        self,
        members: tuple[tuple[int, str], ...],
        *,
        cluster_id: str = "",
        recovery: str = "",
        outdated_pods: tuple[str, ...] = (),
        request: str = "",
    ) -> None:
        self.kube.bootstrap_version += 1
        self.kube.bootstrap = {
            "open": "true" if members else "false",
            "members": ",".join(f"{number}={address}" for number, address in members),
            "opened_ms": str(self.now_ms),
            "cluster_id": cluster_id,
            "recovery": recovery,
            "uninformed": ",".join(outdated_pods),
            "isolated": "",
            "suspended": "",
            "request": request,
        }


def want(world: World, **changes: Any) -> None:
    """Update the cluster's spec."""
    world.generation += 1
    if changes.get("revision", world.desired.revision) != world.desired.revision:
        world.is_change_first = not world.was_outage_reported
    world.desired = replace(world.desired, **changes)
