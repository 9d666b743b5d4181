"""Claims about the XML of ClickHouse Keeper and of RaftKeeper 2.x (C++) as configurations of ours."""

from pathlib import Path

import pytest
from tests.unit.migration.config.translated import translate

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


def test_clickhouse_keeper_of_three(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """With its longer requests and the commands that it answers by default."""
    file.write_text(CLICKHOUSE)
    ours = translate(file, capsys)
    assert (ours["client.port"], ours["client.listen"]) == (9181, "::")
    assert ours["ensemble.members"] == ["1=keeper1:9234", "2=keeper2:9235", "3=keeper3:9234"]
    assert (ours["ensemble.member"], ours["ensemble.priority"], ours["peer.port"]) == (2, 3, 9235)
    assert (ours["session.min_timeout_ms"], ours["session.max_timeout_ms"]) == (10000, 30000)
    assert ours["storage.data_dir"] == "/var/lib/raftkeeper"
    assert ours["ensemble.bootstrap"] is False, "empty folders would become an empty ensemble"
    assert ours["client.frame_bytes_max"] == 16 << 20
    assert (ours["snapshot.every_entries"], ours["log.level"]) == (50000, "debug")
    assert "rqld" in ours.text
    assert "force_sync = false: every write is on the disk" in ours.comment
    assert "is no setting" not in ours.text


def test_clickhouse_server_with_keeper_inside_keeps_its_own_part(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """TLS on both sides comes from openSSL; what is about tables stays with ClickHouse."""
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
    ours = translate(file, capsys)
    assert (ours["client.plaintext"], ours["client.tls_port"]) == (False, 9281)
    assert (ours["client.tls_client_auth"], ours["peer.tls_ca"]) == ("need", "/ca.pem")
    assert ours["http.port"] == 9182
    assert "peer.secret_file" not in ours.values
    assert "stays there: profiles, tcp_port" in ours.comment


def test_parts_and_includes_are_followed_as_the_server_does(
    file: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Files beside it, a library of parts and the environment; the rest is named."""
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
    folder = file.with_name("keeper_config.d")
    folder.mkdir()
    (folder / "a.xml").write_text(
        '<clickhouse><max_connections remove="1"/><keeper_server><coordination_settings replace="1">'
        "<quorum_reads>1</quorum_reads></coordination_settings></keeper_server></clickhouse>"
    )
    (folder / "b.yaml").write_text("keeper_server: {}\n")
    ours = translate(file, capsys)
    assert (ours["ensemble.member"], ours["client.port"]) == (3, 9190)
    assert (ours["client.linearizable_reads"], ours["session.max_timeout_ms"]) == (True, 100_000)
    assert "client.connections_max" not in ours.values
    assert "/path is a znode, and not read" in ours.comment
    assert "b.yaml: YAML is not read" in ours.comment


def test_raftkeeper_keeps_sessions_of_an_hour(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Its defaults are written down where ours are narrower."""
    file.write_text(RAFTKEEPER.format(more="<forwarding_port>8102</forwarding_port>"))
    ours = translate(file, capsys)
    assert (ours["session.min_timeout_ms"], ours["session.max_timeout_ms"]) == (1000, 3_600_000)
    assert ours["ensemble.members"] == ["1=host1:8103", "2=host2:8103", "3=host3:8203"]
    assert (ours["ensemble.member"], ours["peer.port"], ours["client.port"]) == (3, 8203, 8101)
    assert ours["storage.data_dir"] == "/var/lib/raftkeeper/node"
    assert "csnp" in ours.text
    assert "log_fsync_mode = fsync: every write is on the disks" in ours.comment
    assert "is no setting" not in ours.text


def test_super_digest_that_raftkeeper_ignored_is_told(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The name in its sample file is not the one that its code reads."""
    digest = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="
    file.write_text(RAFTKEEPER.format(more=f"<super_digest>{digest}</super_digest>"))
    ours = translate(file, capsys)
    assert "auth.super_digest" not in ours.values
    assert "super_digest = …: had no effect" in ours.comment


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('<!DOCTYPE a [<!ENTITY b "c">]><clickhouse>&b;</clickhouse>', "has a document type"),
        (
            CLICKHOUSE.replace("<tcp_port>", '<superdigest from_zk="/a"/><tcp_port>'),
            "security setting <superdigest",
        ),
        (
            CLICKHOUSE.replace("force_sync", "check_node_acl_on_remove").replace("false", "1"),
            "only the ACL of the parent",
        ),
        ("<clickhouse><keeper_server>", "this is not XML that can be read"),
        ("<clickhouse><tcp_port>9000</tcp_port></clickhouse>", "has neither <keeper_server>"),
        ("keeper_server:\n  tcp_port: 9181\n", "this is YAML of ClickHouse Keeper"),
        (
            (
                '<clickhouse><keeper_server><tcp_port incl="a"/></keeper_server>'
                "<include_from>loop.xml</include_from></clickhouse>"
            ),
            "parts include each other",
        ),
    ],
)
def test_what_cannot_be_read_is_refused(
    file: Path, capsys: pytest.CaptureFixture[str], text: str, said: str
) -> None:
    """In one line, and without expanding anything."""
    file.write_text(text)
    file.with_name("loop.xml").write_text('<clickhouse><a><b incl="a"/></a></clickhouse>')
    assert main(["config", "translate", str(file)]) == 2
    assert said in capsys.readouterr().err


@pytest.mark.parametrize("words", [["ruok", "mntr"], []])
def test_allow_list_overrides_white_list(
    file: Path, capsys: pytest.CaptureFixture[str], words: list[str]
) -> None:
    """An empty list allows no command."""
    lists = (
        f"<four_letter_word_allow_list>{','.join(words)}</four_letter_word_allow_list>"
        "<four_letter_word_white_list>*</four_letter_word_white_list>"
    )
    file.write_text(CLICKHOUSE.replace("<tcp_port>", f"{lists}<tcp_port>"))
    assert translate(file, capsys)["four_letter.whitelist"] == words


def test_raftkeeper_translation_follows_its_behavior(
    file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """It ignores `host` for listening, accepts large values, and does not trim command names."""
    more = "<host>127.0.0.1</host><four_letter_word_white_list>ruok, ydld</four_letter_word_white_list>"
    file.write_text(RAFTKEEPER.format(more=more))
    ours = translate(file, capsys)
    assert (ours["client.listen"], ours["client.frame_bytes_max"]) == ("0.0.0.0", 16 << 20)
    assert ours["four_letter.whitelist"] == ["ruok"]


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
    """Dropping a connection password would admit every client."""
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
