"""Tests for the source's member list and the user's commands."""

import asyncio
import os
from pathlib import Path

import pytest

from raftkeeper.client.errors import ClientError
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.takeover.control import ShellControl
from raftkeeper.migration.takeover.source_ensemble import read_source_config

THREE = "".join(f"server.{n}=zk-{n}:2888:3888;2181\n" for n in (1, 2, 3))
MEMBERS = [Member(n, f"zk-{n}", 2888) for n in (1, 2, 3)]


@pytest.mark.parametrize("is_dynamic", [False, True])
@pytest.mark.parametrize(
    ("text", "message"),
    [
        (THREE + "group.1=1:2:3", "sets group.1"),
        (THREE + "weight.1=2", "sets weight.1"),
        (THREE + "oraclePath=/oracle", "sets oraclePath"),
        (THREE.replace("3888;", "3888:observer;", 1), "lists 2 voters"),
        (THREE.replace("zk-2", "0.0.0.0"), "server.2 has the wildcard address"),
        (THREE + "server.4=zk-4", "expected a value such as"),
    ],
)
def test_unsupported_member_list_is_refused(
    tmp_path: Path, text: str, message: str, is_dynamic: bool
) -> None:
    (tmp_path / "zoo.cfg").write_text("dynamicConfigFile=members" if is_dynamic else text)
    (tmp_path / "members").write_text(text)
    with pytest.raises(ClientError, match=message):
        read_source_config(tmp_path / "zoo.cfg")


def test_member_list_includes_observers(tmp_path: Path) -> None:
    (tmp_path / "zoo.cfg").write_text(THREE + "server.4=[::1]:2888:3888:observer")
    observer = Member(4, "::1", 2888, votes=False)
    expected = [member._replace(election_port=3888) for member in (*MEMBERS, observer)]
    assert read_source_config(tmp_path / "zoo.cfg") == expected


async def test_failed_command_is_reported_after_the_others_have_ended(tmp_path: Path) -> None:
    stop = f"test {{id}} != 1 || {{ echo denied; exit 7; }}; sleep 0.1; touch {tmp_path}/{{host}}"
    with pytest.raises(ClientError, match="exited with code 7: denied"):
        await ShellControl(stop, "").stop(MEMBERS)
    assert sorted(os.listdir(tmp_path)) == ["zk-2", "zk-3"]  # noqa: PTH208


async def test_canceled_command_is_killed_with_its_children(tmp_path: Path) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")
    stop = asyncio.create_task(ShellControl(f"sleep 600 > {pipe} & wait", "").stop(MEMBERS[:1]))
    with await asyncio.to_thread(pipe.open) as reader:
        stop.cancel()
        await asyncio.wait([stop])
        assert await asyncio.to_thread(reader.read) == ""


async def test_command_that_is_canceled_while_it_starts_is_killed_with_its_children(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")
    create, canceled = asyncio.create_subprocess_shell, asyncio.Event()

    async def create_slowly(line: str, **options: object) -> object:
        process = await create(line, **options)
        await canceled.wait()
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_shell", create_slowly)
    line = f"{{ sleep 60; echo survived; }} > {pipe} & wait"
    stop = asyncio.create_task(ShellControl(line, "").stop(MEMBERS[:1]))
    with await asyncio.to_thread(pipe.open) as reader:
        stop.cancel()
        canceled.set()
        await asyncio.wait([stop])
        assert await asyncio.to_thread(reader.read) == ""
