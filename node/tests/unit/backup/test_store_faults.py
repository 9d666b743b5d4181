"""Tests backups in stores that are busy, lose replies, archive objects or accept only some writes."""

import itertools
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
from tests.unit.backup.faulty_store import Exchange, faulty_store
from tests.unit.backup.test_repository import RECORD

from raftkeeper.backup import object_store
from raftkeeper.backup.repository import BackupError, open_repository, read_listing
from raftkeeper.backup.selection import find_backup
from raftkeeper.cli.main import main

PART_BYTES = 4096
LOCATION = "s3://bucket/zoo"


@pytest.fixture(autouse=True)
def _small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_store, "RETRY_DELAY_S", 0.001)
    monkeypatch.setattr(object_store, "PART_BYTES", PART_BYTES)


@pytest.fixture(params=[PART_BYTES, 3 * PART_BYTES], ids=["one-part", "multipart"])
def round_trip(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> Callable[[Callable[[Exchange], None]], None]:
    """Return a function that stores, lists, fetches and deletes a backup in a store with a fault."""
    file, copy = tmp_path / "file", tmp_path / "copy"
    file.write_bytes(random.Random(1).randbytes(request.param))

    def check(respond: Callable[[Exchange], None]) -> None:
        with faulty_store(monkeypatch, respond) as objects:
            repository, _ = open_repository(LOCATION)
            repository.store(RECORD, file)
            assert read_listing(repository).records == {RECORD.name: RECORD}
            repository.fetch(RECORD.name, copy)
            assert copy.read_bytes() == file.read_bytes()
            repository.delete(RECORD.name)
            assert not objects

    return check


def test_busy_store_is_waited_for(round_trip: Callable[..., None]) -> None:
    attempts: Counter[str] = Counter()

    def respond(exchange: Exchange) -> None:
        attempts[exchange.requestline] += 1
        if attempts[exchange.requestline] <= 12:
            exchange.fail(503, "SlowDown")
        else:
            exchange.serve()

    round_trip(respond)


def test_lost_replies_do_not_fail_a_backup(round_trip: Callable[..., None]) -> None:
    seen = set()

    def respond(exchange: Exchange) -> None:
        exchange.is_reply_lost = exchange.requestline not in seen
        seen.add(exchange.requestline)
        exchange.serve()

    round_trip(respond)


def test_download_is_resumed_as_long_as_it_advances(
    round_trip: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    def respond(exchange: Exchange) -> None:
        if exchange.command == "GET" and exchange.key:
            exchange.sent_bytes_max = 200
        exchange.serve()

    monkeypatch.setattr(object_store, "PATIENCE_S", 0)
    round_trip(respond)


@pytest.mark.parametrize(
    ("needs_checksum", "conditional_status"), list(itertools.product((True, False), (0, 400, 501)))
)
def test_store_gets_the_kind_of_write_that_it_accepts(
    round_trip: Callable[..., None], needs_checksum: bool, conditional_status: int
) -> None:
    def respond(exchange: Exchange) -> None:
        if exchange.command == "PUT" and bool(exchange.checksums) != needs_checksum:
            exchange.fail(400, "InvalidRequest")
        elif conditional_status and "If-None-Match" in exchange.headers:
            exchange.fail(conditional_status, "NotImplemented")
        else:
            exchange.serve()

    round_trip(respond)


def test_upload_that_is_never_completed_fails(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def respond(exchange: Exchange) -> None:
        if exchange.command == "POST" and "uploadId" in exchange.query:
            exchange.objects[exchange.key] = b"x" * 2 * PART_BYTES  # another process was faster
            exchange.fail(404, "NoSuchUpload")
        else:
            exchange.serve()

    (tmp_path / "file").write_bytes(bytes(2 * PART_BYTES))
    with faulty_store(monkeypatch, respond), pytest.raises(BackupError, match="NoSuchUpload"):
        open_repository(LOCATION)[0].store(RECORD, tmp_path / "file")


@pytest.mark.parametrize(("status", "code"), [(403, "InvalidObjectState"), (409, "BlobArchived")])
def test_archived_record_is_skipped_only_if_it_is_older(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, status: int, code: str
) -> None:
    archived = ""

    def respond(exchange: Exchange) -> None:
        if exchange.command == "GET" and exchange.key.startswith(f"zoo/{archived}."):
            exchange.fail(status, code)
        else:
            exchange.serve()

    (tmp_path / "file").write_bytes(b"snap")
    with faulty_store(monkeypatch, respond):
        repository, _ = open_repository(LOCATION)
        for index, name in enumerate("abc"):
            repository.store(replace(RECORD, name=name, index=index), tmp_path / "file")
        archived = "c"
        with pytest.raises(
            BackupError, match=rf"c may be the newest.*{code}.*zoo/b\.snap"
        ) as raised:
            find_backup(LOCATION)
        assert "already exists" not in str(raised.value)
        archived = "a"
        assert find_backup(LOCATION)[1] == "c"
        assert main(["backup", "list", LOCATION]) == 0
        assert main(["backup", "delete", f"{LOCATION}/a.snap", "--sha256", RECORD.sha256]) == 1
        assert main(["backup", "delete", f"{LOCATION}/a.snap"]) == 0
        assert repository.names() == ["b", "c"]


def test_outage_is_not_taken_for_an_unreadable_record(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def respond(exchange: Exchange) -> None:
        if exchange.key:
            exchange.fail(503, "SlowDown")
        else:
            exchange.serve()

    monkeypatch.setattr(object_store, "PATIENCE_S", 0)
    with faulty_store(monkeypatch, respond) as objects:
        objects |= {"zoo/a.snap": b"snap", "zoo/a.snap.json": RECORD.encode()}
        with pytest.raises(BackupError, match="SlowDown"):
            read_listing(open_repository(LOCATION)[0])
