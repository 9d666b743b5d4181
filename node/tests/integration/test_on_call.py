"""Tests that run the diagnostic commands against a real ensemble during simulated incidents."""

import json
import os
import pty
import select
import signal
import subprocess
import sys
import termios
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, Self

import pytest
from kazoo.security import make_digest_acl
from typer.testing import CliRunner, Result

from harness.cluster.node import TOKEN, Node
from harness.incidents import Incidents
from harness.polling import wait_until
from raftkeeper.cli.app import app
from raftkeeper.client.admin import AdminError
from raftkeeper.diagnostics import session_list


class Cli:
    """Runs CLI commands that are configured with the admin address of only one member."""

    def __init__(self, endpoint: str) -> None:
        self.environment = {
            "RAFTKEEPER_ADMIN_ENDPOINTS": endpoint,
            "RAFTKEEPER_ADMIN_TOKEN": TOKEN,
            "COLUMNS": "80",
            "LINES": "24",
        }

    def run(self, *arguments: object) -> Result:
        command = [*map(str, arguments), *(() if "--timeout" in arguments else ("--timeout", "30"))]
        return CliRunner().invoke(app, command, env=self.environment, catch_exceptions=False)

    def text(self, *arguments: object) -> str:
        """Run a command, check that its output fits in 80 columns, and return it with whitespace collapsed."""
        result = self.run(*arguments)
        assert result.exit_code == 0, result.output
        assert [line for line in result.output.splitlines() if len(line) > 80] == []
        return " ".join(result.output.split())

    def json(self, *arguments: object) -> Any:
        result = self.run(*arguments, "--json")
        assert result.stdout, result.stderr
        return json.loads(result.stdout)


class Terminal:
    """An 80x24 pseudo-terminal in which a command runs."""

    def __init__(self, arguments: list[str], environment: dict[str, str]) -> None:
        self._controller, self._device = pty.openpty()
        termios.tcsetwinsize(self._device, (24, 80))
        self.output = b""
        self.process = subprocess.Popen(
            [sys.executable, "-m", "raftkeeper", *arguments, "--timeout", "30"],
            stdin=self._device,
            stdout=self._device,
            stderr=self._device,
            env={**os.environ, "TERM": "xterm", **environment},
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self._controller)
        os.close(self._device)

    def expect(self, text: str) -> None:
        def has_appeared() -> bool:
            # Send SIGWINCH to force a full redraw. An incremental redraw skips unchanged characters, so `text`
            # might never appear in the output in one piece.
            self.process.send_signal(signal.SIGWINCH)
            while select.select([self._controller], [], [], 0)[0]:
                self.output += os.read(self._controller, 65536)
            return text.encode() in self.output

        wait_until(has_appeared, f"the terminal shows {text!r}", interval_s=0.25)

    def press(self, keys: str) -> None:
        os.write(self._controller, keys.encode())


@pytest.fixture(scope="module")
def staged(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Incidents]:
    with Incidents(tmp_path_factory.mktemp("incidents")) as incidents:
        yield incidents


@pytest.fixture
def cli(staged: Incidents) -> Cli:
    return Cli(staged.endpoints[0])


def test_any_member_of_a_healthy_ensemble_can_be_stopped(staged: Incidents, cli: Cli) -> None:
    for member in staged.ensemble.nodes:
        wait_until(lambda: cli.run("member", "can-stop", member).exit_code == 0)  # noqa: B023
    assert "the members are 1, 2, 3" in cli.run("member", "can-stop", 9).stderr


@pytest.mark.slow
def test_grant_blocks_other_members_across_a_leader_change(staged: Incidents, cli: Cli) -> None:
    wait_until(lambda: cli.run("grant", "request", 2, "--holder", "ann").exit_code == 0)
    try:
        wait_until(lambda: cli.run("leader", "transfer").exit_code == 0)
        assert "member 2 has the disruption grant, held by ann" in cli.text("member", "list")
        wait_until(lambda: "held by ann" in cli.json("member", "can-stop", 3)["reason"])
        assert "DISRUPTION_REFUSED" in cli.run("grant", "request", 3).stderr
        assert "ann may stop or remove member 2" in " ".join(cli.text("events").split())
    finally:
        cli.text("grant", "revoke", 2)
    wait_until(lambda: cli.run("member", "can-stop", 3).exit_code == 0)
    staged.wait_until_healthy()


