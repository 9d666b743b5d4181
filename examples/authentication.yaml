# Clients must authenticate with a SASL DIGEST-MD5 password. Replace the passwords before you apply this.
# Members pick up later changes to the Secret without a restart.
apiVersion: v1
kind: Secret
metadata:
  name: authenticated-users
stringData:
  users: |
    admin:replace-this-password
    app:replace-this-password-too
---
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: authenticated
spec:
  replicas: 3
  auth:
    sasl:
      digest:
        users: {name: authenticated-users, key: users}
    requireSasl: true
    superUser: admin
