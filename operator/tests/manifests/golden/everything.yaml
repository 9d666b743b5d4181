# Written by GOLDEN=write; see test_golden.py.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: zoo
  namespace: default
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    raftkeeper.io/cluster-uid: 0f0e0d0c
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
automountServiceAccountToken: false
imagePullSecrets:
- name: registry
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: zoo-config-54230e1100
  namespace: default
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    raftkeeper.io/cluster-uid: 0f0e0d0c
    app.kubernetes.io/component: config
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
immutable: true
data:
  raftkeeper.toml: |
    # Written by the RaftKeeper operator from the RaftKeeperCluster; changes are lost.

    [client]
    listen = "::"
    port = 2181
    connections_max = 16000
    connections_per_address_max = 16000
    linearizable_reads = true
    read_only_mode = false
    plaintext = false
    tls_port = 2281
    tls_certificate = "/etc/raftkeeper/client-tls/tls.crt"
    tls_key = "/etc/raftkeeper/client-tls/tls.key"
    tls_client_auth = "need"
    tls_ca = "/etc/raftkeeper/client-tls/ca.crt"
    outstanding_max = "1000"

    [session]
    min_timeout_ms = 4000
    max_timeout_ms = 40000

    [storage]
    data_dir = "/var/lib/raftkeeper/data"

    [snapshot]
    every_log_bytes = 1073741824
    every_entries = 1000000
    retain = 3

    [ensemble]
    tick_ms = 30
    election_ticks = 33
    preferred_zones = ["b"]

    [peer]
    enabled = true
    listen = "::"
    port = 2888
    secret_file = "/etc/raftkeeper/admin/members-secret"
    tls_certificate = "/etc/raftkeeper/peer-tls/tls.crt"
    tls_key = "/etc/raftkeeper/peer-tls/tls.key"
    tls_ca = "/etc/raftkeeper/peer-tls/ca.crt"
    tls_names = ["*.zoo-members.default.svc", "*.zoo-members.default.svc.cluster.local", "zoo-members.default.svc"]

    [admin]
    listen = "::"
    port = 8081
    token_file = "/etc/raftkeeper/admin/token"
    tls_certificate = "/etc/raftkeeper/peer-tls/tls.crt"
    tls_key = "/etc/raftkeeper/peer-tls/tls.key"

    [http]
    listen = "::"
    port = 8080

    [features]
    ttl_nodes = true
    reconfig = "true"

    [log]
    level = "info"
    format = "json"

    [four_letter]
    whitelist = ["ruok", "srvr"]
---
apiVersion: v1
kind: Service
metadata:
  name: zoo-members
  namespace: default
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    raftkeeper.io/cluster-uid: 0f0e0d0c
    app.kubernetes.io/component: members
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    raftkeeper.io/cluster: zoo
    app.kubernetes.io/component: member
  ports:
  - name: peer
    port: 2888
    targetPort: peer
    protocol: TCP
  - name: admin
    port: 8081
    targetPort: admin
    protocol: TCP
  - name: http
    port: 8080
    targetPort: http
    protocol: TCP
---
apiVersion: v1
kind: Service
metadata:
  name: zoo
  namespace: default
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    raftkeeper.io/cluster-uid: 0f0e0d0c
    app.kubernetes.io/component: client
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
  annotations:
    example.test/internal: 'true'
