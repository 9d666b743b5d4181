"""Tests that the four-letter commands produce ZooKeeper's exact output."""

import re
import weakref
from typing import Any, cast

import pytest
from tests.unit.admin.fake_node import build_view

from raftkeeper.admin.four_letter import COMMANDS, FourLetter
from raftkeeper.server.settings import FOUR_LETTER_WORDS

SERVER_BLOCK = """\
Latency min/avg/max: 0/0.1234/12
Received: 1234
Sent: 1240
Connections: 2
Outstanding: 0
Zxid: 0x100000004
Mode: standalone
Node count: 7
"""


COMMAND_CONNECTION = " /10.0.0.9:4000[0](queued=0,recved=1,sent=0)\n"
"""The output line that describes the connection on which the four-letter command was sent."""


def run_command(word: str) -> str:
    """Return the output of a four-letter command on a node with fixed metrics."""
    output = FourLetter(build_view()).execute(word.encode(), "10.0.0.9:4000")
    assert output is not None
    return "".join(output)


def test_whitelist_setting_lists_exactly_the_implemented_commands() -> None:
    assert sorted(COMMANDS) == sorted(FOUR_LETTER_WORDS)


def test_clrs_runs_the_garbage_collector() -> None:
    # A class refers to itself, so only the garbage collector can free it.
    garbage = weakref.ref(type("Unused", (), {}))
    assert run_command("clrs") == "ok"
    assert garbage() is None


def test_ruok_response_has_no_trailing_newline() -> None:
    assert run_command("ruok") == "imok"
    assert run_command("isro") == "rw"


def test_srvr_matches_zookeeper_format() -> None:
    first, _, rest = run_command("srvr").partition("\n")
    assert re.fullmatch(
        r"Zookeeper version: 3\.9\.\d+-raftkeeper-0\.1\.0, "
        r"built on \d{4}-\d\d-\d\d \d\d:\d\d UTC",
        first,
    )
    assert rest == SERVER_BLOCK


def test_stat_lists_clients_before_the_statistics() -> None:
    _, _, rest = run_command("stat").partition("\n")
    line = f"{COMMAND_CONNECTION} /127.0.0.1:50012[1](queued=0,recved=52,sent=53)\n"
    assert rest == f"Clients:\n{line}\n{SERVER_BLOCK}"


def test_cons_lists_connection_fields_in_zookeeper_order() -> None:
    assert run_command("cons") == (
        f"{COMMAND_CONNECTION} /127.0.0.1:50012[1](queued=0,recved=52,sent=53,sid=0x1000a2b3c4d0001,lop=PING,"
        "est=1700000000000,to=30000,lcxid=0x1f,lzxid=0x100000004,lresp=1234,llat=0,"
        "minlat=0,avglat=1,maxlat=17)\n\n"
    )


def test_dirs_has_the_names_of_zookeeper_and_of_clickhouse_keeper() -> None:
    names = [line.partition(": ")[0] for line in run_command("dirs").splitlines()]
    assert names == ["datadir_size", "logdir_size", "snapshot_dir_size", "log_dir_size"]


def test_mntr_includes_the_metrics_that_exporters_need() -> None:
    lines = [line.split("\t") for line in run_command("mntr").splitlines()]
    assert [line[0] for line in lines[:2]] == ["zk_version", "zk_server_state"]
    assert all(len(line) == 2 for line in lines)
    values = dict(lines)
    needed = (
        "zk_avg_latency zk_max_latency zk_min_latency zk_packets_received zk_packets_sent "
        "zk_num_alive_connections zk_outstanding_requests zk_znode_count zk_watch_count "
        "zk_ephemerals_count zk_approximate_data_size zk_open_file_descriptor_count "
        "zk_max_file_descriptor_count zk_p99_readlatency zk_cnt_updatelatency zk_sum_fsynctime"
    ).split()
    assert [name for name in needed if name not in values] == []
    assert (values["zk_avg_latency"], values["zk_cnt_readlatency"]) == ("0", "4")


