"""`raftkeeper backup`, `restore`, and `backups list`, `prune`, `delete`: for people, Jobs and crontabs.

Each prints one line of JSON on standard output; what went wrong is a sentence on standard error and
the exit code. With --result that line is written to a file as well, as /dev/termination-log.
"""

import json
import os
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Annotated, Any

import typer

from raftkeeper.backup.operations import (
    RestoreTarget,
    create_backup,
    restore_member,
    restore_subtree,
)
from raftkeeper.backup.repository import (
    BackupError,
    check_name,
    open_repository,
    read_records,
    select_expired,
)
from raftkeeper.cli.ensemble import (
    TOKEN_VARIABLE,
    CaOption,
    CertificateOption,
    EndpointsOption,
    KeyOption,
    TokenFileOption,
)
from raftkeeper.cli.migrate import identities_of
from raftkeeper.cli.output import ResultOption, check_address, tell
from raftkeeper.cli.znode import AUTH_VARIABLE
from raftkeeper.client.admin import (
    DEFAULT_ENDPOINT,
    Access,
    AdminClient,
    AdminError,
    build_tls,
    read_token,
)
from raftkeeper.client.session import Server
from raftkeeper.server.settings.sources import load_config

backups_app = typer.Typer(
    name="backups",
    help="List backups, and delete old ones.",
    no_args_is_help=True,
    add_completion=False,
)

PathOption = Annotated[str, typer.Option(help="Only this znode and what is below it.")]
IntoOption = Annotated[
    str, typer.Option(help="host:port,host:port of a running ensemble that gets the znodes.")
]
ReplaceOption = Annotated[
    bool,
    typer.Option(
        "--replace", help="With --into: what is there may be changed, and deleted if not in it."
    ),
]
AuthOption = Annotated[
    list[str] | None,
    typer.Option(
        envvar=AUTH_VARIABLE,
        help="With --into: scheme:credential of a superuser. Not needed on a member's host.",
    ),
]
PlaceArgument = Annotated[str, typer.Argument(help="file:///folder, or s3://bucket/prefix.")]


def backup(
    *,
    to: Annotated[str, typer.Option(help="file:///folder, or s3://bucket/prefix.")],
    endpoints: EndpointsOption = DEFAULT_ENDPOINT,
    token_file: TokenFileOption = None,
    ca: CaOption = None,
    certificate: CertificateOption = None,
    key: KeyOption = None,
    name: Annotated[str, typer.Option(help="Of the backup; else time, index and term.")] = "",
    work_dir: Annotated[
        Path | None, typer.Option(help="Where the snapshot is kept while it is checked.")
    ] = None,
    timeout_s: Annotated[
        float, typer.Option("--timeout", help="Seconds for a snapshot to be taken.", min=0.1)
    ] = 60.0,
    path: PathOption = "/",
    result: ResultOption = None,
) -> None:
    """Take a consistent snapshot of the ensemble, read it whole, and keep it somewhere else.

    For S3, the environment holds AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and where they are needed
    AWS_SESSION_TOKEN, AWS_REGION, AWS_ENDPOINT_URL and AWS_CA_BUNDLE.
    """

    def work() -> dict[str, Any]:
        repository, named = open_repository(to)
        addresses = tuple(part.strip() for part in endpoints.split(",") if part.strip())
        token = read_token(token_file, os.environ.get(TOKEN_VARIABLE, ""))
        access = Access(addresses, token, build_tls(ca, certificate, key), timeout_s)
        wanted = name or named
        record = create_backup(
            AdminClient(access),
            repository,
            name=check_name(wanted) if wanted else "",
            work_dir=work_dir,
            path=path,
        )
        return {**record.as_json(), "location": f"{repository.url}/{record.name}.snap"}

    tell(work, result, BackupError, AdminError)


