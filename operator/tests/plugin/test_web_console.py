"""Tests for `kubectl raftkeeper console`, with a fake kubectl."""

import io
import json
import sys
from pathlib import Path

import pytest
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.api.names import ADMIN_PORT, CLIENT_PORT, selector
from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.manifests.supporting_objects import build_network_policy
from raftkeeper_operator.plugin.commands import CommandContext, TimedOut
from raftkeeper_operator.plugin.kubectl import Kubectl
from raftkeeper_operator.plugin.main import open_console
from raftkeeper_operator.plugin.resources_api import Object, RequestFailed
from raftkeeper_operator.plugin.web_console import ConsoleOptions, run_console

RUNNING: Object = {"phase": "Running", "containerStatuses": [{"state": {"running": {}}}]}
MUTUAL_TLS: Object = {
    "tls": {"client": {"mode": "Required", "secretName": "served", "clientAuth": "Need"}}
}
DELETE_POD = ["delete", "pod", "zoo-console-t1", "--ignore-not-found", "--wait=false"]


class Session:
    """A test harness that runs the console command against a fake cluster and a fake kubectl.

    Member zoo-0 is running, and member zoo-1 has no pod.
    """

    namespace = "default"

    def __init__(self, directory: Path, spec: Object, console_status: Object = RUNNING) -> None:
        self._directory, self._spec = directory, spec
        member = build_pod_template(make_cluster(spec)).template | {"status": RUNNING}
        member["metadata"]["name"] = "zoo-0"
        (directory / "pods.json").write_text(json.dumps({"items": [member]}))
        (directory / "pod.json").write_text(json.dumps({"status": console_status}))
        self.output = io.StringIO()
        self.opened: list[str] = []

    def get(self, plural: str, name: str) -> Object:
        missing = {"id": 2, "pod": "zoo-1", "role": "follower", "state": "Unreachable"}
        metadata = {"name": name, "namespace": self.namespace, "uid": "u1"}
        return {"metadata": metadata, "spec": self._spec, "status": {"members": [missing]}}

    def run(self, options: ConsoleOptions) -> None:
        fake = Path(__file__).with_name("fake_kubectl.py")
        kubectl = Kubectl([sys.executable, "-I", "-S", str(fake), str(self._directory)])
        context = CommandContext(
            self, open_console(self.output), token=lambda: "t1", kubectl=kubectl
        )
        run_console(context, "zoo", options, self.opened.append)

    def run_until_forwarding_ends(self, options: ConsoleOptions) -> list[str]:
        """Run the command until port forwarding stops.

        Return the credentials that the console process received, followed by its command-line arguments.
        """
        with pytest.raises(RequestFailed, match="port forwarding has stopped"):
            self.run(options)
        return (self._directory / "console").read_text().splitlines()

    @property
    def pod(self) -> Object:
        return json.loads((self._directory / "created.json").read_text())

    @property
    def calls(self) -> list[list[str]]:
        return [json.loads(line) for line in (self._directory / "calls").read_text().splitlines()]


def test_console_runs_in_its_own_pod_which_is_deleted_afterward(tmp_path: Path) -> None:
    session = Session(tmp_path, {"resources": {"limits": {"memory": "16Gi"}}})
    auth, *arguments = session.run_until_forwarding_ends(
        ConsoleOptions(read_only=True, auth="digest:ann:pass$word")
    )
    assert session.opened == ["http://127.0.0.1:40000/login#secret"]
    assert f"Console: {session.opened[0]}\n" in session.output.getvalue()
    hosts = [f"zoo-{number}.zoo-members.default.svc.cluster.local" for number in (0, 1)]
    assert {f"--endpoints={hosts[0]}:8081,{hosts[1]}:8081", "--read-only"} <= set(arguments)
    assert auth == "digest:ann:pass$word"
    assert "pass$word" not in json.dumps([session.calls, session.pod])
    assert session.pod["spec"]["containers"][0]["resources"]["limits"]["memory"] == "512Mi"
    assert session.calls[-1] == DELETE_POD

    pod_labels = session.pod["metadata"]["labels"].items()
    assert not selector("zoo").items() <= pod_labels
    admitted = {
        port["port"]
        for rule in build_network_policy(make_cluster())["spec"]["ingress"]
        for source in rule.get("from", ())
        if source["podSelector"]["matchLabels"].items() <= pod_labels
        for port in rule["ports"]
    }
    assert admitted == {ADMIN_PORT, CLIENT_PORT}


def test_console_pod_mounts_the_client_certificate_but_no_member_keys(
    tmp_path: Path,
) -> None:
    session = Session(tmp_path, MUTUAL_TLS)
    arguments = session.run_until_forwarding_ends(ConsoleOptions(client_secret="mine"))
    assert "--server=zoo.default.svc:2281" in arguments
    flags = {argument.partition("=")[0] for argument in arguments}
    assert {"--ca", "--certificate", "--key"} <= flags
    secrets = [volume["secret"] for volume in session.pod["spec"]["volumes"] if "secret" in volume]
    assert {item["secretName"]: [key["key"] for key in item["items"]] for item in secrets} == {
        "zoo-admin": ["token"],
        "zoo-tls": ["ca.crt"],
        "served": ["ca.crt"],
        "mine": ["tls.crt", "tls.key"],
    }
    assert "warning" not in session.output.getvalue()


def test_console_pod_start_failure_is_reported_and_the_pod_is_deleted(
    tmp_path: Path,
) -> None:
    pending = {"phase": "Pending", "conditions": [{"message": "Insufficient memory"}]}
    session = Session(tmp_path, MUTUAL_TLS, pending)
    with pytest.raises(TimedOut, match="did not start within 0s: Insufficient memory"):
        session.run(ConsoleOptions(timeout_s=0))
    assert "pass --client-secret" in session.output.getvalue()
    assert session.calls[-1] == DELETE_POD


def test_missing_kubectl_is_reported() -> None:
    with pytest.raises(RequestFailed, match="cannot run kubectl"):
        Kubectl(["/nonexistent/kubectl"]).call("version")