def test_dump_lists_sessions_ephemerals_and_connections() -> None:
    assert run_command("dump") == (
        "SessionTracker dump:\n"
        "Session Sets (1)/(1):\n"
        "1 expire at Tue Nov 14 22:13:30 UTC 2023:\n"
        "\t0x1000a2b3c4d0001\n"
        "ephemeral nodes dump:\n"
        "Sessions with Ephemerals (1):\n"
        "0x1000a2b3c4d0001:\n"
        "\t/app/lock-0000000001\n"
        "Connections dump:\n"
        "Connections Sets (1)/(1):\n"
        "1 expire at Tue Nov 14 22:13:21 UTC 2023:\n"
        "\tip: /127.0.0.1:50012 sessionId: 0x1000a2b3c4d0001\n"
    )


def test_wchc_wchp_and_wchs_report_the_same_watches() -> None:
    assert run_command("wchc") == "0x1\n\t/a\n\t/b\n0x2\n\t/a\n\n"
    assert run_command("wchp") == "/a\n\t0x1\n\t0x2\n/b\n\t0x1\n\n"
    assert run_command("wchs") == "2 connections watching 2 paths\nTotal watches:3\n"


def test_csnp_reports_snapshot_index_or_failure() -> None:
    assert run_command("csnp") == "9\n"
    view = build_view()
    assert view.parts is not None
    view.parts.snapshotter.start = lambda: None  # type: ignore[method-assign]
    failed = "Failed to schedule snapshot creation task.\n"
    assert FourLetter(view).execute(b"csnp") == failed


def test_lgif_reports_log_positions() -> None:
    assert run_command("lgif").splitlines()[:3] == [
        "first_log_idx\t1",
        "first_log_term\t3",
        "last_log_idx\t9",
    ]


def test_conf_uses_zookeeper_keys_and_omits_secrets() -> None:
    keys = [line.partition("=")[0] for line in run_command("conf").splitlines()]
    assert keys[:3] == ["clientPort", "secureClientPort", "dataDir"]
    assert "digest" not in run_command("conf").lower()


def test_conf_of_a_member_ends_with_the_membership() -> None:
    view = build_view()
    config = b"server.1=a:2888:3888:participant;a:2181\nversion=7"
    cast("Any", view.parts).driver.reconfigs.config = config
    output = FourLetter(view).execute(b"conf") or ""
    assert output.endswith(f"\nmembership: \n{config.decode()}")


@pytest.mark.parametrize(
    ("word", "output", "scope"),
    [
        ("crst", "Connection stats reset.\n", "connections"),
        ("srst", "Server stats reset.\n", "server"),
    ],
)
def test_crst_and_srst_reset_statistics(word: str, output: str, scope: str) -> None:
    view = build_view()
    assert FourLetter(view).execute(word.encode()) == output
    assert view.parts is not None
    assert view.parts.engine.resets == [scope]  # type: ignore[attr-defined]


@pytest.mark.parametrize("word", ["wchc", "stmk"])
def test_disabled_or_unsupported_command_reports_not_in_whitelist(word: str) -> None:
    output = FourLetter(build_view(whitelist="srvr")).execute(word.encode())
    assert output == f"{word} is not executed because it is not in the whitelist.\n"


def test_unknown_bytes_are_not_treated_as_a_command() -> None:
    commands = FourLetter(build_view())
    assert [commands.execute(word) for word in (b"\0\0\0\x2d", b"abcd", b"\xff\xff\xff\xff")] == [
        None,
        None,
        None,
    ]


def test_stopping_node_reports_that_it_is_not_serving() -> None:
    view = build_view()
    view.stopping = "stopping"
    commands = FourLetter(view)
    assert commands.execute(b"srvr") == (
        "This ZooKeeper instance is not currently serving requests\n"
    )
    assert commands.execute(b"isro") == "null"


def test_clickhouse_commands_match_keeper_format() -> None:
    assert run_command("apiv") == "2"
    assert run_command("ftfl") == "filtered_list\t1\ncreate_ttl\t0\n"
    assert run_command("pfev").startswith("KeeperPacketsReceived\t1234\t")


def test_rcvr_response_refers_to_the_recover_command() -> None:
    assert "raftkeeper data recover" in run_command("rcvr")
