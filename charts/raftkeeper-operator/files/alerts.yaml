# Alerts based on the operator's metrics.
- alert: RaftKeeperOperatorDown
  expr: sum(raftkeeper_operator_leader) == 0 or absent(raftkeeper_operator_leader)
  for: 5m
  labels:
    severity: warning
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
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has had no quorum for 5 minutes"
    runbook: docs/runbook/quorum-lost.md
- alert: RaftKeeperPlanBlocked
  expr: raftkeeper_operator_plan_blocked_seconds > 1800
  labels:
    severity: warning
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has been blocked for 30 minutes: {{ $labels.reason }}"
    runbook: docs/runbook/blocked.md
- alert: RaftKeeperSizeMismatch
  expr: raftkeeper_operator_cluster_voters != raftkeeper_operator_cluster_voters_desired
  for: 30m
  labels:
    severity: warning
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has {{ $value }} voters, which differs from spec.replicas"
    runbook: docs/runbook/member-down.md
- alert: RaftKeeperOperatorFailing
  expr: sum by (action) (rate(raftkeeper_operator_actions_total{result="failed"}[15m])) > 0.02
  for: 15m
  labels:
    severity: warning
  annotations:
    summary: "operator action {{ $labels.action }} is failing repeatedly"
    runbook: docs/operating/kubernetes.md
