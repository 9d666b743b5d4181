"""Tests of when a peer handshake is accepted or rejected, and of tie-breaking between simultaneous dials."""

from dataclasses import replace
from itertools import product

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.basics.member_bounds import PRIORITY_MAX, ZONE_CHARACTERS_MAX
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.codec import CodecError
from raftkeeper.server.peers.handshake import (
    Hello,
    JoinRole,
    LinkState,
    LocalMember,
    Purpose,
    Rejection,
    RejectionCause,
    adopts,
    check_acceptor,
    check_dialer,
    decode_hello,
    encode_hello,
    encode_rejection,
    is_crossed,
    printable,
    protocol_of,
)
from raftkeeper.server.peers.listener import RejectionLog
from raftkeeper.server.peers.peer_metrics import PeerMetrics

CLUSTER = b"c" * 16
OPTIONAL_FIELDS = (
    "purpose",
    "zone",
    "priority",
    "level_in_use",
    "client_address",
    "admin_address",
    "client_endpoint",
    "records",
    "listed",
    "admitted",
    "uptime_ms",
    "own_ips",
    "joins_as",
)
DISKS = {1: b"1" * 16, 2: b"2" * 16}


def member(member_id: int) -> LocalMember:
    return LocalMember(CLUSTER, member_id, DISKS[member_id], 7, address="host:1", software="test")


def hello(**changes: object) -> Hello:
    """Return the `Hello` handshake message that member 1 sends when it connects to member 2."""
    return replace(Hello.of(member(1), Purpose.MESSAGES, 2, DISKS[2]), **changes)  # type: ignore[arg-type]


def test_hello_and_rejection_round_trip() -> None:
    assert decode_hello(encode_hello(hello())) == hello()
    rejection = Rejection(RejectionCause.CLUSTER, "another one")
    assert decode_hello(encode_rejection(rejection)) == rejection


def test_only_a_few_valid_ip_addresses_are_taken_from_a_hello() -> None:
    offered = ("not an address", *(f"10.0.0.{number}:2888" for number in range(20)))
    decoded = decode_hello(encode_hello(hello(own_ips=offered, uptime_ms=5)))
    assert decoded == hello(own_ips=offered[1:4], uptime_ms=5)


def test_unknown_hello_fields_are_ignored() -> None:
    value = msgpack.unpackb(encode_hello(hello()))
    assert decode_hello(msgpack.packb({**value, "color": "green"})) == hello()


def test_oversized_zone_and_priority_in_a_hello_are_clamped() -> None:
    decoded = decode_hello(encode_hello(hello(zone="z" * 400 + "\n", priority=10**9)))
    assert isinstance(decoded, Hello)
    assert (decoded.zone, decoded.priority) == ("z" * ZONE_CHARACTERS_MAX, PRIORITY_MAX)
    longest = hello(
        zone="\U0001f600" * ZONE_CHARACTERS_MAX, address="a" * 262, client_address="a" * 261
    )
    assert len(encode_hello(longest)) < link_limits.HELLO_BYTES_MAX


def test_invalid_client_address_in_a_hello_is_dropped() -> None:
    """An invalid address must not reach /zookeeper/config, which every client can read."""
    for address in ("h:1\nserver.9=evil:1:2", "h:2181;h", "[h:2181", "h", "a" * 256 + ":2181"):
        decoded = decode_hello(encode_hello(hello(client_address=address)))
        assert isinstance(decoded, Hello)
        assert decoded.client_address == ""


def test_hello_without_an_admin_address_is_accepted() -> None:
    value = msgpack.unpackb(encode_hello(hello(admin_address="h:8081")))
    assert decode_hello(msgpack.packb(value)) == hello(admin_address="h:8081")
    del value["admin_address"]
    assert decode_hello(msgpack.packb(value)) == hello()


@pytest.mark.parametrize("role", JoinRole)
def test_requested_role_is_sent_only_by_a_joining_node(role: JoinRole) -> None:
    assert decode_hello(encode_hello(hello(joins_as=role))) == hello(joins_as=role)
    assert "joins_as" not in msgpack.unpackb(encode_hello(hello()))


