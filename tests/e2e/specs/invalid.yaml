# Specs that the API server must reject, and a substring of the expected message. test_validation.py applies them
# to a real API server, and the operator's unit tests check that every CRD rule has a case.
#
# `from` is a valid spec that is applied first, for rules about changes. `bootstrapped` marks a change that is
# rejected only after bootstrap. `name` overrides the object's name.

- case: even replica count
  kind: RaftKeeperCluster
  spec: {replicas: 4}
  message: must be odd
- case: too many replicas
  kind: RaftKeeperCluster
  spec: {replicas: 11}
  message: should be less than or equal to 9
- case: request above the default limit
  kind: RaftKeeperCluster
  spec: {resources: {requests: {memory: 2Gi}}}
  message: must not exceed its limit
- case: integer request above its limit
  kind: RaftKeeperCluster
  spec: {resources: {requests: {cpu: 2}, limits: {cpu: 1500m}}}
  message: must not exceed its limit
- case: name too long
  kind: RaftKeeperCluster
  name: a-name-that-goes-on-for-more-than-forty-characters
  spec: {}
  message: at most 40 characters
- case: name starts with a digit
  kind: RaftKeeperCluster
  name: 3zoo
  spec: {}
  message: must start with a letter
- case: name collides with the headless Service
  kind: RaftKeeperCluster
  name: zoo-members
  spec: {}
  message: must not end in -members
- case: cluster and zone name too long together
  kind: RaftKeeperCluster
  name: a-name-of-thirty-characters-ok
  spec: {placement: {zones: [a-zone-of-many-characters]}}
  message: must not exceed 51 characters combined
- case: duplicate zone
  kind: RaftKeeperCluster
  spec: {placement: {zones: [a, b, a]}}
  message: Duplicate value
- case: zone named observer
  kind: RaftKeeperCluster
  spec: {placement: {zones: [observer]}}
  message: reserved for the observers' StatefulSet
- case: SASL required without a mechanism
  kind: RaftKeeperCluster
  spec: {auth: {requireSasl: true}}
  message: otherwise no client could connect
- case: SASL superuser without a mechanism
  kind: RaftKeeperCluster
  spec: {auth: {superUser: admin}}
  message: names a SASL user
- case: advertised address missing
  kind: RaftKeeperCluster
  spec: {services: {advertise: {mode: Address}}}
  message: must be set if mode is Address
- case: advertised address without a port
  kind: RaftKeeperCluster
  spec: {services: {advertise: {address: zk.example.com}}}
  message: should match
- case: member Services advertised but not enabled
  kind: RaftKeeperCluster
  spec: {services: {advertise: {mode: MemberService}}}
  message: requires services.members
- case: zone named default
  kind: RaftKeeperCluster
  spec: {placement: {zones: [default]}}
  message: zone name default is reserved
- case: leader zone without members
  kind: RaftKeeperCluster
  spec: {placement: {zones: [a, b, c], leaderZones: [d]}}
  message: must be a subset of placement.zones
- case: no voters without other sites
  kind: RaftKeeperCluster
  spec: {replicas: 0}
  message: must be odd
- case: site without a shared CA
  kind: RaftKeeperCluster
  spec: {multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: a.example}, {name: b, domain: b.example}]}}
  message: with a CA that all sites share
- case: local site is not listed
  kind: RaftKeeperCluster
  spec: {multiSite: {localSite: c, credentialsSecret: c, sites: [{name: a, domain: a.example}, {name: b, domain: b.example}]}, tls: {peer: {secretName: t}}}
  message: must be the name of one of sites
- case: sites share a domain
  kind: RaftKeeperCluster
  spec: {multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: b.example}, {name: b, domain: b.example}]}, tls: {peer: {secretName: t}}}
  message: each site needs its own name and its own domain
- case: leader zone is not a site
  kind: RaftKeeperCluster
  spec: {multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: a.example}, {name: b, domain: b.example}]}, tls: {peer: {secretName: t}}, placement: {leaderZones: [c]}}
  message: must name sites
- case: site hibernates
  kind: RaftKeeperCluster
  spec: {multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: a.example}, {name: b, domain: b.example}]}, tls: {peer: {secretName: t}}, hibernate: true}
  message: set replicas to 0 instead
- case: second site restores
  kind: RaftKeeperCluster
  spec: {multiSite: {localSite: b, credentialsSecret: c, sites: [{name: a, domain: a.example}, {name: b, domain: b.example}]}, tls: {peer: {secretName: t}}, bootstrap: {restore: {backupName: n}}}
  message: only the first of multiSite.sites
- case: local domain changes
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: a.example}, {name: b, domain: b.example}]}, tls: {peer: {secretName: t}}}
  spec: {multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: c.example}, {name: b, domain: b.example}]}}
  message: the local site keeps its name and domain
