"""Reads a file that describes a subtree.

The parser's events are read directly, because they have line numbers, and because a value is the text that was typed.
A YAML loader would turn `010` into 8, and `no` into False.
"""

import base64
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Final

import yaml

from raftkeeper.as_text.model import CONTAINER, TTL, Acl, Kind, Znode
from raftkeeper.client.errors import ClientError
from raftkeeper.client.znodes.client import OPEN_ACL
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol.acls import split_acl_entry
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.paths import ancestors_of, parent_of, why_invalid
from raftkeeper.protocol.wire import TTL_MS_MAX

FILE_BYTES_MAX: Final = 256 << 20
BINARY_TAG: Final = "tag:yaml.org,2002:binary"
UNMANAGED: Final = "unmanaged"
READING: Final = "Reading the file"

_STRING_TAG: Final = "tag:yaml.org,2002:str"
_NULLS: Final = frozenset({"", "~", "null", "Null", "NULL"})
_FIELDS: Final = ("value", "lines", "acl", "kind", "ttl_ms", UNMANAGED)
_MERGE_KEY: Final = "<<"
_REPORT_EVERY: Final = 1000
_JSON_KEY: Final = re.compile(r'\s*"')
_DOUBTFUL_COMMENT: Final = re.compile(r"[ \t]+#[^\s#]")
"""What YAML drops as a comment, although it may be a part of the value, as in `color: #ff0000`."""


class InvalidFile(ClientError):
    """A file does not describe a subtree."""

    failure = Failure.INVALID_FILE


@dataclass(frozen=True, slots=True)
class Document:
    """A subtree. Every znode except the root has its parent in it."""

    root: str
    znodes: dict[str, Znode]
    """The znodes by path, with parents before their children."""
    with_acl: frozenset[str]
    """The paths that have an `acl` of their own."""
    unmanaged: frozenset[str]
    """The roots of the subtrees that the file leaves alone. They are not in `znodes`, but their parents are."""

    def moved_to(self, root: str) -> Document:
        """Return the same subtree at another path."""
        cut, prefix = len(self.root.rstrip("/")), root.rstrip("/")

        def move(path: str) -> str:
            return root if path == self.root else prefix + path[cut:]

        znodes = {move(path): znode for path, znode in self.znodes.items()}
        return Document(
            root, znodes, frozenset(map(move, self.with_acl)), frozenset(map(move, self.unmanaged))
        )


class _Problem(Exception):
    """What is wrong at the parser's latest event."""


def read_document(content: bytes, name: str, progress: Progress = no_progress) -> Document:
    """Parse a file. Raise InvalidFile, which names the file and the line."""
    try:
        text = content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise InvalidFile(f"{name}, line {line}: the text is not UTF-8; save it as UTF-8") from None
    # Otherwise, an editor that drops the final newline would change a block of text at the end.
    source = (text if text.endswith(("\n", "\r")) else f"{text}\n").encode()
    reader = _Reader(yaml.parse(source, yaml.CSafeLoader), text)
    try:
        return reader.read(progress)
    except yaml.MarkedYAMLError as error:
        line, problem = error.problem_mark.line + 1 if error.problem_mark else 1, error.problem
        if error.problem_mark and text.startswith("\t", error.problem_mark.index):
            problem = "YAML does not allow a tab here; indent with spaces"
    except yaml.reader.ReaderError as error:
        line, problem = source.count(b"\n", 0, error.position) + 1, error.reason
    except _Problem as error:
        line, problem = reader.line, str(error)
    raise InvalidFile(f"{name}, line {line}: {problem}")


