"""Tests that the node's CLI accepts every command line that the operator generates."""

import json
import shlex
from collections.abc import Iterator
from typing import Any

import pytest
from tests.manifests.test_golden import golden_objects
from tests.manifests.test_import_job import SOURCE, TAKEOVER, copy_pod, importing

from raftkeeper.cli.app import load_command
from raftkeeper.cli.server import parse_flags
from raftkeeper.client.session import Server
from raftkeeper.migration.takeover.stateful_set import control_of
from raftkeeper_operator.api.backup import BackupSpec
from raftkeeper_operator.manifests.backup_job import build_removal_job
from raftkeeper_operator.manifests.import_job import (
    build_copy_job,
    build_inspection_job,
    build_rehearsal_job,
)
from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.plugin.web_console import ConsoleOptions, _console_script


def find_arguments(value: Any) -> Iterator[list[str]]:
    if isinstance(value, dict):
        yield from [value["args"]] if "args" in value else find_arguments(list(value.values()))
    elif isinstance(value, list | tuple):
        for item in value:
            yield from find_arguments(item)


def command_lines() -> list[list[str]]:
    tls = {"client": {"mode": "Required", "clientAuth": "Need", "secretName": "mine"}}
    source = {"tls": {"secretName": "old", "clientCertificate": True}, "skipSourceCheck": True}
    member = {"data": {"claimName": "data"}, "log": {"claimName": "log"}}
    checks = {"configMapName": "zk", "takeover": TAKEOVER["takeover"] | {"ignoreDigest": True}}
    running = importing({"ensemble": SOURCE | source}, tls=tls)
    stopped = importing(
        {"volumes": {"members": [member], "ignoreDigest": True}, "accept": ["sasl"]}, tls=tls
    )
    template = build_pod_template(running).template
    backup = {"cluster": "zoo", "destination": {"volume": {"claimName": "backups"}}}
    objects = [
        golden_objects(),
        build_removal_job(
            running,
            template,
            "old",
            "uid",
            BackupSpec.model_validate(backup),
            file="old.snap",
            sha256="00",
        ),
        build_inspection_job(stopped, template, 0),
        build_rehearsal_job(stopped, template, 0, ("zoo-0",), ""),
        copy_pod(importing({"ensemble": TAKEOVER | checks, "accept": ["sasl"]})),
        build_copy_job(stopped, template, pods=("zoo-0",), member=0, position=(1, 2)),
        build_copy_job(running, template, pods=("zoo-0",), member=0, position=()),
    ]
    options = ConsoleOptions(read_only=True, client_secret="mine")
    script = _console_script(running, ["zoo-0"], options, uses_tls=True)
    (console,) = (line for line in script.splitlines() if line.startswith("raftkeeper "))
    return [*find_arguments(objects), shlex.split(console)[1:]]


@pytest.mark.parametrize("words", command_lines(), ids=lambda words: " ".join(words[:2]))
def test_node_accepts_the_command_line(words: list[str]) -> None:
    name, *arguments = words
    if name == "server":
        parse_flags(arguments)
        return
    command = load_command(name)
    if subcommands := getattr(command, "commands", None):
        command = subcommands[arguments.pop(0)]
    options = command.make_context(name, arguments).params
    if options.get("stateful_set"):
        control = control_of(Server(options["source"]), **json.loads(options["stateful_set"]))
        assert control.ports == {2181: 2181}