@pytest.mark.slow
def test_second_member_cannot_be_stopped_while_one_is_down(staged: Incidents, cli: Cli) -> None:
    with staged.member_down() as down:
        running = min(staged.ensemble.nodes.keys() - {down})
        # The leader counts on a member until it has been silent for an election timeout.
        wait_until(
            lambda: (
                (check := cli.json("member", "can-stop", down))["safe"]
                and "out of contact" in check["reason"]
            )
        )
        result = cli.run("member", "can-stop", running)
        assert result.exit_code == 1
        assert result.stdout.startswith(f"No, do not stop member {running}")
        assert "DISRUPTION_REFUSED" in cli.run("grant", "request", running).stderr
        assert f"warning: member {down} is not included" in cli.run("session", "list").stderr


@pytest.mark.slow
def test_diagnostic_commands_work_while_a_majority_of_members_is_hung(
    staged: Incidents, cli: Cli
) -> None:
    def read_dashboard() -> Any:
        # On a busy machine, even the healthy member can miss the 1 s timeout and return no events. Return None so
        # that the caller retries.
        dashboard = json.loads(cli.run("top", "--json", "--timeout", 1).stdout or "{}")
        return dashboard if dashboard.get("events") else None

    with staged.client() as client:
        client.ensure_path("/survives")
    hung = [staged.ensemble.nodes[number].pid for number in (2, 3)]
    for pid in hung:
        os.kill(pid, signal.SIGSTOP)
    try:
        wait_until(lambda: not staged.ensemble.status(1)["leader_id"], "member 1 has no leader")
        dashboard = wait_until(read_dashboard)
        assert dashboard["overview"]["health"] == "unavailable"
        assert [failure["member_id"] for failure in dashboard["overview"]["failures"]] == [2, 3]
        assert not any(check["safe"] for check in dashboard["overview"]["stop_checks"])
        elections = [one for one in dashboard["events"]["entries"] if one["kind"] == "election"]
        assert elections[-1]["name"] == "ensemble.no_leader"
        usage = wait_until(lambda: cli.run("usage", "/survives", "--timeout", 1).stdout)
        assert usage.startswith("/survives has 1 znode")
    finally:
        for pid in hung:
            os.kill(pid, signal.SIGCONT)
        staged.wait_until_healthy()


@pytest.mark.slow
def test_last_member_that_accepts_clients_cannot_be_stopped(staged: Incidents, cli: Cli) -> None:
    ambiguous = cli.run("member", "drain", "--endpoints", ",".join(staged.endpoints))
    assert ambiguous.exit_code == 2
    assert "pass a member ID" in ambiguous.stderr
    try:
        cli.text("member", "drain", 2)
        cli.text("member", "drain", 3, "--no-leadership")
        wait_until(
            lambda: (
                "member 3 is drained" in " ".join(cli.run("member", "can-stop", 1).stdout.split())
            )
        )
        for text in (
            cli.text("top"),
            cli.text("status", "--server", staged.ensemble.nodes[3].address),
        ):
            assert text.startswith("Degraded: member 2 is drained")
            assert "member 3 is drained" in text
        assert "no other member" in cli.run("member", "drain", 1, "--no-leadership").stderr
    finally:
        for member in (1, 2, 3):
            cli.text("member", "undrain", member)
        staged.wait_until_healthy()


@pytest.mark.slow
def test_samples_outlive_their_member_and_events_survive_a_restart(staged: Incidents) -> None:
    def first_samples() -> dict[int, int]:
        series = staged.diagnostics.series().members
        return {one.member_id: one.samples[0].time_ms for one in series if one.samples}

    def starts(member: int) -> int:
        entries = staged.diagnostics.events(kind="restart").entries
        return sum(one.name == "node.serving" and member in one.member_ids for one in entries)

    wait_until(lambda: len(first_samples()) == 3)
    before, started = first_samples(), {member: starts(member) for member in (1, 2, 3)}
    with staged.member_down() as down:
        wait_until(lambda: staged.diagnostics.series().failures)
        assert first_samples() == before
    wait_until(lambda: starts(down) == started[down] + 1)
    assert first_samples() == before


