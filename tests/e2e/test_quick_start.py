"""Tests of the README's Kubernetes commands and the applications' examples, as written, with one schedulable node."""

import re
import shlex
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from e2e.framework import archive, images
from e2e.framework.api import Api
from e2e.framework.cache import REPOSITORY, progress
from e2e.framework.diagnostics import outline
from e2e.framework.ensemble import KIND, Ensemble, name_of
from e2e.framework.operator_release import NAMESPACE
from e2e.framework.provider import Provider, Unsupported
from e2e.framework.shell import run

TIMEOUT_S = 360


def readme_commands(program: str) -> list[list[str]]:
    """Return the arguments of each of the README's commands that start with `program`."""
    lines = re.findall(rf"^{program} (.*)", (REPOSITORY / "README.md").read_text(), re.MULTILINE)
    return [shlex.split(line, comments=True) for line in lines]


def kubectl(provider: Provider, *words: str) -> str:
    command = (*provider.kubectl, f"--kubeconfig={provider.kubeconfig}", *words)
    return run(*command, cwd=REPOSITORY, timeout_s=TIMEOUT_S)


def run_in_namespace(provider: Provider, namespace: str, script: str) -> str:
    """Run a page's commands, with `namespace` as kubectl's default."""
    words = (*provider.kubectl, f"--kubeconfig={provider.kubeconfig}", f"--namespace={namespace}")
    alias = f'kubectl() {{ command {shlex.join(map(str, words))} "$@"; }}'
    return run("bash", "-eo", "pipefail", "-c", f"{alias}\n{script}", timeout_s=TIMEOUT_S)


@pytest.fixture
def bare_cluster(
    request: pytest.FixtureRequest, provider: Provider, api: Api, tmp_path: Path
) -> Iterator[None]:
    """Provide a cluster with the README's images, one schedulable node, and neither the operator nor its CRDs."""
    if provider.name == "kubeconfig":
        raise Unsupported("this test deletes the CRDs, so it needs a disposable cluster")
    (names,) = readme_commands("kind load docker-image")
    for built, name in zip(images.build(), names, strict=True):
        archive.renamed(built, tmp_path / built.name, name)
        provider.load_image(tmp_path / built.name)

    def uninstall() -> None:
        if KIND in kubectl(provider, "get", "crd"):  # the clusters' finalizers need the operator
            kubectl(provider, "delete", KIND, "--all", "--all-namespaces")
        # This waits for the pods, and must precede the deletion of the CRDs. The garbage collector discovers a new CRD
        # only every 30 s, and never deletes a pod whose owner is of an unknown kind.
        kubectl(provider, "delete", "pvc,secret", "--selector=raftkeeper.io/cluster")
        kubectl(provider, "delete", "--ignore-not-found", "-f", "install.yaml")
        kubectl(provider, "delete", "--ignore-not-found", "configmap", "hbase-zookeeper")

    uninstall()
    others = [name_of(node) for node in api.list("nodes")][:-1]
    with ExitStack() as stack:
        stack.callback(kubectl, provider, "uncordon", *others)
        stack.callback(uninstall)
        kubectl(provider, "cordon", *others)
        yield
        if getattr(request.node, "failed", False):
            progress("\n".join(outline(api, ["default", NAMESPACE])))


@pytest.mark.ci
@pytest.mark.usefixtures("bare_cluster")
def test_readme_commands_work_on_one_node(provider: Provider, api: Api) -> None:
    outputs = [kubectl(provider, *words) for words in readme_commands("kubectl")]
    assert any("leader" in output for output in outputs), outputs
    ensemble = Ensemble(api, "default", "zoo", images.NODE_IMAGE)
    ensemble.wait_settled(5, TIMEOUT_S)
    ensemble.wait_for_message("NodeFaultTolerant", "runs 5 of 5 voters")


@pytest.mark.usefixtures("bare_cluster")
def test_clickhouse_and_hbase_examples_become_ready_on_one_node(
    provider: Provider, api: Api
) -> None:
    install_operator, *_ = readme_commands("kubectl")
    kubectl(provider, *install_operator)
    applications = ("clickhouse", "hbase")
    for application in applications:
        kubectl(provider, "apply", "-f", f"examples/{application}.yaml")
    for application in applications:
        ensemble = Ensemble(api, "default", f"{application}-keeper", images.NODE_IMAGE)
        ensemble.wait_settled(3, TIMEOUT_S)
        ensemble.wait_for_message("NodeFaultTolerant", "runs 3 of 3 voters")
