"""Tests of the shell's word splitting, path resolution and history filtering, which need no server."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftkeeper.cli.shell.history import may_contain_credential
from raftkeeper.cli.shell.words import quote_word, split_words
from raftkeeper.cli.znodes.formats import parse_acl
from raftkeeper.cli.znodes.paths import resolve_path
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.protocol.addresses import chroot_of


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ('set /a {"k":"v"}', ["set", "/a", '{"k":"v"}']),
        ("set /a 'two words' \"\"", ["set", "/a", "two words", ""]),
        (r"set /a it's\n", ["set", "/a", r"it's\n"]),
        (r"set /a $'日\n\u202e'", ["set", "/a", "日\n\u202e"]),
    ],
)
def test_quotes_are_special_only_at_the_start_of_a_word(line: str, words: list[str]) -> None:
    assert split_words(line) == words


@pytest.mark.parametrize("line", ["set /a 'open", r"set /a $'\q'", r"set /a $'\u12'"])
def test_unclosed_quote_or_invalid_escape_is_rejected(line: str) -> None:
    with pytest.raises(ClientError):
        split_words(line)


@given(st.text() | st.text("\\'\"$ 日\n"))
def test_any_name_can_be_quoted_as_printable_text(name: str) -> None:
    quoted = quote_word(name)
    assert quoted.isprintable()
    assert split_words(f"{quoted} x") == [name, "x"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [("c", "/a/b/c"), ("../c/", "/a/c"), ("../../..", "/"), ("/x//./y", "/x/y")],
)
def test_relative_paths_are_resolved_against_the_current_znode(text: str, expected: str) -> None:
    assert resolve_path(text, "/a/b") == expected


@pytest.mark.parametrize(
    ("text", "directory"), [("", "/a"), ("a", None), ("/a/", None), ("/a/..", None)]
)
def test_empty_or_invalid_path_is_rejected(text: str, directory: str | None) -> None:
    with pytest.raises(ClientError):
        resolve_path(text, directory)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("addauth digest ann:secret", True),
        ("adauth digest ann:secret", True),
        ("setAcl /a auth:ann:secret:rw", True),
        ("create /a x digest:ann:aGFzaA==:rw", True),
        ("setAcl /a auth::rw,world:anyone:r", False),
        ("get /digest", False),
    ],
)
def test_lines_with_credentials_are_recognized(line: str, expected: bool) -> None:
    assert may_contain_credential(line) is expected


def test_connection_string_may_omit_ports_and_have_a_chroot() -> None:
    options = Server("a, [::1]:7,[::2]/kafka/one")
    assert options.endpoints(allows_chroot=True) == [("a", 2181), ("::1", 7), ("::2", 2181)]
    assert chroot_of(options.addresses) == "/kafka/one"


@pytest.mark.parametrize("word", ["$'x'", r"$'\q'", "$'open", "$"])
def test_zkcli_scripts_have_no_escapes(word: str) -> None:
    assert split_words(f"set '/a b' {word}", escapes=False) == ["set", "/a b", word]


@pytest.mark.parametrize("servers", ["a:1,b,", ",a:1,,b", " a:1 , b , /chroot"])
def test_empty_items_in_a_connection_string_are_skipped(servers: str) -> None:
    assert Server(servers).endpoints(allows_chroot=True) == [("a", 1), ("b", 2181)]


@pytest.mark.parametrize("servers", ["", ",", " , /chroot"])
def test_connection_string_without_a_server_is_rejected(servers: str) -> None:
    with pytest.raises(ClientError, match="expected host:port"):
        Server(servers).endpoints(allows_chroot=True)


def test_acl_with_a_masked_password_digest_is_rejected() -> None:
    with pytest.raises(ClientError, match="masked"):
        parse_acl("world:anyone:r,digest:alice:x:cdrwa")


@pytest.mark.parametrize(
    "subject", ["CN=a", "CN=a,OU=b,2.5.4.5=#1302", r"O=Example\, Inc.", "CN=a:r,OU=b", "CN=a\\\\"]
)
def test_acl_entry_may_have_a_subject_with_commas(subject: str) -> None:
    entries = parse_acl(f"world:anyone:r,x509:{subject}:rw,x509:CN=b,O=c:r,sasl:a=b:r")
    assert [entry.identity for entry in entries] == ["anyone", subject, "CN=b,O=c", "a=b"]
