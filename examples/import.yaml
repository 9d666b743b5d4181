# Moves a ZooKeeper StatefulSet into a new cluster while applications keep running. See docs/migrating/kubernetes.md.
#
#   kubectl apply -f import.yaml
#   kubectl wait raftkeepercluster/keeper --for=jsonpath='{.status.import.phase}'=ReadyForCutover --timeout=1h
#   kubectl raftkeeper cutover keeper     # or set cutover to true
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: keeper
spec:
  replicas: 3
  bootstrap:
    import:
      ensemble:
        # Every pod of the StatefulSet, in order.
        servers:
        - zookeeper-0.zookeeper-headless:2181
        - zookeeper-1.zookeeper-headless:2181
        - zookeeper-2.zookeeper-headless:2181
        # Has zoo.cfg, whose settings are compared with the new cluster's. Omit it if there is none.
        configMapName: zookeeper
        takeover:
          statefulSet: zookeeper
          # The cutover points this Service at the new cluster.
          service: zookeeper
          serviceAccountName: keeper-import
      # ClickHouse opens a new session instead of resuming its own, so it would be reported as missing.
      # accept: [clients]
      # The cutover scales the StatefulSet to zero. Until then, the new cluster admits no clients.
      cutover: false
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: keeper-import
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: keeper-import
rules:
- apiGroups: [apps]
  resources: [statefulsets]
  resourceNames: [zookeeper]
  verbs: [get, patch]
- apiGroups: [""]
  resources: [services]
  resourceNames: [zookeeper]
  verbs: [get, patch]
- apiGroups: [""]
  resources: [pods]
  resourceNames: [zookeeper-0, zookeeper-1, zookeeper-2]
  verbs: [get, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: keeper-import
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: keeper-import}
subjects:
- {kind: ServiceAccount, name: keeper-import}
