"""Tests of peer authentication, in which each side proves that it knows a shared secret.

A proof is valid for only one connection and one direction.
"""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.peers.authentication import (
    Role,
    SecretFile,
    Transcript,
    ensure_user_secret,
    parse_secrets,
)
from raftkeeper.server.peers.codec import CodecError, pack

OLD, NEW, OTHER = (letter * 40 for letter in (b"o", b"n", b"x"))


def prove(
    *known: bytes,
    to: tuple[bytes, ...] = (OLD,),
    sent: bytes = b"hello",
    received: bytes = b"hello",
) -> bool:
    """Return whether a peer with the secrets `known` can authenticate to a peer with the secrets `to`."""
    dialer, acceptor = Transcript(known), Transcript(to)
    dialer.add(sent)
    acceptor.add(received)
    return acceptor.is_proven(dialer.prove(Role.DIALER), Role.DIALER)


def test_peers_authenticate_if_any_secret_matches() -> None:
    """Peers need only one secret in common, so that an administrator can rotate the secret one member at a time."""
    assert prove(OLD)
    assert prove(OLD, NEW, to=(NEW,))
    assert prove(NEW, to=(OLD, NEW))
    assert not prove(OTHER)
    assert not prove()
    assert not prove(OLD, to=())


def test_authentication_proof_is_bound_to_the_handshake_transcript() -> None:
    assert not prove(OLD, sent=b"discover", received=b"messages")


def test_reflected_authentication_proof_is_rejected() -> None:
    mine, theirs = Transcript((OLD,)), Transcript((OLD,))
    given_by_dialer = mine.prove(Role.DIALER)
    assert not theirs.is_proven(given_by_dialer, Role.ACCEPTOR)


def test_each_authentication_proof_is_unique() -> None:
    assert Transcript((OLD,)).prove(Role.DIALER) != Transcript((OLD,)).prove(Role.DIALER)


@given(st.binary(max_size=60) | st.builds(pack, st.dictionaries(st.text(), st.binary())))
@pytest.mark.slow
def test_garbage_is_rejected_as_an_authentication_proof(body: bytes) -> None:
    try:
        assert not Transcript((OLD,)).is_proven(body, Role.DIALER)
    except CodecError:
        pass


def test_message_with_too_many_authentication_proofs_is_rejected() -> None:
    body = pack({"nonce": b"", "proofs": [b""] * 5})
    with pytest.raises(CodecError):
        Transcript((OLD,)).is_proven(body, Role.DIALER)


def test_secret_file_has_one_secret_per_line() -> None:
    assert parse_secrets(OLD + b"\n\n " + NEW + b" \n") == (OLD, NEW)
    for text in (b"", b"short", b"\n".join([OLD] * 5)):
        with pytest.raises(ValueError, match="secret"):
            parse_secrets(text)


def test_concurrent_startup_creates_one_secret_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    with ThreadPoolExecutor(3) as pool:
        files = set(pool.map(lambda _: ensure_user_secret(), range(3)))
    assert len(files) == 1
    (file,) = files
    assert file.stat().st_mode & 0o777 == 0o600
    before = file.read_bytes()
    assert ensure_user_secret().read_bytes() == before
    assert [path.name for path in file.parent.iterdir()] == [file.name]
    monkeypatch.setenv("HOME", str(tmp_path / "nowhere"))
    with pytest.raises(NodeError, match="secret create"):
        ensure_user_secret()
    monkeypatch.delenv("HOME")
    # Simulate a container whose UID is not in /etc/passwd.
    monkeypatch.setattr("os.getuid", lambda: 54_321)
    with pytest.raises(NodeError, match="secret create"):
        ensure_user_secret()


def test_secret_file_error_does_not_leak_its_contents(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    with pytest.raises(NodeError, match="cannot read"):
        SecretFile(path)
    path.write_bytes(b"too-short")
    with pytest.raises(NodeError, match="shorter than 32") as raised:
        SecretFile(path)
    assert "too-short" not in str(raised.value)
    path.write_bytes(OLD)
    secrets = SecretFile(path)
    path.write_bytes(OLD + b"\n" + NEW)
    assert secrets.newest() == (OLD, NEW)
