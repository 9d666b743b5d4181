"""Fuzzes every operation of a real node's admin API against the OpenAPI document that the node serves.

RAFTKEEPER_API_EXAMPLES sets the number of generated requests per operation.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from tests.integration.admin_caller import Caller

from harness.cluster.node import TOKEN, Node
from harness.kazoo_client import kazoo_client
from raftkeeper.protocol import admin_routes as routes

pytestmark = pytest.mark.slow

# Schemathesis settings. A request that matches the schema may still fail, for example by naming an unknown member,
# so allow 4xx responses. Also allow 502 to 504, which the API documents for timeouts and bad addresses.
SETTINGS = """
[checks]
enabled = false
not_a_server_error = { enabled = true, expected-statuses = ["2xx", "4xx", 502, 503, 504] }
status_code_conformance.enabled = true
content_type_conformance.enabled = true
response_schema_conformance.enabled = true
negative_data_rejection = { enabled = true, expected-statuses = ["4xx"] }
"""


def test_generated_requests_get_responses_that_match_the_schema(tmp_path: Path) -> None:
    with Node(tmp_path / "node", admin=True) as node:
        admin = Caller(node)
        with kazoo_client(node.address) as client:
            client.create("/a/b", b"data", ephemeral=True, makepath=True)
            client.get("/", watch=lambda _: None)
            (tmp_path / "schemathesis.toml").write_text(SETTINGS)
            done = subprocess.run(
                [
                    *(sys.executable, "-m", "schemathesis.cli", "run"),
                    f"http://{admin.endpoint}/v1/openapi.json",
                    f"--header=Authorization: Bearer {TOKEN}",
                    f"--max-examples={os.environ.get('RAFTKEEPER_API_EXAMPLES', '10')}",
                    "--phases=fuzzing",
                    "--mode=all",
                    "--generation-deterministic",
                    "--suppress-health-check=all",
                    "--request-timeout=120",
                    "--no-color",
                ],
                cwd=tmp_path,
                capture_output=True,
                text=True,
                check=False,
            )
        assert done.returncode == 0, done.stdout + done.stderr
        # Schemathesis tests every route except /v1/openapi.json.
        assert f"Tested: {len(routes.ROUTES) - 1}" in done.stdout
        assert not node.events("admin.internal_error")
        assert admin(routes.SUMMARY).serving
