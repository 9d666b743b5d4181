"""Spec fields for an ensemble that spans several Kubernetes clusters (docs/design/operator.md#several-sites)."""

from typing import Annotated, ClassVar

from raftkeeper_operator.api.model import ApiModel, Rule, atomic_list
from raftkeeper_operator.api.placement import ZONES_MAX
from raftkeeper_operator.api.scalars import ObjectName, Zone


class Site(ApiModel):
    """One Kubernetes cluster that runs members of the ensemble."""

    name: Zone
    domain: ObjectName
    """DNS domain of the site's members.

    In every site, `<pod>.<domain>` must resolve to that pod, and `<domain>` to all of the site's
    pods, as the headless Service `<cluster>-members` does within one Kubernetes cluster.
    """


class MultiSiteSpec(ApiModel):
    """Run this cluster as one site of an ensemble that spans several Kubernetes clusters.

    Every site has its own RaftKeeperCluster and operator. This is experimental. See
    docs/operating/multi-site.md.
    """

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            "self.sites.exists(s, s.name == self.localSite)",
            "must be the name of one of sites",
            ".localSite",
        ),
        Rule(
            "self.sites.all(a, self.sites.exists_one(b, a.name == b.name || a.domain == b.domain))",
            "each site needs its own name and its own domain",
            ".sites",
        ),
    )

    local_site: Zone
    """Name of the site that this RaftKeeperCluster runs."""
    sites: Annotated[tuple[Site, ...], atomic_list(min_length=1, max_length=ZONES_MAX)]
    """All sites, in the same order at every site.

    The first one creates the ensemble once the others are running, and the others join it. Members
    accept only the peers of listed sites, so a change starts a rolling restart.
    """
    credentials_secret: ObjectName
    """Name of a Secret with the keys `token` (the admin API token) and `members-secret`.

    Each is a random string of at least 32 characters, and the same at every site.
    """
