"""Converts a graph of mutable objects to a hashable value, its *fingerprint*, and back.

The search treats two members with equal fingerprints as one, so a field that the fingerprint omitted would hide states.
There is therefore no list of fields. `freeze` takes every attribute that it finds, and refuses a type that it does not
understand. The search also keeps nothing but the fingerprint: every step runs on objects that `thaw` has rebuilt.
"""

from collections import deque
from collections.abc import Callable
from functools import cache
from operator import attrgetter
from typing import Any

from raftkeeper.raft import FollowerState, Membership, RaftConfig, ReadGrant, Role
from raftkeeper.raft.messages import EntryKind, SoftState

type Fingerprint = tuple[Any, ...]
"""A type, the names of its attributes if it has any, and their frozen values or its frozen items."""

VALUES = frozenset(
    {type(None), bool, int, str, bytes, frozenset}
    | {EntryKind, FollowerState, Role}
    | {Membership, RaftConfig, ReadGrant, SoftState}
)
"""The immutable types whose equality covers all of their content. A fingerprint holds them as they are.

Named tuples are not among them, because a `Receipt` equals a `HeartbeatReply` with the same numbers.
"""

_PROJECT = ("raftkeeper.", "harness.")


class _Reference:
    """The type of a fingerprint that stands for a mutable object which was visited earlier, and holds its number."""


def freeze(root: object) -> Fingerprint:
    """Return the fingerprint of everything that `root` refers to, including which references share an object.

    Raises:
        TypeError: An object has a type whose state this module cannot read.
    """
    numbers: dict[int, int] = {}

    def visit(value: Any) -> Fingerprint:
        kind: type = type(value)
        names = ()
        if not isinstance(value, tuple):
            if id(value) in numbers:
                return (_Reference, (), numbers[id(value)])
            numbers[id(value)] = len(numbers)
        if kind is dict:
            parts = [part for item in value.items() for part in item]
        elif kind is set:
            parts = sorted(value)
        elif kind is list or isinstance(value, tuple) or (kind is deque and not value.maxlen):
            parts = value
        else:
            names, parts = _reader_of(kind)(value)
        return (kind, names, *[part if type(part) in VALUES else visit(part) for part in parts])

    return visit(root)


def thaw(fingerprint: Fingerprint) -> Any:
    """Build new objects from a fingerprint, without calling their constructors."""
    built: list[Any] = []

    def build(frozen: Fingerprint) -> Any:
        kind, names, *parts = frozen
        if kind is _Reference:
            return built[parts[0]]
        if issubclass(kind, tuple):
            return tuple.__new__(kind, [build(one) if type(one) is tuple else one for one in parts])
        # Register the object before its parts, which may refer to it.
        value = kind.__new__(kind)
        built.append(value)
        parts = [build(one) if type(one) is tuple else one for one in parts]
        if kind is dict:
            value.update(zip(parts[::2], parts[1::2], strict=True))
        elif kind is set:
            value.update(parts)
        elif kind is list or kind is deque:
            value.extend(parts)
        else:
            for name, part in zip(names, parts, strict=True):
                setattr(value, name, part)
        return value

    return build(fingerprint)


@cache
def _reader_of(kind: type) -> Callable[[Any], tuple[Any, Any]]:
    """Return a function that lists the names and the values of all attributes of an instance of `kind`."""
    classes = kind.__mro__[:-1]
    if not classes or not all(one.__module__.startswith(_PROJECT) for one in classes):
        # Such a class may keep state that no attribute shows.
        raise TypeError(
            f"cannot fingerprint a {kind.__qualname__}: if it is immutable, add it to VALUES,"
            " and otherwise add it to `freeze` and `thaw`"
        )
    slots = tuple(name for one in classes for name in vars(one).get("__slots__", ()))
    if len(slots) > 1 and not kind.__dictoffset__:
        read = attrgetter(*slots)  # the fast case, which covers most of the core
        return lambda value: (slots, read(value))

    def read_all(value: Any) -> tuple[Any, Any]:
        names = (*slots, *getattr(value, "__dict__", ()))
        return names, [getattr(value, name) for name in names]

    return read_all
