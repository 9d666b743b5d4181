"""Tests for the `status` command, with canned responses to the four-letter commands."""

import json
import re

import pytest

from raftkeeper.cli.main import main
from raftkeeper.cli.status import format_metric
from raftkeeper.client import health, probes
from raftkeeper.server.clients.startup_responder import NOT_SERVING

Servers = dict[str, dict[str, object]]


@pytest.fixture
def servers(monkeypatch: pytest.MonkeyPatch) -> Servers:
    """Return the metrics of each server in a healthy three-member ensemble, keyed by client address."""
    servers: Servers = {
        "zk-1:2181": {"server_state": "follower"},
        "zk-2:2181": {"server_state": "leader", "quorum_size": 3, "synced_followers": 2},
        "zk-3:2181": {"server_state": "follower"},
    }
    members = "".join(f"server.{n}=zk-{n}:2888:3888:participant;zk-{n}:2181\n" for n in (1, 2, 3))

    def send_command(address: str, command: str, _timeout_s: float, _tls: object) -> str:
        if address not in servers:
            raise probes.ProbeError(f"cannot reach {address}")
        if "refuses" in servers[address]:
            raise probes.Refused("Connection refused")
        if command == servers[address].get("forbids"):
            return f"{command} is not executed because it is not in the whitelist.\n"
        if command == "envi" and "problems" in servers[address]:
            kinds = servers[address].get("kinds")
            line = f"raftkeeper.problem_kinds={kinds}\n" if kinds else ""
            return f"raftkeeper.problems={servers[address]['problems']}\n{line}"
        if "state" in servers[address]:
            state = f"raftkeeper.state={servers[address]['state']}\nraftkeeper.reason=why\n"
            state += f"raftkeeper.members=serverId={address[3]} {' '.join(members.split())}\n"
            return state if command == "envi" else NOT_SERVING
        if command == "conf":
            return f"serverId={address[3]}\nmembership: \n{members}version=1"
        return "".join(f"zk_{name}\t{value}\n" for name, value in servers[address].items())

    monkeypatch.setattr(probes, "send_command", send_command)
    return servers


def status(capsys: pytest.CaptureFixture[str], *flags: str, exit_code: int = 0) -> list[str]:
    assert main(["status", "--server", "zk-1:2181", *flags]) == exit_code
    lines = capsys.readouterr().out.splitlines()
    assert "--json" in flags or max(map(len, lines)) <= 80
    return lines


@pytest.mark.usefixtures("servers")
def test_status_prints_a_health_summary_and_then_the_members(
    capsys: pytest.CaptureFixture[str],
) -> None:
    verdict, _, _, *rows = status(capsys)
    assert verdict == "Healthy: 3 of 3 voters in sync"
    roles = [row.split()[:2] for row in rows]
    assert roles == [["1", "follower"], ["2", "leader"], ["3", "follower"]]


