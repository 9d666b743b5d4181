# Three voters and two observers. Observers serve reads and connections, but do not vote.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: observed
spec:
  replicas: 3
  observers:
    replicas: 2
