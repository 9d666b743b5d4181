"""Tests for the Helm charts, install.yaml, examples, alerts and dashboard."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import make_alerts
import make_dashboard
import make_install
import pytest
import yaml
from make_crds import RESOURCES, build_crd
from prometheus_client import generate_latest
from tests.fake_api.rbac import granted
from tests.manifests.clusters import OPERATOR, make_cluster

import raftkeeper_operator
from raftkeeper.admin.metric_catalog import DECLARATIONS
from raftkeeper_operator.api.conditions import NORMAL_REASONS, Reason, runbook_page
from raftkeeper_operator.clients import resources
from raftkeeper_operator.manifests.monitoring import build_prometheus_rule
from raftkeeper_operator.report.metrics import Metrics

ROOT = Path(__file__).parents[3]
CHARTS = ROOT / "charts"
OPERATOR_CHART = CHARTS / "raftkeeper-operator"
HELM = shutil.which("helm", path=f"{os.environ['PATH']}:{Path.home()}/.cache/raftkeeper/e2e/bin")
needs_helm = pytest.mark.skipif(
    HELM is None, reason="Helm is not installed; `make e2e` installs it"
)


def documents(text: str) -> list[dict[str, Any]]:
    return [document for document in yaml.safe_load_all(text) if document]


def render(chart: str, *settings: str) -> list[dict[str, Any]]:
    command = [str(HELM), "template", "rk", str(CHARTS / chart), "--namespace", "sys"]
    for setting in settings:
        command += ["--set", setting]
    rendered = subprocess.run(command, check=False, capture_output=True, text=True, timeout=60)
    assert rendered.returncode == 0, rendered.stderr
    return documents(rendered.stdout)


def unknown_fields(schema: dict[str, Any], value: Any, path: str = "") -> Iterator[str]:
    """Yield the fields that the API server would prune, and enum values that it would reject."""
    if isinstance(value, dict):
        fields = schema.get("properties", {})
        for name, child in value.items():
            if name in fields:
                yield from unknown_fields(fields[name], child, f"{path}.{name}")
            elif "additionalProperties" in schema:
                yield from unknown_fields(schema["additionalProperties"], child, f"{path}.{name}")
            elif not schema.get("x-kubernetes-preserve-unknown-fields") and path != ".metadata":
                yield f"{path}.{name}"
    elif isinstance(value, list):
        for child in value:
            yield from unknown_fields(schema.get("items", {}), child, f"{path}[]")
    elif "enum" in schema and value not in schema["enum"]:
        yield f"{path}: {value}"


def schema_of_kind(kind: str) -> dict[str, Any] | None:
    for resource in RESOURCES:
        if resource.kind == kind:
            version = build_crd(resource)["spec"]["versions"][0]
            schema: dict[str, Any] = version["schema"]["openAPIV3Schema"]
            return schema
    return None


@pytest.mark.parametrize("name", ["clickhouse", "hbase"])
def test_application_example_fits_on_the_quick_starts_single_node(name: str) -> None:
    quick_start, example = (
        documents((ROOT / "examples" / f"{one}.yaml").read_text(encoding="utf-8"))[0]["spec"]
        for one in ("raftkeepercluster", name)
    )
    assert example["placement"] == quick_start["placement"]
    assert example["resources"]["requests"] == quick_start["resources"]["requests"]


@pytest.mark.parametrize("path", sorted((ROOT / "examples").glob("*.yaml")), ids=lambda p: p.stem)
def test_examples_match_the_crd_schema(path: Path) -> None:
    found = 0
    for document in documents(path.read_text(encoding="utf-8")):
        schema = schema_of_kind(document["kind"])
        if schema is None:
            continue
        found += 1
        assert list(unknown_fields(schema, document)) == []
        model = next(each.model for each in RESOURCES if each.kind == document["kind"])
        model.model_validate(document)
    assert found


def test_chart_versions_match_the_operator_version() -> None:
    for name in ("raftkeeper-crds", "raftkeeper-operator", "raftkeeper"):
        chart = yaml.safe_load((CHARTS / name / "Chart.yaml").read_text(encoding="utf-8"))
        assert chart["version"] == chart["appVersion"] == raftkeeper_operator.__version__


def test_rbac_roles_cover_exactly_the_resource_kinds_the_operator_uses() -> None:
    roles = granted("operator.rules") | granted("operator.clusterRules")
    # Exclude Leases. Access to them is granted by a separate Role in the operator's namespace.
    known = {f"{each.group}/{each.plural}" for each in resources.ALL} - {
        "coordination.k8s.io/leases"
    }
    plain = {name for name in roles if name.count("/") == 1}
    assert plain == known


def test_roles_grant_no_wildcard_or_escalating_permissions() -> None:
    for name in ("operator.rules", "operator.clusterRules"):
        for resource, verbs in granted(name).items():
            assert "*" not in resource
            assert not verbs & {"*", "deletecollection", "bind", "escalate", "impersonate"}
            assert "rbac.authorization" not in resource
    for verbs in granted("operator.clusterRules").values():
        assert verbs <= {"get", "list", "watch"}


def test_committed_dashboard_is_up_to_date() -> None:
    rendered = make_dashboard.written()
    committed = OPERATOR_CHART / "files" / "dashboard.json"
    assert committed.read_text(encoding="utf-8") == rendered, "run make generate"


def test_committed_alerts_for_hosts_are_up_to_date() -> None:
    committed = make_alerts.TARGET.read_text(encoding="utf-8")
    assert committed == make_alerts.written(), "run make generate"


def page_of(link: str) -> Path:
    """Return the file that an alert links to. The index stands for the page of a problem, which a label names."""
    return ROOT / link.replace("{{ $labels.runbook }}", "README")


def alerts() -> list[dict[str, Any]]:
    text = (OPERATOR_CHART / "files" / "alerts.yaml").read_text(encoding="utf-8")
    operator_rules: list[dict[str, Any]] = yaml.safe_load(text)
    (group,) = build_prometheus_rule(make_cluster())["spec"]["groups"]
    return operator_rules + list(group["rules"])


def test_every_metric_in_alerts_and_dashboard_exists() -> None:
    rows = make_dashboard.ROWS.values()
    expressions = [query for row in rows for panel in row for query, _ in panel.queries]
    expressions += [alert["expr"] for alert in alerts()]
    words = set()
    for expression in expressions:
        bare = re.sub(r"\{[^}]*\}|\[[^]]*\]|(?:by|on|without|ignoring) \([^)]*\)", " ", expression)
        words |= set(re.findall(r"[a-z][a-z0-9_]{2,}", bare))
    known = {declared.name for declared in DECLARATIONS}
    known |= {family.name for family in Metrics("0").registry.collect()}
    known |= {"up"}
    known |= {
        "and",
        "count",
        "increase",
        "last_over_time",
        "min",
        "quantile",
        "max",
        "sum",
        "rate",
        "changes",
        "absent",
        "time",
        "max_over_time",
        "unless",
        "histogram_quantile",
    }
    missing = {
        word
        for word in words
        if word not in known and re.sub(r"_(bucket|total)$", "", word) not in known
    }
    assert missing == set()


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not on PATH")
def test_promtool_accepts_the_alerts_the_dashboard_and_the_operators_metrics(
    tmp_path: Path,
) -> None:
    rows = make_dashboard.ROWS.values()
    queries = [query for row in rows for panel in row for query, _ in panel.queries]
    panels = [
        {"record": f"panel_{number}", "expr": query.replace("$__rate_interval", "1m")}
        for number, query in enumerate(queries)
    ]
    rules = tmp_path / "rules.yaml"
    rules.write_text(yaml.safe_dump({"groups": [{"name": "shipped", "rules": alerts() + panels}]}))
    subprocess.run(["promtool", "check", "rules", rules, make_alerts.TARGET], check=True)
    exposition = generate_latest(Metrics("0").registry)
    subprocess.run(["promtool", "check", "metrics"], input=exposition, check=True)


def test_not_ready_and_no_leader_alerts_exclude_hibernated_clusters() -> None:
    by_name = {alert["alert"]: " ".join(alert["expr"].split()) for alert in alerts()}
    hibernated = "raftkeeper_operator_cluster_hibernated"
    assert by_name["RaftKeeperClusterNotReady"].endswith(
        f"unless on (namespace, cluster) {hibernated} == 1"
    )
    assert by_name["RaftKeeperNoLeader"].endswith(
        f'unless on () max({hibernated}{{namespace="default",cluster="zoo"}}) == 1'
    )


def test_every_alert_of_a_cluster_has_its_namespace_and_name() -> None:
    (group,) = build_prometheus_rule(make_cluster())["spec"]["groups"]
    for rule in group["rules"]:
        assert rule["labels"]["namespace"] == "default", rule["alert"]
        assert rule["labels"]["raftkeeper_cluster"] == "zoo", rule["alert"]


def test_alerts_link_to_existing_runbook_pages() -> None:
    for alert in alerts():
        assert page_of(alert["annotations"]["runbook"]).is_file(), alert["alert"]


def test_runbook_index_lists_every_alert() -> None:
    text = (ROOT / "docs/runbook/README.md").read_text(encoding="utf-8")
    rows = dict(re.findall(r"^\| (RaftKeeper\w+) \| \[[^]]*\]\(([^)]*)\) \|$", text, re.MULTILINE))
    pages = {name: (ROOT / "docs/runbook" / page).resolve() for name, page in rows.items()}
    rules = [*alerts(), make_alerts.VOTERS_MISSING, make_alerts.BACKUPS_STOPPED]
    assert pages == {
        alert["alert"]: page_of(alert["annotations"]["runbook"]).resolve() for alert in rules
    }


def test_built_image_names_match_install_yaml_and_docs() -> None:
    rendered = subprocess.run(
        ["make", "--dry-run", "images"],
        cwd=ROOT,
        env={name: value for name, value in os.environ.items() if name not in {"REGISTRY", "BASE"}},
        check=True,
        capture_output=True,
        text=True,
        timeout=60,
    )
    built = set(re.findall(r"--tag (\S+)", rendered.stdout))
    objects = documents((ROOT / "install.yaml").read_text(encoding="utf-8"))
    (deployment,) = (item for item in objects if item["kind"] == "Deployment")
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    variables = {each["name"]: each.get("value") for each in container["env"]}
    node = f"{variables['RAFTKEEPER_OPERATOR_NODE_IMAGE']}:{raftkeeper_operator.__version__}"
    assert built == {container["image"], node, f"{node}-zookeeper", f"{node}-bitnami"}
    page = (ROOT / "docs/getting-started/kubernetes.md").read_text(encoding="utf-8")
    assert all(f" {name}" in page for name in (container["image"], node))


@needs_helm
def test_runbook_base_setting_adds_runbook_urls_to_alerts() -> None:
    base = "https://docs.example.test/0.1.0"
    rendered = render("raftkeeper-operator", "metrics.prometheusRule=true", f"runbookBase={base}/")
    (operator_rules,) = (item for item in rendered if item["kind"] == "PrometheusRule")
    (deployment,) = (item for item in rendered if item["kind"] == "Deployment")
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    variables = {each["name"]: each.get("value") for each in container["env"]}
    given = variables["RAFTKEEPER_OPERATOR_RUNBOOK_BASE"]
    cluster = make_cluster()
    cluster = replace(cluster, operator=replace(OPERATOR, runbook_base=given))
    cluster_rules = build_prometheus_rule(cluster)
    for rule in (operator_rules, cluster_rules):
        for alert in rule["spec"]["groups"][0]["rules"]:
            url = alert["annotations"]["runbook_url"]
            assert url.startswith(f"{base}/docs/"), url
            assert page_of(url.removeprefix(f"{base}/")).is_file()
            assert "runbook" not in alert["annotations"]


@needs_helm
def test_operators_alerts_name_the_namespace_of_their_subject() -> None:
    settings = ("metrics.prometheusRule=true", "metrics.serviceMonitor=true")
    specs = {
        item["kind"]: item.get("spec", {}) for item in render("raftkeeper-operator", *settings)
    }
    (endpoint,) = specs["ServiceMonitor"]["endpoints"]
    assert endpoint["honorLabels"], "Prometheus would overwrite each cluster's namespace"
    for alert in specs["PrometheusRule"]["groups"][0]["rules"]:
        labels = alert["labels"]
        if alert["alert"].startswith("RaftKeeperOperator"):
            assert labels["namespace"] == "sys"
        else:
            assert "namespace" not in labels
            assert labels["raftkeeper_cluster"] == "{{ $labels.cluster }}"


def test_site_does_not_report_stopped_writes_only_because_its_members_are_down() -> None:
    def fires_without_members(spec: dict[str, object]) -> bool:
        (group,) = build_prometheus_rule(make_cluster(spec))["spec"]["groups"]
        (alert,) = (each for each in group["rules"] if each["alert"] == "RaftKeeperWritesStopped")
        return "absent(" in alert["expr"]

    sites = [{"name": one, "domain": f"{one}.test"} for one in ("east", "west")]
    multi_site = {"localSite": "east", "sites": sites, "credentialsSecret": "shared"}
    assert fires_without_members({})
    assert not fires_without_members(
        {"multiSite": multi_site, "tls": {"peer": {"secretName": "peers"}}}
    )


def test_every_unhealthy_condition_reason_has_a_runbook_page() -> None:
    pages = {path.name for path in (ROOT / "docs/runbook").glob("*.md")}
    assert {runbook_page(reason) for reason in set(Reason) - NORMAL_REASONS} <= pages


def test_healthy_condition_reasons_are_in_the_runbook_index_but_have_no_page() -> None:
    index = (ROOT / "docs/runbook/README.md").read_text(encoding="utf-8")
    pages = {path.stem.replace("-", "") for path in (ROOT / "docs/runbook").glob("*.md")}
    for reason in NORMAL_REASONS:
        assert reason.value in index
        assert reason.lower() not in pages


@needs_helm
@pytest.mark.parametrize("chart", ["raftkeeper-crds", "raftkeeper-operator", "raftkeeper"])
def test_charts_pass_helm_lint(chart: str) -> None:
    lint = subprocess.run(
        [str(HELM), "lint", "--strict", str(CHARTS / chart)],
        check=False,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert lint.returncode == 0, lint.stdout


@needs_helm
def test_operator_chart_pods_meet_the_restricted_security_standard() -> None:
    rendered = {
        (item["kind"], item["metadata"]["name"]): item for item in render("raftkeeper-operator")
    }
    deployment = rendered["Deployment", "rk"]["spec"]
    pod = deployment["template"]["spec"]
    assert deployment["replicas"] == 2
    assert pod["securityContext"]["runAsNonRoot"] is True
    assert pod["containers"][0]["securityContext"]["readOnlyRootFilesystem"] is True
    assert ("PodDisruptionBudget", "rk") in rendered


@needs_helm
@pytest.mark.parametrize("settings", [(), ("podAnnotations.team=a",)])
def test_operators_pod_does_not_block_the_cluster_autoscaler(settings: tuple[str, ...]) -> None:
    objects = render("raftkeeper-operator", *settings)
    pod = next(one for one in objects if one["kind"] == "Deployment")["spec"]["template"]
    annotations = pod["metadata"]["annotations"]
    evictable = annotations.pop("cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes")
    assert evictable.split(",") == [v["name"] for v in pod["spec"]["volumes"] if "emptyDir" in v]
    assert annotations == ({"team": "a"} if settings else {})


@needs_helm
def test_cluster_failpoints_are_disabled_by_default() -> None:
    variable = "RAFTKEEPER_OPERATOR_CLUSTER_FAILPOINTS"

    def environment(*settings: str) -> dict[str, Any]:
        rendered = render("raftkeeper-operator", *settings)
        (deployment,) = (item for item in rendered if item["kind"] == "Deployment")
        (container,) = deployment["spec"]["template"]["spec"]["containers"]
        return {each["name"]: each.get("value") for each in container["env"]}

    assert variable not in environment()
    assert environment("testing.clusterFailpoints=true")[variable] == "true"


@needs_helm
def test_operator_chart_can_be_restricted_to_namespaces() -> None:
    rendered = render("raftkeeper-operator", "namespaces={a,b}", "aggregateRoles=false")
    cluster_roles = [item for item in rendered if item["kind"] == "ClusterRole"]
    verbs = {verb for role in cluster_roles for rule in role["rules"] for verb in rule["verbs"]}
    assert verbs == {"get", "list"}
    roles = {item["metadata"]["namespace"] for item in rendered if item["kind"] == "Role"}
    assert roles == {"a", "b", "sys"}


@needs_helm
def test_operator_chart_renders_alert_rules_and_the_dashboard_when_enabled() -> None:
    on = [f"metrics.{name}=true" for name in ("serviceMonitor", "prometheusRule", "dashboard")]
    rendered = {item["kind"]: item for item in render("raftkeeper-operator", *on)}
    assert len(rendered["PrometheusRule"]["spec"]["groups"][0]["rules"]) == 10
    dashboard = yaml.safe_load(rendered["ConfigMap"]["data"]["raftkeeper.json"])
    assert dashboard["title"] == "RaftKeeper"


@needs_helm
def test_cluster_chart_output_matches_the_crd_schema() -> None:
    rendered = render(
        "raftkeeper",
        "spec.replicas=5",
        "backup.enabled=true",
        "backup.spec.destination.volume.claimName=backups",
    )
    assert {item["kind"] for item in rendered} == {"RaftKeeperCluster", "RaftKeeperBackupSchedule"}
    for item in rendered:
        schema = schema_of_kind(item["kind"])
        assert schema is not None
        assert list(unknown_fields(schema, item)) == []


@needs_helm
def test_committed_install_yaml_is_up_to_date() -> None:
    rendered = make_install.render(str(HELM))
    assert (ROOT / "install.yaml").read_text(encoding="utf-8") == rendered, "run make generate"


def render_values(chart: str, values: str) -> subprocess.CompletedProcess[str]:
    command = [str(HELM), "template", "rk", str(CHARTS / chart), "--values", "-"]
    return subprocess.run(
        command, input=values, check=False, capture_output=True, text=True, timeout=60
    )


@needs_helm
@pytest.mark.parametrize(
    ("chart", "values", "named"),
    [
        ("raftkeeper-operator", "image: {pullSecrets: [{name: regcred}]}", "pullSecrets"),
        ("raftkeeper-operator", "image: {tag: 1.10}", "tag"),
        ("raftkeeper-operator", "nodeImage: {repository: a}", "nodeImage"),
        ("raftkeeper-operator", "testing: {clusterFailpoints: 'false'}", "clusterFailpoints"),
        ("raftkeeper", "backup: {enabled: 'false'}", "enabled"),
    ],
)
def test_value_that_would_be_garbled_is_rejected(chart: str, values: str, named: str) -> None:
    rendered = render_values(chart, values)
    assert rendered.returncode == 1
    assert named in rendered.stderr


@needs_helm
@pytest.mark.parametrize(
    ("chart", "values", "expected"),
    [
        ("raftkeeper-operator", "image: {pullSecrets: [regcred]}", "name: regcred"),
        ("raftkeeper-operator", "image: {tag: 20270109}", 'operator:20270109"'),
        ("raftkeeper-operator", "image: {tag: '1.10'}", 'operator:1.10"'),
        ("raftkeeper-operator", "{global: {a: b}, enabled: true, namespaces: null}", "Deployment"),
        ("raftkeeper", "{global: {a: b}, backup: {enabled: true}}", "RaftKeeperBackupSchedule"),
    ],
)
def test_other_values_are_accepted(chart: str, values: str, expected: str) -> None:
    assert expected in render_values(chart, values).stdout


def test_no_example_ships_a_credential() -> None:
    texts = (path.read_text() for path in (ROOT / "examples").glob("*.yaml"))
    assert "Secret" not in {body["kind"] for text in texts for body in documents(text)}
