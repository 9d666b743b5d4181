"""The registry of fuzz targets."""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from tests.fuzz import frames, snapshots, subtrees

from raftkeeper._engine import EngineError
from raftkeeper.as_text.reading import InvalidFile
from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.protocol.sasl import AuthenticationFailed
from raftkeeper.server.peers.codec import CodecError
from raftkeeper.storage import StorageError


class Target(NamedTuple):
    """A fuzz target: the parser under test, its seed inputs and the errors that it may raise."""

    run: Callable[[bytes], None]
    seeds: Callable[[], Iterator[bytes]]
    """A function that generates valid inputs for the fuzzer's initial corpus."""
    rejections: tuple[type[Exception], ...] = ()
    """The exceptions that the parser's callers handle. Any other exception fails the fuzz run."""


TARGETS = {
    "client_frames": Target(frames.run_client, frames.client_seeds),
    "applications_file": Target(frames.run_applications, frames.applications_seeds),
    "sasl_tokens": Target(frames.run_sasl, frames.sasl_seeds, (AuthenticationFailed,)),
    "peer_handshake": Target(frames.run_handshake, frames.handshake_seeds, (CodecError,)),
    "peer_frames": Target(frames.run_peer, frames.peer_seeds, (ValueError,)),
    "snapshot_file": Target(snapshots.run_file, snapshots.file_seeds, (StorageError,)),
    "snapshot_state": Target(snapshots.run_state, snapshots.state_seeds, (EngineError,)),
    "zookeeper": Target(snapshots.run_zookeeper, snapshots.zookeeper_seeds, (EngineError,)),
    "raftkeeper_cpp": Target(snapshots.run_cpp, snapshots.cpp_seeds, (ConversionError,)),
    "subtree_file": Target(subtrees.run_file, subtrees.file_seeds, (InvalidFile,)),
}
