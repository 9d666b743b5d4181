"""The commands `export`, `diff` and `apply`."""

import shutil
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import Annotated, Final

import typer

from raftkeeper.as_text.applying import APPLYING, execute
from raftkeeper.as_text.comparison import Differences, compare
from raftkeeper.as_text.live import READING, belongs_to_server, read_counterparts, read_subtree
from raftkeeper.as_text.model import Live, Znode
from raftkeeper.as_text.planning import prepare
from raftkeeper.as_text.reading import FILE_BYTES_MAX, Document, read_document
from raftkeeper.as_text.writing import write_znodes
from raftkeeper.cli.as_text_report import describe_differences, differences_as_json
from raftkeeper.cli.commands import Commands, JsonOption
from raftkeeper.cli.connection import Connection
from raftkeeper.cli.failures import reporting_outcome
from raftkeeper.cli.output import print_json, print_message, print_text, progress_bar
from raftkeeper.cli.plans import DryRunOption, PlanOption, YesOption, approve, format_plan
from raftkeeper.cli.znodes.paths import has_empty_name, resolve_path
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.errors import ClientError, InvalidArgument
from raftkeeper.client.znodes.client import Client
from raftkeeper.files.local_input import read_file, read_stream
from raftkeeper.headroom.memory_guard import MemoryGuard, guard_memory
from raftkeeper.protocol.acls import is_masked, lets_anyone_read
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.paths import ancestors_of, is_within, parent_of
from raftkeeper.text.wording import count
from raftkeeper.transfer.subtree_merge import ZNODE_BYTES

EXIT_DIFFERS: Final = 3
SPOOLED_BYTES_MAX: Final = 8 << 20
"""The size above which an export waits in a temporary file until it is complete."""
COMPARED_ZNODE_BYTES: Final = 300
"""The memory that moving and comparing a file takes for each of its znodes."""
DIFFERENCE_BYTES: Final = 1000
"""The memory that planning and describing one difference takes, without the values."""

FileArgument = Annotated[
    Path, typer.Argument(help="A file in the format of `export`, or - for standard input.")
]
RootOption = Annotated[
    str | None,
    typer.Option(metavar="PATH", help="Use this znode in place of the file's own root."),
]
ShowValuesOption = Annotated[
    bool,
    typer.Option(
        "--show-values",
        help="Print the values that differ even outside a terminal, unless an ACL protects them.",
    ),
]

commands = Commands(errors=(ClientError, OSError))


@commands.add("export", "/config > config.yaml", "/config --exclude /config/secrets")
def export(
    path: Annotated[str, typer.Argument(help="Path of the subtree's root.")],
    *,
    exclude: Annotated[
        list[str] | None,
        typer.Option(
            metavar="PATH",
            help="Do not read this subtree, and mark it as unmanaged in the file. Can be repeated.",
        ),
    ] = None,
    connection: Connection,
) -> None:
    """Print a subtree as YAML, for `diff` and `apply`.

    Ephemeral znodes and /zookeeper are left out. If a znode cannot be read, nothing is printed.
    """
    root, contents = resolve_path(path, "/"), _Contents()
    with closing(Client(connection)) as client, SpooledTemporaryFile(SPOOLED_BYTES_MAX) as spool:
        _check_user_path(client, root)
        server, excluded = client.describe_server(), _resolve_excluded(client, root, exclude or ())
        # A truncated export would be a valid file, with which --prune deletes the rest.
        with progress_bar(READING) as progress:
            znodes = contents.count(read_subtree(client, root, excluded, guard_memory(progress)))
            write_znodes(_with_marks(znodes, excluded), spool)
        if not contents.znodes:
            raise ClientError(
                f"{root} is ephemeral or was just deleted, so there is nothing to export",
                failure=Failure.NO_NODE,
            )
        spool.seek(0)
        if sys.stdout.isatty():
            for line in spool:
                print_text(line.decode().removesuffix("\n"))
        else:
            shutil.copyfileobj(spool, sys.stdout.buffer)
    for warning in contents.warnings(server):
        print_message(f"warning: {warning}")


@commands.add("diff", "config.yaml", "config.yaml --root /staging/config")
def diff(
    file: FileArgument,
    *,
    root: RootOption = None,
    show_values: ShowValuesOption = False,
    as_json: JsonOption = False,
    connection: Connection,
) -> None:
    """Show how the live subtree differs from a file.

    The exit code is 0 if they are the same, and 3 if they differ.
    """
    with closing(Client(connection)) as client:
        document, found = _compare(client, file, root, lists_all=True)
    if as_json:
        print_json(differences_as_json(document, found))
    elif found:
        print(
            describe_differences(document, found, shows_values=show_values or sys.stdout.isatty())
        )
    if found:
        raise typer.Exit(EXIT_DIFFERS)


@commands.add("apply", "config.yaml", "config.yaml --prune --yes")
def apply(
    file: FileArgument,
    *,
    root: RootOption = None,
    prune: Annotated[
        bool,
        typer.Option(
            "--prune",
            help="Delete the znodes that are not in the file, except ephemeral ones and their ancestors.",
        ),
    ] = False,
    acls: Annotated[
        bool, typer.Option("--acls", help="Also give existing znodes the ACLs in the file.")
    ] = False,
    show_values: ShowValuesOption = False,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    digest: PlanOption = "",
    as_json: JsonOption = False,
    connection: Connection,
) -> None:
    """Make the live subtree match a file.

    It shows the plan, and asks for confirmation. The changes are one transaction, unless the plan says otherwise.
    """
    with reporting_outcome() as outcome:
        if root and has_empty_name(root):
            _check_empty_name(root, prune=prune)
        with closing(Client(connection)) as client:
            document, found = _compare(client, file, root, lists_all=prune)
            if not dry_run:
                MemoryGuard().check(_estimate_growth(document, found))
            prepared = prepare(client, document, found, prune=prune, acls=acls)
            plan = prepared.plan
            shows_values = show_values or (sys.stdout if dry_run else sys.stderr).isatty()
            details = describe_differences(
                document, found, shows_values=shows_values, plan=plan, in_full=dry_run
            )
            if dry_run:
                text = "\n".join(filter(None, [format_plan(plan, in_full=True), details]))
            else:
                approve(plan, yes=yes, digest=digest, details=details)
                with progress_bar(APPLYING) as progress:
                    execute(client, prepared, outcome, progress)
                text = f"Made {count(outcome.made, 'change')}"
    if as_json:
        print_json({"plan": plan.as_json(), "applied": not dry_run})
    else:
        print(text)