def test_status_finds_members_that_advertise_no_address_on_their_peer_hosts(
    servers: Servers, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    send = probes.send_command
    monkeypatch.setattr(
        probes, "send_command", lambda *request: re.sub(r";zk-\d:2181", "", send(*request))
    )
    assert status(capsys)[0] == "Healthy: 3 of 3 voters in sync"
    del servers["zk-3:2181"]
    assert status(capsys)[0].startswith("Healthy"), "a failed guess is no finding"
    del servers["zk-2:2181"]
    assert status(capsys)[0].startswith("Unknown: only 1 of 3 voters responded")


def test_status_goes_by_the_kind_of_a_problem_and_not_by_its_words(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    servers["zk-2:2181"]["problems"] = '[["member-lagging", "nothing commits without member 3", 3]]'
    assert status(capsys)[0].startswith("Degraded: nothing commits")
    servers["zk-2:2181"]["kinds"] = '["writes_wait"]'
    assert status(capsys, exit_code=1)[0].startswith("Unavailable: nothing commits")


def test_status_is_degraded_when_a_follower_is_down(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    del servers["zk-3:2181"]
    servers["zk-2:2181"]["synced_followers"] = 1
    lines = status(capsys)
    assert lines[0].startswith("Degraded: member 3 is unreachable (cannot reach zk-3:2181)")
    assert lines[2] == "- 2 of 3 voters in sync, 2 needed; see docs/runbook/member-down.md"


def test_status_is_degraded_if_a_member_in_sync_refuses_connections(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    servers["zk-3:2181"] = {"refuses": True}
    assert status(capsys)[0].startswith("Degraded: member 3 is unreachable (Connection refused)")


def test_status_is_unknown_through_a_tunnel_that_reaches_no_advertised_address(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    def verdict(address: str) -> str:
        assert main(["status", "--server", address]) == 0
        return capsys.readouterr().out.split(":")[0]

    leader = servers["to-2:2181"] = servers["zk-2:2181"]
    servers["to-1:2181"], servers["zk-3:2181"] = servers["zk-1:2181"], {"refuses": True}
    assert verdict("to-2:2181") == "Degraded", "only one of the other two refuses"
    assert verdict("to-1:2181,to-2:2181") == "Degraded", "one refusal says nothing about the others"
    servers["zk-1:2181"] = {"refuses": True}
    assert verdict("to-2:2181") == "Unknown"
    assert verdict("zk-2:2181") == "Degraded", "an advertised address responds"
    leader["synced_followers"] = 1
    assert verdict("to-2:2181") == "Degraded"


@pytest.mark.parametrize("given", ["zk-1:2181", "zk-3:2181", "zk-1:2181,zk-2:2181,zk-3:2181"])
@pytest.mark.parametrize("lost_client_address", [";zk-3:2181", ""])
@pytest.mark.parametrize(
    ("role", "advice"), [("observer", "replace 3 4"), ("participant", "remove 3")]
)
def test_status_lists_a_lost_voter_and_the_member_at_its_address_once(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    *,
    given: str,
    lost_client_address: str,
    role: str,
    advice: str,
) -> None:
    ids = {"zk-1:2181": 1, "zk-2:2181": 2, "zk-3:2181": 4}
    members = (
        "server.1=zk-1:2888:3888:participant;zk-1:2181\n"
        "server.2=zk-2:2888:3888:participant;zk-2:2181\n"
        f"server.3=zk-3:2888:3888:participant{lost_client_address}\n"
        f"server.4=zk-3:2888:3888:{role};zk-3:2181\n"
    )

    def send_command(address: str, command: str, *_: object) -> str:
        if command == "mntr":
            return "zk_server_state\tfollower\n"
        return f"serverId={ids[address]}\n{members}"

    monkeypatch.setattr(probes, "send_command", send_command)
    report = json.loads("".join(status(capsys, "--json", "--server", given)))
    states = [(member["id"], member["state"]) for member in report["members"]]
    assert states == [(1, "serving"), (2, "serving"), (3, None), (4, "serving")]
    assert report["reason"].endswith(f"run `raftkeeper member {advice}`")


def test_members_that_share_only_a_client_address_are_not_taken_for_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    members = "".join(f"server.{n}=zk-{n}:2888:3888:participant;balancer:2181\n" for n in (1, 2, 3))

    def send_command(_address: str, command: str, *_: object) -> str:
        return "zk_server_state\tfollower\n" if command == "mntr" else f"serverId=1\n{members}"

    monkeypatch.setattr(probes, "send_command", send_command)
    assert all(report.responded for report in probes.probe_ensemble(["balancer:2181"], 60))


def test_closed_port_counts_as_a_refusal() -> None:
    (report,) = probes.probe_ensemble(["127.0.0.1:1"], 60)
    assert report.refused


def test_status_learns_from_the_leader_that_a_member_with_a_closed_port_is_catching_up(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    message = "member 3 is catching up: replaying the log (42%)"
    servers["zk-3:2181"] = {"refuses": True}
    servers["zk-2:2181"]["problems"] = json.dumps([["member-lagging", message, 3]])
    report = json.loads("".join(status(capsys, "--json")))
    assert [one["message"] for one in report["problems"]] == [message]


def test_status_is_healthy_if_only_the_cli_cannot_reach_a_member(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    del servers["zk-3:2181"]
    assert (
        status(capsys)[0] == "Healthy: 3 of 3 voters in sync; not reached, so not checked: member 3"
    )


@pytest.mark.parametrize("member", [2, 3], ids=["leader", "follower"])
@pytest.mark.parametrize(
    ("forbids", "why"),
    [("envi", "four_letter.whitelist"), ("mntr", "four_letter.whitelist"), ("conf", "envi got no")],
)
def test_status_is_unknown_if_a_member_does_not_reveal_its_problems(
    servers: Servers, capsys: pytest.CaptureFixture[str], member: int, forbids: str, why: str
) -> None:
    servers[f"zk-{member}:2181"] |= {"version": "3.9.7-raftkeeper-1", "forbids": forbids}
    lines = status(capsys)
    assert lines[0].startswith(f"Unknown: not checked, because {why}")
    assert f"(member {member})" in " ".join(lines)

    servers["zk-1:2181"]["memory_alarm"] = 1
    report = json.loads("".join(status(capsys, "--json")))
    assert report["health"] == "degraded"
    assert [one["runbook"] for one in report["problems"]] == ["memory-alarm", "not-checked"]


def test_status_is_not_healthy_while_a_majority_does_not_respond(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    del servers["zk-1:2181"], servers["zk-3:2181"]
    assert main(["status", "--server", "zk-2:2181"]) == 0
    assert capsys.readouterr().out.startswith("Unknown: only 1 of 3 voters responded")


def test_status_is_degraded_when_the_leader_is_unreachable(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    del servers["zk-2:2181"]
    assert status(capsys)[0].startswith("Degraded: member 2 is unreachable")


def test_status_is_degraded_during_the_memory_alarm(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    servers["zk-3:2181"]["memory_alarm"] = 1
    lines = status(capsys, "--verbose")
    assert lines[0].startswith("Degraded")
    assert lines[-1].split() == ["memory_alarm", "-", "-", "1"]


@pytest.mark.parametrize(
    ("state", "fault"),
    [
        ("disk_full", "cannot write to its log"),
        ("draining", health.DRAINED),
        ("of_a_later_release", "is not serving clients"),
    ],
)
def test_status_says_why_a_member_is_not_serving(
    servers: Servers, capsys: pytest.CaptureFixture[str], state: str, fault: str
) -> None:
    servers["zk-3:2181"] = {"state": state}
    lines = status(capsys)
    assert lines[0].startswith(f"Degraded: member 3 {fault}; see")
    assert lines[-1] == "zk-3:2181 is not serving clients: why"


def test_status_is_unavailable_when_quorum_is_lost(
    servers: Servers, capsys: pytest.CaptureFixture[str]
) -> None:
    servers.clear()
    servers["zk-1:2181"] = {"state": "no_quorum"}
    lines = status(capsys, "-v", exit_code=1)
    assert lines[0].startswith("Unavailable: no quorum: reached 1 of 3 voters, 2 needed")
    report = json.loads("".join(status(capsys, "--json", exit_code=1)))
    assert [member["state"] for member in report["members"]] == ["no_quorum", None, None]


def test_status_exits_with_code_1_when_the_server_is_unreachable(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["status", "--server", "127.0.0.1:1"]) == 1
    error = capsys.readouterr().err
    assert "cannot reach 127.0.0.1:1" in error
    assert "hint:" in error


def test_server_that_does_not_allow_mntr_gets_no_hint_about_its_port(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(probes, "send_command", lambda *_: "mntr is not executed")
    assert main(["status"]) == 1
    error = capsys.readouterr().err
    assert "four_letter.whitelist must include mntr and envi" in " ".join(error.split())
    assert "hint:" not in error


def test_metrics_are_formatted_with_units() -> None:
    assert format_metric("uptime", "93784000") == "1 day, 2:03:04"
    assert format_metric("resident_memory_bytes", "52428800") == "50.0 MiB"
    assert format_metric("packets_sent", "1234567") == "1,234,567"
    assert format_metric("avg_latency", "0.5") == "0.5"


@pytest.mark.parametrize(
    ("port", "clients", "expected"),
    [(2181, "b:2181;b:2281", "b:2181"), (-1, ";b:2281", "b:2281"), (-1, ";0.0.0.0:2281", "")],
)
def test_members_are_discovered_from_server_lines_with_a_tls_address(
    monkeypatch: pytest.MonkeyPatch, port: int, clients: str, expected: str
) -> None:
    conf = f"clientPort={port}\nserverId=1\nserver.2=b:2888:3888:participant;{clients}\n"
    responses = {"mntr": "zk_server_state\tfollower\n", "conf": conf, "envi": ""}
    monkeypatch.setattr(probes, "send_command", lambda _, command, *__: responses[command])
    assert probes.probe_ensemble(["a:1"], 60)[0].peers == {2: expected}
