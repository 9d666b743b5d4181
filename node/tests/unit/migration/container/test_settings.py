"""Tests that the variables of the official and Bitnami ZooKeeper images are translated to node settings."""

import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from harness.cluster.certificates import CertificateAuthority
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.container.own_address import find_own_host
from raftkeeper.migration.container.settings import load_settings
from raftkeeper.migration.container.variants import VARIANTS
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.clients.sasl.digest_md5 import read_users
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.sources import ConfigError

SECRET = "0123456789abcdef" * 2
OFFICIAL_SERVERS = " ".join(f"server.{n}=zoo{n}:2888:3888;2181" for n in (1, 2, 3))


@dataclass
class Container:
    root: Path
    notes: list[str] = field(default_factory=list)

    def load(self, name: str, **variables: str) -> Config:
        """Run the image entrypoint's setup step with these variables, and return the translated configuration."""
        conf = self.root / "conf"
        paths = {"ZOO_CONF_DIR": str(conf), "ZOO_DATA_DIR": str(self.root / "data")}
        if "ZOO_ENABLE_AUTH" not in variables:
            paths["ALLOW_ANONYMOUS_LOGIN"] = "yes"
        VARIANTS[name](paths | variables).write_files(self.notes.append)
        if (conf / "java.env").exists():
            script = f'. {conf}/java.env; printf %s "$SERVER_JVMFLAGS"'
            variables["SERVER_JVMFLAGS"] = subprocess.check_output(["sh", "-c", script], text=True)
        variant = VARIANTS[name](paths | variables)
        return load_settings(conf / "zoo.cfg", variant, self.root, self.notes.append).config

    def write(self, name: str, text: str) -> str:
        (self.root / name).write_text(text)
        return str(self.root / name)

    @property
    def warnings(self) -> list[str]:
        return [note for note in self.notes if note.startswith("WARNING")]


@pytest.fixture
def container(tmp_path: Path) -> Container:
    (tmp_path / "conf").mkdir()
    (tmp_path / "data").mkdir()
    return Container(tmp_path)


@pytest.mark.parametrize("variant", VARIANTS)
def test_defaults_give_a_standalone_node_without_warnings(
    container: Container, variant: str
) -> None:
    config = container.load(variant)
    assert config.open_addresses == {"client": "[::]:2181", "http": "[::]:8080"}
    assert config.storage.data_dir == container.root / "data/raftkeeper"
    assert (config.session.min_timeout_ms, config.session.max_timeout_ms) == (4000, 40_000)
    assert set(config.four_letter.whitelist) == {"srvr", "ruok", "mntr", "envi"}
    assert (container.root / "data/myid").read_text() == "1\n"
    assert container.warnings == []


def test_official_image_variables_and_jvm_flags_are_translated(container: Container) -> None:
    config = container.load(
        "official",
        ZOO_SERVERS="server.1=localhost:2888:3888;127.0.0.1:2182",
        ZOO_CFG_EXTRA="maxSessionTimeout=9000 \n metricsProvider.className=PrometheusMetricsProvider oddity=1",
        JVMFLAGS="-Xmx1g -Djute.maxbuffer=4000000",
        ZOO_MAX_CLIENT_CNXNS="7",
        ZOO_SYNC_LIMIT="8",
        RAFTKEEPER__CLIENT__CONNECTIONS_PER_ADDRESS_MAX="8",
    )
    assert config.open_addresses["client"] == "127.0.0.1:2182"
    assert (config.session.max_timeout_ms, config.http.metrics_port) == (9000, 7000)
    assert config.client.frame_bytes_max == 4_000_000
    assert config.ensemble.outage_tolerance_ms == 16_000
    assert config.client.connections_per_address_max == 8
    assert sum("oddity" in note for note in container.notes) == 1


def test_config_files_take_precedence_over_environment_variables(container: Container) -> None:
    lines = [f"dataDir={container.root}/data", *OFFICIAL_SERVERS.split()]
    container.write("conf/zoo.cfg", "\n".join(lines))
    container.write("data/myid", "3\n")
    config = container.load(
        "bitnami",
        ZOO_SERVER_ID="1",
        ZOO_PORT_NUMBER="2000",
        ZOO_TLS_CLIENT_ENABLE="true",
        RAFTKEEPER_PEER_SECRET=SECRET,
    )
    assert (config.peer_address, config.client.port) == ("zoo3:2888", 2181)
    assert "takes precedence over ZOO_TLS_CLIENT_ENABLE" in container.warnings[0]


