"""Tests for certificate issuance, renewal and CA rotation."""

import socket
import ssl
import threading
import time
from pathlib import Path

import pytest

from harness.polling import TIMEOUT_S
from raftkeeper_operator.tls.authority import (
    AUTHORITY_DAYS,
    LEAF_DAYS,
    BadCertificate,
    Issued,
    bundle,
    certificates_in,
    is_signed_by,
    issue,
    key_matches,
    make_authority,
    read_certificate_info,
)
from raftkeeper_operator.tls.rotation import (
    BUNDLE,
    CERTIFICATE,
    KEY,
    NOW,
    PREVIOUS_MAX,
    PROPAGATION_MS,
    authority_due,
    leaf_due,
    renew_authority,
    renew_leaf,
)

DAY_MS = 86_400_000
NOW_MS = 1_800_000_000_000
NAMES = ["*.c-members.ns.svc", "c-members.ns.svc"]


def handshake(
    directory: Path, server_files: dict[str, str], client_files: dict[str, str], name: str
) -> str:
    """Perform a mutual TLS handshake and return the server's message. Raise SSLError if verification fails."""
    contexts = []
    for purpose, leaf in (
        (ssl.Purpose.CLIENT_AUTH, server_files),
        (ssl.Purpose.SERVER_AUTH, client_files),
    ):
        context = ssl.create_default_context(purpose, cadata=leaf[BUNDLE])
        context.verify_mode = ssl.CERT_REQUIRED
        pair = directory / "pair.pem"
        pair.write_text(leaf[CERTIFICATE] + leaf[KEY])
        context.load_cert_chain(pair)
        contexts.append(context)
    ours, theirs = socket.socketpair()

    def serve() -> None:
        try:
            with contexts[0].wrap_socket(theirs, server_side=True) as accepted:
                accepted.sendall(b"hello")
        except OSError:
            theirs.close()

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        with contexts[1].wrap_socket(ours, server_hostname=name) as connected:
            return connected.recv(5).decode()
    finally:
        ours.close()
        thread.join(TIMEOUT_S)


def now_ms() -> int:
    """Return the real time, which OpenSSL uses to validate certificates."""
    return time.time_ns() // 1_000_000


def test_leaf_certificate_is_valid_only_for_its_dns_names_and_ca(tmp_path: Path) -> None:
    ca = renew_authority({}, {}, "c", now_ms())
    leaf = renew_leaf({}, ca, NAMES, now_ms())
    for name in ("c-0.c-members.ns.svc", "c-members.ns.svc"):
        assert handshake(tmp_path, leaf, leaf, name) == "hello"
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tmp_path, leaf, leaf, "other.ns.svc")
    untrusted = renew_leaf({}, renew_authority({}, {}, "c", now_ms()), NAMES, now_ms())
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tmp_path, leaf, untrusted, "c-members.ns.svc")


def test_leaf_certificate_never_expires_later_than_its_ca() -> None:
    ca = make_authority("c", NOW_MS)
    late = NOW_MS + (AUTHORITY_DAYS - 10) * DAY_MS
    leaf = issue(ca, NAMES, late)
    assert (
        read_certificate_info(leaf.certificate).not_after_ms
        == read_certificate_info(ca.certificate).not_after_ms
    )


def test_long_dns_name_is_kept_as_a_subject_alt_name() -> None:
    long = f"{'n' * 60}.{'s' * 60}.svc"
    leaf = issue(make_authority("c" * 80, NOW_MS), [long], NOW_MS)
    assert read_certificate_info(leaf.certificate).names == {long}


