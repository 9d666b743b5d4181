# A Service for each member, for clients outside Kubernetes. Use type LoadBalancer where it is available.
# Clients must log in with SASL DIGEST-MD5. Replace the password before you apply this.
#
# Get the connection string with:
#   kubectl get rk exposed -o jsonpath='{.status.endpoints.advertised}'
#
# To encrypt the connections, add `tls: {client: {mode: Required}}`. The operator's certificate then covers the
# advertised node addresses.
apiVersion: v1
kind: Secret
metadata:
  name: exposed-users
stringData:
  users: |
    app:replace-this-password
---
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: exposed
spec:
  replicas: 3
  services:
    members:
      type: NodePort
  auth:
    sasl:
      digest:
        users: {name: exposed-users, key: users}
    requireSasl: true
