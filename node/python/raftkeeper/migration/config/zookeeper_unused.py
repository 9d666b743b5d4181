"""Settings of ZooKeeper 3.9 that have no counterpart, and what that changes for who had set them.

The names are those of zoo.cfg; a Java property is the same with `zookeeper.` in front.
"""

from raftkeeper.migration.config.translation import UnusedTable

UNUSED: UnusedTable = (
    # Members
    (
        (
            "initLimit syncLimit connectToLearnerMasterLimit maxTimeToWaitForEpoch "
            "leader.maxTimeToWaitForEpoch cnxTimeout quorumCnxnTimeoutMs fastleader.*"
        ),
        (
            "not needed; a member may take as long as it needs to catch up, and ensemble.tick_ms and "
            "ensemble.election_ticks say how soon a silent leader is missed"
        ),
    ),
    (
        "electionAlg electionPortBindRetry",
        "not needed; elections are Raft's, on the port for members",
    ),
    ("group.* weight.*", "every member has one vote, and a majority of members decides"),
    ("oraclePath", "there is no oracle; two members need each other, so have three"),
    ("standaloneEnabled", "not needed; a node that is alone can get more members at any time"),
    ("peerType", "not needed; the list of members says who has a vote"),
    ("leaderServes", "the leader serves clients like every member"),
    (
        (
            "observerMasterPort observer.* follower.* syncEnabled learner.* leader.* "
            "forward_learner_requests_to_commit_processor_disabled maxConcurrentSnapSyncs "
            "maxConcurrentDiffSyncs"
        ),
        (
            "not needed; members without a vote get the log from the leader, within "
            "peer.catch_up_bytes_per_s and peer.snapshot_bytes_per_s"
        ),
    ),
    ("quorumListenOnAllIPs", "peer.listen says it"),
    (
        "multiAddress.*",
        "a member has one address; give it a name or address that survives a network",
    ),
    ("tcpKeepAlive clientTcpKeepAlive", "not needed; silent connections are noticed and closed"),
    # Log and snapshots
    (
        "preAllocSize txnLogSizeLimitInKb",
        "the log is in segments of storage.segment_bytes, which are allocated beforehand",
    ),
    ("forceSync", "every write is on the disk before it is answered; this cannot be switched off"),
    (
        "flushDelay maxWriteQueuePollTime maxBatchSize commitLogCount",
        "not needed; writes that wait together share one fsync",
    ),
    ("fsync.warningthresholdms", "slow fsyncs are in the metrics"),
    ("snapshot.compression.method", "snapshots are always compressed"),
    (
        "snapshot.trust.empty datadir.autocreate db.autocreate serializeLastProcessedZxid.enabled",
        "not needed; a node knows whether its folder is new, whole or damaged",
    ),
    ("digest.enabled", "not needed; members compare their trees all the time"),
    # Clients
    (
        "localSessions*",
        "all sessions are known to all members, so a client may go to another one",
    ),
    (
        (
            "clientPortListenBacklog serverCnxnFactory nio.* netty.* commitProcessor.* "
            "advancedFlowControlEnabled outstandingHandshake.limit max*ResponseCacheSize "
            "watchManagerName watcherClean* maxInProcessingDeadWatchers bitHashCacheSize "
            "jute.maxbuffer.extrasize enableEagerACLCheck request_throttler.* messageTracker.*"
        ),
        "belongs to how ZooKeeper is built; nothing changes for clients",
    ),
    (
        "connection* connection_throttle_*",
        "new connections are not slowed down; client.connections_max bounds them",
    ),
    (
        (
            "requestThrottle* request_throttle_* requestStale* request_stale_* throttledOpWaitTime "
            "throttled_op_wait_time largeRequest*"
        ),
        "requests are held back by client.outstanding_max and client.memory_bytes_max",
    ),
    ("znode.container.maxPerMinute", "no bound; containers are deleted in small batches"),
    ("emulate353TTLNodes", "TTL nodes that ZooKeeper 3.5.3 made are not read as such"),
    # Who may do what
    (
        "requireClientAuthScheme",
        "ZooKeeper ignored this and admitted anonymous clients; auth.required_schemes rejects them",
    ),
    ("allowSaslFailedClients", "a client whose login by SASL fails is always refused"),
    (
        "superUser* kerberos.* security.auth_to_local sasl.* java.security.*",
        "is of no use without authProvider.N = org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    ),
    ("IPAuthenticationProvider.*", "not needed; an address is that of the connection"),
    (
        "quorum.auth.* quorum.cnxn.threads.size",
        "for Kerberos between members set peer.kerberos_keytab; peer.secret_file takes the place of a password",
    ),
    ("audit.impl.class", "the audit log is the file log.audit_file"),
    # TLS
    ("ssl.*password* ssl.*.type", "certificates and keys are PEM files without a password"),
    (
        "ssl.crl ssl.ocsp ssl.quorum.crl ssl.quorum.ocsp",
        "revoked certificates are accepted until they expire; have them live for a short time",
    ),
    (
        (
            "ssl.*protocol ssl.*enabledProtocols ssl.*ciphersuites ssl.*context.supplier.class "
            "ssl.sslProvider ssl.authProvider ssl.*handshakeDetectionTimeoutMillis fips-mode"
        ),
        "TLS 1.2 and 1.3 with the ciphers that are safe today; there is nothing to choose",
    ),
    (
        "ssl.*ostnameVerification ssl.*allowReverseDnsLookup",
        "names in clients' certificates are not compared with their addresses",
    ),
    (
        "sslQuorumReloadCertFiles client.certReload",
        "not needed; files of certificates are read again when they change",
    ),
    (
        "client.portUnification portUnification",
        "a port speaks either TLS or not: client.port and client.tls_port",
    ),
    ("ssl.quorum.clientAuth", "members always show each other their certificates"),
    ("ssl.*", "is of no use without secureClientPort, or sslQuorum between members"),
    # For people
    (
        "admin.rateLimiterIntervalInMS admin.snapshot.enabled admin.restore.enabled",
        "use `raftkeeper snapshot` and `raftkeeper backup`, which require the admin token",
    ),
    (
        "admin.needClientAuth admin.forceHttps admin.portUnification",
        "http.port is plain HTTP without a password; keep it inside your network",
    ),
    ("admin.idleTimeout admin.commandURL", "commands are at /commands"),
    ("metricsProvider.*", "metrics are at /metrics of http.port"),
    ("jvm.pause.* com.sun.* java.* sun.* log4j* logback* root.logger", "belongs to Java"),
    ("log.dir log.file console.threshold", "logs go to standard error; see [log]"),
)

UNKNOWN = "is no setting that ZooKeeper 3.9 describes, and is not used here"