def test_renewal_is_due_after_two_thirds_of_the_lifetime() -> None:
    ca = renew_authority({}, {}, "c", NOW_MS)
    leaf = renew_leaf({}, ca, NAMES, NOW_MS)
    due = leaf_due(leaf, ca, NAMES)
    assert abs(due.renew_ms - NOW_MS - LEAF_DAYS * DAY_MS * 2 // 3) < DAY_MS
    assert due.covers_all
    assert abs(authority_due(ca).renew_ms - NOW_MS - AUTHORITY_DAYS * DAY_MS * 2 // 3) < DAY_MS


def test_valid_leaf_is_not_reissued() -> None:
    ca = renew_authority({}, {}, "c", NOW_MS)
    leaf = renew_leaf({}, ca, NAMES, NOW_MS)
    assert renew_leaf(leaf, ca, NAMES, NOW_MS + DAY_MS) == leaf


def test_leaf_certificate_is_renewed_when_due_or_missing_a_dns_name() -> None:
    ca = renew_authority({}, {}, "c", NOW_MS)
    leaf = renew_leaf({}, ca, NAMES, NOW_MS)
    assert renew_leaf(leaf, ca, NAMES, NOW_MS + 61 * DAY_MS)[CERTIFICATE] != leaf[CERTIFICATE]
    more = [*NAMES, "another.ns.svc"]
    assert not leaf_due(leaf, ca, more).covers_all
    assert leaf_due(renew_leaf(leaf, ca, more, NOW_MS), ca, more).covers_all


@pytest.mark.parametrize("broken", [{}, {CERTIFICATE: "x", KEY: "y"}, "foreign key"])
def test_missing_or_corrupt_secret_is_regenerated(broken: dict[str, str] | str) -> None:
    ca, other = renew_authority({}, {}, "c", NOW_MS), renew_authority({}, {}, "c", NOW_MS)
    data = {**ca, KEY: other[KEY]} if isinstance(broken, str) else broken
    assert authority_due(data) == NOW
    assert authority_due(renew_authority(data, {}, "c", NOW_MS)) != NOW
    leaf = renew_leaf({}, ca, NAMES, NOW_MS)
    invalid = {**leaf, KEY: other[KEY]} if isinstance(broken, str) else broken
    due = leaf_due(invalid, ca, NAMES)
    assert not due.covers_all
    assert leaf_due(renew_leaf(invalid, ca, NAMES, NOW_MS), ca, NAMES).covers_all


def test_members_keep_trusting_each_other_during_ca_rotation(tmp_path: Path) -> None:
    start = now_ms() - 2 * PROPAGATION_MS
    ca = renew_authority({}, {}, "c", start)
    leaf = renew_leaf({}, ca, NAMES, start)
    steps = [(ca, leaf)]
    for pause in (0, PROPAGATION_MS):
        ca = renew_authority(ca, leaf, "c", start + pause)
        assert leaf_due(leaf, ca, NAMES).renew_ms == 0
        leaf = renew_leaf(leaf, ca, NAMES, start + pause)
        assert leaf_due(leaf, ca, NAMES).renew_ms > start
        steps.append((ca, leaf))
    (_, first), (trusted_next, second), (_, third) = steps
    assert first[CERTIFICATE] == second[CERTIFICATE], "the new CA must not sign yet"
    assert is_signed_by(third[CERTIFICATE], trusted_next["next.crt"])
    for mine, theirs in ((first, second), (second, third), (third, second), (second, first)):
        name = "c-members.ns.svc"
        assert handshake(tmp_path, mine, theirs, name) == "hello"


def test_ca_rotation_waits_for_the_propagation_delay_between_steps() -> None:
    ca = renew_authority(renew_authority({}, {}, "c", NOW_MS), {}, "c", NOW_MS + DAY_MS)
    assert authority_due(ca).renew_ms == NOW_MS + DAY_MS + PROPAGATION_MS


def test_members_keep_trusting_each_other_while_a_lost_ca_is_replaced(tmp_path: Path) -> None:
    """The new CA must not sign certificates until every member has had time to trust it."""
    start = now_ms() - 3 * PROPAGATION_MS
    leaf = renew_leaf({}, renew_authority({}, {}, "c", start), NAMES, start)
    lost = start + PROPAGATION_MS
    ca = renew_authority({}, leaf, "c", lost)
    assert leaf_due(leaf, ca, NAMES).renew_ms == 0, "the bundle must be updated with the new CA"
    # Simulate an operator that restarts after saving the new CA, but before adding it to the trust bundle in the
    # leaf Secret. The propagation delay must count from the bundle update.
    seen = lost + PROPAGATION_MS // 2
    waiting = renew_leaf(leaf, ca, [*NAMES, "new"], seen)
    assert waiting[CERTIFICATE] == leaf[CERTIFICATE]
    due = leaf_due(waiting, ca, [*NAMES, "new"])
    assert (due.renew_ms, due.covers_all) == (seen + PROPAGATION_MS, True)
    assert renew_leaf(waiting, ca, NAMES, seen + PROPAGATION_MS - 1) == waiting
    signed = renew_leaf(waiting, ca, NAMES, seen + PROPAGATION_MS)
    assert is_signed_by(signed[CERTIFICATE], ca[CERTIFICATE])
    assert leaf_due(signed, ca, NAMES).renew_ms > now_ms()
    name = "c-members.ns.svc"
    for mine, theirs in ((leaf, waiting), (waiting, leaf), (waiting, signed), (signed, waiting)):
        assert handshake(tmp_path, mine, theirs, name) == "hello"


def test_trust_bundle_size_is_bounded_when_the_ca_is_lost_repeatedly() -> None:
    ca = renew_authority({}, {}, "c", NOW_MS)
    first = leaf = renew_leaf({}, ca, NAMES, NOW_MS)
    for minute in range(1, 8):
        ca = renew_authority({}, leaf, "c", NOW_MS + minute * 60_000)
        leaf = renew_leaf(leaf, ca, NAMES, NOW_MS + minute * 60_000)
    assert len(certificates_in(leaf[BUNDLE])) == PREVIOUS_MAX + 1
    assert first[CERTIFICATE] == leaf[CERTIFICATE]
    assert any(is_signed_by(leaf[CERTIFICATE], one) for one in certificates_in(leaf[BUNDLE]))


def test_lost_ca_is_replaced_immediately_if_no_leaf_is_in_use() -> None:
    ca, other = renew_authority({}, {}, "c", NOW_MS), renew_authority({}, {}, "c", NOW_MS)
    leaf = renew_leaf({}, ca, NAMES, NOW_MS)
    for invalid in ({}, {**leaf, KEY: other[KEY]}, {**leaf, BUNDLE: "x"}):
        assert set(renew_authority({}, invalid, "c", NOW_MS)) == {CERTIFICATE, KEY}


def test_bundle_omits_duplicates_and_empty_parts() -> None:
    ca = make_authority("c", NOW_MS).certificate
    assert bundle(ca, "", ca).count("BEGIN CERTIFICATE") == 1


def test_repr_hides_private_keys() -> None:
    assert "PRIVATE" not in repr(make_authority("c", NOW_MS))


def test_malformed_pem_raises_bad_certificate() -> None:
    ca = make_authority("c", NOW_MS)
    with pytest.raises(BadCertificate, match="invalid certificate"):
        read_certificate_info(ca.key)
    with pytest.raises(BadCertificate, match="invalid private key"):
        key_matches(ca.certificate, ca.certificate)
    assert not is_signed_by(ca.certificate, "x")
    assert not is_signed_by(Issued("", "").certificate, ca.certificate)
