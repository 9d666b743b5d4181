"""Strategic merge of spec.podTemplate or spec.jobPodTemplate into a generated pod template.

Fields on which member addressing, identity and health depend are managed by the operator. Overrides
of these fields are ignored and reported.
"""

from collections.abc import Iterable
from typing import Any, Final

from raftkeeper_operator.api.labels import GROUP
from raftkeeper_operator.api.serving import FORBIDDEN_POD_FIELDS, PodTemplateSpec
from raftkeeper_operator.manifests.cluster_context import Object

NODE_CONTAINER: Final = "raftkeeper"

# Maps each list field to the key that identifies its items in a merge. Other lists are replaced entirely.
_MERGE_KEYS: Final = {
    "containers": "name",
    "initContainers": "name",
    "volumes": "name",
    "env": "name",
    "volumeMounts": "mountPath",
    "ports": "containerPort",
    "imagePullSecrets": "name",
    "hostAliases": "ip",
    "topologySpreadConstraints": "topologyKey",
}

_NODE_CONTAINER_OWNED: Final = frozenset(
    (
        "args command image imagePullPolicy livenessProbe ports readinessProbe resources "
        "startupProbe stdin tty workingDir"
    ).split()
)
_OWNED_LABELS: Final = (f"{GROUP}/", "app.kubernetes.io/")


def node_container(body: Object) -> Object:
    """Return the main container of a template or pod, or an empty dict."""
    containers = (body.get("spec") or {}).get("containers") or []
    return next((each for each in containers if each.get("name") == NODE_CONTAINER), {})


def apply_overlay(
    template: Object, overlay: PodTemplateSpec, *, overridable: Iterable[str] = ()
) -> tuple[Object, tuple[str, ...]]:
    """Return the merged template and the paths of the overrides that were ignored.

    `overridable` lists operator-managed container fields that the overlay may set anyway.
    """
    managed = _NODE_CONTAINER_OWNED.difference(overridable)
    ignored: list[str] = []
    wanted = {
        "metadata": {
            "labels": _without_owned(overlay.metadata.labels, "metadata.labels", ignored),
            "annotations": _without_owned(
                overlay.metadata.annotations, "metadata.annotations", ignored
            ),
        },
        "spec": _allowed_spec(template["spec"], overlay.spec, managed, ignored),
    }
    return _merge(template, wanted), tuple(sorted(ignored))


def _without_owned(values: dict[str, str], path: str, ignored: list[str]) -> dict[str, str]:
    owned = [key for key in values if key.startswith(_OWNED_LABELS)]
    ignored += [f"{path}[{key}]" for key in owned]
    return {key: value for key, value in values.items() if key not in owned}


def _allowed_spec(
    own: Object, wanted: Object, managed: frozenset[str], ignored: list[str]
) -> Object:
    allowed = dict(wanted)
    for name in sorted(set(FORBIDDEN_POD_FIELDS) & set(allowed)):
        del allowed[name]
        ignored.append(f"spec.{name}")
    _drop_items(own, allowed, "volumes", "spec", ignored)
    for kind in ("containers", "initContainers"):
        if not isinstance(allowed.get(kind), list):
            continue
        generated = {item["name"]: item for item in own.get(kind, ())}
        allowed[kind] = [
            _allowed_container(generated[item.get("name")], item, managed, ignored)
            if isinstance(item, dict) and item.get("name") in generated
            else item
            for item in allowed[kind]
        ]
    return allowed


def _allowed_container(
    own: Object, wanted: Object, managed: frozenset[str], ignored: list[str]
) -> Object:
    allowed = dict(wanted)
    path = f"spec.containers[{own['name']}]"
    for name in sorted(managed & set(allowed)):
        del allowed[name]
        ignored.append(f"{path}.{name}")
    for kind in ("env", "volumeMounts"):
        _drop_items(own, allowed, kind, path, ignored)
    if isinstance(allowed.get("env"), list):
        settings = [item for item in allowed["env"] if _is_setting(item)]
        ignored += [f"{path}.env[{item['name']}]" for item in settings]
        allowed["env"] = [item for item in allowed["env"] if item not in settings]
    return allowed


def _is_setting(variable: Any) -> bool:
    """Return whether an environment variable overrides a node setting. Users must use `keeper.extra` for that."""
    return isinstance(variable, dict) and str(variable.get("name", "")).startswith("RAFTKEEPER__")


def _drop_items(own: Object, allowed: Object, kind: str, path: str, ignored: list[str]) -> None:
    """Remove the user's list items (such as volumes) that clash with generated ones, and record them in `ignored`."""
    if kind not in allowed:
        return
    if not isinstance(allowed[kind], list):
        del allowed[kind]
        ignored.append(f"{path}.{kind}")
        return
    key = _MERGE_KEYS[kind]
    taken = {item[key] for item in own.get(kind, ())}
    kept = []
    for item in allowed[kind]:
        if isinstance(item, dict) and item.get(key) in taken:
            ignored.append(f"{path}.{kind}[{item[key]}]")
        else:
            kept.append(item)
    allowed[kind] = kept


def _merge(base: Any, patch: Any, name: str = "") -> Any:
    if isinstance(base, dict) and isinstance(patch, dict):
        return {
            key: _merge(base.get(key), patch[key], key) if key in patch else base[key]
            for key in base | patch
        }
    if isinstance(base, list) and isinstance(patch, list) and name in _MERGE_KEYS:
        return _merge_items(base, patch, _MERGE_KEYS[name])
    return patch


def _merge_items(base: list[Any], patch: list[Any], key: str) -> list[Any]:
    found = {item[key]: item for item in patch if isinstance(item, dict) and key in item}
    merged = [_merge(item, found.pop(item[key])) if item[key] in found else item for item in base]
    taken = {item[key] for item in base}
    return merged + [
        item for item in patch if not isinstance(item, dict) or item.get(key) not in taken
    ]
