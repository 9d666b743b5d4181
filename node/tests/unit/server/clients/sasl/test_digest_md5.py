"""Tests of the server side of SASL DIGEST-MD5."""

import re
import threading
from pathlib import Path

import pytest

from raftkeeper.protocol.sasl import AuthenticationFailed, parse_fields, prove
from raftkeeper.server.clients.sasl.digest_md5 import (
    PasswordExchange,
    PasswordMechanism,
    read_users,
)
from raftkeeper.server.ports.reloading_files import watched

USERS = {"chris": "secret", "zoë": "œuf"}


def client_response(exchange: PasswordExchange, user: str, password: str, **changed: str) -> bytes:
    """Return a valid client response, with the fields in `changed` overridden."""
    nonce = re.search(rb'nonce="([^"]+)"', exchange.step(b"").token)
    assert nonce
    fields = {
        "charset": "utf-8",
        "username": user.encode().decode("latin-1"),
        "realm": "zk-sasl-md5",
        "nonce": nonce[1].decode(),
        "nc": "00000001",
        "cnonce": "mine",
        "digest-uri": "zookeeper/zk-sasl-md5",
        "qop": "auth",
        **{name.replace("_", "-"): value for name, value in changed.items()},
    }
    fields.setdefault(
        "response", prove(user, password, fields, f"AUTHENTICATE:{fields['digest-uri']}")
    )
    return ",".join(f'{name}="{value}"' for name, value in fields.items()).encode("latin-1")


def exchange() -> PasswordExchange:
    return PasswordExchange(USERS.get, "once")


def test_proofs_match_rfc_2831_example() -> None:
    fields = {
        "realm": "elwood.innosoft.com",
        "nonce": "OA6MG9tEQGm2hh",
        "nc": "00000001",
        "cnonce": "OA6MHXh6VqTrRk",
    }
    uri = "imap/elwood.innosoft.com"
    proof = prove("chris", "secret", fields, f"AUTHENTICATE:{uri}")
    assert proof == "d388dad90d4bbd760a152321f2143af7"
    assert prove("chris", "secret", fields, f":{uri}") == "ea40f60335c427b5527b84dbabcdfffd"


@pytest.mark.parametrize("user", USERS)
def test_correct_password_authenticates_user_and_server(user: str) -> None:
    server = exchange()
    result = server.step(client_response(server, user, USERS[user]))
    assert result.name == user
    assert result.token.startswith(b"rspauth=")


def test_requested_authorization_id_is_ignored() -> None:
    server = exchange()
    assert server.step(client_response(server, "chris", "secret", authzid="super")).name == "chris"


@pytest.mark.parametrize(
    ("user", "password", "changed"),
    [
        ("chris", "guess", {}),
        ("nobody", "", {}),
        ("nobody", "secret", {}),
        ("chris", "secret", {"response": ""}),
        ("chris", "secret", {"nonce": "from another exchange"}),
        ("chris", "secret", {"nc": "00000002"}),
        ("chris", "secret", {"qop": "auth-conf"}),
        ("chris", "secret", {"digest_uri": "imap/zk-sasl-md5"}),
        ("chris", "secret", {"username": "\xff"}),
    ],
)
def test_invalid_response_is_rejected(user: str, password: str, changed: dict[str, str]) -> None:
    server = exchange()
    sent = client_response(server, user, password, **changed)
    with pytest.raises(AuthenticationFailed):
        server.step(sent)


def test_field_parsing_handles_quotes_and_rejects_malformed_input() -> None:
    assert parse_fields(b'a="x, \\"y\\"", b=1,c=""') == {"a": 'x, "y"', "b": "1", "c": ""}
    for wrong in (b"a=1,a=2", b"a", b'a="x', b"=1", b"a=1;b=2 c"):
        with pytest.raises(AuthenticationFailed):
            parse_fields(wrong)


def test_users_file_is_parsed_and_validated(tmp_path: Path) -> None:
    file = tmp_path / "users"
    file.write_text("a:b:c\n\nzoë:œuf\n")
    assert read_users(file) == {"a": "b:c", "zoë": "œuf"}
    file.write_text("a:b\nc\n")
    with pytest.raises(ValueError, match="line 2"):
        read_users(file)


def test_password_that_is_changed_during_an_exchange_is_rejected(tmp_path: Path) -> None:
    users = tmp_path / "users"
    users.write_text("chris:leaked\n")
    server = PasswordMechanism(users).begin()
    response = client_response(server, "chris", "leaked")
    users.write_text("chris:replacement\n")
    watched["auth.sasl_users_file"].newest()  # as the periodic check does
    with pytest.raises(AuthenticationFailed, match="wrong password"):
        server.step(response)


def test_login_starts_no_thread(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    users = tmp_path / "users"
    users.write_text("chris:secret\n")
    server = PasswordMechanism(users).begin()
    monkeypatch.delattr(threading, "Thread")
    assert server.step(client_response(server, "chris", "secret")).name == "chris"


def test_oversized_response_is_rejected_before_parsing() -> None:
    assert parse_fields(b"a=" + b"x" * 4094)
    with pytest.raises(AuthenticationFailed, match=r"^DIGEST-MD5 response of 4097 bytes .* 4096$"):
        parse_fields(b"a=" + b"x" * 4095)
