"""Tests of how `auth.applications_file` is parsed, and of when a changed file takes effect."""

import asyncio
import hashlib
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import pytest

from raftkeeper.server.basics import limits
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.clients.applications import SETTING, ApplicationsFile, parse_applications
from raftkeeper.server.ports.reloading_files import watched
from raftkeeper.server.settings.client_sections import Auth
from raftkeeper.server.settings.config import Config

DIGEST = "digest:super:D/InIHSb7yEEbrWz8b9l71RjZJU="
FILE = f"/a x509:CN=Big Data,O=Example\n/b sasl:b/host@REALM\n/ {DIGEST}\n/c ip:fe80::/10\n"
A, B = ("/a", "sasl", "ann"), ("/b", "sasl", "bob")
PIN = "sha256=" + "0a" * 32
BOTH = "/a sasl:ann\n/b sasl:bob\n"


@pytest.mark.parametrize(
    "content",
    [
        FILE,
        FILE.rstrip(),
        "\ufeff" + FILE.replace("\n", "\r\n"),
        "# applications\n\n" + FILE.replace("/a ", "  /a\t ").replace("\n", " \n"),
    ],
)
def test_file_is_read_as_editors_save_it(content: str) -> None:
    assert parse_applications(content.encode(), "SHA1") == [
        ("/a", "x509", "CN=Big Data,O=Example"),
        ("/b", "sasl", "b/host@REALM"),
        ("/", "digest", DIGEST.removeprefix("digest:")),
        ("/c", "ip", "fe80::/10"),
    ]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("/a", "and then an identity"),
        ("a sasl:ann", "top-level znode"),
        ("/a/b sasl:ann", "top-level znode"),
        ("/a/ sasl:ann", "top-level znode"),
        ("/zookeeper sasl:ann", "belongs to the server"),
        ("/keeper sasl:ann", "belongs to the server"),
        ("/a ann", "one of the schemes"),
        ("/a auth:", "one of the schemes"),
        ("/a world:everyone", "world:anyone"),
        ("/a sasl:", "sasl:USER"),
        ("/a sasl:ann:cdrwa", "no permissions"),
        ("/a sasl:ann # ours", "no comment"),
        ("/a x509:clickhouse", "x509:CN="),
        ("/a x509:UID=a@raftkeeper", "needs the pin"),
        ("/a x509:UID = a@raftkeeper", "needs the pin"),
        (f"/a x509:UID=a@raftkeeper {PIN[:-1]}", "needs the pin"),
        (f"/a x509:UID=a@raftkeeper {PIN.replace('0a', '0A')}", "needs the pin"),
        (f"/a x509:UID=a@raftkeeper {PIN} {PIN}", "needs the pin"),
        ("/a ip:10.0.0", "ip:ADDRESS"),
        ("/a digest:ann:hunter2", "digest:USER:HASH"),
    ],
)
def test_invalid_line_is_named_without_its_identity(line: str, message: str) -> None:
    with pytest.raises(ValueError, match=f"^line 2: .*{re.escape(message)}") as caught:
        parse_applications(f"/b sasl:bob\n{line}\n".encode(), "SHA1")
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("written", "identity"),
    [
        ("CN=orders, OU=data", "CN=orders,OU=data"),
        (f"UID = a@raftkeeper \t {PIN}", f"UID=a@raftkeeper {PIN}"),
        # The operator accepts these, so they must not make the file malformed.
        ("uid=a@raftkeeper", "uid=a@raftkeeper"),
        ('CN="a', 'CN="a'),
        ("CN=a sha256=0", r"CN=a sha256\=0"),
    ],
)
def test_subject_is_normalized_and_only_a_reserved_one_has_a_pin(
    written: str, identity: str
) -> None:
    assert parse_applications(f"/a x509:{written}\n".encode(), "SHA1") == [("/a", "x509", identity)]


def test_too_many_lines_are_refused() -> None:
    with pytest.raises(ValueError, match="the limit is 4,096"):
        parse_applications(b"/a sasl:ann\n" * (limits.APPLICATION_LINES_MAX + 1), "SHA1")


def test_node_does_not_start_without_its_file(tmp_path: Path) -> None:
    with pytest.raises(NodeError, match=f"cannot load {SETTING}: cannot read .*missing"):
        ApplicationsFile(Auth(applications_file=str(tmp_path / "missing")))