def test_lock_show_lists_the_holders_and_waiters_of_a_semaphore(
    staged: Incidents, cli: Cli
) -> None:
    with staged.client(1, "a") as first, staged.client(1, "b") as second:
        for client in (first, second):
            assert client.Semaphore("/pool", max_leases=2).acquire(timeout=60)
        assert second.Lock("/pool-__lock__").acquire(timeout=60)  # as the first waiter does
        prefix = "_c_7f1c2d9e-0b1a-4c3d-8e5f-a6b7c8d9e0f1-"
        for client, name in (
            (first, "leases/{}lease-"),
            (second, "locks/{}lock-"),
            (second, "leases/{}lease-"),
        ):
            client.create(
                f"/curator/{name.format(prefix)}", ephemeral=True, sequence=True, makepath=True
            )
        wait_until(
            lambda: (
                "a semaphore with 1 holder and 1 waiter"
                in cli.run("lock", "show", "/curator").stdout
            )
        )
        assert "/pool is a semaphore with 2 holders and 1 waiter" in cli.text(
            "lock", "show", "/pool"
        )


def test_load_adds_up_over_members_and_short_sessions(staged: Incidents, cli: Cli) -> None:
    for member in (1, 2, 3):
        with staged.client(member, "fleet") as client:
            multi = client.transaction()
            for _ in range(200):
                multi.check("/", -1)
            multi.commit()
    report = cli.json("activity", "--limit", 100)
    reads = {
        row["name"]: row["reads_per_second"]
        for table in ("addresses", "identities", "operations")
        for row in report[table]
    }
    assert reads["127.0.0.1"] >= reads["digest:fleet"] >= reads["check"] > 0
    assert "digest:fleet" in cli.run("top", "--view", "load").stdout


def test_lock_show_lists_holder_and_waiters_connected_to_different_members(
    staged: Incidents, cli: Cli
) -> None:
    with staged.contended_lock() as lock:
        report = cli.json("lock", "show", lock.path)
        text = cli.text("lock", "show", lock.path)
    (holder,), (first, second) = report["holders"], report["waiters"]
    assert [one["session_id"] for one in (holder, first, second)] == [lock.holder, *lock.waiters]
    assert [one["session"]["member_id"] for one in (holder, first, second)] == [1, 2, 3]
    assert (first["watching"], second["watching"]) == ([holder["path"]], [first["path"]])
    assert f"{lock.path} is a kazoo lock with 1 holder and 2 waiters" in text
    assert f"holder {lock.holder} 1" in text
    assert f"127.0.0.1 digest:{lock.user}" in text


def test_lock_show_treats_watchers_of_an_ephemeral_znode_as_waiters(
    staged: Incidents, cli: Cli
) -> None:
    with staged.client(1, "active") as active, staged.client(3, "standby") as standby:
        active.create("/master", ephemeral=True)
        standby.sync("/")
        standby.exists("/master", watch=lambda _event: None)
        text = cli.text("lock", "show", "/master")
    assert text.index("digest:active") < text.index("digest:standby")
    assert "1 holder and 1 waiter" in text


def test_lock_show_respects_acls_when_credentials_are_given(staged: Incidents, cli: Cli) -> None:
    with staged.client(1, "owner") as client:
        client.create(
            "/private", acl=[make_digest_acl("owner", "password", all=True)], ephemeral=True
        )
        show = ("lock", "show", "/private", "--auth")
        assert "1 holder" in cli.text(*show, "digest:owner:password")
        assert "NO_AUTH" in cli.run(*show, "digest:owner:wrong").stderr
    assert "NO_NODE" in cli.run("lock", "show", "/missing").stderr


