"""Tests of the configuration sources, their precedence, and the validation error messages."""

import re
from pathlib import Path

import pytest

from raftkeeper.server.settings import FOUR_LETTER_WORDS
from raftkeeper.server.settings.client_sections import FourLetter
from raftkeeper.server.settings.config import Config, section_models
from raftkeeper.server.settings.sources import ConfigError, load_config, misspelled_variables

TLS = {"--client-tls-certificate": "node.pem"}


def problems_of(tmp_path: Path, text: str, environment: dict[str, str] | None = None) -> list[str]:
    """Load an invalid configuration file and return its errors, with `tmp_path` stripped from them."""
    file = tmp_path / "node.toml"
    file.write_text(text)
    with pytest.raises(ConfigError) as raised:
        load_config(file, environment or {}, {})
    return [problem.removeprefix(f"{tmp_path}/") for problem in raised.value.problems]


def errors_of(tmp_path: Path, text: str) -> tuple[str, ...]:
    """Load a configuration file and return its validation errors, or an empty tuple if it is valid."""
    file = tmp_path / "node.toml"
    file.write_text(text)
    try:
        load_config(file, {}, {})
    except ConfigError as error:
        return error.problems
    return ()


def test_defaults_are_a_valid_configuration() -> None:
    config = load_config(None, {}, {})
    assert config == Config()
    assert (config.client.port, config.session.min_timeout_ms) == (2181, 4000)


def test_file_may_begin_with_a_byte_order_mark(tmp_path: Path) -> None:
    (tmp_path / "node.toml").write_text("[client]\nport = 1\n", encoding="utf-8-sig")
    assert load_config(tmp_path / "node.toml", {}, {}).client.port == 1


def test_variable_that_differs_only_by_underscores_is_reported() -> None:
    environment = {
        "RAFTKEEPER_STORAGE_DATA_DIR": "/data",
        "RAFTKEEPER_AUTH__REQUIRED_SCHEMES": "sasl",
        "RAFTKEEPER__CLIENT__PORT": "2181",
        "RAFTKEEPER_CLIENT_PORT": "tcp://10.0.0.1:2181",  # from the Service raftkeeper-client
        "RAFTKEEPER_ADMIN_TOKEN_FILE": "token",
    }
    assert load_config(None, environment, {}) == Config()
    assert misspelled_variables(environment) == {
        "RAFTKEEPER_STORAGE_DATA_DIR": "RAFTKEEPER__STORAGE__DATA_DIR",
        "RAFTKEEPER_AUTH__REQUIRED_SCHEMES": "RAFTKEEPER__AUTH__REQUIRED_SCHEMES",
    }


@pytest.mark.parametrize("variable", ["STORAGE__DATA_DIR", "LOG__AUDIT_FILE", "PEER__TLS_CA"])
@pytest.mark.parametrize("path", ['"/a"', "'/a'", "/a\r", "/a\tb"])
def test_path_with_quotes_or_a_control_character_is_rejected(
    tmp_path: Path, variable: str, path: str
) -> None:
    (problem,) = problems_of(tmp_path, "", {f"RAFTKEEPER__{variable}": path})
    assert re.search(f"{variable}: .*(quote|control character)", problem)
    assert load_config(None, {"RAFTKEEPER__STORAGE__DATA_DIR": "/o'neil/my däta"}, {})


