"""Tests for translating the XML configurations of ClickHouse Keeper and RaftKeeper 2.x (C++)."""

from pathlib import Path

import pytest
from tests.unit.migration.config.translated import Translated, translate

from raftkeeper.cli.main import main

CLICKHOUSE = """<clickhouse>
  <logger><level>trace</level><log>/var/log/keeper.log</log><size>100M</size></logger>
  <listen_host>::</listen_host>
  <listen_host>10.0.0.2</listen_host>
  <max_connections>4096</max_connections>
  <keeper_server>
    <tcp_port>9181</tcp_port>
    <server_id>2</server_id>
    <log_storage_path>/var/lib/keeper/log</log_storage_path>
    <snapshot_storage_path>/var/lib/keeper/snapshots</snapshot_storage_path>
    <coordination_settings>
      <operation_timeout_ms>10000</operation_timeout_ms>
      <session_timeout_ms>30000</session_timeout_ms>
      <snapshot_distance>50000</snapshot_distance>
      <force_sync>false</force_sync>
    </coordination_settings>
    <raft_configuration>
      <server><id>1</id><hostname>keeper1</hostname><port>9234</port></server>
      <server><id>2</id><hostname>keeper2</hostname><port>9235</port><priority>3</priority></server>
      <server><id>3</id><hostname>keeper3</hostname><port>9234</port></server>
    </raft_configuration>
  </keeper_server>
</clickhouse>
"""

