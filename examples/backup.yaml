# Back up to S3 every night at 03:00 UTC, and keep the last 14 backups. Cloud storage is experimental.
# The Secret s3-credentials must contain AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
# To avoid static keys, see backup-workload-identity.yaml.
# This file needs the cluster from raftkeepercluster.yaml, and a PersistentVolumeClaim named backups.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperBackupSchedule
metadata:
  name: zoo-nightly
spec:
  cluster: zoo
  schedule: "0 3 * * *"
  destination:
    s3:
      bucket: backups
      prefix: zoo
      # Omit the endpoint to use Amazon S3.
      endpoint: https://s3.example.com
      region: eu-central-1
      credentialsSecret: s3-credentials
  retention:
    keepLast: 14
---
# An on-demand backup to a volume.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperBackup
metadata:
  name: zoo-before-the-move
spec:
  cluster: zoo
  destination:
    volume:
      claimName: backups
      path: zoo
---
# A new cluster restored from that backup. Sessions in the backup, and their ephemeral znodes, remain until they
# expire.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: zoo-restored
spec:
  replicas: 3
  bootstrap:
    restore:
      backupName: zoo-before-the-move
