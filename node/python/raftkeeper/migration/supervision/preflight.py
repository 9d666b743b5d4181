"""The preflight, which stands between the request for a cutover and its first step (ADR 31).

It uses only the client ports, because a target need not have an admin API or allow any four-letter command.
"""

import asyncio
import json
import math
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from raftkeeper.client.errors import ClientError
from raftkeeper.client.health import probe_ensemble
from raftkeeper.client.session import CONNECT_S, Server, UnusableServer, connected
from raftkeeper.migration.config.zookeeper_members import ServerLine, parse_server_lines
from raftkeeper.migration.conversion.report import unsupported_scheme_warnings
from raftkeeper.migration.supervision.client_settings import (
    Objection,
    SourceSettings,
    compare_schemes,
)
from raftkeeper.migration.supervision.server_status import ask_server
from raftkeeper.protocol import wire
from raftkeeper.protocol.addresses import format_address
from raftkeeper.protocol.import_record import Phase
from raftkeeper.protocol.problems import Runbook
from raftkeeper.protocol.system_paths import CONFIG
from raftkeeper.server.settings.sources import ConfigError
from raftkeeper.transfer.importer import connected_as_superuser, read_status

CONFIRMATION: Final = "cutover"
"""The line that requests the cutover on a terminal."""
RECHECK_S: Final = 30.0
"""The interval at which a failed preflight is repeated, so that its report does not go stale."""
PROBE_S: Final = 2.0
"""How long a member may refuse sessions, as it does during an election."""

_REJECTS_WRITES: Final = (Runbook.MEMORY_ALARM, Runbook.WRITES_REJECTED)


@dataclass(slots=True)
class Preflight:
    """The checks that all methods share, and the result of their last run."""

    target: Server
    notify: Callable[[str], None]
    source: Server | None = None
    """The source, unless it is read from files."""
    source_config: Path | None = None
    accepted: Collection[str] = ()
    """The names of the objections that are only warnings."""
    is_unattended: bool = False
    """Whether the cutover was requested in advance, so that nobody is there to repeat the request."""
    settings: SourceSettings = field(default_factory=SourceSettings)
    warnings: Sequence[str] = ()
    failure: str = ""
    _was_refused: bool = False
    _due_at: float = 0.0

    async def permits(
        self, inspect: Callable[[], Awaitable[list[Objection]]], *, is_requested: bool
    ) -> bool:
        """Run the checks if they are due, and return whether the cutover may start.

        The caller drops a refused request, so that no cutover starts by surprise later. If `is_unattended`, a
        refusal raises ClientError instead.
        """
        now = asyncio.get_running_loop().time
        if self.is_unattended:
            self.require(await inspect())
            return True
        if is_requested or now() >= self._due_at:
            before = self.failure
            self._judge(await inspect())
            self._due_at = now() + RECHECK_S if self.failure else math.inf
            if is_requested and self.failure:
                self._was_refused = True
                self.notify(f"the cutover was refused, and the copy continues: {self.failure}")
            elif not self.failure or self.failure != before:
                self.notify(self.failure or "the preflight passed")
        return is_requested and not self.failure

    def require(self, objections: Sequence[Objection]) -> None:
        """Report the warnings, and raise ClientError if there are other objections."""
        self._judge(objections)
        if self.failure:
            raise ClientError(self.failure)
        self.notify("the preflight passed")

    def progress(self, state: str) -> tuple[Phase, str]:
        """Return the phase and message for the import record of a migration that follows its source."""
        if self.failure or self._was_refused:
            return (
                "refused",
                self.failure or "the cutover was refused, but the preflight passes now",
            )
        return "following" if self._due_at else "copying", "; ".join([state, *self.warnings])

    async def inspect(
        self, schemes: Collection[str], membership: str | None = None
    ) -> list[Objection]:
        """Check every member of the target, and compare it with the source.

        Args:
            schemes: The schemes in the source's ACLs.
            membership: The source's /zookeeper/config if its clients keep running, and otherwise None.
        """
        objections = [
            Objection(one, is_warning=True) for one in unsupported_scheme_warnings(schemes)
        ]
        objections += await self._read_source()
        try:
            lines, members, missing = await _read_target(self.target)
        except ClientError as error:
            return [*objections, Objection(str(error) or "the connection to the target was lost")]
        # Applications that restart can be reconfigured, so their settings are binding only if the user supplied them.
        is_binding = membership is not None or self.source_config is not None
        places: dict[Objection, list[str]] = {}
        for address, member in members.items():
            found = list(self.settings.compare(member))
            found += await self._try_sasl_users(address, member)
            if not is_binding:
                found = [one._replace(is_warning=True) for one in found]
            for one in (*compare_schemes(member, {*schemes, *self.settings.schemes}), *found):
                places.setdefault(one, []).append(address)
        objections += [f._replace(text=f"{', '.join(at)}: {f.text}") for f, at in places.items()]
        if membership is not None:
            objections += _compare_published(parse_server_lines(membership), lines)
        return [*missing, *objections, *await _read_problems(self.target, list(members))]

    async def _try_sasl_users(self, address: str, member: Mapping[str, Any]) -> list[Objection]:
        """Log in as each of the source's users. A session resumes before its login, so the arrivals would not tell."""
        if not self.settings.sasl_users:
            text = "no SASL login was tested, because no passwords of the source are known"
            has_sasl = member["auth.sasl_users_file"] or member["auth.kerberos_keytab"]
            return [Objection(text, is_warning=True)] if has_sasl else []
        for user, password in self.settings.sasl_users.items():
            login = ((wire.SASL_SCHEME, f"{user}:{password}"),)
            server = replace(self.target, addresses=address, identities=login, passes_hold=True)
            try:
                async with connected(server, PROBE_S):
                    pass
            except ClientError as error:
                return [Objection(f"the SASL user {user} cannot log in: {error}", "sasl")]
        return []

    async def _read_source(self) -> list[Objection]:
        try:
            if self.source_config is not None:
                self.settings = SourceSettings.of_file(self.source_config)
                return [Objection(text, "security") for text in self.settings.untranslatable]
            if self.source is not None:
                response = await ask_server(self.source, self.source.endpoints()[0], "conf")
                self.settings = SourceSettings.of_conf(response)
        except ConfigError as error:
            return [Objection(f"cannot compare the settings: {error}", "settings")]
        text = f"{'few' if self.settings.values else 'none'} of the source's settings were compared"
        advice = ". Pass --source-config, or set ensemble.configMapName" if self.source else ""
        return [Objection(text + advice, is_warning=True)]

    def _judge(self, objections: Sequence[Objection]) -> None:
        accepted = set(self.accepted) - {""}
        problems = [one for one in objections if not (one.is_warning or one.name in accepted)]
        warnings = [f"warning: {one.text}" for one in objections if one not in problems]
        for warning in warnings:
            if warning not in self.warnings:
                self.notify(warning)
        texts = [f"{one.text} [{one.name}]" if one.name else one.text for one in problems]
        self.warnings = warnings
        self.failure = f"the preflight failed: {'; '.join(texts)}" if texts else ""
        if any(one.name for one in problems):
            self.failure += ". Correct this, or pass a name in brackets to --accept (import.accept)"


