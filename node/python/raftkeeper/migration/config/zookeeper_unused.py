"""ZooKeeper 3.9 settings that have no equivalent, with an explanation of the resulting behavior.

Names are spelled as in zoo.cfg. The corresponding Java properties have the prefix `zookeeper.`.
"""

from raftkeeper.migration.config.translation import UnusedTable

UNUSED: UnusedTable = (
    # Settings for quorum and leader election
    (
        (
            "initLimit connectToLearnerMasterLimit maxTimeToWaitForEpoch "
            "leader.maxTimeToWaitForEpoch cnxTimeout quorumCnxnTimeoutMs fastleader.*"
        ),
        (
            "not needed; catching up has no time limit, and ensemble.tick_ms and "
            "ensemble.election_ticks set the election timeout"
        ),
    ),
    (
        "electionAlg electionPortBindRetry",
        "not needed; elections use Raft on the peer port",
    ),
    ("group.* weight.*", "weighted quorums are not supported; every voter has one vote"),
    ("oraclePath", "not supported; use three members to tolerate a failure"),
    (
        "standaloneEnabled",
        "not needed; a standalone node can grow after a restart with ensemble.join",
    ),
    ("peerType", "not needed; the membership records each member's role"),
    ("leaderServes", "the leader always serves clients"),
    (
        (
            "observerMasterPort observer.* follower.* syncEnabled learner.* leader.* "
            "forward_learner_requests_to_commit_processor_disabled maxConcurrentSnapSyncs "
            "maxConcurrentDiffSyncs"
        ),
        (
            "not needed; learners replicate from the leader, throttled by "
            "peer.catch_up_bytes_per_s and peer.snapshot_bytes_per_s"
        ),
    ),
    ("quorumListenOnAllIPs", "use peer.listen instead"),
    (
        "multiAddress.*",
        "not supported; each member has one address",
    ),
    (
        "tcpKeepAlive clientTcpKeepAlive",
        "not needed; unresponsive connections are closed automatically",
    ),
    # Settings for the transaction log and snapshots
    (
        "preAllocSize txnLogSizeLimitInKb",
        "log segments are preallocated; storage.segment_bytes sets their size",
    ),
    (
        "forceSync",
        "every write is synced to disk before it is acknowledged; this cannot be disabled",
    ),
    (
        "flushDelay maxWriteQueuePollTime maxBatchSize commitLogCount",
        "not needed; concurrent writes are batched into one fsync automatically",
    ),
    ("fsync.warningthresholdms", "monitor the log_fsync_seconds metric instead"),
    ("snapshot.compression.method", "snapshots are always compressed"),
    (
        "snapshot.trust.empty datadir.autocreate db.autocreate serializeLastProcessedZxid.enabled",
        "not needed; a node detects whether its data directory is empty, valid or corrupt",
    ),
    ("digest.enabled", "not needed; members always compare state digests"),
    # Settings for client connections and sessions
    (
        "localSessions*",
        "all sessions are global, so clients can move between members",
    ),
    (
        (
            "clientPortListenBacklog serverCnxnFactory nio.* netty.* commitProcessor.* "
            "advancedFlowControlEnabled outstandingHandshake.limit max*ResponseCacheSize "
            "watchManagerName watcherClean* maxInProcessingDeadWatchers bitHashCacheSize "
            "jute.maxbuffer.extrasize enableEagerACLCheck request_throttler.* messageTracker.*"
        ),
        "specific to ZooKeeper's implementation; does not affect clients",
    ),
    (
        "connection* connection_throttle_*",
        "new connections are not throttled; client.connections_max limits their number",
    ),
    (
        (
            "requestThrottle* request_throttle_* requestStale* request_stale_* throttledOpWaitTime "
            "throttled_op_wait_time largeRequest*"
        ),
        "client.outstanding_max and client.memory_bytes_max apply backpressure instead",
    ),
    ("znode.container.maxPerMinute", "no rate limit; containers are deleted in small batches"),
    ("emulate353TTLNodes", "TTL znodes created by ZooKeeper 3.5.3 are not recognized"),
    # Settings for authentication and authorization
    (
        "requireClientAuthScheme",
        "ZooKeeper ignored this and admitted anonymous clients; auth.required_schemes rejects them",
    ),
    ("allowSaslFailedClients", "a client that fails SASL authentication is always disconnected"),
    (
        "superUser* kerberos.* security.auth_to_local sasl.* java.security.*",
        "had no effect without authProvider.N = org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    ),
    (
        "IPAuthenticationProvider.*",
        "not supported; the ip scheme always uses the connection's address",
    ),
    (
        "quorum.auth.* quorum.cnxn.threads.size",
        (
            "members authenticate each other with peer.secret_file, which replaces a required "
            "SASL login, or with peer.kerberos_keytab"
        ),
    ),
    ("audit.impl.class", "the audit log is always written to log.audit_file"),
    # Settings for TLS
    ("ssl.*password* ssl.*.type", "certificates and keys are PEM files without a password"),
    (
        "ssl.crl ssl.ocsp ssl.quorum.crl ssl.quorum.ocsp",
        "revoked certificates are accepted until they expire; use short-lived certificates",
    ),
    (
        (
            "ssl.*protocol ssl.*enabledProtocols ssl.*ciphersuites ssl.*context.supplier.class "
            "ssl.sslProvider ssl.authProvider ssl.*handshakeDetectionTimeoutMillis fips-mode"
        ),
        "not configurable; TLS 1.2 and 1.3 are enabled with modern cipher suites",
    ),
    (
        "ssl.*ostnameVerification ssl.*allowReverseDnsLookup",
        "client certificates are not matched against client addresses",
    ),
    (
        "sslQuorumReloadCertFiles client.certReload",
        "not needed; certificates are reloaded automatically",
    ),
    (
        "client.portUnification portUnification",
        "plaintext and TLS use separate ports: client.port and client.tls_port",
    ),
    ("ssl.quorum.clientAuth", "peer TLS is always mutual"),
    ("ssl.*", "had no effect without secureClientPort or sslQuorum"),
    # Settings for administration and monitoring
    (
        "admin.rateLimiterIntervalInMS admin.snapshot.enabled admin.restore.enabled",
        "use `raftkeeper snapshot` and `raftkeeper backup` instead",
    ),
    (
        "admin.needClientAuth admin.forceHttps admin.portUnification",
        "http.port has no TLS or authentication; do not expose it to untrusted networks",
    ),
    ("admin.idleTimeout admin.commandURL", "not configurable; commands are served at /commands"),
    ("metricsProvider.*", "metrics are at /metrics on http.port"),
    ("jvm.pause.* com.sun.* java.* sun.* log4j* logback* root.logger", "specific to the JVM"),
    ("log.dir log.file console.threshold", "logs go to standard error; see [log]"),
)

UNKNOWN = "not a ZooKeeper 3.9 setting; ignored"
