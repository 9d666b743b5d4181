"""The preflight, which stands between the request for a cutover and its first step.

A cutover stops the source or its writers, so whatever would strand clients on the target must be found before it.

Rules:

1. A cutover starts only right after a run of the checks that found no problem. An earlier result never counts,
   except that of `probe_before_copy` if the source answers no probe now.
2. A refused request is dropped. Otherwise, a repair hours later would start a cutover that nobody is watching.
3. Every member of the target is checked, because members can have different settings, and a client may reach any.
4. A problem is overridden only by its name. One without a name, such as an unreachable target, cannot be accepted.

The checks use only the client ports, because a target need not have an admin API or allow any four-letter command.

See docs/design/migration.md#the-preflight.
"""

import asyncio
import json
import math
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from raftkeeper.client.description import Status, read_status
from raftkeeper.client.errors import ClientError
from raftkeeper.client.probes import probe_ensemble
from raftkeeper.client.session import CONNECT_S, Server, UnusableServer, connected
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.config.zookeeper_members import (
    ServerLine,
    has_tls_ports,
    parse_server_lines,
)
from raftkeeper.migration.conversion.report import unsupported_scheme_warnings
from raftkeeper.migration.supervision.client_settings import (
    Objection,
    SourceSettings,
    compare_schemes,
)
from raftkeeper.migration.supervision.login_probe import ProbeResult, probe_logins
from raftkeeper.migration.supervision.logins import SourceLogins
from raftkeeper.migration.supervision.server_status import ask_server
from raftkeeper.protocol import wire
from raftkeeper.protocol.addresses import format_address
from raftkeeper.protocol.import_record import Phase
from raftkeeper.protocol.problems import Runbook
from raftkeeper.protocol.system_paths import CONFIG
from raftkeeper.server.settings.sources import ConfigError
from raftkeeper.transfer.importer import connected_as_superuser

CONFIRMATION: Final = "cutover"
"""The line that requests the cutover on a terminal."""
RECHECK_S: Final = 30.0
"""The interval at which a failed preflight is repeated, so that its report does not go stale."""
PROBE_S: Final = 2.0
"""How long a member may refuse sessions, as it does during an election."""

_REJECTS_WRITES: Final = (Runbook.MEMORY_ALARM, Runbook.WRITES_REJECTED)
"""The target's problems that would fail the clients' writes. Its other problems are warnings."""

