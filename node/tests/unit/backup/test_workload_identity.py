"""Tests of object store access with workload identity, using emulators and stub token services.

The tests set the environment variables that each cloud's webhook or agent would provide to a pod.
"""

import base64
import json
import os
import shutil
import socket
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import trustme
from tests.unit.backup.http_stub import Request, http_stub
from tests.unit.backup.s3_server import BUCKET, S3Server, set_environment

from harness.cluster.ports import free_port
from harness.polling import wait_until
from raftkeeper.backup import object_store
from raftkeeper.backup.object_store import Bucket, ObjectStoreError

POD_TOKEN = "projected-service-account-token"
NEVER = "2999-01-01T00:00:00Z"
PART_BYTES = 5 * 1024 * 1024


@pytest.fixture
def token_file(tmp_path: Path) -> str:
    (tmp_path / "token").write_text(POD_TOKEN)
    return str(tmp_path / "token")


@pytest.fixture
def tls(tmp_path: Path) -> ssl.SSLContext:
    """Return a TLS server context for 127.0.0.1.

    The CA is written to `ca.pem` and the server certificate to `server.pem`, both in `tmp_path`.
    """
    ca = trustme.CA()
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(tmp_path / "server.pem")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    return context


def check_round_trip(bucket: Bucket, directory: Path, size: int) -> None:
    source, target = directory / "source", directory / "target"
    source.write_bytes(os.urandom(size))
    bucket.upload("zoo/a.snap", source, lambda *_: None)
    bucket.put("zoo/a.snap.json", b"{}")
    assert sorted(bucket.list_objects("zoo/")) == ["zoo/a.snap", "zoo/a.snap.json"]
    bucket.download("zoo/a.snap", target, lambda *_: None)
    assert target.read_bytes() == source.read_bytes()
    bucket.delete("zoo/a.snap")
    bucket.delete("zoo/a.snap")
    assert bucket.get("zoo/a.snap") is None


@contextmanager
def run_emulator(program: str, port: int, *flags: object) -> Iterator[None]:
    path = shutil.which(program)
    if path is None:
        pytest.skip(f"{program} is not on PATH; see docs/operating/backup.md")
    with subprocess.Popen([path, *map(str, flags)], stdout=subprocess.DEVNULL) as process:
        try:
            wait_until(lambda: is_listening(port), f"{program} to start", timeout_s=90)
            yield
        finally:
            process.kill()


def is_listening(port: int) -> bool:
    with socket.socket() as sock:
        return sock.connect_ex(("127.0.0.1", port)) == 0


# Emulation of AWS STS


def assume_role(request: Request) -> tuple[int, bytes]:
    if f"WebIdentityToken={POD_TOKEN}" not in request.line or "backups" not in request.line:
        return 403, b"<Error><Code>AccessDenied</Code></Error>"
    credentials = (
        "<AccessKeyId>key</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>"
        f"<SessionToken>session</SessionToken><Expiration>{NEVER}</Expiration>"
    )
    name = "AssumeRoleWithWebIdentity"
    result = f"<{name}Result><Credentials>{credentials}</Credentials></{name}Result>"
    return 200, f"<{name}Response>{result}</{name}Response>".encode()


def test_s3_client_assumes_the_iam_role_of_the_service_account(
    s3: S3Server,
    monkeypatch: pytest.MonkeyPatch,
    token_file: str,
    tls: ssl.SSLContext,
    tmp_path: Path,
) -> None:
    with http_stub(assume_role, tls) as (url, _):
        variables = {
            "AWS_ENDPOINT_URL_S3": s3.endpoint,
            "AWS_ENDPOINT_URL_STS": url,
            "AWS_CA_BUNDLE": str(tmp_path / "ca.pem"),
            "AWS_WEB_IDENTITY_TOKEN_FILE": token_file,
        }
        set_environment(monkeypatch, variables | {"AWS_ROLE_ARN": "arn:aws:iam::1:role/backups"})
        Bucket("s3", BUCKET).put("a", b"1")
        monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::1:role/other")
        with pytest.raises(ObjectStoreError, match="AccessDenied") as denied:
            Bucket("s3", BUCKET).put("b", b"1")
    assert s3.keys() == ["a"]
    assert POD_TOKEN not in str(denied.value), "the error is copied into the backup's status"


def test_s3_client_gets_credentials_from_the_pod_identity_agent(
    s3: S3Server, monkeypatch: pytest.MonkeyPatch, token_file: str
) -> None:
    keys = {"AccessKeyId": "key", "SecretAccessKey": "secret", "Token": "t", "Expiration": NEVER}
    with http_stub(lambda _: (200, json.dumps(keys).encode())) as (url, requests):
        variables = {
            "AWS_ENDPOINT_URL_S3": s3.endpoint,
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": url,
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token_file,
        }
        set_environment(monkeypatch, variables)
        Bucket("s3", BUCKET).put("a", b"1")
    assert s3.keys() == ["a"]
    assert requests[0].authorization == POD_TOKEN