spec:
  type: LoadBalancer
  selector:
    raftkeeper.io/cluster: zoo
    app.kubernetes.io/component: member
  ports:
  - name: client-tls
    port: 2281
    targetPort: client-tls
    protocol: TCP
  externalTrafficPolicy: Local
  loadBalancerSourceRanges:
  - 192.0.2.0/24
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: zoo
  namespace: default
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    raftkeeper.io/cluster-uid: 0f0e0d0c
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
spec:
  podSelector:
    matchLabels:
      raftkeeper.io/cluster: zoo
      app.kubernetes.io/component: member
  policyTypes:
  - Ingress
  ingress:
  - ports:
    - protocol: TCP
      port: 2888
    - protocol: TCP
      port: 8081
    from:
    - podSelector:
        matchLabels:
          raftkeeper.io/cluster: zoo
          app.kubernetes.io/component: member
  - ports:
    - protocol: TCP
      port: 8081
    - protocol: TCP
      port: 8080
    from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: raftkeeper-system
      podSelector:
        matchLabels:
          app.kubernetes.io/name: raftkeeper-operator
  - ports:
    - protocol: TCP
      port: 8081
    from:
    - podSelector:
        matchLabels:
          raftkeeper.io/cluster: zoo
          app.kubernetes.io/component: backup
  - ports:
    - protocol: TCP
      port: 2281
    from:
    - podSelector:
        matchLabels:
          uses: zoo
  - ports:
    - protocol: TCP
      port: 8080
    from:
    - namespaceSelector:
        matchLabels:
          name: monitoring
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: zoo
  namespace: default
  labels:
    release: prom
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    raftkeeper.io/cluster-uid: 0f0e0d0c
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
spec:
  selector:
    matchLabels:
      raftkeeper.io/cluster: zoo
      app.kubernetes.io/component: members
  namespaceSelector:
    matchNames:
    - default
  endpoints:
  - port: http
    path: /metrics
    interval: 30s
    relabelings:
    - action: replace
      targetLabel: raftkeeper_cluster
      replacement: zoo
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: zoo
  namespace: default
  labels:
    release: prom
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    raftkeeper.io/cluster-uid: 0f0e0d0c
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
spec:
  groups:
  - name: raftkeeper.default.zoo
    rules:
    - alert: RaftKeeperNoLeader
      expr: (max(raft_has_leader{namespace="default",raftkeeper_cluster="zoo"}) == 0 or absent(raft_has_leader{namespace="default",raftkeeper_cluster="zoo"}))
        unless on () max(raftkeeper_operator_cluster_hibernated{namespace="default",cluster="zoo"}) ==
        1
      for: 1m
      labels:
        severity: critical
        raftkeeper_cluster: zoo
      annotations:
        summary: 'no member of default/zoo knows a leader: writes are not served'
        runbook: docs/runbook/quorum-lost.md
    - alert: RaftKeeperMemberDown
      expr: up{namespace="default",raftkeeper_cluster="zoo"} == 0 or serving{namespace="default",raftkeeper_cluster="zoo"}
        == 0
      for: 5m
      labels:
        severity: warning
        raftkeeper_cluster: zoo
      annotations:
        summary: member {{ $labels.pod }} of default/zoo does not serve
        runbook: docs/runbook/member-down.md
    - alert: RaftKeeperMemberLagging
      expr: max by (member) (raft_member_lag_entries{namespace="default",raftkeeper_cluster="zoo"})
        > 10000
      for: 5m
      labels:
        severity: warning
        raftkeeper_cluster: zoo
      annotations:
        summary: member {{ $labels.member }} of default/zoo lacks {{ $value }} committed entries
        runbook: docs/runbook/member-lagging.md
    - alert: RaftKeeperWritesRejected
      expr: max by (pod) (writes_rejected{namespace="default",raftkeeper_cluster="zoo"}) == 1
      for: 1m
      labels:
        severity: critical
        raftkeeper_cluster: zoo
      annotations:
        summary: 'the volume of {{ $labels.pod }} in default/zoo is full: writes are refused'
        runbook: docs/runbook/writes-rejected.md
    - alert: RaftKeeperVolumeNearlyFull
      expr: kubelet_volume_stats_available_bytes{namespace="default",persistentvolumeclaim=~"(data|log)-(zoo|zoo-a|zoo-b|zoo-c)-[0-9]+"}
        / kubelet_volume_stats_capacity_bytes{namespace="default",persistentvolumeclaim=~"(data|log)-(zoo|zoo-a|zoo-b|zoo-c)-[0-9]+"}
        < 0.15
      for: 10m
      labels:
        severity: warning
        raftkeeper_cluster: zoo
      annotations:
        summary: volume {{ $labels.persistentvolumeclaim }} of default/zoo is more than 85 % full
        runbook: docs/runbook/volume-nearly-full.md
    - alert: RaftKeeperMemoryNearlyFull
      expr: max(state_bytes{namespace="default",raftkeeper_cluster="zoo"} / (state_limit_bytes{namespace="default",raftkeeper_cluster="zoo"}
        > 0)) > 0.8 or max(memory_used_bytes{namespace="default",raftkeeper_cluster="zoo"} / memory_limit_bytes{namespace="default",raftkeeper_cluster="zoo"})
        > 0.8
      for: 1m
      labels:
        severity: warning
        raftkeeper_cluster: zoo
      annotations:
        summary: 'default/zoo uses over 80% of its memory budget: raise resources.limits.memory, or delete
          znodes'
        runbook: docs/runbook/memory-nearly-full.md
    - alert: RaftKeeperMemoryAlarm
      expr: max(max_over_time(memory_alarm{namespace="default",raftkeeper_cluster="zoo"}[2m])) == 1
      for: 0m
      labels:
        severity: critical
        raftkeeper_cluster: zoo
      annotations:
        summary: 'default/zoo rejects writes that add data: raise resources.limits.memory, or delete znodes'
        runbook: docs/runbook/memory-alarm.md
    - alert: RaftKeeperSlowFsync
      expr: histogram_quantile(0.99, sum by (le, pod) (rate(log_fsync_seconds_bucket{namespace="default",raftkeeper_cluster="zoo"}[5m])))
        > 0.2
      for: 10m
      labels:
        severity: warning
        raftkeeper_cluster: zoo
      annotations:
        summary: one fsync in a hundred takes more than 200 ms on {{ $labels.pod }} of default/zoo
        runbook: docs/runbook/member-lagging.md
    - alert: RaftKeeperLeaderChanges
      expr: changes(max(raft_term{namespace="default",raftkeeper_cluster="zoo"})[15m:30s]) > 3
      for: 0m
      labels:
        severity: warning
        raftkeeper_cluster: zoo
      annotations:
        summary: the leader of default/zoo changed {{ $value }} times within 15 minutes
        runbook: docs/runbook/no-leader.md
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zoo-b
  namespace: default
  labels:
    raftkeeper.io/zone: b
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    raftkeeper.io/cluster-uid: 0f0e0d0c
    app.kubernetes.io/component: member
  ownerReferences:
  - apiVersion: raftkeeper.io/v1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
  annotations:
    raftkeeper.io/stateful-set-digest: ae608418e5