@pytest.mark.parametrize("name", [name for name in Hello.__slots__ if name not in OPTIONAL_FIELDS])
def test_missing_or_mistyped_required_field_is_rejected(name: str) -> None:
    value = msgpack.unpackb(encode_hello(hello()))
    for invalid in ({**value, name: None}, {k: v for k, v in value.items() if k != name}):
        with pytest.raises(CodecError):
            decode_hello(msgpack.packb(invalid))


@given(st.binary(max_size=100))
def test_garbage_hello_raises_codec_error(body: bytes) -> None:
    with pytest.raises(CodecError):
        decode_hello(body)


def test_valid_hello_is_accepted_with_or_without_incarnation() -> None:
    assert check_dialer(hello(), member(2), DISKS[1], 1) is None
    assert check_dialer(hello(to_incarnation=b""), member(2), b"", 1) is None


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"cluster_id": b"x" * 16}, RejectionCause.CLUSTER),
        ({"to_member": 3}, RejectionCause.MEMBER),
        ({"to_incarnation": b"x" * 16}, RejectionCause.INCARNATION),
        ({"incarnation": b"x" * 16}, RejectionCause.INCARNATION),
        ({"member_id": 2}, RejectionCause.MEMBER),
        ({"member_id": 0}, RejectionCause.MEMBER),
        (
            {"protocol_min": link_limits.PROTOCOL_MAX + 1, "protocol_max": 99},
            RejectionCause.PROTOCOL,
        ),
        ({"protocol_min": 0, "protocol_max": 0}, RejectionCause.PROTOCOL),
        ({"feature_level": FEATURE_LEVEL + 2}, RejectionCause.PROTOCOL),
    ],
)
def test_mismatched_hello_is_rejected_with_cause(
    changes: dict[str, object], cause: RejectionCause
) -> None:
    rejection = check_dialer(hello(**changes), member(2), DISKS[1], 1)
    assert rejection is not None
    assert rejection.cause is cause
    assert rejection.reason


def test_member_id_mismatch_error_suggests_a_fix() -> None:
    rejection = check_dialer(hello(to_member=5), member(2), DISKS[1], 1)
    assert rejection is not None
    assert "expected while it replaces member 5" in rejection.reason
    assert "check the peer addresses" in rejection.reason
    assert "that member was removed, restart it with an empty data directory" in rejection.reason
    assert len(rejection.reason) < link_limits.REASON_BYTES_MAX


@pytest.mark.parametrize(
    "changes",
    [
        {"cluster_id": b"x" * 16},
        {"member_id": 3},
        {"incarnation": b"x" * 16},
        {"protocol_max": 0},
        {"feature_level": 9},
    ],
)
def test_dialer_rejects_a_peer_with_an_unexpected_identity_or_version(
    changes: dict[str, object],
) -> None:
    welcome = Hello.of(member(2), Purpose.MESSAGES, 1, DISKS[1])
    assert check_acceptor(welcome, hello()) is None
    assert check_acceptor(replace(welcome, **changes), hello()) is not None  # type: ignore[arg-type]


def test_peer_below_the_active_feature_level_is_rejected() -> None:
    old, new = FEATURE_LEVEL, FEATURE_LEVEL + 1
    upgraded = replace(member(2), feature_level=new)
    welcome = Hello.of(upgraded, Purpose.MESSAGES, 1, DISKS[1])
    raised = replace(welcome, level_in_use=new)
    of_one = [
        check_dialer(hello(feature_level=old), upgraded, DISKS[1], new),
        check_acceptor(raised, hello(feature_level=old)),
    ]
    of_two = [
        check_dialer(
            hello(feature_level=new, level_in_use=new),
            replace(member(2), feature_level=old),
            DISKS[1],
            old,
        ),
        check_acceptor(
            replace(welcome, feature_level=old), hello(feature_level=new, level_in_use=new)
        ),
    ]
    for outdated, rejections in ((1, of_one), (2, of_two)):
        for rejection in rejections:
            assert rejection is not None
            assert rejection.cause is RejectionCause.PROTOCOL
            assert rejection.reason.startswith(f"feature level {new} is in use")
            assert f"member {outdated} supports only {old}" in rejection.reason
    assert check_dialer(hello(feature_level=old), upgraded, DISKS[1], old) is None