type MemberSettings = Mapping[str, Any]
"""The `public_settings` of a target member, and its `id`."""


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
    """The source's settings, as the last run read them."""
    open_sessions: list[int] = field(default_factory=list)
    """The sessions that the last run could not close on the source. They expire unless the caller closes them."""
    warnings: Sequence[str] = ()
    """The warnings of the last run, which have all been shown."""
    failure: str = ""
    """The problems of the last run in one message, or '' if it passed."""
    _was_refused: bool = False
    """Whether a request has been refused. It stays set, so that the operator asks its user to repeat the request."""
    _due_at: float | None = None
    """The event loop's time of the next run without a request, or None before the first one."""
    _before_copy: ProbeResult = field(default_factory=ProbeResult)
    """The result of `probe_before_copy`."""

    async def probe_before_copy(self) -> None:
        """Find out who may log in to the source, before a znode copy takes all the connections that it allows."""
        # The probe needs the ports and users. Each run of the checks reads them again, and reports any objection.
        await self._read_source()
        self._before_copy = await self._probe_source(needs_all=False)

    async def permits(
        self, inspect: Callable[[], Awaitable[list[Objection]]], *, is_requested: bool
    ) -> bool:
        """Run the checks if they are due, and return whether the cutover may start.

        Args:
            inspect: Runs `Preflight.inspect` and the checks of the migration method.
            is_requested: Whether the cutover is requested. If it is refused, the caller must drop the request.

        Raises:
            ClientError: The checks failed, and `is_unattended` is set.
        """
        if self.is_unattended:
            self.require(await inspect())
            return True

        now = asyncio.get_running_loop().time
        is_due = self._due_at is None or now() >= self._due_at
        if not (is_requested or is_due):
            return False

        earlier_failure = self.failure
        self._judge(await inspect())
        if not self.failure:
            # A request runs the checks again in any case, so there is no need to repeat them until then.
            self._due_at = math.inf
            self.notify("the preflight passed")
            return is_requested

        self._due_at = now() + RECHECK_S
        if is_requested:
            self._was_refused = True
            self.notify(f"the cutover was refused, and the copy continues: {self.failure}")
        elif self.failure != earlier_failure:
            self.notify(self.failure)
        return False

    def require(self, objections: Sequence[Objection]) -> None:
        """Report the warnings, and raise ClientError if there are other objections."""
        self._judge(objections)
        if self.failure:
            raise ClientError(self.failure)
        self.notify("the preflight passed")

    def progress(self, state: str) -> tuple[Phase, str]:
        """Return the phase and message for the import record of a migration that follows its source."""
        if self.failure:
            return "refused", self.failure
        if self._was_refused:
            # The request was dropped. With the phase `following`, the operator would wait for it forever.
            return "refused", "the cutover was refused, but the preflight passes now"
        message = "; ".join([state, *self.warnings])
        if self._due_at is None:
            # `following` invites a cutover, so it must wait for the first run.
            return "copying", message
        return "following", message

    async def inspect(
        self, schemes: Collection[str], membership: str | None = None
    ) -> list[Objection]:
        """Check every member of the target, compare it with the source, and return all problems and warnings.

        Args:
            schemes: The schemes in the source's ACLs.
            membership: The source's /zookeeper/config if its clients keep running, and otherwise None.
        """
        objections = [
            Objection(text, is_warning=True) for text in unsupported_scheme_warnings(schemes)
        ]
        objections += await self._read_source()
        probe = await self._probe_source(needs_all=membership is not None)
        objections += probe.objections
        try:
            target = await _read_target(self.target)
        except ClientError as error:
            text = str(error) or "the connection to the target was lost"
            return [*objections, Objection(text)]

        # Applications that restart can be reconfigured, so their settings are binding only if the user supplied them.
        is_binding = membership is not None or self.source_config is not None
        objections += await self._compare_members(
            target.members, schemes, probe.logins, is_binding=is_binding
        )
        if membership is not None:
            objections += _compare_published(parse_server_lines(membership), target.lines)
        objections += await _read_problems(self.target, list(target.members))
        return [*target.objections(), *objections]

    async def _compare_members(
        self,
        members: Mapping[str, MemberSettings],
        schemes: Collection[str],
        logins: SourceLogins,
        *,
        is_binding: bool,
    ) -> list[Objection]:
        """Return each difference from the source once, with the addresses of the members that have it."""
        all_schemes = {*schemes, *self.settings.schemes}
        refuted = logins.refuted(self.settings.values)
        values = {name: one for name, one in self.settings.values.items() if name not in refuted}
        settings = replace(self.settings, values=values)
        declared = values.get("auth.required_schemes", ())
        addresses: dict[Objection, list[str]] = {}
        for address, member in members.items():
            observed = list(logins.compare(member, declared=declared, is_binding=is_binding))
            # The probe's objection to a setting says more than that of the files.
            reported = {one.name for one in observed}
            differences = [one for one in settings.compare(member) if one.name not in reported]
            if not is_binding:
                differences = [one._replace(is_warning=True) for one in differences]
            differences += await self._try_sasl_users(address, member)
            # A missing scheme is always binding, because no change to an application gets it past such an ACL.
            for objection in (*observed, *compare_schemes(member, all_schemes), *differences):
                addresses.setdefault(objection, []).append(address)

        def describe(where: list[str]) -> str:
            # On Kubernetes, the addresses would take more of the status than the problems do.
            is_everywhere = len(where) == len(members) > 1
            return f"all {len(where)} target addresses" if is_everywhere else ", ".join(where)

        return [
            objection._replace(text=f"{describe(where)}: {objection.text}")
            for objection, where in addresses.items()
        ]

    async def _try_sasl_users(self, address: str, member: MemberSettings) -> list[Objection]:
        """Log in as each of the source's users. A session resumes before its login, so the arrivals would not tell."""
        users = self._sasl_users()
        if not users:
            has_sasl = member["auth.sasl_users_file"] or member["auth.kerberos_keytab"]
            if not has_sasl:
                return []
            text = "no SASL login was tested, because no passwords of the source are known"
            return [Objection(text, is_warning=True)]

        for user, password in users.items():
            login = ((wire.SASL_SCHEME, f"{user}:{password}"),)
            server = replace(self.target, addresses=address, identities=login, passes_hold=True)
            try:
                async with connected(server, PROBE_S):
                    pass
            except ClientError as error:
                return [Objection(f"the SASL user {user} cannot log in: {error}", "sasl")]
        return []

    def _sasl_users(self) -> dict[str, str]:
        """Return the source's passwords by user name: those that the user has given, and those in its JAAS file."""
        identities = self.source.identities if self.source else ()
        logins = (one.partition(":") for scheme, one in identities if scheme == wire.SASL_SCHEME)
        given = {user: password for user, _, password in logins}
        # The given ones come first and win, because the file may not be the one that the source uses.
        return {**given, **self.settings.sasl_users, **given}

    async def _probe_source(self, *, needs_all: bool) -> ProbeResult:
        """Return who may log in to the source, and an objection for each port that did not tell."""
        if self.source is None:
            return ProbeResult()
        other_port = self.settings.other_port(is_tls=self.source.tls is not None)
        found = await probe_logins(self.source, other_port, self._sasl_users(), needs_all=needs_all)
        self.open_sessions = list(found.open_sessions)
        earlier = self._before_copy
        # A new answer is preferred, because the source may have restarted with other settings during a long copy.
        if found.logins.ports or not earlier.logins.ports:
            return found
        text = "the source accepts no further connection, so its logins are compared as they were before the copy"
        return replace(earlier, objections=(*earlier.objections, Objection(text, is_warning=True)))

    async def _read_source(self) -> list[Objection]:
        """Update `settings`, and return an objection for whatever could not be read or translated."""
        try:
            if self.source_config is not None:
                self.settings = SourceSettings.of_file(self.source_config)
                return [Objection(text, "security") for text in self.settings.untranslatable]
            if self.source is not None:
                response = await ask_server(self.source, self.source.endpoints()[0], "conf")
                self.settings = SourceSettings.of_conf(response)
        except ConfigError as error:
            return [Objection(f"cannot compare the settings: {error}", "settings")]

        # Without the file, a passed preflight must not suggest that the settings match.
        amount = "few" if self.settings.values else "none"
        text = f"{amount} of the source's settings were compared"
        if self.source is not None:
            text += ". Pass --source-config, or set ensemble.configMapName"
        return [Objection(text, is_warning=True)]

    def _judge(self, objections: Sequence[Objection]) -> None:
        """Set `warnings` and `failure` from the result of a run, and show the warnings that are new."""
        problems: list[Objection] = []
        warnings: list[str] = []
        for objection in objections:
            # An empty --accept must not match the problems that have no name.
            is_accepted = bool(objection.name) and objection.name in self.accepted
            if objection.is_warning or is_accepted:
                warnings.append(f"warning: {objection.text}")
            else:
                problems.append(objection)

        for warning in warnings:
            if warning not in self.warnings:
                self.notify(warning)
        self.warnings = warnings
        self.failure = _describe_failure(problems)


