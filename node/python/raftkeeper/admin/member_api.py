"""HTTP handlers for a member's summary, time series, events and log level. None of them needs a quorum."""

import json
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import cast

from aiohttp import web

from raftkeeper.admin.disruptions import judge_disruption
from raftkeeper.admin.errors import AdminApiError
from raftkeeper.admin.node_access import NodeAccess
from raftkeeper.admin.node_api import role_without_data
from raftkeeper.admin.problems import find_problems
from raftkeeper.admin.prometheus import render_metrics
from raftkeeper.admin.routing import Call, Handlers
from raftkeeper.admin.time_series import TimeSeries
from raftkeeper.admin.tree_access import TreeAccess
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.member import (
    Event,
    EventKind,
    Events,
    EventsQuery,
    LogLevel,
    LogLevelName,
    Metrics,
    Peer,
    Series,
    SeriesQuery,
    SetLogLevel,
    Settings,
    Summary,
)
from raftkeeper.protocol.admin_models.route import NoParameters
from raftkeeper.protocol.problems import Problem
from raftkeeper.protocol.wire import format_hex
from raftkeeper.server.ensemble.views import MemberStatus
from raftkeeper.server.lifecycle.serving import assess_serving
from raftkeeper.server.lifecycle.view import NodeParts
from raftkeeper.server.logs import logger
from raftkeeper.server.memory.alarm import read_alarm
from raftkeeper.server.settings.section import is_secret

OPENAPI_FILE = Path(__file__).with_name("openapi.json")
"""The OpenAPI document. `make generate` writes it in advance, because that takes too long for the event loop."""