async def _read_target(
    target: Server,
) -> tuple[list[ServerLine], dict[str, Mapping[str, Any]], list[Objection]]:
    """Return the membership, the settings at each address that accepts a session, and what is wrong with the others."""
    async with connected_as_superuser(target, PROBE_S) as session:
        cluster_id, port = (await read_status(session)).cluster_id, session.endpoint[1]
        _, (error, body) = await session.send_batch(
            [wire.path_request(wire.SYNC, CONFIG), wire.read_request(wire.GET_DATA, CONFIG)]
        )
    lines = [] if error else parse_server_lines(wire.parse_data(body).decode())
    members: dict[str, Mapping[str, Any]] = {}
    failures: dict[str, str] = {}

    async def probe(address: str) -> None:
        server = replace(target, addresses=address, passes_hold=True)
        try:
            try:
                async with connected_as_superuser(server, PROBE_S) as session:
                    status = await read_status(session)
            except UnusableServer:  # a member's token file is valid only for that member
                async with connected(server, PROBE_S) as session:
                    status = await read_status(session)
        except ClientError as error:
            failures[address] = str(error) or f"{address} closed the connection"
        else:
            if status.cluster_id != cluster_id:
                raise ClientError(f"{target.addresses} lists members of different ensembles")
            members[address] = json.loads(status.settings)

    def unchecked() -> list[ServerLine]:
        checked = {member["id"] for member in members.values()}
        return [line for line in lines if line.member.number not in checked]

    listed = {format_address(*endpoint) for endpoint in target.endpoints()}
    await asyncio.gather(*map(probe, listed))
    # A member that is not listed, for example because it joined later, usually has the same client port.
    others = {format_address(line.member.host, port) for line in unchecked()} - listed
    await asyncio.gather(*map(probe, others))
    objections = [Objection(failures[address], is_warning=True) for address in sorted(failures)]
    for member, _, _ in unchecked():
        text = f"target member {member.number} ({member.host}) accepts no session. Start it, and list its address"
        objections.append(Objection(text, "members"))
    return lines, dict(sorted(members.items())), objections


async def _read_problems(target: Server, addresses: Sequence[str]) -> list[Objection]:
    """Return the problems that `raftkeeper status` would show, if the members allow its commands."""
    reports = await asyncio.to_thread(probe_ensemble, addresses, CONNECT_S, target.tls)
    problems = {(one.runbook, one.member_id): one for report in reports for one in report.problems}
    return [
        Objection(f"target: {one.message}", "health", is_warning=one.runbook not in _REJECTS_WRITES)
        for one in problems.values()
    ]


def _compare_published(
    source: Sequence[ServerLine], target: Sequence[ServerLine]
) -> list[Objection]:
    old, new = ({line.client_address for line in lines} - {""} for lines in (source, target))
    text = (
        f"the source publishes the client addresses {sorted(old)}, and the target {sorted(new)} (client.address)."
        " Curator connects only to published addresses, unless it is built with ensembleTracker(false)"
    )
    return [Objection(text, is_warning=True)] if old != new else []