RAFTKEEPER = """<?xml version="1.0"?>
<raftkeeper>
  <logger><path>./log/raftkeeper.log</path></logger>
  <keeper>
    <my_id>3</my_id>
    <port>8101</port>
    <log_dir>/data/log</log_dir>
    <snapshot_dir>/data/snapshot</snapshot_dir>
    {more}
    <raft_settings><log_fsync_mode>fsync</log_fsync_mode></raft_settings>
    <cluster>
      <server><id>1</id><host>host1</host></server>
      <server><id>2</id><host>host2</host><learner>false</learner></server>
      <server><id>3</id><host>host3</host><internal_port>8203</internal_port></server>
    </cluster>
  </keeper>
</raftkeeper>
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "keeper_config.xml"


def test_translates_clickhouse_keeper_ensemble(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file.write_text(CLICKHOUSE)
    result = translate(file, capsys)
    assert (result["client.port"], result["client.listen"]) == (9181, "::")
    assert result["ensemble.members"] == ["1=keeper1:9234", "2=keeper2:9235", "3=keeper3:9234"]
    assert (result["ensemble.member"], result["ensemble.priority"], result["peer.port"]) == (
        2,
        3,
        9235,
    )
    assert (result["session.min_timeout_ms"], result["session.max_timeout_ms"]) == (10000, 30000)
    assert result["storage.data_dir"] == "/var/lib/raftkeeper"
    assert result["ensemble.bootstrap"] is False, "empty nodes would bootstrap an empty ensemble"
    assert result["client.frame_bytes_max"] == 16 << 20
    assert (result["snapshot.every_entries"], result["log.level"]) == (50000, "debug")
    assert "rqld" in result.text
    assert "force_sync = false: every write is synced to disk" in result.comment
    assert "unknown ClickHouse Keeper setting" not in result.text


def with_server_setting(source: str, number: int, setting: str) -> str:
    """Return the configuration of server 2, in which server `number` has one more setting."""
    text = source.replace("<priority>3</priority>", "").replace("<learner>false</learner>", "")
    text = text.replace("<my_id>3<", "<my_id>2<").format(more="")
    return text.replace(f"<id>{number}</id>", f"<id>{number}</id>{setting}")


def voter_ids(result: Translated) -> list[str]:
    return [member.partition("=")[0] for member in result.values["ensemble.members"]]


@pytest.mark.parametrize(
    ("source", "setting"),
    [
        pytest.param(CLICKHOUSE, "<can_become_leader>false</can_become_leader>", id="keeper"),
        pytest.param(RAFTKEEPER, "<learner>true</learner>", id="raftkeeper"),
    ],
)
def test_learner_gets_no_vote(
    file: Path, capsys: pytest.CaptureFixture[str], source: str, setting: str
) -> None:
    file.write_text(with_server_setting(source, 1, setting))
    voter = translate(file, capsys)
    assert voter_ids(voter) == ["2", "3"]
    assert "is not a voter" in voter.comment

    file.write_text(with_server_setting(source, 2, setting))
    learner = translate(file, capsys)
    assert {name for name in learner.values if name.startswith("ensemble.")} == {"ensemble.join"}
    assert f"raftkeeper member add {learner['peer.address']}" in learner.comment


@pytest.mark.parametrize("source", [CLICKHOUSE, RAFTKEEPER], ids=["keeper", "raftkeeper"])
@pytest.mark.parametrize(
    "setting", ["<priority>0</priority>", "<start_as_follower>true</start_as_follower>"]
)
def test_server_that_avoids_leadership_keeps_its_vote(
    file: Path, capsys: pytest.CaptureFixture[str], source: str, setting: str
) -> None:
    file.write_text(with_server_setting(source, 2, setting))
    assert voter_ids(translate(file, capsys)) == ["1", "2", "3"]


@pytest.mark.parametrize("is_enabled", [True, False])
def test_member_list_that_may_be_outdated_is_reported(
    file: Path, capsys: pytest.CaptureFixture[str], is_enabled: bool
) -> None:
    setting = f"<enable_reconfiguration>{int(is_enabled)}</enable_reconfiguration>"
    file.write_text(CLICKHOUSE.replace("<tcp_port>", f"{setting}<tcp_port>"))
    assert ("/keeper/config" in translate(file, capsys).comment) == is_enabled


def test_translation_ignores_clickhouse_server_settings(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file.write_text(
        "<yandex><profiles><readonly>1</readonly></profiles><tcp_port>9000</tcp_port><keeper_server>"
        "<tcp_port_secure>9281</tcp_port_secure><server_id>1</server_id>"
        "<http_control><port>9182</port></http_control>"
        "<raft_configuration><secure>true</secure>"
        "<server><id>1</id><hostname>a</hostname><port>9234</port></server>"
        "<server><id>2</id><hostname>b</hostname><port>9234</port></server>"
        "</raft_configuration></keeper_server>"
        "<openSSL><server><certificateFile>/c.crt</certificateFile><privateKeyFile>/c.key</privateKeyFile>"
        "<caConfig>/ca.pem</caConfig><verificationMode>strict</verificationMode></server></openSSL></yandex>"
    )
    result = translate(file, capsys)
    assert (result["client.plaintext"], result["client.tls_port"]) == (False, 9281)
    assert (result["client.tls_client_auth"], result["peer.tls_ca"]) == ("need", "/ca.pem")
    assert result["http.port"] == 9182
    assert result["peer.secret_file"], "the clients have the same CA"
    assert "ignored ClickHouse server settings: profiles, tcp_port" in result.comment


def test_translation_merges_override_files_and_resolves_includes(
    file: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KEEPER_ID", "3")
    file.write_text(
        CLICKHOUSE.replace("<server_id>2</server_id>", '<server_id from_env="KEEPER_ID"/>')
        .replace(
            "<tcp_port>9181</tcp_port>", '<include incl="ports"/><storage_path from_zk="/path"/>'
        )
        .replace("<logger>", "<include_from>parts.xml</include_from><logger>")
    )
    file.with_name("parts.xml").write_text(
        "<clickhouse><ports><tcp_port>9190</tcp_port></ports></clickhouse>"
    )
    directory = file.with_name("keeper_config.d")
    directory.mkdir()
    (directory / "a.xml").write_text(
        '<clickhouse><max_connections remove="1"/><keeper_server><coordination_settings replace="1">'
        "<quorum_reads>1</quorum_reads></coordination_settings></keeper_server></clickhouse>"
    )
    (directory / "b.yaml").write_text("keeper_server: {}\n")
    result = translate(file, capsys)
    assert (result["ensemble.member"], result["client.port"]) == (3, 9190)
    assert (result["client.linearizable_reads"], result["session.max_timeout_ms"]) == (
        True,
        100_000,
    )
    assert "client.connections_max" not in result.values
    assert "/path is a znode, which cannot be read" in result.comment
    assert "b.yaml: YAML is not supported" in result.comment


def test_translation_skips_hidden_files(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file.write_text(CLICKHOUSE)
    expected = translate(file, capsys).text
    directory = file.with_name("conf.d")
    directory.mkdir()
    (directory / ".gitkeep.xml").touch()
    (directory / ".old.xml").write_text(CLICKHOUSE.replace("9181", "9182"))
    (directory / ".old.yaml").write_text("keeper_server:\n  client_password: secret\n")
    assert translate(file, capsys).text == expected


def test_translation_preserves_raftkeeper_v2_defaults(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file.write_text(RAFTKEEPER.format(more="<forwarding_port>8102</forwarding_port>"))
    result = translate(file, capsys)
    assert (result["session.min_timeout_ms"], result["session.max_timeout_ms"]) == (1000, 3_600_000)
    assert result["ensemble.members"] == ["1=host1:8103", "2=host2:8103", "3=host3:8203"]
    assert (result["ensemble.member"], result["peer.port"], result["client.port"]) == (
        3,
        8203,
        8101,
    )
    assert result["storage.data_dir"] == "/var/lib/raftkeeper/node"
    assert "csnp" in result.text
    assert "log_fsync_mode = fsync: every write is synced to disk" in result.comment
    assert "unknown RaftKeeper 2.x setting" not in result.text


def test_misspelled_super_digest_setting_is_reported_as_having_no_effect(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The sample configuration of RaftKeeper 2.x uses `super_digest`, but its code reads `superdigest`."""
    digest = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="
    file.write_text(RAFTKEEPER.format(more=f"<super_digest>{digest}</super_digest>"))
    result = translate(file, capsys)
    assert "auth.super_digest" not in result.values
    assert "super_digest = …: had no effect" in result.comment


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            '<!DOCTYPE a [<!ENTITY b "c">]><clickhouse>&b;</clickhouse>',
            "document type declarations are not allowed",
        ),
        (
            CLICKHOUSE.replace("<tcp_port>", '<superdigest from_zk="/a"/><tcp_port>'),
            "security setting <superdigest",
        ),
        (
            CLICKHOUSE.replace("force_sync", "check_node_acl_on_remove").replace("false", "1"),
            "only the ACL of the parent",
        ),
        ("<clickhouse><keeper_server>", "invalid XML"),
        ("<clickhouse><tcp_port>9000</tcp_port></clickhouse>", "expected <keeper_server>"),
        ("keeper_server:\n  tcp_port: 9181\n", "--xml-root clickhouse"),
        (
            (
                '<clickhouse><keeper_server><tcp_port incl="a"/></keeper_server>'
                "<include_from>loop.xml</include_from></clickhouse>"
            ),
            "check for circular includes",
        ),
    ],
)
def test_invalid_or_unsupported_file_is_rejected(
    file: Path, capsys: pytest.CaptureFixture[str], text: str, message: str
) -> None:
    file.write_text(text)
    file.with_name("loop.xml").write_text('<clickhouse><a><b incl="a"/></a></clickhouse>')
    assert main(["config", "translate", str(file)]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize("words", [["ruok", "mntr"], []])
def test_four_letter_allow_list_takes_precedence_over_the_white_list(
    file: Path, capsys: pytest.CaptureFixture[str], words: list[str]
) -> None:
    lists = (
        f"<four_letter_word_allow_list>{','.join(words)}</four_letter_word_allow_list>"
        "<four_letter_word_white_list>*</four_letter_word_white_list>"
    )
    file.write_text(CLICKHOUSE.replace("<tcp_port>", f"{lists}<tcp_port>"))
    assert set(translate(file, capsys)["four_letter.whitelist"]) == {*words, "mntr", "envi"}


def test_translation_interprets_settings_as_raftkeeper_v2_does(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Match the behavior of RaftKeeper 2.x.

    It ignores `host` when it opens the client port, and it accepts large requests. It also does not strip spaces
    from the names in the four-letter whitelist.
    """
    more = "<host>127.0.0.1</host><four_letter_word_white_list>ruok, ydld</four_letter_word_white_list>"
    file.write_text(RAFTKEEPER.format(more=more))
    result = translate(file, capsys)
    assert (result["client.listen"], result["client.frame_bytes_max"]) == ("0.0.0.0", 16 << 20)
    assert result["four_letter.whitelist"] == ["ruok", "mntr", "envi"]


@pytest.mark.parametrize(
    ("tag", "value"),
    [
        ("client_password", "0"),
        ("client_password_sha256_hex", "9f86d081"),
        ("client_password_double_sha1_hex", "9f86d081"),
        ("cleanup_old_and_ignore_new_acl", "true"),
    ],
)
@pytest.mark.parametrize("source", ["xml", "from_env", "yaml"])
def test_untranslatable_keeper_security_setting_is_an_error(
    file: Path, capsys: pytest.CaptureFixture[str], tag: str, value: str, source: str
) -> None:
    """If a setting such as the connection password were silently dropped, any client could connect."""
    element = {"xml": f"<{tag}>{value}</{tag}>", "from_env": f'<{tag} from_env="NOT_SET"/>'}
    file.write_text(CLICKHOUSE.replace("<tcp_port>", f"{element.get(source, '')}<tcp_port>"))
    if source == "yaml":
        file.with_name("conf.d").mkdir()
        (file.with_name("conf.d") / "more.yaml").write_text(f"keeper_server:\n  {tag}: {value}\n")
    assert main(["config", "translate", str(file)]) == 2
    output = capsys.readouterr()
    assert "cannot translate the security setting" in output.err
    assert tag in output.err
    assert output.out == ""
