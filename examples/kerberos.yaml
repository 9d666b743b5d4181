# RaftKeeper for a Kerberized HBase. First create the principals and store their keytab in a Secret:
#
#   for route in a b c; do
#     kadmin addprinc -randkey zookeeper/kerberized-client-$route.NAMESPACE.svc.cluster.local
#     kadmin ktadd -k zookeeper.keytab zookeeper/kerberized-client-$route.NAMESPACE.svc.cluster.local
#   done
#   kubectl create secret generic kerberized-keytab --from-file=keytab=zookeeper.keytab
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: kerberized
spec:
  replicas: 3
  keeper:
    maxSessionTimeout: 2m
  auth:
    sasl:
      kerberos:
        keytab: {name: kerberized-keytab, key: keytab}
        # All HBase servers then share the identity `hbase`, which their ACLs require.
        removeHost: true
        removeRealm: true
    requireSasl: true
