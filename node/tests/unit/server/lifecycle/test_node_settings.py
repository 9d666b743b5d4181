"""Tests of how the configuration is passed to the serving process and its components."""

import subprocess
from pathlib import Path

import pytest

from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.basics.scheduler import Scheduler
from raftkeeper.server.lifecycle.node_settings import build_settings, build_transport
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.ensemble_sections import RecoverySetting, parse_recovery
from raftkeeper.server.settings.sources import ConfigError, load_config


def make_certificate(directory: Path) -> tuple[Path, Path]:
    """Create a self-signed certificate, and return the paths of the certificate and its key."""
    certificate, key = directory / "tls.crt", directory / "tls.key"
    arguments = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    arguments += [
        "-keyout",
        str(key),
        "-out",
        str(certificate),
        "-subj",
        "/CN=member",
        "-days",
        "1",
    ]
    subprocess.run(["openssl", *arguments], check=True, capture_output=True)
    return certificate, key


def test_tls_names_restrict_peer_certificates(tmp_path: Path) -> None:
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
    unrestricted = build_transport(
        load_config(None, {}, flags), SystemClock(), scheduler
    )._credentials.tls
    assert unrestricted is not None
    assert unrestricted.wrong_name({"subjectAltName": (("DNS", "printer"),)}) == ""


def test_tls_names_setting_requires_a_certificate() -> None:
    with pytest.raises(ConfigError, match="tls_names"):
        load_config(None, {}, {"--peer-tls-names": "*.members.svc"})


def test_recovery_setting_parses_epoch_and_survivor() -> None:
    assert parse_recovery("") is None
    assert parse_recovery("3@zoo-b-0.zoo.ns.svc:2888") == RecoverySetting(
        3, "zoo-b-0.zoo.ns.svc:2888"
    )


@pytest.mark.parametrize(
    "text", ["1", "@a:1", "1@", "1@a", "1@:2", "x@a:1", "0@a:1", "1@a:0", "1@a:70000", "-1@a:1"]
)
def test_malformed_recovery_setting_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"EPOCH@host:port|between 1 and"):
        parse_recovery(text)


def test_configured_outage_tolerance_reaches_the_leases() -> None:
    config = Config.model_validate({"ensemble": {"outage_tolerance_ms": 20_000}})
    assert build_settings(config).outage_tolerance_us == 20_000_000


@pytest.mark.parametrize("tolerance_ms", [999, 600_001])
def test_outage_tolerance_is_between_a_second_and_ten_minutes(tolerance_ms: int) -> None:
    with pytest.raises(ValueError, match="outage_tolerance_ms"):
        Config.model_validate({"ensemble": {"outage_tolerance_ms": tolerance_ms}})
