# Written by GOLDEN=write; see test_golden.py.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zoo
  namespace: default
  labels:
    app.kubernetes.io/name: raftkeeper
    app.kubernetes.io/instance: zoo
    app.kubernetes.io/managed-by: raftkeeper-operator
    raftkeeper.io/cluster: zoo
  ownerReferences:
  - apiVersion: raftkeeper.io/v1beta1
    kind: RaftKeeperCluster
    name: zoo
    uid: 0f0e0d0c
    controller: true
    blockOwnerDeletion: true
spec:
  minAvailable: 2
  selector:
    matchLabels:
      raftkeeper.io/cluster: zoo
      app.kubernetes.io/component: member
    matchExpressions:
    - key: raftkeeper.io/zone
      operator: NotIn
      values:
      - observer
  unhealthyPodEvictionPolicy: IfHealthyBudget
