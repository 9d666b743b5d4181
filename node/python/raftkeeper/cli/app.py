"""The command tree. A command's module is imported only when the command runs, to keep startup fast."""

from collections.abc import Sequence
from importlib import import_module
from itertools import permutations
from typing import Annotated, Any, Literal, NamedTuple

import typer
from typer.completion import (  # type: ignore[attr-defined]
    completion_init,
    get_completion_script,
)
from typer.core import TyperCommand, TyperGroup
from typer.main import get_command

from raftkeeper.cli.commands import Command, Commands, StrictCommand
from raftkeeper.cli.failures import (
    reporting_failures,
    run_parser,
)


class Entry(NamedTuple):
    """A top-level command or group: its summary in `--help`, and the modules of this package that define it."""

    summary: str
    modules: str


SECTIONS = {
    "Run a node": {
        "server": Entry("Run a node.", "app"),
        "config": Entry("Check, translate and document configuration files.", "config"),
        "secret": Entry("Generate peer secrets and admin tokens.", "config"),
    },
    "Read and write znodes": {
        "shell": Entry("Run znode commands at a prompt, or from a script.", "shell.command"),
        "ls": Entry("List the children of a znode.", "znodes.reads"),
        "get": Entry("Print the data of a znode.", "znodes.reads"),
        "stat": Entry("Show the versions, timestamps and owner of a znode.", "znodes.reads"),
        "tree": Entry("Draw the subtree of a znode.", "znodes.subtrees"),
        "find": Entry("Print the paths in a subtree that match all conditions.", "znodes.find"),
        "du": Entry("Add up the data bytes and znodes of each subtree.", "znodes.subtrees"),
        "watch": Entry("Print changes to a znode and its children until Ctrl-C.", "znodes.watches"),
        "create": Entry("Create a znode and print its path.", "znodes.writes"),
        "set": Entry("Replace the data of a znode.", "znodes.writes"),
        "delete": Entry("Delete a znode.", "znodes.deletes"),
        "acl": Entry("Show and replace the ACL of a znode.", "znodes.acls"),
        "quota": Entry("Show, set and remove quotas.", "znodes.quotas"),
        "export": Entry("Print a subtree as YAML, for `diff` and `apply`.", "as_text"),
        "diff": Entry("Show how the live subtree differs from a file.", "as_text"),
        "apply": Entry("Make the live subtree match a file.", "as_text"),
    },
    "Operate an ensemble": {
        "status": Entry("Show the health, problems and members of an ensemble.", "status"),
        "member": Entry("List, add, remove and drain members.", "ensemble on_call.members"),
        "grant": Entry("Request and revoke the permission to stop a member.", "ensemble"),
        "leader": Entry("Transfer leadership.", "ensemble"),
        "upgrade": Entry("Finalize an upgrade, which rules out a rollback.", "ensemble"),
        "snapshot": Entry("Take a snapshot on a member.", "ensemble"),
        "bench": Entry("Measure the throughput and latency of an ensemble.", "bench"),
    },
    "Diagnose an incident": {
        "console": Entry("Serve the web console and print a sign-in link.", "console"),
        "top": Entry("Show members, load and events live in the terminal.", "on_call.top"),
        "lock": Entry("Show who holds a lock and who waits for it.", "on_call.tree"),
        "session": Entry("List, explain, close and throttle sessions.", "on_call.sessions"),
        "events": Entry(
            "Show elections, disk stalls and expired sessions on one timeline.", "on_call.members"
        ),
        "activity": Entry("Show the sources of the load, and slow requests.", "on_call.sessions"),
        "usage": Entry("Show the largest subtrees and the longest child lists.", "on_call.tree"),
        "log-level": Entry("Show or change the log level of running members.", "on_call.members"),
        "support-bundle": Entry(
            "Collect settings, status, metrics and events from every member.", "on_call.bundle"
        ),
    },
    "Back up, recover and migrate": {
        "backup": Entry("Create, list and delete backups.", "backup"),
        "history": Entry("Show who changed or deleted a znode, and when.", "history"),
        "restore": Entry("Restore znodes from the history or a backup.", "restore"),
        "data": Entry(
            "Initialize, inspect, recover, convert and export data directories offline.",
            "init_data inspect_data recover convert",
        ),
        "migrate": Entry("Move a running ensemble into RaftKeeper.", "migrate"),
    },
    "Other commands": {
        "completion": Entry("Print a shell completion script.", "app"),
    },
}
HIDDEN = {"import": Entry("Import data directories into a running ensemble.", "imports")}
"""The commands that only the Kubernetes operator runs. They are not a public interface."""
ENTRIES = {
    name: entry for section in (*SECTIONS.values(), HIDDEN) for name, entry in section.items()
}
PORT_OPTIONS = {
    "client": ("--server", "--auth", "--ca", "--certificate", "--key"),
    "admin": ("--endpoints", "--token-file", "--admin-ca", "--admin-certificate", "--admin-key"),
}
"""The corresponding options of the two ports."""

