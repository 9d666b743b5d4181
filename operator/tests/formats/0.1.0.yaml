# Written by freeze.py. Do not edit.
apiVersion: raftkeeper.io/v1
kind: RaftKeeperCluster
metadata:
  namespace: ns
  name: zoo
  annotations:
    raftkeeper.io/transfer-leader: once
  uid: 00000000-0000-0000-0000-000000000004
  generation: 2
  creationTimestamp: '2026-01-01T00:00:00Z'
  resourceVersion: '162'
spec:
  replicas: 3
  image:
    pullPolicy: IfNotPresent
    pullSecrets: []
  resources:
    limits:
      memory: 1Gi
    requests:
      cpu: 250m
      memory: 512Mi
  storage:
    data:
      size: 10Gi
    retention:
      quarantineFor: 168h
      whenDeleted: Retain
      whenScaled: Quarantine
  placement:
    leaderZones: []
    nodeAntiAffinity: Required
    topologyKey: topology.kubernetes.io/zone
    zones: []
  observers:
    replicas: 0
    placement:
      zones: []
      nodeAntiAffinity: Preferred
      nodeSelector: {}
      tolerations: []
  raft:
    electionTimeout: 1s
    heartbeatInterval: 50ms
  snapshots:
    everyEntries: 1000000
    everyLogBytes: 256Mi
    retain: 3
  history: {}
  keeper:
    extra: {}
    fourLetterWords: []
    linearizableReads: false
    maxSessionTimeout: 40s
    minSessionTimeout: 4s
    readOnlyMode: false
    ttlNodes: true
  tls:
    client:
      clientAuth: None
      extraNames: []
      mode: Disabled
    peer: {}
  auth:
    requireSasl: false
    sasl: {}
  services:
    advertise:
      mode: Auto
    client:
      annotations: {}
      labels: {}
      loadBalancerSourceRanges: []
      type: ClusterIP
  podTemplate:
    metadata:
      annotations: {}
      labels: {}
    spec: {}
  jobPodTemplate:
    metadata:
      annotations: {}
      labels: {}
    spec: {}
  serviceAccount:
    annotations: {}
  upgrade:
    minHealthySeconds: 15
    onFailure: Rollback
    progressDeadline: 10m
    strategy: Auto
  disruption:
    podDisruptionBudget: true
    allowSingleNodeDrain: true
    replaceAfter: 30m
    rebalanceClients: true
  monitoring:
    serviceMonitor: false
    prometheusRule: false
    interval: 30s
    labels: {}
  logging:
    level: info
    format: json
  networkPolicy:
    enabled: false
    clients: []
    monitoring: []
    sites: []
  hibernate: false
  paused: false
  bootstrap: {}
  recovery:
    forceQuorum:
      acknowledgeDataLoss: false
      epoch: 0
      survivor: Auto