- case: cluster becomes a site
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {tls: {peer: {secretName: t}}}
  spec: {multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: a.example}, {name: b, domain: b.example}]}}
  message: cannot be added or removed after bootstrap, and the local site
- case: data volume shrinks
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {storage: {data: {size: 10Gi}}}
  spec: {storage: {data: {size: 5Gi}}}
  message: volumes can only grow
- case: certificate with two sources
  kind: RaftKeeperCluster
  spec: {tls: {client: {mode: Required, secretName: cert, issuerRef: {name: ours}}}}
  message: secretName and issuerRef are mutually exclusive
- case: issuer while TLS is disabled
  kind: RaftKeeperCluster
  spec: {tls: {client: {issuerRef: {name: ours}}}}
  message: has no effect while mode is Disabled
- case: peer CA changes
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {tls: {peer: {}}}
  spec: {tls: {peer: {secretName: cert}}}
  message: would not trust each other
- case: peer Secret changes
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {tls: {peer: {secretName: cert}}}
  spec: {tls: {peer: {secretName: other}}}
  message: would not trust each other
- case: log volume added
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {storage: {data: {size: 1Gi}}}
  spec: {storage: {data: {size: 1Gi}, log: {size: 1Gi}}}
  message: the log cannot be moved between volumes
- case: log volume removed
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {storage: {data: {size: 1Gi}, log: {size: 1Gi}}}
  spec: {storage: {data: {size: 1Gi}, log: null}}
  message: the log cannot be moved between volumes
- case: log volume shrinks
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {storage: {log: {size: 2Gi}}}
  spec: {storage: {log: {size: 1Gi}}}
  message: volumes can only grow
- case: log volume too small
  kind: RaftKeeperCluster
  spec: {storage: {log: {size: 100Mi}}}
  message: to hold several log segments
- case: data volume too small
  kind: RaftKeeperCluster
  spec: {storage: {data: {size: 100Mi}}}
  message: must be at least 512Mi
- case: invalid size
  kind: RaftKeeperCluster
  spec: {storage: {data: {size: 10GB}}}
  message: should match
- case: election timeout too short
  kind: RaftKeeperCluster
  spec: {raft: {heartbeatInterval: 100ms, electionTimeout: 200ms}}
  message: must be 4 to 100 times heartbeatInterval
- case: heartbeat interval too long
  kind: RaftKeeperCluster
  spec: {raft: {heartbeatInterval: 2s, electionTimeout: 10s}}
  message: must be between 5ms and 1s
- case: outage tolerance too short
  kind: RaftKeeperCluster
  spec: {raft: {outageTolerance: 500ms}}
  message: must be between 1s and 10m
- case: snapshot interval too small
  kind: RaftKeeperCluster
  spec: {snapshots: {everyLogBytes: 1Ki}}
  message: must be between 64Ki and 1Ti
- case: history retention too long
  kind: RaftKeeperCluster
  spec: {history: {retention: 366d1s}}
  message: must be at most 8784h
- case: history size too large
  kind: RaftKeeperCluster
  spec: {history: {maxSize: 2Ti}}
  message: must be between 0 and 1Ti
- case: minimum session timeout above the maximum
  kind: RaftKeeperCluster
  spec: {keeper: {minSessionTimeout: 1m, maxSessionTimeout: 30s}}
  message: must not exceed maxSessionTimeout
- case: session timeout too long
  kind: RaftKeeperCluster
  spec: {keeper: {maxSessionTimeout: 168h}}
  message: session timeouts must be between 100ms and 24h
- case: minimum healthy time too long
  kind: RaftKeeperCluster
  spec: {upgrade: {minHealthySeconds: 1d}}
  message: must be between 0 and 3600 seconds
- case: duration without a unit
  kind: RaftKeeperCluster
  spec: {upgrade: {progressDeadline: "600"}}
  message: should match
- case: operator-managed setting
  kind: RaftKeeperCluster
  spec: {keeper: {extra: {ensemble.bootstrap: "true"}}}
  message: is managed by the operator
- case: operator-managed port
  kind: RaftKeeperCluster
  spec: {keeper: {extra: {client.port: "3000"}}}
  message: is managed by the operator
- case: setting without a section
  kind: RaftKeeperCluster
  spec: {keeper: {extra: {outstanding_max: "10"}}}
  message: keys must have the form section.key
- case: required client certificates with a plaintext port
  kind: RaftKeeperCluster
  spec: {tls: {client: {mode: Permissive, clientAuth: Need}}}
  message: Need requires mode Required
- case: required client certificates without a client CA
  kind: RaftKeeperCluster
  spec: {tls: {client: {mode: Required, clientAuth: Need}}}
  message: Want and Need require secretName or issuerRef