def test_flags_override_environment_which_overrides_file(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text("[client]\nport = 1\nframe_bytes_max = 5000\nlisten = '127.0.0.2'\n")
    config = load_config(
        file,
        {"RAFTKEEPER__CLIENT__PORT": "2", "RAFTKEEPER__CLIENT__FRAME_BYTES_MAX": "6000"},
        {"--client-port": "3"},
    )
    assert (config.client.port, config.client.frame_bytes_max) == (3, 6000)
    assert config.client.listen == "127.0.0.2"


def test_list_flag_is_comma_separated() -> None:
    config = load_config(None, {}, {"--four-letter-whitelist": "srvr,mntr"})
    assert config.four_letter.whitelist == ("srvr", "mntr")


def test_unknown_key_error_includes_the_line_number_and_a_suggestion(tmp_path: Path) -> None:
    assert problems_of(tmp_path, "# a comment\n[client]\nprot = 1\n") == [
        "node.toml:3: unknown key client.prot; did you mean client.port?"
    ]


def test_key_in_wrong_section_suggests_correct_section(tmp_path: Path) -> None:
    assert problems_of(tmp_path, "[storage]\nretain = 3\n") == [
        "node.toml:2: unknown key storage.retain; did you mean snapshot.retain?"
    ]


def test_unknown_section_error_has_suggestion(tmp_path: Path) -> None:
    assert problems_of(tmp_path, "\n[sesion]\na = 1\n") == [
        "node.toml:2: unknown section sesion; did you mean session?"
    ]


def test_out_of_range_error_includes_the_line_number_and_the_allowed_range(tmp_path: Path) -> None:
    (problem,) = problems_of(tmp_path, "[client]\nlisten = '::'\nport = 70000\n")
    assert problem.startswith("node.toml:3: client.port = 70000:")
    assert problem.endswith("(allowed: 1 to 65535)")


@pytest.mark.parametrize(
    ("section", "line", "message"),
    [
        ("client", 'port = "abc"', '= "abc": must be a whole number (allowed: 1 to 65535)'),
        ("client", "port = -1", "= -1: must be at least 1 (allowed: 1 to 65535)"),
        ("client", "port = 70000", "= 70000: must be at most 65535 (allowed: 1 to 65535)"),
        ("client", "port = 1.5", "= 1.5: must be a whole number (allowed: 1 to 65535)"),
        ("client", "port = true", "= true: must be a whole number (allowed: 1 to 65535)"),
        ("client", "port = []", "= []: must be a whole number (allowed: 1 to 65535)"),
        ("log", 'level = "loud"', '= "loud": must be one of debug, info, warning, error'),
        ("log", "level = 3", "= 3: must be one of debug, info, warning, error"),
        ("client", 'plaintext = "maybe"', '= "maybe": must be true or false'),
        ("client", "plaintext = []", "= []: must be true or false"),
        ("client", "listen = 5", "= 5: must be a quoted string"),
        ("auth", "super_subject = 1979-05-27", "= 1979-05-27: must be a quoted string"),
        (
            "session",
            'min_timeout_ms = "4sec"',
            (
                '= "4sec": must be a whole number of milliseconds, or a duration such as 250ms, 90s, 1h30m or 1d '
                "(allowed: 100 to 86400000)"
            ),
        ),
        (
            "storage",
            'segment_bytes = "32MiB"',
            (
                '= "32MiB": must be a whole number of bytes, or a size such as 64Ki, 500M or 2Gi '
                "(allowed: 1048576 to 4294967296)"
            ),
        ),
        (
            "storage",
            "segment_bytes = 5000001",
            "= 5000001: must be a multiple of 4096 (allowed: 1048576 to 4294967296)",
        ),
        ("storage", "data_dir = 5", "= 5: must be a quoted path"),
        ("ensemble", "members = 5", '= 5: must be a list such as ["a", "b"]'),
        ("ensemble", 'preferred_zones = ["a", 2]', "= 2 at position 2: must be a quoted string"),
        ("peer", "tls_names = {a = 1}", '= {"a": 1}: must be a list such as ["a", "b"]'),
    ],
)
def test_invalid_value_error_names_file_line_and_setting(
    tmp_path: Path, section: str, line: str, message: str
) -> None:
    key = line.partition(" ")[0]
    assert problems_of(tmp_path, f"[{section}]\n{line}\n") == [
        f"node.toml:2: {section}.{key} {message}"
    ]


@pytest.mark.slow
def test_error_messages_do_not_expose_pydantic_wording(tmp_path: Path) -> None:
    words = re.compile(r"Input|\bvalid |<class|type=|datetime")
    values = ["'abc'", "-1", "1.5", "true", "[]", "[1]", "{a = 1}", "1979-05-27", "nan", "'4s'"]
    values += ["9" * 40, f"'{'z' * 999}'"]
    for section, model in section_models().items():
        for key in model.model_fields:
            for value in values:
                for problem in errors_of(tmp_path, f"[{section}]\n{key} = {value}\n"):
                    message = problem.removeprefix(str(tmp_path))
                    assert words.search(message) is None, message


def test_error_does_not_echo_secret(tmp_path: Path) -> None:
    (problem,) = problems_of(tmp_path, "[auth]\nsuper_digest = 'bob:hunter2'\n")
    assert problem.startswith("node.toml:2: auth.super_digest: must have the form user:base64")
    assert "hunter2" not in problem


def test_long_value_is_truncated_in_error(tmp_path: Path) -> None:
    (problem,) = problems_of(tmp_path, f"[ensemble]\nzone = '{'z' * 500}'\n")
    assert "zzz…: must be at most " in problem
    assert len(problem) < 200


def test_all_errors_are_reported_together(tmp_path: Path) -> None:
    text = "[client]\nport = 0\nprot = 1\n[log]\nlevel = 'loud'\n"
    assert len(problems_of(tmp_path, text)) == 3


def test_minimum_session_timeout_must_not_exceed_the_maximum(tmp_path: Path) -> None:
    (problem,) = problems_of(tmp_path, "[session]\nmin_timeout_ms = 50000\n")
    assert problem == "node.toml:2: session.min_timeout_ms must not exceed session.max_timeout_ms"


@pytest.mark.parametrize("flag", ["--client-frame-bytes-max", "--storage-batch-bytes-max"])
def test_high_limit_reserves_only_a_part_of_a_segment(flag: str) -> None:
    config = load_config(None, {}, {flag: str(64 << 20)})
    assert config.record_bytes_max == Config().storage.segment_bytes // 4


@pytest.mark.parametrize("listen", ["0.0.0.0", "::", "10.0.0.1", "keeper-1"])
def test_non_loopback_peer_port_requires_secret_or_tls(tmp_path: Path, listen: str) -> None:
    (problem,) = problems_of(tmp_path, f"[ensemble]\njoin = true\n[peer]\nlisten = '{listen}'\n")
    assert "raftkeeper secret create" in problem
    flags = {"--ensemble-join": "true", "--peer-listen": listen}
    assert load_config(None, {}, flags | {"--peer-secret-file": "s"}).has_peer_port
    tls = {"--peer-tls-certificate": "c", "--peer-tls-ca": "a"}
    assert load_config(None, {}, flags | tls).has_peer_port


@pytest.mark.parametrize("listen", ["127.0.0.1", "::1", "localhost"])
def test_loopback_peer_port_needs_no_configured_secret(listen: str) -> None:
    flags = {"--ensemble-join": "true", "--peer-listen": listen}
    assert load_config(None, {}, flags).has_peer_port


def test_toml_syntax_error_includes_the_line_number_if_known(tmp_path: Path) -> None:
    (problem,) = problems_of(tmp_path, "[client]\nport = 1\nport = 2\n")
    assert problem.startswith("node.toml:3: invalid TOML: Cannot overwrite a value")
    (problem,) = problems_of(tmp_path, "[client]\nlisten = [")
    assert problem.startswith("node.toml: invalid TOML: ")


def test_missing_file_raises_config_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"cannot read the configuration file .*: No such file"):
        load_config(tmp_path / "none.toml", {}, {})


