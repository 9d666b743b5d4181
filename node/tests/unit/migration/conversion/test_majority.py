"""Tests that a conversion needs the directories of a majority of the source's voters."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
from tests.unit.migration.conversion.test_members import EPOCH, write_zookeeper
from tests.unit.migration.conversion.zookeeper_files import Server, snapshot

from raftkeeper.cli.main import main


def servers(voters: int, observers: int = 0) -> str:
    roles = ["participant"] * voters + ["observer"] * observers
    return "".join(f"server.{n}=zk{n}:2888:3888:{role}\n" for n, role in enumerate(roles, 1))


def write_member(directory: Path, membership: str, myid: int | None) -> str:
    write_zookeeper(directory / "version-2", writes=1, epoch=1)
    server = Server(zxid=EPOCH)
    config = replace(server.tree["/zookeeper/config"], data=membership.encode())
    tree = server.tree | {"/zookeeper/config": config}
    (directory / "version-2/snapshot.0").write_bytes(snapshot(tree.items(), {}, server.acls))
    if myid is not None:
        (directory / "myid").write_text(f"{myid}\n")
    return str(directory)


@pytest.mark.parametrize(
    ("membership", "ids", "options", "is_converted"),
    [
        (servers(1), [1], [], True),
        (servers(3), [1], [], False),
        (servers(3), [1], ["--acknowledge-data-loss"], True),
        (servers(3), [1, 3], [], True),
        (servers(3), [None, None], [], True),
        (servers(3), [1, 1], [], False),
        (servers(3), [1, 9], [], False),
        (servers(4), [1, 2], [], False),
        (servers(5), [1, 2], [], False),
        (servers(5), [1, 2, 5], [], True),
        (servers(3, observers=2), [1, 4, 5], [], False),
        (servers(3, observers=2), [1, None], [], False),
        (servers(3, observers=2), [1, 2], [], True),
        (servers(3) + "group.1=1:2:3\nweight.1=5\n", [2, 3], [], False),
        # ZooKeeper 3.4 does not record its members.
        ("", [1, 2], [], False),
        ("", [1, 2], ["--voters", "3"], True),
        ("", [1, 2, 3], [], True),
        ("", [1, 2, 3], ["--voters", "7"], False),
    ],
)
def test_conversion_needs_a_majority_of_the_voters(
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    membership: str,
    ids: list[int | None],
    options: list[str],
    *,
    is_converted: bool,
) -> None:
    sources = [write_member(tmp_path / str(n), membership, myid) for n, myid in enumerate(ids)]
    command = ["data", "convert", *sources, "--to", str(tmp_path / "new"), *options]
    assert main([*command, "--dry-run"]) == 0
    assert main(command) == (0 if is_converted else 1)
    assert (tmp_path / "new").exists() == is_converted
    assert ("--acknowledge-data-loss" in capsys.readouterr().err) != is_converted


@pytest.mark.parametrize("myid", [None, 1])
def test_standalone_server_that_began_from_an_export_needs_no_flag(
    tmp_path: Path, myid: int | None
) -> None:
    source = write_member(tmp_path / "old", "", myid)
    (tmp_path / "old/version-2/currentEpoch").unlink()
    assert main(["data", "convert", source, "--to", str(tmp_path / "new")]) == 0


def test_position_tells_the_operator_what_it_needs(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    source = write_member(tmp_path, servers(5, observers=1), 6)
    assert main(["import", "position", source, "--json"]) == 0
    result = json.loads(capsys.readouterr().out)
    assert (result["member"], result["votes"], result["needed"]) == (6, False, 3)
