"""Tests for the pod settings that give access to a backup location."""

from raftkeeper_operator.api.backup import BackupDestination
from raftkeeper_operator.manifests.backup_storage import backup_storage_of


def variables(**s3: str) -> list[str]:
    destination = BackupDestination.model_validate({"s3": {"bucket": "backups", **s3}})
    return [item["name"] for item in backup_storage_of(destination).environment]


def test_credentials_secret_is_exposed_as_environment_variables() -> None:
    assert variables(credentialsSecret="s3") == [
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_SESSION_TOKEN",
    ]


def test_no_credentials_are_set_without_a_secret() -> None:
    """Static keys would take precedence over the pod's IAM role."""
    assert variables(region="eu-1") == ["AWS_REGION"]
