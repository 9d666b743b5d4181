# Three members with all defaults: one a node, spread over zones where there are some, 10 GiB each.
# Clients connect to zoo:2181.
apiVersion: raftkeeper.io/v1
kind: RaftKeeperCluster
metadata:
  name: zoo
spec:
  replicas: 3
