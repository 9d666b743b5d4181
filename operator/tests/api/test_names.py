"""Names and addresses: they are stable and short enough."""

from fnmatch import fnmatchcase

from raftkeeper_operator.api.names import Names, zone_label, zone_of_label

NAMES = Names("zoo", "prod", "example.internal")


def test_a_members_address_is_its_pods_name() -> None:
    """The first label of a member's address is the name of its pod, for ever."""
    pod = NAMES.pod("eu-1a", 2)
    assert pod == "zoo-eu-1a-2"
    address = NAMES.peer_address(pod)
    assert address == "zoo-eu-1a-2.zoo-members.prod.svc.example.internal:2888"


def test_the_only_stateful_set_has_a_label_too() -> None:
    """The zone can be read from the label of a StatefulSet."""
    assert zone_of_label(zone_label("b")) == "b"
    assert zone_of_label(zone_label(None)) is None


def test_certificates_cover_every_address() -> None:
    """The certificate is valid for the pods' names, for the members' Service and for the clients' Service."""
    covered = NAMES.certificate_names()
    assert "*.zoo-members.prod.svc.example.internal" in covered
    assert NAMES.tls_server_name in covered
    assert NAMES.connection_string().rpartition(":")[0] in covered


def test_longest_names_fit() -> None:
    """With the limits of the CRD no name of a pod or Service is longer than 63 characters."""
    names = Names("a" * 40, "default")
    zone = "z" * 11
    assert len(names.pod(zone, 8)) <= 63
    # The label with the controller's revision has the name of the StatefulSet, a dash and ten characters.
    assert len(names.stateful_set(zone)) + 11 <= 63
    assert len(names.members_service) <= 63


def test_own_certificate_is_a_members() -> None:
    """Members accept the names in this certificate, and refuse those of another cluster's."""
    names, other = Names("zoo", "ns"), Names("other", "ns")
    patterns = names.member_patterns()

    def key_matches(certificate: tuple[str, ...]) -> bool:
        return any(fnmatchcase(name, pattern) for name in certificate for pattern in patterns)

    assert key_matches(names.certificate_names())
    assert key_matches((names.pod_host("zoo-0"),))
    assert not key_matches(other.certificate_names())
    assert not key_matches((names.client_service, f"{names.client_service}.ns.svc"))
