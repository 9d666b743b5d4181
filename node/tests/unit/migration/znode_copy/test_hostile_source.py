"""Tests of malformed responses and dangerous names from a migration's source."""

from unittest.mock import AsyncMock

import pytest

from raftkeeper.cli.migrate import log
from raftkeeper.client.errors import ClientError
from raftkeeper.protocol import wire
from raftkeeper.transfer.findings import PathReport
from raftkeeper.transfer.reading import TreeReader


@pytest.mark.parametrize("body", [b"", b"\0\0\0\2" + wire.buffer(b"a")])
async def test_malformed_child_list_is_reported(body: bytes) -> None:
    session = AsyncMock(send_batch=AsyncMock(return_value=[(wire.OK, body)]))
    with pytest.raises(ClientError, match="malformed"):
        await TreeReader(session).names(["/"], PathReport())


def test_names_are_escaped_in_a_pipe(capsys: pytest.CaptureFixture[str]) -> None:
    report = PathReport()
    report.add("/a\x1b[2J\nOK")
    assert report.lines() == [r"  /a\x1b[2J\nOK"]
    log("/a\x1b[2J")
    assert capsys.readouterr().err == "/a\\x1b[2J\n"
