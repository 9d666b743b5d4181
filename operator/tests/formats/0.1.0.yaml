# Written by freeze.py. Do not edit.
apiVersion: raftkeeper.io/v1beta1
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
    heartbeatInterval: 100ms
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
    soakPeriod: 24h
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
status:
  observedGeneration: 2
  ready: 3/3
  targetVersion: 0.1.0
  image: localhost/raftkeeper:0.1.0
  revision: 824f569d75
  operatorRevision: ca3ba1120d
  selector: app.kubernetes.io/component=member,raftkeeper.io/cluster=zoo
  readyReplicas: 3
  updatedReplicas: 3
  plan:
    reason: Reconciled
    message: the cluster matches its spec
    since: '2026-12-30T12:38:55Z'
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
  recovery:
    token: 8d9320fc67b995d2
    blockedBy: the ensemble has a leader. If the volumes were restored from copies, see docs/operating/restoring-volumes.md
  phase: Running
  conditions:
  - type: Ready
    status: 'True'
    reason: QuorumAvailable
    message: zoo-1 is the leader; 3 of 3 voters are healthy
    lastTransitionTime: '2026-12-30T12:28:55Z'
    observedGeneration: 2
  - type: Reconciling
    status: 'False'
    reason: Reconciled
    message: the cluster matches its spec
    lastTransitionTime: '2026-12-30T12:38:55Z'
    observedGeneration: 2
  - type: FullyReplicated
    status: 'True'
    reason: AllVotersCaughtUp
    message: all 3 voters have all committed entries
    lastTransitionTime: '2026-12-30T12:28:55Z'
    observedGeneration: 2
  - type: SizeAligned
    status: 'True'
    reason: SizeReached
    message: 3 voters, matching the spec
    lastTransitionTime: '2026-12-30T12:36:35Z'
    observedGeneration: 2
  - type: ObserversReady
    status: 'True'
    reason: AllObserversHealthy
    message: the spec has no observers
    lastTransitionTime: '2026-12-30T12:24:15Z'
    observedGeneration: 2
  - type: Upgraded
    status: 'True'
    reason: UpToDate
    message: all pods run revision 824f569d75
    lastTransitionTime: '2026-12-30T12:28:55Z'
    observedGeneration: 2
  - type: DisruptionAllowed
    status: 'True'
    reason: AllVotersHealthy
    message: all voters are healthy, so one can be disrupted
    lastTransitionTime: '2026-12-30T12:36:35Z'
    observedGeneration: 2
  - type: NodeFaultTolerant
    status: 'True'
    reason: VotersSpread
    message: quorum survives the loss of any one node
    lastTransitionTime: '2026-12-30T12:36:35Z'
    observedGeneration: 2
  - type: ZoneFaultTolerant
    status: 'True'
    reason: ZonesBalanced
    message: quorum survives the loss of any one of zone-1, zone-2, zone-3
    lastTransitionTime: '2026-12-30T12:36:35Z'
    observedGeneration: 2
  - type: StorageHealthy
    status: 'True'
    reason: VolumesHealthy
    message: every member has its volumes, with free space
    lastTransitionTime: '2026-12-30T12:28:55Z'
    observedGeneration: 2
  - type: MemoryHealthy
    status: 'True'
    reason: MemorySufficient
    message: the data fits in the memory of every member
    lastTransitionTime: '2026-12-30T12:28:55Z'
    observedGeneration: 2
  - type: CertificatesValid
    status: 'True'
    reason: CertificatesCurrent
    message: all certificates are valid
    lastTransitionTime: '2026-12-30T12:25:15Z'
    observedGeneration: 2
  - type: RecoveryRequired
    status: 'False'
    reason: NoRecoveryNeeded
    message: a majority is available or can recover automatically
    lastTransitionTime: '2026-12-30T12:24:15Z'
    observedGeneration: 2
  - type: SpecAccepted
    status: 'True'
    reason: SpecValid
    message: the spec is valid
    lastTransitionTime: '2026-12-30T12:24:15Z'
    observedGeneration: 2
  - type: BackupHealthy
    status: Unknown
    reason: NoBackup
    message: there is no backup of this cluster
    lastTransitionTime: '2026-12-30T12:24:15Z'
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
    since: '2026-12-30T12:38:55Z'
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
    revision: 824f569d75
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
    revision: 824f569d75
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
    revision: 824f569d75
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
    retiredAt: '2026-12-30T12:37:35Z'
    memberId: 4
    deleteAfter: '2027-01-06T12:37:35Z'
  - claim: data-zoo-4
    retiredAt: '2026-12-30T12:37:55Z'
    memberId: 5
    deleteAfter: '2027-01-06T12:37:55Z'
  requests:
  - name: transfer-leader
    token: once
    outcome: transferring leadership to zoo-1 as requested
    at: '2026-12-30T12:38:35Z'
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
  - apiVersion: raftkeeper.io/v1beta1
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
kind: Secret
metadata:
  name: zoo-revisions
  namespace: ns
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
  ownerReferences:
  - apiVersion: raftkeeper.io/v1beta1
    kind: RaftKeeperCluster
    name: zoo
    uid: 00000000-0000-0000-0000-000000000004
    controller: true
    blockOwnerDeletion: true
  uid: 00000000-0000-0000-0000-000000000031
  generation: 1
  creationTimestamp: '2026-01-01T00:00:00Z'
  resourceVersion: '85'