class _Reader:
    """Turns the events of one file into a `Document`."""

    def __init__(self, events: Iterator[yaml.Event], text: str) -> None:
        self.line = 1
        self._text = text
        self._is_json = False
        self._events = events
        self._parse_acl = cache(_parse_acl)

    def read(self, progress: Progress) -> Document:
        self._next()  # the start of the stream
        has_document = isinstance(self._next(), yaml.DocumentStartEvent)
        if not has_document or not isinstance(start := self._next(), yaml.MappingStartEvent):
            raise _Problem("expected paths with their values, such as `/config: text`")
        self._is_json = bool(start.flow_style)
        znodes: dict[str, Znode | None] = {}
        lines: dict[str, int] = {}
        while (path := self._key()) is not None:
            if reason := why_invalid(path):
                raise _Problem(f"{path!r} is not a valid path, because {reason}")
            if path in lines:
                raise _Problem(f"{path} is already on line {lines[path]}")
            lines[path] = self.line
            znodes[path] = self._znode()
            if len(lines) % _REPORT_EVERY == 0:
                progress(READING, len(lines), 0)
        self._next()  # the end of the document
        if not isinstance(self._next(), yaml.StreamEndEvent):
            raise _Problem("a second document begins; use one file for each subtree")
        return self._connect(znodes, lines, progress)

    def _connect(
        self, znodes: dict[str, Znode | None], lines: dict[str, int], progress: Progress
    ) -> Document:
        """Order the znodes, and give each that has no ACL that of its parent."""
        if not znodes:
            raise _Problem("expected at least one path")
        root, *others = sorted(znodes)
        with_acl = frozenset(path for path, znode in znodes.items() if znode and znode.acl)
        unmanaged = frozenset(path for path, znode in znodes.items() if znode is None)
        if (first := znodes[root]) is None:
            self.line = lines[root]
            raise _Problem(f"{root} is the root of the file, which cannot be unmanaged")
        ordered = {root: first._replace(acl=first.acl or OPEN_ACL)}
        for path in others:
            znode, parent = znodes.pop(path), ordered.get(parent_of(path))
            if parent is None:
                self.line = lines[path]
                if above := unmanaged.intersection(ancestors_of(path)):
                    raise _Problem(f"{path} is below {min(above)}, which is unmanaged")
                raise _Problem(
                    f"the parent of {path} is missing; a file lists every znode of one subtree, here {root}"
                )
            if znode is None:
                continue
            ordered[path] = Znode(znode.data, znode.acl or parent.acl, znode.kind)
            if len(ordered) % _REPORT_EVERY == 0:
                progress(READING, len(lines), 0)
        return Document(root, ordered, with_acl, unmanaged)

    def _znode(self) -> Znode | None:
        """Read a value or a mapping of fields. The ACL is empty if there is none. None is an unmanaged subtree."""
        event = self._next()
        if not isinstance(event, yaml.MappingStartEvent):
            return Znode(self._value(event), ())
        # Otherwise, the JSON text {"value": 1} would be stored as 1.
        if event.flow_style and not self._is_json and self._is_followed_by(event, _JSON_KEY):
            raise _Problem("put a value that is JSON in quotes")
        znode, given = Znode(None, ()), set[str]()
        while (field := self._key()) is not None:
            if field == UNMANAGED:
                if given or _parse_text(self._next()).lower() != "true" or self._key() is not None:
                    raise _Problem(f"expected `{UNMANAGED}: true`, and no other field")
                return None
            if field not in _FIELDS:
                if field == _MERGE_KEY:
                    self._next()  # the alias, which is refused
                raise _Problem(
                    f"unknown field {field!r}; expected {', '.join(_FIELDS)}. Put a value that is JSON in quotes"
                )
            # `lines` is another form of `value`, and a TTL is another kind.
            meaning = {"lines": "value", "ttl_ms": "kind"}.get(field, field)
            if meaning in given:
                raise _Problem(f"the znode already has a {meaning}")
            given.add(meaning)
            znode = self._with_field(znode, field)
        if "value" not in given:
            raise _Problem("the znode above has no value; add `value:`, or quote a value of {}")
        return znode

    def _with_field(self, znode: Znode, field: str) -> Znode:
        match field:
            case "value":
                return znode._replace(data=self._value(self._next()))
            case "lines":
                return znode._replace(data="".join(self._texts(field)).encode())
            case "acl":
                return znode._replace(acl=self._parse_acl(self._texts(field)))
            case _:
                return znode._replace(kind=_parse_kind(field, _parse_text(self._next())))

    def _value(self, event: yaml.Event) -> bytes | None:
        value = _parse_value(event)
        assert isinstance(event, yaml.ScalarEvent)
        if not event.style and self._is_followed_by(event, _DOUBTFUL_COMMENT):
            raise _Problem(
                "the # begins a comment; put the value in quotes, or a space after the # of a comment"
            )
        return value

    def _is_followed_by(self, event: yaml.Event, pattern: re.Pattern[str]) -> bool:
        return bool(event.end_mark and pattern.match(self._text, event.end_mark.index))

    def _key(self) -> str | None:
        """Read the next key of a mapping, or return None at its end."""
        event = self._next()
        return None if isinstance(event, yaml.MappingEndEvent) else _parse_text(event)

    def _texts(self, field: str) -> tuple[str, ...]:
        if not isinstance(self._next(), yaml.SequenceStartEvent):
            raise _Problem(f"{field} must be a list, with a `-` before each entry")
        texts = []
        while not isinstance(event := self._next(), yaml.SequenceEndEvent):
            texts.append(_parse_text(event))
        return tuple(texts)

    def _next(self) -> yaml.Event:
        event = next(self._events)
        self.line = event.start_mark.line + 1 if event.start_mark else self.line
        if type(event) is yaml.AliasEvent:
            # Without its anchor, it is the start of a value, which may be a password.
            name = f"*{event.anchor}" if f"&{event.anchor}" in self._text else "this"
            raise _Problem(
                f"{name} is a YAML alias, which is not supported; write out what it stands for, or put "
                "text that starts with * in quotes"
            )
        return event


