# Alerts about the operator, and about clusters from the operator's metrics.
- alert: RaftKeeperOperatorDown
  expr: sum(raftkeeper_operator_leader) == 0 or absent(raftkeeper_operator_leader)
  for: 5m
  labels:
    severity: warning
  annotations:
    summary: no operator holds the Lease, so nothing is scaled, upgraded or repaired; clusters keep running
    runbook: docs/operating/kubernetes.md
- alert: RaftKeeperClusterNotReady
  # A hibernated cluster has no quorum on purpose.
  expr: >-
    raftkeeper_operator_cluster_ready == 0
    unless on (namespace, cluster) raftkeeper_operator_cluster_hibernated == 1
  for: 5m
  labels:
    severity: critical
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has had no quorum for 5 minutes"
    runbook: docs/runbook/quorum-lost.md
- alert: RaftKeeperPlanBlocked
  expr: raftkeeper_operator_plan_blocked_seconds > 1800
  labels:
    severity: warning
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has been waiting for 30 minutes: {{ $labels.reason }}"
    runbook: docs/runbook/blocked.md
- alert: RaftKeeperSizeMismatch
  expr: raftkeeper_operator_cluster_voters != raftkeeper_operator_cluster_voters_desired
  for: 30m
  labels:
    severity: warning
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has {{ $value }} voters, which is not the number in its spec"
    runbook: docs/runbook/member-down.md
- alert: RaftKeeperOperatorFailing
  expr: sum by (action) (rate(raftkeeper_operator_actions_total{result="failed"}[15m])) > 0.02
  for: 15m
  labels:
    severity: warning
  annotations:
    summary: "the operator's action {{ $labels.action }} fails again and again"
    runbook: docs/operating/kubernetes.md