- case: optional client certificates without a client CA
  kind: RaftKeeperCluster
  spec: {tls: {client: {mode: Permissive, clientAuth: Want}}}
  message: Want and Need require secretName or issuerRef
- case: certificate while TLS is disabled
  kind: RaftKeeperCluster
  spec: {tls: {client: {secretName: cert}}}
  message: has no effect while mode is Disabled
- case: both tag and digest
  kind: RaftKeeperCluster
  spec:
    image:
      tag: "1.0"
      digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  message: tag and digest are mutually exclusive
- case: traffic policy without a load balancer
  kind: RaftKeeperCluster
  spec: {services: {client: {externalTrafficPolicy: Local}}}
  message: can be used only with type LoadBalancer or NodePort
- case: upgrade by two minor versions
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {version: 1.2.0}
  spec: {version: 1.4.0}
  message: by one minor version at a time
- case: downgrade by two minor versions
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {version: 1.4.1}
  spec: {version: 1.2.0}
  message: by one minor version at a time
- case: invalid version
  kind: RaftKeeperCluster
  spec: {version: latest}
  message: should match
- case: scaling while hibernated
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {hibernate: true, replicas: 3}
  spec: {hibernate: true, replicas: 5}
  message: cannot be changed while the cluster is hibernated
- case: restore into a running cluster
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {}
  spec: {bootstrap: {restore: {backupName: nightly}}}
  message: a backup is restored only when a cluster is created
- case: restore with two sources
  kind: RaftKeeperCluster
  spec:
    bootstrap:
      restore:
        backupName: nightly
        source: {volume: {claimName: backups}, file: nightly}
  message: exactly one of backupName and source must be set
- case: host network
  kind: RaftKeeperCluster
  spec: {podTemplate: {spec: {hostNetwork: true}}}
  message: hostNetwork is managed by the operator
- case: container without a name
  kind: RaftKeeperCluster
  spec: {podTemplate: {spec: {containers: [{image: x}]}}}
  message: Required value
- case: unknown field
  kind: RaftKeeperCluster
  spec: {replica: 3}
  message: unknown field "spec.replica"
- case: backup without a cluster
  kind: RaftKeeperBackup
  spec: {destination: {volume: {claimName: backups}}}
  message: Required value
- case: import added
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {replicas: 3}
  spec: {bootstrap: {import: {ensemble: {servers: ["zookeeper:2181"]}}}}
  message: import cannot be added after bootstrap
- case: unfinished import removed
  kind: RaftKeeperCluster
  bootstrapped: true
  from: {bootstrap: {import: {ensemble: {servers: ["zookeeper:2181"]}}}}
  spec: {bootstrap: {import: null}}
  message: import cannot be removed before it has completed
- case: import without a source
  kind: RaftKeeperCluster
  spec: {bootstrap: {import: {cutover: true}}}
  message: exactly one of ensemble and volumes must be set
- case: takeover and znode copy
  kind: RaftKeeperCluster
  spec: {bootstrap: {import: {ensemble: {servers: ["zk:2181"], znodeCopy: true, takeover: {statefulSet: zk, serviceAccountName: zk}}}}}
  message: only one of takeover and znodeCopy may be set
- case: takeover of a subtree
  kind: RaftKeeperCluster
  spec: {bootstrap: {import: {path: /app, ensemble: {servers: ["zk:2181"], takeover: {statefulSet: zk, serviceAccountName: zk}}}}}
  message: a takeover cannot import a subtree
- case: import and restore
  kind: RaftKeeperCluster
  spec: {bootstrap: {restore: {backupName: nightly}, import: {ensemble: {servers: ["zookeeper:2181"]}}}}
  message: only one of restore and import may be set
- case: import from an address without a port
  kind: RaftKeeperCluster
  spec: {bootstrap: {import: {ensemble: {servers: [zookeeper]}}}}
  message: should match
- case: annotations for an existing ServiceAccount
  kind: RaftKeeperCluster
  spec: {serviceAccount: {name: cloud, annotations: {role: backups}}}
  message: cannot be combined with name; annotate the existing ServiceAccount instead
- case: network policy without clients
  kind: RaftKeeperCluster
  spec: {networkPolicy: {enabled: true}}
  message: networkPolicy.clients is empty
- case: network policy that blocks the scraping
  kind: RaftKeeperCluster
  from: {networkPolicy: {enabled: true, clients: [{namespaceSelector: {}}]}}
  spec: {monitoring: {serviceMonitor: true}}
  message: networkPolicy.monitoring is empty
- case: network policy that blocks the other sites
  kind: RaftKeeperCluster
  spec:
    multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: a.example}, {name: b, domain: b.example}]}
    tls: {peer: {secretName: t}}
    networkPolicy: {enabled: true, clients: [{namespaceSelector: {}}], sites: []}
  message: networkPolicy.sites is empty
