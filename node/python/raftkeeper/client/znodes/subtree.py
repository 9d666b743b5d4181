"""Walks a subtree, and reads its values. The walk is iterative, so it works on trees of any depth.

A walk is not a snapshot: it skips znodes that are deleted before it reaches them, and may miss new ones.

A znode's Stat is read before its children or its data, so the size of every response is known in advance. A walk holds
a few thousand znodes for each level of the tree, and the names of the children of the current znode's ancestors.
"""

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple, Protocol

from raftkeeper.client.description import OTHER_SERVER, ServerDescription
from raftkeeper.client.errors import ListError, ZnodeError
from raftkeeper.client.session import Reply
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import child_path, parent_of

BATCH: Final = 1000
"""Maximum number of requests in flight during a subtree operation."""
CHILDREN_MAX: Final = 2000
"""Maximum number of children that one round trip lists. A *wide* znode has more, and is listed alone, without Stats."""
VALUES_BYTES_MAX: Final = 256 * 1024
"""Maximum size of the values that one round trip reads. A larger value is read alone."""
LISTING: Final = "Listing znodes"

_NAME_OVERHEAD_BYTES: Final = 80
"""The memory of a listed name without its text, which the member, the connection and the list hold four times."""
_ASSUMED_NAME_BYTES: Final = 32
_SAMPLED_NAMES: Final = 100


class Sender(Protocol):
    """The part of `Client` that the operations on subtrees use. The console has its own."""

    resends: int
    """How often `send_idempotent` has sent requests again, whose first attempt may have been applied."""

    def server_path(self, path: str) -> str: ...

    def send_idempotent(self, requests: Sequence[bytes]) -> list[Reply]: ...


@dataclass(frozen=True, slots=True)
class ReadOptions:
    """What a walk may use. The defaults work on every server, and in every session."""

    describe_server: Callable[[], ServerDescription] = lambda: OTHER_SERVER
    """Returns what the walk may assume about the server. It is called only for a large subtree.

    On a RaftKeeper member, the walk uses ClickHouse Keeper's lists and multiRead, and the member then treats the
    connection as ClickHouse's. A session that outlives the command must not allow that.
    """
    fits: Callable[[int], bool] = lambda _: True
    """Returns whether this many more bytes of memory may be used. A wide znode that does not fit is not listed."""
    progress: Progress = no_progress
    """Called before each round trip. It may raise an exception to stop the walk."""


PLAIN_READS: Final = ReadOptions()


class Visited(NamedTuple):
    """A znode yielded by `walk`."""

    path: str
    depth: int
    """The number of levels below the root of the walk."""
    is_last: bool
    """Whether this is the last child of its parent."""
    children: Sequence[str]
    """The sorted names of the children that the walk descends to."""
    stat: wire.Stat


type Value = tuple[str, bytes | None, wire.Stat]
"""A znode's path, its data, which may be null, and the Stat that came with the data."""


def walk(
    client: Sender,
    root: str,
    on_error: Callable[[ZnodeError], None],
    options: ReadOptions = PLAIN_READS,
    *,
    depth_max: int | None = None,
    watch: bool = False,
    excluded: Collection[str] = (),
    within: Container[str] | None = None,
) -> Iterator[Visited]:
    """Yield `root` and its descendants, depth first, each before its children, with siblings sorted by name.

    Args:
        client: The client to read with.
        root: The path to start at.
        on_error: Called for each descendant that cannot be read, which is then skipped.
        options: The operations and the memory that the walk may use.
        depth_max: The number of levels to descend, or None for all.
        watch: Set a child watch on every znode.
        excluded: The descendants that are left out with their subtrees. No request reads them.
        within: The only znodes whose children are listed, or None for all.

    Raises:
        ListError: `root` cannot be read.
    """
    frontier = _Frontier(
        client, on_error, options, depth_max, watch=watch, excluded=excluded, within=within
    )
    frontier.start(root)
    while frontier.stack:
        if isinstance(top := frontier.stack[-1], list):
            frontier.stack.pop()
            yield from top
        else:
            frontier.advance()


class _Unread(NamedTuple):
    """Some children of a znode, of which only the names are known."""

    parent: Visited
    positions: range


type _Pending = list[Visited] | Visited | _Unread
"""A list is ready to be yielded. A single znode has its Stat, and is still to be listed."""


