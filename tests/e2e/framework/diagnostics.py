"""Collects Kubernetes objects and logs for debugging a failed test."""

import json
from collections.abc import Iterator
from pathlib import Path

from e2e.framework.api import Api, ApiError, Object, path_of
from e2e.framework.ensemble import is_ready, name_of

KINDS = (
    *("raftkeeperclusters", "raftkeeperbackups", "raftkeeperbackupschedules", "pods"),
    *("statefulsets", "deployments", "services", "configmaps", "persistentvolumeclaims"),
    *("poddisruptionbudgets", "leases", "jobs", "events"),
)
# Number of lines to show from the end of each container's log. The cause of a failure is usually in the last few
# lines.
SUMMARY_LOG_LINES = 15
SUMMARY_EVENTS = 15


def collect(api: Api, namespaces: list[str], target: Path) -> None:
    """Write one file per resource type and container log. Secrets are omitted."""
    target.mkdir(parents=True, exist_ok=True)
    for kind in ("nodes", "persistentvolumes"):
        _write_kind(api, kind, None, target / f"{kind}.json")
    for namespace in namespaces:
        directory = target / namespace
        directory.mkdir(exist_ok=True)
        for kind in KINDS:
            _write_kind(api, kind, namespace, directory / f"{kind}.json")
        try:
            pods = api.list("pods", namespace)
        except ApiError, OSError:
            continue
        for pod in pods:
            for container in pod["spec"]["containers"]:
                _write_logs(api, namespace, name_of(pod), container["name"], directory)


def outline(api: Api, namespaces: list[str]) -> Iterator[str]:
    """Yield a summary: pod states, the log tails of unready pods, and recent warnings."""
    for namespace in namespaces:
        try:
            pods, events = api.list("pods", namespace), api.list("events", namespace)
        except (ApiError, OSError) as error:
            yield f"{namespace}: {error}"
            continue
        for pod in pods:
            yield f"{namespace}/{name_of(pod)}: {_state_of(pod)}"
            if not is_ready(pod):
                yield from _log_end(api, namespace, name_of(pod))
        warnings = [event for event in events if event.get("type") == "Warning"]
        for event in sorted(warnings, key=_last_seen)[-SUMMARY_EVENTS:]:
            about = event["involvedObject"].get("name", "")
            yield f"{namespace}: {event.get('reason')} {about}: {event.get('message')}"


def _state_of(pod: Object) -> str:
    """Describe a pod's phase, node, readiness and container states in one line."""
    status = pod.get("status", {})
    ready = "Ready" if is_ready(pod) else "not Ready"
    output = [f"{status.get('phase')} on {pod['spec'].get('nodeName', 'no node')}, {ready}"]
    for item in status.get("containerStatuses", []):
        [(state, detail)] = item.get("state", {}).items() or [("unknown", {})]
        why = detail.get("reason") or detail.get("exitCode", "")
        output.append(f"{item['name']}: {state} {why}, restarted {item['restartCount']} times")
    unmet = [c for c in status.get("conditions", []) if c["type"] == "PodScheduled"]
    output += [c["message"] for c in unmet if c["status"] != "True" and "message" in c]
    return "; ".join(output)


def _log_end(api: Api, namespace: str, pod: str) -> Iterator[str]:
    for previous in ("true", "false"):
        query = {"previous": previous, "tailLines": str(SUMMARY_LOG_LINES)}
        try:
            output = api.text(f"{path_of('pods', namespace, pod)}/log", query)
        except ApiError, OSError:
            continue
        yield from (f"    {line}" for line in output.splitlines())


def _last_seen(event: Object) -> str:
    return str(event.get("lastTimestamp") or event.get("eventTime") or "")


def _write_kind(api: Api, kind: str, namespace: str | None, path: Path) -> None:
    try:
        path.write_text(json.dumps(api.list(kind, namespace), indent=1))
    except (ApiError, OSError) as error:
        path.write_text(str(error))


def _write_logs(api: Api, namespace: str, pod: str, container: str, directory: Path) -> None:
    """Write the logs of a container's current and previous run."""
    for previous in ("true", "false"):
        suffix = ".before.log" if previous == "true" else ".log"
        query = {"container": container, "previous": previous, "timestamps": "true"}
        try:
            output = api.text(f"{path_of('pods', namespace, pod)}/log", query)
        except ApiError, OSError:
            continue  # the requested container (current or previous) has no log
        (directory / f"{pod}.{container}{suffix}").write_text(output)
