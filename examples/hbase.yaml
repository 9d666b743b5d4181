# RaftKeeper as the coordination service for HBase.
apiVersion: raftkeeper.io/v1
kind: RaftKeeperCluster
metadata:
  name: hbase-keeper
spec:
  replicas: 3
  keeper:
    # HBase requests a 90s session timeout, which exceeds the default maximum of 40s.
    maxSessionTimeout: 2m
---
# Merge these properties into hbase-site.xml.
apiVersion: v1
kind: ConfigMap
metadata:
  name: hbase-zookeeper
data:
  hbase-site.xml: |
    <configuration>
      <property>
        <name>hbase.zookeeper.quorum</name>
        <value>hbase-keeper</value>
      </property>
      <property>
        <name>hbase.zookeeper.property.clientPort</name>
        <value>2181</value>
      </property>
      <property>
        <name>zookeeper.session.timeout</name>
        <value>90000</value>
      </property>
    </configuration>
