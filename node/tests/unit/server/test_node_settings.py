"""Claims about what the serving process, and each part of a node, is given of the configuration."""

import resource
import subprocess
from pathlib import Path

import pytest

from raftkeeper.server import limits
from raftkeeper.server.clock import SystemClock
from raftkeeper.server.node_error import NodeError
from raftkeeper.server.scheduler import Scheduler
from raftkeeper.server.settings.config import Config, section_models
from raftkeeper.server.settings.handover import parse_config
from raftkeeper.server.settings.node_settings import build_transport, raise_open_files
from raftkeeper.server.settings.recovery_setting import RecoverySetting, parse_recovery
from raftkeeper.server.settings.sources import ConfigError, load_config


def make_certificate(folder: Path) -> tuple[Path, Path]:
    """Signed by itself."""
    certificate, key = folder / "tls.crt", folder / "tls.key"
    words = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    words += ["-keyout", str(key), "-out", str(certificate), "-subj", "/CN=member", "-days", "1"]
    subprocess.run(["openssl", *words], check=True, capture_output=True)
    return certificate, key


def test_names_of_members_reach_the_links(tmp_path: Path) -> None:
    """With commas in a flag; without the setting whoever the CA has signed is a member."""
    certificate, key = make_certificate(tmp_path)
    flags = {
        "--peer-tls-certificate": str(certificate),
        "--peer-tls-key": str(key),
        "--peer-tls-ca": str(certificate),
    }
    names = {"--peer-tls-names": "*.members.svc, members.svc"}
    config = load_config(None, {}, flags | names)
    assert config.peer.tls_names == ("*.members.svc", "members.svc")
    scheduler = Scheduler(SystemClock())
    tls = build_transport(config, SystemClock(), scheduler)._credentials.tls
    assert tls is not None
    assert tls.wrong_name({"subjectAltName": (("DNS", "zoo-0.members.svc"),)}) == ""
    assert "printer" in tls.wrong_name({"subjectAltName": (("DNS", "printer"),)})
    anybody = build_transport(
        load_config(None, {}, flags), SystemClock(), scheduler
    )._credentials.tls
    assert anybody is not None
    assert anybody.wrong_name({"subjectAltName": (("DNS", "printer"),)}) == ""


def test_clients_get_the_descriptors_that_the_node_can_spare(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """What is kept back is for the log; a limit that leaves nobody a place is said at once."""
    monkeypatch.setattr(resource, "setrlimit", lambda _what, _limits: None)
    monkeypatch.setattr(resource, "getrlimit", lambda _what: (1024, 1024))
    assert raise_open_files(16_000) == 1024 - limits.SPARE_DESCRIPTORS
    monkeypatch.setattr(resource, "getrlimit", lambda _what: (200, 200))
    with pytest.raises(NodeError, match="ulimit -n"):
        raise_open_files(16_000)


def test_names_without_certificates_are_a_mistake() -> None:
    """They would keep nobody out."""
    with pytest.raises(ConfigError, match="tls_names"):
        load_config(None, {}, {"--peer-tls-names": "*.members.svc"})


def test_every_setting_arrives_with_its_value_and_type() -> None:
    """The serving process reads the same attributes as the schema has."""
    config = Config.model_validate(
        {"storage": {"data_dir": "/d"}, "four_letter": {"whitelist": ["srvr"]}}
    )
    arrived = parse_config(config.model_dump_json().encode())
    for section, model in section_models().items():
        for key in model.model_fields:
            wanted = getattr(getattr(config, section), key)
            got = getattr(getattr(arrived, section), key)
            assert (got, type(got)) == (wanted, type(wanted)), f"{section}.{key}"
    assert arrived.record_bytes_max == config.record_bytes_max


def test_order_names_an_epoch_and_a_survivor() -> None:
    """Nothing is said by an empty one."""
    assert parse_recovery("") is None
    assert parse_recovery("3@zoo-b-0.zoo.ns.svc:2888") == RecoverySetting(
        3, "zoo-b-0.zoo.ns.svc:2888"
    )


@pytest.mark.parametrize(
    "text", ["1", "@a:1", "1@", "1@a", "1@:2", "x@a:1", "0@a:1", "1@a:0", "1@a:70000", "-1@a:1"]
)
def test_anything_else_is_refused_with_the_right_form(text: str) -> None:
    """Half an order must not be taken for none."""
    with pytest.raises(ValueError, match=r"1@host:2888|between 1 and"):
        parse_recovery(text)
