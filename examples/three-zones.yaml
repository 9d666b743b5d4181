# One member in each of three zones, which tolerates the loss of any zone. The zone names must match the
# topology.kubernetes.io/zone label of your nodes.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: zoo
spec:
  replicas: 3
  placement:
    zones: [zone-1, zone-2, zone-3]
    # Keep the leader close to the clients that write the most.
    leaderZones: [zone-1]
  resources:
    requests:
      cpu: "1"
      memory: 2Gi
    limits:
      memory: 2Gi
  storage:
    data:
      size: 20Gi
    # A dedicated log volume, so that writes do not compete with snapshots. It can only be set at creation.
    log:
      size: 8Gi
    retention:
      # Keep the volumes of removed members for a week.
      whenScaled: Quarantine
      quarantineFor: 168h
      whenDeleted: Retain
  upgrade:
    onFailure: Rollback
    progressDeadline: 10m
  disruption:
    # Replace a member whose volume is bound to a node that was deleted this long ago.
    replaceAfter: 30m
