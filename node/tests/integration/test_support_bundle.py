"""Tests for `raftkeeper support-bundle` against a real ensemble."""

import io
import json
import subprocess
import sys
import zipfile
from pathlib import Path

from harness.cluster.admin import AdminEnsemble
from harness.cluster.node import SECRET, TOKEN
from harness.raw_client import RawClient

DIGEST = "super:c2VjcmV0IG9mIDIwIGJ5dGVzISE="
FILES = ("events.json", "metrics.txt", "series.json", "settings.txt", "status.json")


def collect(
    ensemble: AdminEnsemble, endpoints: str, file: str
) -> subprocess.CompletedProcess[bytes]:
    command = [sys.executable, "-m", "raftkeeper", "support-bundle", file, "--endpoints", endpoints]
    command += ["--token-file", str(ensemble.nodes[1].token_file), "--timeout", "30"]
    return subprocess.run(command, capture_output=True, check=False, timeout=300)


def test_bundle_has_every_reachable_node_and_no_secrets_with_or_without_a_quorum(
    tmp_path: Path,
) -> None:
    with AdminEnsemble(tmp_path, auth_super_digest=DIGEST) as ensemble:
        with RawClient(ensemble.nodes[1].port) as client:
            client.handshake().create("/app", b"private value")
        ensemble.start_waiting(4)
        file = tmp_path / "bundle.zip"
        done = collect(ensemble, f"{ensemble.endpoint(1)},{ensemble.endpoint(4)}", str(file))
        assert done.returncode == 0, done.stderr
        assert b"missing" not in done.stderr
        with zipfile.ZipFile(file) as archive:
            texts = {name: archive.read(name).decode() for name in archive.namelist()}
        assert {f"member-{n}/{name}" for n in (1, 2, 3) for name in FILES} < texts.keys()
        assert json.loads(texts["node-4/status.json"])["state"] == "waiting_to_join"
        assert 'auth.super_digest = "<redacted>"\n' in texts["member-2/settings.txt"]
        assert "\nraftkeeper_serving 1.0\n" in texts["member-1/metrics.txt"]
        for secret in (DIGEST[6:], SECRET, TOKEN, "private value"):
            assert [name for name, text in texts.items() if secret in text] == []
        assert file.stat().st_mode & 0o777 == 0o600
        assert b"File exists" in collect(ensemble, ensemble.endpoint(1), str(file)).stderr

        for number in (2, 3):
            ensemble.nodes[number].kill()
        done = collect(ensemble, ensemble.endpoint(1), "-")
        assert done.returncode == 0, done.stderr
        with zipfile.ZipFile(io.BytesIO(done.stdout)) as archive:
            assert sorted(archive.namelist()) == [
                *(f"member-1/{n}" for n in FILES),
                "overview.json",
            ]
            failures = json.loads(archive.read("overview.json"))["failures"]
        assert sorted(one["member_id"] for one in failures) == [2, 3]
        assert b"member 3 is missing" in done.stderr

        ensemble.nodes[1].kill()
        assert collect(ensemble, ensemble.endpoint(1), str(tmp_path / "none")).returncode == 1
        assert not (tmp_path / "none").exists()