@pytest.mark.parametrize(
    ("servers", "members"),
    [
        ("a:2888:3888,b:2888:3888;c:2888:3888", ("1=a:2888", "2=b:2888", "3=c:2888")),
        ("a:1:2::7 b:1:2::2 c:1:2:observer::9", ("2=b:1", "7=a:1")),
    ],
)
def test_bitnami_server_list_is_translated_to_ensemble_members(
    container: Container, servers: str, members: tuple[str, ...]
) -> None:
    config = container.load(
        "bitnami",
        ZOO_SERVERS_FILE=container.write("servers", f"{servers}\n"),
        ZOO_SERVER_ID="2",
        ZOO_QUORUM_LEARNER_PASSWORD=SECRET,
    )
    assert (config.ensemble.members, config.listed_member_id) == (members, 2)
    assert config.ensemble.bootstrap
    assert Path(config.peer.secret_file).read_text() == SECRET
    assert container.warnings == []


def test_bitnami_users_become_sasl_users(container: Container) -> None:
    config = container.load(
        "bitnami",
        ZOO_ENABLE_AUTH="yes",
        ZOO_SERVER_USERS="ann,bob",
        ZOO_SERVER_PASSWORDS_FILE=container.write("passwords", "p//w:1,user_x=2\n"),
        ZOO_CFG_enforce_auth_enabled="true",
        ZOO_CFG_enforce_auth_schemes="sasl",
    )
    assert read_users(Path(config.auth.sasl_users_file)) == {"ann": "p//w:1", "bob": "user_x=2"}
    assert config.auth.required_schemes == ("sasl",)
    assert not any("p//w" in note for note in container.notes)


def test_bitnami_allows_anonymous_access_under_its_newer_name(container: Container) -> None:
    allowed = container.write("allowed", "yes\n")
    config = container.load("bitnami", ZOO_ENABLE_AUTH="no", ALLOW_EMPTY_PASSWORD_FILE=allowed)
    assert not config.auth.sasl_users_file


def load_jaas(container: Container, options: str) -> dict[str, str]:
    jaas = container.write("jaas", f"Server {{ x.DigestLoginModule required {options}; }};")
    flags = f"-Djava.security.auth.login.config={jaas} -Dhbase.password=real"
    return read_users(Path(container.load("official", JVMFLAGS=flags).auth.sasl_users_file))


def test_jaas_passwords_are_those_that_java_reads(container: Container) -> None:
    users = load_jaas(container, r'user_a="${hbase.password}" user_b="\101\tb"')
    assert users == {"a": "real", "b": "A\tb"}


@pytest.mark.parametrize("option", ['user_a="${unknown}"', r'user_a="b\nc:d"', '"user_a:b"="c"'])
def test_jaas_user_that_cannot_be_kept_is_an_error(container: Container, option: str) -> None:
    with pytest.raises(ConfigError, match="JAAS file"):
        load_jaas(container, f'user_z="z" {option}')


def test_pkcs12_and_pem_keystores_are_converted(container: Container) -> None:
    authority = CertificateAuthority(container.root / "ca")
    pem, store = authority.issue("node", container.root / "in.pem"), container.root / "node.jks"
    export = ["openssl", "pkcs12", "-export", "-in", pem, "-out", store, "-passout", "pass:s3cret"]
    subprocess.run(export, check=True)
    variables = {
        "ZOO_TLS_CLIENT_ENABLE": "true",
        "ZOO_TLS_CLIENT_KEYSTORE_FILE": str(store),
        "ZOO_TLS_CLIENT_TRUSTSTORE_FILE": str(authority.file),
    }
    with pytest.raises(ConfigError, match=r"cannot read \S+node.jks as PKCS12"):
        container.load("bitnami", ZOO_TLS_CLIENT_KEYSTORE_PASSWORD="wrong", **variables)
    (container.root / "conf/zoo.cfg").unlink()
    client = container.load(
        "bitnami", ZOO_TLS_CLIENT_KEYSTORE_PASSWORD="s3cret", **variables
    ).client
    assert (client.tls_port, client.tls_client_auth) == (3181, "need")
    assert client.tls_ca == str(authority.file)
    assert "BEGIN PRIVATE KEY" in Path(client.tls_certificate).read_text()


