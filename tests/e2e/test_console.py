"""Tests of `kubectl raftkeeper console`."""

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from e2e.framework.api import Api
from e2e.framework.authority import Authority, make_tls_secret
from e2e.framework.ensemble import Ensemble
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider
from e2e.framework.shell import run
from harness.console_client import ConsoleClient

TIMEOUT_S = 60
CONSOLE_PODS = "app.kubernetes.io/component=console"
SECURED = {
    "tls": {"client": {"mode": "Required", "secretName": "served", "clientAuth": "Need"}},
    "auth": {
        "sasl": {"digest": {"users": {"name": "zoo-auth", "key": "users"}}},
        "requireSasl": True,
    },
    "networkPolicy": {
        "enabled": True,
        "clients": [{"podSelector": {"matchLabels": {"app": "load"}}}],
    },
}


def test_console_works_on_a_secured_cluster_and_without_a_quorum(
    ensemble: Ensemble, provider: Provider, api: Api, operator: Operator, tmp_path: Path
) -> None:
    namespace = ensemble.namespace
    authority = Authority(tmp_path / "authority")
    authority.create("/CN=clients of zoo")
    served = authority.issue("served", "/CN=zoo", [f"DNS:{ensemble.host}"])
    make_tls_secret(api, namespace, "served", authority, served)
    make_tls_secret(api, namespace, "ann", authority, authority.issue("ann", "/CN=ann"))
    users = {"metadata": {"name": "zoo-auth"}, "stringData": {"users": "ann:secret\n"}}
    api.create("secrets", namespace, users)
    ensemble.apply(**SECURED)
    ensemble.wait_settled(3)

    with open_console(ensemble, provider, tmp_path) as (browser, _):
        overview = browser.fetch("/")
        assert all(f"zoo-{number}" in overview for number in range(3)), overview
        assert "server.1=" in browser.fetch("/download?path=/zookeeper/config")
    ensemble.wait(
        "the console's pod to be deleted", lambda: not api.list("pods", namespace, CONSOLE_PODS)
    )

    operator.scale(0)
    kubectl = [*provider.kubectl, f"--kubeconfig={provider.kubeconfig}", f"--namespace={namespace}"]
    run(*kubectl, "scale", "statefulset", ensemble.name, "--replicas=1")
    ensemble.wait("two members to stop", lambda: len(ensemble.pods()) == 1)
    with open_console(ensemble, provider, tmp_path) as (browser, plugin):
        ensemble.wait("the lost quorum to be shown", lambda: "Unavailable" in browser.fetch("/"))
        plugin.kill()

        def has_stopped() -> bool:
            (pod,) = api.list("pods", namespace, CONSOLE_PODS)
            return pod["status"]["phase"] in {"Succeeded", "Failed"}

        ensemble.wait("the pod to stop after the plugin was killed", has_stopped)
    # The operator was scaled to zero above. Start it again to remove the cluster's finalizer, or the test namespace
    # could not be deleted.
    operator.scale(2)


@contextmanager
def open_console(
    ensemble: Ensemble, provider: Provider, directory: Path
) -> Iterator[tuple[ConsoleClient, subprocess.Popen[str]]]:
    """Run the plugin with the provider's kubectl, and sign in."""
    kubectl = directory / "kubectl"
    path = os.environ["PATH"]
    kubectl.write_text(
        f'#!/bin/sh\nPATH={shlex.quote(path)}\nexec {shlex.join(provider.kubectl)} "$@"\n'
    )
    kubectl.chmod(0o755)
    command = [sys.executable, "-P", "-m", "raftkeeper_operator.plugin.main", "console"]
    command += [ensemble.name, "--no-browser", "--client-secret=ann"]
    command += [f"--kubeconfig={provider.kubeconfig}", f"--namespace={ensemble.namespace}"]
    environment = os.environ | {"PATH": f"{directory}:{path}", "RAFTKEEPER_AUTH": "sasl:ann:secret"}
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, text=True, env=environment, start_new_session=True
    ) as plugin:
        try:
            links = (re.match(r"Console: (\S+)", line) for line in plugin.stdout or ())
            link = next(filter(None, links), None)
            assert link, f"the plugin exited with status {plugin.wait()} and printed no link"
            yield ConsoleClient(link[1]), plugin
        finally:
            plugin.terminate()
            plugin.wait(TIMEOUT_S)
            with suppress(ProcessLookupError):  # kill any kubectl process that outlived the plugin
                os.killpg(plugin.pid, signal.SIGKILL)