class _Frontier:
    """The znodes that a walk knows of and has not yielded."""

    def __init__(
        self,
        client: Sender,
        on_error: Callable[[ZnodeError], None],
        options: ReadOptions,
        depth_max: int | None,
        *,
        watch: bool,
        excluded: Collection[str],
        within: Container[str] | None,
    ) -> None:
        self.stack: list[_Pending] = []
        """In the reverse of the walk's order, so the next znode is on top."""
        self._client = client
        self._on_error = on_error
        self._options = options
        self._depth_max = depth_max
        self._watch = watch
        self._within = within
        self._excluded: dict[str, set[str]] = {}
        """The names of the excluded znodes, by parent."""
        for path in excluded:
            self._excluded.setdefault(parent_of(path), set()).add(path.rpartition("/")[2])
        self._known = 0
        """The number of children of all znodes that have been taken for listing."""

    def start(self, root: str) -> None:
        ((_, (error, body)),) = send_each(self._client, wire.EXISTS, [root], b"\0")
        if error != wire.OK:
            raise ListError(error, root)
        first = Visited(root, 0, is_last=True, children=(), stat=wire.parse_stat(body))
        self.stack.append([first] if self._depth_max == 0 else first)

    def advance(self) -> None:
        """Read more about the next znodes, even if they have different parents, which saves many round trips."""
        window = self._take_window()
        self._options.progress(LISTING, self._known, 0)
        listed = iter(self._list([item for item in window if isinstance(item, Visited)]))
        read = iter(self._read([item for item in window if isinstance(item, _Unread)]))
        expanded: list[_Pending] = []
        for item in window:
            if isinstance(item, list):
                expanded.append(item)
            else:
                expanded += next(listed if isinstance(item, Visited) else read)
        self.stack += reversed(expanded)

    def _take_window(self) -> list[_Pending]:
        """Pop the next BATCH znodes that need a read, or fewer if those to be listed have over CHILDREN_MAX children.

        The window also ends after CHILDREN_MAX znodes that are ready, which bounds how far the walk reads ahead.
        """
        window: list[_Pending] = []
        room, children, ready = BATCH, 0, 0
        while self.stack and room > 0 and ready < CHILDREN_MAX:
            item = self.stack.pop()
            if isinstance(item, Visited):
                if window and children + item.stat.children > CHILDREN_MAX:
                    self.stack.append(item)
                    break
                children += item.stat.children
                room -= 1
            elif isinstance(item, _Unread):
                if rest := item.positions[room:]:
                    self.stack.append(_Unread(item.parent, rest))
                    item = _Unread(item.parent, item.positions[:room])
                room -= len(item.positions)
            else:
                ready += len(item)
            window.append(item)
        self._known += children
        return window

    def _describe_server(self) -> ServerDescription:
        is_worthwhile = self._known >= BATCH and not self._watch
        return self._options.describe_server() if is_worthwhile else OTHER_SERVER

    def _list(self, parents: list[Visited]) -> list[list[_Pending]]:
        """Return what replaces each of `parents`: itself and its children, or nothing."""
        found = self._list_with_stats(parents) if self._describe_server().is_raftkeeper else {}
        remaining = {one.path: one for one in parents if one.path not in found and self._fits(one)}
        replies = send_each(self._client, wire.GET_CHILDREN2, remaining, bytes([self._watch]))
        for path, (error, body) in replies:
            if error != wire.OK:
                self._report(ListError(error, path), remaining[path].depth)
                continue
            names = wire.parse_names(body)
            if excluded := self._excluded.get(path):
                names = [name for name in names if name not in excluded]
            names.sort()
            parent = remaining[path]._replace(children=names or (), stat=wire.parse_stat(body))
            found[path] = [[parent], _Unread(parent, range(len(names)))] if names else [[parent]]
        return [found.get(one.path, []) for one in parents]

    def _list_with_stats(self, parents: list[Visited]) -> dict[str, list[_Pending]]:
        """List those znodes that are not wide. One unreadable child fails a whole list, which is then left out."""
        narrow = [
            one
            for one in parents
            if one.stat.children <= CHILDREN_MAX and one.path not in self._excluded
        ]
        paths = [self._client.server_path(one.path) for one in narrow]
        replies = self._client.send_idempotent(list(map(wire.children_with_stats_request, paths)))
        found: dict[str, list[_Pending]] = {}
        for unlisted, (error, body) in zip(narrow, replies, strict=True):
            if error == wire.OK:
                names, stat, stats = wire.parse_children_with_stats(body)
                by_name = dict(zip(names, stats, strict=True))
                names.sort()
                parent = unlisted._replace(children=names or (), stat=stat)
                children = zip(names, map(by_name.__getitem__, names), strict=True)
                found[parent.path] = [[parent], *self._arrange(parent, children)]
        return found

    def _fits(self, parent: Visited) -> bool:
        """Return whether there is memory for the names of a znode's children, and report it if not."""
        children = parent.stat.children
        if children <= CHILDREN_MAX:
            return True
        name_bytes = _ASSUMED_NAME_BYTES
        if self._describe_server().is_raftkeeper:
            path = self._client.server_path(parent.path)
            request = wire.first_children_request(path, _SAMPLED_NAMES)
            ((_, sample),) = self._client.send_idempotent([request])
            name_bytes = len(sample) // _SAMPLED_NAMES
        if self._options.fits(children * (_NAME_OVERHEAD_BYTES + 4 * name_bytes)):
            return True
        reason = f"not enough memory in this container to list its {children:,} children"
        self._report(ListError(wire.BAD_ARGUMENTS, parent.path, reason), parent.depth)
        return False

    def _read(self, groups: list[_Unread]) -> list[list[_Pending]]:
        """Read the Stats of each group of siblings, and return what replaces it."""
        names = [parent.children[positions.start : positions.stop] for parent, positions in groups]
        prefixes = [child_path(parent.path, "") for parent, _ in groups]
        paths = [
            prefix + name for prefix, some in zip(prefixes, names, strict=True) for name in some
        ]
        replies = iter(_read_all(self._client, wire.EXISTS, paths, self._describe_server()))
        found = []
        for (parent, _), some in zip(groups, names, strict=True):
            children = []
            for name, (error, body) in zip(some, replies, strict=False):
                if error == wire.OK:
                    children.append((name, wire.parse_stat(body)))
                else:
                    self._report(ListError(error, child_path(parent.path, name)), parent.depth + 1)
            found.append(self._arrange(parent, children))
        return found

    def _arrange(
        self, parent: Visited, children: Iterable[tuple[str, wire.Stat]]
    ) -> list[_Pending]:
        """Return siblings in order, with each run of those that need no listing as one list."""
        prefix, depth, last = child_path(parent.path, ""), parent.depth + 1, parent.children[-1:]
        descends, lists_leaves, within = depth != self._depth_max, self._watch, self._within
        run: list[Visited] = []
        arranged: list[_Pending] = []
        for name, stat in children:
            # This skips the constructor's Python code, which would take a tenth of the walk's time.
            znode = tuple.__new__(Visited, (prefix + name, depth, name in last, (), stat))
            if (
                descends
                and (stat.children or lists_leaves)
                and (within is None or znode.path in within)
            ):
                arranged += [run, znode] if run else [znode]
                run = []
            else:
                run.append(znode)
        return [*arranged, run] if run else arranged

    def _report(self, error: ListError, depth: int) -> None:
        if not depth:
            raise error
        if error.error != wire.NO_NODE:
            self._on_error(error)