def _describe_failure(problems: Sequence[Objection]) -> str:
    if not problems:
        return ""
    texts = [f"{one.text} [{one.name}]" if one.name else one.text for one in problems]
    names = dict.fromkeys(f"[{one.name}]" for one in problems if one.name)
    if not names:
        return f"the preflight failed: {'; '.join(texts)}"
    # The import record and the operator's status both shorten a long message, and only its beginning survives that.
    return (
        f"the preflight failed on {', '.join(names)}."
        f" Correct the following, or pass a name in brackets to --accept (import.accept): {'; '.join(texts)}"
    )


@dataclass(slots=True)
class _TargetSurvey:
    """What the target's members have answered. Each probed address is in either `members` or `failures`."""

    cluster_id: str
    lines: list[ServerLine]
    """The membership, from /zookeeper/config."""
    members: dict[str, MemberSettings] = field(default_factory=dict)
    """The settings at each address that accepts a session."""
    failures: dict[str, str] = field(default_factory=dict)
    """Why each of the other addresses does not."""

    async def probe(self, target: Server, address: str) -> None:
        """Record the answer of one address. Raise ClientError if it belongs to another ensemble."""
        try:
            status = await _read_member(replace(target, addresses=address, passes_hold=True))
        except ClientError as error:
            self.failures[address] = str(error) or f"{address} closed the connection"
            return
        if status.cluster_id != self.cluster_id:
            # Clients that use this list would be split between two trees.
            raise ClientError(f"{target.addresses} lists members of different ensembles")
        self.members[address] = json.loads(status.settings)

    def unchecked(self) -> list[Member]:
        """Return the members that have not answered at any address."""
        checked = {settings["id"] for settings in self.members.values()}
        return [line.member for line in self.lines if line.member.number not in checked]

    def objections(self) -> list[Objection]:
        """Return a warning for each address that failed, and a problem for each member that was not checked."""
        # A failed address alone is harmless, because its member may have answered at another one.
        objections = [
            Objection(reason, is_warning=True) for _, reason in sorted(self.failures.items())
        ]
        for member in self.unchecked():
            text = f"target member {member.number} ({member.host}) accepts no session. Start it, and list its address"
            objections.append(Objection(text, "members"))
        return objections


