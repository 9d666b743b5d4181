"""A test of one ensemble across three sites, from examples/multi-site.yaml.

Each site is a separate Kubernetes cluster with its own operator. They use the same namespace and names.
"""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from e2e.apps.clickhouse import ClickHouse, Inserter, image
from e2e.apps.pods import execute
from e2e.framework import images
from e2e.framework.api import api_of
from e2e.framework.authority import Authority, make_tls_secret
from e2e.framework.cache import REPOSITORY, progress
from e2e.framework.diagnostics import collect
from e2e.framework.ensemble import SHARED_NODES, AvailabilityWatch, Ensemble, image_of, is_ready
from e2e.framework.images import NEXT_NODE_IMAGE, NODE_IMAGE
from e2e.framework.namespaces import RESTRICTED
from e2e.framework.operator_release import NAMESPACE as OPERATOR_NAMESPACE
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider, Unsupported
from e2e.load import Load
from e2e.providers.local import layout
from e2e.providers.local.delay import delayed
from e2e.providers.local.sites import Site

SITES = ("east", "west", "north")
ROUND_TRIP_MS = 60
PEER_AND_ADMIN_PORTS = (2888, 8081)
NAMESPACE = "e2e-sites"
TIMEOUT_S = 420


@pytest.fixture
def clusters(provider: Provider) -> Iterator[list[Site]]:
    """Start three Kubernetes clusters with the images, and delay the traffic between their members."""
    if provider.name != "local":
        raise Unsupported("only the local provider can start further clusters")
    found = [Site(one) for one in layout.SITES]
    with ExitStack() as stack:
        for cluster in found:
            stack.callback(cluster.down)
            cluster.up()
            images.provide(cluster)
            images.provide_next(cluster)
        packets = stack.enter_context(delayed(PEER_AND_ADMIN_PORTS, ROUND_TRIP_MS))
        yield found
        assert packets[0], "no packet was delayed"


@pytest.fixture
def sites(clusters: list[Site], tmp_path: Path) -> Iterator[list[Ensemble]]:
    """Install the operator and apply the example in each cluster, as docs/operating/multi-site.md describes."""
    spec = yaml.safe_load((REPOSITORY / "examples" / "multi-site.yaml").read_text())["spec"]
    pairs = list(zip(spec["multiSite"]["sites"], clusters, strict=True))
    for listed, cluster in pairs:
        listed["domain"] = f"zoo-members.{NAMESPACE}.svc.{cluster.layout.domain}"
    authority = Authority(tmp_path)
    authority.create("/CN=all sites")
    credentials = {key: secrets.token_hex(32) for key in ("token", "members-secret")}
    found = []
    with ExitStack() as stack:
        for listed, cluster in pairs:
            name, domain = listed["name"], listed["domain"]
            api = stack.enter_context(api_of(cluster.kubectl, cluster.kubeconfig))
            api.create("namespaces", None, {"metadata": {"name": NAMESPACE, "labels": RESTRICTED}})
            # The clusters do not outlive the test, so always keep their logs.
            target = REPOSITORY / "build" / "e2e" / f"site-{name}"
            stack.callback(collect, api, [NAMESPACE, OPERATOR_NAMESPACE], target)
            Operator(cluster, api).install(
                namespaces=[NAMESPACE], clusterDomain=cluster.layout.domain, replicas=1
            )
            issued = authority.issue(name, f"/CN={name}", [f"DNS:{domain}", f"DNS:*.{domain}"])
            make_tls_secret(api, NAMESPACE, "zoo-peers", authority, issued)
            body = {"metadata": {"name": "zoo-credentials"}, "stringData": credentials}
            api.create("secrets", NAMESPACE, body)
            local = {
                "multiSite": spec["multiSite"] | {"localSite": name},
                "placement": spec["placement"] | SHARED_NODES,
            }
            found.append(Ensemble(api, NAMESPACE, "zoo", NODE_IMAGE))
            found[-1].apply(**(spec | local))
        yield found


