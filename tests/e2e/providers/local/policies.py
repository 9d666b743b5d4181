"""A minimal NetworkPolicy controller for the local cluster, based on iptables.

It supports only the features that the operator uses: ingress rules with label selectors, IP blocks and numeric
ports. An unsupported rule is logged and allows no traffic. Traffic from the host, such as kubelet probes, is not
filtered.
"""

import json
import time
from collections.abc import Iterator
from dataclasses import dataclass

from e2e.framework.api import Api, ApiError, Object
from e2e.framework.shell import CommandFailed, run
from e2e.providers.local.changes import RETRY_S, Changes
from e2e.providers.local.network import POLICY_CHAIN
from e2e.providers.local.provisioner import api as local_api

KINDS = ("networkpolicies", "pods", "namespaces")
ANYWHERE = "0.0.0.0/0"


@dataclass(frozen=True, slots=True)
class Pod:
    """The attributes of a pod that a policy can select."""

    namespace: str
    labels: dict[str, str]
    address: str


class UnsupportedRuleError(Exception):
    """A policy uses a feature that this controller does not support."""


class Policies:
    """Reconciles the iptables chain with the cluster's NetworkPolicies."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._written: list[str] | None = None

    def run(self) -> None:
        """Reconcile on every change until the process is terminated."""
        changes = Changes(self._api, KINDS)
        changes.start()
        while True:
            changes.clear()
            try:
                self.step()
            except (ApiError, OSError, CommandFailed) as error:
                _log("reconcile_failed", error=str(error))
                time.sleep(RETRY_S)
                continue
            changes.wait()

    def step(self) -> None:
        """Reconcile once."""
        policies = self._api.list("networkpolicies")
        pods = list(map(pod_of, self._api.list("pods"))) if policies else []
        namespaces = {
            item["metadata"]["name"]: item["metadata"].get("labels", {})
            for item in (self._api.list("namespaces") if policies else [])
        }
        rules = rules_of(policies, [pod for pod in pods if pod.address], namespaces)
        if rules == self._written:
            return
        # iptables-restore replaces the chain atomically.
        lines = ["*filter", f":{POLICY_CHAIN} - [0:0]"]
        lines += [f"-A {POLICY_CHAIN} {rule}" for rule in rules]
        run("iptables-restore", "-w", "--noflush", stdin="\n".join([*lines, "COMMIT", ""]))
        self._written = rules
        _log("written", rules=len(rules), policies=len(policies))


def rules_of(
    policies: list[Object], pods: list[Pod], namespaces: dict[str, dict[str, str]]
) -> list[str]:
    """Return the chain's rules: accept established and allowed traffic, then drop the rest."""
    allowed: list[str] = []
    closed: list[str] = []
    for policy in policies:
        name, namespace = policy["metadata"]["name"], policy["metadata"]["namespace"]
        spec = policy["spec"]
        if "Ingress" not in spec.get("policyTypes", ["Ingress"]):
            continue
        for target in (pod for pod in pods if pod.namespace == namespace):
            if not matches(spec["podSelector"], target.labels):
                continue
            closed.append(f"-d {target.address} -j DROP")
            for rule in spec.get("ingress", []):
                try:
                    sources = list(_sources(rule, namespace, pods, namespaces))
                    ports = [_port(port) for port in rule.get("ports", [])] or [""]
                except UnsupportedRuleError as error:
                    _log("unknown", policy=f"{namespace}/{name}", what=str(error))
                    continue
                allowed += [
                    f"-s {source} -d {target.address} {port}-j RETURN"
                    for source in sources
                    for port in ports
                ]
    if not closed:
        return []
    return ["-m conntrack --ctstate ESTABLISHED,RELATED -j RETURN", *allowed, *sorted(set(closed))]


def matches(selector: Object, labels: dict[str, str]) -> bool:
    """Return whether `labels` match a selector. Only matchLabels is supported."""
    if set(selector) - {"matchLabels"}:
        raise UnsupportedRuleError(f"selector {selector}")
    return all(labels.get(key) == value for key, value in selector.get("matchLabels", {}).items())


def pod_of(item: Object) -> Pod:
    """Convert a Kubernetes pod object to a `Pod`. Host-network and terminated pods get an empty address."""
    status = item.get("status", {})
    has_no_ip = item["spec"].get("hostNetwork") or status.get("phase") in {"Succeeded", "Failed"}
    meta = item["metadata"]
    address = "" if has_no_ip else status.get("podIP", "")
    return Pod(meta["namespace"], meta.get("labels", {}), address)


def _sources(
    rule: Object, namespace: str, pods: list[Pod], namespaces: dict[str, dict[str, str]]
) -> Iterator[str]:
    for peer in rule.get("from", []):
        if "ipBlock" in peer:
            if "except" in peer["ipBlock"]:
                raise UnsupportedRuleError("ipBlock.except")
            yield peer["ipBlock"]["cidr"]
            continue
        for pod in pods:
            in_namespace = pod.namespace == namespace
            if "namespaceSelector" in peer:
                in_namespace = matches(peer["namespaceSelector"], namespaces.get(pod.namespace, {}))
            if in_namespace and matches(peer.get("podSelector", {}), pod.labels):
                yield f"{pod.address}/32"
    if not rule.get("from"):
        yield ANYWHERE


def _port(port: Object) -> str:
    if not isinstance(port.get("port"), int) or "endPort" in port:
        raise UnsupportedRuleError(f"port {port}")
    return f"-p {port.get('protocol', 'TCP').lower()} --dport {port['port']} "


def _log(event: str, **facts: object) -> None:
    print(json.dumps({"event": event, **facts}), flush=True)


if __name__ == "__main__":
    Policies(local_api()).run()
