"""The operations whose reports are checked, each as a user runs it."""

import io
import random
from collections.abc import Callable, Sequence
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from kazoo.client import KazooClient
from kazoo.security import make_acl

from harness.cluster import Node
from harness.console_client import Visitor, field, text_of
from raftkeeper.cli.main import main
from raftkeeper.cli.shell import zkcli

SUPERUSER = "super:secret"
FRAME_BYTES_MAX = 4096
NAME_CHARACTERS = 150
"""With names and values of these sizes, a few znodes take several transactions."""
VALUE_BYTES = 1100


class Report(NamedTuple):
    """What the user is told."""

    is_success: bool
    text: str
    may_be_silent: bool = False
    """Whether a failure that changed nothing need not say so."""


@dataclass(frozen=True)
class Scene:
    """A new subtree, and the ways to reach it through the proxy."""

    node: Node
    admin: KazooClient
    """A superuser, which does not use the proxy."""
    address: str
    visitor: Callable[[], Visitor]
    """Signs in to the console."""
    directory: Path
    paths: list[str]
    """The root first, and parents before their children."""
    chance: random.Random
    timeout_s: float
    as_json: bool

    @property
    def root(self) -> str:
        return self.paths[0]

    @property
    def leaves(self) -> list[str]:
        return [one for one in self.paths if not any(p.startswith(f"{one}/") for p in self.paths)]

    def command(self, *words: str) -> Callable[[], Report]:
        connection = ["--server", self.address, "--timeout", str(self.timeout_s)]
        return lambda: _run(main, [*words, *connection, *["--json"] * self.as_json])

    def shell(self, line: str) -> Callable[[], Report]:
        line += " --json" * self.as_json
        connection = ["--server", self.address, "--timeout", str(self.timeout_s)]

        def run() -> Report:
            report = _run(main, ["shell", "-c", line, *connection])
            # A shell that gets no session runs no command.
            return report._replace(may_be_silent=report.text.startswith("raftkeeper: cannot reach"))

        return run

    def confirm(self, page: str, **form: str) -> Callable[[], Report]:
        """Open a dialog of the console, and return its confirmation."""
        visitor = self.visitor()
        digest = field(visitor.get(page, path=self.root, **form), "plan")

        def post() -> Report:
            answer = visitor.post(page, self.root, plan=digest, **form)
            is_done = 'class="banner good"' in answer or "Partly restored" in answer
            return Report(is_done, text_of(answer))

        return post


type Operation = Callable[[Scene], Callable[[], Report]]
"""Prepares an operation, and returns the step that carries it out."""


def _run(program: Callable[[Sequence[str]], int], words: list[str]) -> Report:
    output = io.StringIO()
    with redirect_stdout(output), redirect_stderr(output):
        code = program(words)
    return Report(code == 0, output.getvalue())


def delete(scene: Scene) -> Callable[[], Report]:
    return scene.command("delete", "--recursive", scene.root, "--yes")


def delete_matches(scene: Scene) -> Callable[[], Report]:
    return scene.command("find", scene.root, "--name", "n*", "--delete", "--yes")


def delete_in_shell(scene: Scene) -> Callable[[], Report]:
    return scene.shell(f"deleteall {scene.root} -b 3 --yes")


def delete_without_plan(scene: Scene) -> Callable[[], Report]:
    """The test lowers the size of the largest plan for this."""
    return delete_in_shell(scene)


def delete_in_zkcli(scene: Scene) -> Callable[[], Report]:
    connection = ["-server", scene.address, "-timeout", str(round(scene.timeout_s * 1000))]
    words = [*connection, "deleteall", scene.root, "-b", "3"]
    # ZooKeeper's shell has no sentence for a failure that changed nothing.
    return lambda: _run(zkcli.main, words)._replace(may_be_silent=True)


def delete_in_console(scene: Scene) -> Callable[[], Report]:
    return scene.confirm("delete", confirm=str(len(scene.paths)))


def set_acls(scene: Scene) -> Callable[[], Report]:
    # Without the admin permission, a request that is sent again is denied.
    acl = scene.chance.choice(["world:anyone:cdra", "world:anyone:cdr"])
    if scene.chance.random() < 0.5:
        return scene.shell(f"setAcl -R {scene.root} {acl}")
    return scene.command("acl", "set", "--recursive", scene.root, acl)


def apply(scene: Scene) -> Callable[[], Report]:
    file = scene.directory / "subtree.yaml"
    restricted = scene.chance.choice(scene.leaves)
    _export(scene, file, restricted)
    _depart(scene)
    return scene.command("apply", str(file), "--prune", "--acls", "--yes")


def restore(scene: Scene) -> Callable[[], Report]:
    zxid = scene.admin.last_zxid
    _depart(scene)
    node = scene.node
    words = [
        *(
            "restore",
            scene.root,
            "--zxid",
            hex(zxid),
            "--replace",
            "--yes",
            "--into",
            scene.address,
        ),
        *("--endpoints", f"{node.host}:{node.admin_port}", "--token-file", str(node.token_file)),
        f"--auth=digest:{SUPERUSER}",
    ]
    return lambda: _run(main, [*words, *["--json"] * scene.as_json])


def restore_in_console(scene: Scene) -> Callable[[], Report]:
    zxid = scene.admin.last_zxid
    _depart(scene)
    return scene.confirm("restore", point=hex(zxid), mode="replace")


def _export(scene: Scene, file: Path, restricted: str) -> None:
    """Write a file in which one znode has another ACL than the live one."""
    former, _ = scene.admin.get_acls(restricted)
    scene.admin.set_acls(restricted, [make_acl("ip", "127.0.0.1", all=True)])
    with file.open("w") as output, redirect_stdout(output), redirect_stderr(io.StringIO()):
        assert main(["export", scene.root, "--server", scene.node.address]) == 0
    scene.admin.set_acls(restricted, former)


def _depart(scene: Scene) -> None:
    """Change the subtree, so that going back takes creates, overwrites and deletes."""
    gone = scene.chance.sample(scene.leaves, (len(scene.leaves) + 1) // 2)
    for path in scene.paths:
        if path in gone:
            scene.admin.delete(path)
        elif scene.chance.random() < 0.6:
            scene.admin.set(path, b"later")
    scene.admin.create(f"{scene.root}/later/child", makepath=True)


OPERATIONS = (
    delete,
    apply,
    restore,
    set_acls,
    delete_in_console,
    restore_in_console,
    delete_in_shell,
    delete_matches,
    delete_in_zkcli,
    delete_without_plan,
)
