"""Tests for reads that are split across several sessions."""

import asyncio
from collections.abc import Sequence

import pytest

from raftkeeper.client.errors import ConnectionLost
from raftkeeper.client.session import SHARE_MIN, ReaderPool, Reply
from raftkeeper.protocol import wire

SYNC = wire.path_request(wire.SYNC, "/")


class Echo:
    """A fake session that echoes each request after a delay."""

    def __init__(self, delay_s: float, *, is_lost: bool = False) -> None:
        self.asked: list[bytes] = []
        self._delay_s = delay_s
        self._is_lost = is_lost

    def send_batch(self, requests: Sequence[bytes]) -> asyncio.Future[list[Reply]]:
        self.asked += requests
        future: asyncio.Future[list[Reply]] = asyncio.get_running_loop().create_future()
        if self._is_lost:
            future.set_exception(ConnectionLost())
        else:
            replies = [Reply(wire.OK, request) for request in requests]
            asyncio.get_running_loop().call_later(self._delay_s, future.set_result, replies)
        return future


@pytest.mark.parametrize("count", [0, 1, SHARE_MIN, SHARE_MIN + 1, 100])
async def test_parallel_reads_sync_first_and_keep_request_order(count: int) -> None:
    sessions = [Echo(0.003), Echo(0.002), Echo(0.001)]
    requests = [b"%d" % number for number in range(count)]
    replies = await ReaderPool(sessions).send_batch(requests)
    assert [reply.body for reply in replies] == requests
    busy = [session for session in sessions if session.asked]
    assert len(busy) == min(3, -(-count // SHARE_MIN))
    assert all(session.asked[0] == SYNC for session in busy)


async def test_session_loss_fails_a_parallel_read() -> None:
    readers = ReaderPool([Echo(0), Echo(0, is_lost=True)])
    with pytest.raises(ConnectionLost):
        await readers.send_batch([b""] * 2 * SHARE_MIN)
