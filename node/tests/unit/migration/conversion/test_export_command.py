"""Tests which members' directories `raftkeeper data export` accepts, and which one it selects."""

import json
import shutil
from pathlib import Path

import pytest
from tests.unit.migration.fake_server import bootstrapped_engine, superuser

from raftkeeper.cli.main import main
from raftkeeper.raft import Membership
from raftkeeper.server.state.forced_recovery import begin_in
from raftkeeper.storage import Identity
from raftkeeper.storage.data_faults import DataFault, write_fault
from raftkeeper.storage.files import RealFiles
from raftkeeper.storage.hard_state import HardStateFile, LogPosition
from raftkeeper.storage.layout import DIVERGED, HARD_STATE
from raftkeeper.transfer.import_format import CONTROL, HOLD
from raftkeeper.transfer.importer import Importer

THREE = Membership.of([1, 2, 3], learners=[4])
JOINT = Membership.of([3, 4, 5], outgoing=[1, 2, 3])


def member(
    root: Path,
    number: int,
    membership: Membership = THREE,
    position: tuple[int, int] = (1, 1),
    cluster_id: bytes = b"c" * 16,
) -> Path:
    """Write a data directory that ends at the (term, index) of `position`."""
    engine, path, (term, last) = bootstrapped_engine(), root / str(number), position
    for index in range(2, last + 1):
        engine.apply(index, b"", 0)
    begin_in(path, engine, Identity(cluster_id, number, b"i" * 16), membership, term)
    return path


def export(root: Path, *arguments: object) -> bool:
    code = main(["data", "export", *map(str, arguments), "--to", str(root / "exported")])
    assert (root / "exported").exists() == (code == 0)
    return code == 0


@pytest.mark.parametrize(
    ("membership", "numbers", "is_enough"),
    [
        (THREE, [1], False),
        (THREE, [1, 4], False),
        (THREE, [1, 3], True),
        (JOINT, [1, 2, 3], False),
        (JOINT, [3, 4, 5], False),
        (JOINT, [2, 3, 4], True),
    ],
)
def test_export_requires_a_quorum(
    tmp_path: Path, membership: Membership, numbers: list[int], is_enough: bool
) -> None:
    assert export(tmp_path, *(member(tmp_path, n, membership) for n in numbers)) == is_enough


def test_exported_snapshot_is_private(tmp_path: Path) -> None:
    """The file contains every znode, whatever its ACL."""
    assert export(tmp_path, member(tmp_path, 1), member(tmp_path, 2))
    (snapshot,) = (tmp_path / "exported").glob("*/snapshot.*")
    assert snapshot.stat().st_mode & 0o777 == 0o600


def test_quorum_is_that_of_the_most_recent_membership(tmp_path: Path) -> None:
    newer = member(tmp_path, 3, Membership.of([3, 4, 5]), (1, 9))
    assert not export(tmp_path, member(tmp_path, 1), member(tmp_path, 2), newer)


def test_higher_term_beats_a_longer_log(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    members = [member(tmp_path, n, THREE, at) for n, at in enumerate([(1, 9), (2, 5), (2, 4)], 1)]
    assert export(tmp_path, *members)
    assert f"{members[1]}: term 2, index 5 (selected)" in capsys.readouterr().out


def test_quorum_cannot_be_made_up(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first, without_log = member(tmp_path, 1), member(tmp_path, 3)
    shutil.rmtree(without_log / "log")
    for second, error in (
        (first, "is listed twice"),
        (shutil.copytree(first, tmp_path / "copy"), "only of members [1]"),
        (member(tmp_path, 2, cluster_id=b"d" * 16), "not from the same ensemble"),
        (without_log, "You can omit"),
    ):
        assert not export(tmp_path, first, second)
        assert error in capsys.readouterr().err


@pytest.mark.parametrize(("other_index", "is_enough"), [(8, False), (9, True)])
def test_member_that_lost_entries_counts_only_if_the_export_has_them(
    tmp_path: Path, other_index: int, is_enough: bool
) -> None:
    truncated = member(tmp_path, 2, THREE, (1, 8))
    files = RealFiles()
    hard_state = HardStateFile.open(files, truncated / HARD_STATE)
    hard_state.rewrite(files, hard_state.mark._replace(lost_tail=LogPosition(1, 9)))
    files.close(hard_state.fd)
    other = member(tmp_path, 3, THREE, (1, other_index))
    assert export(tmp_path, truncated, other) == is_enough


@pytest.mark.parametrize("is_backup", [False, True])
def test_incomplete_data_is_exported_with_a_warning_in_a_new_epoch(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], is_backup: bool
) -> None:
    path = member(tmp_path, 1)
    source = path.glob("snapshots/*.snap") if is_backup else (path, "--acknowledge-data-loss")
    assert export(tmp_path, *source, "--json")
    result = json.loads(capsys.readouterr().out)
    assert result["warnings"]
    epoch, counter = divmod(int(result["file"].rpartition(".")[2], 16), 1 << 32)
    assert int(result["zxid"], 16) >> 32 < epoch < 1 << 21
    assert counter == 0


def test_diverged_member_is_refused_even_if_data_loss_is_acknowledged(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    behind, diverged = member(tmp_path, 1), member(tmp_path, 2, THREE, (1, 9))
    write_fault(RealFiles(), diverged / DIVERGED, b"i" * 16, DataFault("its digest differs"))
    assert not export(tmp_path, behind, diverged, "--acknowledge-data-loss")
    assert f"cannot export {diverged}: its digest differs" in capsys.readouterr().err


@pytest.mark.parametrize("is_backup", [False, True])
async def test_unfinished_migration_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], is_backup: bool
) -> None:
    engine, path = bootstrapped_engine(), tmp_path / "held"
    importer = await Importer.begin(superuser(engine), 0, None)
    await importer.write([(CONTROL, HOLD)])
    begin_in(path, engine, Identity(b"c" * 16, 1, b"i" * 16), Membership.of([1]), 1)
    source = next(path.glob("snapshots/*.snap")) if is_backup else path
    assert not export(tmp_path, source, "--acknowledge-data-loss")
    assert f"{source} holds an unfinished migration" in capsys.readouterr().err
