# Alerts based on the operator's metrics.
#
# An alert about a cluster has the labels namespace and raftkeeper_cluster, like those of the cluster's own
# PrometheusRule. An alert about the operator has the operator's namespace, which the chart fills in.
- alert: RaftKeeperOperatorDown
  expr: sum(raftkeeper_operator_leader) == 0 or absent(raftkeeper_operator_leader)
  for: 5m
  labels:
    severity: warning
    namespace: raftkeeper-system
  annotations:
    summary: no operator holds the Lease, so clusters keep running but are not scaled, upgraded or repaired
    runbook: docs/operating/kubernetes.md
- alert: RaftKeeperClusterNotReady
  # A hibernated cluster intentionally has no quorum.
  expr: >-
    raftkeeper_operator_cluster_ready == 0
    unless on (namespace, cluster) raftkeeper_operator_cluster_hibernated == 1
  for: 5m
  labels:
    severity: critical
    raftkeeper_cluster: "{{ $labels.cluster }}"
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has had no quorum for 5 minutes"
    runbook: docs/runbook/quorum-lost.md
- alert: RaftKeeperVoterUnavailable
  # A voter without a running pod has no scrape target, so only the operator can report it. The reason is dropped
  # because it alternates while a pod keeps crashing, which would restart the timer.
  expr: >-
    max without (instance, pod, reason)
    (raftkeeper_operator_cluster_condition{condition="FullyReplicated", status="False"})
  for: 5m
  labels:
    severity: warning
    raftkeeper_cluster: "{{ $labels.cluster }}"
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has a voter that is down or not caught up"
    runbook: docs/runbook/member-down.md
- alert: RaftKeeperBackupFailed
  expr: >-
    max without (instance, pod)
    (raftkeeper_operator_cluster_condition{condition="BackupHealthy", status="False"})
  for: 1m
  labels:
    severity: warning
    raftkeeper_cluster: "{{ $labels.cluster }}"
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} is not being backed up: {{ $labels.reason }}"
    runbook: docs/runbook/backup-failed.md
- alert: RaftKeeperBackupOverdue
  # A hibernated cluster takes no backups, and its data does not change.
  expr: >-
    max without (instance, pod) (raftkeeper_operator_backup_schedule_deadline_timestamp_seconds) < time()
    unless on (namespace, cluster) raftkeeper_operator_cluster_hibernated == 1
  for: 15m
  labels:
    severity: warning
    raftkeeper_cluster: "{{ $labels.cluster }}"
  annotations:
    summary: "Schedule {{ $labels.namespace }}/{{ $labels.schedule }} has not backed up {{ $labels.cluster }} in time"
    runbook: docs/runbook/backup-failed.md
- alert: RaftKeeperCertificatesInvalid
  # The operator reissues the expired certificates of a hibernated cluster when it wakes up.
  expr: >-
    max without (instance, pod)
    (raftkeeper_operator_cluster_condition{condition="CertificatesValid", status="False"})
    unless on (namespace, cluster) raftkeeper_operator_cluster_hibernated == 1
  for: 5m
  labels:
    severity: warning
    raftkeeper_cluster: "{{ $labels.cluster }}"
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has an unusable certificate or Secret: {{ $labels.reason }}"
    runbook: docs/runbook/certificate-expired.md
- alert: RaftKeeperClusterStalled
  expr: >-
    max without (instance, pod)
    (raftkeeper_operator_cluster_condition{condition="Stalled", status="True"})
  for: 5m
  labels:
    severity: warning
    raftkeeper_cluster: "{{ $labels.cluster }}"
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} cannot reach its spec until someone intervenes: {{ $labels.reason }}"
    runbook: docs/runbook/README.md
- alert: RaftKeeperPlanBlocked
  expr: raftkeeper_operator_plan_blocked_seconds > 1800
  labels:
    severity: warning
    raftkeeper_cluster: "{{ $labels.cluster }}"
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has been blocked for 30 minutes: {{ $labels.reason }}"
    runbook: docs/runbook/blocked.md
- alert: RaftKeeperSizeMismatch
  expr: raftkeeper_operator_cluster_voters != raftkeeper_operator_cluster_voters_desired
  for: 30m
  labels:
    severity: warning
    raftkeeper_cluster: "{{ $labels.cluster }}"
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has {{ $value }} voters, which differs from spec.replicas"
    runbook: docs/runbook/member-down.md
- alert: RaftKeeperOperatorFailing
  expr: sum by (action) (rate(raftkeeper_operator_actions_total{result="failed"}[15m])) > 0.02
  for: 15m
  labels:
    severity: warning
    namespace: raftkeeper-system
  annotations:
    summary: "operator action {{ $labels.action }} is failing repeatedly"
    runbook: docs/operating/kubernetes.md
