# RaftKeeper as the coordination service for HBase.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: hbase-keeper
spec:
  replicas: 3
  keeper:
    # HBase requests a 90s session timeout, which exceeds the default maximum of 40s.
    maxSessionTimeout: 2m
  # These settings let the members fit on a laptop's single node. For production, omit them. Each member then
  # requires its own node, and requests 250m and 512Mi.
  placement:
    nodeAntiAffinity: Preferred
  resources:
    requests: {cpu: 50m, memory: 128Mi}
---
# The operator writes the quorum and port to the ConfigMap hbase-keeper-discovery. Mount that at /etc/hbase/keeper
# in the HBase pods, and merge the following into hbase-site.xml.
apiVersion: v1
kind: ConfigMap
metadata:
  name: hbase-zookeeper
data:
  hbase-site.xml: |
    <configuration xmlns:xi="http://www.w3.org/2001/XInclude">
      <xi:include href="/etc/hbase/keeper/hbase-site.xml"/>
      <property>
        <name>zookeeper.session.timeout</name>
        <value>90000</value>
      </property>
    </configuration>