commands = Commands()


@commands.add("server", "--config node.toml", "--storage-data-dir /var/lib/raftkeeper")
def server() -> None:
    """Run a node.

    Every setting is also a flag; `raftkeeper config reference` lists them.
    """
    # `main` handles the `server` command before Typer is loaded. The command is registered here
    # only for shell completion and the generated CLI reference.
    from raftkeeper.cli.server import run_server

    raise typer.Exit(run_server([]))


@commands.add(
    "completion",
    "bash > /etc/bash_completion.d/raftkeeper",
    "zsh > ~/.zfunc/_raftkeeper",
    "fish > ~/.config/fish/completions/raftkeeper.fish",
)
def completion(
    shell: Annotated[
        Literal["bash", "zsh", "fish"],
        typer.Argument(help="The shell to print the completion script for."),
    ],
) -> None:
    """Print a shell completion script."""
    variable = "_RAFTKEEPER_COMPLETE"
    print(get_completion_script(prog_name="raftkeeper", complete_var=variable, shell=shell))


def find_commands(name: str) -> dict[str, Command]:
    """Import a top-level command or group, and return its commands by full name."""
    modules = [import_module(f"raftkeeper.cli.{item}") for item in ENTRIES[name].modules.split()]
    return {
        full_name: command
        for module in modules
        for full_name, command in module.commands.by_name.items()
        if full_name.split()[0] == name
    }


def load_command(name: str) -> Any:
    """Build the Click command or group for a top-level name."""
    found = find_commands(name)
    group = _new_app()
    if name not in found:
        examples = [command.examples[0] for command in found.values()]
        group.callback(help=ENTRIES[name].summary, epilog=_epilog(examples))(lambda: None)
    for full_name, command in found.items():
        group.command(full_name.split()[-1], cls=_Command, epilog=_epilog(command.examples))(
            command.callback
        )
    loaded = get_command(group)
    loaded.name = name
    return loaded


def _new_app(cls: type[TyperGroup] | None = None) -> typer.Typer:
    return typer.Typer(
        cls=cls,
        no_args_is_help=True,
        add_completion=False,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    )


def _epilog(examples: Sequence[str]) -> str:
    # "\b" stops Click from rewrapping the paragraph.
    return "\b\nExamples:\n" + "\n".join(f"  {example}" for example in examples)


class _Command(StrictCommand):
    """A command that answers an option of the wrong port with the option to use instead."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except Exception as error:  # Typer does not export NoSuchOption
            given = getattr(error, "option_name", "")
            own = {name for parameter in self.params for name in parameter.opts}
            for other, port in permutations(PORT_OPTIONS):
                meant = dict(zip(PORT_OPTIONS[other], PORT_OPTIONS[port], strict=True)).get(given)
                if given not in own and meant in own:
                    ctx.fail(
                        f"No such option: {given}. This command uses the {port} port, "
                        f"not the {other} port: pass {meant}."
                    )
            raise


class _LazyGroup(TyperGroup):
    """The root group. It holds a placeholder for each command until that command is selected."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        for name, entry in ENTRIES.items():
            self.commands[name] = TyperCommand(name, help=entry.summary, hidden=name in HIDDEN)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if args[0] in ENTRIES:
            self.commands[args[0]] = load_command(args[0])
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        width = max(map(len, ENTRIES))
        for title, section in SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), e.summary) for name, e in section.items()])


app = _new_app(_LazyGroup)


def _version_flag(given: bool) -> None:  # noqa: FBT001  Typer passes the value positionally
    if given:
        from raftkeeper._engine import __version__

        print(__version__)
        raise typer.Exit


@app.callback(epilog="Run `raftkeeper COMMAND --help` for the options and examples of a command.")
def _root(
    *,
    _version: Annotated[
        bool,
        typer.Option(
            "--version", callback=_version_flag, is_eager=True, help="Print the version and exit."
        ),
    ] = False,
) -> None:
    """Run and manage RaftKeeper, a ZooKeeper-compatible coordination service."""


def run_command(arguments: Sequence[str]) -> int:
    """Run a command and return its exit code."""
    completion_init()
    with reporting_failures(arguments):
        return run_parser(get_command(app), arguments, "raftkeeper")