status:
  observedGeneration: 2
  ready: 3/3
  targetVersion: 0.1.0
  image: localhost/raftkeeper:0.1.0
  revision: 9e0e459810
  operatorRevision: ca3ba1120d
  selector: app.kubernetes.io/component=member,raftkeeper.io/cluster=zoo
  readyReplicas: 3
  updatedReplicas: 3
  plan:
    reason: Reconciled
    message: the cluster matches its spec
    since: '2026-12-28T15:05:46Z'
  endpoints:
    members:
    - zoo-0.zoo-members.ns.svc.cluster.local:2181
    - zoo-1.zoo-members.ns.svc.cluster.local:2181
    - zoo-2.zoo-members.ns.svc.cluster.local:2181
    client: zoo-client-a.ns.svc.cluster.local:2181,zoo-client-b.ns.svc.cluster.local:2181,zoo-client-c.ns.svc.cluster.local:2181
    advertised:
    - zoo-0.zoo-members.ns.svc.cluster.local:2181
    - zoo-1.zoo-members.ns.svc.cluster.local:2181
    - zoo-2.zoo-members.ns.svc.cluster.local:2181
  phase: Running
  conditions:
  - type: Ready
    status: 'True'
    reason: QuorumAvailable
    message: zoo-1 is the leader; 3 of 3 voters are healthy
    lastTransitionTime: '2026-12-28T14:55:46Z'
    observedGeneration: 2
  - type: Reconciling
    status: 'False'
    reason: Reconciled
    message: the cluster matches its spec
    lastTransitionTime: '2026-12-28T15:05:46Z'
    observedGeneration: 2
  - type: FullyReplicated
    status: 'True'
    reason: AllVotersCaughtUp
    message: all 3 voters have all committed entries
    lastTransitionTime: '2026-12-28T14:55:46Z'
    observedGeneration: 2
  - type: SizeAligned
    status: 'True'
    reason: SizeReached
    message: 3 voters, matching the spec
    lastTransitionTime: '2026-12-28T15:03:26Z'
    observedGeneration: 2
  - type: ObserversReady
    status: 'True'
    reason: AllObserversHealthy
    message: the spec has no observers
    lastTransitionTime: '2026-12-28T14:51:06Z'
    observedGeneration: 2
  - type: Upgraded
    status: 'True'
    reason: UpToDate
    message: all pods run revision 9e0e459810
    lastTransitionTime: '2026-12-28T14:55:46Z'
    observedGeneration: 2
  - type: DisruptionAllowed
    status: 'True'
    reason: AllVotersHealthy
    message: all voters are healthy, so one can be disrupted
    lastTransitionTime: '2026-12-28T15:03:26Z'
    observedGeneration: 2
  - type: NodeFaultTolerant
    status: 'True'
    reason: VotersSpread
    message: quorum survives the loss of any one node
    lastTransitionTime: '2026-12-28T15:03:26Z'
    observedGeneration: 2
  - type: ZoneFaultTolerant
    status: 'True'
    reason: ZonesBalanced
    message: quorum survives the loss of any one of zone-1, zone-2, zone-3
    lastTransitionTime: '2026-12-28T15:03:26Z'
    observedGeneration: 2
  - type: StorageHealthy
    status: 'True'
    reason: VolumesHealthy
    message: every member has its volumes, with free space
    lastTransitionTime: '2026-12-28T14:55:46Z'
    observedGeneration: 2
  - type: MemoryHealthy
    status: 'True'
    reason: MemorySufficient
    message: the data fits in the memory of every member
    lastTransitionTime: '2026-12-28T14:55:46Z'
    observedGeneration: 2
  - type: CertificatesValid
    status: 'True'
    reason: CertificatesCurrent
    message: all certificates are valid
    lastTransitionTime: '2026-12-28T14:52:06Z'
    observedGeneration: 2
  - type: RecoveryRequired
    status: 'False'
    reason: NoRecoveryNeeded
    message: a majority is available or can recover automatically
    lastTransitionTime: '2026-12-28T14:51:06Z'
    observedGeneration: 2
  - type: SpecAccepted
    status: 'True'
    reason: SpecValid
    message: the spec is valid
    lastTransitionTime: '2026-12-28T14:51:06Z'
    observedGeneration: 2
  - type: BackupHealthy
    status: Unknown
    reason: NoBackup
    message: there is no backup of this cluster
    lastTransitionTime: '2026-12-28T14:51:06Z'
    observedGeneration: 2
  clusterId: cccccccccccccccccccccccccccccccc
  version: 1.0.0
  configIndex: 15
  term: 3
  voters: 3
  learners: 0
  observers: 0
  leader:
    id: 2
    pod: zoo-1
    since: '2026-12-28T15:05:46Z'
    zone: zone-2
  members:
  - id: 1
    pod: zoo-0
    zone: zone-1
    role: follower
    state: Healthy
    version: 1.0.0
    matchIndex: 100
    lag: 0
    clients: 0
    revision: 9e0e459810
    incarnation: '00000000000000000000000000000001'
  - id: 2
    pod: zoo-1
    zone: zone-2
    role: leader
    state: Healthy
    version: 1.0.0
    matchIndex: 100
    lag: 0
    clients: 0
    revision: 9e0e459810
    incarnation: '00000000000000000000000000000002'
  - id: 3
    pod: zoo-2
    zone: zone-3
    role: follower
    state: Healthy
    version: 1.0.0
    matchIndex: 100
    lag: 0
    clients: 0
    revision: 9e0e459810
    incarnation: '00000000000000000000000000000003'
  zones:
  - name: zone-1
    voters: 1
    canLose: true
  - name: zone-2
    voters: 1
    canLose: true
  - name: zone-3
    voters: 1
    canLose: true
  zonesSummary: zone-1:1 zone-2:1 zone-3:1
  retiredVolumes:
  - claim: data-zoo-3
    retiredAt: '2026-12-28T15:04:26Z'
    memberId: 4
    deleteAfter: '2027-01-04T15:04:26Z'
  - claim: data-zoo-4
    retiredAt: '2026-12-28T15:04:46Z'
    memberId: 5
    deleteAfter: '2027-01-04T15:04:46Z'
  requests:
  - name: transfer-leader
    token: once
    outcome: transferring leadership to zoo-1 as requested
    at: '2026-12-28T15:05:26Z'
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: zoo-bootstrap
  namespace: ns
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    app.kubernetes.io/component: bootstrap
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 00000000-0000-0000-0000-000000000004
    controller: true
    blockOwnerDeletion: true
  resourceVersion: '69'
  uid: 00000000-0000-0000-0000-000000000005
  creationTimestamp: '2026-01-01T00:00:00Z'
  generation: 1