# Emulation of the Google Cloud and Azure token endpoints


def issue_token(_: Request) -> tuple[int, bytes]:
    """Respond with an access token that Azurite, the Azure Storage emulator, accepts."""
    claims = {
        "aud": "https://storage.azure.com",
        "iss": "https://sts.windows.net/tenant/",
        "iat": 1,
        "nbf": 1,
        "exp": 2**32,
    }
    parts = (json.dumps({"alg": "HS256", "typ": "JWT"}), json.dumps(claims), "signature")
    token = b".".join(base64.urlsafe_b64encode(part.encode()).rstrip(b"=") for part in parts)
    return 200, json.dumps({"access_token": token.decode(), "expires_in": 3600}).encode()


ACCESS_TOKEN = json.loads(issue_token(Request("", "", b""))[1])["access_token"]


def google_variables(metadata_url: str, endpoint: str) -> dict[str, str]:
    return {"GCE_METADATA_HOST": metadata_url.removeprefix("http://"), "GOOGLE_BASE_URL": endpoint}


def azure_variables(authority: str, endpoint: str, token_file: str) -> dict[str, str]:
    return {
        "AZURE_STORAGE_ACCOUNT_NAME": "devstoreaccount1",
        "AZURE_STORAGE_ENDPOINT": endpoint,
        "AZURE_AUTHORITY_HOST": f"{authority}/",
        "AZURE_CLIENT_ID": "client",
        "AZURE_TENANT_ID": "tenant",
        "AZURE_FEDERATED_TOKEN_FILE": token_file,
    }


@pytest.mark.parametrize("scheme", ["gs", "az"])
def test_workload_identity_token_is_sent_to_the_object_store(
    monkeypatch: pytest.MonkeyPatch, token_file: str, scheme: str
) -> None:
    with (
        http_stub(issue_token) as (issuer, exchanges),
        http_stub(lambda _: (404, b"")) as (store, requests),
    ):
        variables = google_variables(issuer, store) | azure_variables(issuer, store, token_file)
        set_environment(monkeypatch, variables)
        assert Bucket(scheme, BUCKET).get("a") is None
    assert (POD_TOKEN.encode() in exchanges[0].body) == (scheme == "az")
    assert [request.authorization for request in requests] == [f"Bearer {ACCESS_TOKEN}"]


def test_objects_round_trip_through_the_gcs_xml_api(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Use rclone's S3 server as a stand-in, because fake-gcs-server does not support XML API uploads."""
    monkeypatch.setattr(object_store, "PART_BYTES", PART_BYTES)
    port = free_port()
    (tmp_path / "gcs" / BUCKET).mkdir(parents=True)
    flags = ["serve", "s3", tmp_path / "gcs", "--addr", f"127.0.0.1:{port}", "--config", ""]
    with http_stub(issue_token) as (issuer, _):
        set_environment(monkeypatch, google_variables(issuer, f"http://127.0.0.1:{port}"))
        with run_emulator("rclone", port, *flags):
            check_round_trip(Bucket("gs", BUCKET), tmp_path, 2 * PART_BYTES + 1)


@pytest.mark.slow
@pytest.mark.usefixtures("tls")
def test_objects_round_trip_through_the_azure_emulator(
    monkeypatch: pytest.MonkeyPatch, token_file: str, tmp_path: Path
) -> None:
    monkeypatch.setattr(object_store, "PART_BYTES", PART_BYTES)
    port, pem = free_port(), tmp_path / "server.pem"
    endpoint = f"https://127.0.0.1:{port}/devstoreaccount1"
    flags = ["--blobPort", port, "--oauth", "basic", "--cert", pem, "--key", pem]
    flags += ["--inMemoryPersistence", "--disableTelemetry", "--silent"]
    with run_emulator("azurite-blob", port, *flags), http_stub(issue_token) as (issuer, _):
        variables = azure_variables(issuer, endpoint, token_file)
        set_environment(monkeypatch, variables | {"SSL_CERT_FILE": str(tmp_path / "ca.pem")})
        headers = {"Authorization": f"Bearer {ACCESS_TOKEN}", "x-ms-version": "2023-11-03"}
        create = urllib.request.Request(
            f"{endpoint}/{BUCKET}?restype=container", headers=headers, method="PUT"
        )
        context = ssl.create_default_context(cafile=tmp_path / "ca.pem")
        urllib.request.urlopen(create, timeout=30, context=context).close()
        check_round_trip(Bucket("az", BUCKET), tmp_path, 2 * PART_BYTES + 1)
