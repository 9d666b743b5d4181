"""Writes znodes as YAML that people can edit, and from which `reading` returns every value exactly."""

import base64
import re
from collections.abc import Iterable, Iterator
from typing import IO, Final

import yaml
from yaml.resolver import Resolver

from raftkeeper.as_text.model import CONTAINER, TTL, Acl, Znode
from raftkeeper.as_text.reading import BINARY_TAG, UNMANAGED
from raftkeeper.client.znodes.client import OPEN_ACL
from raftkeeper.protocol.acls import format_acl_entry
from raftkeeper.protocol.paths import parent_of

_BINARY: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff]")
"""What text lacks: most control characters, and the escapes of bytes that are not UTF-8."""
_FRAGILE: Final = re.compile(r" \n|^\s|\n\n\Z| \Z|[^\x00-\uffff]")
"""What libyaml cannot write in a block, or what an editor would trim from one."""
_RESOLVER: Final = Resolver()


def write_znodes(znodes: Iterable[tuple[str, Znode | None]], stream: IO[bytes]) -> None:
    """Write a subtree, given as paths and znodes in depth-first order. None marks an unmanaged subtree."""
    # A negative width turns off line folding, with which one changed word would change many lines.
    yaml.emit(_describe_all(znodes), stream, yaml.CSafeDumper, width=-1, allow_unicode=True)


def _describe_all(znodes: Iterable[tuple[str, Znode | None]]) -> Iterator[yaml.Event]:
    yield yaml.StreamStartEvent(encoding="utf-8")
    yield yaml.DocumentStartEvent()
    yield _mapping()
    ancestors: list[tuple[str, Acl]] = []
    for path, znode in znodes:
        if znode is None:
            yield from (
                _text(path),
                _mapping(),
                _text(UNMANAGED),
                _plain("true"),
                yaml.MappingEndEvent(),
            )
            continue
        parent = parent_of(path)
        while ancestors and ancestors[-1][0] != parent:
            ancestors.pop()
        yield _text(path)
        yield from _describe(znode, ancestors[-1][1] if ancestors else OPEN_ACL)
        ancestors.append((path, znode.acl))
    yield yaml.MappingEndEvent()
    yield yaml.DocumentEndEvent()
    yield yaml.StreamEndEvent()


def _describe(znode: Znode, inherited: Acl) -> list[yaml.Event]:
    field, value = _describe_value(znode.data)
    more: list[yaml.Event] = []
    if znode.acl != inherited:
        more += [_text("acl"), *_sequence(map(format_acl_entry, znode.acl))]
    if znode.kind.name == CONTAINER:
        more += [_text("kind"), _text(CONTAINER)]
    if znode.kind.name == TTL:
        more += [_text("ttl_ms"), _plain(str(znode.kind.ttl_ms))]
    if field == "value" and not more:
        return value
    return [_mapping(), _text(field), *value, *more, yaml.MappingEndEvent()]


def _describe_value(data: bytes | None) -> tuple[str, list[yaml.Event]]:
    """Return the field that holds a value, and the events of that field."""
    if data is None:
        return "value", [_plain("null")]
    text = data.decode(errors="surrogateescape")
    if text.isprintable():
        return "value", [_text(text)]
    if _BINARY.search(text):
        encoded = base64.encodebytes(data).decode()
        return "value", [yaml.ScalarEvent(None, BINARY_TAG, (False, False), encoded, style="|")]
    if "\n" in text and text.replace("\n", "").isprintable() and not _FRAGILE.search(text):
        return "value", [yaml.ScalarEvent(None, None, (False, True), text, style="|")]
    lines = re.findall(r"[^\n]*\n|[^\n]+", text)
    return ("lines", _sequence(lines)) if len(lines) > 1 else ("value", [_text(text)])


def _text(text: str) -> yaml.ScalarEvent:
    """Return a string, which is quoted if any YAML reader would take it for another type."""
    tag = _RESOLVER.resolve(yaml.ScalarNode, text, (True, False))
    is_plain = tag == Resolver.DEFAULT_SCALAR_TAG
    style = None if text.isprintable() else '"'
    return yaml.ScalarEvent(None, None, (is_plain, True), text, style=style)


def _plain(word: str) -> yaml.ScalarEvent:
    return yaml.ScalarEvent(None, None, (True, False), word)


def _mapping() -> yaml.MappingStartEvent:
    return yaml.MappingStartEvent(None, None, implicit=True)


def _sequence(texts: Iterable[str]) -> list[yaml.Event]:
    start = yaml.SequenceStartEvent(None, None, implicit=True)
    return [start, *map(_text, texts), yaml.SequenceEndEvent()]
