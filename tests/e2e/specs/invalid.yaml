# Specs that the API server must refuse, and what the message must say. Data for two: the story that tries
# them on a real API server (tests/e2e), and the unit test that compares them with the rules of the CRDs.
#
# `from`: a spec that is applied first, where the change is what is wrong; `bootstrapped`: it is so once there is an ensemble,
# and until then the change must be accepted. `name`: of the object, where it matters.

- case: an even number of replicas
  kind: RaftKeeperCluster
  spec: {replicas: 4}
  says: must be odd
- case: more replicas than make sense
  kind: RaftKeeperCluster
  spec: {replicas: 11}
  says: should be less than or equal to 9
- case: a name that is too long
  kind: RaftKeeperCluster
  name: a-name-that-goes-on-for-more-than-forty-characters
  spec: {}
  says: at most 40 characters
- case: a name that begins with a digit
  kind: RaftKeeperCluster
  name: 3zoo
  spec: {}
  says: must begin with a letter
- case: a name that is another Service's
  kind: RaftKeeperCluster
  name: zoo-members
  spec: {}
  says: cannot end in -members
- case: a zone whose name is too long beside the cluster's
  kind: RaftKeeperCluster
  name: a-name-of-thirty-characters-ok
  spec: {placement: {zones: [a-zone-of-many-characters]}}
  says: at most 51 characters together
- case: a zone twice
  kind: RaftKeeperCluster
  spec: {placement: {zones: [a, b, a]}}
  says: Duplicate value
- case: a zone called default
  kind: RaftKeeperCluster
  spec: {placement: {zones: [default]}}
  says: cannot be called default
- case: a leader where no member is
  kind: RaftKeeperCluster
  spec: {placement: {zones: [a, b, c], leaderZones: [d]}}
  says: must be among placement.zones
- case: a smaller volume
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {storage: {data: {size: 10Gi}}}
  spec: {storage: {data: {size: 5Gi}}}
  says: volumes can only grow
- case: a certificate from two sources
  kind: RaftKeeperCluster
  spec: {tls: {peer: {secretName: cert, issuerRef: {name: ours}}}}
  says: give secretName or issuerRef, not both
- case: an issuer that nobody asks
  kind: RaftKeeperCluster
  spec: {tls: {client: {issuerRef: {name: ours}}}}
  says: has no effect while mode is Disabled
- case: another CA under running members
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {tls: {peer: {}}}
  spec: {tls: {peer: {issuerRef: {name: ours}}}}
  says: would not trust each other
- case: another issuer under running members
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {tls: {peer: {issuerRef: {name: ours}}}}
  spec: {tls: {peer: {issuerRef: {name: theirs}}}}
  says: would not trust each other
- case: an issuer of the same name and another kind
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {tls: {peer: {issuerRef: {name: ours}}}}
  spec: {tls: {peer: {issuerRef: {name: ours, kind: ClusterIssuer}}}}
  says: would not trust each other
- case: another Secret under running members
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {tls: {peer: {secretName: cert}}}
  spec: {tls: {peer: {secretName: other}}}
  says: would not trust each other
- case: a Secret in an issuer's place
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {tls: {peer: {issuerRef: {name: ours}}}}
  spec: {tls: {peer: {secretName: cert, issuerRef: null}}}
  says: would not trust each other
- case: a log volume that comes later
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {storage: {data: {size: 1Gi}}}
  spec: {storage: {data: {size: 1Gi}, log: {size: 1Gi}}}
  says: a log does not move between volumes
- case: a log volume that is taken away
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {storage: {data: {size: 1Gi}, log: {size: 1Gi}}}
  spec: {storage: {data: {size: 1Gi}, log: null}}
  says: a log does not move between volumes
- case: a smaller log volume
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {storage: {log: {size: 2Gi}}}
  spec: {storage: {log: {size: 1Gi}}}
  says: volumes can only grow
- case: a log volume that is too small
  kind: RaftKeeperCluster
  spec: {storage: {log: {size: 100Mi}}}
  says: the log keeps several segments
- case: a volume that is too small
  kind: RaftKeeperCluster
  spec: {storage: {data: {size: 100Mi}}}
  says: must be at least 256Mi
- case: a size that is none
  kind: RaftKeeperCluster
  spec: {storage: {data: {size: 10GB}}}
  says: should match
- case: an election timeout of two heartbeats
  kind: RaftKeeperCluster
  spec: {raft: {heartbeatInterval: 100ms, electionTimeout: 200ms}}
  says: must be 4 to 100 times heartbeatInterval
- case: heartbeats that are too far apart
  kind: RaftKeeperCluster
  spec: {raft: {heartbeatInterval: 2s, electionTimeout: 10s}}
  says: must be between 5ms and 1s
- case: snapshots for every few bytes
  kind: RaftKeeperCluster
  spec: {raft: {snapshotEveryLogBytes: 1Ki}}
  says: must be between 64Ki and 1Ti
