# A Service for each member, for clients outside Kubernetes. Use type LoadBalancer where it is available.
#
# Get the connection string with:
#   kubectl get rk exposed -o jsonpath='{.status.endpoints.advertised}'
#
# Any client that can reach the nodes can connect. Combine this with authentication.yaml and
# `tls: {client: {mode: Required}}`. The operator's certificate then covers the advertised node addresses.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: exposed
spec:
  replicas: 3
  services:
    members:
      type: NodePort