def wait_for_voters(sites: list[Ensemble], *counts: int) -> None:
    """Wait until every site is idle, and reports these numbers of healthy voters at the sites."""
    wanted = sorted(name for name, count in zip(SITES, counts, strict=True) for _ in range(count))
    for site, count in zip(sites, counts, strict=False):

        def is_settled(site: Ensemble = site, count: int = count) -> bool:
            members = site.members()
            assert sorted(m.zone for m in site.voters() if m.state == "Healthy") == wanted, members
            assert site.status()["plan"]["reason"] in {"Reconciled", "ClientsPinned"}
            return site.check_settled(count)

        site.wait(f"the voters {wanted}", is_settled, TIMEOUT_S)


def survives_loss_of(site: Ensemble) -> list[str]:
    return [zone["name"] for zone in site.status()["zones"] if zone["canLose"]]


def test_clickhouse_keeps_inserting_through_upgrades_a_lost_site_and_a_moved_voter(
    sites: list[Ensemble], clusters: list[Site]
) -> None:
    east, west, north = sites
    provider, api = clusters[0], east.api
    provider.load_image(image())
    wait_for_voters(sites, 1, 1, 1)
    assert len({site.status()["clusterId"] for site in sites}) == 1
    assert survives_loss_of(east) == sorted(SITES)
    server, load = ClickHouse(api, east.namespace, provider.zones[0]), Load(api, east.namespace)
    connect = api.get("configmaps", east.namespace, "zoo-discovery")["data"]["connectString"]
    hosts = [address.partition(":")[0] for address in connect.split(",")]
    assert [host.partition(".svc.")[2] for host in hosts] == [one.layout.domain for one in clusters]
    server.start(",".join(hosts))
    load.start(",".join(hosts), NODE_IMAGE, rate=20)
    with Inserter(server, api) as inserter:
        inserter.wait_for_progress()

        progress("upgrading all sites at once")
        with AvailabilityWatch(*sites) as watch:
            for site in sites:
                site.change(image={"tag": NEXT_NODE_IMAGE.rpartition(":")[2]})

            def all_upgraded() -> bool:
                pods = [pod for site in sites for pod in site.pods() if is_ready(pod)]
                return [image_of(pod) for pod in pods] == [NEXT_NODE_IMAGE] * 3

            east.wait("every site to run the new image", all_upgraded, TIMEOUT_S)
            wait_for_voters(sites, 1, 1, 1)
        assert len(watch.most_unavailable) == 1, watch.most_unavailable
        inserter.wait_for_progress()

        progress("stopping the leader's site")
        west.wait("the leader in its preferred site", lambda: "." not in west.leader())
        clusters[1].stop_zone(*clusters[1].zones)
        try:
            inserter.wait_for_progress()
            east.wait("the loss to be reported", lambda: survives_loss_of(east) == ["west"])
            assert east.condition("Ready")["status"] == "True"
            assert east.condition("RecoveryRequired")["status"] == "False"
            # The command runs in a pod, and finds the leader at whichever site it is.
            pod = east.pods()[0]["metadata"]["name"]
            command = ("raftkeeper", "grant", "revoke", "1", "--timeout=90s")
            execute(provider, east.namespace, pod, *command, container="raftkeeper", timeout_s=180)
            inserter.wait_for_progress()
        finally:
            clusters[1].start_zone(*clusters[1].zones)
        wait_for_voters(sites, 1, 1, 1)
        inserter.wait_for_progress()

        progress("moving a voter from north to east")
        east.scale(2)
        wait_for_voters(sites, 2, 1, 1)
        north.delete()
        wait_for_voters([east, west], 2, 1, 0)
        assert survives_loss_of(west) == ["west"]
        assert west.condition("ZoneFaultTolerant")["status"] == "False"
        inserter.wait_for_progress()
    server.check(inserter.batches)
    report = load.finish([*east.addresses(), *west.addresses()])
    print(f"{inserter.batches} batches, the slowest took {inserter.longest_s:.1f} s; {report}")
    assert report.counts["expired"] == 0, report
