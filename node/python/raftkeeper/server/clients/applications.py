"""Reads `auth.applications_file`, and keeps the engine's rules in step with it.

The engine decides each request (`front/confinement`). This module decides when a changed file takes effect, because a
file that is rewritten in place is briefly empty or half written:

- A line that ends with a newline is complete, so it applies at once. An unfinished one could name another identity.
- A line is removed once every well-formed version has lacked it for `APPLICATIONS_SETTLE_S`. Each line has its own
  time, so other edits do not postpone it. An unfinished line is added in the same way.
- A malformed version is skipped. It cancels only the removals that an empty version has begun, because that is how a
  rewrite in place starts, and a typo must not disconnect everyone. It also cancels the addition of an unfinished line.
"""

import asyncio
import hashlib
import hmac
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from raftkeeper._engine import Engine, is_ip_prefix, is_reserved_subject
from raftkeeper.files.credential_files import credential_lines
from raftkeeper.files.local_input import read_file
from raftkeeper.protocol.acls import ANYONE, is_digest_of
from raftkeeper.protocol.paths import parent_of, why_invalid
from raftkeeper.protocol.subjects import normalize_subject
from raftkeeper.protocol.system_paths import KEEPER, ZOOKEEPER
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.ports.reloading_files import UNUSABLE, ReloadingFiles, describe_unusable
from raftkeeper.server.settings.client_sections import Auth
from raftkeeper.storage.layout import CONFINED

log = get_logger(__name__)

SETTING: Final = "auth.applications_file"


class Line(NamedTuple):
    """A top-level znode, or `/`, and an identity that may use its subtree."""

    znode: str
    scheme: str
    id: str
    """For a reserved subject, this includes the pin: `UID=orders@raftkeeper sha256=HEX`."""


@dataclass(frozen=True, slots=True)
class _Version:
    """One state of the file."""

    lines: frozenset[Line]
    complete_lines: frozenset[Line]
    """All lines, except the last one if the file does not end with a newline."""
    is_empty: bool
    """Whether the file has no bytes, as after it is truncated."""
    sha256: str


class ApplicationsFile:
    """The lines in force on one node."""

    def __init__(self, auth: Auth) -> None:
        """Load the file, or raise NodeError if it is unusable."""
        self._path = Path(auth.applications_file)
        self._digest_algorithm = auth.digest_algorithm
        try:
            self._files = ReloadingFiles((self._path,), self._load, SETTING)
        except UNUSABLE as error:
            reason = describe_unusable(error, (self._path,))
            raise NodeError(f"cannot load {SETTING}: {reason}") from error
        self._files.on_change = self._on_change
        self._settling: asyncio.TimerHandle | None = None
        self._publish: Callable[[], None] = lambda: None
        self._lines = self._files.value.lines
        self._written_lines = self._lines
        """The lines of the latest well-formed version that was not empty."""
        self._due_s: dict[Line, float] = {}
        """When each line that is either in force or in the file, but not both, is removed or added."""
        self._lines_sha256 = _hash_lines(self._lines)
        self.sha256 = self._files.value.sha256
        """The SHA-256, in hex, of the latest version of the file that has taken effect completely."""

    @property
    def schemes(self) -> list[str]:
        """The schemes that have a line."""
        return sorted({line.scheme for line in self._lines})

    def enforce(self, engine: Engine, on_change: Callable[[], None]) -> None:
        """Give the engine the lines, now and whenever they change. `on_change` is called after each change."""

        def publish() -> None:
            engine.set_applications(list(self._lines))
            on_change()

        self._publish = publish
        publish()

    def fingerprint(self, key: bytes) -> str:
        """Return a text that is equal on members with the same lines in force, whatever their order and comments.

        It is keyed, because anyone may read it, and could otherwise test guesses of a `digest` line's password.
        """
        return hmac.digest(key, self._lines_sha256, "sha256")[:8].hex()

    def _on_change(self) -> None:
        version = self._files.value
        if self._files.error:
            removed = self._lines - self._written_lines
            self._due_s = {line: at_s for line, at_s in self._due_s.items() if line in removed}
        else:
            if not version.is_empty:
                self._written_lines = version.lines
            self._replace(self._lines | version.complete_lines)
            due_s = asyncio.get_running_loop().time() + limits.APPLICATIONS_SETTLE_S
            changed = self._lines ^ version.lines
            self._due_s = {line: self._due_s.get(line, due_s) for line in changed}
        self._await_next()

    def _settle(self) -> None:
        # The file is only polled, so it may have been completed since the last check.
        self._files.newest()
        now_s = asyncio.get_running_loop().time()
        due = {line for line, at_s in self._due_s.items() if at_s <= now_s}
        self._due_s = {line: at_s for line, at_s in self._due_s.items() if line not in due}
        self._replace(self._lines ^ due)
        self._await_next()

    def _await_next(self) -> None:
        """Schedule the next change, or report the version that is now in force."""
        if self._settling is not None:
            self._settling.cancel()
        if self._due_s:
            loop = asyncio.get_running_loop()
            self._settling = loop.call_at(min(self._due_s.values()), self._settle)
        elif self._lines == self._files.value.lines:
            self.sha256 = self._files.value.sha256

    def _replace(self, lines: frozenset[Line]) -> None:
        if lines != self._lines:
            added, removed = len(lines - self._lines), len(self._lines - lines)
            self._lines, self._lines_sha256 = lines, _hash_lines(lines)
            self._publish()
            log.info("applications.changed", added=added, removed=removed, lines=len(lines))

    def _load(self) -> _Version:
        content = read_file(self._path)
        try:
            lines = parse_applications(content, self._digest_algorithm)
        except ValueError as error:
            raise ValueError(f"{self._path}: {error}") from error
        complete = lines if content.endswith((b"\n", b"\r")) else lines[:-1]
        sha256 = hashlib.sha256(content).hexdigest()
        return _Version(frozenset(lines), frozenset(complete), not content, sha256)