- case: session timeouts the wrong way round
  kind: RaftKeeperCluster
  spec: {keeper: {minSessionTimeout: 1m, maxSessionTimeout: 30s}}
  says: must not be above maxSessionTimeout
- case: sessions of a week
  kind: RaftKeeperCluster
  spec: {keeper: {maxSessionTimeout: 168h}}
  says: session timeouts must be between 100ms and 24h
- case: a duration without a unit
  kind: RaftKeeperCluster
  spec: {upgrade: {progressDeadline: "600"}}
  says: should match
- case: a setting that is the operator's
  kind: RaftKeeperCluster
  spec: {keeper: {extra: {ensemble.bootstrap: "true"}}}
  says: belongs to the operator
- case: a port that is the operator's
  kind: RaftKeeperCluster
  spec: {keeper: {extra: {client.port: "3000"}}}
  says: belongs to the operator
- case: a setting without a section
  kind: RaftKeeperCluster
  spec: {keeper: {extra: {outstanding_max: "10"}}}
  says: keys have the form section.key
- case: certificates of clients beside an open plain port
  kind: RaftKeeperCluster
  spec: {tls: {client: {mode: Permissive, clientAuth: Need}}}
  says: Need requires mode Required
- case: clients that must show a certificate that nobody signs
  kind: RaftKeeperCluster
  spec: {tls: {client: {mode: Required, clientAuth: Need}}}
  says: signs members only
- case: clients that are asked for a certificate that nobody signs
  kind: RaftKeeperCluster
  spec: {tls: {client: {mode: Permissive, clientAuth: Want}}}
  says: signs members only
- case: a certificate that nothing uses
  kind: RaftKeeperCluster
  spec: {tls: {client: {secretName: cert}}}
  says: has no effect while mode is Disabled
- case: tag and digest
  kind: RaftKeeperCluster
  spec:
    image:
      tag: "1.0"
      digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  says: give either tag or digest
- case: a traffic policy without a load balancer
  kind: RaftKeeperCluster
  spec: {services: {client: {externalTrafficPolicy: Local}}}
  says: can be used only with type LoadBalancer or NodePort
- case: two minor versions at once
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {version: 1.2.0}
  spec: {version: 1.4.0}
  says: by one minor version at a time
- case: two minor versions back
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {version: 1.4.1}
  spec: {version: 1.2.0}
  says: by one minor version at a time
- case: a version that is none
  kind: RaftKeeperCluster
  spec: {version: latest}
  says: should match
- case: another size while asleep
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {hibernate: true, replicas: 3}
  spec: {hibernate: true, replicas: 5}
  says: cannot be changed while the cluster is hibernated
- case: a restore into a running cluster
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {}
  spec: {bootstrap: {restore: {backupName: nightly}}}
  says: a backup is restored only when a cluster is created
- case: a restore from two places
  kind: RaftKeeperCluster
  spec:
    bootstrap:
      restore:
        backupName: nightly
        source: {volume: {claimName: backups}, file: nightly}
  says: give either backupName or source
- case: a forced quorum without acknowledgement
  kind: RaftKeeperCluster
  spec: {recovery: {forceQuorum: {epoch: 1}}}
  says: may lose acknowledged writes
- case: a recovery epoch that goes back
  kind: RaftKeeperCluster
  from: {recovery: {forceQuorum: {epoch: 2, acknowledgeDataLoss: true}}}
  spec: {recovery: {forceQuorum: {epoch: 1, acknowledgeDataLoss: true}}}
  says: can only increase
- case: the network of the node
  kind: RaftKeeperCluster
  spec: {podTemplate: {spec: {hostNetwork: true}}}
  says: hostNetwork belongs to the operator
- case: a container without a name
  kind: RaftKeeperCluster
  spec: {podTemplate: {spec: {containers: [{image: x}]}}}
  says: Required value
- case: a field that does not exist
  kind: RaftKeeperCluster
  spec: {replica: 3}
  says: unknown field "spec.replica"
- case: a backup of nothing
  kind: RaftKeeperBackup
  spec: {destination: {volume: {claimName: backups}}}
  says: Required value
- case: a backup to two places
  kind: RaftKeeperBackup
  spec: {cluster: zoo, destination: {volume: {claimName: backups}, s3: {bucket: backups, credentialsSecret: s3}}}
  says: give exactly one of volume and s3
- case: a backup to a place outside its volume
  kind: RaftKeeperBackup
  spec: {cluster: zoo, destination: {volume: {claimName: backups, path: ../etc}}}
  says: should match
- case: a backup that becomes another
  kind: RaftKeeperBackup
  from: {cluster: zoo, destination: {volume: {claimName: backups}}}
  spec: {cluster: zoo, destination: {volume: {claimName: other}}}
  says: a backup cannot be changed
- case: a schedule that is no cron
  kind: RaftKeeperBackupSchedule
  spec: {cluster: zoo, schedule: every night, destination: {volume: {claimName: backups}}}
  says: should match
