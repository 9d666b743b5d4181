"""Tests for the generated node configuration."""

import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest
from tests.manifests.clusters import EVERYTHING, make_cluster

from raftkeeper_operator.manifests.node_config import (
    build_node_config,
    node_config_name,
    node_settings,
    overridden_settings,
    write_toml,
)

# A script that validates the configuration with the installed node, like `raftkeeper config check`.
CHECK = """
import sys
from pathlib import Path
from raftkeeper.server.settings.sources import ConfigError, load_config
try:
    load_config(Path(sys.argv[1]), {}, {})
except ConfigError as error:
    sys.exit(str(error))
"""


WITH_UNITS = {
    "history": {"retention": "48h", "maxSize": "2048Mi"},
    "keeper": {"extra": {"history.retention_ms": "2d", "history.bytes_max": "2Gi"}},
}


@pytest.mark.parametrize(
    "spec", [{}, EVERYTHING, WITH_UNITS], ids=["minimal", "everything", "units"]
)
def test_node_accepts_the_generated_configuration(spec: dict[str, Any], tmp_path: Path) -> None:
    file = tmp_path / "raftkeeper.toml"
    file.write_text(write_toml(node_settings(make_cluster(spec))), encoding="utf-8")
    check = subprocess.run(
        [sys.executable, "-c", CHECK, str(file)],
        env={"PATH": "/usr/bin:/bin"},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert check.returncode == 0, check.stdout + check.stderr


def test_extra_setting_conflicts_with_a_field_only_if_the_amounts_differ() -> None:
    assert overridden_settings(make_cluster(WITH_UNITS)) == ()
    other = make_cluster(WITH_UNITS | {"history": {"retention": "2h", "maxSize": "2G"}})
    assert overridden_settings(other) == ("history.bytes_max", "history.retention_ms")


def test_extra_settings_override_the_generated_configuration() -> None:
    settings = node_settings(
        make_cluster({"keeper": {"extra": {"log.level": "debug", "a.b": "1"}}})
    )
    read = tomllib.loads(write_toml(settings))
    assert read["log"] == {"level": "debug", "format": "json"}
    assert read["a"] == {"b": "1"}


def test_extra_setting_values_are_escaped_so_they_cannot_inject_toml() -> None:
    value = 'x"\n[admin]\ntoken_file = "/etc/passwd\x7f\N{ELEPHANT}'
    settings = node_settings(make_cluster({"keeper": {"extra": {"log.level": value}}}))
    assert tomllib.loads(write_toml(settings))["log"]["level"] == value


def test_config_map_name_changes_only_with_its_contents() -> None:
    assert node_config_name(make_cluster()) == node_config_name(make_cluster({"replicas": 5}))
    other = make_cluster({"logging": {"level": "debug"}})
    assert node_config_name(other) != node_config_name(make_cluster())
    assert build_node_config(other)["immutable"] is True


def test_election_timeout_is_rounded_to_whole_heartbeats() -> None:
    spec = {"raft": {"heartbeatInterval": "30ms", "electionTimeout": "1s"}}
    assert node_settings(make_cluster(spec))["ensemble"]["election_ticks"] == 33
