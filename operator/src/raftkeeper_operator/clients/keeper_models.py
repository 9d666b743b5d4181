"""The parts of the admin API's responses that the operator reads.

A field without a default is one that every supported release sends. A response that lacks it is not used, because no
default could be trusted. Fields that the operator does not know are ignored.

A field that a release adds must default to None, for unknown, because the previous release's members do not send it.
tests/clients/test_keeper_models.py compares these models with the node's openapi.json.
"""

from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field


class Response(BaseModel):
    """Base class of the responses and their parts."""

    model_config = ConfigDict(frozen=True, extra="ignore")


class Identity(Response):
    """What a node's data directory belongs to."""

    state: str
    member_id: int
    cluster_id: str
    incarnation: str
    recovery_epoch: int


class Work(Response):
    """What a node is doing in order to serve."""

    work: str
    idle_ms: int


class PeerErrorJson(Response):
    """Why a node cannot connect to another member."""

    message: str
    kind: str


class LogPosition(Response):
    """The term and index of a log entry."""

    term: int
    index: int


class ShedRoundJson(Response):
    """A past rebalancing round."""

    number: int
    age_ms: int
    shed: int
    imbalance: int


class Disk(Response):
    """The problems of a node's data directory. Each is '' if it does not apply."""

    writes_rejected: str
    warning: str
    lost_files: str | None = None
    """None is unknown, and does not withdraw an earlier report."""


class Memory(Response):
    """The ensemble's memory usage level."""

    level: str
    reason: str


class Import(Response):
    """The record of an import."""

    importer: str
    phase: str
    znodes: int
    message: str


class MemberJson(Response):
    """A member's replicated attributes."""

    id: int
    role: str
    address: str
    client_address: str
    zone: str
    priority: int
    incarnation: str


class Status(Response):
    """The response of /v1/status. The fields with defaults are absent until the node has loaded its data."""

    version: str
    feature_level: int
    identity: Identity
    state: str
    corruption: str
    reason: str
    progress: Work
    peer_errors: tuple[PeerErrorJson, ...]
    role: str
    leader_id: int
    term: int = 0
    commit_index: int = 0
    last_index: int = 0
    last_term: int = 0
    lost_tail: LogPosition | None = None
    ensemble_feature_level: int = 0
    config_index: int = 0
    config: tuple[MemberJson, ...] = ()
    transferring_to: int | None = None
    draining: bool = False
    held: bool | None = None
    diverged: str = ""
    clients: int = 0
    shed_rounds: tuple[ShedRoundJson, ...] = ()
    disk: Disk | None = None
    memory: Memory | None = None
    import_: Annotated[Import | None, Field(alias="import")] = None
    applications_sha256: str | None = None
    """Null without a list of applications."""
    pins_certificates: bool = False


class Verdict(Response):
    """The leader's verdict on stopping or removing a member."""

    safe: bool
    reason: str
    needs_grant: bool = True


class Grant(Response):
    """The ensemble's permission to stop or remove one voter."""

    member_id: int
    holder: str
    granted_ms: int


class MemberProgress(MemberJson):
    """A member, and what the leader knows of it. None is unknown."""

    match_index: int | None
    caught_up: bool | None
    active: bool | None
    last_contact_ms: int | None
    feature_level: int
    ineligible: str | None
    fault: str | None
    unlinked: frozenset[int] | None
    restart_blocker: str | None
    stop: Verdict | None
    stop_with_new_files: Verdict | None
    removal: Verdict | None


class Members(Response):
    """The response of /v1/members."""

    leader_id: int
    term: int
    config_index: int
    commit_index: int
    is_joint: bool
    next_id: int
    grant: Grant | None
    members: tuple[MemberProgress, ...]
