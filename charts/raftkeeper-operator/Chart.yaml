apiVersion: v2
name: raftkeeper-operator
description: Kubernetes operator for RaftKeeper. Requires the raftkeeper-crds chart.
type: application
version: 0.1.0
appVersion: 0.1.0