type: Opaque
data:
  template-824f569d75: eyJtZXRhZGF0YSI6IHsiYW5ub3RhdGlvbnMiOiB7ImNsdXN0ZXItYXV0b3NjYWxlci5rdWJlcm5ldGVzLmlvL3NhZmUtdG8tZXZpY3QtbG9jYWwtdm9sdW1lcyI6ICJ0ZW1wb3JhcnkifSwgImxhYmVscyI6IHsiYXBwLmt1YmVybmV0ZXMuaW8vY29tcG9uZW50IjogIm1lbWJlciIsICJhcHAua3ViZXJuZXRlcy5pby9pbnN0YW5jZSI6ICJ6b28iLCAiYXBwLmt1YmVybmV0ZXMuaW8vbWFuYWdlZC1ieSI6ICJyYWZ0a2VlcGVyLW9wZXJhdG9yIiwgImFwcC5rdWJlcm5ldGVzLmlvL25hbWUiOiAicmFmdGtlZXBlciIsICJyYWZ0a2VlcGVyLmlvL2NsdXN0ZXIiOiAiem9vIiwgInJhZnRrZWVwZXIuaW8vcm91dGUtYSI6ICJ0cnVlIiwgInJhZnRrZWVwZXIuaW8vcm91dGUtYiI6ICJ0cnVlIiwgInJhZnRrZWVwZXIuaW8vcm91dGUtYyI6ICJ0cnVlIiwgInJhZnRrZWVwZXIuaW8vcm91dGVkIjogInRydWUifX0sICJzcGVjIjogeyJhZmZpbml0eSI6IHsicG9kQW50aUFmZmluaXR5IjogeyJyZXF1aXJlZER1cmluZ1NjaGVkdWxpbmdJZ25vcmVkRHVyaW5nRXhlY3V0aW9uIjogW3sibGFiZWxTZWxlY3RvciI6IHsibWF0Y2hFeHByZXNzaW9ucyI6IFt7ImtleSI6ICJyYWZ0a2VlcGVyLmlvL3pvbmUiLCAib3BlcmF0b3IiOiAiTm90SW4iLCAidmFsdWVzIjogWyJvYnNlcnZlciJdfV0sICJtYXRjaExhYmVscyI6IHsiYXBwLmt1YmVybmV0ZXMuaW8vY29tcG9uZW50IjogIm1lbWJlciIsICJyYWZ0a2VlcGVyLmlvL2NsdXN0ZXIiOiAiem9vIn19LCAidG9wb2xvZ3lLZXkiOiAia3ViZXJuZXRlcy5pby9ob3N0bmFtZSJ9XX19LCAiYXV0b21vdW50U2VydmljZUFjY291bnRUb2tlbiI6IGZhbHNlLCAiY29udGFpbmVycyI6IFt7ImFyZ3MiOiBbInNlcnZlciIsICItLWNvbmZpZyIsICIvZXRjL3JhZnRrZWVwZXIvY29uZmlnL3JhZnRrZWVwZXIudG9tbCJdLCAiZW52IjogW3sibmFtZSI6ICJQT0RfTkFNRSIsICJ2YWx1ZUZyb20iOiB7ImZpZWxkUmVmIjogeyJmaWVsZFBhdGgiOiAibWV0YWRhdGEubmFtZSJ9fX0sIHsibmFtZSI6ICJSQUZUS0VFUEVSX19QRUVSX19BRERSRVNTIiwgInZhbHVlIjogIiQoUE9EX05BTUUpLnpvby1tZW1iZXJzLm5zLnN2Yy5jbHVzdGVyLmxvY2FsOjI4ODgifSwgeyJuYW1lIjogIlJBRlRLRUVQRVJfX1NUT1JBR0VfX0RBVEFfRElSIiwgInZhbHVlIjogIi92YXIvbGliL3JhZnRrZWVwZXIvZGF0YSJ9LCB7Im5hbWUiOiAiUkFGVEtFRVBFUl9OT0RFX0NPTkZJRyIsICJ2YWx1ZSI6ICIvZXRjL3JhZnRrZWVwZXIvY29uZmlnL3JhZnRrZWVwZXIudG9tbCJ9LCB7Im5hbWUiOiAiUkFGVEtFRVBFUl9BRE1JTl9FTkRQT0lOVFMiLCAidmFsdWUiOiAiJChQT0RfTkFNRSkuem9vLW1lbWJlcnMubnMuc3ZjLmNsdXN0ZXIubG9jYWw6ODA4MSJ9LCB7Im5hbWUiOiAiUkFGVEtFRVBFUl9BRE1JTl9UT0tFTl9GSUxFIiwgInZhbHVlIjogIi9ldGMvcmFmdGtlZXBlci9hZG1pbi90b2tlbiJ9LCB7Im5hbWUiOiAiUkFGVEtFRVBFUl9BRE1JTl9DQSIsICJ2YWx1ZSI6ICIvZXRjL3JhZnRrZWVwZXIvcGVlci10bHMvY2EuY3J0In0sIHsibmFtZSI6ICJSQUZUS0VFUEVSX1dPUktfRElSIiwgInZhbHVlIjogIi92YXIvbGliL3JhZnRrZWVwZXIvZGF0YSJ9LCB7Im5hbWUiOiAiUkFGVEtFRVBFUl9fRU5TRU1CTEVfX01FTUJFUlMiLCAidmFsdWVGcm9tIjogeyJjb25maWdNYXBLZXlSZWYiOiB7ImtleSI6ICJtZW1iZXJzIiwgIm5hbWUiOiAiem9vLWJvb3RzdHJhcCJ9fX0sIHsibmFtZSI6ICJSQUZUS0VFUEVSX19FTlNFTUJMRV9fQk9PVFNUUkFQIiwgInZhbHVlRnJvbSI6IHsiY29uZmlnTWFwS2V5UmVmIjogeyJrZXkiOiAiYm9vdHN0cmFwIiwgIm5hbWUiOiAiem9vLWJvb3RzdHJhcCJ9fX0sIHsibmFtZSI6ICJSQUZUS0VFUEVSX19FTlNFTUJMRV9fSk9JTiIsICJ2YWx1ZUZyb20iOiB7ImNvbmZpZ01hcEtleVJlZiI6IHsia2V5IjogImpvaW4iLCAibmFtZSI6ICJ6b28tYm9vdHN0cmFwIn19fSwgeyJuYW1lIjogIlJBRlRLRUVQRVJfX0VOU0VNQkxFX19IT0xEIiwgInZhbHVlRnJvbSI6IHsiY29uZmlnTWFwS2V5UmVmIjogeyJrZXkiOiAiaG9sZCIsICJuYW1lIjogInpvby1ib290c3RyYXAiLCAib3B0aW9uYWwiOiB0cnVlfX19LCB7Im5hbWUiOiAiUkFGVEtFRVBFUl9fRU5TRU1CTEVfX1JFQ09WRVJZIiwgInZhbHVlRnJvbSI6IHsiY29uZmlnTWFwS2V5UmVmIjogeyJrZXkiOiAicmVjb3ZlcnkiLCAibmFtZSI6ICJ6b28tYm9vdHN0cmFwIiwgIm9wdGlvbmFsIjogdHJ1ZX19fSwgeyJuYW1lIjogIlJBRlRLRUVQRVJfX0NMSUVOVF9fTElTVEVOIiwgInZhbHVlRnJvbSI6IHsiY29uZmlnTWFwS2V5UmVmIjogeyJrZXkiOiAibGlzdGVuIiwgIm5hbWUiOiAiem9vLWJvb3RzdHJhcCIsICJvcHRpb25hbCI6IHRydWV9fX0sIHsibmFtZSI6ICJSQUZUS0VFUEVSX19QRUVSX19MSVNURU4iLCAidmFsdWVGcm9tIjogeyJjb25maWdNYXBLZXlSZWYiOiB7ImtleSI6ICJsaXN0ZW4iLCAibmFtZSI6ICJ6b28tYm9vdHN0cmFwIiwgIm9wdGlvbmFsIjogdHJ1ZX19fV0sICJpbWFnZSI6ICJsb2NhbGhvc3QvcmFmdGtlZXBlcjowLjEuMCIsICJpbWFnZVB1bGxQb2xpY3kiOiAiSWZOb3RQcmVzZW50IiwgImxpdmVuZXNzUHJvYmUiOiB7ImZhaWx1cmVUaHJlc2hvbGQiOiA2LCAiaHR0cEdldCI6IHsicGF0aCI6ICIvaGVhbHRoL2xpdmUiLCAicG9ydCI6ICJodHRwIiwgInNjaGVtZSI6ICJIVFRQIn0sICJwZXJpb2RTZWNvbmRzIjogMTAsICJzdWNjZXNzVGhyZXNob2xkIjogMSwgInRpbWVvdXRTZWNvbmRzIjogNX0sICJuYW1lIjogInJhZnRrZWVwZXIiLCAicG9ydHMiOiBbeyJjb250YWluZXJQb3J0IjogMjE4MSwgIm5hbWUiOiAiY2xpZW50IiwgInByb3RvY29sIjogIlRDUCJ9LCB7ImNvbnRhaW5lclBvcnQiOiAyODg4LCAibmFtZSI6ICJwZWVyIiwgInByb3RvY29sIjogIlRDUCJ9LCB7ImNvbnRhaW5lclBvcnQiOiA4MDgxLCAibmFtZSI6ICJhZG1pbiIsICJwcm90b2NvbCI6ICJUQ1AifSwgeyJjb250YWluZXJQb3J0IjogODA4MCwgIm5hbWUiOiAiaHR0cCIsICJwcm90b2NvbCI6ICJUQ1AifV0sICJyZWFkaW5lc3NQcm9iZSI6IHsiZmFpbHVyZVRocmVzaG9sZCI6IDIsICJodHRwR2V0IjogeyJwYXRoIjogIi9oZWFsdGgvcmVhZHkiLCAicG9ydCI6ICJodHRwIiwgInNjaGVtZSI6ICJIVFRQIn0sICJwZXJpb2RTZWNvbmRzIjogMiwgInN1Y2Nlc3NUaHJlc2hvbGQiOiAxLCAidGltZW91dFNlY29uZHMiOiA1fSwgInJlc291cmNlcyI6IHsibGltaXRzIjogeyJtZW1vcnkiOiAiMUdpIn0sICJyZXF1ZXN0cyI6IHsiY3B1IjogIjI1MG0iLCAibWVtb3J5IjogIjUxMk1pIn19LCAic2VjdXJpdHlDb250ZXh0IjogeyJhbGxvd1ByaXZpbGVnZUVzY2FsYXRpb24iOiBmYWxzZSwgImNhcGFiaWxpdGllcyI6IHsiZHJvcCI6IFsiQUxMIl19LCAicmVhZE9ubHlSb290RmlsZXN5c3RlbSI6IHRydWV9LCAic3RhcnR1cFByb2JlIjogeyJmYWlsdXJlVGhyZXNob2xkIjogMzAwLCAiaHR0cEdldCI6IHsicGF0aCI6ICIvaGVhbHRoL2xpdmUiLCAicG9ydCI6ICJodHRwIiwgInNjaGVtZSI6ICJIVFRQIn0sICJwZXJpb2RTZWNvbmRzIjogMiwgInN1Y2Nlc3NUaHJlc2hvbGQiOiAxLCAidGltZW91dFNlY29uZHMiOiA1fSwgInRlcm1pbmF0aW9uTWVzc2FnZVBvbGljeSI6ICJGYWxsYmFja1RvTG9nc09uRXJyb3IiLCAidm9sdW1lTW91bnRzIjogW3sibW91bnRQYXRoIjogIi92YXIvbGliL3JhZnRrZWVwZXIiLCAibmFtZSI6ICJkYXRhIn0sIHsibW91bnRQYXRoIjogIi90bXAiLCAibmFtZSI6ICJ0ZW1wb3JhcnkifSwgeyJtb3VudFBhdGgiOiAiL2V0Yy9yYWZ0a2VlcGVyL2NvbmZpZyIsICJuYW1lIjogImNvbmZpZyIsICJyZWFkT25seSI6IHRydWV9LCB7Im1vdW50UGF0aCI6ICIvZXRjL3JhZnRrZWVwZXIvYWRtaW4iLCAibmFtZSI6ICJhZG1pbiIsICJyZWFkT25seSI6IHRydWV9LCB7Im1vdW50UGF0aCI6ICIvZXRjL3JhZnRrZWVwZXIvcGVlci10bHMiLCAibmFtZSI6ICJwZWVyLXRscyIsICJyZWFkT25seSI6IHRydWV9XX1dLCAiZW5hYmxlU2VydmljZUxpbmtzIjogZmFsc2UsICJzZWN1cml0eUNvbnRleHQiOiB7ImZzR3JvdXAiOiAxMDAwMSwgImZzR3JvdXBDaGFuZ2VQb2xpY3kiOiAiT25Sb290TWlzbWF0Y2giLCAicnVuQXNHcm91cCI6IDEwMDAxLCAicnVuQXNOb25Sb290IjogdHJ1ZSwgInJ1bkFzVXNlciI6IDEwMDAxLCAic2VjY29tcFByb2ZpbGUiOiB7InR5cGUiOiAiUnVudGltZURlZmF1bHQifX0sICJzZXJ2aWNlQWNjb3VudE5hbWUiOiAiem9vIiwgInRlcm1pbmF0aW9uR3JhY2VQZXJpb2RTZWNvbmRzIjogNjAsICJ0b3BvbG9neVNwcmVhZENvbnN0cmFpbnRzIjogW3sibGFiZWxTZWxlY3RvciI6IHsibWF0Y2hFeHByZXNzaW9ucyI6IFt7ImtleSI6ICJyYWZ0a2VlcGVyLmlvL3pvbmUiLCAib3BlcmF0b3IiOiAiTm90SW4iLCAidmFsdWVzIjogWyJvYnNlcnZlciJdfV0sICJtYXRjaExhYmVscyI6IHsiYXBwLmt1YmVybmV0ZXMuaW8vY29tcG9uZW50IjogIm1lbWJlciIsICJyYWZ0a2VlcGVyLmlvL2NsdXN0ZXIiOiAiem9vIn19LCAibWF4U2tldyI6IDEsICJub2RlVGFpbnRzUG9saWN5IjogIkhvbm9yIiwgInRvcG9sb2d5S2V5IjogInRvcG9sb2d5Lmt1YmVybmV0ZXMuaW8vem9uZSIsICJ3aGVuVW5zYXRpc2ZpYWJsZSI6ICJTY2hlZHVsZUFueXdheSJ9XSwgInZvbHVtZXMiOiBbeyJlbXB0eURpciI6IHsic2l6ZUxpbWl0IjogIjY0TWkifSwgIm5hbWUiOiAidGVtcG9yYXJ5In0sIHsiY29uZmlnTWFwIjogeyJkZWZhdWx0TW9kZSI6IDI5MiwgIm5hbWUiOiAiem9vLWNvbmZpZy0yMDc0N2E4NzY4In0sICJuYW1lIjogImNvbmZpZyJ9LCB7Im5hbWUiOiAiYWRtaW4iLCAic2VjcmV0IjogeyJkZWZhdWx0TW9kZSI6IDI4OCwgInNlY3JldE5hbWUiOiAiem9vLWFkbWluIn19LCB7Im5hbWUiOiAicGVlci10bHMiLCAic2VjcmV0IjogeyJkZWZhdWx0TW9kZSI6IDI4OCwgInNlY3JldE5hbWUiOiAiem9vLXRscyJ9fV19fQ==
  good: ODI0ZjU2OWQ3NQ==
  goodFeatureLevel: MA==
  rejected: ''