data:
  members: ''
  bootstrap: 'false'
  join: 'true'
  cluster-id: cccccccccccccccccccccccccccccccc
  recovery: ''
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: zoo-revisions
  namespace: ns
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    app.kubernetes.io/component: revisions
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 00000000-0000-0000-0000-000000000004
    controller: true
    blockOwnerDeletion: true
  uid: 00000000-0000-0000-0000-000000000031
  generation: 1
  creationTimestamp: '2026-01-01T00:00:00Z'
  resourceVersion: '85'
data:
  template-9e0e459810: '{"metadata": {"annotations": {"cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes":
    "temporary"}, "labels": {"app.kubernetes.io/component": "member", "app.kubernetes.io/instance": "zoo",
    "app.kubernetes.io/managed-by": "raftkeeper-operator", "app.kubernetes.io/name": "raftkeeper", "raftkeeper.io/cluster":
    "zoo", "raftkeeper.io/route-a": "true", "raftkeeper.io/route-b": "true", "raftkeeper.io/route-c":
    "true", "raftkeeper.io/routed": "true"}}, "spec": {"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution":
    [{"labelSelector": {"matchExpressions": [{"key": "raftkeeper.io/zone", "operator": "NotIn", "values":
    ["observer"]}], "matchLabels": {"app.kubernetes.io/component": "member", "raftkeeper.io/cluster":
    "zoo"}}, "topologyKey": "kubernetes.io/hostname"}]}}, "automountServiceAccountToken": false, "containers":
    [{"args": ["server", "--config", "/etc/raftkeeper/config/raftkeeper.toml"], "env": [{"name": "POD_NAME",
    "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}, {"name": "RAFTKEEPER__PEER__ADDRESS",
    "value": "$(POD_NAME).zoo-members.ns.svc.cluster.local:2888"}, {"name": "RAFTKEEPER__STORAGE__DATA_DIR",
    "value": "/var/lib/raftkeeper/data"}, {"name": "RAFTKEEPER_NODE_CONFIG", "value": "/etc/raftkeeper/config/raftkeeper.toml"},
    {"name": "RAFTKEEPER_ADMIN_ENDPOINTS", "value": "$(POD_NAME).zoo-members.ns.svc.cluster.local:8081"},
    {"name": "RAFTKEEPER_ADMIN_TOKEN_FILE", "value": "/etc/raftkeeper/admin/token"}, {"name": "RAFTKEEPER_ADMIN_CA",
    "value": "/etc/raftkeeper/peer-tls/ca.crt"}, {"name": "RAFTKEEPER_WORK_DIR", "value": "/var/lib/raftkeeper/data"},
    {"name": "RAFTKEEPER__ENSEMBLE__MEMBERS", "valueFrom": {"configMapKeyRef": {"key": "members", "name":
    "zoo-bootstrap"}}}, {"name": "RAFTKEEPER__ENSEMBLE__BOOTSTRAP", "valueFrom": {"configMapKeyRef": {"key":
    "bootstrap", "name": "zoo-bootstrap"}}}, {"name": "RAFTKEEPER__ENSEMBLE__JOIN", "valueFrom": {"configMapKeyRef":
    {"key": "join", "name": "zoo-bootstrap"}}}, {"name": "RAFTKEEPER__ENSEMBLE__HOLD", "valueFrom": {"configMapKeyRef":
    {"key": "hold", "name": "zoo-bootstrap", "optional": true}}}, {"name": "RAFTKEEPER__ENSEMBLE__RECOVERY",
    "valueFrom": {"configMapKeyRef": {"key": "recovery", "name": "zoo-bootstrap", "optional": true}}}],
    "image": "localhost/raftkeeper:0.1.0", "imagePullPolicy": "IfNotPresent", "livenessProbe": {"failureThreshold":
    6, "httpGet": {"path": "/health/live", "port": "http", "scheme": "HTTP"}, "periodSeconds": 10, "successThreshold":
    1, "timeoutSeconds": 5}, "name": "raftkeeper", "ports": [{"containerPort": 2181, "name": "client",
    "protocol": "TCP"}, {"containerPort": 2888, "name": "peer", "protocol": "TCP"}, {"containerPort":
    8081, "name": "admin", "protocol": "TCP"}, {"containerPort": 8080, "name": "http", "protocol": "TCP"}],
    "readinessProbe": {"failureThreshold": 2, "httpGet": {"path": "/health/ready", "port": "http", "scheme":
    "HTTP"}, "periodSeconds": 2, "successThreshold": 1, "timeoutSeconds": 5}, "resources": {"limits":
    {"memory": "1Gi"}, "requests": {"cpu": "250m", "memory": "512Mi"}}, "securityContext": {"allowPrivilegeEscalation":
    false, "capabilities": {"drop": ["ALL"]}, "readOnlyRootFilesystem": true}, "startupProbe": {"failureThreshold":
    300, "httpGet": {"path": "/health/live", "port": "http", "scheme": "HTTP"}, "periodSeconds": 2, "successThreshold":
    1, "timeoutSeconds": 5}, "terminationMessagePolicy": "FallbackToLogsOnError", "volumeMounts": [{"mountPath":
    "/var/lib/raftkeeper", "name": "data"}, {"mountPath": "/tmp", "name": "temporary"}, {"mountPath":
    "/etc/raftkeeper/config", "name": "config", "readOnly": true}, {"mountPath": "/etc/raftkeeper/admin",
    "name": "admin", "readOnly": true}, {"mountPath": "/etc/raftkeeper/peer-tls", "name": "peer-tls",
    "readOnly": true}]}], "enableServiceLinks": false, "securityContext": {"fsGroup": 10001, "fsGroupChangePolicy":
    "OnRootMismatch", "runAsGroup": 10001, "runAsNonRoot": true, "runAsUser": 10001, "seccompProfile":
    {"type": "RuntimeDefault"}}, "serviceAccountName": "zoo", "terminationGracePeriodSeconds": 60, "topologySpreadConstraints":
    [{"labelSelector": {"matchExpressions": [{"key": "raftkeeper.io/zone", "operator": "NotIn", "values":
    ["observer"]}], "matchLabels": {"app.kubernetes.io/component": "member", "raftkeeper.io/cluster":
    "zoo"}}, "maxSkew": 1, "nodeTaintsPolicy": "Honor", "topologyKey": "topology.kubernetes.io/zone",
    "whenUnsatisfiable": "ScheduleAnyway"}], "volumes": [{"emptyDir": {"sizeLimit": "64Mi"}, "name": "temporary"},
    {"configMap": {"defaultMode": 292, "name": "zoo-config-5da9f392c0"}, "name": "config"}, {"name": "admin",
    "secret": {"defaultMode": 288, "secretName": "zoo-admin"}}, {"name": "peer-tls", "secret": {"defaultMode":
    288, "secretName": "zoo-tls"}}]}}'
  good: 9e0e459810
  goodFeatureLevel: '0'
  rejected: ''