- case: backup with two destinations
  kind: RaftKeeperBackup
  spec: {cluster: zoo, destination: {volume: {claimName: backups}, s3: {bucket: backups, credentialsSecret: s3}}}
  message: exactly one of volume, s3, gcs and azure must be set
- case: backup path outside its volume
  kind: RaftKeeperBackup
  spec: {cluster: zoo, destination: {volume: {claimName: backups, path: ../etc}}}
  message: should match
- case: backup spec changes
  kind: RaftKeeperBackup
  from: {cluster: zoo, destination: {volume: {claimName: backups}}}
  spec: {cluster: zoo, destination: {volume: {claimName: other}}}
  message: the spec of a backup is immutable
- case: invalid cron expression
  kind: RaftKeeperBackupSchedule
  spec: {cluster: zoo, schedule: every night, destination: {volume: {claimName: backups}}}
  message: should match
- case: application on a reserved znode
  kind: RaftKeeperCluster
  spec: {applications: [{name: a, identity: 'world:anyone', znodes: [/zookeeper]}]}
  message: are reserved; name other znodes
- case: application whose default znode is reserved
  kind: RaftKeeperCluster
  spec: {applications: [{name: keeper, identity: 'world:anyone'}]}
  message: are reserved; name other znodes
- case: application below the top level
  kind: RaftKeeperCluster
  spec: {applications: [{name: a, identity: 'world:anyone', znodes: [/a/b]}]}
  message: should match
- case: added znode that would move an application
  kind: RaftKeeperCluster
  from: {applications: [{name: standby, identity: 'world:anyone'}]}
  spec: {applications: [{name: standby, identity: 'world:anyone', znodes: [/standby, /hbase]}]}
  message: set home to the znode that it uses now
- case: reordered znodes that would move an application
  kind: RaftKeeperCluster
  from: {applications: [{name: a, identity: 'world:anyone', znodes: [/a, /b]}]}
  spec: {applications: [{name: a, identity: 'world:anyone', znodes: [/b, /a]}]}
  message: set home to the znode that it uses now
- case: home outside the znodes
  kind: RaftKeeperCluster
  spec: {applications: [{name: a, identity: 'world:anyone', home: /b}]}
  message: add it to znodes
- case: identity of an issued certificate
  kind: RaftKeeperCluster
  spec:
    applications: [{name: a, identity: 'x509:UID=b@raftkeeper'}]
    tls: {client: {mode: Required, clientAuth: Want, secretName: t}}
  message: are reserved for the certificates that the operator issues
- case: identity with a second line
  kind: RaftKeeperCluster
  spec: {applications: [{name: a, identity: "sasl:a\n/ world:anyone"}]}
  message: should match
- case: applications at several sites
  kind: RaftKeeperCluster
  spec:
    applications: [{name: a, identity: 'world:anyone'}]
    tls: {peer: {secretName: t}}
    multiSite: {localSite: a, credentialsSecret: c, sites: [{name: a, domain: a.example}]}
  message: each site would enforce a list of its own
- case: client certificate without TLS
  kind: RaftKeeperCluster
  spec: {applications: [{name: a}]}
  message: requires tls.client.mode Permissive or Required
- case: client certificate with required SASL
  kind: RaftKeeperCluster
  spec:
    applications: [{name: a}]
    tls: {client: {mode: Required}}
    auth: {requireSasl: true, sasl: {digest: {users: {name: u, key: u}}}}
  message: the list requires a login itself
- case: open entry behind required certificates
  kind: RaftKeeperCluster
  spec:
    applications: [{name: a}, {name: b, identity: 'world:anyone'}]
    tls: {client: {mode: Required, clientAuth: Need, secretName: t}}
  message: would admit the certificates of removed applications
- case: sasl identity without SASL
  kind: RaftKeeperCluster
  spec: {applications: [{name: a, identity: 'sasl:a'}]}
  message: a sasl identity requires
- case: x509 identity without a CA
  kind: RaftKeeperCluster
  spec: {applications: [{name: a, identity: 'x509:CN=a'}], tls: {client: {mode: Required}}}
  message: an x509 identity requires
- case: identity with permissions
  kind: RaftKeeperCluster
  spec: {applications: [{name: a, identity: 'sasl:a:cdrwa'}], auth: {sasl: {digest: {users: {name: u, key: u}}}}}
  message: without permissions or a comment
- case: digest identity with another algorithm
  kind: RaftKeeperCluster
  spec:
    applications: [{name: a, identity: 'digest:super:D/InIHSb7yEEbrWz8b9l71RjZJU='}]
    keeper: {extra: {auth.digest_algorithm: SHA-256}}
  message: requires the default auth.digest_algorithm
