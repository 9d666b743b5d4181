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
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: zoo-config-3def9e1497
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
    linearizable_reads = false
    read_only_mode = false

    [session]
    min_timeout_ms = 4000
    max_timeout_ms = 40000

    [storage]
    data_dir = "/var/lib/raftkeeper/data"

    [snapshot]
    every_log_bytes = 268435456
    every_entries = 1000000
    retain = 3

    [ensemble]
    tick_ms = 50
    election_ticks = 20
    preferred_zones = []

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

    [log]
    level = "info"
    format = "json"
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
spec:
  type: ClusterIP
  selector:
    raftkeeper.io/cluster: zoo
    app.kubernetes.io/component: member
  ports:
  - name: client
    port: 2181
    targetPort: client
    protocol: TCP
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zoo
  namespace: default
  labels:
    raftkeeper.io/zone: default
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
    raftkeeper.io/stateful-set-digest: 90ea9d0091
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
      raftkeeper.io/zone: default
  template:
    metadata:
      labels:
        raftkeeper.io/cluster: zoo
        app.kubernetes.io/component: member
        app.kubernetes.io/name: raftkeeper
        app.kubernetes.io/instance: zoo
        app.kubernetes.io/managed-by: raftkeeper-operator
        raftkeeper.io/cluster-uid: 0f0e0d0c
        raftkeeper.io/zone: default
      annotations:
        raftkeeper.io/revision: f02e5001d8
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
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                raftkeeper.io/cluster: zoo
                app.kubernetes.io/component: member
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            raftkeeper.io/cluster: zoo
            app.kubernetes.io/component: member
        nodeTaintsPolicy: Honor
      containers:
      - name: raftkeeper
        image: raftkeeper/raftkeeper:0.1.0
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
        ports:
        - name: client
          containerPort: 2181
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
            cpu: 250m
            memory: 512Mi
          limits:
            memory: 1Gi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        volumeMounts:
        - name: data
          mountPath: /var/lib/raftkeeper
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
      volumes:
      - name: temporary
        emptyDir:
          sizeLimit: 64Mi
      - name: config
        configMap:
          name: zoo-config-3def9e1497
          defaultMode: 292
      - name: admin
        secret:
          secretName: zoo-admin
          defaultMode: 288
      - name: peer-tls
        secret:
          secretName: zoo-tls
          defaultMode: 288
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
          storage: 10Gi
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
