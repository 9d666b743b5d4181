"""The `status` command."""

from collections.abc import Sequence
from datetime import timedelta
from typing import Annotated

import typer

from raftkeeper.cli.commands import Commands, JsonOption
from raftkeeper.cli.connection import (
    DEFAULT_SERVERS,
    ClientTls,
    ServersOption,
    TimeoutOption,
    parse_servers,
    with_node_defaults,
)
from raftkeeper.cli.failures import (
    report_failure,
)
from raftkeeper.cli.on_call.text import format_health
from raftkeeper.cli.output import fail, format_table, paragraph, print_json
from raftkeeper.client.errors import ClientError
from raftkeeper.client.health import Health, assess_reports
from raftkeeper.client.probes import MemberReport, probe_ensemble
from raftkeeper.client.session import Server
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.problems import Problem, Runbook
from raftkeeper.server.basics.node_error import EXIT_FAILED
from raftkeeper.text.wording import format_size

UNREACHABLE_HINT = (
    "check that the node is running. If it is, it opens its client port only once it can serve requests. To see "
    "what it is waiting for: curl http://HOST:8080/health/ready"
)
EXPIRED_HINT = f"see docs/runbook/{Runbook.CERTIFICATE_EXPIRED}.md"
TLS_HINT = "if the port uses TLS, pass --ca"

COLUMNS = {
    "CLIENTS": "num_alive_connections",
    "ZNODES": "znode_count",
    "DATA": "approximate_data_size",
    "UPTIME": "uptime",
}

VERBOSE_METRICS = """
    resident_memory_bytes state_bytes state_limit_bytes memory_limit_bytes memory_alarm
    global_sessions outstanding_requests packets_received packets_sent connection_rejected
    ephemerals_count watch_count
    min_latency avg_latency max_latency p99_readlatency p99_updatelatency avg_fsynctime max_fsynctime
    raft_term raft_commit_index raft_applied_index raft_log_first_index snapshot_last_index
    feature_level ensemble_feature_level
""".split()

commands = Commands(errors=(ClientError,))


@commands.add("status", "", "--server zk-1:2181 --verbose")
def status(
    *,
    verbose: Annotated[
        bool,
        typer.Option("--verbose", "-v", help="Also show each member's version and main metrics."),
    ] = False,
    as_json: JsonOption = False,
    servers: ServersOption = DEFAULT_SERVERS,
    tls: ClientTls,
    timeout_s: TimeoutOption = 3.0,
) -> None:
    """Show the health, problems and members of an ensemble.

    One address is enough; the other members are discovered from it. This command uses the client
    port and needs no admin token. The health is unknown unless four_letter.whitelist
    includes mntr and envi. It exits with 1 if the ensemble is unavailable or no server
    responds to mntr, and otherwise with 0.
    """
    addresses = parse_servers(servers, "--server", allows_chroot=True)
    server = with_node_defaults(Server(addresses, tls=tls))
    reports = probe_ensemble(server.addresses.split(","), timeout_s, server.tls)
    if not any(report.responded for report in reports):
        hint = _explain_silence(reports, uses_tls=server.tls is not None)
        fail("; ".join(report.error for report in reports), hint=hint, code=Failure.UNREACHABLE)
    health, reason, problems = assess_reports(reports)
    if as_json:
        fields = ("id", "address", "role", "state", "error", "metrics")
        members = [{name: getattr(report, name) for name in fields} for report in reports]
        print_json({"health": health, "reason": reason, "problems": problems, "members": members})
    else:
        color = {Health.HEALTHY: "green", Health.UNAVAILABLE: "red"}.get(health, "yellow")
        word, _, rest = "\n".join(format_health(health, reason, problems)).partition(":")
        typer.echo(f"{typer.style(word, fg=color, bold=True)}:{rest}\n")
        print(_format_members(reports, problems))
        if any(map(_is_unfinalized, reports)):
            print("\nThe upgrade can be rolled back until you run `raftkeeper upgrade finalize`.")
        if verbose and any(report.metrics for report in reports):
            print(f"\n{_format_metrics([report for report in reports if report.metrics])}")
    if health is Health.UNAVAILABLE:
        report_failure(Failure.UNHEALTHY, f"the ensemble is unavailable: {reason}")
        raise typer.Exit(EXIT_FAILED)


def format_metric(name: str, value: str) -> str:
    """Add units and thousands separators to an integer metric. Other values are returned unchanged."""
    if not value.isdecimal():
        return value
    number = int(value)
    if name == "uptime":
        return str(timedelta(seconds=number // 1000))
    if name.endswith("_bytes") or name == "approximate_data_size":
        return format_size(number)
    return f"{number:,}"


def _explain_silence(reports: Sequence[MemberReport], *, uses_tls: bool) -> str:
    """Return the hint for an ensemble of which no member has responded."""
    if any(report.is_certificate_refused for report in reports):
        return EXPIRED_HINT
    if not any(report.role == "unreachable" for report in reports):
        return ""
    if uses_tls or all(report.is_port_closed for report in reports):
        return UNREACHABLE_HINT
    # A TLS port closes a plaintext connection without saying why.
    return f"{TLS_HINT}. Otherwise, {UNREACHABLE_HINT}"


def _is_unfinalized(report: MemberReport) -> bool:
    return report.metrics.get("feature_level") != report.metrics.get("ensemble_feature_level")


def _format_members(reports: Sequence[MemberReport], problems: Sequence[Problem]) -> str:
    rows: list[Sequence[object]] = [("ID", "ROLE", *COLUMNS, "ADDRESS")]
    for report in reports:
        values = [format_metric(name, report.metrics.get(name, "")) for name in COLUMNS.values()]
        rows.append((report.id, report.role, *values, report.address))
    shown = " ".join(problem.message for problem in problems)
    errors = [paragraph(report.error) for report in reports if report.error not in shown]
    if any(report.is_certificate_refused for report in reports):
        errors.append(f"hint: {EXPIRED_HINT}")
    return "\n".join([format_table(rows), *([""] if errors else []), *errors])


def _format_metrics(reports: Sequence[MemberReport]) -> str:
    labels = [f"MEMBER {report.id}" if report.id else report.address for report in reports]
    versions = [report.metrics.get("version", "").partition(",")[0] for report in reports]
    rows = [["METRIC", *labels]]
    for name in VERBOSE_METRICS:
        values = [format_metric(name, report.metrics.get(name, "")) for report in reports]
        if any(values):
            rows.append([name, *values])
    return f"Version: {', '.join(sorted(set(versions)))}\n\n{format_table(rows)}"
