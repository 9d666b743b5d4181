"""The condition SpecAccepted: it reports fields without effect. A missing Secret belongs to the certificates."""

from dataclasses import replace
from typing import Any

import pytest
from tests.decide.states import well
from tests.manifests.clusters import make_cluster

from raftkeeper_operator.act.executor import Report, Result
from raftkeeper_operator.manifests.pod_template import build_pod_template
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import Backoff
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.observe.referenced_objects import ReferencedSecrets
from raftkeeper_operator.report.acceptance import with_acceptance_conditions
from raftkeeper_operator.report.verdict import Verdict

VALID: Verdict = ("CertificatesValid", "True", "CertificatesCurrent", "good for a while")


def seen(**overlay: object) -> Observation:
    return seen_of({"podTemplate": {"spec": overlay}})


def seen_of(spec: dict[str, Any]) -> Observation:
    cluster = make_cluster(spec)
    template = build_pod_template(cluster)
    return Observation(well(), {"metadata": {}}, cluster, template, Objects())


def test_a_spec_in_use_is_accepted() -> None:
    """All fields of the spec have an effect."""
    found = with_acceptance_conditions([VALID], seen(), None)
    assert [verdict[:3] for verdict in found] == [
        VALID[:3],
        ("SpecAccepted", "True", "SpecValid"),
    ]


def test_ignored_fields_are_named() -> None:
    """The message contains their paths."""
    (verdict,) = with_acceptance_conditions([], seen(hostNetwork=True), None)
    assert verdict[1:3] == ("False", "FieldsIgnored")
    assert "spec.hostNetwork" in verdict[3]


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        (
            {"services": {"client": {"loadBalancerSourceRanges": ["192.0.2.0/24"]}}},
            "nobody is kept out of this ClusterIP",
        ),
        ({"networkPolicy": {"clients": [{"podSelector": {}}]}}, "networkPolicy.clients"),
        ({"networkPolicy": {"monitoring": [{"podSelector": {}}]}}, "networkPolicy.monitoring"),
        (
            {"raft": {"snapshotsRetained": 9}, "keeper": {"extra": {"snapshot.retain": "5"}}},
            "snapshot.retain outranks",
        ),
        (
            {
                "keeper": {
                    "linearizableReads": True,
                    "extra": {"client.linearizable_reads": "false"},
                }
            },
            "client.linearizable_reads outranks",
        ),
    ],
)
def test_fields_that_do_nothing_are_named(spec: dict[str, Any], words: str) -> None:
    """The user believes that they have an effect."""
    (verdict,) = with_acceptance_conditions([], seen_of(spec), None)
    assert verdict[1:3] == ("False", "FieldsIgnored")
    assert words in verdict[3]


@pytest.mark.parametrize(
    "spec",
    [
        {"services": {"client": {"type": "LoadBalancer", "loadBalancerSourceRanges": ["::/0"]}}},
        {"networkPolicy": {"enabled": True, "clients": [{"podSelector": {}}]}},
        # The field of the spec is not set, or has the same value.
        {"keeper": {"extra": {"snapshot.retain": "5", "client.outstanding_max": "9"}}},
        {"raft": {"snapshotsRetained": 9}, "keeper": {"extra": {"snapshot.retain": "9"}}},
        {"logging": {"level": "debug"}, "keeper": {"extra": {"log.level": "debug"}}},
    ],
)
def test_fields_that_hold_are_accepted(spec: dict[str, Any]) -> None:
    """Fields that have an effect are not reported."""
    (verdict,) = with_acceptance_conditions([], seen_of(spec), None)
    assert verdict[1] == "True"


def test_a_label_that_no_node_bears_is_told() -> None:
    """Members cannot be spread over zones. If the spec names no label, this is accepted."""
    custom = seen_of({"placement": {"topologyKey": "example.test/rack"}})
    (verdict,) = with_acceptance_conditions([], replace(custom, without_zones=True), None)
    assert "no node has the label example.test/rack" in verdict[3]
    for accepted in (custom, replace(seen(), without_zones=True)):
        (verdict,) = with_acceptance_conditions([], accepted, None)
        assert verdict[1] == "True"


def test_objects_that_cannot_be_read_are_told_where_they_are_wanted() -> None:
    """The message contains the API server's error."""
    broken = Objects(unreadable={"ServiceMonitor": "no", "Certificate": "no"})
    monitored = seen_of({"monitoring": {"serviceMonitor": True}})
    (verdict,) = with_acceptance_conditions([], replace(monitored, objects=broken), None)
    assert verdict[3] == "ServiceMonitor: cannot be read, so it is neither created nor changed: no"
    (verdict,) = with_acceptance_conditions([], replace(seen(), objects=broken), None)
    assert verdict[1] == "True"


def test_name_conflict_is_reported() -> None:
    """The message is the one of the executor."""
    report = Report(Result.REJECTED, "Service zoo is there", foreign=True)
    (verdict,) = with_acceptance_conditions([], seen(), report)
    assert verdict[2:] == ("NameConflict", "Service zoo is there")


def test_name_conflict_is_reported_during_back_off() -> None:
    """While the action is in back-off, the conflict still exists."""
    refused = (Backoff("one", "no"), Backoff("two", "StatefulSet zoo-b is there", foreign=True))
    tried = seen()
    tried = replace(tried, state=replace(tried.state, backed_off=refused))
    (verdict,) = with_acceptance_conditions([], tried, None)
    assert verdict[2:] == ("NameConflict", "StatefulSet zoo-b is there")


def test_a_missing_secret_makes_certificates_invalid() -> None:
    """The operator's own certificates do not matter."""
    secrets = ReferencedSecrets(missing=("Secret door is not there",))
    missing = replace(seen(), referenced_secrets=secrets)
    found = with_acceptance_conditions([VALID], missing, None)
    assert ("CertificatesValid", "False", "CertificateMissing", "Secret door is not there") in found
    assert VALID not in found
    old = replace(seen(), referenced_secrets=replace(secrets, expired=("Secret gate has expired",)))
    found = with_acceptance_conditions([VALID], old, None)
    assert ("CertificatesValid", "False", "CertificateExpired", "Secret gate has expired") in found


def test_what_volumes_cannot_follow_is_told() -> None:
    """A storage class applies to new volumes only. A log volume was added too late, just before the bootstrap."""
    found = seen_of({})
    desired = replace(found.state.desired, data_class="fast")
    state = replace(found.state, desired=desired)
    late = replace(found, state=state, body={"metadata": {}, "spec": {"storage": {"log": {}}}})
    (verdict,) = with_acceptance_conditions([], late, None)
    assert verdict[1:3] == ("False", "FieldsIgnored")
    assert "data-x-0, data-x-1, data-x-2 keep their class" in verdict[3]
    assert "storage.log: the ensemble was bootstrapped before" in verdict[3]
