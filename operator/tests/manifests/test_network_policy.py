"""Tests for the sources that the NetworkPolicy admits."""

from typing import Any

import pytest
from tests.api.test_security import with_sites
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.manifests.supporting_objects import build_network_policy

NAMED = {"ipBlock": {"cidr": "192.0.2.0/24"}}


def rules_of(**lists: Any) -> list[dict[str, Any]]:
    cluster = make_cluster(with_sites("a", "b") | {"networkPolicy": {"enabled": True, **lists}})
    return list(build_network_policy(cluster)["spec"]["ingress"])


def test_empty_lists_admit_only_labeled_pods_on_particular_ports() -> None:
    for rule in rules_of():
        assert rule["ports"]
        assert rule["from"]
        assert all(source["podSelector"]["matchLabels"] for source in rule["from"])


@pytest.mark.parametrize(
    ("field", "ports"), [("clients", [2181]), ("monitoring", [8080]), ("sites", [2888, 8081])]
)
def test_each_list_opens_only_its_own_ports(field: str, ports: list[int]) -> None:
    (added,) = [rule for rule in rules_of(**{field: [NAMED]}) if rule not in rules_of()]
    assert ([port["port"] for port in added["ports"]], added["from"]) == (ports, [NAMED])
