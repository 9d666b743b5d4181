"""Tests that a file returns every znode exactly, and that a malformed one is refused with its line."""

import io
import re
from collections.abc import Mapping
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftkeeper.as_text.model import Kind, Znode
from raftkeeper.as_text.reading import InvalidFile, read_document
from raftkeeper.as_text.writing import write_znodes
from raftkeeper.client.znodes.client import OPEN_ACL
from raftkeeper.protocol.paths import why_invalid
from raftkeeper.protocol.wire import AclEntry

PRIVATE = (AclEntry(31, "x509", "CN=a: b, #c"), AclEntry(0, "world", "anyone"))
PIECES = [
    *" \t\r\n#:-|>'\"\\&*!%@{[a\x85\u2028\ufeff\xa0é😀",
    "null",
    "~",
    "010",
    "no",
    "---",
    "...",
]
TEXTS = st.lists(st.sampled_from(PIECES), max_size=8).map("".join)
VALUES = st.none() | st.binary(max_size=80) | TEXTS.map(str.encode)
KINDS = st.sampled_from([Kind(), Kind("container"), Kind("ttl", 5)])
ZNODES = st.builds(Znode, VALUES, st.sampled_from([OPEN_ACL, PRIVATE]), KINDS)
NAMES = (TEXTS | st.just("n" * 2000)).filter(lambda name: name and not why_invalid(f"/{name}"))


def write(znodes: Mapping[str, Znode | None]) -> bytes:
    write_znodes(znodes.items(), stream := io.BytesIO())
    return stream.getvalue()


def read(text: str) -> dict[str, Znode]:
    return read_document(text.encode(), "file").znodes


@given(st.lists(ZNODES, min_size=4, max_size=4), NAMES)
def test_every_znode_returns_exactly_however_the_file_is_saved(
    four: list[Znode], name: str
) -> None:
    paths = ["/", f"/{name}", f"/{name}/{name}", f"/{name}x"]
    znodes = dict(zip(paths, four, strict=True))
    file = write(znodes)
    trimmed = re.sub(rb" +\n", b"\n", file).rstrip(b"\n")
    for saved in (file, b"\xef\xbb\xbf" + file.replace(b"\n", b"\r\n"), trimmed):
        assert read_document(saved, "file").znodes == znodes


@pytest.mark.parametrize("separator", ["\n", "\r\n", " \n", "\n\t", "😀\n"])
def test_lines_of_a_text_stay_on_lines_of_their_own(separator: str) -> None:
    file = write({"/a": Znode(separator.join(["one", "two", "word " * 50]).encode(), OPEN_ACL)})
    assert len([line for line in file.splitlines() if re.search(b"one|two|word", line)]) == 3


def test_value_is_the_text_that_was_typed() -> None:
    typed = ["010", "no", "1e3", "2027-01-01", "'null'", "null", ""]
    znodes = read("/: \n" + "".join(f"/{at}: {text}\n" for at, text in enumerate(typed)))
    expected = [None, b"010", b"no", b"1e3", b"2027-01-01", b"null", None, None]
    assert [znode.data for znode in znodes.values()] == expected


def test_znode_that_is_added_under_a_protected_one_is_protected() -> None:
    znodes = read("/a/new: secret\n/a:\n  value:\n  acl: [sasl:ann:cdrwa]\n")
    assert znodes["/a/new"].acl == (AclEntry(31, "sasl", "ann"),)


def test_file_of_the_guide_is_valid() -> None:
    page = Path(__file__).parents[4] / "docs/operating/configuration-in-git.md"
    znodes = read(page.read_text().partition("```yaml\n")[2].partition("```")[0])
    assert znodes["/config/windows.ini"].data == b"[main]\r\nretries=3\r\n"


@pytest.mark.parametrize(
    ("second_line", "message"),
    [
        ("/a: again", "already on line 1"),
        ("/b: x", "the parent of /b is missing"),
        ("/a/b/c: x", "the parent of /a/b/c is missing"),
        ("a/b: x", "not a valid path"),
        ("/a/b: {json: 1}", "unknown field 'json'"),
        ("/a/b: {}", "has no value"),
        ("/a/b: [1, 2]", "expected text"),
        ("/a/b: &anchor x", "expected text"),
        ("/a/b: !important x", "expected text"),
        ("/a/b: !!binary '?'", "base64"),
        ("/a/b: {value: x, lines: [y]}", "already has a value"),
        ("/a/b: {value: x, ttl_ms: 0}", "ttl_ms is '0'"),
        ("/a/b: {value: x, kind: ephemeral}", "expected container"),
        ("/a/b: {value: x, acl: []}", "has no entry"),
        ("/a/b: {value: x, acl: ['auth::cdrwa']}", "name the identity"),
        ("/a/b: {value: x, acl: [everyone]}", "invalid ACL entry"),
        ("/a/b: x: y", "mapping values"),
        ("/a/b: \x01", "control characters"),
        ("/a/b: \udce9", "not UTF-8"),
        ("/a/b: *password", "this is a YAML alias"),
        ("/a/b: {acl: &open ['world:anyone:r'], lines: *open}", "*open is a YAML alias"),
        ("/a/b: &defaults {<<: *defaults}", "*defaults is a YAML alias"),
        ("/a/b: one\n  two", "would join the lines"),
        ("/a/b: {lines: [one\n  two]}", "would join the lines"),
        ("/a/b: {unmanaged: false}", "expected `unmanaged: true`"),
        ("/a/b: {unmanaged: true, value: x}", "no other field"),
        ("/a/b: {value: x, unmanaged: true}", "no other field"),
        ("/a/b/c/d: x\n/a/b: {unmanaged: true}", "below /a/b, which is unmanaged"),
        ("/: {unmanaged: True}", "cannot be unmanaged"),
        ("--- {}", "second document"),
    ],
)
def test_malformed_file_is_refused_with_its_line(second_line: str, message: str) -> None:
    content = f"/a: x\n{second_line}\n".encode(errors="surrogateescape")
    with pytest.raises(InvalidFile, match=f"^file, line 2: .*{re.escape(message)}"):
        read_document(content, "file")


@pytest.mark.parametrize("text", ["", "# nothing\n", "{}", "- /a", "text"])
def test_file_without_a_path_is_refused(text: str) -> None:
    with pytest.raises(InvalidFile, match="expected"):
        read(text)


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    ("entry", "problem"),
    [
        ("#ff0000", "begins a comment"),
        ("pass #1", "begins a comment"),
        ('{"value": 1}', "JSON in quotes"),
        ("{value: 1}\n\t/a/c: 2", "indent with spaces"),
    ],
)
def test_value_that_yaml_would_change_is_refused(entry: str, problem: str, newline: str) -> None:
    with pytest.raises(InvalidFile, match=problem):
        read(f"\ufeff/a: é😀\n/a/b: {entry}\n".replace("\n", newline))


def test_comments_and_a_file_that_is_json_are_read() -> None:
    znodes = read("#top\n/a: x#1 # note\n/a/b: '#2' #note\n/a/c:\n  #note\n/a/d: {value: y}")
    assert [one.data for one in znodes.values()] == [b"x#1", b"#2", None, b"y"]
    assert read('{"/a": {"value": "x"}}')["/a"].data == b"x"