def test_session_close_requires_confirmation_and_releases_the_held_lock(
    staged: Incidents, cli: Cli
) -> None:
    def holders() -> list[str]:
        return [holder["session_id"] for holder in cli.json("lock", "show", lock.path)["holders"]]

    with staged.contended_lock() as lock:
        preview = cli.json("session", "close", lock.holder, "--dry-run")
        assert [znode["watchers"] for znode in preview["ephemerals"]] == [[lock.waiters[0]]]
        unconfirmed = cli.run("session", "close", lock.holder)
        assert unconfirmed.exit_code == 2
        assert "1 ephemeral znode will be deleted" in unconfirmed.stderr
        with Terminal(["session", "close", lock.holder], cli.environment) as terminal:
            terminal.expect("Close this session?")
            terminal.press("\n")
            terminal.expect("nothing was changed")
        assert holders() == [lock.holder]

        assert cli.json("session", "close", lock.holder, "--yes")["closed"]["id"] == lock.holder
        assert holders() == [lock.waiters[0]]
        assert "An administrator closed the session" in cli.text("session", "show", lock.holder)
    # Leaving the `with` block closed the waiters' sessions normally, so they are now the most recently ended
    # sessions. With `terminated=True`, the query must skip them and return the session that the administrator
    # closed.
    terminated = staged.diagnostics.ended_sessions(terminated=True, limit=1).sessions
    assert [session.id for session in terminated] == [lock.holder]
    assert f"{lock.holder} from 127.0.0.1 was closed by an administrator" in cli.text("events")


@pytest.mark.slow
def test_session_show_lists_the_events_leading_up_to_an_expiry(staged: Incidents, cli: Cli) -> None:
    with staged.expired_session() as expired:
        report = cli.json("session", "show", expired.session_id)
        text = cli.text("session", "show", int(expired.session_id, 16))
    assert (report["ended"]["cause"], report["ended"]["ephemerals"]) == ("expired", 1)
    assert f"Its connection to member {expired.member_id} had closed" in text
    names = [entry["name"] for entry in report["timeline"]]
    assert {"log.fsync_slow", "ensemble.leader"} <= set(names)
    assert names.index("session.disconnected") < names.index("session.expired")
    assert f"session {expired.session_id} from 127.0.0.1 expired" in cli.text(
        "events", "--kind", "session"
    )
    assert f"{expired.session_id} expired" in cli.text("session", "list", "--ended")


def test_noisy_client_is_listed_by_activity_and_can_be_throttled(
    staged: Incidents, cli: Cli
) -> None:
    with staged.client(3), staged.noisy_client() as noisy:
        report = cli.json("activity", "--limit", 100)
        assert report["clients"][0]["id"] == noisy.session_id
        assert (report["paths"][0]["path"], report["paths"][0]["session_id"]) == (
            noisy.path,
            noisy.session_id,
        )
        assert ("setData", noisy.slow_path) in [
            (r["operation"], r["path"]) for r in report["slow_requests"]
        ]
        assert f"digest:{noisy.user}" in cli.run("activity").stdout

        assert cli.run("session", "throttle", noisy.session_id, 5).exit_code == 2
        assert cli.json("activity")["throttles"] == []
        (throttle,) = cli.json("session", "throttle", noisy.session_id, 5, "--yes")["throttles"]
        assert throttle["member_ids"] == [1, 2, 3]
        assert "throttle 5 per second" in cli.text("session", "show", noisy.session_id)
        assert "Removed the limit" in cli.text("session", "unthrottle", noisy.session_id)
        assert cli.json("activity")["throttles"] == []


def test_session_list_pages_through_the_sessions_of_all_members(
    staged: Incidents, cli: Cli
) -> None:
    with staged.contended_lock() as lock:
        members, cursor = {}, ["--cursor", "0x0"]
        while cursor[1]:
            page = cli.json("session", "list", "--sort", "id", "--limit", 2, *cursor)
            members |= {
                one["id"]: one["member_id"] for one in page["sessions"] if one["connection"]
            }
            cursor[1] = page["cursor"]
    assert members == {lock.holder: 1, lock.waiters[0]: 2, lock.waiters[1]: 3}


def test_search_by_partial_address_says_so_if_it_was_cut(
    staged: Incidents, monkeypatch: pytest.MonkeyPatch
) -> None:
    search = partial(staged.diagnostics.sessions, order="ephemerals", address="192.0.")
    monkeypatch.setattr(session_list, "PAGE_ROWS_MAX", 1)
    with staged.client(), staged.client():
        assert search().sessions == ()
        monkeypatch.setattr(session_list, "PAGES_MAX", 1)
        with pytest.raises(AdminError, match="the others were not searched"):
            search()


