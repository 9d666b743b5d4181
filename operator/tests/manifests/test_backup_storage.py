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


def test_no_s3_credential_variables_are_set_without_a_secret() -> None:
    """The AWS key variables must stay unset, because they would take precedence over the pod's IAM role."""
    assert variables(region="eu-1") == ["AWS_REGION"]


def test_gcs_and_azure_are_configured_through_their_own_variables() -> None:
    common = {"prefix": "/zoo/", "endpoint": "https://store.test", "credentialsSecret": "key"}
    gcs, azure = (
        backup_storage_of(BackupDestination.model_validate(destination))
        for destination in (
            {"gcs": {"bucket": "backups", **common}},
            {"azure": {"account": "company", "container": "backups", **common}},
        )
    )
    assert (gcs.address, azure.address) == ("gs://backups/zoo", "az://backups/zoo")
    assert [item["name"] for item in (*gcs.environment, *azure.environment)] == [
        "GOOGLE_SERVICE_ACCOUNT_KEY",
        "GOOGLE_BASE_URL",
        "AZURE_STORAGE_ACCOUNT_KEY",
        "AZURE_STORAGE_ACCOUNT_NAME",
        "AZURE_STORAGE_ENDPOINT",
    ]
    assert not azure.pod_labels