def test_adjacent_releases_negotiate_common_protocol(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(link_limits, "PROTOCOL_MIN", 4)
    monkeypatch.setattr(link_limits, "PROTOCOL_MAX", 5)
    assert protocol_of(hello(protocol_min=5, protocol_max=6)) == 5
    assert protocol_of(hello(protocol_min=3, protocol_max=4)) == 4
    assert protocol_of(hello(protocol_min=6, protocol_max=7)) is None


def test_new_node_takes_a_member_id_only_from_a_hello_addressed_to_it() -> None:
    assert adopts(hello(), DISKS[2])
    assert not adopts(hello(), DISKS[1])
    assert not adopts(hello(to_member=0), DISKS[2])
    assert not adopts(hello(cluster_id=bytes(16)), DISKS[2])
    assert not adopts(hello(purpose=Purpose.DISCOVERY), DISKS[2])


def test_higher_member_id_wins_simultaneous_dials() -> None:
    to_low = replace(hello(), member_id=2, to_member=1)
    to_high = hello()
    both = LinkState(handshaking=True)
    assert not is_crossed(1, to_low, both)
    assert is_crossed(2, to_high, both)


def test_dial_from_a_higher_member_id_is_always_accepted() -> None:
    for handshaking, linked, by_us in product((False, True), repeat=3):
        state = LinkState(handshaking=handshaking, linked=linked, dialed_by_us=by_us, run=7)
        assert not is_crossed(1, replace(hello(), member_id=2), state)


@pytest.mark.parametrize(
    "state",
    [
        LinkState(),
        # The peer opened the existing link and is now reconnecting.
        LinkState(linked=True, dialed_by_us=False, run=7),
        LinkState(linked=True, dialed_by_us=True, run=8),  # the peer restarted
        LinkState(linked=True, dialed_by_us=True, run=7, age_s=link_limits.CROSSING_S + 1),
    ],
)
def test_redial_replaces_stale_link(state: LinkState) -> None:
    assert not is_crossed(2, hello(), state)


def test_delayed_hello_does_not_replace_a_recent_outgoing_link() -> None:
    assert is_crossed(2, hello(), LinkState(linked=True, dialed_by_us=True, run=7, age_s=0.1))


def test_text_received_from_a_peer_is_sanitized_for_logging() -> None:
    assert printable("a\x1b[31m\nb") == "a?[31m?b"
    assert len(printable("x" * 10_000)) == link_limits.REASON_BYTES_MAX


def test_repeated_handshake_rejection_is_logged_only_once() -> None:
    metrics = PeerMetrics()
    rejections = RejectionLog(metrics)
    decoded: list[str] = []
    rejection = Rejection(RejectionCause.CLUSTER, "another cluster")
    before = len(rejections._logged)
    for _ in range(3):
        rejections.record("member 2 at host", rejection, by_us=True)
        decoded.append(str(len(rejections._logged)))
    assert before == 0
    assert decoded == ["1", "1", "1"]
    rejections.clear("member 2 at host")
    assert not rejections._logged
    assert metrics.rejections == {"cluster": 3}


def test_rejection_log_is_bounded() -> None:
    rejections = RejectionLog(PeerMetrics())
    for number in range(1000):
        rejections.record(str(number), Rejection(RejectionCause.MEMBER, ""), by_us=True)
    assert len(rejections._logged) <= link_limits.CAUSES_KEPT


@pytest.mark.parametrize("evidence", [{"records": 1}, {"records": ((1, 2),)}, {"listed": ("a",)}])
def test_malformed_survey_evidence_is_rejected(evidence: dict[str, object]) -> None:
    fields = msgpack.unpackb(encode_hello(hello()))
    assert isinstance(fields, dict)
    with pytest.raises(CodecError):
        decode_hello(msgpack.packb(fields | evidence))