def read_values(
    client: Sender,
    znodes: Iterable[Visited],
    on_error: Callable[[ZnodeError], None],
    options: ReadOptions = PLAIN_READS,
) -> Iterator[list[Value]]:
    """Yield the values of those znodes that still exist, in order, and in batches of a bounded size."""
    done = 0
    for paths in _batch_by_size(znodes):
        done += len(paths)
        server = options.describe_server() if done >= BATCH else OTHER_SERVER
        values: list[Value] = []
        replies = _read_all(client, wire.GET_DATA, paths, server)
        for path, (error, body) in zip(paths, replies, strict=True):
            if error == wire.OK:
                values.append((path, wire.parse_nullable_data(body), wire.parse_stat(body)))
            elif error != wire.NO_NODE:
                on_error(ZnodeError(error, path))
        yield values


def _batch_by_size(znodes: Iterable[Visited]) -> Iterator[list[str]]:
    paths: list[str] = []
    size = 0
    for znode in znodes:
        if paths and (len(paths) == BATCH or size + znode.stat.data_length > VALUES_BYTES_MAX):
            yield paths
            paths, size = [], 0
        paths.append(znode.path)
        size += znode.stat.data_length
    if paths:
        yield paths


def _read_all(
    client: Sender, operation: int, paths: Sequence[str], server: ServerDescription
) -> Sequence[tuple[int, bytes]]:
    """Return the error and the body of an exists or a getData for each path. Try a multiRead first, if possible."""
    if server.is_raftkeeper and len(paths) > 1:
        request = wire.multi_read_request(operation, list(map(client.server_path, paths)))
        if len(request) <= server.request_bytes_max // 2:
            ((error, body),) = client.send_idempotent([request])
            if error == wire.OK and (bodies := wire.split_multi_read(operation, body)):
                return [(wire.OK, one) for one in bodies]
    return [reply for _, reply in send_each(client, operation, paths, b"\0")]


def walk_all(client: Sender, root: str) -> Iterator[Visited]:
    """Like `walk`, but raise ZnodeError if any znode cannot be read."""

    def stop(error: ZnodeError) -> None:
        raise error

    return walk(client, root, stop)


def list_subtree(client: Sender, root: str) -> list[str]:
    """Return all paths of a subtree, children before their parents. Raise ZnodeError if one cannot be read."""
    return [znode.path for znode in walk_all(client, root)][::-1]


def send_each(
    client: Sender, operation: int, paths: Iterable[str], rest: bytes, batch: int = BATCH
) -> Iterator[tuple[str, Reply]]:
    """Send one request per path, in batches. `rest` is the part of the request after the path."""
    remaining = iter(paths)
    while part := list(islice(remaining, batch)):
        requests = [wire.path_request(operation, client.server_path(path)) + rest for path in part]
        yield from zip(part, client.send_idempotent(requests), strict=True)
