# Nightly backups without static keys. Keep the annotation and the schedule for your cloud, and allow the
# ServiceAccount zoo to use that identity. This is experimental; see docs/operating/backup.md.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: zoo
spec:
  replicas: 3
  serviceAccount:
    annotations:
      eks.amazonaws.com/role-arn: arn:aws:iam::111122223333:role/zoo-backups
      iam.gke.io/gcp-service-account: zoo-backups@my-project.iam.gserviceaccount.com
      azure.workload.identity/client-id: 00000000-0000-0000-0000-000000000000
---
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperBackupSchedule
metadata:
  name: zoo-s3
spec:
  cluster: zoo
  schedule: "0 3 * * *"
  destination:
    s3: {bucket: my-backups, prefix: zoo, region: eu-west-1}
---
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperBackupSchedule
metadata:
  name: zoo-gcs
spec:
  cluster: zoo
  schedule: "0 3 * * *"
  destination:
    gcs: {bucket: my-backups, prefix: zoo}
---
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperBackupSchedule
metadata:
  name: zoo-azure
spec:
  cluster: zoo
  schedule: "0 3 * * *"
  destination:
    azure: {account: mycompany, container: backups, prefix: zoo}
