"""Tests that all commands parse their connection options in the same way."""

import socket

import pytest
from typer.testing import CliRunner

from raftkeeper.cli.app import app


@pytest.mark.parametrize(
    "command",
    [
        "ls / --server {bad}",
        "status --server {good},{bad}",
        "bench --server {bad}",
        "console --server {bad}",
        "member list --endpoints {good},{bad}",
        "member list --endpoints http://{bad}",
        "top --once --endpoints {bad}",
        "history /a --endpoints {bad}",
        "migrate {bad} {good} --dry-run",
        "migrate {good} {bad} --dry-run",
    ],
)
def test_port_above_65535_is_rejected_before_connecting(command: str) -> None:
    """The resolver reduces such a port modulo 65536, so the command would reach another server."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        line = command.format(good=f"127.0.0.1:{port}", bad=f"127.0.0.1:{port + 65536}")
        result = CliRunner().invoke(app, line.split())
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
    assert result.exit_code != 0
    assert "65535" in result.output


@pytest.mark.parametrize("timeout", ["0.2", "0.2s", "200ms"])
def test_timeout_accepts_a_duration(timeout: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        server = f"127.0.0.1:{silent.getsockname()[1]}"
        result = CliRunner().invoke(app, ["status", "--server", server, "--timeout", timeout])
    assert "did not respond within 0.2 s" in result.output


@pytest.mark.parametrize(
    "command", ["status --timeout 1ms", "ls / --timeout soon", "bench --duration 2d"]
)
def test_invalid_duration_is_a_usage_error_that_names_the_option(command: str) -> None:
    result = CliRunner().invoke(app, command.split())
    assert result.exit_code == 2
    assert command.split()[-2] in result.output


@pytest.mark.parametrize("command", ["create /a", "get /a", "ls /", "shell"])
def test_znode_command_without_a_session_points_to_the_status(command: str) -> None:
    options = ["--server", "127.0.0.1:1", "--timeout", "0.2"]
    result = CliRunner().invoke(app, [*command.split(), *options])
    assert "`raftkeeper status --server 127.0.0.1:1`" in result.output


@pytest.mark.parametrize(
    "command",
    [
        "status --server",
        "member list --endpoints",
        "snapshot create --endpoints",
        "top --once --endpoints",
        "history /a --endpoints",
    ],
)
def test_refused_connection_gets_no_hint_about_tls(command: str) -> None:
    result = CliRunner().invoke(app, [*command.split(), "127.0.0.1:1"])
    assert "Connection refused" in result.output
    assert "TLS" not in result.output
