"""The fuzz target for the files that `diff` and `apply` read."""

from collections.abc import Iterator

from tests.unit.as_text.test_file import PRIVATE, write

from raftkeeper.as_text.model import Kind, Znode
from raftkeeper.as_text.reading import InvalidFile, read_document
from raftkeeper.client.znodes.client import OPEN_ACL


def run_file(data: bytes) -> None:
    """Parse the fuzzer's input as a subtree. An export of whatever is accepted must describe the same znodes."""
    document = read_document(data, "input")
    depth_first = sorted([*document.znodes, *document.unmanaged], key=lambda path: path.split("/"))
    exported = write({path: document.znodes.get(path) for path in depth_first})
    try:
        again = read_document(exported, "export")
        assert again.znodes == document.znodes
        assert again.unmanaged == document.unmanaged
    except InvalidFile as error:
        raise AssertionError(f"the export is refused: {exported!r}") from error


def file_seeds() -> Iterator[bytes]:
    yield write(
        {
            "/a": Znode(None, PRIVATE, Kind("container")),
            "/a/binary": Znode(b"\0\xff", PRIVATE),
            "/a/block": Znode(b"one\ntwo\n", OPEN_ACL, Kind("ttl", 5)),
            "/a/lines": Znode(b"one \r\ntwo", PRIVATE),
            "/a/secrets": None,
        }
    )
    yield b'{"/": {"value": "text", "acl": ["ip:10.0.0.0/8:r"]}, "/b": null}'
