# RaftKeeper as the coordination service for ClickHouse replication.
#
# The operator writes ClickHouse's <zookeeper> section to the ConfigMap clickhouse-keeper-discovery. Mount it in
# the ClickHouse pods:
#
#   containers:
#   - name: clickhouse
#     volumeMounts:
#     - {name: keeper, mountPath: /etc/clickhouse-server/config.d/keeper.xml, subPath: clickhouse.xml}
#   volumes:
#   - {name: keeper, configMap: {name: clickhouse-keeper-discovery}}
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: clickhouse-keeper
spec:
  replicas: 3
  keeper:
    minSessionTimeout: 10s
    maxSessionTimeout: 2m
  storage:
    data:
      size: 20Gi
  # These settings let the members fit on a laptop's single node. For production, omit `placement`, so that each
  # member requires its own node, and request {cpu: "1", memory: 2Gi}.
  placement:
    nodeAntiAffinity: Preferred
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 2Gi}