def test_unknown_environment_variable_error_has_suggestion(tmp_path: Path) -> None:
    assert problems_of(tmp_path, "", {"RAFTKEEPER__CLIENT__PROT": "1"}) == [
        (
            "environment variable RAFTKEEPER__CLIENT__PROT is unknown; "
            "did you mean RAFTKEEPER__CLIENT__PORT?"
        )
    ]


def test_unknown_flag_error_has_suggestion() -> None:
    with pytest.raises(ConfigError, match="--client-prt is unknown; did you mean --client-port"):
        load_config(None, {}, {"--client-prt": "1"})


@pytest.mark.parametrize("digest", ["super", "super:short=", ":AAAAAAAAAAAAAAAAAAAAAAAAAAA="])
def test_malformed_super_digest_is_rejected(digest: str) -> None:
    with pytest.raises(ConfigError, match="user:base64"):
        load_config(None, {}, {"--auth-super-digest": digest})


def test_super_digest_length_must_match_algorithm() -> None:
    digest = "super:wjySwxg860UATFtciuZ1lpzrCHrPeov6SPu/ZD56uig="
    flags = {"--auth-super-digest": digest}
    config = load_config(None, {}, {**flags, "--auth-digest-algorithm": "SHA-256"})
    assert config.auth.super_digest == digest
    with pytest.raises(ConfigError, match="the hash is 20 bytes long"):
        load_config(None, {}, flags)
    with pytest.raises(ConfigError, match="cannot be used"):
        load_config(None, {}, {**flags, "--auth-digest-algorithm": "none"})


