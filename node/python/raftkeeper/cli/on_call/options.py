"""Options and output helpers shared by the diagnostic commands."""

import sys
from collections.abc import Iterable
from typing import Annotated

import typer

from raftkeeper.cli.commands import OptionGroup
from raftkeeper.cli.connection import parse_credentials
from raftkeeper.cli.durations import parse_duration_ms
from raftkeeper.cli.ensemble import admin_options
from raftkeeper.cli.output import paragraph, print_json
from raftkeeper.client.admin import AdminClient
from raftkeeper.diagnostics import Diagnostics
from raftkeeper.diagnostics.reports import Report
from raftkeeper.protocol.admin_models.fields import DURATION_MS_MAX, PAGE_ROWS_MAX
from raftkeeper.protocol.wire import SASL_SCHEME

AclAuthOption = Annotated[
    list[str] | None,
    typer.Option(
        "--auth",
        envvar="RAFTKEEPER_AUTH",
        metavar="digest:USER:PASSWORD",
        help="Check ACLs with these credentials. By default, an admin token bypasses ACLs and a "
        "reader token is treated as anonymous. SASL credentials are ignored. Can be repeated.",
    ),
]
LimitOption = Annotated[
    int, typer.Option(min=1, max=PAGE_ROWS_MAX, help="Maximum number of rows in each list.")
]


def _connect(client: Annotated[AdminClient, admin_options(5.0)]) -> Diagnostics:
    return Diagnostics(client.access, refresh_s=0.0)


Ensemble = Annotated[Diagnostics, OptionGroup(_connect)]
"""An uncached client for the ensemble."""


def _authenticate(*, auth: AclAuthOption = None, diagnostics: Ensemble) -> Diagnostics:
    # RAFTKEEPER_AUTH also holds the SASL password for the client port, which the admin API does not accept.
    credentials = [pair for pair in parse_credentials(auth) if pair[0] != SASL_SCHEME]
    for scheme, _ in credentials:
        if scheme != "digest":
            raise typer.BadParameter(
                f"expected the scheme digest, got {scheme!r}", param_hint="--auth"
            )
    secrets = [secret for _, secret in credentials]
    return diagnostics.with_credentials(secrets) if secrets else diagnostics


EnsembleWithAuth = Annotated[Diagnostics, OptionGroup(_authenticate)]
"""The same client, which checks ACLs against the --auth credentials if any are given."""


def parse_period_ms(text: str) -> int:
    """Convert the value of --for, which is the lifetime of a temporary setting, to milliseconds."""
    period_ms = parse_duration_ms(text, "--for")
    if not 0 < period_ms <= DURATION_MS_MAX:
        raise typer.BadParameter(f"expected 1s to 24h, got {text!r}", param_hint="--for")
    return period_ms


def print_report(
    report: Report, sections: Iterable[str], *, as_json: bool, is_change: bool = False
) -> None:
    """Print a report as JSON, or print the text `sections`. Warn about members that did not respond."""
    if as_json:
        print_json(report)
    else:
        print("\n\n".join(filter(None, sections)), flush=True)
    outcome = "did not confirm the change" if is_change else "is not included"
    for failure in report.failures:
        warning = f"warning: member {failure.member_id} {outcome}: {failure.message}"
        print(paragraph(warning), file=sys.stderr)
