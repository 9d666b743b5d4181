"""Tests that ClickHouse's logs get their exact counter from a source that hides it, or else a warning."""

import re

import pytest
from tests.unit.migration.fake_server import FakeServer, create, publish_settings
from tests.unit.migration.znode_copy.test_counters import KEEPER, imitate_keeper, take_number
from tests.unit.migration.znode_copy.test_other_servers import migrate

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Reply
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.znode_copy.phases import MigrationOptions, ZnodeCopy
from raftkeeper.migration.znode_copy.supervised import run_copy
from raftkeeper.protocol import wire

ADVICE = "start all replicas together"
LOGS = [("/a/log", "log-"), ("/a/ddl", "query-"), ("/a/renamed_queue", "query-")]


def stat_of(server: FakeServer, path: str) -> wire.Stat:
    return wire.parse_stat(server.client.call(wire.read_request(wire.EXISTS, path)).body)


def append(server: FakeServer, *prefixes: str) -> None:
    """Create a sequential znode with each prefix, in one transaction."""
    header = wire.MULTI_HEADER.pack(wire.CREATE, False, -1)
    parts = [header + wire.create_body(prefix, b"", wire.SEQUENTIAL) for prefix in prefixes]
    request = wire.request(wire.MULTI, b"".join(parts) + wire.MULTI_END)
    assert server.client.call(request).error == wire.OK


def delete(server: FakeServer, path: str) -> None:
    assert server.client.call(wire.delete_request(path)).error == wire.OK


def create_log(source: FakeServer, path: str = "/a/log", prefix: str = "log-") -> None:
    """Create a log on Keeper that has the entries 10 to 19, of which the last is newer than every deletion."""
    source.commands[b"srvr"] = KEEPER
    create(source.client, path, b"")
    for number in range(20):
        if number >= 10:
            delete(source, f"{path}/{prefix}{number - 10:010}")
        append(source, f"{path}/{prefix}")


@pytest.mark.parametrize("is_converted", [False, True])
@pytest.mark.parametrize(("path", "prefix"), LOGS)
async def test_log_has_no_gap(
    source: FakeServer, target: FakeServer, path: str, prefix: str, *, is_converted: bool
) -> None:
    create_log(source, path, prefix)
    if is_converted:
        imitate_keeper(source, path, {"cversion": 20})
    outcome = await migrate(source, target)
    assert outcome.is_done
    assert take_number(target, path) == 20
    assert ADVICE not in outcome.as_text()


async def test_log_that_is_copied_alone_has_no_gap(source: FakeServer, target: FakeServer) -> None:
    create_log(source)
    options = MigrationOptions(source.server, target.server, "/a/log", cutover=True)
    assert (await ZnodeCopy(options, lambda _: None).run()).is_done
    assert take_number(target, "/a/log") == 20


async def test_older_child_of_another_kind_leaves_no_gap(
    source: FakeServer, target: FakeServer
) -> None:
    create_log(source)
    create(source.client, "/a/log/note", b"")
    append(source, "/a/log/log-")
    assert not (await migrate(source, target)).findings.log_gaps
    assert take_number(target, "/a/log") == 22


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(("path", "prefix"), LOGS)
async def test_log_without_its_newest_entry_gets_the_bound_and_a_warning(
    source: FakeServer, target: FakeServer, path: str, prefix: str, *, dry_run: bool
) -> None:
    create_log(source, path, prefix)
    pzxid = stat_of(source, path).pzxid
    delete(source, f"{path}/{prefix}0000000019")
    imitate_keeper(source, path, {"cversion": 21, "pzxid": pzxid})
    options = MigrationOptions(source.server, target.server, dry_run=dry_run, cutover=True)
    migration = ZnodeCopy(options, print)
    outcome = await migration.run()
    assert outcome.as_json()["log_gaps"] == {"count": 1, "first": {path: "continues at 33"}}
    assert [objection.name for objection in migration.objections()] == ["log_gaps"]
    assert ADVICE in outcome.as_text()
    if not dry_run:
        assert outcome.is_done
        assert take_number(target, path) == 33


async def test_deleted_entry_of_the_last_transaction_keeps_its_number(
    source: FakeServer, target: FakeServer
) -> None:
    create_log(source)
    append(source, "/a/log/log-", "/a/log/log-")
    imitate_keeper(source, "/a/log", {"pzxid": stat_of(source, "/a/log").pzxid})
    delete(source, "/a/log/log-0000000021")
    assert "/a/log" in (await migrate(source, target)).findings.log_gaps
    assert take_number(target, "/a/log") >= 22


@pytest.mark.parametrize("is_unreadable", [False, True])
async def test_other_child_of_the_last_transaction_keeps_its_number(
    source: FakeServer, target: FakeServer, *, is_unreadable: bool
) -> None:
    create_log(source)
    append(source, "/a/log/log-", "/a/log/other-")
    imitate_keeper(source, "/a/log", {"cversion": 22})
    if is_unreadable:
        hide(source, "/a/log/other-0000000021")
    assert "/a/log" in (await migrate(source, target)).findings.log_gaps
    assert take_number(target, "/a/log") >= 22


