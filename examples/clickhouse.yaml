# RaftKeeper as the coordination service for ClickHouse replication. Listing each member lets ClickHouse fail
# over to another one immediately.
apiVersion: raftkeeper.io/v1
kind: RaftKeeperCluster
metadata:
  name: clickhouse-keeper
spec:
  replicas: 3
  keeper:
    minSessionTimeout: 10s
    maxSessionTimeout: 2m
  resources:
    requests:
      cpu: "1"
      memory: 2Gi
    limits:
      memory: 2Gi
---
# Mount this in /etc/clickhouse-server/config.d. Member hostnames are stable. The client Service also works.
apiVersion: v1
kind: ConfigMap
metadata:
  name: clickhouse-zookeeper
data:
  zookeeper.xml: |
    <clickhouse>
      <zookeeper>
        <node>
          <host>clickhouse-keeper-0.clickhouse-keeper-members</host>
          <port>2181</port>
        </node>
        <node>
          <host>clickhouse-keeper-1.clickhouse-keeper-members</host>
          <port>2181</port>
        </node>
        <node>
          <host>clickhouse-keeper-2.clickhouse-keeper-members</host>
          <port>2181</port>
        </node>
        <zookeeper_load_balancing>random</zookeeper_load_balancing>
        <session_timeout_ms>30000</session_timeout_ms>
      </zookeeper>
    </clickhouse>
