"""Claims about the `raftkeeper` command."""

import subprocess
import sys
from importlib import metadata
from pathlib import Path

import pytest

from raftkeeper.__main__ import SERVES
from raftkeeper.cli.main import main, parse_flags
from raftkeeper.cli.settings_help import build_help, build_reference
from raftkeeper.cli.status import readable
from raftkeeper.server.peers.authentication import parse_secrets
from raftkeeper.server.settings.config import section_models
from raftkeeper.server.settings.sources import ConfigError, settings_by_flag


def test_flags_take_their_value_either_way() -> None:
    """`--flag value` and `--flag=value`."""
    file, flags = parse_flags(["--config", "a.toml", "--client-port=1", "--log-level", "debug"])
    assert (file, flags) == (Path("a.toml"), {"--client-port": "1", "--log-level": "debug"})


def test_flag_without_a_value_is_told() -> None:
    """It is not taken for the next one's."""
    with pytest.raises(ConfigError, match="flag --client-port needs a value"):
        parse_flags(["--client-port"])


def test_help_of_server_names_every_setting_with_its_range() -> None:
    """From the schema, like the reference."""
    text = build_help()
    assert "--client-port VALUE   (RAFTKEEPER__CLIENT__PORT)" in text
    assert "Default: 2181. Allowed: 1 to 65535." in text


def test_help_of_server_stands_in_groups() -> None:
    """A hundred settings in a row are a wall; each section has its heading, and says what it is about."""
    lines = build_help().splitlines()
    headings = [line for line in lines if line and not line.startswith((" ", "Usage", "Runs"))]
    assert [heading.partition(":")[0] for heading in headings] == ["General", *section_models()]
    assert "session: What a client may ask for as its session's timeout." in headings
    for heading in headings:
        assert lines[lines.index(heading) - 1] == "", heading
    assert max(map(len, lines)) <= 100
    client, session = lines.index(headings[1]), lines.index(headings[2])
    flags = [line.split()[0] for line in lines[client:session] if line.startswith("  --")]
    assert flags[0] == "--client-listen"
    assert all(flag.startswith("--client-") for flag in flags)


def test_check_config_tells_problems_and_exits_2(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """One line per problem, on standard error."""
    file = tmp_path / "node.toml"
    file.write_text("[client]\nprot = 1\n")
    assert main(["config", "check", str(file)]) == 2
    assert "unknown key client.prot; did you mean client.port?" in capsys.readouterr().err


def test_check_config_says_when_a_file_is_correct(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """And exits 0."""
    file = tmp_path / "node.toml"
    file.write_text("[client]\nport = 2182\n")
    assert main(["config", "check", str(file)]) == 0
    assert "correct" in capsys.readouterr().out


def test_wrong_configuration_starts_nothing_and_exits_2(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """No traceback, the nearest flag."""
    assert main(["server", "--client-prt", "1"]) == 2
    assert "did you mean --client-port?" in capsys.readouterr().err


def test_version_is_that_of_the_package(capsys: pytest.CaptureFixture[str]) -> None:
    """The one in node/Cargo.toml, as it was installed."""
    assert main(["--version"]) == 0
    assert capsys.readouterr().out.strip() == metadata.version("raftkeeper")


def test_status_of_nobody_is_one_line_and_exits_1(capsys: pytest.CaptureFixture[str]) -> None:
    """Where a node is not, it is said."""
    assert main(["status", "127.0.0.1:1"]) == 1
    assert "cannot ask 127.0.0.1:1" in capsys.readouterr().err


def test_server_process_loads_no_library_of_the_other_commands() -> None:
    """Its memory counts: what checks the configuration and prints tables stays out."""
    code = (
        "import sys, raftkeeper.cli.serve, raftkeeper.admin.http_api\n"
        "import raftkeeper.admin.admin_server, raftkeeper.admin.reconfig_command\n"
        "print([name for name in ('typer', 'rich', 'pydantic') if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"


INTERRUPTED = """
import signal, sys
from raftkeeper.__main__ import main

class Finder:
    def find_spec(self, name, *_):
        if name == wanted:
            signal.raise_signal(signal.SIGINT)

wanted = sys.argv.pop(1)
signal.signal(signal.SIGINT, signal.default_int_handler)  # a program in the background ignores it
sys.meta_path.insert(0, Finder())
sys.exit(main())
"""


@pytest.mark.parametrize(
    ("module", "verb"),
    [("pydantic", "server"), ("typer", "version"), ("raftkeeper.server.app", SERVES)],
)
def test_ctrl_c_ends_quietly_while_libraries_load(module: str, verb: str) -> None:
    """That takes most of a second, and a traceback would look like a fault."""
    command = [sys.executable, "-c", INTERRUPTED, module, verb]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (130, "", "")


@pytest.mark.parametrize(
    "command",
    [
        ["status", "127.0.0.1:1", "--json"],
        ["inspect", "/none", "--json"],
        ["convert", "/none", "--dry-run", "--json"],
        ["export", "/none", "--to", "/none", "--json"],
        ["migrate", "nobody", "nobody", "--json"],
        ["client", "--server", "127.0.0.1:1", "--timeout", "0.1", "stat", "/", "--json"],
        ["admin", "--endpoints", "127.0.0.1:1", "members", "--json"],
    ],
    ids=lambda command: command[0],
)
def test_refusal_is_a_sentence_with_json_too(
    command: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    """A script finds the JSON of a result on standard output, or nothing."""
    assert main(command) != 0
    said = capsys.readouterr()
    assert said.out == ""
    assert said.err.startswith("raftkeeper: ")


def test_status_shows_figures_for_people() -> None:
    """Times and sizes with their units; what is no number stays."""
    assert readable("uptime", "93784000") == "1 day, 2:03:04"
    assert readable("resident_memory_bytes", "52428800") == "50.0 MiB"
    assert readable("packets_sent", "1234567") == "1,234,567"
    assert readable("avg_latency", "0.5") == "0.5"


def test_a_flag_without_its_dashes_is_recognised(capsys: pytest.CaptureFixture[str]) -> None:
    """`client-port 2182` is close enough to say what was meant."""
    assert main(["server", "client-port", "2182"]) == 2
    assert "did you mean --client-port?" in capsys.readouterr().err


def test_a_secret_is_made_once_for_its_owner_alone(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """One that is there may be in use, and must not be replaced by a second call."""
    file = tmp_path / "secret"
    assert main(["secret", "create", str(file)]) == 0
    made = file.read_bytes()
    assert len(parse_secrets(made)) == 1
    assert file.stat().st_mode & 0o777 == 0o600
    assert main(["secret", "create", str(file)]) == 1
    assert file.read_bytes() == made
    assert "File exists" in capsys.readouterr().err


PAGE = Path(__file__).parents[4] / "docs" / "reference" / "configuration.md"


def test_page_is_what_the_schema_says() -> None:
    """`raftkeeper config reference > docs/reference/configuration.md` when this fails."""
    assert PAGE.read_text() == build_reference()


def test_every_setting_is_on_the_page() -> None:
    """By its flag."""
    page = build_reference()
    assert [flag for flag in settings_by_flag() if f"`{flag}`" not in page] == []
