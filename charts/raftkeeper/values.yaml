# Default values for the cluster chart.

# Name of the RaftKeeperCluster, at most 40 characters. Defaults to the release name.
name: ""
labels: {}
annotations: {}

# Spec of the RaftKeeperCluster. See `kubectl explain raftkeepercluster.spec`.
spec:
  replicas: 3

# Optional RaftKeeperBackupSchedule for the cluster.
backup:
  enabled: false
  # See `kubectl explain raftkeeperbackupschedule.spec`. The chart sets the `cluster` field.
  spec:
    schedule: "@daily"
    destination: {}
    retention:
      keepLast: 7
