"""Spec fields for observers: permanent members that serve clients but do not vote."""

from typing import Annotated, Literal

from pydantic import Field

from raftkeeper_operator.api.model import ApiModel, atomic_list
from raftkeeper_operator.api.placement import Zones
from raftkeeper_operator.api.scalars import RawObject, StringMap

OBSERVERS_MAX = 15
"""Maximum number of observers. The limit exists because the leader sends every log entry to each observer."""


class ObserverPlacement(ApiModel):
    """Placement of the observers. Changing it restarts the observers, but not the voters."""

    zones: Zones = ()
    """Zones in which observers may run, identified by `placement.topologyKey`.

    They need not be the voters' zones. If empty, any zone is allowed. The scheduler spreads the
    observers across zones where possible.
    """
    node_anti_affinity: Literal["Required", "Preferred", "Disabled"] = "Preferred"
    """Whether an observer may share a node with another member.

    Required forbids two observers on one node. Both Required and Preferred favor nodes that run no
    other member. An observer never prevents a voter from being scheduled on its node.
    """
    node_selector: StringMap = {}
    """Labels of the nodes on which observers may run.

    If set, it replaces the node selector and node affinity from `podTemplate`.
    """
    tolerations: Annotated[tuple[RawObject, ...], atomic_list(max_length=16)] = ()
    """Tolerations of the observers. If set, they replace those from `podTemplate`."""


class ObserversSpec(ApiModel):
    """Non-voting members, which add read and connection capacity without enlarging the quorum.

    Observers hold a full copy of the data, so they use the same resources and storage as voters.
    """

    replicas: Annotated[int, Field(ge=0, le=OBSERVERS_MAX)] = 0
    """Number of observers. Their pods are named `<cluster>-observer-<ordinal>`."""
    placement: ObserverPlacement = ObserverPlacement()