@pytest.mark.slow
def test_usage_reports_the_largest_subtree_and_warns_of_long_child_lists(
    staged: Incidents, cli: Cli
) -> None:
    with staged.full_tree() as tree:
        report = cli.json("usage")
        text = cli.text("usage", "--depth", 1)
        # Only the node's own limit affects health, because the clients may not be Java's.
        assert "a child list is at" not in cli.text("top")
        status = cli.text("status", "--server", staged.ensemble.nodes[1].address)
        assert status.startswith("Healthy")
    assert report["subtrees"][0]["path"] == tree.large_subtree
    assert [one["path"] for one in report["child_lists"] if one["level"] != "ok"] == [
        tree.long_child_list
    ]
    assert f"81% warning 2,100 {tree.long_child_list}" in text


def test_log_level_command_changes_only_the_selected_member(cli: Cli) -> None:
    assert "expected 1s to 24h" in cli.run("log-level", "debug", "--for", "0s").stderr
    assert "2 warning info 10 min" in cli.text(
        "log-level", "warning", "--member", 2, "--for", "10m"
    )
    assert [one["level"] for one in cli.json("log-level")["members"]] == ["info", "warning", "info"]
    assert {one["level"] for one in cli.json("log-level", "info")["members"]} == {"info"}


def test_control_characters_in_paths_and_identities_are_escaped(
    staged: Incidents, cli: Cli
) -> None:
    with staged.hostile_names() as hostile:
        for command in (
            ("lock", "show", hostile.path),
            ("session", "list"),
            ("session", "show", hostile.session_id),
            ("session", "close", hostile.session_id, "--dry-run"),
            ("usage", hostile.parent),
            ("activity",),
            ("top", "--view", "clients"),
        ):
            output = cli.run(*command).output
            assert output.replace("\n", "").isprintable(), command
            assert "\\x1b" in output or "\\u202e" in output, command


def test_top_prints_a_single_screen_when_output_is_piped(staged: Incidents, cli: Cli) -> None:
    with staged.contended_lock() as lock:
        lines = cli.run("top").stdout.splitlines()
    assert len(lines) < 24
    assert max(map(len, lines)) <= 80
    assert [line.split()[-1] for line in lines[4:7]] == ["zone-a", "zone-b", "zone-c"]
    assert any(line.startswith(lock.holder) for line in lines)


@pytest.mark.slow
@pytest.mark.parametrize("no_color", ["", "1"])
def test_top_updates_live_and_honors_no_color(staged: Incidents, cli: Cli, no_color: str) -> None:
    with Terminal(
        ["top", "--interval", "0.5"], {**cli.environment, "NO_COLOR": no_color}
    ) as terminal:
        terminal.expect("Healthy")
        with staged.client(2, "QQQQQQ"):
            terminal.expect("QQQQQQ")
        terminal.press("4")
        terminal.expect("LATENCY")
        terminal.press("q")
        terminal.expect("\x1b[?1049l")  # the escape sequence for leaving the alternate screen
        assert terminal.process.wait() == 0
    assert (b";32" in terminal.output) == (not no_color)


def test_wrong_token_and_unknown_session_produce_clear_errors(staged: Incidents, cli: Cli) -> None:
    with pytest.raises(AdminError, match="not among the recently ended sessions"):
        staged.diagnostics.session("0x7777")
    cli.environment["RAFTKEEPER_ADMIN_TOKEN"] = "wrong"
    result = cli.run("top")
    assert (result.exit_code, result.stdout) == (1, "")
    assert "--token-file" in result.stderr


@pytest.mark.slow
def test_reader_token_can_query_a_standalone_node_but_not_change_it(tmp_path: Path) -> None:
    (tmp_path / "readers").write_text("a token for readers only\n")
    with Node(tmp_path / "node", admin=True, admin_reader_token_file=tmp_path / "readers") as node:
        cli = Cli(f"{node.host}:{node.admin_port}")
        cli.environment["RAFTKEEPER_ADMIN_TOKEN"] = "a token for readers only"
        assert cli.text("top").startswith("Healthy: standalone node")
        assert "0 of 1 voter would remain healthy" in cli.run("member", "can-stop", 1).stdout
        assert "FORBIDDEN" in cli.run("log-level", "debug").stderr
        assert cli.json("log-level")["members"][0]["level"] == "info"
