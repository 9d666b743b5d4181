"""Proofs of the shared secret: good for one connection and one side of it, and for who knows the secret."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftkeeper.server.node_error import NodeError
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
    *known: bytes, to: tuple[bytes, ...] = (OLD,), said: bytes = b"hello", heard: bytes = b"hello"
) -> bool:
    """Whether a dialer that knows these gets past who knows those; each has its own view of what was said."""
    dialer, acceptor = Transcript(known), Transcript(to)
    dialer.add(said)
    acceptor.add(heard)
    return acceptor.is_proven(dialer.prove(Role.DIALER), Role.DIALER)


def test_one_secret_in_common_is_enough() -> None:
    """So it is replaced by writing the new one beside the old one, member by member."""
    assert prove(OLD)
    assert prove(OLD, NEW, to=(NEW,))
    assert prove(NEW, to=(OLD, NEW))
    assert not prove(OTHER)
    assert not prove()
    assert not prove(OLD, to=())


def test_a_proof_is_good_for_what_was_said_alone() -> None:
    """Another purpose, another member or another nonce is another connection."""
    assert not prove(OLD, said=b"discover", heard=b"messages")


def test_a_proof_cannot_be_sent_back() -> None:
    """Who is asked for a proof could ask for the same one elsewhere, and hand it on."""
    mine, theirs = Transcript((OLD,)), Transcript((OLD,))
    given_by_dialer = mine.prove(Role.DIALER)
    assert not theirs.is_proven(given_by_dialer, Role.ACCEPTOR)


def test_each_proof_is_another() -> None:
    """Both ends add a nonce, so what was heard once is of no use."""
    assert Transcript((OLD,)).prove(Role.DIALER) != Transcript((OLD,)).prove(Role.DIALER)


@given(st.binary(max_size=60) | st.builds(pack, st.dictionaries(st.text(), st.binary())))
@pytest.mark.slow
def test_garbage_proves_nothing(body: bytes) -> None:
    """It is refused, or false."""
    try:
        assert not Transcript((OLD,)).is_proven(body, Role.DIALER)
    except CodecError:
        pass


def test_more_proofs_than_secrets_count_are_refused() -> None:
    """Each costs a comparison."""
    body = pack({"nonce": b"", "proofs": [b""] * 5})
    with pytest.raises(CodecError):
        Transcript((OLD,)).is_proven(body, Role.DIALER)


def test_the_file_holds_one_secret_a_line() -> None:
    """A few, of a good length."""
    assert parse_secrets(OLD + b"\n\n " + NEW + b" \n") == (OLD, NEW)
    for text in (b"", b"short", b"\n".join([OLD] * 5)):
        with pytest.raises(ValueError, match="in it"):
            parse_secrets(text)


def test_members_on_one_machine_make_one_secret(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whichever comes first; for their user alone. Where there is no home it is said what to do."""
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
    monkeypatch.setattr("os.getuid", lambda: 54_321)  # of a container, and in no /etc/passwd
    with pytest.raises(NodeError, match="secret create"):
        ensure_user_secret()


def test_a_file_that_cannot_be_used_stops_the_start_and_is_not_quoted(tmp_path: Path) -> None:
    """What is in it must not get into a log."""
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