def test_file_narrows_the_default_four_letter_commands() -> None:
    assert "cons" in Config().four_letter.whitelist
    assert "cons" not in Config(auth=Auth(applications_file="file")).four_letter.whitelist


class Member:
    """An applications file, and every set of lines that its engine was given."""

    def __init__(self, directory: Path, content: str) -> None:
        self.path = directory / "applications"
        self.path.write_text(content)
        self.given: list[set[Any]] = []
        self.file = ApplicationsFile(Auth(applications_file=str(self.path)))
        self.file.enforce(cast("Any", self), lambda: None)

    def set_applications(self, lines: list[Any]) -> None:
        self.given.append(set(lines))

    def write(self, content: str) -> None:
        self.path.write_text(content)
        watched[SETTING].newest()

    def reports(self, content: str) -> bool:
        return self.file.sha256 == hashlib.sha256(content.encode()).hexdigest()


type Result = tuple[Member, list[set[Any]]]
type Run = Callable[..., Result]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Run steps on a member that has both lines. Changes settle only while the steps await."""
    monkeypatch.setattr(limits, "APPLICATIONS_SETTLE_S", 0)
    monkeypatch.setattr(limits, "FILES_WAIT_S", 60)

    def run(*contents: str, unnoticed: str | None = None) -> Result:
        async def main() -> Result:
            member = Member(tmp_path, BOTH)
            for content in contents:
                member.write(content)
            before = list(member.given)
            if unnoticed is not None:
                member.path.write_text(unnoticed)
            await asyncio.sleep(0.01)
            return member, before

        return asyncio.run(main())

    return run


def test_addition_applies_at_once_and_a_removal_when_the_file_has_settled(run: Run) -> None:
    changed = "/a sasl:ann\n/c sasl:cy\n"
    member, before = run(changed)
    assert before == [{A, B}, {A, B, ("/c", "sasl", "cy")}]
    assert member.given[-1] == {A, ("/c", "sasl", "cy")}
    assert member.reports(changed)


@pytest.mark.parametrize(
    "briefly", ["", "/a sasl:ann\n", "/a sasl:ann\n/b sasl:bo", "/a sasl:ann\n/"]
)
def test_file_that_is_being_rewritten_changes_nothing(run: Run, briefly: str) -> None:
    member, _ = run(briefly, BOTH)
    assert member.given == [{A, B}]
    member, _ = run(briefly, unnoticed=BOTH)
    assert member.given == [{A, B}]


def test_malformed_file_keeps_the_lines_that_only_its_empty_start_lacked(run: Run) -> None:
    member, _ = run("", "/a\n")
    assert member.given == [{A, B}]
    assert member.reports(BOTH)
    assert "line 1" in watched[SETTING].error


@pytest.mark.parametrize("versions", [["/a sasl:ann\n"], ["/a sasl:ann"], ["/a sasl:ann", ""]])
def test_malformed_file_cancels_no_other_removal(run: Run, versions: list[str]) -> None:
    member, _ = run(*versions, "/a\n")
    assert member.given == [{A, B}, {A}]


def test_malformed_file_cancels_the_addition_of_an_unfinished_line(run: Run) -> None:
    member, _ = run(BOTH + "/c sasl:c", BOTH + "/c sasl:cy\n/a\n")
    assert member.given == [{A, B}]


def test_each_line_is_removed_at_its_own_time_however_often_the_file_changes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "FILES_WAIT_S", 60)

    async def main() -> None:
        member = Member(tmp_path, BOTH)
        monkeypatch.setattr(limits, "APPLICATIONS_SETTLE_S", 0)
        member.write("/a sasl:ann\n")
        monkeypatch.setattr(limits, "APPLICATIONS_SETTLE_S", 3600)
        for content in ("/a sasl:ann\n", "/a\n", "# nobody\n"):
            member.write(content)
        await asyncio.sleep(0.01)
        assert member.given == [{A, B}, {A}]
        assert member.reports(BOTH)

    asyncio.run(main())


def test_fingerprint_depends_on_the_lines_and_the_key_but_not_on_their_layout(
    tmp_path: Path,
) -> None:
    def fingerprint(content: str, key: bytes = b"key") -> str:
        return Member(tmp_path, content).file.fingerprint(key)

    assert fingerprint(BOTH) == fingerprint("# ours\n/b   sasl:bob\n/a sasl:ann")
    assert fingerprint(BOTH) != fingerprint("/a sasl:bob\n/b sasl:ann\n")
    assert fingerprint(BOTH) != fingerprint(BOTH, b"other key")