ENSEMBLE = {"ZOO_SERVERS": OFFICIAL_SERVERS, "RAFTKEEPER_PEER_SECRET": SECRET}


@pytest.mark.parametrize(
    ("variant", "variables", "message"),
    [
        ("official", {"ZOO_SERVERS": OFFICIAL_SERVERS}, "Set RAFTKEEPER_PEER_SECRET to"),
        ("official", ENSEMBLE | {"RAFTKEEPER_PEER_SECRET": "short"}, "shorter than 32"),
        (
            "official",
            ENSEMBLE | {"ZOO_MY_ID": "4"},
            "contains 4; expected one of these member IDs: 1, 2, 3",
        ),
        ("official", ENSEMBLE | {"ZOO_CFG_EXTRA": "server.2=0.0.0.0:1:2"}, "own entry"),
        ("official", {"ZOO_CFG_EXTRA": "dynamicConfigFile=/missing"}, "/missing"),
        ("official", {"ZOO_CFG_EXTRA": "authProvider.1=com.example.Ldap"}, "plug-ins"),
        ("official", {"JVMFLAGS": "-Djava.security.auth.login.config=/missing"}, "is unreadable"),
        ("official", {"ZOO_CFG_EXTRA": "secureClientPort=2281"}, "keyStore.location is not set"),
        (
            "bitnami",
            {"ZOO_SERVERS": "a:1:2,b:1:2", "ZOO_QUORUM_LEARNER_PASSWORD": "x"},
            "PEER_SECRET",
        ),
        ("official", {"ZOO_USER": "app"}, "ZOO_USER is app"),
        ("official", ENSEMBLE | {"ZOO_PORT": "2182"}, "ZOO_PORT is 2182"),
        ("official", {"ZOO_DATADIR_AUTOCREATE_DISABLE": "1"}, "is always created"),
        ("official", {"ZOO_CFG_EXTRA": "dataLogDir=/données"}, "dataLogDir is not ASCII"),
        ("bitnami", {"ALLOW_ANONYMOUS_LOGIN": "no"}, "neither ZOO_ENABLE_AUTH nor"),
        ("bitnami", {"ZOO_ENABLE_AUTH": "", "ZOO_AUTH_ENABLE": "yes"}, "neither ZOO_ENABLE_AUTH"),
        ("bitnami", {"ZOO_SERVERS": "a:2888"}, "invalid entry 'a:2888'"),
        ("bitnami", {"ZOO_ENABLE_AUTH_FILE": "/missing"}, "ZOO_ENABLE_AUTH_FILE: cannot read"),
        ("bitnami", {"ZOO_ENABLE_AUTH": "1", "ZOO_SERVER_USERS": "a"}, "PASSWORDS has 0"),
    ],
)
def test_invalid_or_unsupported_container_settings_are_rejected(
    container: Container, variant: str, variables: dict[str, str], message: str
) -> None:
    with pytest.raises((ConfigError, NodeError, OSError), match=message):
        container.load(variant, **variables)


@pytest.mark.parametrize(
    ("variant", "names"),
    [
        (
            "official",
            "ZOO_LOG4J_PROP JMXPORT ZK_SERVER_HEAP ZOO_ENABLE_AUTH ZOO_SERVER_ID ZOO_TYPO",
        ),
        ("bitnami", "ZOO_HEAP_SIZE ZOO_FIPS_MODE BITNAMI_DEBUG ZOO_MY_ID ZOO_PORT JMXPORT"),
        ("bitnami", "ZOO_QUORUM_SERVER_PASSWORDS ZOO_TLS_CLIENT_KEYSTORE_TYPE ZOO_DAEMON_USER"),
    ],
)
def test_each_ignored_variable_gets_one_warning_without_its_value(
    container: Container, variant: str, names: str
) -> None:
    container.load(variant, **dict.fromkeys(names.split(), "TRUE"))
    assert [note.split()[2] for note in container.warnings] == [
        f"{name}:" for name in sorted(names.split())
    ]
    assert "TRUE" not in "".join(container.warnings)


