"""Claims about zoo.cfg as a configuration of ours."""

import socket
from pathlib import Path

import pytest
from tests.unit.migration.config.translated import Translated, translate

from raftkeeper.cli.main import main
from raftkeeper.migration.config.java_properties import parse_properties
from raftkeeper.migration.config.zookeeper_unused import UNKNOWN

SUPER_DIGEST = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="


class Ensemble:
    """A folder with the files of one ZooKeeper server."""

    def __init__(self, folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.folder = folder
        self.data = folder / "data"
        self.data.mkdir()
        self._capsys = capsys

    def translate(self, text: str, own_number: int = 0) -> Translated:
        """The text is zoo.cfg except for dataDir."""
        if own_number:
            (self.data / "myid").write_text(f"{own_number}\n")
        file = self.folder / "zoo.cfg"
        file.write_text(f"dataDir={self.data}\n{text}")
        return translate(file, self._capsys)


@pytest.fixture
def server(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Ensemble:
    return Ensemble(tmp_path, capsys)


def test_server_that_is_alone_keeps_its_port_times_and_addresses(server: Ensemble) -> None:
    """The smallest zoo.cfg: a tick, a port and a folder."""
    ours = server.translate("tickTime=2000\nclientPort=2182\n")
    assert (ours["client.port"], ours["client.listen"]) == (2182, "0.0.0.0")
    assert (ours["session.min_timeout_ms"], ours["session.max_timeout_ms"]) == (4000, 40000)
    assert ours["storage.data_dir"] == "/var/lib/raftkeeper"
    assert "ensemble.members" not in ours.values


THREE = """
tickTime=2000
clientPort=2181
initLimit=5
syncLimit=2
server.1=zoo1:2888:3888
server.2=zoo2:2889:3888
server.3=zoo3:2890:3888
"""


def test_member_of_three_knows_the_list_and_itself(server: Ensemble) -> None:
    """Which one it is stands in the file myid."""
    ours = server.translate(THREE, own_number=2)
    assert ours["ensemble.members"] == ["1=zoo1:2888", "2=zoo2:2889", "3=zoo3:2890"]
    assert (ours["ensemble.member"], ours["peer.port"]) == (2, 2889)
    assert "# - initLimit = 5: " in ours.comment
    assert "raftkeeper secret create" in ours.comment


def test_member_that_cannot_be_told_is_asked_for(server: Ensemble) -> None:
    """Without myid the file is for the first member, and says so."""
    assert "say which member this node is" in server.translate(THREE).comment


def test_members_come_from_the_dynamic_file(server: Ensemble) -> None:
    """With the client's port behind the semicolon, and members without a vote."""
    (server.folder / "zoo.cfg.dynamic").write_text(
        "server.1=zoo1:2780:2783:participant;2791\n"
        "server.2=zoo2:2781:2784:participant;127.0.0.1:2792\n"
        "server.3=zoo3:2782:2785:observer;2793\n"
    )
    ours = server.translate("dynamicConfigFile=zoo.cfg.dynamic\nreconfigEnabled=true\n", 2)
    assert ours["ensemble.members"] == ["1=zoo1:2780", "2=zoo2:2781"]
    assert (ours["client.listen"], ours["client.port"]) == ("127.0.0.1", 2792)
    assert ours["features.reconfig"] is True
    assert "zoo3:2782 has no vote" in ours.comment
    observer = server.translate("dynamicConfigFile=zoo.cfg.dynamic\n", 3)
    assert (observer["ensemble.join"], observer["peer.address"]) == (True, "zoo3:2782")


def test_missing_dynamic_file_is_said(server: Ensemble) -> None:
    """The rest is translated all the same."""
    ours = server.translate("clientPort=2181\ndynamicConfigFile=/nowhere/zoo.dynamic\n", 1)
    assert "/nowhere/zoo.dynamic, which cannot be read" in ours.comment


def test_member_without_a_name_gets_that_of_its_machine(server: Ensemble) -> None:
    """Images for containers write 0.0.0.0 for the server itself. The other members would not find it there."""
    ours = server.translate(THREE.replace("zoo2", "0.0.0.0"), own_number=2)
    name = socket.gethostname()
    assert ours["ensemble.members"] == ["1=zoo1:2888", f"2={name}:2889", "3=zoo3:2890"]
    assert f"the name of this machine, {name}" in ours.comment


def test_members_with_addresses_of_version_6_are_reached_there(server: Ensemble) -> None:
    """By each other and by clients: 0.0.0.0 is only all addresses of version 4."""
    ours = server.translate("server.1=[fd00::1]:2888:3888\nserver.2=[fd00::2]:2888:3888\n", 1)
    assert (ours["peer.listen"], ours["client.listen"]) == ("::", "::")


def test_ids_that_we_do_not_allow_are_counted_anew(server: Ensemble) -> None:
    """In the order of the old ones, so every node comes to the same list."""
    text = "clientPort=2181\nserver.0=a:2888:3888\nserver.700=[::1]:2888:3888\n"
    ours = server.translate(text, 700)
    assert (ours["ensemble.members"], ours["ensemble.member"]) == (["1=a:2888", "2=[::1]:2888"], 2)
    assert "0 is 1, 700 is 2" in ours.comment


def test_keystores_become_pem_files(server: Ensemble) -> None:
    """With the client's certificate asked for, as ZooKeeper does by default."""
    ours = server.translate(
        "secureClientPort=2281\nsslQuorum=true\n"
        "ssl.keyStore.location=/tls/server.jks\nssl.keyStore.password=hunter2\n"
        "ssl.trustStore.location=/tls/ca.pem\n"
        "ssl.quorum.keyStore.location=/tls/peer.p12\nssl.quorum.trustStore.location=/tls/peers.jks\n"
        "server.1=a:2888:3888\nserver.2=b:2888:3888\n",
        1,
    )
    assert (ours["client.plaintext"], ours["client.tls_port"]) == (False, 2281)
    assert ours["client.tls_certificate"] == "/tls/server.pem"
    assert (ours["client.tls_ca"], ours["client.tls_client_auth"]) == ("/tls/ca.pem", "need")
    assert (ours["peer.tls_certificate"], ours["peer.tls_ca"]) == (
        "/tls/peer.pem",
        "/tls/peers.pem",
    )
    assert ours["peer.tls_names"] == ["a", "b"]
    assert "peer.secret_file" not in ours.values
    assert "make /tls/server.pem from /tls/server.jks" in ours.comment
    assert "hunter2" not in ours.text


def test_java_properties_beside_zoo_cfg_count(server: Ensemble) -> None:
    """As `-D` in java.env; zoo.cfg outranks them, and its own lines need no prefix."""
    (server.folder / "java.env").write_text(
        f'export SERVER_JVMFLAGS="-Dzookeeper.DigestAuthenticationProvider.superDigest={SUPER_DIGEST} '
        '-Djute.maxbuffer=0x400000 -Dzookeeper.snapCount=5000 -Xmx2g"\n'
    )
    ours = server.translate("clientPort=2181\nsnapCount=20000\n")
    assert ours["auth.super_digest"] == SUPER_DIGEST
    assert ours["client.frame_bytes_max"] == 4 << 20
    assert ours["snapshot.every_entries"] == 20000


def test_longest_requests_get_longer_segments(server: Ensemble) -> None:
    """Our check would refuse them otherwise."""
    (server.folder / "java.env").write_text("JVMFLAGS=-Djute.maxbuffer=50000000")
    ours = server.translate("clientPort=2181\n")
    assert ours["client.frame_bytes_max"] == 50_000_000
    assert isinstance(ours["storage.segment_bytes"], int)


def test_who_may_do_what_is_translated(server: Ensemble) -> None:
    """ACL, digest, quota and superuser settings have equivalents."""
    ours = server.translate(
        "clientPort=2181\nskipACL=yes\nDigestAuthenticationProvider.digestAlg=SHA-256\n"
        "enforce.auth.enabled=true\nenforce.auth.schemes=digest\nenforceQuota=true\n"
        "X509AuthenticationProvider.superUser=CN=admin\nextendedTypesEnabled=false\n"
    )
    assert (ours["auth.skip_acl"], ours["auth.digest_algorithm"]) == (True, "SHA-256")
    assert (ours["auth.required_schemes"], ours["auth.super_subject"]) == (["digest"], "CN=admin")
    assert (ours["features.enforce_quotas"], ours["features.ttl_nodes"]) == (True, False)


@pytest.mark.parametrize(
    ("module", "expected"),
    [
        (
            'com.sun.security.auth.module.Krb5LoginModule required\n  keyTab="/etc/zk.keytab" useKeyTab=true;',
            ("auth.kerberos_keytab", "/etc/zk.keytab"),
        ),
        (
            'org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret";',
            ("auth.sasl_users_file", "/etc/raftkeeper/users"),
        ),
        (
            'org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="};secret";',
            ("auth.sasl_users_file", "/etc/raftkeeper/users"),
        ),
        ("", ("auth.kerberos_keytab", "/etc/raftkeeper/zookeeper.keytab")),
    ],
)
def test_logins_by_sasl_go_on(server: Ensemble, module: str, expected: tuple[str, str]) -> None:
    """The JAAS file says how clients log in; without it there is something to decide."""
    jaas = server.folder / "jaas.conf"
    jaas.write_text(f"Client {{ x.DigestLoginModule required; }};\nServer {{ {module} }};\n")
    (server.folder / "java.env").write_text(
        f'SERVER_JVMFLAGS="-Djava.security.auth.login.config={jaas}"\n'
    )
    ours = server.translate(
        "clientPort=2181\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
        "superUser=root\nkerberos.removeHostFromPrincipal=true\nsessionRequireClientSASLAuth=true\n"
        "security.auth_to_local=RULE:[1:$1]\n"
    )
    assert ours[expected[0]] == expected[1]
    assert (ours["auth.super_user"], ours["auth.kerberos_remove_host"]) == ("root", True)
    assert ours["auth.required_schemes"] == ["sasl"]
    assert ours["auth.kerberos_name_rules"] == "RULE:[1:$1]"
    assert "secret" not in ours.text


def test_monitoring_finds_its_port(server: Ensemble) -> None:
    """That of Prometheus when there is no AdminServer."""
    prometheus = (
        "clientPort=2181\nautopurge.purgeInterval=1\nautopurge.snapRetainCount=5\n"
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n"
        "4lw.commands.whitelist=stat, ruok, gtmk\n"
    )
    ours = server.translate(prometheus)
    assert (ours["http.port"], ours["snapshot.retain"]) == (8080, 5)
    assert ours["four_letter.whitelist"] == ["stat", "ruok", "srvr"]
    assert "there is no gtmk" in ours.comment
    assert "also restricts /commands" in ours.comment
    assert server.translate(f"{prometheus}admin.enableServer=false\n")["http.port"] == 7000


def test_audit_log_goes_to_a_file_of_the_same_name(server: Ensemble) -> None:
    """Only if it is switched on."""
    ours = server.translate("clientPort=2181\naudit.enable=true\n")
    assert ours["log.audit_file"] == "/var/log/raftkeeper/zookeeper_audit.log"
    service = Path(__file__).parents[5] / "examples/raftkeeper.service"
    assert "\nLogsDirectory=raftkeeper\n" in service.read_text()
    assert "audit_file" not in server.translate("clientPort=2181\naudit.enable=false\n").text


def test_numbers_beyond_our_bounds_become_the_nearest(server: Ensemble) -> None:
    """And it is said."""
    ours = server.translate("clientPort=2181\nmaxSessionTimeout=900000000\n")
    assert ours["session.max_timeout_ms"] == 86_400_000
    assert "maxSessionTimeout: 900000000 is not allowed here" in ours.comment


NAMES = """
4lw.commands.whitelist DigestAuthenticationProvider.digestAlg DigestAuthenticationProvider.enabled
DigestAuthenticationProvider.superDigest IPAuthenticationProvider.usexforwardedfor
X509AuthenticationProvider.superUser admin.commandURL admin.enableServer admin.forceHttps
admin.idleTimeout admin.needClientAuth admin.portUnification admin.rateLimiterIntervalInMS
admin.restore.enabled admin.serverAddress admin.serverPort admin.snapshot.enabled
advancedFlowControlEnabled allowSaslFailedClients audit.enable audit.impl.class authProvider.1
autopurge.purgeInterval autopurge.snapRetainCount bitHashCacheSize client.certReload
client.portUnification clientPort clientPortAddress clientPortListenBacklog clientTcpKeepAlive
cnxTimeout commitLogCount commitProcessor.maxCommitBatchSize commitProcessor.maxReadBatchSize
commitProcessor.numWorkerThreads connectToLearnerMasterLimit connectionDecreaseRatio
connectionDropDecrease connectionDropIncrease connectionFreezeTime connectionMaxTokens
connectionTokenFillCount connectionTokenFillTime connection_throttle_tokens
connection_throttle_weight_enabled dataLogDir datadir.autocreate db.autocreate digest.enabled
electionAlg electionPortBindRetry emulate353TTLNodes enableEagerACLCheck enforce.auth.enabled
enforce.auth.schemes enforceQuota ensembleAuthName extendedTypesEnabled
fastleader.maxNotificationInterval fastleader.minNotificationInterval fips-mode flushDelay
follower.skipLearnerRequestToNextProcessor forceSync
forward_learner_requests_to_commit_processor_disabled fsync.warningthresholdms
globalOutstandingLimit group.1 initLimit jute.maxbuffer jute.maxbuffer.extrasize
kerberos.canonicalizeHostNames kerberos.removeHostFromPrincipal kerberos.removeRealmFromPrincipal
largeRequestMaxBytes largeRequestThreshold leader.closeSocketAsync leader.maxConcurrentDiffSyncs
leaderServes learner.asyncSending learner.closeSocketAsync localSessionsEnabled
localSessionsUpgradingEnabled maxBatchSize maxClientCnxns maxCnxns maxConcurrentDiffSyncs
maxConcurrentSnapSyncs maxGetChildrenResponseCacheSize maxInProcessingDeadWatchers
maxResponseCacheSize maxSessionTimeout maxTimeToWaitForEpoch maxWriteQueuePollTime
messageTracker.BufferSize messageTracker.Enabled metricsProvider.className
metricsProvider.exportJvmInfo metricsProvider.httpHost metricsProvider.httpPort
metricsProvider.maxQueueSize metricsProvider.numWorkerThreads
metricsProvider.workerShutdownTimeoutMs minSessionTimeout multiAddress.enabled
multiAddress.reachabilityCheckEnabled multiAddress.reachabilityCheckTimeoutMs
netty.server.earlyDropSecureConnectionHandshakes nio.numSelectorThreads nio.numWorkerThreads
observer.election.DelayMs observer.reconnectDelayMs observerMasterPort oraclePath
outstandingHandshake.limit peerType preAllocSize quorum.auth.enableSasl
quorum.auth.learnerRequireSasl quorum.cnxn.threads.size quorumCnxnTimeoutMs quorumListenOnAllIPs
readonlymode.enabled reconfigEnabled requestStaleConnectionCheck requestStaleLatencyCheck
requestThrottleDropStale requestThrottleLimit requestThrottleStallTime
request_throttle_max_requests request_throttler.shutdownTimeout secureClientPort
secureClientPortAddress serializeLastProcessedZxid.enabled serverCnxnFactory
sessionRequireClientSASLAuth skipACL snapCount snapSizeLimitInKb snapshot.compression.method
snapshot.trust.empty ssl.allowReverseDnsLookup ssl.authProvider ssl.ciphersuites ssl.clientAuth
ssl.clientHostnameVerification ssl.context.supplier.class ssl.crl ssl.enabledProtocols
ssl.handshakeDetectionTimeoutMillis ssl.hostnameVerification ssl.keyStore.location
ssl.keyStore.password ssl.keyStore.passwordPath ssl.keyStore.type ssl.ocsp ssl.protocol
ssl.quorum.clientAuth ssl.quorum.crl ssl.quorum.hostnameVerification ssl.quorum.keyStore.location
ssl.quorum.trustStore.location ssl.sslProvider ssl.trustStore.location sslQuorum
sslQuorumReloadCertFiles standaloneEnabled superUser superUser.1 syncEnabled syncLimit
tcpKeepAlive throttledOpWaitTime tickTime txnLogSizeLimitInKb watchManagerName
watcherCleanIntervalInSeconds watcherCleanThreadsNum watcherCleanThreshold weight.1
znode.container.checkIntervalMs znode.container.maxNeverUsedIntervalMs znode.container.maxPerMinute
""".split()


def test_every_setting_of_zookeeper_is_known(server: Ensemble) -> None:
    """Each that 3.9 describes has a counterpart or a reason of its own."""
    ours = server.translate("".join(f"{name}=\n" for name in NAMES))
    assert UNKNOWN not in ours.text
    assert "newSetting = 1: is no setting" in server.translate("newSetting=1\n").comment


def test_wrong_value_is_told_with_its_name(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Nothing is printed that only looks like a configuration."""
    file = tmp_path / "zoo.cfg"
    for line, said in {
        "clientPort=many": "clientPort = many: must be a whole number",
        "server.1=a": "server.1 = a: must look like zk1:2888:3888;2181",
        "clientPort=8080": "client.port and http.port are both 8080",
        "DigestAuthenticationProvider.digestAlg=MD5": "digestAlg: auth.digest_algorithm",
    }.items():
        file.write_text(f"dataDir=/data\n{line}\n")
        assert main(["config", "translate", str(file)]) == 2, line
        told = capsys.readouterr()
        assert said in told.err
        assert told.out == ""


def test_properties_are_read_as_java_reads_them() -> None:
    """Three kinds of separators, escapes, comments, and lines that go on."""
    text = "# a=1\n! b=2\na = 1 \nb:2\nc 3\nd\\=e=4\\\n   5\ng=\\u0041\\t|\\\\\nh\nh=last\n"
    expected = {"a": "1", "b": "2", "c": "3", "d=e": "45", "g": "A\t|\\", "h": "last"}
    assert parse_properties(text) == expected


PROVIDER = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"


@pytest.mark.parametrize(
    ("lines", "script", "place", "expected"),
    [
        ("skipACL=true", "", "auth.skip_acl", False),
        ("skipACL=YES", "", "auth.skip_acl", False),
        ("zookeeper.skipACL=yes", "", "auth.skip_acl", None),
        ("", "JVMFLAGS=-DskipACL=yes", "auth.skip_acl", None),
        ("", 'export CLIENT_JVMFLAGS="-Xmx1g -Dzookeeper.skipACL=yes"', "auth.skip_acl", None),
        ("", "JVMFLAGS=-Dzookeeper.skipACL=yes", "auth.skip_acl", True),
        ("", "JVMFLAGS=-Dzookeeper.reconfigEnabled=true", "features.reconfig", None),
        ("", 'JVMFLAGS=-Dzookeeper.skipACL="yes"', "auth.skip_acl", True),
        ("jute.maxbuffer=5000", "", "client.frame_bytes_max", None),
        ("readonlymode.enabled=true", "", "client.read_only_mode", None),
        ("admin.enableServer=False", "", "http.port", 8080),
        ("DigestAuthenticationProvider.enabled=yes", "", "auth.digest_algorithm", "none"),
        ("enforceQuota=TRUE", "", "features.enforce_quotas", True),
        ("ensembleAuthName=blue", "", "auth.ensemble_names", None),
        ("enforce.auth.enabled=yes enforce.auth.schemes=digest", "", "auth.required_schemes", None),
        (
            "enforce.auth.enabled=true enforce.auth.schemes=ip,digest",
            "",
            "auth.required_schemes",
            None,
        ),
        (
            "sessionRequireClientSASLAuth=true enforce.auth.enabled=true enforce.auth.schemes=digest",
            "",
            "auth.required_schemes",
            ["sasl"],
        ),
        (
            f"{PROVIDER} kerberos.removeHostFromPrincipal=True",
            "",
            "auth.kerberos_remove_host",
            False,
        ),
        (f"{PROVIDER} superUser.1=root", "", "auth.super_user", "root"),
        ("", "JVMFLAGS=-Xmx1g # -Dzookeeper.skipACL=yes", "auth.skip_acl", None),
        ("", "JVMFLAGS=-Djute.maxbuffer=4M", "client.frame_bytes_max", None),
        ("", "JVMFLAGS=-Djute.maxbuffer=020000", "client.frame_bytes_max", 0o20000),
        ("maxCnxns=-1", "", "client.connections_max", 1_000_000),
        (
            "server.1=a:1:2;10.0.0.1:2182 server.2=b:1:2;10.0.0.2:2182",
            "",
            "client.listen",
            "10.0.0.1",
        ),
        (
            "server.1=127.0.0.1:2888:2 server.2=127.0.0.1:2889:4 quorum.auth.serverRequireSasl=true",
            "",
            "peer.secret_file",
            "/etc/raftkeeper/secret",
        ),
        ("", "", "four_letter.whitelist", ["srvr"]),
        ("4lw.commands.whitelist=ruok,ydld", "", "four_letter.whitelist", ["ruok", "srvr"]),
        ("", "JVMFLAGS=-Dreadonlymode.enabled=true", "four_letter.whitelist", ["srvr", "isro"]),
    ],
)
def test_translation_follows_the_effect_of_a_setting(
    server: Ensemble, lines: str, script: str, place: str, expected: object
) -> None:
    """ZooKeeper ignores misplaced settings, and each boolean has its own spelling."""
    (server.folder / "zookeeper-env.sh").write_text(script)
    assert server.translate("\n".join(lines.split())).values.get(place) == expected


def test_wildcard_enables_only_commands_that_zookeeper_has(server: Ensemble) -> None:
    """Anonymous clients could not move ZooKeeper's leadership."""
    words = server.translate("4lw.commands.whitelist=*").values["four_letter.whitelist"]
    assert {"mntr", "*", "ydld", "rqld", "csnp"}.intersection(words) == {"mntr"}


@pytest.mark.parametrize(
    ("user", "is_reported"), [('user_super="a//b"', True), ('/* user_super="a" */', False)]
)
def test_sasl_user_named_super_is_reported(
    server: Ensemble, user: str, *, is_reported: bool
) -> None:
    """It is not made a superuser automatically, which would grant more than ZooKeeper did."""
    jaas = server.folder / "jaas.conf"
    jaas.write_text(f'Server {{ x.DigestLoginModule required {user} user_kafka="b"; }};')
    (server.folder / "java.env").write_text(f"JVMFLAGS=-Djava.security.auth.login.config={jaas}")
    ours = server.translate(PROVIDER)
    assert ("set auth.super_user" in ours.comment) == is_reported
    assert "auth.super_user" not in ours.values


def test_relative_certificate_path_is_reported(server: Ensemble) -> None:
    """The service has a different working directory."""
    ours = server.translate("secureClientPort=2281\nssl.keyStore.location=conf/node.pem")
    assert "make client.tls_certificate an absolute path" in ours.comment


@pytest.mark.parametrize(
    "lines",
    [
        "authProvider.1=com.example.SASLAuthenticationProvider",
        "enforce.auth.schemes=kerberos,digest enforce.auth.enabled=true",
        "admin.forceHttps=true",
        "client.portUnification=true",
        "metricsProvider.httpsPort=7443 metricsProvider.className=PrometheusMetricsProvider",
        "ssl.crl=true secureClientPort=2281",
        "ssl.enabledProtocols=TLSv1.3 secureClientPort=2281",
        "ssl.clientHostnameVerification=true secureClientPort=2281",
        "secureClientPortAddress=10.0.0.1 secureClientPort=2281",
        "ssl.quorum.ocsp=true sslQuorum=true server.1=a:1:2 server.2=b:1:2",
        f"superUser.1=a superUser.2=b {PROVIDER}",
        f"letAnySaslUserDoX=anyone {PROVIDER}",
    ],
)
def test_untranslatable_security_setting_is_an_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], lines: str
) -> None:
    """The error names the setting, and no configuration is printed."""
    file = tmp_path / "zoo.cfg"
    file.write_text("\n".join(["clientPort=2181", *lines.split()]))
    assert main(["config", "translate", str(file)]) == 2
    output = capsys.readouterr()
    assert f"cannot translate the security setting {lines.partition('=')[0]}" in output.err
    assert output.out == ""


@pytest.mark.parametrize("location", ["$ZOOCFGDIR", "=${ZOOCFGDIR}", "file://$ZOOCFGDIR"])
def test_jaas_file_without_server_section_leaves_sasl_off(server: Ensemble, location: str) -> None:
    """A file that only authenticates the members must not produce a keytab setting for clients."""
    (server.folder / "jaas.conf").write_text(
        'QuorumServer { x.DigestLoginModule required user_a="b"; };'
    )
    (server.folder / "java.env").write_text(
        f"JVMFLAGS=-Djava.security.auth.login.config={location}/jaas.conf"
    )
    ours = server.translate("clientPort=2181")
    assert not {"auth.kerberos_keytab", "auth.sasl_users_file"} & ours.values.keys()


@pytest.mark.parametrize(
    ("script", "setting"),
    [
        ("JVMFLAGS=-Djava.security.auth.login.config=$ZOOCFGDIR/jaas.conf", "example.LdapModule"),
        ("JVMFLAGS=-Dzookeeper.superUser=$ADMIN", "-Dzookeeper.superUser"),
        ('[ -n "$DEBUG" ] && JVMFLAGS=-Dzookeeper.skipACL=yes', "-Dzookeeper.skipACL"),
    ],
)
def test_security_setting_with_unknown_effect_is_an_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], script: str, setting: str
) -> None:
    """Its effect depends on a custom login module, or on the environment of the start script."""
    (tmp_path / "jaas.conf").write_text("Server { example.LdapModule required; };")
    (tmp_path / "java.env").write_text(script)
    (tmp_path / "zoo.cfg").write_text("clientPort=2181")
    assert main(["config", "translate", str(tmp_path / "zoo.cfg")]) == 2
    assert f"cannot translate the security setting {setting}" in capsys.readouterr().err