def test_default_container_check_interval_matches_zookeeper() -> None:
    """Curator's leader election relies on an empty container not being deleted immediately."""
    assert Config().features.container_check_interval_ms == 60_000


def test_unknown_or_disabled_required_auth_scheme_is_rejected() -> None:
    with pytest.raises(ConfigError, match=r"at position 2: must be one of digest, x509, sasl"):
        load_config(None, {}, {"--auth-required-schemes": "digest,ip"})
    flags = {"--auth-required-schemes": "digest, x509"}
    assert load_config(None, {}, flags).auth.required_schemes == ("digest", "x509")
    with pytest.raises(ConfigError, match="no client could connect"):
        load_config(None, {}, {**flags, "--auth-digest-algorithm": "none"})


MEMBERS = "1=a:2888,2=b:2888,3=c:2888"


def load_with_members(**flags: str) -> Config:
    """Load a configuration with three initial members and the given command-line flags."""
    named = {f"--{name.replace('_', '-')}": value for name, value in flags.items()}
    return load_config(None, {}, {"--ensemble-members": MEMBERS, **named})


def test_member_id_is_found_by_peer_address() -> None:
    config = load_with_members(peer_address="b:2888")
    assert (config.listed_member_id, config.peer_address) == (2, "b:2888")


def test_unlisted_address_has_no_member_id() -> None:
    config = load_with_members(peer_address="d:2888")
    assert (config.listed_member_id, config.peer_address) == (0, "d:2888")


def test_explicit_member_id_overrides_address() -> None:
    config = load_with_members(ensemble_member="3", peer_address="b:2888")
    assert (config.listed_member_id, config.peer_address) == (3, "b:2888")
    assert load_with_members(ensemble_member="3").peer_address == "c:2888"


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ({}, "127.0.0.1:2181"),
        ({"client_listen": "::"}, "b:2181"),
        ({"client_listen": "0.0.0.0", "client_port": "21"}, "b:21"),
        ({"client_listen": "::", "client_tls_port": "2281"}, "b:2181"),
        ({"client_listen": "::", "client_tls_port": "2281", "client_plaintext": "false"}, "b:2281"),
        ({"client_listen": "::", "client_address": "outside:31000"}, "outside:31000"),
    ],
)
def test_client_endpoint_is_derived_from_the_settings(flags: dict[str, str], expected: str) -> None:
    if "client_tls_port" in flags:
        flags |= {"client_tls_certificate": "c.pem"}
    assert load_with_members(peer_address="b:2888", **flags).client_endpoint == expected


