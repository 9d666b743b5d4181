"""Tests for telling the cluster's own claims from others."""

import pytest
from tests.decide.states import add_member, healthy_cluster, make_member
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.api import labels
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.observe.claim_ownership import read_claims


@pytest.mark.parametrize("is_local", [True, False])
async def test_unsealed_claim_is_adopted_only_for_a_member_at_this_site(
    kube: Kube, is_local: bool
) -> None:
    cluster = make_cluster()
    pod = f"{cluster.name}-7"
    address = cluster.names.peer_address(pod) if is_local else f"{pod}.other-site.test:2888"
    state = add_member(healthy_cluster(), make_member(9, pod, address=address))
    claim = {"metadata": {"name": f"data-{pod}", "labels": {labels.CLUSTER: cluster.name}}}
    own, foreign = await read_claims(kube, cluster, state, {f"data-{pod}": claim})
    assert (own, foreign) == (([claim], []) if is_local else ([], [claim]))