def record_confinement(data_dir: Path, *, is_confined: bool) -> None:
    """Leave a mark for `data export`, which sees only the data directory."""
    with suppress(OSError):  # a full disk must not keep the node from serving reads
        if is_confined:
            (data_dir / CONFINED).touch(0o600)
        else:
            (data_dir / CONFINED).unlink(missing_ok=True)


def _hash_lines(lines: frozenset[Line]) -> bytes:
    return hashlib.sha256("\n".join(sorted(map(" ".join, lines))).encode()).digest()


def parse_applications(content: bytes, digest_algorithm: str) -> list[Line]:
    """Return the lines of an applications file, in order. Raise a ValueError that names the first invalid one."""
    texts = credential_lines(content)
    if len(texts) > limits.APPLICATION_LINES_MAX:
        raise ValueError(
            f"it has {len(texts):,} lines, but the limit is {limits.APPLICATION_LINES_MAX:,}"
        )
    lines = []
    for number, text in texts.items():
        try:
            lines.append(_parse_line(text.decode(), digest_algorithm))
        except ValueError as error:
            raise ValueError(f"line {number}: {error}") from error
    return lines


def _parse_line(text: str, digest_algorithm: str) -> Line:
    """Parse one line. An error quotes no identity, because it may have a password."""
    znode, *rest = text.split(maxsplit=1)
    if not rest or why_invalid(znode) or parent_of(znode) != "/":
        raise ValueError(
            "expected / or a top-level znode, and then an identity, such as `/hbase sasl:hbase`"
        )
    if znode in {ZOOKEEPER, KEEPER}:
        raise ValueError(f"{znode} belongs to the server; name the application's own znode")
    scheme, _, identity = rest[0].partition(":")
    if expected := _expected_id(scheme, identity, digest_algorithm):
        raise ValueError(f"the identity for {znode} can match nobody; expected {expected}")
    return Line(znode, scheme, _parse_subject(identity) if scheme == "x509" else identity)


def _parse_subject(text: str) -> str:
    """Return the ID of an `x509` line: its normalized subject, followed by the pin if the subject is reserved."""
    written, *pins = re.split(r"[ \t](?=sha256=)", text)
    subject = normalize_subject(written.rstrip())
    if not is_reserved_subject(subject):
        return normalize_subject(text)
    if len(pins) == 1 and re.fullmatch(r"sha256=[0-9a-f]{64}", pins[0]):
        return f"{subject} {pins[0]}"
    # The operator accepts other spellings, such as `uid=`, and a malformed file would block every later removal.
    if not is_reserved_subject(re.sub(r"\A(UID) +=", r"\1=", written.rstrip())):
        return text
    raise ValueError(
        "a subject of the form UID=NAME@raftkeeper needs the pin of its certificate; expected `sha256=` after it, "
        "and the 64 lowercase hex digits of `openssl x509 -in CERTIFICATE -outform DER | sha256sum`"
    )


def _expected_id(scheme: str, identity: str, digest_algorithm: str) -> str:
    """Return the form that an identity must have, or '' if it has it."""
    if re.search(r"\s#", identity):
        return "no comment after it"
    if scheme != "ip" and re.search(r":[cdrwa]+$", identity):
        return "no permissions after it"
    match scheme:
        case "world":
            is_valid, form = (scheme, identity) == ANYONE, "world:anyone"
        case "ip":
            is_valid, form = is_ip_prefix(identity), "ip:ADDRESS or ip:ADDRESS/BITS"
        case "digest" if digest_algorithm == "none":
            is_valid, form = False, "another scheme, because auth.digest_algorithm is none"
        case "digest":
            is_valid = is_digest_of(identity, digest_algorithm)
            form = f"digest:USER:HASH, with base64({digest_algorithm}(USER:PASSWORD)) as the hash"
        case "sasl":
            is_valid, form = bool(identity[:1].strip()), "sasl:USER"
        case "x509":
            is_valid = "=" in identity and identity[:1].isalnum()
            form = "x509:SUBJECT, such as x509:CN=clickhouse"
        case _:
            is_valid, form = False, "one of the schemes x509, sasl, digest, ip and world"
    return "" if is_valid else form