spec:
  replicas: 2
  serviceName: zoo-members
  podManagementPolicy: Parallel
  updateStrategy:
    type: OnDelete
  revisionHistoryLimit: 3
  minReadySeconds: 0
  selector:
    matchLabels:
      raftkeeper.io/cluster: zoo
      app.kubernetes.io/component: member
      raftkeeper.io/zone: b
  template:
    metadata:
      labels:
        raftkeeper.io/cluster: zoo
        app.kubernetes.io/component: member
        app.kubernetes.io/name: raftkeeper
        app.kubernetes.io/instance: zoo
        app.kubernetes.io/managed-by: raftkeeper-operator
        raftkeeper.io/cluster-uid: 0f0e0d0c
        team: storage
        raftkeeper.io/zone: b
      annotations:
        raftkeeper.io/revision: abb0a40b37
    spec:
      serviceAccountName: zoo
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  raftkeeper.io/cluster: zoo
                  app.kubernetes.io/component: member
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: topology.kubernetes.io/zone
                operator: In
                values:
                - b
      containers:
      - name: raftkeeper
        image: example.test/raftkeeper:0.2.0
        imagePullPolicy: IfNotPresent
        args:
        - server
        - --config
        - /etc/raftkeeper/config/raftkeeper.toml
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: RAFTKEEPER__PEER__ADDRESS
          value: $(POD_NAME).zoo-members.default.svc.cluster.local:2888
        - name: RAFTKEEPER__STORAGE__DATA_DIR
          value: /var/lib/raftkeeper/data
        - name: RAFTKEEPER_ADMIN_ENDPOINTS
          value: $(POD_NAME).zoo-members.default.svc.cluster.local:8081
        - name: RAFTKEEPER_ADMIN_TOKEN_FILE
          value: /etc/raftkeeper/admin/token
        - name: RAFTKEEPER_ADMIN_CA
          value: /etc/raftkeeper/peer-tls/ca.crt
        - name: RAFTKEEPER__ENSEMBLE__MEMBERS
          valueFrom:
            configMapKeyRef:
              name: zoo-bootstrap
              key: members
        - name: RAFTKEEPER__ENSEMBLE__BOOTSTRAP
          valueFrom:
            configMapKeyRef:
              name: zoo-bootstrap
              key: bootstrap
        - name: RAFTKEEPER__ENSEMBLE__JOIN
          valueFrom:
            configMapKeyRef:
              name: zoo-bootstrap
              key: join
        - name: RAFTKEEPER__ENSEMBLE__RECOVERY
          valueFrom:
            configMapKeyRef:
              name: zoo-bootstrap
              key: recovery
              optional: true
        - name: RAFTKEEPER__AUTH__SUPER_DIGEST
          valueFrom:
            secretKeyRef:
              name: super
              key: digest
        - name: MALLOC_ARENA_MAX
          value: '2'
        - name: RAFTKEEPER__ENSEMBLE__ZONE
          value: b
        ports:
        - name: client-tls
          containerPort: 2281
          protocol: TCP
        - name: peer
          containerPort: 2888
          protocol: TCP
        - name: admin
          containerPort: 8081
          protocol: TCP
        - name: http
          containerPort: 8080
          protocol: TCP
        startupProbe:
          httpGet:
            path: /health/live
            port: http
            scheme: HTTP
          periodSeconds: 2
          timeoutSeconds: 5
          failureThreshold: 300
          successThreshold: 1
        livenessProbe:
          httpGet:
            path: /health/live
            port: http
            scheme: HTTP
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
          successThreshold: 1
        readinessProbe:
          httpGet:
            path: /health/ready
            port: http
            scheme: HTTP
          periodSeconds: 2
          timeoutSeconds: 5
          failureThreshold: 2
          successThreshold: 1
        resources:
          requests:
            cpu: '1'
            memory: 2Gi
          limits:
            memory: 2Gi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        volumeMounts:
        - name: data
          mountPath: /var/lib/raftkeeper/data
          subPath: data
        - name: log
          mountPath: /var/lib/raftkeeper/data/log
        - name: temporary
          mountPath: /tmp
        - name: config
          mountPath: /etc/raftkeeper/config
          readOnly: true
        - name: admin
          mountPath: /etc/raftkeeper/admin
          readOnly: true
        - name: peer-tls
          mountPath: /etc/raftkeeper/peer-tls
          readOnly: true
        - name: client-tls
          mountPath: /etc/raftkeeper/client-tls
          readOnly: true
      - name: sidecar
        image: example.test/sidecar:1
      volumes:
      - name: temporary
        emptyDir:
          sizeLimit: 64Mi
      - name: config
        configMap:
          name: zoo-config-54230e1100
          defaultMode: 292
      - name: admin
        secret:
          secretName: zoo-admin
          defaultMode: 288
      - name: peer-tls
        secret:
          secretName: zoo-tls
          defaultMode: 288
      - name: client-tls
        secret:
          secretName: client-cert
          defaultMode: 288
      tolerations:
      - key: dedicated
        operator: Exists
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
      labels:
        app.kubernetes.io/name: raftkeeper
        app.kubernetes.io/instance: zoo
        raftkeeper.io/cluster: zoo
        raftkeeper.io/cluster-uid: 0f0e0d0c
    spec:
      accessModes:
      - ReadWriteOnce
      volumeMode: Filesystem
      resources:
        requests:
          storage: 20Gi
      storageClassName: fast
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: log
      labels:
        app.kubernetes.io/name: raftkeeper
        app.kubernetes.io/instance: zoo
        raftkeeper.io/cluster: zoo
        raftkeeper.io/cluster-uid: 0f0e0d0c
    spec:
      accessModes:
      - ReadWriteOnce
      volumeMode: Filesystem
      resources:
        requests:
          storage: 8Gi
      storageClassName: faster
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Delete
    whenScaled: Retain