async def _read_target(target: Server) -> _TargetSurvey:
    """Read the target's membership, and ask every member for its settings. Raise ClientError if none answers."""
    async with connected_as_superuser(target, PROBE_S) as session:
        status = await read_status(session)
        _, client_port = session.endpoint
        # Without the sync, a lagging member could omit one that was just added.
        _, (error, body) = await session.send_batch(
            [wire.path_request(wire.SYNC, CONFIG), wire.read_request(wire.GET_DATA, CONFIG)]
        )
    lines = [] if error else parse_server_lines(wire.parse_data(body).decode())
    survey = _TargetSurvey(status.cluster_id, lines)

    listed = {format_address(*endpoint) for endpoint in target.endpoints()}
    await asyncio.gather(*(survey.probe(target, address) for address in listed))
    # A member that is not listed, for example because it joined later, usually has the same client port.
    guessed = {format_address(member.host, client_port) for member in survey.unchecked()}
    await asyncio.gather(*(survey.probe(target, address) for address in guessed - listed))

    # The same problems must give the same message, or every run would report them again.
    survey.members = dict(sorted(survey.members.items()))
    return survey


async def _read_member(server: Server) -> Status:
    try:
        async with connected_as_superuser(server, PROBE_S) as session:
            return await read_status(session)
    except UnusableServer:
        # A member's token file is valid only for that member. The status needs no superuser.
        async with connected(server, PROBE_S) as session:
            return await read_status(session)


async def _read_problems(target: Server, addresses: Sequence[str]) -> list[Objection]:
    """Return the problems that `raftkeeper status` would show, and a warning for each unchecked member."""
    reports = await asyncio.to_thread(probe_ensemble, addresses, CONNECT_S, target.tls)
    # Each member reports a problem of the whole ensemble, with slightly different figures. Keep one of them.
    problems = {}
    for report in reports:
        for problem in report.problems:
            problems[problem.runbook, problem.member_id] = problem
    unchecked = [
        Objection(
            f"target: the health of {one.address} was not checked: {one.why_unchecked}",
            "health",
            is_warning=True,
        )
        for one in reports
        if one.why_unchecked
    ]
    return unchecked + [
        Objection(f"target: {one.message}", "health", is_warning=one.runbook not in _REJECTS_WRITES)
        for one in problems.values()
    ]


def _compare_published(
    source: Sequence[ServerLine], target: Sequence[ServerLine]
) -> list[Objection]:
    """Object if the client addresses in /zookeeper/config will change, because Curator follows them."""
    old = _published_addresses(source)
    new = _published_addresses(target)
    if has_tls_ports(source):
        text = (
            f"the source publishes TLS ports, but the target publishes only {new}. Curator will send both"
            " TLS and plaintext clients there. Remove client.address, or with the operator, set"
            " services.advertise.mode to None"
        )
        return [Objection(text, "client.address")] if new else []
    if old == new:
        return []
    text = (
        f"the source publishes the client addresses {old}, and the target {new} (client.address)."
        " Curator connects only to published addresses, unless it is built with ensembleTracker(false)"
    )
    return [Objection(text, is_warning=True)]


def _published_addresses(lines: Sequence[ServerLine]) -> list[str]:
    return sorted({line.client_address for line in lines if line.client_address})
