"""Tests of the local cluster's NetworkPolicy controller."""

from e2e.framework.api import Object
from e2e.providers.local.policies import Pod, rules_of

ZOO = {"app": "zoo"}
PODS = [
    Pod("here", ZOO, "10.0.0.1"),
    Pod("here", {"app": "client"}, "10.0.0.2"),
    Pod("there", {"app": "client"}, "10.0.0.3"),
]
NAMESPACES = {"here": {"name": "here"}, "there": {"name": "there"}}


def policy(*rules: Object) -> Object:
    """Return a NetworkPolicy for the `zoo` pods in the namespace named "here"."""
    return {
        "metadata": {"name": "p", "namespace": "here"},
        "spec": {
            "podSelector": {"matchLabels": ZOO},
            "policyTypes": ["Ingress"],
            "ingress": list(rules),
        },
    }


def from_pods(**more: Object) -> Object:
    """Return a rule that allows `client` pods on port 2181."""
    peer = {"podSelector": {"matchLabels": {"app": "client"}}, **more}
    return {"from": [peer], "ports": [{"protocol": "TCP", "port": 2181}]}


def allowed(*rules: Object) -> list[str]:
    """Return the accept rules that the policy generates."""
    found = rules_of([policy(*rules)], PODS, NAMESPACES)
    assert found[0].startswith("-m conntrack"), found
    assert found[-1] == "-d 10.0.0.1 -j DROP", found
    return found[1:-1]


def test_no_rules_are_generated_without_a_policy() -> None:
    assert rules_of([], PODS, NAMESPACES) == []


def test_pod_selector_alone_allows_only_pods_in_the_policy_namespace() -> None:
    assert allowed(from_pods()) == ["-s 10.0.0.2/32 -d 10.0.0.1 -p tcp --dport 2181 -j RETURN"]


def test_namespace_selector_allows_pods_from_other_namespaces() -> None:
    rule = from_pods(namespaceSelector={"matchLabels": {"name": "there"}})
    assert allowed(rule) == ["-s 10.0.0.3/32 -d 10.0.0.1 -p tcp --dport 2181 -j RETURN"]


def test_rule_without_sources_allows_all_addresses() -> None:
    rule: Object = {"ports": [{"port": 2181}]}
    assert allowed(rule) == ["-s 0.0.0.0/0 -d 10.0.0.1 -p tcp --dport 2181 -j RETURN"]


def test_unsupported_network_policy_rules_allow_no_traffic() -> None:
    unknown = {"podSelector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]}}
    assert allowed({"from": [unknown], "ports": [{"port": 1}]}) == []
    assert allowed({"ports": [{"port": "client"}]}) == []
