# Written by GOLDEN=write; see test_golden.py.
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
    app.kubernetes.io/component: member
  ownerReferences:
  - apiVersion: raftkeeper.io/v1beta1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
  annotations:
    raftkeeper.io/stateful-set-digest: a8dbc597ac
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
        raftkeeper.io/routed: 'true'
        raftkeeper.io/route-a: 'true'
        raftkeeper.io/route-b: 'true'
        raftkeeper.io/route-c: 'true'
        raftkeeper.io/zone: default
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: temporary
        raftkeeper.io/revision: 7ae1ee2494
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
              matchExpressions:
              - key: raftkeeper.io/zone
                operator: NotIn
                values:
                - observer
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            raftkeeper.io/cluster: zoo
            app.kubernetes.io/component: member
          matchExpressions:
          - key: raftkeeper.io/zone
            operator: NotIn
            values:
            - observer
        nodeTaintsPolicy: Honor
      containers:
      - name: raftkeeper
        image: localhost/raftkeeper:0.1.0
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
        terminationMessagePolicy: FallbackToLogsOnError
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
          name: zoo-config-ee651859e9
          defaultMode: 292
      - name: admin
        secret:
          secretName: zoo-admin
          defaultMode: 288
      - name: peer-tls
        secret:
          secretName: zoo-tls
          defaultMode: 288
      initContainers:
      - name: restore
        image: localhost/raftkeeper:0.1.0
        imagePullPolicy: IfNotPresent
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
        args:
        - restore
        - /
        - --from-backup
        - s3://backups/zoo/nightly-1.snap
        - --to-data-dir
        - /var/lib/raftkeeper/data
        - --bootstrap-only
        - --sha256=abababababababababababababababababababababababababababababababab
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
          value: 127.0.0.1
        - name: AWS_ACCESS_KEY_ID
          valueFrom:
            secretKeyRef:
              name: s3
              key: AWS_ACCESS_KEY_ID
        - name: AWS_SECRET_ACCESS_KEY
          valueFrom:
            secretKeyRef:
              name: s3
              key: AWS_SECRET_ACCESS_KEY
        - name: AWS_SESSION_TOKEN
          valueFrom:
            secretKeyRef:
              name: s3
              key: AWS_SESSION_TOKEN
              optional: true
        - name: AWS_REGION
          value: eu-1
        - name: AWS_ENDPOINT_URL_S3
          value: https://s3.test
        volumeMounts:
        - name: data
          mountPath: /var/lib/raftkeeper
        - name: temporary
          mountPath: /tmp
        terminationMessagePolicy: FallbackToLogsOnError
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
          storage: 10Gi
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
