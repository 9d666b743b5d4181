"""Helpers that parse the chart's RBAC rules and compute the permissions that a request needs."""

import re
from pathlib import Path

import yaml
from tests.fake_api.objects import Key

from raftkeeper_operator.clients import resources

TEMPLATE = Path(__file__).parents[3] / "charts/raftkeeper-operator/templates/_names.tpl"
VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
_GROUPS = {resource.plural: resource.group for resource in resources.ALL}

type Right = tuple[str, str]
"""A permission, as (`group/resource[/subresource]`, verb)."""


def granted(name: str) -> dict[str, set[str]]:
    """Read the chart's RBAC rule list called `name`, and return the allowed verbs for each group/resource."""
    text = TEMPLATE.read_text(encoding="utf-8")
    block = re.search(rf'define "{name}" -}}}}\n(.*?)\n{{{{- end', text, re.DOTALL)
    assert block
    verbs: dict[str, set[str]] = {}
    for rule in yaml.safe_load(block[1]):
        for group in rule["apiGroups"]:
            for resource in rule["resources"]:
                verbs.setdefault(f"{group}/{resource}", set()).update(rule["verbs"])
    return verbs


def all_granted() -> frozenset[Right]:
    """Return all namespaced and cluster-scoped permissions of the operator."""
    lists = [granted("operator.rules"), granted("operator.clusterRules")]
    return frozenset(
        (resource, verb) for rules in lists for resource, verbs in rules.items() for verb in verbs
    )


def needed(method: str, key: Key, part: str, *, watch: bool, applies_new: bool) -> set[Right]:
    """Return the permissions that a real API server would require for a request."""
    plural, _, name = key
    resource = f"{_GROUPS[plural]}/{plural}" + (f"/{part}" if part else "")
    if method == "GET":
        verb = "get" if name else "list"
        return {(resource, "watch" if watch else verb)}
    found = {(resource, VERBS[method])}
    # A server-side apply that creates an object also needs the `create` permission.
    return found | ({(resource, "create")} if applies_new else set())
