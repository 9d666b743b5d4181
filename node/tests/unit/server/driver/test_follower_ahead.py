"""Tests of an ensemble in which a follower's commit index is ahead of the leader's.

The follower has already responded to a client's write, but the leader does not yet know that the write is
committed.

See docs/design/consensus.md#a-follower-can-be-ahead-of-the-leader.
"""

from collections.abc import Iterator

import pytest

from harness.frames import read_request_frame
from harness.memory_nodes import TICK_US, Node, Nodes, running_nodes
from raftkeeper.protocol import wire
from raftkeeper.raft import AppendReply, Message


class Ensemble:
    """A three-member ensemble in which a follower has committed a write before the leader.

    A client writes through member 2. The followers' acknowledgements to the leader, member 1, are held back.
    """

    def __init__(self, nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
        self.nodes = nodes
        self._monkeypatch = monkeypatch
        self._delayed: list[tuple[Node, Message]] = []
        self.connections = {node.member: node.connect() for node in nodes.all}
        nodes.settle()
        writer = nodes.all[1]
        self.session = wire.parse_connect_response(self.take_frames(writer)[0])
        for node in nodes.all:
            node.responses.clear()
            self._delay_acknowledgements(node)
        create = wire.request_frame(1, wire.CREATE, wire.create_body("/a", b"new"))
        writer.feed(self.connections[2], create)
        nodes.settle()
        (self.write,) = map(wire.parse_response, self.take_frames(writer))
        assert writer.core.commit_index > nodes.leader.core.commit_index

    def take_frames(self, node: Node) -> list[bytes]:
        """Return the frames that a node has sent to its clients since the previous call."""
        received = bytearray(b"".join(node.responses))
        node.responses.clear()
        return wire.take_frames(received)

    def deliver_acknowledgements(self) -> None:
        self._monkeypatch.undo()
        for node, message in self._delayed:
            node.links.send(message)  # type: ignore[misc]
        self.nodes.settle()
        self.tick()  # The leader may wait for a tick before it announces the new commit index.

    def tick(self) -> None:
        for node in self.nodes.all:
            node.clock.us += TICK_US
            node.loop.pass_time()
        self.nodes.settle()

    def _delay_acknowledgements(self, node: Node) -> None:
        send = node.links.send  # type: ignore[misc]

        def delay(message: Message) -> None:
            if isinstance(message, AppendReply):
                self._delayed.append((node, message))
            else:
                send(message)

        self._monkeypatch.setattr(node.links, "send", delay)


@pytest.fixture
def ensemble(monkeypatch: pytest.MonkeyPatch) -> Iterator[Ensemble]:
    with running_nodes(3) as nodes:
        yield Ensemble(nodes, monkeypatch)


@pytest.mark.parametrize("member", [1, 3])
def test_read_after_sync_sees_the_write_on_other_members(ensemble: Ensemble, member: int) -> None:
    node, conn = ensemble.nodes.all[member - 1], ensemble.connections[member]
    node.feed(conn, wire.request_frame(1, wire.SYNC, wire.string("/")))
    node.feed(conn, read_request_frame(2, wire.GET_DATA, "/a"))
    ensemble.nodes.settle()
    assert not node.responses
    ensemble.deliver_acknowledgements()
    _, read = map(wire.parse_response, ensemble.take_frames(node))
    assert wire.parse_data(read.body) == b"new"


@pytest.mark.parametrize("member", [1, 3])
def test_writer_keeps_its_session_on_a_member_that_is_behind(
    ensemble: Ensemble, member: int
) -> None:
    node, (timeout_ms, session, password) = ensemble.nodes.all[member - 1], ensemble.session
    conn = node.engine.connect("127.0.0.1", node.clock.now_us())
    node.feed(conn, wire.connect_frame(timeout_ms, session, password, ensemble.write.zxid))
    ensemble.nodes.settle()
    assert not node.responses
    ensemble.deliver_acknowledgements()
    assert wire.parse_connect_response(ensemble.take_frames(node)[0]) == ensemble.session


def test_leases_are_renewed_while_a_follower_is_ahead_of_the_leader(
    ensemble: Ensemble,
) -> None:
    """Run for 3 seconds, which is long enough for the members to stop serving if leases are not renewed."""
    nodes = ensemble.nodes
    for _ in range(3_000_000 // TICK_US):
        ensemble.tick()
    assert nodes.leader.core.commit_index < nodes.all[1].core.commit_index
    assert not any(node.engine.read_only for node in nodes.all)
