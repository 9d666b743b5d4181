"""Tests that a real node reloads its configuration on SIGHUP."""

import os
import pty
import select
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import pytest

from harness.cluster.node import TOKEN, Node
from harness.polling import wait_until
from raftkeeper.client.admin import Access, AdminClient
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models.member import SetLogLevel
from raftkeeper.protocol.admin_models.route import NoParameters
from raftkeeper.protocol.admin_models.sessions import ActivityQuery

SUPER_DIGEST = f"super:{'A' * 27}="
DEV_SERVER = (sys.executable, "-P", "-m", "raftkeeper", "server", "--dev", "--client-port=0")
TIMEOUT_S = 60

pytestmark = pytest.mark.real_command


def reload(node: Node, file: Path, text: str, event: str) -> dict[str, Any]:
    """Write the configuration file, send SIGHUP, and return the next log record with the given name."""
    before = len(node.events(event))
    file.write_text(text)
    node.process.send_signal(signal.SIGHUP)
    return wait_until(lambda: node.events(event)[before:], f"the node logs {event}")[0]


def test_sighup_applies_reloadable_settings_and_ignores_an_invalid_file(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('[four_letter]\nwhitelist = ["srvr"]\n')
    node = Node(tmp_path / "node", admin=True, config=file)
    del node.settings["four_letter_whitelist"]
    endpoint = f"{node.host}:{node.admin_port}"
    admin = AdminClient(Access((endpoint,), TOKEN))
    valid = (
        '[four_letter]\nwhitelist = ["srvr", "ruok"]\n[log]\nlevel = "debug"\nslow_request_ms = 7\n'
        f'[auth]\nsuper_digest = "{SUPER_DIGEST}"\n'
    )
    with node:
        failed = reload(node, file, f"{valid}[snapshot]\nretain = 0\n", "config.reload_failed")
        assert "snapshot.retain" in failed["problems"]
        assert node.four_letter("ruok") != "imok"

        admin.call(endpoint, routes.SET_LOG_LEVEL, SetLogLevel(level="error"))
        reloaded = reload(node, file, valid, "config.reloaded")
        assert reloaded["changed"] == "log.level, log.slow_request_ms, four_letter.whitelist"
        assert node.four_letter("ruok") == "imok"
        assert admin.call(endpoint, routes.LOG_LEVEL, NoParameters()).level == "debug"
        assert admin.call(endpoint, routes.SLOW_REQUESTS, ActivityQuery()).threshold_ms == 7
        assert [one["settings"] for one in node.events("config.restart_required")] == [
            "auth.super_digest"
        ]
        assert SUPER_DIGEST not in node.log_path.read_text()


def test_reload_fails_if_an_access_restriction_is_dropped_from_the_file(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    whitelist = '[four_letter]\nwhitelist = ["srvr"]\n'
    file.write_text(f'{whitelist}[admin]\ntls_admin_names = ["operator"]\n')
    node = Node(tmp_path / "node", admin=True, config=file)
    del node.settings["four_letter_whitelist"]
    with node:
        failed = reload(node, file, "", "config.reload_failed")
        assert "sets admin.tls_admin_names or four_letter.whitelist," in failed["problems"]
        failed = reload(node, file, f"{whitelist}[admin]\n", "config.reload_failed")
        assert "sets admin.tls_admin_names," in failed["problems"]
        assert node.four_letter("ruok") != "imok"

        lifted = f"{whitelist}[admin]\ntls_admin_names = []\n"
        assert reload(node, file, lifted, "config.reloaded")["changed"] == "admin.tls_admin_names"

        file.unlink()
        file.symlink_to("/dev/stdin")
        node.process.send_signal(signal.SIGHUP)
        (failed,) = wait_until(lambda: node.events("config.reload_failed")[2:], "the reload fails")
        assert "not a regular file" in failed["problems"]


def test_sighup_is_deferred_during_startup_but_tty_hangup_stops_the_node(
    tmp_path: Path,
) -> None:
    file, temporary = tmp_path / "node.toml", tmp_path / "tmp"
    temporary.mkdir()
    os.mkfifo(file)
    # The node must not import modules from its working directory. Put a json.py there that exits if it is imported.
    (tmp_path / "json.py").write_text("raise SystemExit('imported from the current directory')")
    screen, terminal = pty.openpty()
    node = subprocess.Popen(
        [*DEV_SERVER, f"--config={file}"],
        cwd=tmp_path,
        env=os.environ | {"TMPDIR": str(temporary)},
        stdout=terminal,
        stderr=terminal,
    )
    os.close(terminal)
    try:
        # The configuration file is a FIFO, so this open() blocks until the node starts reading it. The SIGHUP below
        # therefore arrives during startup.
        with file.open("w"):
            file.unlink()
            file.touch()
            node.send_signal(signal.SIGHUP)
        output = b""
        while b"config.reloaded" not in output or b"node.serving" not in output:
            assert b"config.reload_failed" not in output
            assert select.select([screen], [], [], TIMEOUT_S)[0], output
            output += os.read(screen, 4096)
        os.close(screen)
        node.send_signal(signal.SIGHUP)
        node.wait(TIMEOUT_S)
        assert not list(temporary.iterdir())
    finally:
        node.kill()
        node.wait()


def test_required_login_narrows_the_default_commands_and_no_reload_widens_them(
    tmp_path: Path,
) -> None:
    file = tmp_path / "node.toml"
    file.write_text("")
    node = Node(tmp_path / "node", config=file)
    del node.settings["four_letter_whitelist"]
    with node:
        assert "not in the whitelist" not in node.four_letter("cons")
        reload(node, file, '[auth]\nrequired_schemes = ["digest"]\n', "config.reloaded")
        node.restart()
        assert "four_letter.whitelist" in reload(node, file, "", "config.reload_failed")["problems"]
        for word in ("cons", "stat", "crst", "srst"):
            assert "not in the whitelist" in node.four_letter(word)
        assert "Mode: standalone" in node.four_letter("srvr")
        with pytest.raises(HTTPError, match="403") as refusal:
            node.http_get("/commands/connections")
        refusal.value.close()
