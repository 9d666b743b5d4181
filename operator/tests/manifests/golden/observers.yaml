# Written by GOLDEN=write; see test_golden.py.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zoo-observer
  namespace: default
  labels:
    raftkeeper.io/zone: observer
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
    app.kubernetes.io/component: member
  ownerReferences:
  - apiVersion: raftkeeper.io/v1beta1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
  annotations:
    raftkeeper.io/stateful-set-digest: 791ed8d55c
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
      raftkeeper.io/zone: observer
  template:
    metadata:
      labels:
        raftkeeper.io/cluster: zoo
        app.kubernetes.io/component: member
        app.kubernetes.io/name: raftkeeper
        app.kubernetes.io/instance: zoo
        app.kubernetes.io/managed-by: raftkeeper-operator
        raftkeeper.io/routed: 'true'
        raftkeeper.io/route-a: 'true'
        raftkeeper.io/route-b: 'true'
        raftkeeper.io/route-c: 'true'
        team: storage
        raftkeeper.io/zone: observer
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: temporary
        raftkeeper.io/revision: 6eaa0ba850
        raftkeeper.io/placement: 0c712374ca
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
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: topology.kubernetes.io/zone
                operator: In
                values:
                - c
                - d
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  raftkeeper.io/cluster: zoo
                  app.kubernetes.io/component: member
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector: &id001
              matchLabels:
                raftkeeper.io/cluster: zoo
                app.kubernetes.io/component: member
                raftkeeper.io/zone: observer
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
        - name: RAFTKEEPER_NODE_CONFIG
          value: /etc/raftkeeper/config/raftkeeper.toml
        - name: RAFTKEEPER_ADMIN_ENDPOINTS
          value: $(POD_NAME).zoo-members.default.svc.cluster.local:8081
        - name: RAFTKEEPER_ADMIN_TOKEN_FILE
          value: /etc/raftkeeper/admin/token
        - name: RAFTKEEPER_ADMIN_CA
          value: /etc/raftkeeper/peer-tls/ca.crt
        - name: RAFTKEEPER_WORK_DIR
          value: /var/lib/raftkeeper/data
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
        - name: RAFTKEEPER__ENSEMBLE__HOLD
          valueFrom:
            configMapKeyRef:
              name: zoo-bootstrap
              key: hold
              optional: true
        - name: RAFTKEEPER__ENSEMBLE__RECOVERY
          valueFrom:
            configMapKeyRef:
              name: zoo-bootstrap
              key: recovery
              optional: true
        - name: RAFTKEEPER__CLIENT__LISTEN
          valueFrom:
            configMapKeyRef:
              name: zoo-bootstrap
              key: listen
              optional: true
        - name: RAFTKEEPER__PEER__LISTEN
          valueFrom:
            configMapKeyRef:
              name: zoo-bootstrap
              key: listen
              optional: true
        - name: RAFTKEEPER__AUTH__SUPER_DIGEST
          valueFrom:
            secretKeyRef:
              name: super
              key: digest
        - name: MALLOC_ARENA_MAX
          value: '2'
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
        terminationMessagePolicy: FallbackToLogsOnError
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
        - name: sasl-users
          mountPath: /etc/raftkeeper/sasl-users
          readOnly: true
        - name: keytab
          mountPath: /etc/raftkeeper/keytab
          readOnly: true
        - name: admin-readers
          mountPath: /etc/raftkeeper/admin-readers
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
          name: zoo-config-587984c10e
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
      - name: sasl-users
        secret:
          secretName: sasl
          defaultMode: 288
          items:
          - key: users
            path: users
      - name: keytab
        secret:
          secretName: sasl
          defaultMode: 288
          items:
          - key: keytab
            path: keytab
      - name: admin-readers
        secret:
          secretName: readers
          defaultMode: 288
          items:
          - key: tokens
            path: tokens
      tolerations:
      - key: spot
        operator: Exists
      nodeSelector:
        pool: reads
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: *id001
        nodeTaintsPolicy: Honor
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
      labels:
        app.kubernetes.io/name: raftkeeper
        app.kubernetes.io/instance: zoo
        raftkeeper.io/cluster: zoo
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
