"""A real Prometheus in one pod, configured from ServiceMonitors and PrometheusRules.

The Prometheus Operator is not installed. `scrape_config` stands in for it, and rejects any field that it does not
translate, so that a change to the shipped monitors cannot go untested.
"""

import json
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from e2e.apps.pods import restricted_container, restricted_pod
from e2e.framework import archive
from e2e.framework.api import Api, ApiError, Object
from e2e.framework.cache import built_once
from e2e.framework.ensemble import name_of
from e2e.framework.shell import MissingTool

IMAGE = "localhost/prometheus:e2e"
NAME = "prometheus"
PORT = 9090
GROUP = "monitoring.coreos.com"
INTERVAL = "10s"
"""The interval at which rules are evaluated, and at which targets are scraped unless their monitor sets one."""
META = "__meta_kubernetes"


@dataclass(frozen=True, slots=True, order=True)
class Alert:
    """The labels by which an alert is routed. A label that is missing is ''."""

    name: str
    namespace: str
    cluster: str


def image() -> Path:
    """Return the path of an image archive with the `prometheus` in PATH, building it if necessary.

    The program must be linked statically, as the official builds and conda-forge's are.
    """
    found = shutil.which("prometheus")
    if found is None:
        raise MissingTool(
            "prometheus not found. Run `python3 tools/ci_stages.py prometheus`, "
            "and add ~/.cache/raftkeeper/ci/bin to PATH"
        )
    program = Path(found).resolve()

    def write(target: Path) -> None:
        archive.write(target, IMAGE, {"/prometheus": program}, ["/prometheus"])

    return built_once("images", "prometheus.tar", program.read_bytes(), write)


@contextmanager
def monitoring_kinds(api: Api) -> Iterator[None]:
    """Define ServiceMonitor and PrometheusRule without schemas, unless the cluster has them already."""
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    with ExitStack() as stack:
        for kind in ("ServiceMonitor", "PrometheusRule"):
            plural = f"{kind.lower()}s"
            name = f"{plural}.{GROUP}"
            if api.find("customresourcedefinitions", None, name) is not None:
                continue
            spec = {
                "group": GROUP,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [version],
            }
            body = {"metadata": {"name": name}, "spec": spec}
            api.create("customresourcedefinitions", None, body)
            stack.callback(api.delete, "customresourcedefinitions", None, name)
        yield


def scrape_config(monitor: Object) -> Object:
    """Translate a ServiceMonitor with one endpoint, adding the target labels that the Prometheus Operator adds."""
    spec = monitor["spec"]
    (endpoint,) = spec["endpoints"]
    assert set(spec) <= {"selector", "namespaceSelector", "endpoints"}, spec
    assert set(spec["selector"]) == {"matchLabels"}, spec
    assert set(endpoint) <= {"port", "path", "interval", "honorLabels", "relabelings"}, endpoint
    namespace = monitor["metadata"]["namespace"]
    namespaces = spec.get("namespaceSelector", {"matchNames": [namespace]})["matchNames"]

    required = {f"{META}_endpoint_port_name": endpoint["port"]}
    for label, value in spec["selector"]["matchLabels"].items():
        required[f"{META}_service_label_{re.sub(r'[^a-zA-Z0-9]', '_', label)}"] = value
    copied = {
        "namespace": f"{META}_namespace",
        "service": f"{META}_service_name",
        "job": f"{META}_service_name",
        "pod": f"{META}_pod_name",
        "container": f"{META}_pod_container_name",
        "endpoint": f"{META}_endpoint_port_name",
    }
    relabelings: list[Object] = []
    for source, value in required.items():
        relabelings.append({"action": "keep", "source_labels": [source], "regex": value})
    for target, source in copied.items():
        relabelings.append({"source_labels": [source], "target_label": target})
    relabelings.extend(map(_with_snake_case_keys, endpoint.get("relabelings", [])))
    return {
        "job_name": f"serviceMonitor/{namespace}/{name_of(monitor)}",
        "kubernetes_sd_configs": [{"role": "endpoints", "namespaces": {"names": namespaces}}],
        "metrics_path": endpoint["path"],
        "scrape_interval": endpoint.get("interval", INTERVAL),
        "honor_labels": endpoint.get("honorLabels", False),
        "relabel_configs": relabelings,
    }


class Prometheus:
    """The Prometheus pod. Its queries raise AssertionError while it is unreachable."""

    def __init__(self, api: Api, namespace: str) -> None:
        self._api = api
        self._namespace = namespace

    @contextmanager
    def running(self, objects: Sequence[Object]) -> Iterator[None]:
        """Start Prometheus with the ServiceMonitors and PrometheusRules among `objects`."""
        monitors = [body for body in objects if body["kind"] == "ServiceMonitor"]
        rules = [body for body in objects if body["kind"] == "PrometheusRule"]
        config = {
            "global": {"evaluation_interval": INTERVAL},
            "rule_files": ["rules.json"],
            "scrape_configs": [scrape_config(monitor) for monitor in monitors],
        }
        groups = [group for rule in rules for group in rule["spec"]["groups"]]
        files = {"config.json": json.dumps(config), "rules.json": json.dumps({"groups": groups})}
        metadata = {"name": NAME}
        self._api.create("configmaps", self._namespace, {"metadata": metadata, "data": files})
        self._api.create("serviceaccounts", self._namespace, {"metadata": metadata})
        binding = {
            "metadata": {"name": f"{self._namespace}-{NAME}"},
            "roleRef": {"kind": "ClusterRole", "name": "view"},
            "subjects": [{"kind": "ServiceAccount", "name": NAME, "namespace": self._namespace}],
        }
        self._api.delete("clusterrolebindings", None, name_of(binding))  # of an interrupted run
        self._api.create("clusterrolebindings", None, binding)
        try:
            self._api.create("pods", self._namespace, _pod())
            yield
        finally:
            self._api.delete("clusterrolebindings", None, name_of(binding))

    def series(self, expression: str) -> list[dict[str, str]]:
        """Return the labels of each series that a PromQL expression currently yields."""
        path = f"/api/v1/namespaces/{self._namespace}/pods/{NAME}:{PORT}/proxy/api/v1/query"
        try:
            response = self._api.call("GET", path, query={"query": expression})
        except (ApiError, OSError) as error:
            raise AssertionError(f"Prometheus did not answer {expression}: {error}") from error
        return [result["metric"] for result in response["data"]["result"]]

    def alerts(self, state: str) -> set[Alert]:
        """Return the alerts whose state, `pending` or `firing`, matches a regular expression."""
        return {
            Alert(one["alertname"], one.get("namespace", ""), one.get("raftkeeper_cluster", ""))
            for one in self.series(f'ALERTS{{alertstate=~"{state}"}}')
        }


def _pod() -> Object:
    args = ["--config.file=/config/config.json", "--storage.tsdb.path=/data"]
    container = restricted_container(NAME, IMAGE, args, "512Mi")
    container["volumeMounts"].append({"name": "config", "mountPath": "/config"})
    pod = restricted_pod(NAME, [container], [{"name": "config", "configMap": {"name": NAME}}])
    pod["spec"] |= {"serviceAccountName": NAME, "automountServiceAccountToken": True}
    return pod


def _with_snake_case_keys(fields: Object) -> Object:
    return {re.sub(r"([A-Z])", r"_\1", key).lower(): value for key, value in fields.items()}
