"""Golden-file tests for the generated manifests.

Run with `GOLDEN=write` to regenerate the files, and review the diff.
"""

import os
from pathlib import Path

import pytest
import yaml
from tests.manifests.clusters import EVERYTHING, make_cluster

from raftkeeper_operator.api.backup import BackupSource, BackupSpec
from raftkeeper_operator.manifests.backup_job import build_backup_job
from raftkeeper_operator.manifests.bootstrap_config import (
    build_bootstrap_config,
    build_closed_bootstrap_config,
)
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.manifests.stateful_set import build_stateful_set
from raftkeeper_operator.manifests.supporting_objects import build_disruption_budget, wanted_objects

GOLDEN_DIR = Path(__file__).parent / "golden"
S3 = {"bucket": "backups", "prefix": "zoo/", "endpoint": "https://s3.test", "region": "eu-1"}


def stateful_set(cluster: ClusterContext, zone: str | None) -> Object:
    made = build_pod_template(cluster)
    return build_stateful_set(
        cluster, zone, replicas=2, template=made.template, revision=made.revision
    )


def golden_objects() -> dict[str, tuple[Object, ...]]:
    """Return the objects for each golden file."""
    small, large = make_cluster(), make_cluster(EVERYTHING)
    restore = BackupSource.model_validate(
        {"s3": S3 | {"credentialsSecret": "s3"}, "file": "nightly-1.snap", "sha256": "ab" * 32}
    )
    backup = BackupSpec.model_validate(
        {"cluster": "zoo", "destination": {"volume": {"claimName": "backups", "path": "zoo"}}}
    )
    template = build_pod_template(small).template
    host = "zoo-0.zoo-members.default.svc.cluster.local:2888"
    return {
        "minimal.yaml": (*wanted_objects(small), stateful_set(small, None)),
        "everything.yaml": (*wanted_objects(large), stateful_set(large, "b")),
        "observers.yaml": (stateful_set(large, "observer"),),
        "restore.yaml": (stateful_set(make_cluster(restore=restore), None),),
        "backup-job.yaml": (
            build_backup_job(
                small, template, "nightly-1", "b1", backup, cluster_id="c1", pods=("zoo-1", "zoo-0")
            ),
        ),
        "bootstrap.yaml": (
            build_bootstrap_config(small, ((1, host),), 1_700_000_000_000),
            build_closed_bootstrap_config(small, "c1"),
        ),
        "disruption-budget.yaml": (build_disruption_budget(small, 2),),
    }


class BlockStyleDumper(yaml.SafeDumper):
    """YAML dumper that writes multi-line strings in block style."""


BlockStyleDumper.add_representer(
    str,
    lambda dumper, text: dumper.represent_scalar(
        "tag:yaml.org,2002:str", text, style="|" if "\n" in text else None
    ),
)


@pytest.mark.parametrize("name", sorted(golden_objects()))
def test_manifests_match_the_golden_file(name: str) -> None:
    text = yaml.dump_all(
        golden_objects()[name], Dumper=BlockStyleDumper, sort_keys=False, width=100
    )
    text = f"# Written by GOLDEN=write; see test_golden.py.\n{text}"
    path = GOLDEN_DIR / name
    if os.environ.get("GOLDEN") == "write":
        path.write_text(text, encoding="utf-8")
    assert path.read_text(encoding="utf-8") == text


def test_no_golden_file_is_unused() -> None:
    assert {path.name for path in GOLDEN_DIR.iterdir()} == set(golden_objects())