def _parse_text(event: yaml.Event) -> str:
    # An anchor or a tag is what remains of an unquoted text that starts with `&` or `!`.
    if not isinstance(event, yaml.ScalarEvent) or event.tag not in {None, _STRING_TAG}:
        raise _Problem("expected text; put it in quotes if it starts with one of [ { & * !")
    if event.anchor:
        raise _Problem(
            "expected text, not the anchor of a YAML alias; put text that starts with & in quotes"
        )
    start, end = event.start_mark, event.end_mark
    if not event.style and start and end and start.line != end.line:
        raise _Problem(
            "the text continues on the next line, and YAML would join the lines with a space; put a | after the "
            "colon to keep the line breaks"
        )
    return event.value


def _parse_value(event: yaml.Event) -> bytes | None:
    if isinstance(event, yaml.ScalarEvent) and event.tag == BINARY_TAG:
        try:
            return base64.b64decode("".join(event.value.split()), validate=True)
        except ValueError as error:
            raise _Problem(f"the binary value is not valid base64: {error}") from None
    text = _parse_text(event)
    assert isinstance(event, yaml.ScalarEvent)
    return None if text in _NULLS and not (event.style or event.tag) else text.encode()


def _parse_acl(texts: tuple[str, ...]) -> Acl:
    try:
        # The server drops repeated entries too.
        acl = tuple(dict.fromkeys(map(split_acl_entry, texts)))
    except ValueError as error:
        raise _Problem(str(error)) from None
    if not acl:
        raise _Problem("the ACL has no entry; remove `acl` to use that of the parent")
    if any(entry.scheme == "auth" for entry in acl):
        raise _Problem("the scheme `auth` depends on who applies the file; name the identity")
    return acl


def _parse_kind(field: str, text: str) -> Kind:
    if field == "kind":
        if text != CONTAINER:
            raise _Problem(f"the kind is {text!r}; expected {CONTAINER}, or no kind")
        return Kind(CONTAINER)
    if not (text.isdecimal() and len(text) < 20 and 1 <= int(text) <= TTL_MS_MAX):
        raise _Problem(f"ttl_ms is {text!r}; expected a number from 1 to {TTL_MS_MAX}")
    return Kind(TTL, int(text))
