"""Spec fields for placing members on Kubernetes nodes and zones."""

from typing import Annotated, ClassVar, Literal

from raftkeeper_operator.api.model import ApiModel, Rule, set_list
from raftkeeper_operator.api.scalars import LabelKey, Zone

DEFAULT_TOPOLOGY_KEY = "topology.kubernetes.io/zone"
ZONES_MAX = 9
"""Maximum number of zones, equal to the maximum number of voters."""

Zones = Annotated[tuple[Zone, ...], set_list(max_length=ZONES_MAX)]


def members_per_zone(replicas: int, zones: tuple[str, ...]) -> dict[str, int]:
    """Return the number of voters in each zone, spreading them evenly and giving any remainder to the first zones.

    Without zones, the only key is ''.
    """
    share, rest = divmod(replicas, len(zones) or 1)
    return {zone: share + (position < rest) for position, zone in enumerate(zones or ("",))}


class PlacementSpec(ApiModel):
    """Placement of members across nodes and zones."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "!('default' in self.zones)",
            "the zone name default is reserved for clusters without zones",
            ".zones",
        ),
        Rule(
            "!('observer' in self.zones)",
            "the zone name observer is reserved for the observers' StatefulSet",
            ".zones",
        ),
    )

    zones: Zones = ()
    """Zones to run members in.

    Each zone has its own StatefulSet, and members are spread evenly across zones. Removing a zone
    moves its members to the remaining zones, one at a time. If empty, a single StatefulSet is used
    and the scheduler spreads its pods by `topologyKey`.
    """
    topology_key: LabelKey = DEFAULT_TOPOLOGY_KEY
    """Node label that identifies the zone."""
    zone_policy: Literal["Required", "Preferred"] | None = None
    """Whether zone placement is mandatory.

    With Required, a pod stays pending if it cannot run in its zone. With Preferred, it may run in
    another zone. Defaults to Required if `zones` is set, and to Preferred otherwise.
    """
    node_anti_affinity: Literal["Required", "Preferred", "Disabled"] = "Required"
    """Whether members may share a node.

    Required forbids it. Preferred allows it only if no other node is available. Disabled is
    intended for single-node test clusters.
    """
    leader_zones: Zones = ()
    """Preferred zones for the leader, for example those closest to the clients that write.

    With `multiSite`, these are the names of sites, and must be the same at every site.
    """

    @property
    def requires_zones(self) -> bool:
        """Whether zone placement is mandatory."""
        return (self.zone_policy or ("Required" if self.zones else "Preferred")) == "Required"
