# Three members with 10 GiB of storage each, which also fit on a laptop's single node.
# Clients connect to zoo-client-a:2181,zoo-client-b:2181,zoo-client-c:2181.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: zoo
spec:
  replicas: 3
  # For production, omit the rest. Each member then requires its own node, and requests 250m and 512Mi.
  placement:
    nodeAntiAffinity: Preferred
  resources:
    requests: {cpu: 50m, memory: 128Mi}