def hide(source: FakeServer, path: str) -> None:
    """Make a znode look as if it was deleted after its parent was listed."""
    call, read = source.call, wire.path_request(wire.GET_ACL, path)
    source.call = lambda request: Reply(wire.NO_NODE, b"") if request == read else call(request)


async def test_entry_that_is_deleted_during_the_scan_proves_nothing(
    source: FakeServer, target: FakeServer
) -> None:
    create_log(source)
    hide(source, "/a/log/log-0000000019")
    assert "/a/log" in (await migrate(source, target)).findings.log_gaps


@pytest.mark.parametrize(
    ("path", "is_log"), [("/a/log", True), ("/a/ddl", True), ("/a/queue", False)]
)
async def test_emptied_log_gets_a_warning(
    source: FakeServer, target: FakeServer, path: str, *, is_log: bool
) -> None:
    source.commands[b"srvr"] = KEEPER
    create(source.client, path, b"")
    take_number(source, path)
    assert (path in (await migrate(source, target)).findings.log_gaps) == is_log


async def test_gap_must_be_accepted_and_is_in_the_summary(
    source: FakeServer, target: FakeServer
) -> None:
    source.commands[b"srvr"] = KEEPER
    for path in ("/a/ddl", "/a/log"):
        create(source.client, path, b"")
        take_number(source, path)
    publish_settings(target)
    options = MigrationOptions(source.server, target.server, resume=True, cutover=True)
    preflight = Preflight(target.server, print, is_unattended=True)
    with pytest.raises(ClientError, match=r"failed on \[log_gaps\]"):
        await run_copy(ZnodeCopy(options, print), preflight)
    preflight.accepted = ["log_gaps"]
    summary = await run_copy(ZnodeCopy(options, print), preflight)
    assert re.search(f"{ADVICE}.*: /a/(ddl|log) and 1 more;", summary)


async def test_unused_log_gets_no_warning(source: FakeServer, target: FakeServer) -> None:
    source.commands[b"srvr"] = KEEPER
    create(source.client, "/a/log", b"")
    assert not (await migrate(source, target)).findings.log_gaps


async def test_new_entry_before_the_cutover_closes_the_gap(
    source: FakeServer, target: FakeServer
) -> None:
    create_log(source)
    take_number(source, "/a/log")
    outcome = await migrate(source, target, lambda: append(source, "/a/log/log-"))
    assert outcome.is_done
    assert not outcome.findings.log_gaps
    assert take_number(target, "/a/log") == 22


async def test_log_that_is_deleted_before_the_cutover_gets_no_warning(
    source: FakeServer, target: FakeServer
) -> None:
    source.commands[b"srvr"] = KEEPER
    create(source.client, "/a/log", b"")
    take_number(source, "/a/log")
    outcome = await migrate(source, target, lambda: delete(source, "/a/log"))
    assert not outcome.findings.log_gaps


def create_database(source: FakeServer, logs_to_keep: bytes) -> None:
    """Make /a a Replicated database on Keeper, whose last query has the number 19."""
    source.commands[b"srvr"] = KEEPER
    create(source.client, "/a/logs_to_keep", logs_to_keep)
    create(source.client, "/a/counter", b"")
    create(source.client, "/a/log", b"")
    for _ in range(20):
        create(source.client, f"/a/log/query-{take_number(source, '/a/counter'):010}", b"")


@pytest.mark.parametrize("is_query_running", [False, True])
async def test_replicated_database_has_no_gap(
    source: FakeServer, target: FakeServer, *, is_query_running: bool
) -> None:
    create_database(source, b"10")
    if is_query_running:
        create(source.client, "/a/counter/cnt-0000000020", b"")
    delete(source, "/a/log/query-0000000000")
    outcome = await migrate(source, target)
    assert outcome.is_done
    assert not outcome.findings.log_gaps
    assert take_number(target, "/a/counter") == take_number(source, "/a/counter")


@pytest.mark.parametrize("logs_to_keep", [b"1000", b"not a database"])
async def test_interrupted_query_leaves_a_harmless_gap(
    source: FakeServer, target: FakeServer, logs_to_keep: bytes
) -> None:
    create_database(source, logs_to_keep)
    take_number(source, "/a/counter")
    outcome = await migrate(source, target)
    assert outcome.is_done
    assert ("/a/counter" in outcome.findings.log_gaps) == logs_to_keep.isdigit()
    assert take_number(target, "/a/counter") == 84


async def test_gap_that_would_lose_database_replicas_is_refused(
    source: FakeServer, target: FakeServer
) -> None:
    create_database(source, b"100")
    take_number(source, "/a/counter")
    with pytest.raises(ClientError, match=r"'/a/counter'.* from 19 to 84"):
        await migrate(source, target)