def test_java_agent_gets_a_warning(container: Container) -> None:
    container.load("official", SERVER_JVMFLAGS="-javaagent:/jmx_exporter.jar=7000:/rules.yaml")
    assert ["Java agent" in note for note in container.warnings] == [True]


@pytest.mark.parametrize("variant", VARIANTS)
def test_variables_of_a_service_named_zoo_are_not_settings(
    container: Container, variant: str
) -> None:
    links = {
        "ZOO_PORT": "tcp://10.0.0.1:2000",
        "ZOO_PORT_2000_TCP_PORT": "2000",
        "ZOO_SERVICE_HOST": "10.0.0.1",
        "ZOO_HEADLESS_SERVICE_PORT_CLIENT": "2000",
    }
    assert container.load(variant, **links).client.port == 2181
    assert container.warnings == []


@pytest.mark.parametrize("servers", ["", OFFICIAL_SERVERS.replace(";2181", "")])
def test_client_port_of_older_official_images_is_honored(
    container: Container, servers: str
) -> None:
    variables = ENSEMBLE | {"ZOO_SERVERS": servers, "ZOO_PORT": "2182", "ZOO_USER": "zookeeper"}
    assert container.load("official", **variables).client.port == 2182


@pytest.mark.parametrize(("variant", "tolerance_ms"), [("official", 10_000), ("bitnami", 15_000)])
def test_default_sync_limit_applies_only_if_it_is_not_below_our_own(
    container: Container, variant: str, tolerance_ms: int
) -> None:
    assert (
        container.load(variant, ZOO_TICK_TIME="3000").ensemble.outage_tolerance_ms == tolerance_ms
    )


def test_bitnami_admin_server_address_is_honored(container: Container) -> None:
    config = container.load("bitnami", ZOO_ADMIN_SERVER_ADDRESS="127.0.0.1")
    assert (config.http.listen, container.warnings) == ("127.0.0.1", [])


@pytest.mark.parametrize("secret", ["", SECRET])
def test_single_node_keeps_its_peer_port_closed(container: Container, secret: str) -> None:
    config = container.load("bitnami", ZOO_SERVERS="a:2888:3888::5", RAFTKEEPER_PEER_SECRET=secret)
    assert (config.has_peer_port, config.ensemble.members) == (False, ())
    assert not secret or (config.peer_address, config.client.address) == ("a:2888", "")


def test_jks_keystore_error_suggests_keytool(container: Container) -> None:
    store = container.root / "old.jks"
    store.write_bytes(bytes.fromhex("feedfeed00000002"))
    with pytest.raises(ConfigError, match="keytool -importkeystore"):
        container.load(
            "official", ZOO_CFG_EXTRA=f"secureClientPort=2281 ssl.keyStore.location={store}"
        )


def test_peer_address_replaces_a_wildcard_member_address(
    container: Container,
) -> None:
    config = container.load(
        "official",
        ZOO_SERVERS=OFFICIAL_SERVERS.replace("zoo1", "0.0.0.0"),
        RAFTKEEPER_PEER_SECRET=SECRET,
        RAFTKEEPER__PEER__ADDRESS="first:2888",
    )
    assert config.ensemble.members == ("1=first:2888", "2=zoo2:2888", "3=zoo3:2888")
    assert config.client.address == "first:2181"


def test_own_host_is_inferred_from_peer_addresses() -> None:
    others = [Member(2, "127.0.0.2", 2888), Member(3, "127.0.0.3", 2888)]
    assert find_own_host(Member(1, "0.0.0.0", 2888), others) == "127.0.0.1"


def test_container_id_is_not_used_as_an_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("socket.getfqdn", lambda: "3f4e5a6b7c8d")
    with pytest.raises(ConfigError, match="RAFTKEEPER__PEER__ADDRESS=NAME:2888"):
        find_own_host(Member(1, "0.0.0.0", 2888), [Member(2, "other", 2888)])
