"""Tests for the configuration files in an application's Secret."""

import re
from xml.etree import ElementTree as ET

import pytest
from tests.flow.controllers import decode

from raftkeeper_operator.act.application_actions import issue_list
from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.manifests.applications import Credential, build_application_secret
from raftkeeper_operator.manifests.client_config import MOUNT_PATH
from raftkeeper_operator.manifests.cluster_context import ClusterContext, OperatorContext
from raftkeeper_operator.observe.application_list import credentials_of
from raftkeeper_operator.observe.applications import requested_lines
from raftkeeper_operator.observe.observed_applications import ApplicationList
from raftkeeper_operator.tls.authority import read_certificate_info

YEAR_MS = 365 * 86_400_000


def files_of(mode: str = "Required", authority: str = "CA", **fields: object) -> dict[str, str]:
    spec = {"tls": {"client": {"mode": mode}}, "applications": [{"name": "a"} | fields]}
    cluster = ClusterContext(
        "zoo", "ns", "uid", ClusterSpec.model_validate(spec), OperatorContext("ops", "1.0.0")
    )
    content = ApplicationList(requested_lines(cluster.spec.applications))
    issued = credentials_of(issue_list(content, {}, "clients", YEAR_MS)).get("a")
    credential = Credential("x509:a", issued.certificate, issued.key) if issued else None
    return decode(
        build_application_secret(cluster, cluster.spec.applications[0], credential, authority)
    )


@pytest.mark.parametrize(
    ("files", "names"),
    [
        (files_of(), {"tls.crt", "tls.key", "keystore.pem", "ca.crt"}),
        (files_of(authority=""), {"tls.crt", "tls.key", "keystore.pem"}),
        (files_of(identity="sasl:a"), {"ca.crt"}),
        (files_of("Permissive", identity="sasl:a"), set()),
    ],
)
def test_configuration_names_exactly_the_files_of_the_secret(
    files: dict[str, str], names: set[str]
) -> None:
    assert set(re.findall(rf"{MOUNT_PATH}/([\w.]+)", "".join(files.values()))) == names
    others = {"connectString", "identity", "clickhouse.xml", "hbase-site.xml", "javaOptions"}
    assert files.keys() == names | others


@pytest.mark.parametrize(
    ("fields", "clickhouse_home", "hbase_home"),
    [
        ({}, "/a", "/a"),
        ({"znodes": ["/"]}, None, None),
        ({"znodes": ["/a", "/clickhouse", "/hbase"]}, None, None),
        ({"znodes": ["/a", "/hbase"]}, "/a", None),
        ({"znodes": ["/hbase", "/clickhouse", "/a"], "home": "/a"}, "/a", "/a"),
        ({"znodes": ["/"], "home": "/hbase"}, "/hbase", None),
    ],
)
def test_default_paths_move_to_the_home(
    fields: dict[str, object], clickhouse_home: str | None, hbase_home: str | None
) -> None:
    files = files_of(**fields)
    sessions = ET.fromstring(files["clickhouse.xml"]).findtext("zookeeper/sessions_path")
    assert sessions == (clickhouse_home and f"{clickhouse_home}/clickhouse/sessions")
    assert hbase_properties(files).get("zookeeper.znode.parent") == hbase_home


def hbase_properties(files: dict[str, str]) -> dict[str | None, str | None]:
    return {
        one.findtext("name"): one.findtext("value")
        for one in ET.fromstring(files["hbase-site.xml"])
    }


def test_socket_class_has_no_package_only_for_hbase() -> None:
    files = files_of()
    name = hbase_properties(files)["hbase.zookeeper.property.clientCnxnSocket"]
    assert name == "ClientCnxnSocketNetty"
    assert f"clientCnxnSocket=org.apache.zookeeper.{name} " in files["javaOptions"]


def test_earlier_nodes_are_removed_before_the_members_are_added() -> None:
    section = ET.fromstring(files_of()["clickhouse.xml"]).find("zookeeper")
    assert not section.attrib
    assert [node.get("remove") for node in section.iter("node")] == ["remove"] * 19 + [None] * 3


def test_certificate_outlives_any_process() -> None:
    assert read_certificate_info(files_of()["tls.crt"]).not_after_ms > 90 * YEAR_MS