def restore(
    source: Annotated[
        str, typer.Argument(help="A backup, …/NAME.snap, or a place: its newest backup.")
    ],
    *,
    config: Annotated[
        Path | None, typer.Option(help="The node's TOML file; its environment counts too.")
    ] = None,
    data_dir: Annotated[
        Path | None, typer.Option(help="The empty folder, else storage.data_dir.")
    ] = None,
    address: Annotated[
        str, typer.Option(help="host:port at which members will reach it, else peer.address.")
    ] = "",
    founder_only: Annotated[
        bool,
        typer.Option(
            "--founder-only",
            help="Do nothing where the folder holds data already, or this node is not the founder "
            "of ensemble.members: for an init container that all pods have.",
        ),
    ] = False,
    into: IntoOption = "",
    path: PathOption = "",
    replace: ReplaceOption = False,
    auth: AuthOption = None,
    ca: CaOption = None,
    certificate: CertificateOption = None,
    key: KeyOption = None,
    result: ResultOption = None,
) -> None:
    """Make an empty folder the first member of a new ensemble with the state of a backup.

    The ensemble is another one, with an id of its own; other members are added to it. Sessions are
    part of the state: they live until they expire. With --into, copy znodes into a running ensemble instead.
    """

    def work() -> dict[str, Any]:
        if into:
            server = Server(into, identities_of(auth), build_tls(ca, certificate, key))
            return restore_subtree(source, server, path, overwrite=replace)
        check_address(address)
        settings = load_config(config, os.environ, {})
        target = RestoreTarget(
            data_dir or settings.storage.data_dir,
            address or (settings.peer_address if settings.talks_to_members else ""),
            settings.ensemble.zone,
            settings.ensemble.priority,
        )
        if founder_only and (reason := _not_the_founder(settings.listed_as, settings.ensemble)):
            return {"restored": False, "reason": reason}
        return restore_member(target, source, skip_if_used=founder_only)

    tell(work, result, BackupError, AdminError)


@backups_app.command("list")
def list_backups(repository: PlaceArgument) -> None:
    """Every backup that is complete, oldest first, a line of JSON for each."""

    def work() -> None:
        found, _ = open_repository(repository)
        for record in read_records(found).values():
            print(json.dumps(record.as_json()))

    tell(work, None, BackupError, AdminError)


@backups_app.command()
def prune(
    repository: PlaceArgument,
    *,
    keep: Annotated[int, typer.Option(help="How many of the newest stay.", min=1)],
    keep_days: Annotated[
        float, typer.Option(help="Those that are younger stay too.", min=0.0)
    ] = 0.0,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only say which.")] = False,
    result: ResultOption = None,
) -> None:
    """Delete the old backups of a place."""

    def work() -> dict[str, Any]:
        found, _ = open_repository(repository)
        records = list(read_records(found).values())
        outdated = select_expired(records, keep, timedelta(days=keep_days), datetime.now(UTC))
        for record in outdated:
            if not dry_run:
                found.delete(record.name)
        names = [record.name for record in outdated]
        return {"deleted": [] if dry_run else names, "outdated": names, "all": len(records)}

    tell(work, result, BackupError, AdminError)


@backups_app.command()
def delete(
    backup: Annotated[str, typer.Argument(help="…/NAME.snap")], *, result: ResultOption = None
) -> None:
    """Delete one backup. That it is gone already is no error."""

    def work() -> dict[str, Any]:
        found, name = open_repository(backup)
        if not name:
            raise BackupError(f"{backup!r} names no backup: …/NAME.snap")
        found.delete(name)
        return {"deleted": [name]}

    tell(work, result, BackupError, AdminError)


def _not_the_founder(listed_as: int, ensemble: Any) -> str:
    if not ensemble.bootstrap or not ensemble.members:
        return "no ensemble is being bootstrapped (ensemble.members, ensemble.bootstrap)"
    first = min(int(item.partition("=")[0]) for item in ensemble.members)
    return "" if listed_as == first else f"member {first} bootstraps, and this is not it"