def test_loopback_peer_host_is_not_given_to_tools() -> None:
    for host in ("127.0.0.1", "[::1]", "localhost"):
        config = load_with_members(client_listen="0.0.0.0", peer_address=f"{host}:2888")
        assert config.client_endpoint == ""


@pytest.mark.parametrize("setting", ["client-address", "peer-address"])
def test_malformed_address_is_rejected(setting: str) -> None:
    with pytest.raises(ConfigError, match="must have the form host:port"):
        load_config(None, {}, {f"--{setting}": "b;2181"})


def test_member_list_requires_own_id_or_address() -> None:
    with pytest.raises(ConfigError, match=r"set peer\.address to this node's address"):
        load_with_members()


def test_duplicate_address_in_the_member_list_is_rejected() -> None:
    with pytest.raises(ConfigError, match="duplicate address"):
        load_config(None, {}, {"--ensemble-members": "1=a:1,2=a:1", "--peer-address": "a:1"})


def test_more_than_nine_initial_members_are_rejected() -> None:
    lists = [",".join(f"{n}=h{n}:1" for n in range(1, count + 1)) for count in (9, 10)]
    given = {"--peer-address": "h9:1"}
    assert load_config(None, {}, {"--ensemble-members": lists[0], **given}).listed_member_id == 9
    with pytest.raises(ConfigError, match="more than 9 voters"):
        load_config(None, {}, {"--ensemble-members": lists[1], **given})


def test_default_whitelist_excludes_admin_commands() -> None:
    """Administrative four-letter commands are disabled by default because they are unauthenticated."""
    whitelist = FourLetter().whitelist
    assert {"lgif", "uptm", "mntr"} <= set(whitelist)
    assert {"csnp", "rqld", "ydld", "dump", "wchc", "wchp"}.isdisjoint(whitelist)
    description = FourLetter.model_fields["whitelist"].description or ""
    assert [word for word in FOUR_LETTER_WORDS if word not in description] == []


def test_default_whitelist_reveals_no_clients_where_a_login_is_required() -> None:
    hidden = {"cons", "crst", "srst", "stat"}
    login = {"--auth-required-schemes": "digest"}
    assert (
        set(FourLetter().whitelist) - set(load_config(None, {}, login).four_letter.whitelist)
        == hidden
    )
    assert hidden <= set(load_config(None, {}, {}).four_letter.whitelist)
    explicit = login | {"--four-letter-whitelist": ",".join(FourLetter().whitelist)}
    assert hidden <= set(load_config(None, {}, explicit).four_letter.whitelist)


def test_enabled_listeners_cannot_share_a_port() -> None:
    with pytest.raises(
        ConfigError, match=r"client.port and http.port are both 9000: use different ports"
    ):
        load_config(None, {}, {"--client-port": "9000", "--http-port": "9000"})
    load_config(None, {}, {"--client-port": "9000", "--peer-port": "9000"})
    with pytest.raises(ConfigError, match=r"client.port and peer.port are both 9000"):
        load_config(
            None, {}, {"--client-port": "9000", "--peer-port": "9000", "--ensemble-join": "true"}
        )


def test_open_addresses_lists_enabled_listeners() -> None:
    config = load_config(
        None, {}, {"--client-plaintext": "false", "--client-tls-port": "2281"} | TLS
    )
    assert config.open_addresses == {"client_tls": "127.0.0.1:2281", "http": "127.0.0.1:8080"}
    assert load_config(None, {}, {"--http-enabled": "false"}).open_addresses == {
        "client": "127.0.0.1:2181"
    }


def test_zookeeper_config_file_is_rejected_with_a_hint(tmp_path: Path) -> None:
    (problem,) = problems_of(tmp_path, "tickTime=2000\ndataDir=/var/lib/zookeeper\n")
    assert "a ZooKeeper or Keeper configuration" in problem