class _Contents:
    """Counts what an export contains."""

    def __init__(self) -> None:
        self.znodes = 0
        self.protected = 0
        self.masked = 0

    def count(self, live: Iterable[Live]) -> Iterator[tuple[str, Znode]]:
        """Yield the znodes that an export has."""
        for path, znode, stat, _ in live:
            if not stat.is_ephemeral:
                self.znodes += 1
                self.protected += not lets_anyone_read(znode.acl)
                self.masked += any(map(is_masked, znode.acl))
                yield path, znode

    def warnings(self, server: ServerDescription) -> Iterator[str]:
        if self.protected:
            yield (
                f"the export has the values of {count(self.protected, 'protected znode')}, which not everyone may "
                "read; protect it as you would them"
            )
        if self.masked:
            yield (
                f"the server masked the password hashes of {count(self.masked, 'znode')}, so `apply` cannot create "
                "them; export with an identity that has the admin permission"
            )
        if not server.is_raftkeeper:
            yield "the server does not reveal containers and TTL znodes, so any are exported as persistent znodes"


def _resolve_excluded(client: Client, root: str, arguments: Sequence[str]) -> set[str]:
    """Return the topmost paths of --exclude. One that is misspelled would export what it was to keep out."""
    paths = {resolve_path(argument, "/") for argument in arguments}
    for path in sorted(paths):
        if path == root or not is_within(path, root):
            raise InvalidArgument(f"--exclude {path} is not below {root}")
        _check_user_path(client, path)
    topmost = {path for path in paths if paths.isdisjoint(ancestors_of(path))}
    for path in sorted(topmost):
        client.sync(parent := parent_of(path))
        if not client.exists(parent) or path.rpartition("/")[2] not in client.children(parent)[0]:
            raise ClientError(
                f"--exclude {path} does not exist",
                hint="correct the path, or add `unmanaged: true` to the file by hand",
                failure=Failure.NO_NODE,
            )
    return topmost


def _with_marks(
    znodes: Iterable[tuple[str, Znode]], excluded: Iterable[str]
) -> Iterator[tuple[str, Znode | None]]:
    """Put the mark of each excluded subtree after its parent."""
    by_parent: dict[str, list[str]] = {}
    for path in sorted(excluded):
        by_parent.setdefault(parent_of(path), []).append(path)
    for path, znode in znodes:
        yield path, znode
        for child in by_parent.get(path, ()):
            yield child, None


def _compare(
    client: Client, file: Path, root: str | None, *, lists_all: bool
) -> tuple[Document, Differences]:
    is_input = str(file) == "-"
    name = "standard input" if is_input else str(file)
    guard = MemoryGuard()
    if not is_input and file.is_file():
        guard.check(own_growth_bytes=min(file.stat().st_size, FILE_BYTES_MAX))
    content = (
        read_stream(sys.stdin.buffer, name, FILE_BYTES_MAX)
        if is_input
        else read_file(file, FILE_BYTES_MAX)
    )
    # The parser holds the file twice more, as text and as UTF-8.
    guard.check(own_growth_bytes=2 * len(content))
    with progress_bar(READING) as progress:
        document = read_document(content, name, guard_memory(progress))
        del content
        guard.check(own_growth_bytes=COMPARED_ZNODE_BYTES * len(document.znodes))
        if root is not None:
            document = document.moved_to(resolve_path(root, "/"))
        for path in document.znodes:
            _check_user_path(client, path)
        live = read_counterparts(client, document, guard_memory(progress), lists_all=lists_all)
        found = compare(document, live, client.describe_server())
    differences = (
        len(found.missing)
        + len(found.extra)
        + sum(map(len, (found.values, found.acls, found.kinds)))
    )
    guard.check(own_growth_bytes=DIFFERENCE_BYTES * differences)
    return document, found


def _estimate_growth(document: Document, found: Differences) -> int:
    """Return the memory that applying a file adds to each member."""

    def size(path: str) -> int:
        return len(document.znodes[path].data or b"")

    created = sum(ZNODE_BYTES + len(path.rpartition("/")[2]) + size(path) for path in found.missing)
    return created + sum(max(0, size(one.path) - one.stat.data_length) for one in found.values)


def _check_empty_name(root: str, *, prune: bool) -> None:
    """Reject a root that an unset variable may have turned into its parent. "/$NAME" would mean the whole tree."""
    if root != "/":
        raise InvalidArgument(
            f"--root {root} contains an empty znode name; "
            f"if you mean {resolve_path(root, '/')}, pass exactly that path"
        )
    if prune:
        raise InvalidArgument(
            "--root / with --prune would delete every other subtree; "
            "if you mean that, omit --root, and use a file whose own root is /"
        )


def _check_user_path(client: Client, path: str) -> None:
    if belongs_to_server(client, path):
        raise InvalidArgument(f"{path} belongs to the server, so a file cannot have it")