class MemberApi:
    """Handles the endpoints that describe one member."""

    def __init__(self, node: NodeAccess, series: TimeSeries) -> None:
        self._node = node
        self._time_series = series

    def handlers(self) -> Handlers:
        return {
            routes.OPENAPI: self._openapi,
            routes.SUMMARY: self._summary,
            routes.SERIES: self._series,
            routes.EVENTS: self._events,
            routes.SETTINGS: self._settings,
            routes.METRICS: self._metrics,
            routes.LOG_LEVEL: self._log_level,
            routes.SET_LOG_LEVEL: self._set_log_level,
        }

    async def _openapi(self, _call: Call[NoParameters]) -> web.Response:
        return web.Response(body=OPENAPI_FILE.read_bytes(), content_type="application/json")

    async def _summary(self, call: Call[NoParameters]) -> Summary:
        view = self._node.view
        problems = tuple([await self._disclose(one, call) for one in find_problems(view)])
        identity, serving = view.identity, assess_serving(view)
        summary = Summary(
            member_id=identity.member_id if identity else 0,
            cluster_id=identity.cluster_id.hex() if identity and identity.member_id else "",
            version=view.version,
            host=view.host_name,
            zone=view.config.ensemble.zone,
            access=call.caller.role.value,
            now_ms=view.clock.wall_ms(),
            uptime_ms=view.uptime_ms,
            role=role_without_data(serving.state),
            serving=serving.state.is_serving,
            state=serving.state,
            reason=serving.reason,
            log_level=cast("LogLevelName", view.log_level.current),
            memory_used_bytes=view.memory.used_bytes,
            memory_limit_bytes=view.memory.limit.limit_bytes,
            problems=problems,
            applications_fingerprint=view.applications_fingerprint,
        )
        return summary if view.parts is None else self._add_ensemble_state(summary, view.parts)

    async def _disclose(self, problem: Problem, call: Call[NoParameters]) -> Problem:
        """Hide the parts of a problem's path that the caller may not see."""
        path = ""
        if problem.path:
            with suppress(AdminApiError):  # the summary must not fail while the tree is busy
                path = await TreeAccess(self._node.inspector(), call).visible_path(problem.path)
        return replace(problem, path=path)

    def _add_ensemble_state(self, summary: Summary, parts: NodeParts) -> Summary:
        status, metrics, alarm = (
            self._node.status(),
            parts.engine.metrics(),
            read_alarm(parts.engine),
        )
        peers = tuple(self._describe_peer(one, status.commit_index) for one in self._node.members())
        summary = replace(
            summary,
            zone=next((peer.zone for peer in peers if peer.id == status.member_id), summary.zone),
            role=status.role,
            leader_id=status.leader_id,
            leader_age_ms=parts.driver.leader_placement.leader_age_ms,
            term=status.term,
            commit_index=status.commit_index,
            applied_index=status.applied_index,
            last_index=status.last_index,
            config_index=status.config_index,
            zxid=format_hex(parts.engine.last_zxid),
            is_joint=status.is_joint,
            draining=parts.driver.draining,
            memory_level=alarm.level,
            memory_reason=alarm.reason,
            state_bytes=alarm.state_bytes,
            state_limit_bytes=alarm.state_limit_bytes,
            connections=parts.clients.connected,
            watches=metrics["watch_count"],
            members=peers,
        )
        if not parts.driver.serving_gate.has_tree:
            return summary
        return replace(
            summary,
            sessions=metrics["global_sessions"],
            znodes=metrics["znode_count"],
            ephemerals=metrics["ephemerals_count"],
        )

    def _describe_peer(self, member: MemberStatus, commit_index: int) -> Peer:
        view = self._node.view
        if member.id == view.member_id:
            admin_address = view.config.admin_address
        else:
            admin_address = view.transport.admin_address_of(member.id) if view.transport else ""
        return Peer(
            id=member.id,
            role=member.role,
            zone=member.zone,
            priority=member.priority,
            address=member.address,
            client_address=member.client_address or view.client_endpoint_of(member.id),
            admin_address=admin_address,
            link_up=member.link_up,
            active=member.active,
            caught_up=member.in_sync,
            # A new leader's match index is 0 until the member acknowledges an entry, whatever its log has.
            lag_entries=max(0, commit_index - member.match_index) if member.match_index else None,
            last_contact_ms=member.last_contact_ms,
            ineligible=member.ineligible,
            stop=judge_disruption(member, self._node.members(), self._node.status()),
        )

    async def _series(self, call: Call[SeriesQuery]) -> Series:
        return self._time_series.read(call.params.since_ms)

    async def _events(self, call: Call[EventsQuery]) -> Events:
        query = call.params
        events = tuple(
            Event(
                sequence=event.sequence,
                time_ms=event.time_ms,
                kind=cast("EventKind", event.kind),
                name=event.name,
                level=event.level,
                message=event.message,
                fields=event.fields,
            )
            for event in logger.history.newest(
                query.limit, since_ms=query.since_ms, kind=query.kind
            )
        )
        matching = logger.history.newest(since_ms=query.since_ms, kind=query.kind)
        return Events(events=events, omitted=len(matching) - len(events))

    async def _settings(self, _call: Call[NoParameters]) -> Settings:
        values = {}
        for name, section in self._node.view.config:
            for key, value in section.model_dump(mode="json").items():
                is_hidden = value and is_secret(type(section), key)
                values[f"{name}.{key}"] = json.dumps("<redacted>" if is_hidden else value)
        return Settings(values=values)

    async def _metrics(self, _call: Call[NoParameters]) -> Metrics:
        return Metrics(text=(await render_metrics(self._node.view)).decode())

    async def _log_level[ParamsT](self, _call: Call[ParamsT]) -> LogLevel:
        level = self._node.view.log_level
        return LogLevel(
            level=cast("LogLevelName", level.current),
            configured=self._node.view.config.log.level,
            remaining_ms=level.remaining_ms,
        )

    async def _set_log_level(self, call: Call[SetLogLevel]) -> LogLevel:
        self._node.view.log_level.override(call.params.level, call.params.duration_ms)
        return await self._log_level(call)
