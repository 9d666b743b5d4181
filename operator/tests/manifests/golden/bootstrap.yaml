# Written by GOLDEN=write; see test_golden.py.
apiVersion: v1
kind: ConfigMap
metadata:
  name: zoo-bootstrap
  namespace: default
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
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
data:
  members: 1=zoo-0.zoo-members.default.svc.cluster.local:2888
  bootstrap: 'true'
  join: 'false'
  recovery: ''
  opened-ms: '1700000000000'
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: zoo-bootstrap
  namespace: default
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
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
data:
  members: ''
  bootstrap: 'false'
  join: 'true'
  cluster-id: c1
  recovery: ''
